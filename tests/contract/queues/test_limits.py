"""Limits of a queue and of a group: concurrency, rate limits, cool-downs. On a virtual clock."""

from __future__ import annotations

import asyncio
import math
import threading
from collections.abc import Callable
from datetime import timedelta
from typing import Any

import pytest

from bunqueue_py import JobSpec, Queue, QueueManager, RateLimit, ValidationError, Worker
from bunqueue_py.testing import VirtualClock
from tests.support.checks import SystemClock, check
from tests.support.internals import claim_with_prefetch

Part = Callable[[Queue], Any]
PARTS = pytest.mark.parametrize(
    ("part", "group"),
    [(lambda queue: queue.limits, None), (lambda queue: queue.groups["a"], "a")],
    ids=["queue", "group"],
)


def fill(queue: Queue, n: int, group: str | None = None) -> None:
    queue.add_bulk([JobSpec("j", i, group=group) for i in range(n)])


def take(queue: Queue, n: int = 1_000_000) -> list[Any]:
    found: list[Any] = []
    while len(found) < n and (job := queue.manager.pull("q", lock_duration=None)) is not None:
        found.append(job)
    return found


# -- concurrency -----------------------------------------------------------------------------


@PARTS
def test_active_jobs_never_exceed_the_concurrency_limit(
    queue: Queue, part: Part, group: str | None
) -> None:
    fill(queue, 6, group)
    part(queue).set_concurrency(2)
    first = take(queue)
    assert len(first) == 2
    assert queue.manager.pull_batch("q", 10) == []
    assert queue.manager.ack(first[0]).applied
    assert len(queue.manager.pull_batch("q", 10)) == 1


@PARTS
def test_a_new_concurrency_limit_counts_running_jobs(
    queue: Queue, part: Part, group: str | None
) -> None:
    fill(queue, 8, group)
    running = take(queue, 4)
    part(queue).set_concurrency(3)
    assert take(queue) == []
    queue.manager.ack(running.pop())
    assert take(queue) == []
    queue.manager.ack(running.pop())
    assert len(take(queue)) == 1
    part(queue).set_concurrency(5)
    assert len(take(queue)) == 2
    part(queue).set_concurrency(None)
    assert len(take(queue)) == 1


@PARTS
@pytest.mark.parametrize("end", ["ack", "fail", "fail for good", "release", "expiry", "timeout"])
def test_every_end_of_a_run_frees_its_slot_once(
    queue: Queue, clock: VirtualClock, part: Part, group: str | None, end: str
) -> None:
    """Ending a run twice does not free its place twice."""
    manager = queue.manager
    part(queue).set_concurrency(1)
    queue.add("j", group=group, timeout=3 if end == "timeout" else None)
    fill(queue, 3, group)
    job = manager.pull("q", lock_duration=5)
    assert job is not None
    assert take(queue) == []
    if end == "ack":
        manager.ack(job)
    elif end == "fail":
        manager.fail(job, "broken")
    elif end == "fail for good":
        manager.fail(job, "broken", unrecoverable=True)
    elif end == "release":
        manager.release(job, delay=60)
    else:
        clock.advance(seconds=6)
        manager.run_pending()
    assert len(take(queue)) == 1
    for late in (
        lambda: manager.ack(job),
        lambda: manager.fail(job, "late"),
        lambda: manager.release(job),
    ):
        late()
        check(manager)  # type: ignore[attr-defined]
        assert take(queue) == []
    assert queue.counts().active == 1


def test_a_late_ack_does_not_let_a_group_exceed_its_concurrency(
    queue: Queue, clock: VirtualClock
) -> None:
    """The first job's lease expires, and a second job starts. The first job's late ack must not let
    a third job start."""
    manager = queue.manager
    queue.groups["a"].set_concurrency(1)
    fill(queue, 6, "a")
    late = manager.pull("q", lock_duration=5)
    assert late is not None
    clock.advance(seconds=6)
    manager.run_pending()
    running = manager.pull("q")
    assert running is not None
    assert running != late
    assert manager.pull("q") is None
    assert manager.ack(late).applied, "the late ack must complete the job"
    assert manager.pull("q") is None
    assert queue.groups["a"].active() == 1
    manager.ack(running)
    done = 2
    while (job := manager.pull("q")) is not None:
        assert queue.groups["a"].active() == 1
        assert manager.pull("q") is None
        manager.ack(job)
        done += 1
    assert done == 6
    assert queue.groups["a"].active() == 0


def test_limits_of_groups_are_independent_of_each_other(queue: Queue) -> None:
    for group in "abc":
        fill(queue, 3, group)
    queue.groups["a"].set_concurrency(1)
    queue.groups["b"].set_rate_limit(2, per=60)
    names = [job.group for job in take(queue)]
    assert sorted(names) == ["a", "b", "b", "c", "c", "c"]


def test_the_queue_limit_applies_across_all_groups(queue: Queue) -> None:
    for group in ("a", "b", None):
        fill(queue, 2, group)
    queue.limits.set_concurrency(3)
    assert [job.group for job in take(queue)] == [None, None, "a"]


def test_obliterating_a_queue_frees_all_slots(queue: Queue) -> None:
    queue.limits.set_concurrency(2)
    queue.groups["a"].set_concurrency(1)
    fill(queue, 3, "a")
    fill(queue, 3)
    assert len(take(queue)) == 2
    queue.obliterate(force=True)
    fill(queue, 3, "a")
    assert len(take(queue)) == 1
    fill(queue, 3)
    assert len(take(queue)) == 1


# -- rate ------------------------------------------------------------------------------------


@PARTS
def test_no_time_window_has_more_starts_than_the_rate_limit(
    queue: Queue, clock: VirtualClock, part: Part, group: str | None
) -> None:
    part(queue).set_rate_limit(10, per=1)
    fill(queue, 200, group)
    starts: list[int] = []
    while len(starts) < 200:
        starts += [clock.timeline_ms()] * len(take(queue, 7))
        clock.advance(milliseconds=37)
    for start in starts:
        assert sum(1 for other in starts if start <= other < start + 1000) <= 10
    # The limit must not delay jobs more than necessary either.
    assert starts[-1] - starts[0] <= 20 * 1_040


@PARTS
def test_jobs_over_the_limit_are_neither_dropped_nor_reordered(
    queue: Queue, clock: VirtualClock, part: Part, group: str | None
) -> None:
    part(queue).set_rate_limit(2, per=1)
    fill(queue, 100, group)
    seen: list[int] = []
    for second in range(60):
        if second == 20:
            queue.pause()
            assert take(queue) == []
        if second == 30:
            queue.resume()
        seen += [job.data for job in take(queue)]
        clock.advance(seconds=1)
    assert seen == list(range(100))


@PARTS
def test_a_rate_limit_allows_the_next_start_at_exactly_the_right_time(
    queue: Queue, clock: VirtualClock, part: Part, group: str | None
) -> None:
    part(queue).set_rate_limit(2, per=10)
    fill(queue, 9, group)
    assert len(take(queue, 1)) == 1
    clock.advance(seconds=4)
    assert len(take(queue)) == 1
    clock.advance(seconds=5.999)
    assert take(queue) == []
    clock.advance(milliseconds=1)
    assert len(take(queue)) == 1
    clock.advance(seconds=3.999)
    assert take(queue) == []
    clock.advance(milliseconds=1)
    assert len(take(queue)) == 1


@PARTS
def test_a_start_counts_even_if_the_job_is_released(
    queue: Queue, part: Part, group: str | None
) -> None:
    part(queue).set_rate_limit(1, per=10)
    fill(queue, 1, group)
    (job,) = take(queue)
    assert queue.manager.release(job, token=job.token)
    assert take(queue) == []


@PARTS
def test_a_new_rate_limit_counts_starts_made_under_the_old_limit(
    queue: Queue, clock: VirtualClock, part: Part, group: str | None
) -> None:
    part(queue).set_rate_limit(5, per=10)
    fill(queue, 20, group)
    assert len(take(queue)) == 5
    clock.advance(seconds=2)
    part(queue).set_rate_limit(2, per=10)
    clock.advance(seconds=7.999)
    assert take(queue) == []
    clock.advance(milliseconds=1)
    assert len(take(queue)) == 2
    part(queue).set_rate_limit(3, per=10)
    assert len(take(queue)) == 1
    part(queue).clear_rate_limit()
    assert len(take(queue)) == 12


@pytest.mark.parametrize("looks", [False, True])
@PARTS
def test_reading_the_status_does_not_change_what_a_new_rate_limit_counts(
    queue: Queue, clock: VirtualClock, part: Part, group: str | None, looks: bool
) -> None:
    part(queue).set_rate_limit(1, per=1)
    fill(queue, 3, group)
    assert len(take(queue)) == 1
    clock.advance(seconds=2)
    if looks:
        part(queue).set_concurrency(None)
        queue.limits.status()
    part(queue).set_rate_limit(1, per=60)
    assert len(take(queue)) == 1


@pytest.mark.parametrize("looks", [False, True])
def test_starts_under_an_expired_rate_limit_do_not_count_for_the_next_limit(
    queue: Queue, clock: VirtualClock, looks: bool
) -> None:
    queue.limits.set_rate_limit(1, per=60, ttl=1)
    fill(queue, 2)
    assert len(take(queue)) == 1
    clock.advance(seconds=2)
    if looks:
        queue.limits.status()
    queue.limits.set_rate_limit(1, per=60)
    assert len(take(queue)) == 1


def test_a_limit_expires_after_its_ttl(queue: Queue, clock: VirtualClock) -> None:
    queue.limits.set_rate_limit(1, per=60, ttl=5)
    fill(queue, 4)
    assert len(take(queue, 4)) == 1
    assert queue.limits.status().rate_limit_ends_at == clock.now + timedelta(seconds=5)
    assert queue.limits.status().opens_at == clock.now + timedelta(seconds=5)
    clock.advance(seconds=4.999)
    assert take(queue) == []
    clock.advance(milliseconds=1)
    assert len(take(queue)) == 3
    status = queue.limits.status()
    assert (status.rate_limit, status.rate_limit_ends_at, status.used) == (None, None, 0)


def test_a_limit_that_is_set_again_without_a_ttl_does_not_expire(
    queue: Queue, clock: VirtualClock
) -> None:
    queue.limits.set_rate_limit(1, per=60, ttl=5)
    queue.limits.set_rate_limit(1, per=60)
    fill(queue, 2)
    assert len(take(queue)) == 1
    clock.advance(seconds=6)
    assert take(queue) == []


def test_a_rate_limited_group_that_was_emptied_runs_its_next_job(manager, queue, clock):
    queue.groups["g"].set_rate_limit(1, per=10)
    _, second = (manager.push("q", group="g") for _ in range(2))
    manager.ack(manager.pull("q"))
    second.remove()
    queue.groups["paused"].pause()
    manager.push("q", group="paused")
    manager.next_due()  # While another group has a job, this drops the timer of the empty group.
    third = manager.push("q", group="g")
    assert manager.pull("q") is None
    clock.advance(seconds=10)
    assert manager.pull("q").id == third.id


# -- cool-down -------------------------------------------------------------------------------


@PARTS
def test_no_job_starts_during_a_cool_down(
    queue: Queue, clock: VirtualClock, part: Part, group: str | None
) -> None:
    fill(queue, 3, group)
    part(queue).cool_down(timedelta(seconds=5))
    assert take(queue) == []
    clock.advance(seconds=4.999)
    assert take(queue) == []
    clock.advance(milliseconds=1)
    assert len(take(queue, 1)) == 1
    part(queue).cool_down(5)
    part(queue).cool_down(0)
    assert len(take(queue, 1)) == 1
    part(queue).cool_down(9)
    part(queue).cool_down(2)
    clock.advance(seconds=8)
    assert take(queue) == []
    clock.advance(seconds=1)
    assert len(take(queue)) == 1


def test_jobs_start_when_both_cool_down_and_rate_limit_allow_it(
    queue: Queue, clock: VirtualClock
) -> None:
    fill(queue, 3)
    queue.limits.set_rate_limit(1, per=10)
    take(queue)
    queue.limits.cool_down(3)
    assert queue.limits.status().opens_at == clock.now + timedelta(seconds=10)
    clock.advance(seconds=9)
    queue.limits.cool_down(3)
    assert queue.limits.status().opens_at == clock.now + timedelta(seconds=3)
    clock.advance(seconds=2)
    assert take(queue) == []
    clock.advance(seconds=1)
    assert len(take(queue)) == 1


# -- waiting for a limit to open -------------------------------------------------------------


class PassingClock(VirtualClock):
    """Each reading advances this clock by a millisecond. A wait that times out advances it by the
    timeout."""

    def __init__(self) -> None:
        super().__init__()
        read = self.timeline_ms

        def timeline_ms() -> int:
            self.advance(milliseconds=1)
            return read()

        self.timeline_ms = timeline_ms

    def wait(self, lock: Any, timeout_ms: int | None) -> bool:
        if lock.acquire(False):
            return True
        assert timeout_ms is not None
        self.advance(milliseconds=timeout_ms)
        return False


@PARTS
@pytest.mark.parametrize("limit", ["rate limit", "cool-down"])
def test_a_waiting_pull_wakes_up_when_the_limit_allows_it(
    part: Part, group: str | None, limit: str
) -> None:
    clock = PassingClock()
    with QueueManager(clock=clock, background=False) as manager:
        queue = Queue("q", manager)
        fill(queue, 21, group)
        assert manager.pull(queue) is not None
        for ms in range(1, 21):
            if limit == "rate limit":
                part(queue).set_rate_limit(1, per=ms / 1000)
            else:
                part(queue).cool_down(ms / 1000)
            before = clock.now
            assert manager.pull(queue, timeout=3600) is not None
            assert clock.now - before < timedelta(seconds=1)


@PARTS
def test_a_waiting_coroutine_wakes_up_when_the_limit_allows_it(
    part: Part, group: str | None
) -> None:
    clock, readings = SystemClock(), 0
    read, caller = clock.timeline_ms, threading.get_ident()

    def timeline_ms() -> int:
        nonlocal readings
        # Each time the test's thread reads the clock, the clock jumps ahead by a millisecond. So a
        # cool-down can end between two readings within one pull, which must still wake up.
        readings += threading.get_ident() == caller
        return read() + readings

    clock.timeline_ms = timeline_ms

    async def take_all(manager: QueueManager) -> None:
        for ms in range(1, 13):
            part(queue).cool_down(ms / 1000)
            assert await asyncio.wait_for(manager.aio.pull("q", timeout=3600), 20) is not None

    with QueueManager(clock=clock) as manager:
        queue = Queue("q", manager)
        fill(queue, 12, group)
        asyncio.run(take_all(manager))


# -- status ----------------------------------------------------------------------------------


def test_the_status_of_a_queue_without_limits_is_empty(queue: Queue) -> None:
    fill(queue, 2)
    take(queue, 1)
    status = queue.limits.status()
    assert (status.concurrency, status.active, status.rate_limit) == (None, 1, None)
    assert (status.used, status.cooling_until, status.opens_at) == (0, None, None)


def test_the_status_has_each_limit_and_its_end(queue: Queue, clock: VirtualClock) -> None:
    queue.limits.set_concurrency(7)
    queue.limits.set_rate_limit(3, per=2.5)
    fill(queue, 9)
    assert len(take(queue)) == 3
    status = queue.limits.status()
    assert (status.concurrency, status.active, status.used) == (7, 3, 3)
    assert status.rate_limit == RateLimit(3, 2.5)
    assert status.rate_limit_ends_at is None
    assert status.opens_at == clock.now + timedelta(seconds=2.5)
    clock.advance(seconds=2.5)
    assert (queue.limits.status().used, queue.limits.status().opens_at) == (0, None)
    queue.limits.cool_down(4)
    assert queue.limits.status().cooling_until == clock.now + timedelta(seconds=4)
    clock.advance(seconds=4)
    assert queue.limits.status().cooling_until is None


def test_workers_prefetch_again_after_the_limits_have_expired(
    queue: Queue, clock: VirtualClock
) -> None:
    fill(queue, 9)
    queue.limits.cool_down(5)
    queue.manager.pull("q")
    clock.advance(seconds=5)
    handle = queue.manager.backend.wait_handle()
    assert len(claim_with_prefetch(queue.manager.backend, "q", 1, handle=handle)) == 1
    claimed = claim_with_prefetch(queue.manager.backend, "q", 5, handle=handle)
    assert len(claimed) == 5


# -- prefetching -----------------------------------------------------------------------------


@pytest.mark.parametrize(
    "limit",
    [
        lambda queue: queue.limits.set_concurrency(9),
        lambda queue: queue.limits.set_rate_limit(9, per=1),
        lambda queue: queue.groups["a"].set_concurrency(9),
        lambda queue: queue.groups["a"].set_rate_limit(9, per=1),
        lambda queue: queue.manager.backend.set_worker_group_concurrency("q", "w", 9),
    ],
)
def test_workers_do_not_prefetch_from_a_queue_with_limits(
    queue: Queue, limit: Callable[[Queue], None]
) -> None:
    backend = queue.manager.backend
    fill(queue, 8)
    fill(queue, 8, "a")
    assert len(claim_with_prefetch(backend, "q", 4)) == 4
    limit(queue)
    for _ in range(5):
        assert len(claim_with_prefetch(backend, "q", 4)) == 1


@pytest.mark.parametrize("first", ["plain", "grouped"])
def test_a_grouped_job_with_a_timeout_is_never_prefetched(queue: Queue, first: str) -> None:
    backend = queue.manager.backend
    queue.add("j", group=None if first == "plain" else "a")
    queue.add("j", group="a", ttl=1)
    queue.add("j", group="a", timeout=5)
    queue.add("j", group="a")
    sizes = []
    while queue.counts().waiting:
        jobs = claim_with_prefetch(backend, "q", 4)
        sizes.append(len(jobs))
        assert all(job._options.timeout_ms is None for job in jobs[1:])
    # Jobs with a ttl or a timeout are never prefetched.
    assert sizes == [1, 1, 1, 1]


def test_jobs_with_a_timeout_are_not_prefetched_in_place_of_an_expired_job(
    queue: Queue, clock: VirtualClock
) -> None:
    backend = queue.manager.backend
    for group in (None, "a"):
        queue.add("j", group=group)
        queue.add("j", group=group, ttl=1)
        queue.add("j", group=group, timeout=5)
    clock.advance(seconds=2)
    while queue.counts().waiting:
        jobs = claim_with_prefetch(backend, "q", 9)
        assert jobs
        assert all(job._options.timeout_ms is None for job in jobs[1:])


# -- limits of workers -----------------------------------------------------------------------


def test_the_smallest_group_concurrency_of_all_running_workers_applies(queue: Queue) -> None:
    backend = queue.manager.backend
    for group in "ab":
        fill(queue, 20, group)
    queue.groups["b"].set_concurrency(5)
    backend.set_worker_group_concurrency("q", "one", 3)
    backend.set_worker_group_concurrency("q", "two", 2)

    def active() -> tuple[int, int]:
        take(queue)
        return queue.groups["a"].active(), queue.groups["b"].active()

    assert active() == (2, 5)
    backend.set_worker_group_concurrency("q", "two", None)
    assert active() == (3, 5)
    backend.set_worker_group_concurrency("q", "one", None)
    assert active() == (20, 5)
    backend.set_worker_group_concurrency("q", "nobody", None)
    queue.groups["b"].set_concurrency(None)
    assert active() == (20, 20)


# -- bad values ------------------------------------------------------------------------------

BAD_MAX = [0, -1, 100_001, 10**400, 1.0, math.nan, math.inf, True, "5", None, [], timedelta(1)]
BAD_PER = [0, -1, 0.0, math.nan, math.inf, 1e300, True, "5", None, [], timedelta(0),
           timedelta(days=36_501)]  # fmt: skip


@PARTS
@pytest.mark.parametrize("bad", BAD_MAX)
def test_an_invalid_maximum_is_refused_and_changes_nothing(
    queue: Queue, part: Part, group: str | None, bad: Any
) -> None:
    before = queue.limits.status()
    if bad is not None:
        with pytest.raises(ValidationError, match="concurrency"):
            part(queue).set_concurrency(bad)
    with pytest.raises(ValidationError, match="max"):
        part(queue).set_rate_limit(bad, per=1)
    assert queue.limits.status() == before
    assert list(queue.groups) == []


@PARTS
@pytest.mark.parametrize("bad", BAD_PER)
def test_an_invalid_duration_is_refused_and_changes_nothing(
    queue: Queue, part: Part, group: str | None, bad: Any
) -> None:
    before = queue.limits.status()
    with pytest.raises(ValidationError, match="per"):
        part(queue).set_rate_limit(1, per=bad)
    if bad not in (0, timedelta(0)):
        with pytest.raises(ValidationError, match="duration"):
            part(queue).cool_down(bad)
    if group is None and bad is not None:
        with pytest.raises(ValidationError, match="ttl"):
            queue.limits.set_rate_limit(1, per=1, ttl=bad)
    assert queue.limits.status() == before
    assert list(queue.groups) == []


@PARTS
@pytest.mark.parametrize("bound", [1, 100_000])
def test_the_smallest_and_largest_limits_are_accepted(
    queue: Queue, part: Part, group: str | None, bound: int
) -> None:
    part(queue).set_concurrency(bound)
    part(queue).set_rate_limit(bound, per=timedelta(days=36_500))
    fill(queue, 3, group)
    assert len(take(queue)) == min(3, bound)


@pytest.mark.parametrize(
    "misplaced",
    [
        lambda manager, queue: Queue("q", manager, rate_limit=RateLimit(1)),
        lambda manager, queue: Queue("q", manager, concurrency=1),
        lambda manager, queue: queue.add("j", rate_limit=RateLimit(1)),
        lambda manager, queue: queue.add("j", group_concurrency=1),
        lambda manager, queue: JobSpec("j", concurrency=1),
        lambda manager, queue: Worker(queue, print, limiter=RateLimit(1)),
        lambda manager, queue: Worker(queue, print, limits=1),
        lambda manager, queue: manager.pull("q", groups="a"),
        lambda manager, queue: queue.groups["a"].set_rate_limit(1, per=1, ttl=5),
        lambda manager, queue: queue.limits.set_rate_limit(1, duration=1),
    ],
)
def test_a_misplaced_limit_is_a_type_error(
    manager: QueueManager, queue: Queue, misplaced: Callable[[QueueManager, Queue], object]
) -> None:
    with pytest.raises(TypeError):
        misplaced(manager, queue)


@pytest.mark.engine_independent
@pytest.mark.parametrize("bad", [5, "5", (1, 1), {"max": 1}, True, math.nan])
def test_a_worker_refuses_anything_but_a_rate_limit_as_rate_limit(queue: Queue, bad: Any) -> None:
    with pytest.raises(ValidationError, match="rate_limit must be a RateLimit"):
        Worker(queue, print, rate_limit=bad)


@pytest.mark.engine_independent
@pytest.mark.parametrize("bad", BAD_MAX)
def test_invalid_numbers_in_the_limits_of_a_worker_are_refused(queue: Queue, bad: Any) -> None:
    with pytest.raises(ValidationError, match="rate_limit: max"):
        Worker(queue, print, rate_limit=RateLimit(bad))
    if bad is not None:
        with pytest.raises(ValidationError, match="group_concurrency"):
            Worker(queue, print, group_concurrency=bad)


@pytest.mark.engine_independent
@pytest.mark.parametrize("bad", BAD_PER)
def test_invalid_durations_in_the_limits_of_a_worker_are_refused(queue: Queue, bad: Any) -> None:
    with pytest.raises(ValidationError, match="rate_limit: per"):
        Worker(queue, print, rate_limit=RateLimit(1, bad))
