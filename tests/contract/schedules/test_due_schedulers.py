"""`wait_until_empty` waits for the jobs of the schedulers that were due when it was called."""

import asyncio
import threading

import pytest

from bunqueue_py import Queue, QueueManager, WaitTimeoutError, Worker
from bunqueue_py.core.api import due_schedulers
from bunqueue_py.core.clock import SystemClock
from bunqueue_py.core.engine.maintenance_loop import MaintenanceLoop
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.threads


@pytest.fixture(params=["plain", "aio"])
def wait(request):
    if request.param == "plain":
        return lambda queue, timeout: queue.wait_until_empty(timeout)
    return lambda queue, timeout: asyncio.run(queue.aio.wait_until_empty(timeout))


@pytest.fixture
def held(manager, monkeypatch):
    """No scheduler fires until this event is set. Another queue has a scheduler that is due."""
    may_run, is_held = threading.Event(), threading.Event()
    run_pass = MaintenanceLoop.run_pass

    def late_pass(loop):
        if loop._name == "scheduler":
            is_held.set()
            may_run.wait(TIMEOUT)
        return run_pass(loop)

    monkeypatch.setattr(MaintenanceLoop, "run_pass", late_pass)
    monkeypatch.setattr(due_schedulers, "LONGEST_WAIT_MS", 10_000 * TIMEOUT)
    manager.schedulers.upsert("other", "due", every=3600, immediately=True)
    assert is_held.wait(TIMEOUT)
    yield may_run
    for scheduler in manager.schedulers.list():
        manager.schedulers.remove(scheduler.queue, scheduler.id)
    may_run.set()


def test_the_wait_includes_the_job_of_a_due_scheduler(queue, held, wait):
    ran = []
    queue.schedulers.upsert("sync", every=3600, immediately=True)
    timer = threading.Timer(0.1, held.set)
    with Worker(queue, ran.append):
        timer.start()
        wait(queue, TIMEOUT)
        assert len(ran) == 1
    timer.join()


def test_the_wait_for_a_scheduler_ends_at_the_timeout_or_its_own_limit(
    queue, held, wait, monkeypatch
):
    queue.schedulers.upsert("sync", every=3600, immediately=True)
    wait(queue, 0)
    wait(queue, 0.02)
    monkeypatch.setattr(due_schedulers, "LONGEST_WAIT_MS", 20)
    wait(queue, None)
    assert queue.schedulers.get("sync").runs == 0
    queue.add("n")
    with pytest.raises(WaitTimeoutError):
        wait(queue, 0.02)
    queue.drain()


def test_other_schedulers_are_not_awaited(queue, held, wait):
    queue.schedulers.upsert("later", every=3600)
    queue.schedulers.upsert("needs a worker", every=3600, immediately=True, skip_if_no_worker=True)
    queue.schedulers.upsert("paused", every=3600, immediately=True)
    queue.schedulers.pause("paused")
    wait(queue, None)
    assert queue.schedulers.get("needs a worker").skipped == 0


def test_a_scheduler_that_became_due_after_the_wait_began_does_not_count(manager, queue, held):
    queue.schedulers.upsert("sync", every=3600, immediately=True)
    assert manager.backend.has_due_scheduler("q", 0)
    assert not manager.backend.has_due_scheduler("q", 1000 * TIMEOUT)


class OversleepingClock(SystemClock):
    """A long sleep of the scheduler thread lasts until another thread ends it."""

    def __init__(self):
        super().__init__()
        self.is_asleep = threading.Event()
        self.frozen_wall_ms = 1_800_000_001_000  # one second past the hour
        self.wall_ms = lambda: self.frozen_wall_ms

    def wait(self, lock, timeout_ms):
        is_short = timeout_ms is not None and timeout_ms < 100
        if is_short or "scheduler" not in threading.current_thread().name:
            return super().wait(lock, timeout_ms)
        if lock.acquire(timeout=0.05):
            return True
        self.is_asleep.set()
        return lock.acquire()


@pytest.mark.differs_on("postgres", "Clock", reason="the server has one clock")
def test_the_wait_includes_a_cron_job_that_a_jump_of_the_wall_clock_has_made_due(wait):
    clock, ran = OversleepingClock(), []
    with QueueManager(clock=clock) as manager, Worker(Queue("q", manager), ran.append):
        queue = Queue("q", manager)
        queue.schedulers.upsert("sync", cron="0 * * * *")
        assert clock.is_asleep.wait(TIMEOUT)
        clock.frozen_wall_ms += 3_610_000
        wait(queue, TIMEOUT)
        assert len(ran) == 1
