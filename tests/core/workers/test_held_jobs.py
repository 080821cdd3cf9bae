"""Jobs that a worker holds: heartbeats, prefetch, buffered outcomes, and closing."""

from __future__ import annotations

import asyncio
import sys
import threading
import time
from typing import Any

import pytest

from bunqueue_py import (
    Backoff,
    BunqueueError,
    Job,
    JobSpec,
    ManagerClosedError,
    ManagerConfig,
    Queue,
    QueueManager,
    Worker,
)
from bunqueue_py.testing import Harness
from tests.support.checks import waiters
from tests.support.clocks import StandingClock
from tests.support.internals import memory_engine
from tests.support.waiting import TIMEOUT, Gate, until

pytestmark = pytest.mark.threads


@pytest.fixture
def config():
    return ManagerConfig(shards=1)


@pytest.fixture
def queue(manager: QueueManager) -> Queue:
    return Queue("q", manager, defaults={"backoff": Backoff.fixed(0)})


def let_pass(seconds: float) -> None:
    """Sleeps, for the tests that need real time to pass."""
    threading.Event().wait(seconds)


# -- heartbeats ------------------------------------------------------------------------------


@pytest.mark.slow
def test_heartbeats_keep_the_lock_of_a_handler_that_runs_longer_than_the_lock(queue: Queue) -> None:
    """The handler runs for six lock durations."""
    runs: list[int] = []

    def handler(job: Job) -> str:
        runs.append(job.attempt)
        let_pass(1.2)
        return "done"

    job = queue.add("long")
    with Worker(queue, handler, lock_duration=0.2), Worker(queue, handler, lock_duration=0.2):
        assert job.result(timeout=TIMEOUT) == "done"
    assert runs == [1]
    assert job.refresh().stall_count == 0


@pytest.mark.parametrize("is_async", [False, True])
def test_a_claim_does_not_postpone_a_heartbeat_that_is_due(
    queue, monkeypatch, standing_clock, is_async
):
    renewed = threading.Event()
    started = threading.Semaphore(0)

    def handle(job):
        started.release()
        if job.name == "long":
            renewed.wait(2 * TIMEOUT)

    async def handle_async(job):
        await asyncio.to_thread(handle, job)

    def beat_after_a_claim():
        is_due = queue.manager.backend.clock.timeline_ms() >= executor.status.next_beat_ms
        if not (is_due or renewed.is_set()):
            return 0, executor.status.next_beat_ms
        if not renewed.is_set():
            queue.add("short")
            started.acquire(timeout=TIMEOUT)
        count, due = beat()
        counts.append(count)
        renewed.set()
        return count, due

    counts = []
    queue.add("long")
    handler = handle_async if is_async else handle
    with Worker(queue, handler, concurrency=2, lock_duration=0.6) as worker:
        assert started.acquire(timeout=TIMEOUT)
        executor = worker._executor
        beat = executor.beat
        monkeypatch.setattr(executor, "beat", beat_after_a_claim)
        standing_clock.advance(seconds=0.3)
        assert renewed.wait(TIMEOUT)
    assert counts[0] > 0


def test_heartbeats_go_on_after_a_beat_between_a_claim_and_its_run(queue, monkeypatch):
    engine = memory_engine(queue.manager)

    def schedule_and_beat(now):
        schedule(now)
        engine.beats.run_pass()

    with Worker(queue, lambda job: engine.beat_alarm.due_ms, lock_duration=3_600) as worker:
        executor = worker._executor
        schedule = executor._schedule_beat
        monkeypatch.setattr(executor, "_schedule_beat", schedule_and_beat)
        assert queue.add("n").result(TIMEOUT) <= executor.status.next_beat_ms


def test_heartbeats_go_on_after_a_beat_between_two_prefetched_jobs(queue, monkeypatch):
    engine = memory_engine(queue.manager)
    monkeypatch.setattr(engine, "return_after_ms", 3_600_000)
    begin, dues = engine.begin, []

    def beat_and_begin(*run):
        dues.append(worker._executor.beat()[1])
        return begin(*run)

    monkeypatch.setattr(engine, "begin", beat_and_begin)
    *_, last = queue.add_bulk([JobSpec("job", custom_id=key, timeout=60) for key in "ab"])
    worker = Worker(queue, lambda job: None, prefetch=2, lock_duration=3_600)
    with worker:
        last.result(TIMEOUT)
    # Without a further beat, the last job's timeout would not start, nor its lock be renewed.
    assert dues != [None]
    assert len(dues) == 1


def test_an_idle_worker_of_a_harness_asks_for_no_heartbeat():
    with Harness() as harness:
        harness.queue("q").add_bulk([JobSpec("job")] * 2)
        worker = harness.worker("q", lambda job: None, prefetch=2)
        harness.run_until_idle()
        assert worker._executor.beat() == (0, None)


@pytest.mark.slow
def test_cpu_bound_handlers_are_never_considered_lost(queue: Queue) -> None:
    """Four threads compute for six lock durations, with a switch interval of 0.1 s."""
    before = sys.getswitchinterval()
    sys.setswitchinterval(0.1)
    runs: list[int] = []

    def busy(job: Job) -> int:
        runs.append(job.data)
        end = time.monotonic() + 12
        while time.monotonic() < end:
            pass
        return int(job.data)

    try:
        jobs = queue.add_bulk([("n", n) for n in range(4)])
        with Worker(queue, busy, concurrency=4, lock_duration=2, prefetch=1):
            assert [job.result(timeout=60) for job in jobs] == [0, 1, 2, 3]
    finally:
        sys.setswitchinterval(before)
    assert sorted(runs) == [0, 1, 2, 3]
    assert all(job.refresh().stall_count == 0 for job in jobs)


@pytest.mark.slow
@pytest.mark.parametrize("concurrency", [1, 10, 50])
def test_heartbeats_are_sent_before_half_of_the_lock_duration_has_passed(
    manager: QueueManager, queue: Queue, concurrency: int
) -> None:
    """At least half of a lock's duration always remains, so one missed heartbeat loses no job. No
    public call returns the remaining time, so the test reads the records."""
    gate = Gate()
    lease = 1.0
    state = memory_engine(manager).state
    queue.add_bulk([("n", n) for n in range(concurrency)])
    with Worker(queue, gate, concurrency=concurrency, lock_duration=lease, prefetch=1):
        gate.await_begun(concurrency)
        shortest = lease * 1000
        end = time.monotonic() + 3 * lease
        while time.monotonic() < end:
            now = state.now()
            for record in list(state.index.values()):
                delivery = record.delivery
                if delivery is not None and delivery.expires_ms is not None:
                    shortest = min(shortest, delivery.expires_ms - now)
            let_pass(0.005)
        gate.open.set()
        queue.wait_until_empty(timeout=TIMEOUT)
    assert shortest > lease * 1000 / 2


@pytest.mark.slow
def test_prefetched_jobs_that_wait_behind_a_long_handler_keep_their_locks(queue: Queue) -> None:
    """Their locks are renewed with that of the job that runs."""
    runs: list[int] = []

    def handler(job: Job) -> None:
        runs.append(job.data)
        if job.data == 0:
            let_pass(0.5)

    queue.add_bulk([("n", n) for n in range(4)])
    with Worker(queue, handler, lock_duration=0.3, prefetch=4):
        queue.wait_until_empty(timeout=TIMEOUT)
    assert runs == [0, 1, 2, 3]
    assert all(job.stall_count == 0 for job in queue.get_jobs("completed"))


@pytest.mark.slow
def test_a_handler_that_holds_the_gil_beyond_its_lock_duration_is_not_considered_lost(
    queue: Queue,
) -> None:
    """A late background pass ends no run, because the
    heartbeats could not run either."""
    began = time.perf_counter()
    sum(range(1_000_000))
    # Hold the GIL for about five seconds. That is far more than the delay from which a maintenance
    # pass counts as late, which is at most half of `STALL_CHECK_MS`.
    numbers = int(1_000_000 * 5 / (time.perf_counter() - began))
    runs: list[int] = []

    def handler(job: Job) -> int:
        runs.append(job.data)
        sum(range(numbers))  # This single C call never releases the GIL.
        let_pass(0.05)
        return 1

    job = queue.add("n", 0)
    with Worker(queue, handler, lock_duration=0.5, prefetch=1):
        assert job.result(timeout=60) == 1
    assert runs == [0]
    assert job.refresh().stall_count == 0


@pytest.mark.slow
@pytest.mark.parametrize("seconds", [0.5, 1.2])
def test_blocking_the_interpreter_briefly_loses_no_short_lock(queue: Queue, seconds: float) -> None:
    """The scheduler thread and the heartbeat thread wake together, and either may run first. The
    handler holds the GIL four times, with at most one heartbeat in between."""
    began = time.perf_counter()
    sum(range(1_000_000))
    numbers = int(1_000_000 * seconds / (time.perf_counter() - began))
    runs: list[int] = []

    def handler(job: Job) -> None:
        runs.append(job.data)
        for _ in range(4):
            sum(range(numbers))  # This single C call never releases the GIL.
            let_pass(0.02)

    job = queue.add("n", 0)
    with Worker(queue, handler, lock_duration=0.5, prefetch=1):
        job.result(timeout=60)
    assert runs == [0]
    assert job.refresh().stall_count == 0


# -- prefetch --------------------------------------------------------------------------------


@pytest.mark.parametrize("prefetch", [1, 3])
# The clock is frozen, because the worker would requeue its prefetched jobs after 10 ms.
@pytest.mark.usefixtures("standing_clock")
def test_a_thread_claims_as_many_jobs_as_prefetch_specifies(queue: Queue, prefetch: int) -> None:
    gate = Gate()
    queue.add_bulk([("n", n) for n in range(10)])
    with Worker(queue, gate, prefetch=prefetch):
        gate.await_begun()
        assert queue.counts().active == prefetch
        gate.open.set()
        queue.wait_until_empty(timeout=TIMEOUT)
    assert queue.counts().completed == 10


def test_prefetch_auto_starts_with_one_job(queue: Queue) -> None:
    gate = Gate()
    queue.add_bulk([("n", n) for n in range(10)])
    with Worker(queue, gate):
        gate.await_begun()
        assert queue.counts().active == 1
        gate.open.set()


def test_jobs_with_a_timeout_are_not_prefetched_by_default(queue: Queue) -> None:
    """A handler that holds the GIL would keep the worker from reporting their starts."""
    active = []
    queue.add_bulk([JobSpec("n", n, timeout=60) for n in range(50)])
    with Worker(queue, lambda job: active.append(queue.counts().active)):
        queue.wait_until_empty(timeout=TIMEOUT)
    assert active == [1] * 50


def test_prefetched_jobs_are_requeued_when_a_handler_is_slow_and_another_worker_waits(
    queue: Queue, standing_clock: StandingClock
) -> None:
    """No worker is idle while the thread of a slow handler holds unstarted jobs."""
    slow, fast = Gate(), Gate()
    fast.open.set()
    jobs = queue.add_bulk([("n", n) for n in range(4)])
    with Worker(queue, slow, prefetch=4):
        slow.await_begun()
        assert queue.counts().active == 4
        with Worker(queue, fast):
            standing_clock.advance(seconds=0.01)
            assert [job.result(timeout=TIMEOUT) for job in jobs[1:]] == [1, 2, 3]
        assert jobs[0].refresh().state == "active"
        slow.open.set()
    for job in jobs:
        job.refresh()
        assert (str(job.state), job.attempts_made, job.stall_count) == ("completed", 0, 0)


def test_a_prefetched_job_is_not_started_before_its_handler_runs(
    manager: QueueManager, queue: Queue
) -> None:
    """The event `active` and `started_at` refer to the handler's start, not to the claim."""
    gate = Gate()
    started: list[str] = []
    manager.events.subscribe(lambda event: started.append(event.job_id or ""), types="active")
    jobs = queue.add_bulk([("n", n) for n in range(3)])
    with Worker(queue, gate, prefetch=3):
        gate.await_begun()
        until(lambda: len(started) == 1, "the first job is announced")
        gate.open.set()
        queue.wait_until_empty(timeout=TIMEOUT)
        until(lambda: len(started) == 3, "all are announced")
    assert started == [job.id for job in jobs]


def test_a_high_priority_job_waits_for_no_more_than_the_claimed_jobs(queue: Queue) -> None:
    gate = Gate()
    ran: list[str] = []

    def handler(job: Job) -> None:
        ran.append(job.name)
        gate(job)

    queue.add_bulk([("low", n) for n in range(1000)])
    with Worker(queue, handler, prefetch=5):
        gate.await_begun()
        queue.add("high", priority=1)
        gate.open.set()
        queue.wait_until_empty(timeout=TIMEOUT)
    # The high-priority job runs after at most the five claimed jobs. It runs sooner if the handler
    # blocked for so long that the worker requeued its prefetched jobs.
    assert ran.index("high") <= 5


@pytest.mark.slow
def test_prefetch_auto_keeps_a_high_priority_job_waiting_for_milliseconds_only(
    queue: Queue,
) -> None:
    """A worker prefetches about 5 ms of work, which is only a part of the 10,000 low-priority
    jobs."""
    ran: list[str] = []
    reached = threading.Event()

    def handler(job: Job) -> None:
        ran.append(job.name)
        if len(ran) == 3000:
            reached.set()

    queue.add_bulk([("low", n) for n in range(10_000)])
    with Worker(queue, handler):
        assert reached.wait(TIMEOUT)
        before = len(ran)
        queue.add("high", priority=1)
        queue.wait_until_empty(timeout=TIMEOUT)
    assert ran.index("high") <= before + 3000


# -- outcomes held back ----------------------------------------------------------------------


def test_an_outcome_is_reported_at_once_if_a_caller_waits_for_it(queue: Queue) -> None:
    """The first of two prefetched jobs is done, the second blocks: the first one's result must
    not wait for it."""
    gate = Gate()
    first, second = queue.add_bulk([("fast", 1), ("slow", 2)])
    with Worker(queue, {"fast": lambda job: job.data, "slow": gate}, prefetch=2):
        gate.await_begun()
        assert first.result(timeout=TIMEOUT) == 1
        assert second.refresh().state == "active"
        gate.open.set()
        assert second.result(timeout=TIMEOUT) == 2


def test_an_outcome_without_a_waiting_caller_is_reported_after_a_short_delay(
    manager: QueueManager, queue: Queue
) -> None:
    gate = Gate()
    completed = threading.Event()
    manager.events.subscribe(lambda event: completed.set(), types="completed")
    queue.add_bulk([("fast", 1), ("slow", 2)])
    with Worker(queue, {"fast": lambda job: job.data, "slow": gate}, prefetch=2):
        gate.await_begun()
        assert completed.wait(TIMEOUT), "the outcome was held until the next handler returned"
        assert queue.counts().active == 1
        gate.open.set()


def test_an_outcome_is_not_lost_when_its_thread_starts_a_long_job(
    queue: Queue, standing_clock: StandingClock
) -> None:
    """A buffered outcome must be reported even if the next handler outlasts the finished job's
    lock."""
    gate = Gate()
    runs: list[str] = []

    def fast(job: Job) -> None:
        runs.append(job.name)

    queue.add_bulk([("fast", 1), ("slow", 2)])
    with Worker(queue, {"fast": fast, "slow": gate}, prefetch=2, lock_duration=0.03):
        gate.await_begun()
        standing_clock.advance(seconds=0.02)
        until(lambda: queue.counts().completed == 1, "the outcome is sent before the lock expires")
        standing_clock.advance(seconds=0.08)
        gate.open.set()
        queue.wait_until_empty(timeout=TIMEOUT)
    assert runs == ["fast"]


# -- closing ---------------------------------------------------------------------------------


def test_close_waits_for_the_running_handler_and_takes_no_more_jobs(queue: Queue) -> None:
    gate = Gate()
    jobs = queue.add_bulk([("n", n) for n in range(3)])
    worker = Worker(queue, gate, prefetch=1).start()
    gate.await_begun()
    closed = threading.Thread(target=worker.close, daemon=True)
    closed.start()
    until(lambda: worker.is_closed, "close has begun")
    gate.open.set()
    closed.join(TIMEOUT)
    assert not closed.is_alive()
    states = [str(job.refresh().state) for job in jobs]
    assert states == ["completed", "waiting", "waiting"]
    assert worker.unfinished == []


def test_close_requeues_prefetched_jobs_in_order_without_using_an_attempt(queue: Queue) -> None:
    gate = Gate()
    jobs = queue.add_bulk([("n", n) for n in range(5)])
    worker = Worker(queue, gate, prefetch=4).start()
    gate.await_begun()
    assert worker.close(timeout=0.01) is False
    assert queue.counts().waiting == 5
    gate.open.set()
    assert worker.close(timeout=TIMEOUT)
    order: list[int] = []
    with Worker(queue, lambda job: order.append(job.data)):
        queue.wait_until_empty(timeout=TIMEOUT)
    assert order == [0, 1, 2, 3, 4]
    assert all(job.refresh().attempts_made == 0 for job in jobs)


def test_close_with_a_timeout_requeues_and_logs_unfinished_jobs_and_uses_no_attempt(
    queue: Queue,
) -> None:
    """The unfinished job runs again, and the late result of its first run is ignored."""
    gate = Gate()
    job = queue.add("long", "data")
    worker = Worker(queue, gate).start()
    gate.await_begun()
    began = time.monotonic()
    assert worker.close(timeout=0.05) is False
    assert time.monotonic() - began < TIMEOUT / 2
    assert worker.unfinished == [job.id]
    job.refresh()
    assert (str(job.state), job.attempts_made, job.stall_count) == ("waiting", 0, 0)
    with Worker(queue, lambda job: "second"):
        assert job.result(timeout=TIMEOUT) == "second"
    gate.open.set()
    assert worker.close(timeout=TIMEOUT) is True
    assert job.refresh().return_value == "second"


def test_a_forced_close_does_not_wait_for_handlers(queue: Queue) -> None:
    gate = Gate()
    job = queue.add("long")
    worker = Worker(queue, gate).start()
    gate.await_begun()
    assert worker.close(force=True) is False
    assert worker.unfinished == [job.id]
    gate.open.set()
    assert worker.close()


def test_close_timeout_bounds_a_close_without_a_timeout(queue: Queue) -> None:
    gate = Gate()
    queue.add("long")
    worker = Worker(queue, gate, close_timeout=0.02).start()
    gate.await_begun()
    assert worker.close() is False
    gate.open.set()
    assert worker.close(timeout=TIMEOUT)


def test_a_handler_may_close_its_own_worker(queue: Queue) -> None:
    """`close` only starts the shutdown, and the calling handler's job completes."""
    worker = Worker(queue, lambda job: worker.close(timeout=TIMEOUT), concurrency=3)
    job = queue.add("n")
    worker.start()
    assert job.result(timeout=TIMEOUT) is False
    assert worker.is_closed
    assert worker.close(timeout=TIMEOUT)


def test_two_handlers_may_close_their_worker_at_once(queue: Queue) -> None:
    """They do not wait for each other, so both jobs complete."""
    both = threading.Barrier(2)
    closed = threading.Semaphore(0)

    def handler(job: Job) -> None:
        both.wait(TIMEOUT)
        worker.close(timeout=TIMEOUT * 2)
        closed.release()

    worker = Worker(queue, handler, concurrency=2, prefetch=1)
    queue.add_bulk([("n", 1), ("n", 2)])
    worker.start()
    assert closed.acquire(timeout=TIMEOUT)
    assert closed.acquire(timeout=TIMEOUT)
    assert worker.close(timeout=TIMEOUT)
    assert queue.counts().completed == 2


def test_a_worker_closed_before_its_start_cannot_be_started(queue: Queue) -> None:
    worker = Worker(queue, lambda job: None)
    assert worker.close()
    assert worker.is_closed
    assert not worker.is_running
    with pytest.raises(BunqueueError, match="closed"):
        worker.start()


def test_repeated_close_and_start_calls_have_no_effect(queue: Queue) -> None:
    worker = Worker(queue, lambda job: job.data)
    assert not worker.is_running
    assert worker.start() is worker
    assert worker.start() is worker
    assert worker.is_running
    assert queue.add("n", 1).result(timeout=TIMEOUT) == 1
    assert worker.close()
    assert worker.close()
    assert not worker.is_running


def test_an_exception_in_the_with_block_passes_through_a_clean_close(queue: Queue) -> None:
    worker = Worker(queue, lambda job: None)
    with pytest.raises(ZeroDivisionError), worker:
        raise ZeroDivisionError
    assert worker.is_closed


def test_closing_the_manager_waits_for_the_handlers_of_its_workers() -> None:
    gate = Gate()
    manager = QueueManager()
    job = manager.push("q", 3)
    results: list[Any] = []
    worker = Worker("q", gate, manager=manager).start()
    gate.await_begun()
    waiting = threading.Thread(target=lambda: results.append(job.result(TIMEOUT)), daemon=True)
    waiting.start()
    until(lambda: waiters(manager, "outcome", job.id), "the thread waits for the result")
    closing = threading.Thread(target=manager.close, daemon=True)
    closing.start()
    until(lambda: worker.is_closed, "the worker is closed")
    gate.open.set()
    closing.join(TIMEOUT)
    waiting.join(TIMEOUT)
    assert results == [3], "the handler was under way and should have been waited for"


def test_a_manager_closed_with_a_timeout_ignores_the_result_of_a_late_handler() -> None:
    gate = Gate()
    manager = QueueManager()
    manager.push("q")
    worker = Worker("q", gate, manager=manager).start()
    gate.await_begun()
    assert manager.close(timeout=0.02) is False
    assert len(worker.unfinished) == 1
    gate.open.set()
    assert worker.close(timeout=TIMEOUT)


def test_a_worker_of_a_closed_manager_cannot_take_jobs() -> None:
    manager = QueueManager()
    queue = Queue("q", manager)
    manager.close()
    with pytest.raises(ManagerClosedError):
        Worker(queue, lambda job: None).start()
