"""Calls about groups, limits and flows, for test_interrupts.py to interrupt."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from bunqueue_py import (
    Ack,
    BulkAddError,
    Deduplication,
    FlowNode,
    FlowProducer,
    Job,
    JobSpec,
    Queue,
)
from tests.support.checks import check
from tests.support.internals import memory_engine
from tests.threads.interrupted_jobs import one_owner
from tests.threads.interruption import LEASE, SCENARIOS, Verb, World, scenario

# -- groups and limits -----------------------------------------------------------------------


def groups_to_spare(world: World) -> None:
    """Creates groups with ready, delayed, blocked and paused jobs. Each job can run after some
    time, or after `aftermath` has lifted the limits."""
    groups = Queue("q", world.manager).groups
    for group in ("a", "b", "blocked", "paused"):
        world.push(1, group=group)
        world.push(2, group=group, priority=3)
        world.push(3, group=group, delay=20)
    groups["blocked"].set_concurrency(1)
    groups["b"].set_rate_limit(5, per=7)
    groups["paused"].pause()
    held = world.manager.pull("q", lock_duration=LEASE, group="blocked")
    assert held is not None
    world.held.append(held)

    def aftermath() -> None:
        groups["paused"].resume()
        groups["b"].clear_rate_limit()
        settled(world)

    world.aftermath = aftermath


def settled(world: World) -> None:
    """Removes all limits of the queue and its groups, and checks the indexes."""
    queue = Queue("q", world.manager)
    queue.limits.set_concurrency(None)
    queue.limits.clear_rate_limit()
    queue.limits.cool_down(0)
    for name in queue.groups:
        queue.groups[name].set_concurrency(None)
        queue.groups[name].clear_rate_limit()
        queue.groups[name].cool_down(0)
        queue.groups[name].resume()
    check(world.manager)


@scenario
def push_into_a_group(world: World) -> Verb:
    groups_to_spare(world)

    def verb() -> None:
        world.push("new", group="fresh", group_limit=5)
        world.push("new", group="b", priority=7)
        world.push("new", group="blocked")

    return verb


@scenario
def push_a_batch_into_a_full_group(world: World) -> Verb:
    groups_to_spare(world)

    def verb() -> None:
        specs = [JobSpec("j", i, group="c", group_limit=2) for i in range(3)]
        try:
            world.manager.push_batch("q", specs)
        except BulkAddError as error:
            world.pushed += [job.id for job in error.accepted]  # type: ignore[attr-defined]

    return verb


@scenario
def pull_of_grouped_jobs(world: World) -> Verb:
    groups_to_spare(world)

    def verb() -> None:
        for _ in range(3):
            world.held.append(world.manager.pull("q", lock_duration=LEASE))
        world.held.append(world.manager.pull("q", lock_duration=LEASE, group="b"))

    return verb


@scenario
def pull_of_grouped_jobs_past_an_expired_one(world: World) -> Verb:
    groups_to_spare(world)
    world.push("stale", group="a", priority=9, ttl=1)
    world.clock.advance(seconds=2)
    return lambda: world.held.append(world.manager.pull("q", lock_duration=LEASE))


@scenario
def pull_of_what_time_lets_start(world: World) -> Verb:
    groups_to_spare(world)
    groups = Queue("q", world.manager).groups
    groups["a"].cool_down(5)
    groups["passing"].cool_down(5)
    Queue("q", world.manager).limits.set_rate_limit(1, per=5)
    world.held.append(world.manager.pull("q", lock_duration=LEASE))
    world.clock.advance(seconds=21)
    return lambda: world.held.extend(world.manager.pull_batch("q", 9, lock_duration=LEASE))


@scenario
def ack_of_a_grouped_job(world: World) -> Verb:
    groups_to_spare(world)
    return lambda: world.manager.ack(world.held[0], 1)


@scenario
def fail_of_a_grouped_job(world: World) -> Verb:
    groups_to_spare(world)
    return lambda: world.manager.fail(world.held[0], "once")


@scenario
def release_of_a_grouped_job(world: World) -> Verb:
    groups_to_spare(world)
    return lambda: world.manager.release(world.held[0])


@scenario
def expiry_of_a_grouped_job(world: World) -> Verb:
    groups_to_spare(world)
    world.clock.advance(seconds=LEASE + 1)
    return world.manager.run_pending


@scenario
def remove_grouped_jobs(world: World) -> Verb:
    groups_to_spare(world)
    jobs = [world.push(0, group="a"), world.push(0, group="c"), world.push(0, group="c", delay=5)]
    world.may_go |= {job.id for job in jobs}
    return lambda: [world.manager.remove(job) for job in jobs]


@scenario
def drain_groups(world: World) -> Verb:
    groups_to_spare(world)
    world.may_go |= set(world.pushed)
    return lambda: world.manager.drain("q")


@scenario
def limits_of_the_queue(world: World) -> Verb:
    groups_to_spare(world)
    limits = Queue("q", world.manager).limits

    def verb() -> None:
        limits.set_concurrency(1)
        limits.set_rate_limit(2, per=5, ttl=50)
        limits.set_rate_limit(1, per=5)
        limits.cool_down(3)
        limits.status()
        limits.clear_rate_limit()
        limits.set_concurrency(None)

    return verb


@scenario
def settings_of_a_group(world: World) -> Verb:
    groups_to_spare(world)
    group = Queue("q", world.manager).groups["a"]

    def verb() -> None:
        group.pause()
        group.resume()
        group.set_concurrency(2)
        group.set_rate_limit(1, per=5)
        group.set_rate_limit(3, per=5)
        group.clear_rate_limit()

    return verb


@scenario
def settings_of_a_group_without_jobs(world: World) -> Verb:
    groups_to_spare(world)
    group = Queue("q", world.manager).groups["ghost"]

    def verb() -> None:
        group.set_concurrency(2)
        group.set_concurrency(None)
        group.cool_down(2)
        group.cool_down(0)
        group.pending()

    return verb


@scenario
def group_concurrency_of_a_worker(world: World) -> Verb:
    groups_to_spare(world)
    backend = world.manager.backend

    def verb() -> None:
        backend.set_worker_group_concurrency("q", "worker", 1)
        backend.set_worker_group_concurrency("q", "worker", None)

    before = world.aftermath

    def aftermath() -> None:
        backend.set_worker_group_concurrency("q", "worker", None)
        before()

    world.aftermath = aftermath
    return verb


# -- features together -----------------------------------------------------------------------


@scenario
def control_of_grouped_jobs(world: World) -> Verb:
    groups_to_spare(world)
    ready = world.push(group="a", deduplication=Deduplication("k"))
    later = world.push(group="paused", delay=60)
    gone = world.push(group="c", deduplication=Deduplication("c"))

    def verb() -> None:
        world.manager.change_priority(ready, 5)
        world.manager.change_priority(later, -5)
        world.manager.promote(later)
        world.manager.change_delay(ready, 30)
        world.manager.discard(gone)

    return verb


@scenario
def replacement_of_a_grouped_job(world: World) -> Verb:
    groups_to_spare(world)
    old = world.push("old", group="a", deduplication=Deduplication("k"))
    world.may_go.add(old.id)
    before, owned = world.aftermath, one_owner(world)

    def aftermath() -> None:
        owned()
        before()

    world.aftermath = aftermath
    key = Deduplication("k", mode="replace")
    return lambda: world.push("new", group="b", group_limit=50, deduplication=key)


@scenario
def clean_and_walk_of_groups(world: World) -> Verb:
    groups_to_spare(world)
    world.may_go |= set(world.pushed)

    def verb() -> None:
        list(world.manager.iter_jobs("q"))
        world.manager.clean("q", 0, state="prioritized")
        world.manager.promote_all("q")
        world.manager.counts_per_priority("q")

    return verb


@scenario
def automatic_retry_of_grouped_jobs_with_keys(world: World) -> Verb:
    world.letters.configure(auto_retry=True, retry_interval=60)
    world.fail_permanently(group="a", deduplication=Deduplication("k"))
    world.fail_permanently(group="a", deduplication=Deduplication("taken"))
    world.push(delay=100, deduplication=Deduplication("taken"))
    Queue("q", world.manager).groups["a"].set_concurrency(1)
    world.clock.advance(seconds=60)

    def aftermath() -> None:
        world.keys.release("taken")

    world.aftermath = aftermath
    return world.manager.run_pending


@scenario
def loss_of_grouped_jobs(world: World) -> Verb:
    groups_to_spare(world)
    for attempts in (1, 3):
        world.push(group="slow", attempts=attempts)
        job = world.manager.pull("q", lock_duration=None, group="slow")
        assert job is not None
        world.held.append(job)
    world.clock.advance(seconds=30)
    world.manager.run_pending()
    world.clock.advance(seconds=5)
    return world.manager.run_pending


# -- jobs that wait for jobs ---------------------------------------------------------------------

BEFORE_FLOWS = frozenset(SCENARIOS)


def a_flow(world: World, *children: FlowNode, **options: Any) -> Job:
    """Adds a parent with these children, and returns the parent."""
    added = FlowProducer(world.manager).add(
        FlowNode("q", "parent", children=children, attempts=1, **options)
    )
    world.pushed += [each.job.id for each in added.walk()]
    return added.job


def leaf(on_failure: Any = "fail_parent", **options: Any) -> FlowNode:
    return FlowNode("q", "child", on_failure=on_failure, attempts=1, **options)


def whole_or_not_at_all(world: World, size: int) -> Callable[[], None]:
    """Must hold after the exception: all jobs of the flow exist, or none."""

    def aftermath() -> None:
        there = [job for job in world.manager.get_jobs("q", limit=1_000) if job.name == "flow"]
        assert len(there) in (0, size), f"{len(there)} of {size} jobs of a flow are there"
        for job in there:
            assert len(job.children_ids) == (job.data or 0)

    return aftermath


def flow_of_four() -> FlowNode:
    leaves = [FlowNode("q", "flow", tags=tags) for tags in ((), ("t",))]
    inner = FlowNode("q", "flow", 2, children=leaves, custom_id="inner")
    return FlowNode("q", "flow", 1, children=[inner], delay=5)


@scenario
def adding_of_a_flow(world: World) -> Verb:
    world.push("plain")
    world.aftermath = whole_or_not_at_all(world, 4)
    return lambda: FlowProducer(world.manager).add(flow_of_four())


@scenario
def adding_of_a_flow_that_nobody_hears_of(world: World) -> Verb:
    world.silence()
    first = world.push("first")
    world.aftermath = whole_or_not_at_all(world, 4)
    nodes = [FlowNode("q", "flow") for _ in range(3)]
    final = FlowNode("q", "flow", 3, depends_on=[first])
    return lambda: FlowProducer(world.manager).fan_in(nodes, final)


@scenario
def adding_of_a_child(world: World) -> Verb:
    waiting = world.push("parent")
    running = world.push("parent", priority=5)
    held = world.manager.pull("q", lock_duration=LEASE)
    assert held is not None
    assert held.id == running.id
    world.held.append(held)

    def aftermath() -> None:
        jobs = world.manager.get_jobs("q", limit=1_000)
        there = {job.id for job in jobs if job.name == "child"}
        known = {child for job in (waiting, running) for child in job.refresh().children_ids}
        assert known == there

    world.aftermath = aftermath

    def verb() -> None:
        waiting.add_child(leaf())
        held.add_child(leaf(delay=5))

    return verb


def held_children(world: World, count: int) -> list[Job]:
    """Adds a parent with `count` children, and pulls the children."""
    a_flow(world, *(leaf() for _ in range(count)))
    found = world.manager.pull_batch("q", count, lock_duration=LEASE)
    world.held += found
    return found


@scenario
def completion_of_the_last_child(world: World) -> Verb:
    first, last = held_children(world, 2)
    world.manager.ack(first, "of the first")
    world.held.remove(first)
    world.push("waits too", depends_on=[last], delay=5)
    return lambda: world.manager.ack(last, "of the last")


@scenario
def a_chain_that_is_worked_off(world: World) -> Verb:
    world.silence()
    first = world.hold("first")
    second = world.push("second", depends_on=[first])
    world.push("later", depends_on=[first], delay=5)
    world.push("third", depends_on=[second])
    idle = world.manager.backend.wait_handle()
    queue = memory_engine(world.manager).state.queues["q"]
    with queue.shard.lock:
        queue.waiters.join(idle, first=False)  # type: ignore[arg-type]

    def verb() -> None:
        job: Job | None = first
        while job is not None:
            world.manager.ack(job)
            job = world.manager.pull("q", lock_duration=LEASE)

    def aftermath() -> None:
        with queue.shard.lock:
            queue.waiters.leave(idle)  # type: ignore[arg-type]

    world.aftermath = aftermath
    return verb


@scenario
def completion_in_a_batch_that_many_wait_for(world: World) -> Verb:
    world.silence()
    children = held_children(world, 3)
    for _ in range(17):
        world.push("waits", depends_on=[children[0]])
    return lambda: world.manager.ack_batch([Ack(job, "r") for job in children])


@scenario
def failure_of_children(world: World) -> Verb:
    policies = ("fail_parent", "continue_parent", "ignore_dependency")
    parents = [a_flow(world, leaf(policy), leaf()) for policy in policies]
    children = world.manager.pull_batch("q", 10, lock_duration=LEASE)
    world.held += children

    def verb() -> None:
        for job in children[::2]:
            world.manager.fail(job, "no", unrecoverable=True)

    def aftermath() -> None:
        # Let the leases expire, and then retry the failed children.
        world.clock.advance(seconds=60)
        world.manager.run_pending()
        world.may_go.add(parents[0].id)
        if parents[0].refresh().state == "failed":
            # Remove a failed parent, because it cannot be retried before its child.
            parents[0].remove()
        for job in children[::2]:
            if job.refresh().state == "failed":
                world.manager.retry(job)

    world.aftermath = aftermath
    return verb


@scenario
def removal_of_dependencies(world: World) -> Verb:
    parent = a_flow(world, leaf(delay=5), leaf(delay=5))
    other = a_flow(world, leaf(delay=5), FlowNode("q", "inner", children=[leaf(delay=5)]))
    world.may_go |= {job.id for job in world.manager.get_jobs("q", limit=100)} - {
        parent.id,
        *parent.children_ids,
        other.id,
    }

    def verb() -> None:
        parent.remove_dependency(parent.children_ids[0])
        other.remove_unprocessed_children()

    return verb


@scenario
def end_of_a_job_that_others_waited_for(world: World) -> Verb:
    first = world.complete("result")
    removed = world.complete("result")
    waits = world.push("waits", depends_on=[first, removed], delay=5)
    world.may_go.add(removed.id)

    def verb() -> None:
        world.manager.remove(removed)
        world.manager.promote(waits)
        world.manager.retry(first)

    return verb


@scenario
def parking_of_a_parent(world: World) -> Verb:
    parent = world.hold("parent")
    ended = parent.add_child(leaf("ignore_dependency", priority=5))
    failing = world.manager.pull("q", lock_duration=LEASE)
    assert failing is not None
    assert failing.id == ended.id
    world.manager.fail(failing, "no", unrecoverable=True)
    parent.add_child(leaf(delay=5))
    world.pushed += parent.refresh().children_ids
    return lambda: world.manager.backend.wait_for_children(parent.id, parent.token)


OF_FLOWS = SCENARIOS.keys() - BEFORE_FLOWS
"""These scenarios run many lines, so they are interrupted at larger intervals."""
