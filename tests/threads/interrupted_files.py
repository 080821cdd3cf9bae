"""Calls that need a database file, for test_interrupts.py to interrupt."""

from __future__ import annotations

import socket
import sqlite3
from contextlib import closing
from unittest.mock import patch

import pytest

from bunqueue_py import Job, StorageCorruptError
from bunqueue_py.core.engine.interface import ClaimSpec
from bunqueue_py.core.memory.ops import ack, start
from bunqueue_py.core.memory.ops.cleanup import delete_unused_queue
from bunqueue_py.core.memory.shard import tail
from bunqueue_py.core.model.job_record import OnDisk
from tests.support.internals import memory_engine
from tests.support.webhook_server import URL, FakeReceiver
from tests.threads.interrupted_jobs import cleaned_up
from tests.threads.interruption import DAY, LEASE, Verb, World, scenario_with

scenario = scenario_with(on_file=True)


@scenario
def life_of_a_durable_job(world: World) -> Verb:
    def verb() -> None:
        world.complete(durable=True)
        world.clock.advance(seconds=61)
        world.manager.run_pending()

    return verb


@scenario
def saved_start_of_a_prefetched_job(world: World) -> Verb:
    world.push()
    world.push()
    engine = world.manager.backend
    claim = ClaimSpec("q", 2, LEASE * 1000, None, prefetch=True)
    _, job = world.held = engine.claim(claim, engine.wait_handle(), 0)
    engine.begin(job.id, job.token)
    return lambda: engine.mark_begun([(job.id, job.token, 0)])


@scenario
def ack_that_shares_its_record_with_a_claim(world: World) -> Verb:
    world.push()
    world.push()
    engine = world.manager.backend
    (job,) = world.held = [world.manager.pull("q", lock_duration=LEASE)]

    def claim() -> None:
        engine.claim(ClaimSpec("q", 1, LEASE * 1000, None), engine.wait_handle(), 0)

    return lambda: ack.ack_batch_before(engine.state, [(job.id, job.token, None)], claim)


@scenario
def dead_letter_that_leaves_its_input_to_the_file(world: World) -> Verb:
    first = world.push()
    world.push(depends_on=[first.id], attempts=1)
    world.manager.ack(world.manager.pull("q"), "x" * 5000)
    (job,) = world.held = [world.manager.pull("q", lock_duration=LEASE)]
    return lambda: world.manager.fail(job, "broken")


@scenario
def pull_of_a_job_with_damaged_data(world: World) -> Verb:
    job = world.push("x" * 5000)
    world.manager.flush()
    record = memory_engine(world.manager).state.index[job.id]
    record.data = OnDisk(len(record.data))

    def verb() -> None:
        with (
            patch.object(start, "read_for_pull", return_value={}),
            patch.object(start, "payload_of", side_effect=StorageCorruptError("damaged")),
        ):
            world.manager.pull("q", lock_duration=LEASE)

    return verb


@scenario
def calls_on_a_queue_with_a_tail(world: World) -> Verb:
    world.closers.enter_context(patch.multiple(tail, HEAD=1, SHARED_BYTES=0, PAGE=2))
    jobs = [world.push(number) for number in range(5)]

    def verb() -> None:
        world.push()
        list(world.manager.iter_jobs("q", "waiting"))
        jobs[3].change_priority(1)
        world.held = world.manager.pull_batch("q", 3, lock_duration=LEASE)

    return verb


@scenario
def obliterating_a_queue_with_a_tail(world: World) -> Verb:
    world.closers.enter_context(patch.multiple(tail, HEAD=1, SHARED_BYTES=0, PAGE=2))
    for number in range(5):
        world.may_go.add(world.push(number).id)
    return lambda: world.manager.obliterate("q")


def only_in_the_file(world: World, queue: str) -> list[Job]:
    """Returns two completed jobs that have left memory, as has their queue."""
    jobs = world.manager.push_batch(queue, [("job", "x" * 3000)] * 2)
    for job in world.manager.pull_batch(queue, 2):
        world.manager.ack(job, "x" * 3000)
    for _ in range(3):
        world.manager.push("newer", "x" * 3000)
        world.manager.ack(world.manager.pull("newer"), "x" * 3000)
    cleaned_up(world)
    state = memory_engine(world.manager).state
    world.clock.advance(seconds=DAY)
    world.manager.run_pending()
    # After a restart, such a queue is not in memory either.
    assert delete_unused_queue(state, state.shards.of(queue), queue, after=0)[0]
    return jobs


@scenario_with(on_file=True, keep_completed=None, max_completed_bytes=8192)
def changes_of_jobs_that_only_the_file_has(world: World) -> Verb:
    first, _ = only_in_the_file(world, "old")

    def verb() -> None:
        first.retry()
        world.manager.obliterate("old")

    return verb


@scenario
def rows_of_an_outbox(world: World) -> Verb:
    shop = world.closers.enter_context(closing(sqlite3.connect(world.folder / "shop.db")))
    shop.execute("PRAGMA synchronous = OFF")
    with shop, world.manager.joining(shop):
        world.manager.push("q", name="joined")

    def aftermath() -> None:
        world.manager.run_pending()
        assert [job.name for job in world.manager.get_jobs("q")] == ["joined"]

    def verb() -> None:
        world.manager.run_pending()
        world.clock.advance(seconds=60)
        world.manager.run_pending()

    world.aftermath = aftermath
    return verb


@scenario_with(on_file=True, allow_private_webhooks=True)
def adding_of_a_webhook(world: World) -> Verb:
    # Nothing is delivered, because the event never occurs. The socket only reserves a port.
    port = world.closers.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
    return lambda: world.manager.webhooks.add(f"http://127.0.0.1:{port}/", "job.progress")


def with_two_deliveries(world: World) -> tuple[FakeReceiver, str]:
    """Afterwards, both events must still arrive, whatever the operation was."""
    receiver = FakeReceiver(world.closers.enter_context(pytest.MonkeyPatch.context()))
    hook = world.manager.webhooks.add(URL, "job.completed")
    job_ids = {world.complete().id, world.complete("x" * 5000).id}

    def aftermath() -> None:
        receiver.answers(200)
        for _ in range(2):
            world.clock.advance(minutes=5)
            world.manager.run_pending()
        assert job_ids <= set(receiver.job_ids())
        assert not any(hook.pending for hook in world.manager.webhooks.list())

    world.aftermath = aftermath
    return receiver, hook


@scenario
def sending_of_deliveries(world: World) -> Verb:
    receiver, _ = with_two_deliveries(world)
    receiver.answer = lambda post: 200 if len(post.body["data"]) < 10 else 500
    return world.manager.backend.webhooks.step


@scenario
def completion_with_a_delivery(world: World) -> Verb:
    with_two_deliveries(world)
    job = world.hold()
    return lambda: world.manager.ack(job)


@scenario
def replacing_of_a_webhook(world: World) -> Verb:
    _, hook = with_two_deliveries(world)
    world.manager.webhooks.add(URL, ["job.completed", "job.failed"])
    return lambda: world.manager.webhooks.remove(hook)


@scenario_with(on_file=True)
def sending_of_deliveries_from_tails(world: World) -> Verb:
    world.closers.enter_context(patch.multiple(tail, HEAD=0, SHARED_BYTES=0, PAGE=2))
    return sending_of_deliveries(world)


@scenario_with(on_file=True)
def completion_with_a_delivery_for_a_tail(world: World) -> Verb:
    world.closers.enter_context(patch.multiple(tail, HEAD=0, SHARED_BYTES=0, PAGE=2))
    return completion_with_a_delivery(world)


@scenario_with(on_file=True)
def replacing_of_a_webhook_with_a_tail(world: World) -> Verb:
    world.closers.enter_context(patch.multiple(tail, HEAD=0, SHARED_BYTES=0, PAGE=2))
    return replacing_of_a_webhook(world)
