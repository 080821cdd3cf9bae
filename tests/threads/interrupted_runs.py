"""Calls of workers and handlers, and what follows a run, for test_interrupts.py to interrupt."""

from __future__ import annotations

import asyncio
import os
from unittest.mock import Mock

import pytest

from bunqueue_py import BunqueueError, Deduplication, FlowNode, Repeat, Tasks
from bunqueue_py.core.engine.interface import ClaimSpec
from bunqueue_py.core.memory.ops.dead_processes import end_runs_of_dead
from bunqueue_py.core.memory.ops.worker_presence import _emit_worker_event
from tests.support.checks import break_off
from tests.support.internals import memory_engine
from tests.threads.interrupted_jobs import cleaned_up
from tests.threads.interruption import LEASE, PACKAGE, Verb, World, scenario, scenario_with


@scenario
def pulls_that_may_wait(world: World) -> Verb:
    world.push()
    engine = world.manager.backend

    async def pull() -> None:
        claim = ClaimSpec("q", 1, LEASE * 1000, None)
        world.held += await engine.claim_async(claim, engine.async_handle(), 5000)
        with pytest.raises(BunqueueError, match="the virtual clock is frozen"):
            world.manager.pull("new", timeout=1)

    return lambda: asyncio.run(pull())


@scenario
def starts_of_prefetched_jobs(world: World) -> Verb:
    for n in range(3):
        world.push(n)
    engine = world.manager.backend
    claim = ClaimSpec("q", 3, LEASE * 1000, None, prefetch=True)
    _, second, third = world.held = engine.claim(claim, engine.wait_handle(), 0)

    def verb() -> None:
        engine.start_isolated(second.id, second.token)
        engine.release_unstarted([(third.id, third.token)])

    return verb


@scenario
def a_process_that_dies(world: World) -> Verb:
    world.hold(attempts=1)
    world.hold(attempts=2)
    state = memory_engine(world.manager).state

    def verb() -> None:
        end_runs_of_dead(state, 0, "the process has died")

    return verb


# An interruption inside `LogStore.add` leaves a surplus log until the next line is added.
@scenario_with(swept=(os.path.join(PACKAGE, "core", "memory", "ops"),), keep_logs_jobs=1)
def log_lines_that_evict_others(world: World) -> Verb:
    first, second = world.hold(), world.hold()
    first.log("old")
    return lambda: second.log("new")


@scenario
def steps_and_a_signal(world: World) -> Verb:
    job = world.hold()
    engine = world.manager.backend

    def verb() -> None:
        engine.save_step(job.id, job.token, "run", "first", "done", b"1")
        engine.suspend(job.id, job.token, "signal", "go", 60_000)
        job.signal("go", 1)

    return verb


@scenario_with(every_line=True)
def start_of_a_step_with_a_child(world: World) -> Verb:
    parent = world.hold()

    def start() -> str:
        return world.manager._start_step(parent, "step", FlowNode("q", "child"))

    def aftermath() -> None:
        child_id = start()
        assert [job.id for job in world.manager.get_jobs("q", "waiting")] == [child_id]

    world.aftermath = aftermath
    return start


def ack_and_repeat(world: World, *, remove: bool) -> Verb:
    names = {"custom_id": "mine", "deduplication": Deduplication("key"), "group": "g"}
    job = world.hold("data", repeat=Repeat(every=60), remove_on_complete=remove, **names)
    world.may_go.add(job.id)

    def aftermath() -> None:
        if world.manager.get_state(job.id) == "active":
            world.manager.ack(job)
        (following,) = world.manager.get_jobs("q", "delayed")
        assert following.data == "data"
        following.remove()

    world.aftermath = aftermath
    return lambda: world.manager.ack(job)


@scenario_with(every_line=True)
def ack_of_a_repeating_job(world: World) -> Verb:
    return ack_and_repeat(world, remove=False)


@scenario_with(every_line=True)
def ack_of_a_repeating_job_that_leaves(world: World) -> Verb:
    return ack_and_repeat(world, remove=True)


@scenario_with(every_line=True)
def failure_with_a_call_of_on_failure(world: World) -> Verb:
    @Tasks(world.manager, queue="q", attempts=1).task(on_failure=lambda job: None)
    def export() -> None:
        pass

    export.delay()
    job = world.manager.pull("q")

    def aftermath() -> None:
        world.manager.fail(job, "no")
        counts = world.manager.counts("q")
        assert (counts.failed, counts.prioritized) == (1, 1)

    world.aftermath = aftermath
    return lambda: world.manager.fail(job, "no")


@scenario_with(every_line=True, keep_completed=2)
def ack_that_deletes_surplus_jobs(world: World) -> Verb:
    done = [world.complete(i, data=i) for i in range(2)]
    job = world.hold()
    world.may_go |= set(world.pushed)

    def aftermath() -> None:
        for _ in range(5):
            world.manager.ack(world.manager.pull("q") or world.hold())
        assert world.manager.counts("q").completed <= 2
        assert [world.manager.wait_for(job, 0) for job in done] == [0, 1]
        world.may_go |= set(world.pushed)

    world.aftermath = aftermath
    return lambda: world.manager.ack(job, "last")


@scenario_with(dependency_timeout=10)
def a_wait_for_a_dependency_that_times_out(world: World) -> Verb:
    first = world.push(delay=60)
    world.push(depends_on=[first])
    world.clock.advance(seconds=11)

    def aftermath() -> None:
        first.promote()
        world.take_all()

    world.aftermath = aftermath
    return lambda: cleaned_up(world)


@scenario
def end_of_a_job_whose_dependency_was_deleted(world: World) -> Verb:
    first = world.hold(remove_on_complete=True)
    world.may_go.add(first.id)
    world.push(depends_on=[first])
    world.manager.ack(first, "result")
    return world.take_all


@scenario
def repair_of_a_shard_with_dependents(world: World) -> Verb:
    world.push(depends_on=[world.push(delay=5)])
    break_off(world.manager)
    return world.push


@scenario
def event_of_a_worker(world: World) -> Verb:
    state = memory_engine(world.manager).state
    entry = Mock(queue="q", id="worker")
    return lambda: _emit_worker_event(state, entry, "worker_left", "closed")


@scenario
def a_clean_up_of_stale_entries(world: World) -> Verb:
    for _ in range(3):
        job = world.complete()
    state = memory_engine(world.manager).state
    record = state.index[job.id]
    world.may_go.add(job.id)
    job.remove()
    for _ in range(2000):
        record.queue.shard.oldest_completed.push(record.queue)

    def verb() -> None:
        state.index[job.id] = record  # An interrupted deletion leaves such an entry.
        try:
            cleaned_up(world)
            cleaned_up(world)
        finally:
            state.index.pop(job.id, None)

    return verb
