"""Jobs that a worker has prefetched and not started: other workers, pauses and priorities still
reach them."""

import signal
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    Job,
    JobSpec,
    KeepJobs,
    ManagerClosedError,
    ManagerConfig,
    Queue,
    QueueManager,
    Worker,
    get_default_manager,
)
from bunqueue_py.core.memory.ops import dead_processes
from bunqueue_py.testing import VirtualClock
from tests.support.checks import check
from tests.support.clocks import StandingClock
from tests.support.internals import claim_with_prefetch, memory_engine
from tests.support.waiting import TIMEOUT, until


def warmed_up(queue: Queue, handler: Callable[[Job], Any], **options: Any) -> Worker:
    """A worker that has learned to take many jobs at once."""
    worker = Worker(queue, handler, **options)
    queue.add_bulk([("short", i) for i in range(4000)])
    worker.start()
    queue.wait_until_empty(timeout=TIMEOUT)
    return worker


def test_a_worker_with_a_slow_handler_requeues_its_prefetched_jobs() -> None:
    """Even without another waiting worker, drain, pause and priorities reach unstarted jobs."""
    with QueueManager() as manager:
        queue = Queue("q", manager)
        began, go = threading.Event(), threading.Event()

        def handler(job: Job) -> None:
            if job.name == "slow":
                began.set()
                go.wait(TIMEOUT)

        worker = warmed_up(queue, handler)
        queue.pause()
        queue.add_bulk([("slow", 0), *(("low", i) for i in range(100))])
        queue.resume()
        assert began.wait(TIMEOUT)
        back = threading.Event()
        manager.events.subscribe(lambda event: back.set(), types="released")
        for _ in range(1000):
            if queue.counts().active == 1 or back.wait(0.01):
                break
        for _ in range(1000):
            if queue.counts().active == 1:
                break
            threading.Event().wait(0.01)
        assert queue.counts().waiting == 100
        assert queue.drain() == 100
        go.set()
        assert worker.close()
        check(manager)


def test_prefetched_jobs_of_a_paused_queue_do_not_start() -> None:
    clock = VirtualClock()
    with QueueManager(clock=clock, background=False) as manager:
        manager.push_batch("q", [("n", i) for i in range(3)])
        backend = manager.backend
        first, second, third = claim_with_prefetch(backend, "q", 3)
        assert backend.begin(second.id, second.token)
        manager.pause("q")
        assert not backend.begin(third.id, third.token)
        assert manager.counts("q").paused == 1
        manager.resume("q")
        again = manager.pull("q")
        assert again is not None
        assert again == third
        assert manager.ack(first).applied
        check(manager)


def test_a_listener_is_notified_once_when_a_prefetched_job_starts() -> None:
    clock = VirtualClock()
    with QueueManager(clock=clock, background=False) as manager:
        started: list[str | None] = []
        manager.events.subscribe(lambda event: started.append(event.job_id), types="active")
        manager.push_batch("q", [("n", i) for i in range(2)])
        backend = manager.backend
        first, second = claim_with_prefetch(backend, "q", 2)
        clock.advance(seconds=5)
        for _ in range(2):
            assert backend.begin(second.id, second.token)
        manager.run_pending()
        assert started == [first.id, second.id]
        assert second.refresh().started_at == clock.now
        check(manager)


def test_a_prefetched_job_that_was_deleted_does_not_start() -> None:
    with QueueManager(clock=VirtualClock(), background=False) as manager:
        manager.push_batch("q", [("n", i) for i in range(2)])
        backend = manager.backend
        _, second = claim_with_prefetch(backend, "q", 2)
        manager.obliterate("q", force=True)
        assert not backend.begin(second.id, second.token)
    with pytest.raises(ManagerClosedError):
        backend.begin(second.id, second.token)


@pytest.mark.parametrize("option", ["ttl", "timeout"])
def test_a_job_with_a_ttl_or_timeout_is_never_prefetched_behind_others(option: str) -> None:
    clock = VirtualClock()
    with QueueManager(clock=clock, background=False) as manager:
        manager.push("q")
        manager.push("q", **{option: 5})  # type: ignore[arg-type]
        manager.push("q")
        backend = manager.backend
        first = claim_with_prefetch(backend, "q", 10)
        second = claim_with_prefetch(backend, "q", 10)
        assert len(first) == 1
        # The first job of a claim counts as started.
        assert backend.begin(second[0].id, second[0].token)
        assert second[0].started_at is not None
        check(manager)


def test_release_owner_distinguishes_started_from_prefetched_jobs_in_one_millisecond() -> None:
    with QueueManager(clock=StandingClock()) as manager:
        queue = Queue("q", manager)
        began, go = threading.Event(), threading.Event()

        def handler(job: Job) -> None:
            if job.data == 1:
                began.set()
                go.wait(TIMEOUT)

        jobs = queue.add_bulk([("n", n) for n in range(3)])
        with Worker(queue, handler, name="ada", prefetch=3):
            assert began.wait(TIMEOUT)
            queue.pause()
            # The first job has finished, but its ack may still be buffered.
            assert manager.release_owner("ada") >= 2
            assert jobs[1].refresh().started_at == manager.now, "its handler had begun"
            assert jobs[2].refresh().started_at is None, "it had not started"
            go.set()
        check(manager)


def test_prefetched_jobs_lost_in_the_millisecond_of_their_claim_do_not_start() -> None:
    clock = VirtualClock()
    with QueueManager(clock=clock, background=False) as manager:
        manager.push_batch("q", [("n", i) for i in range(4)])
        backend = manager.backend
        jobs = claim_with_prefetch(backend, "q", 4)
        assert backend.begin(jobs[1].id, jobs[1].token)
        manager.release(jobs[2])
        assert not backend.begin(jobs[2].id, jobs[2].token)
        manager.close()
        with pytest.raises(ManagerClosedError):
            backend.begin(jobs[3].id, jobs[3].token)


@pytest.mark.parametrize("how", ["given back", "released with its owner", "paused"])
def test_a_job_requeued_before_its_second_start_keeps_its_first_start_time(how: str) -> None:
    """The job's ttl ended with its first start, and must not apply again."""
    clock = VirtualClock()
    with QueueManager(clock=clock, background=False) as manager:
        jobs = manager.push_batch("q", [JobSpec("n", i, ttl=10) for i in range(2)])
        first = manager.pull_batch("q", 2)
        start = first[1].started_at
        manager.release(first[0])
        manager.release(first[1])
        clock.advance(seconds=5)
        backend = manager.backend
        claimed = claim_with_prefetch(backend, "q", 2, holder="ada")[1]
        if how == "given back":
            backend.release_unstarted([(claimed.id, claimed.token)])
        elif how == "paused":
            manager.pause("q")
            assert not backend.begin(claimed.id, claimed.token)
            manager.resume("q")
        else:
            manager.release_owner("ada")
        assert jobs[1].refresh().started_at == start
        clock.advance(seconds=6)
        manager.run_pending()
        assert jobs[1].refresh().state == "waiting"
        check(manager)


def test_due_jobs_left_by_one_worker_wake_the_next_worker() -> None:
    with QueueManager() as manager:
        queue = Queue("q", manager)
        meet = threading.Barrier(2)
        workers = [Worker(queue, lambda job: meet.wait(TIMEOUT), prefetch=16) for _ in range(2)]
        for worker in workers:
            worker.start()
        jobs = queue.add_bulk([JobSpec("j", delay=0.05, timeout=TIMEOUT) for _ in range(2)])
        # neither handler returns before the other has begun
        for job in jobs:
            job.result(timeout=TIMEOUT)


def test_jobs_requeued_together_keep_their_order() -> None:
    clock = VirtualClock()
    with QueueManager(clock=clock, background=False) as manager:
        manager.push_batch("q", [JobSpec("n", i, priority=i) for i in range(10)])
        backend = manager.backend
        jobs = claim_with_prefetch(backend, "q", 10)
        backend.release_unstarted([(job.id, job.token) for job in jobs[:0:-1]])
        order = [job.data for job in manager.pull_batch("q", 10)]
        assert order == list(range(8, -1, -1))
        check(manager)


@pytest.mark.slow
@pytest.mark.posix
def test_a_signal_in_the_first_waiting_pull_passes_its_timer_to_the_next() -> None:
    """The next due job is delivered in time although the thread with its timer is gone."""
    with QueueManager(config=ManagerConfig(shards=1)) as manager:
        queue = Queue("q", manager)
        got = threading.Event()

        class Stop(Exception):
            pass

        def stop(*_: object) -> None:
            raise Stop

        def other() -> None:
            if manager.pull(queue, timeout=None) is not None:
                got.set()

        thread = threading.Thread(target=other)
        before = signal.signal(signal.SIGALRM, stop)
        try:
            queue.add("due", delay=0.4)
            signal.setitimer(signal.ITIMER_REAL, 0.1)
            starter = threading.Timer(0.05, thread.start)
            starter.start()
            with pytest.raises(Stop):
                manager.pull(queue, timeout=None)
        finally:
            signal.setitimer(signal.ITIMER_REAL, 0)
            signal.signal(signal.SIGALRM, before)
        assert got.wait(TIMEOUT)
        starter.join()
        thread.join(TIMEOUT)


@pytest.mark.posix
def test_a_signal_handler_may_close_the_manager_in_the_middle_of_a_push() -> None:
    """The manager closes in the background, because waiting for the interrupted push would
    deadlock."""
    for _ in range(5):
        manager = QueueManager()
        queue = Queue("q", manager)
        before = signal.signal(signal.SIGALRM, lambda *_, manager=manager: manager.close(timeout=1))
        try:
            signal.setitimer(signal.ITIMER_REAL, 0.01)
            with pytest.raises(ManagerClosedError):
                for i in range(10_000_000):
                    queue.add("x", i)
        finally:
            signal.setitimer(signal.ITIMER_REAL, 0)
            signal.signal(signal.SIGALRM, before)
        assert manager.close(timeout=TIMEOUT)


SCRIPT_WITH_SIGNAL = """
import signal
from bunqueue_py import ManagerClosedError, ManagerConfig, QueueManager

class Signalling:
    def dumps(self, value):
        signal.raise_signal(signal.SIGINT)
        return b"1"
    name, loads = "signalling", staticmethod(int)

manager = QueueManager(config=ManagerConfig(serializer=Signalling()))
signal.signal(signal.SIGINT, lambda *_: print(manager.close()))
try:
    manager.push("q")
except ManagerClosedError:
    pass
"""


@pytest.mark.slow
def test_a_signal_handler_in_the_main_script_closes_in_the_background(tmp_path) -> None:
    (tmp_path / "script.py").write_text(SCRIPT_WITH_SIGNAL)
    command = [sys.executable, str(tmp_path / "script.py")]
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT)
    assert done.stdout == "False\n", done.stderr


def test_a_worker_that_cannot_start_all_its_threads_starts_none(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    real, started = threading.Thread.start, []

    def limited(thread: threading.Thread) -> None:
        if "scarce" in thread.name:
            if len(started) == 3:
                raise RuntimeError("can't start new thread")
            started.append(thread)
        real(thread)

    with QueueManager() as manager:
        queue = Queue("q", manager)
        worker = Worker(queue, lambda job: None, name="scarce", concurrency=8)
        with monkeypatch.context() as patch:
            patch.setattr(threading.Thread, "start", limited)
            with pytest.raises(RuntimeError, match="new thread"):
                worker.start()
        for thread in started:
            thread.join(TIMEOUT)
            assert not thread.is_alive()
        queue.add("never run")
        assert queue.counts().waiting == 1
        assert worker.is_closed


def test_a_subscription_that_races_with_close_leaves_no_thread() -> None:
    for _ in range(20):
        manager = QueueManager()
        begun = threading.Event()

        def subscribe(manager: QueueManager = manager, begun: threading.Event = begun) -> None:
            try:
                for _ in range(100_000):
                    manager.events.subscribe(lambda event: None)
                    begun.set()
            except ManagerClosedError:
                pass

        thread = threading.Thread(target=subscribe)
        thread.start()
        assert begun.wait(TIMEOUT)
        assert manager.close(timeout=TIMEOUT)
        thread.join(TIMEOUT)
        assert not thread.is_alive()


def test_a_worker_counts_its_running_threads() -> None:
    with QueueManager() as manager:
        worker = Worker("q", lambda job: None, manager=manager, concurrency=3)
        executor: Any = worker._executor
        worker.start()
        assert executor._live_threads == 3
        assert worker.close(timeout=TIMEOUT)
        assert executor._live_threads == 0


@pytest.mark.slow
@pytest.mark.posix
def test_the_default_manager_of_a_forked_child_is_its_own(tmp_path: Any) -> None:
    import subprocess
    import sys

    script = tmp_path / "fork.py"
    script.write_text(
        "import os, warnings\n"
        "warnings.simplefilter('ignore')\n"
        "from bunqueue_py import Queue, configure, get_default_manager\n"
        "Queue('q').add('x')\n"
        "pid = os.fork()\n"
        "if pid == 0:\n"
        "    configure()\n"
        "    Queue('q').add('y')\n"
        "    os._exit(len(Queue('q')))\n"
        "print(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]), len(Queue('q')))\n"
    )
    done = subprocess.run(
        [sys.executable, str(script)], capture_output=True, text=True, timeout=30, check=False
    )
    assert done.stdout == "1 1\n", done.stderr
    assert get_default_manager is not None


def test_discarding_a_job_starts_the_background_thread() -> None:
    """The dead letter has timers, which need the scheduler thread."""
    with QueueManager() as manager:
        assert Queue("q", manager).add("unwanted", remove_on_fail=KeepJobs(age=60)).discard()
        assert "bunqueue-scheduler" in [thread.name for thread in threading.enumerate()]


def test_a_queue_emptied_by_the_death_of_a_process_starts_the_background_thread() -> None:
    """The scheduler thread must delete the unused queue later."""
    with QueueManager() as manager:
        Queue("q", manager).stalls.configure(enabled=False)
        manager.push("q", attempts=1, remove_on_fail=True)
        assert manager.pull("q", lock_duration=None) is not None
        assert "bunqueue-scheduler" not in [thread.name for thread in threading.enumerate()]
        dead_processes.end_runs_of_dead(memory_engine(manager).state, 0, "it died")
        assert manager.counts("q").total == 0
        assert "bunqueue-scheduler" in [thread.name for thread in threading.enumerate()]


def test_a_prefetched_job_starts_without_the_lock_unless_there_is_a_listener() -> None:
    """Otherwise the worker would contend with a pushing thread for the lock at every job."""
    with QueueManager(background=False) as manager:
        manager.push_batch("q", [("n", i) for i in range(4)])
        backend = manager.backend
        jobs = claim_with_prefetch(backend, "q", 4)
        lock = memory_engine(manager).state.shards.of("q").lock
        with lock:
            assert backend.begin(jobs[1].id, jobs[1].token)
        assert jobs[1].refresh().started_at is not None
        manager.events.subscribe(print, types="active")
        with lock, pytest.raises(RuntimeError, match="twice"):
            backend.begin(jobs[2].id, jobs[2].token)


@pytest.mark.slow
def test_the_start_of_a_prefetched_job_is_written_while_it_runs(tmp_path: Path) -> None:
    """If the job kills the process, the run must count as an attempt."""
    path = tmp_path / "jobs"
    with QueueManager(path) as manager:
        queue = Queue("q", manager)
        began, go = threading.Event(), threading.Event()

        def handler(job: Job) -> None:
            if job.name == "slow":
                began.set()
                go.wait(TIMEOUT)

        worker = warmed_up(queue, handler)
        queue.pause()
        slow = queue.add_bulk([("short", 0), ("slow", 1), *(("short", i) for i in range(9))])[1]
        queue.resume()
        assert began.wait(TIMEOUT)

        def active_on_disk() -> bool:
            manager.flush()
            with QueueManager.open_readonly(path) as view:
                return view.get_state(slow.id) == "active"

        until(active_on_disk, "on disk it is active")
        go.set()
        worker.close()


def test_a_worker_waits_briefly_instead_of_blocking_on_a_held_lock() -> None:
    """After the wait, the worker claims the jobs that have arrived in the meantime."""
    with QueueManager() as manager:
        queue = Queue("q", manager)
        lock = memory_engine(manager).state.shards.of("q").lock
        inside, waited = threading.Event(), threading.Event()
        plain_wait = memory_engine(manager).state.clock.wait

        def wait(on: Any, timeout_ms: int | None) -> bool:
            if timeout_ms == 1:  # A worker pauses this long to let a pushing thread run.
                waited.set()
            return plain_wait(on, timeout_ms)

        memory_engine(manager).state.clock.wait = wait  # type: ignore[method-assign]
        queue.add("n")

        def stay_inside() -> None:
            with lock:
                inside.set()
                waited.wait(TIMEOUT)

        thread = threading.Thread(target=stay_inside)
        thread.start()
        assert inside.wait(TIMEOUT)
        with Worker(queue, lambda job: None):
            queue.wait_until_empty(timeout=TIMEOUT)
        assert waited.is_set()
        thread.join(TIMEOUT)
