"""The rules that the `on_failure` of a worker and that of a task share."""

import signal
import threading
from functools import partialmethod
from itertools import count
from math import inf

import pytest

from bunqueue_py import JobInterrupted, KeepJobs, Queue, QueueManager, Tasks, Worker, current_job
from bunqueue_py.core.model.options import MAX_PRIORITY
from bunqueue_py.core.model.search import ALL_JOBS
from bunqueue_py.core.workers import failure_calls
from bunqueue_py.core.workers.closing import Closing
from bunqueue_py.core.workers.threads import ThreadExecutor
from bunqueue_py.testing import Harness, hang
from tests.support.waiting import TIMEOUT, Gate, until


@pytest.fixture
def h():
    with Harness(raise_errors=False) as harness:
        yield harness


@pytest.fixture(params=["worker", "task"])
def serve(request):
    """Returns a function that makes a worker, and a function that adds a job named `export`."""

    def serve(manager, handler, on_failure, **options):
        if request.param == "worker":
            queue = Queue("default", manager)
            worker = Worker(queue, handler, on_failure=on_failure, **options)
            return worker, lambda **options: queue.add("export", **options)
        tasks = Tasks(manager)

        @tasks.task(name="export", on_failure=on_failure)
        def export():
            return handler(current_job())

        return tasks.workers(**options), lambda **options: export.using(**options).delay()

    return serve


def broken(job):
    raise ConnectionError("down")


@pytest.mark.threads
@pytest.mark.parametrize("end", ["cancel", "timeout", "cancelled retry"])
def test_the_call_starts_when_the_handler_returns(manager, serve, end):
    gate, called = Gate(), threading.Event()
    worker, add = serve(manager, gate, lambda job: called.set(), concurrency=2, lock_duration=3_600)
    with worker:
        try:
            timeout = None if end == "cancel" else 0.2
            job = add(timeout=timeout, attempts=1 if end == "timeout" else 2)
            gate.await_begun()
            until(lambda: end == "cancel" or job.refresh().attempts_made, "the timeout")
            job.cancel()
            assert manager.counts().delayed == 1
            assert not called.is_set()
        finally:
            gate.open.set()
    assert called.is_set()  # The close has waited for it.


@pytest.mark.threads
def test_a_close_offers_the_call_although_an_earlier_search_was_slow(manager, serve, monkeypatch):
    def slow_search(closing, handlers):
        search(closing, handlers)
        closing._next_search = inf
        gate.open.set()

    search = Closing._offer_awaited_jobs
    monkeypatch.setattr(Closing, "_offer_awaited_jobs", slow_search)
    gate, called = Gate(), []
    worker, add = serve(manager, gate, called.append, lock_duration=3_600)
    with worker:
        job = add()
        gate.await_begun()
        job.cancel()
    assert called == [job]


@pytest.mark.threads
@pytest.mark.parametrize("end", ["return", "ack of another thread", "stop for the close"])
def test_a_close_runs_the_call_although_the_notice_of_the_cancellation_is_late(
    manager, serve, monkeypatch, end
):
    def handler(job):
        gate.begun.release()
        assert has_looked.wait(TIMEOUT)
        if end == "stop for the close":
            raise JobInterrupted("closing")

    def look(closing):
        must_wait = serve_handlers(closing)
        has_looked.set()
        is_idle = is_taken.is_set() and not any(closing._handlers(closing._workers))
        if is_idle and (not must_wait or next(looks)):
            gate.open.set()
        return must_wait

    def leave_ack_to_heartbeat(executor, slot, job, data):
        if is_taken.is_set():
            return report_completed(executor, slot, job, data)
        executor._acks.hold(slot, (job, data))
        until(lambda: executor._engine.beat_at(0) or is_taken.is_set(), "the heartbeat")

    def slow_ack(executor, batch, send_acks):
        is_taken.set()
        assert gate.open.wait(TIMEOUT)
        return send_acks(executor, batch)

    gate, called, looks = Gate(), [], count()
    has_looked, is_taken = threading.Event(), threading.Event()
    serve_handlers, report_completed = Closing._serve_handlers, ThreadExecutor._report_completed
    monkeypatch.setattr(Closing, "_serve_handlers", look)
    monkeypatch.setattr(ThreadExecutor, "_note_run_end", lambda *args: None)
    if end == "ack of another thread":
        monkeypatch.setattr(ThreadExecutor, "_report_completed", leave_ack_to_heartbeat)
        for name in "_send_acks", "_ack_unless_locked":  # PostgreSQL's heartbeat uses the second.
            slow = partialmethod(slow_ack, send_acks=getattr(ThreadExecutor, name))
            monkeypatch.setattr(ThreadExecutor, name, slow)
    worker, add = serve(manager, handler, called.append, lock_duration=3_600)
    with worker:
        job = add()
        gate.await_begun()
        job.cancel()
    assert called == [job]


def test_the_call_waits_for_a_hung_handler_for_one_lock(h, serve):
    called = []
    worker, add = serve(h.manager, lambda job: hang(), called.append, concurrency=2)
    worker.start()
    job = add(timeout=5, attempts=1)
    h.advance(seconds=34.9)
    assert called == []
    h.advance(seconds=0.1)
    assert called == [job]


@pytest.mark.threads
@pytest.mark.engine_independent
def test_a_short_close_of_a_queue_in_memory_loses_no_call_of_a_hung_handler(serve):
    gate, called = Gate(), []
    with QueueManager() as manager:
        worker, add = serve(manager, gate, called.append, concurrency=2, close_timeout=1)
        try:
            with worker:
                job = add()
                gate.await_begun()
                job.cancel()
            assert called == [job]
        finally:
            gate.open.set()


@pytest.mark.parametrize(
    ("keep", "left"),
    [(False, [2, 2]), (True, [0, 0]), (KeepJobs(age=3_600), [2, 0])],
    ids=["default", "removed", "an hour"],
)
def test_a_failed_call_keeps_the_data_no_longer_than_its_job(h, serve, keep, left):
    worker, add = serve(h.manager, broken, broken)
    worker.start()
    add(attempts=1, remove_on_fail=keep)
    h.advance(seconds=3_599)
    assert h.manager.counts().total == left[0]
    h.advance(seconds=1)
    assert h.manager.counts().total == left[1]


def test_nothing_reports_the_failed_jobs_name_as_completed(h, serve):
    names = []
    worker, add = serve(h.manager, broken, lambda job: names.append((job.name, current_job().name)))
    worker.start()
    add(attempts=1)
    h.run_until_idle()
    assert names == [("export", "export.on_failure")]


@pytest.mark.threads
def test_a_close_runs_all_ready_calls(manager, serve):
    called = []
    worker, add = serve(manager, broken, called.append)
    with worker:
        jobs = [add(delay=3_600) for _ in range(20)]
        manager.backend.cancel_matching("default", ALL_JOBS, None)
    assert sorted(job.id for job in called) == sorted(job.id for job in jobs)


@pytest.mark.threads
def test_a_close_finds_the_calls_in_order_without_a_search_of_the_backlog(
    manager, serve, monkeypatch
):
    def select(scope, wanted, window):
        searches.append((scope.queue, *scope.states))
        return unwatched(scope, wanted, window)

    def work(job):
        gate.begun.release()
        until(lambda: job.cancelled.reason, "the close has begun")

    def on_failure(job):
        called.append(job)
        if len(called) == 1:
            work(current_job())

    gate, called, searches, unwatched = Gate(), [], [], manager.backend.select
    worker, add = serve(manager, work, on_failure, prefetch=1)
    with worker:
        # The first call keeps its thread until the close, which then finds all the others. A call
        # that is claimed just as a close begins is given back, and may run after a later one.
        jobs = [add(delay=3_600)]
        jobs[0].cancel()
        gate.await_begun()
        for priority in 5, MAX_PRIORITY, 0, 7, 1:
            add(priority=priority)
            jobs.append(add(delay=3_600))
            jobs[-1].cancel()
        monkeypatch.setattr(manager.backend, "select", select)
    assert called == jobs
    assert {search for search in searches if search[0] == "default"} <= {("default", "active")}


@pytest.mark.threads
def test_a_close_does_not_wait_for_calls_that_cannot_start(manager, serve, monkeypatch):
    monkeypatch.setattr(failure_calls, "PATIENCE_S", 0.3)
    worker, add = serve(manager, broken, print, close_timeout=None)
    with worker:
        for name in manager.queues():
            Queue(name, manager).limits.cool_down(3_600)
        add().cancel()
    assert manager.counts().prioritized == 1


@pytest.mark.posix
@pytest.mark.threads
@pytest.mark.engine_independent
@pytest.mark.parametrize("is_stored", [False, True])
def test_after_a_stop_signal_only_a_queue_in_memory_runs_all_calls(
    path, serve, monkeypatch, is_stored
):
    def alert(job):
        called.append(job)
        if len(called) == 1:
            signal.pthread_kill(threading.main_thread().ident, signal.SIGTERM)
            until(lambda: current_job().cancelled.reason, "the close has begun")

    monkeypatch.setattr(failure_calls, "AFTER_SIGNAL_MS", 0)
    called = []
    with QueueManager(path if is_stored else None) as manager:
        worker, add = serve(manager, broken, alert, prefetch=1)
        if isinstance(worker, Worker):  # The worker itself does this only as it starts.
            manager.backend.take_failure_calls("default:on_failure")
        for _ in range(5):
            add().cancel()
        worker.run()
        assert (len(called), manager.counts().prioritized) == ((1, 4) if is_stored else (5, 0))


@pytest.mark.threads
@pytest.mark.engine_independent
def test_a_close_without_a_signal_runs_all_stored_calls(path, serve, monkeypatch):
    monkeypatch.setattr(failure_calls, "AFTER_SIGNAL_MS", 0)
    called = []
    with QueueManager(path) as manager:
        worker, add = serve(manager, broken, called.append)
        with worker:
            for _ in range(20):
                add(delay=3_600)
            manager.backend.cancel_matching("default", ALL_JOBS, None)
    assert len(called) == 20
