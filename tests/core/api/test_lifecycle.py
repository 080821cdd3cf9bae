"""The end of a manager: close, interpreter exit, fork. And the default manager of a process."""

from __future__ import annotations

import asyncio
import gc
import os
import signal
import subprocess
import sys
import threading
import time
import warnings
import weakref
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    Ack,
    BunqueueError,
    ForkedManagerError,
    Job,
    JobFailedError,
    ManagerClosedError,
    ManagerConfig,
    MemoryStorage,
    PostgresStorage,
    Queue,
    QueueEvents,
    QueueManager,
    SqliteStorage,
    ValidationError,
    Worker,
    configure,
    get_default_manager,
)
from bunqueue_py.testing import VirtualClock
from tests.support.checks import check
from tests.support.internals import memory_engine
from tests.support.processes import open_descriptors
from tests.support.waiting import TIMEOUT


def our_threads() -> list[str]:
    return sorted(t.name for t in threading.enumerate() if t.name.startswith("bunqueue-"))


def run_together(jobs: list[Callable[[], Any]]) -> None:
    """Runs each function on its own thread. Raises the first error, or fails if a thread hangs."""
    barrier = threading.Barrier(len(jobs))
    errors: list[BaseException] = []

    def guarded(fn: Callable[[], Any]) -> None:
        try:
            barrier.wait(TIMEOUT)
            fn()
        except BaseException as error:
            errors.append(error)

    threads = [threading.Thread(target=guarded, args=(fn,), daemon=True) for fn in jobs]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(TIMEOUT)
        if errors:
            raise errors[0]
        assert not thread.is_alive(), "a thread hangs"


def script(code: str, **env: str) -> subprocess.CompletedProcess[str]:
    """Runs `code` in a new interpreter, in development mode."""
    return subprocess.run(
        [sys.executable, "-X", "dev", "-W", "error::ResourceWarning", "-c", code],
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
        env={**os.environ, **env},
    )


# -- close -----------------------------------------------------------------------------------


def test_close_can_be_repeated_and_returns_true() -> None:
    manager = QueueManager()
    manager.push("q")
    assert manager.close() is True
    assert manager.close() is True
    assert manager.close(timeout=0) is True
    with pytest.raises(ManagerClosedError):
        manager.push("q")


def test_many_threads_may_close_at_once() -> None:
    manager = QueueManager()
    worker = Worker("q", lambda job: None, manager=manager, concurrency=2).start()
    answers: list[bool] = []
    run_together([lambda: answers.append(manager.close(timeout=TIMEOUT))] * 8)
    assert answers == [True] * 8
    assert worker.is_closed


CALLS: dict[str, Callable[[QueueManager, Queue, Any], Any]] = {
    "push": lambda manager, queue, job: manager.push("q"),
    "push to a new queue": lambda manager, queue, job: manager.push("new"),
    "push_batch": lambda manager, queue, job: manager.push_batch("q", [("n", 1)]),
    "add": lambda manager, queue, job: queue.add("n"),
    "add_bulk": lambda manager, queue, job: queue.add_bulk([("n", 1)]),
    "pull": lambda manager, queue, job: manager.pull("q"),
    "pull with a timeout": lambda manager, queue, job: manager.pull("q", timeout=1),
    "pull_batch": lambda manager, queue, job: manager.pull_batch("q", 2),
    "ack": lambda manager, queue, job: manager.ack(job),
    "ack_batch": lambda manager, queue, job: manager.ack_batch([Ack(job)]),
    "fail": lambda manager, queue, job: manager.fail(job, "x"),
    "release": lambda manager, queue, job: manager.release(job),
    "heartbeat": lambda manager, queue, job: manager.heartbeat(job),
    "heartbeat_batch": lambda manager, queue, job: manager.heartbeat_batch([job]),
    "extend_lock": lambda manager, queue, job: manager.extend_lock(job, 5),
    "update_progress": lambda manager, queue, job: manager.update_progress(job, 5),
    "get_job": lambda manager, queue, job: manager.get_job(job.id),
    "get_job of an unknown id": lambda manager, queue, job: manager.get_job("nobody"),
    "get_job by custom id": lambda manager, queue, job: queue.get_job(custom_id="c"),
    "get_jobs": lambda manager, queue, job: queue.get_jobs(),
    "get_state": lambda manager, queue, job: manager.get_state(job),
    "get_result": lambda manager, queue, job: manager.get_result(job),
    "wait_for": lambda manager, queue, job: manager.wait_for(job),
    "result": lambda manager, queue, job: job.result(),
    "refresh": lambda manager, queue, job: job.refresh(),
    "counts": lambda manager, queue, job: manager.counts(),
    "counts of a queue": lambda manager, queue, job: queue.counts(),
    "len": lambda manager, queue, job: len(queue),
    "queues": lambda manager, queue, job: manager.queues(),
    "pause": lambda manager, queue, job: queue.pause(),
    "resume": lambda manager, queue, job: queue.resume(),
    "is_paused": lambda manager, queue, job: queue.is_paused,
    "drain": lambda manager, queue, job: queue.drain(),
    "obliterate": lambda manager, queue, job: queue.obliterate(force=True),
    "remove": lambda manager, queue, job: queue.remove(job),
    "retry": lambda manager, queue, job: queue.retry(job),
    "wait_until_empty": lambda manager, queue, job: queue.wait_until_empty(),
    "dlq.entries": lambda manager, queue, job: queue.dlq.entries(),
    "dlq.retry": lambda manager, queue, job: queue.dlq.retry(job),
    "dlq.remove": lambda manager, queue, job: queue.dlq.remove(job),
    "dlq len": lambda manager, queue, job: len(queue.dlq),
    "subscribe": lambda manager, queue, job: manager.events.subscribe(print),
    "run_pending": lambda manager, queue, job: manager.run_pending(),
    "next_due": lambda manager, queue, job: manager.next_due(),
    "a new Queue": lambda manager, queue, job: Queue("another", manager),
}


@pytest.mark.parametrize("call", CALLS)
def test_after_close_every_call_raises(call: str) -> None:
    """One job is active, so that every call has a job to act on."""
    manager = QueueManager(clock=VirtualClock(), background=False)
    queue = Queue("q", manager)
    queue.add("n")
    job = manager.pull("q")
    manager.close()
    with pytest.raises(ManagerClosedError, match="closed"):
        CALLS[call](manager, queue, job)


def test_snapshots_can_be_read_after_close() -> None:
    manager = QueueManager()
    job = manager.push("q", {"a": 1})
    manager.close()
    assert (job.data, str(job.state), job.queue) == ({"a": 1}, "waiting", "q")
    assert "closed" in repr(manager)


def test_an_exception_in_the_with_block_passes_through_a_clean_close() -> None:
    before = our_threads()
    with pytest.raises(ZeroDivisionError), QueueManager() as manager:
        Worker("q", lambda job: None, manager=manager).start()
        raise ZeroDivisionError
    assert our_threads() == before


def test_a_listener_may_close_the_manager() -> None:
    """Never the current thread is joined."""
    manager = QueueManager()
    closed = threading.Event()

    def listener(event: Any) -> None:
        manager.close(timeout=TIMEOUT)
        closed.set()

    manager.events.subscribe(listener, types="pushed")
    manager.push("q")
    assert closed.wait(TIMEOUT)
    with pytest.raises(ManagerClosedError):
        manager.push("q")
    assert manager.close(timeout=TIMEOUT)


def test_a_handler_may_close_the_manager() -> None:
    """No deadlock, and other running handlers can end."""
    manager = QueueManager()
    closed = threading.Event()
    began = threading.Event()
    finished: list[str] = []

    def handler(job: Any) -> None:
        if job.data == "close":
            assert began.wait(TIMEOUT)
            manager.close(timeout=TIMEOUT)
            closed.set()
        else:
            began.set()
            threading.Event().wait(0.02)
            finished.append(job.data)

    worker = Worker("q", handler, manager=manager, concurrency=2, prefetch=1)
    manager.push_batch("q", [("n", "other"), ("n", "close")])
    worker.start()
    assert closed.wait(TIMEOUT)
    assert manager.close(TIMEOUT)
    assert finished == ["other"]
    assert worker.is_closed
    assert manager.close(timeout=TIMEOUT)
    assert worker.close(timeout=TIMEOUT)


def test_a_worker_listener_may_close_the_manager() -> None:
    manager = QueueManager()
    closed = threading.Event()
    worker = Worker("q", lambda job: job.data, manager=manager)

    @worker.on("completed")
    def completed(job: Any, result: Any) -> None:
        manager.close(timeout=TIMEOUT / 2)
        closed.set()

    worker.start()
    began = time.monotonic()
    manager.push("q")
    assert closed.wait(TIMEOUT)
    assert time.monotonic() - began < TIMEOUT / 2, "close() waited for the listener that called it"


def test_close_delivers_buffered_events() -> None:
    received: list[str] = []
    with QueueManager() as manager:
        manager.events.subscribe(lambda event: received.append(event.type), types="pushed")
        for n in range(500):
            manager.push("q", n)
    assert received == ["pushed"] * 500


def test_close_with_a_timeout_does_not_wait_for_a_listener_that_hangs() -> None:
    manager = QueueManager()
    release, hangs = threading.Event(), threading.Event()

    def listener(event: Any) -> None:
        hangs.set()
        release.wait(TIMEOUT)

    manager.events.subscribe(listener)
    manager.push("q")
    assert hangs.wait(TIMEOUT)
    assert manager.close(timeout=0.02) is False
    release.set()


def race_pushes_against_close(push: Callable[[QueueManager, int], int]) -> None:
    """Eight threads push while the manager closes. Every job that `push` reports as accepted must
    be stored."""
    manager = QueueManager(config=ManagerConfig(shards=2))
    accepted = [0] * 8
    refused = [0] * 8
    going = threading.Semaphore(0)

    def pusher(i: int) -> Callable[[], None]:
        def run() -> None:
            try:
                while True:
                    accepted[i] += push(manager, i)
                    going.release()
            except ManagerClosedError:
                refused[i] += 1

        return run

    def closer() -> None:
        for _ in range(40):
            assert going.acquire(timeout=TIMEOUT)
        assert manager.close()

    run_together([pusher(i) for i in range(8)] + [closer])
    queues = memory_engine(manager).state.queues.values()
    assert sum(queue.admitted for queue in queues) == sum(accepted)
    assert refused == [1] * 8


@pytest.mark.slow
def test_a_push_that_races_with_close_either_raises_or_is_counted() -> None:
    """No push slips past the last flush, and none that returned is forgotten."""

    def one(manager: QueueManager, i: int) -> int:
        manager.push(f"q{i % 3}", i)
        return 1

    for _ in range(5):
        race_pushes_against_close(one)


def test_a_batch_that_races_with_close_either_raises_or_is_counted_in_full() -> None:
    def batch(manager: QueueManager, i: int) -> int:
        return len(manager.push_batch(f"q{i % 3}", [("n", n) for n in range(5)]))

    for _ in range(5):
        race_pushes_against_close(batch)


def use_and_close(times: int) -> None:
    gc.collect()
    threads, descriptors = threading.active_count(), open_descriptors()
    for n in range(times):
        manager = QueueManager()
        if n % 4 == 0:
            manager.events.subscribe(lambda event: None)
        queue = Queue("q", manager)
        worker = Worker(queue, lambda job: job.data)
        if n % 3 == 0:
            worker.on("completed", lambda job, result: None)
        if n % 5:
            worker.start()
            assert queue.add("n", n).result(timeout=TIMEOUT) == n
        if n % 2:
            assert worker.close()
        assert manager.close()
        assert manager.close()
    gc.collect()
    assert threading.active_count() <= threads, our_threads()
    assert open_descriptors() <= descriptors


@pytest.mark.slow
def test_opening_and_closing_managers_and_workers_leaks_no_threads_or_descriptors() -> None:
    use_and_close(200)


@pytest.mark.slow
def test_a_thousand_managers_and_workers_leave_no_threads_or_descriptors(slow_rounds) -> None:
    use_and_close(slow_rounds(100, 1_000))


@pytest.mark.slow
def test_an_unreferenced_closed_manager_is_garbage_collected() -> None:
    """Neither atexit nor the fork hook may keep a closed manager alive."""
    gc.collect()
    with QueueManager() as manager:
        queue = Queue("q", manager)
        with Worker(queue, lambda job: job.data):
            queue.add("n", 1).result(timeout=TIMEOUT)
    traces = [weakref.ref(manager), weakref.ref(queue)]
    states = weakref.ref(memory_engine(manager).state)
    del manager, queue
    gc.collect()
    assert [trace() for trace in traces] == [None, None]
    assert states() is None


# -- the end of the process ------------------------------------------------------------------

EXITING = """
import logging, sys, threading
from bunqueue_py import Queue, QueueManager, Worker

logging.basicConfig(level=logging.INFO, stream=sys.stdout)
manager = QueueManager()
queue = Queue("q", manager)
began = threading.Semaphore(0)

def handler(job):
    began.release()
    print("working on", job.data)
    logging.info("working on %s", job.data)
    if job.data == "endless":
        threading.Event().wait()

worker = Worker(queue, handler, concurrency=4, close_timeout={close_timeout})
worker.on("completed", lambda job, result: print("completed", job.data))
manager.events.subscribe(lambda event: print("event", event.type))
worker.start()
queue.add_bulk([("n", n) for n in range(200)])
{more}
began.acquire()
{end}
"""
ENDINGS = {"return": ("", 0), "exit": ("sys.exit(3)", 3), "error": ("raise ValueError('mine')", 1)}


def exits(ending: str, more: str = "", close_timeout: int = 1000) -> None:
    end, code = ENDINGS[ending]
    began = time.monotonic()
    done = script(EXITING.format(more=more, end=end, close_timeout=close_timeout))
    took = time.monotonic() - began
    assert done.returncode == code, done.stderr[-2000:]
    assert took < TIMEOUT
    assert "Fatal" not in done.stderr
    assert "AtExit" not in done.stderr
    if ending == "error":
        assert done.stderr.splitlines()[-1] == "ValueError: mine", done.stderr
    else:
        assert done.stderr == ""


@pytest.mark.slow
@pytest.mark.parametrize("ending", ENDINGS)
def test_a_program_that_leaves_its_manager_open_exits_with_its_own_code(
    ending: str, slow_rounds: Callable[[int, int], int]
) -> None:
    """Handlers print and log until the very end, again and again."""
    for _ in range(slow_rounds(2, 12)):
        exits(ending)


WITH_POOLS = """
import asyncio, threading, time
from concurrent.futures import ThreadPoolExecutor
from bunqueue_py import Queue, QueueManager, Worker

began = threading.Event()

def with_executor(job):
    began.set()
    time.sleep(0.05)
    with ThreadPoolExecutor(2) as pool:
        return sum(pool.map(abs, (1, 2)))

async def with_to_thread(job):
    began.set()
    await asyncio.to_thread(time.sleep, 0.05)
    return await asyncio.to_thread(sum, (1, 2))

def quick():
    time.sleep(0.2)
    print(other.add("n", 42).result(timeout=20))

manager = QueueManager({path!r})
queue, other = Queue("q", manager), Queue("other", manager)
queue.add_bulk([("n", n) for n in range(500)])
Worker(queue, {handler}, concurrency=2).start()
Worker(other, lambda job: job.data).start()
began.wait()
{more}
"""


@pytest.mark.slow
@pytest.mark.parametrize("handler", ["with_executor", "with_to_thread"])
@pytest.mark.parametrize(
    "more", ["", "threading.Thread(target=quick).start()", "ThreadPoolExecutor().submit(quick)"]
)
def test_handlers_that_use_thread_pools_fail_no_job_at_program_exit(
    tmp_path: Path, handler: str, more: str
) -> None:
    """And everything else in the program continues to work."""
    path = str(tmp_path / "jobs.db")
    done = script(WITH_POOLS.format(path=path, handler=handler, more=more))
    assert done.returncode == 0
    assert done.stdout == ("42\n" if more else "")
    with QueueManager(path) as manager:
        jobs = manager.get_jobs("q", limit=1_000)
        assert {job.state for job in jobs} <= {"waiting", "delayed", "completed"}
        assert {job.attempts_made for job in jobs if job.state != "completed"} == {0}
        assert {job.return_value for job in jobs if job.state == "completed"} <= {3}


@pytest.mark.slow
@pytest.mark.parametrize("ending", ENDINGS)
def test_a_hanging_handler_does_not_prevent_program_exit(ending: str) -> None:
    """The exit waits only for the worker's `close_timeout`."""
    exits(ending, more='queue.add("n", "endless", priority=1)', close_timeout=1)


@pytest.mark.slow
def test_os_exit_ends_the_program_immediately() -> None:
    """Os._exit runs nothing of ours."""
    done = script(EXITING.format(more="", end="import os; os._exit(4)", close_timeout=1000))
    assert done.returncode == 4


@pytest.mark.slow
def test_a_program_ended_by_ctrl_c_exits_like_any_python_program() -> None:
    # The program restores the handler of SIGINT, which a shell makes background programs ignore.
    listen = "import signal; signal.signal(signal.SIGINT, signal.default_int_handler)"
    code = EXITING.format(
        more="", end=f"{listen}; signal.raise_signal(signal.SIGINT)", close_timeout=1000
    )
    done = script(code)
    assert done.returncode == -signal.SIGINT
    assert done.stderr.splitlines()[-1].startswith("KeyboardInterrupt")


# -- fork ------------------------------------------------------------------------------------


def in_child(fn: Callable[[], None]) -> None:
    """Runs `fn` in a forked child; fails with what it raised there."""
    read, write = os.pipe()
    with warnings.catch_warnings():
        # Python 3.12 and later warn about forking with threads, which these tests do on purpose.
        warnings.simplefilter("ignore", DeprecationWarning)
        pid = os.fork()
    if pid == 0:
        os.close(read)
        try:
            signal.alarm(int(TIMEOUT))
            fn()
            os.write(write, b"fine")
        except BaseException as error:
            os.write(write, repr(error).encode()[:4000])
        finally:
            os._exit(0)
    os.close(write)
    said = b""
    while part := os.read(read, 4096):
        said += part
    os.close(read)
    os.waitpid(pid, 0)
    assert said.decode() == "fine", said.decode() or "the child hung"


@pytest.mark.posix
def test_in_a_forked_child_every_call_raises_and_the_parent_continues() -> None:
    """In memory."""
    with QueueManager() as manager:
        queue = Queue("q", manager)
        queue.add("n", 1)
        job = manager.pull("q")
        assert job is not None
        with Worker("other", lambda job: job.data, manager=manager) as worker:

            def child() -> None:
                for name, call in CALLS.items():
                    try:
                        call(manager, queue, job)
                    except ForkedManagerError:
                        continue
                    raise AssertionError(f"{name} did not raise")

            in_child(child)
            assert worker.is_running
            assert manager.push("other", 2).result(timeout=TIMEOUT) == 2
        assert manager.ack(job, 1).applied
        check(manager)


@pytest.mark.posix
def test_in_a_forked_child_close_raises_and_does_not_hang() -> None:
    with QueueManager() as manager:
        manager.push("q")

        def child() -> None:
            with pytest.raises(ForkedManagerError):
                manager.close()

        in_child(child)
        assert manager.counts("q").waiting == 1


@pytest.mark.posix
def test_a_forked_child_may_exit_from_within_the_parents_with_block() -> None:
    with QueueManager() as manager:

        def child() -> None:
            with pytest.raises(SystemExit), manager:
                sys.exit(0)

        in_child(child)
        assert manager.push("q").state == "waiting"


@pytest.mark.parametrize("kind", ["thread", "loop"])
@pytest.mark.posix
def test_inherited_workers_and_listeners_raise_in_a_child_even_if_locks_were_held(
    kind: str,
) -> None:
    async def later(job: Job) -> Any:
        return job.data

    with QueueManager() as manager, QueueEvents("q", manager) as events:
        worker = Worker("q", later if kind == "loop" else lambda job: job.data, manager=manager)
        fresh = Worker("q", lambda job: job.data, manager=manager)
        iterator, walk = iter(events), aiter_of(events)

        async def step() -> object:
            return await walk.__anext__()

        calls: list[Callable[[], object]] = [
            worker.run,
            lambda: asyncio.run(worker.serve()),
            worker.start,
            worker.pause,
            worker.resume,
            lambda: worker.on("completed", print),
            lambda: worker.once("completed", print),
            lambda: worker.off("completed", print),
            fresh.start,
            fresh.run,
            lambda: events.on("completed", print),
            lambda: events.off("completed", print),
            lambda: events.lost,
            lambda: iter(events),
            lambda: next(iterator),
            lambda: asyncio.run(step()),
        ]

        def child() -> None:
            for number, call in enumerate(calls):
                with pytest.raises(ForkedManagerError):
                    call()
                    raise AssertionError(f"call {number} did not raise")
            assert not worker.is_running
            assert worker.close()
            events.close()
            events.close()

        with worker:
            inboxes = [inbox._lock for inbox in events._inboxes]
            held = {worker._lock, getattr(worker._executor, "_lock", worker._lock), events._lock}
            over, ready = threading.Event(), threading.Semaphore(0)

            def hold(lock: Any) -> None:
                with lock:
                    ready.release()
                    over.wait(TIMEOUT)

            holders = [threading.Thread(target=hold, args=(lock,)) for lock in {*held, *inboxes}]
            for holder in holders:
                holder.start()
                assert ready.acquire(timeout=TIMEOUT)
            try:
                in_child(child)
            finally:
                over.set()
                for holder in holders:
                    holder.join()
            assert manager.push("q", 2).result(timeout=TIMEOUT) == 2


def aiter_of(events: QueueEvents) -> Any:
    return events.__aiter__()


@pytest.mark.posix
def test_a_forked_child_may_open_a_manager_of_its_own() -> None:
    with QueueManager() as manager:
        manager.push("q", "parents")

        def child() -> None:
            with QueueManager() as own:
                job = own.push("q", "childs")
                with Worker("q", lambda job: job.data, manager=own):
                    assert job.result(timeout=TIMEOUT) == "childs"

        in_child(child)
        job = manager.pull("q")
        assert job is not None
        assert job.data == "parents"


@pytest.mark.slow
@pytest.mark.posix
def test_a_fork_while_other_threads_hold_locks_does_not_deadlock() -> None:
    """Eight threads push and pull all the time, so some lock is always taken."""
    stop = threading.Event()
    with QueueManager(config=ManagerConfig(shards=1)) as manager:

        def busy() -> None:
            while not stop.is_set():
                manager.push("q", 1)
                job = manager.pull("q")
                if job is not None:
                    manager.ack(job)

        threads = [threading.Thread(target=busy, daemon=True) for _ in range(8)]
        for thread in threads:
            thread.start()

        def child() -> None:
            for call in (lambda: manager.push("q"), lambda: manager.pull("q"), manager.counts):
                with pytest.raises(ForkedManagerError):
                    call()

        try:
            for _ in range(5):
                in_child(child)
        finally:
            stop.set()
        for thread in threads:
            thread.join(TIMEOUT)
            assert not thread.is_alive()
        check(manager)


@pytest.mark.posix
def test_a_fork_does_not_disturb_waiting_threads_of_the_parent() -> None:
    with QueueManager() as manager:
        jobs: list[Any] = []
        thread = threading.Thread(
            target=lambda: jobs.append(manager.pull("q", timeout=TIMEOUT)), daemon=True
        )
        thread.start()
        in_child(lambda: None)
        manager.push("q", 7)
        thread.join(TIMEOUT)
        assert [job.data for job in jobs] == [7]


@pytest.mark.slow
@pytest.mark.posix
def test_a_forked_child_of_a_program_with_a_manager_exits_with_its_own_code() -> None:
    """The inherited manager's exit hook must neither hang nor complain in the child, which is told
    at the fork alone that it has no worker."""
    code = """
import logging, os, sys, warnings
from bunqueue_py import QueueManager, Worker
warnings.simplefilter("ignore", DeprecationWarning)
logging.basicConfig()
manager = QueueManager()
worker = Worker("q", lambda job: job.data, manager=manager).start()
assert manager.push("q", 1).result(timeout=10) == 1
pid = os.fork()
if pid == 0:
    sys.exit(5)
_, status = os.waitpid(pid, 0)
assert os.waitstatus_to_exitcode(status) == 5, status
assert manager.push("q", 2).result(timeout=10) == 2
sys.exit(6)
"""
    done = script(code)
    assert done.returncode == 6, done.stderr
    (warning,) = done.stderr.splitlines()
    assert "workers run in the parent only" in warning


# -- the default manager ---------------------------------------------------------------------


def works(code: str, **env: str) -> None:
    done = script(code, **env)
    assert done.returncode == 0, done.stderr
    assert done.stderr == ""


@pytest.mark.slow
def test_a_queue_without_a_manager_uses_the_default_one() -> None:
    works("""
from bunqueue_py import Queue, Worker, get_default_manager
queue = Queue("q")
assert queue.manager is get_default_manager() is get_default_manager()
with Worker("q", lambda job: job.data + 1):
    assert queue.add("n", 1).result(timeout=10) == 2
""")


@pytest.mark.slow
def test_concurrent_first_uses_create_only_one_default_manager() -> None:
    works("""
import sys, threading
from bunqueue_py import get_default_manager
sys.setswitchinterval(1e-6)
found = []
barrier = threading.Barrier(16)
def ask():
    barrier.wait(10)
    found.append(get_default_manager())
threads = [threading.Thread(target=ask) for _ in range(16)]
for thread in threads: thread.start()
for thread in threads: thread.join(10)
assert len(found) == 16 and len(set(map(id, found))) == 1
""")


@pytest.mark.slow
def test_configure_chooses_the_default_manager_before_its_first_use_only() -> None:
    works("""
from bunqueue_py import BunqueueError, MemoryStorage, Queue, ValidationError, configure
try:
    configure(keep_completed=-1)
except ValidationError as error:
    assert "keep_completed" in str(error)
else:
    raise AssertionError("a bad field was taken")
try:
    configure(no_such_field=1)
except TypeError:
    pass
else:
    raise AssertionError("an unknown field was taken")
configure(MemoryStorage(), max_data_bytes=10)
queue = Queue("q")
try:
    queue.add("n", "x" * 100)
except ValueError as error:
    assert "max_data_bytes" in str(error)
else:
    raise AssertionError("the configuration had no effect")
try:
    configure(max_data_bytes=20)
except BunqueueError as error:
    assert "first use" in str(error)
else:
    raise AssertionError("configured after the first use")
""")


@pytest.mark.parametrize(
    "storage",
    [
        lambda name: name,
        lambda name: Path(name).absolute(),
        lambda name: SqliteStorage(name, max_lag=1),
        lambda name: MemoryStorage() if name == "jobs.db" else name,
    ],
    ids=["text", "path", "SqliteStorage", "MemoryStorage"],
)
def test_repeating_configure_with_the_same_arguments_does_nothing(
    storage: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    check_that_configure_can_be_repeated(storage, monkeypatch)


@pytest.mark.slow
def test_repeating_configure_with_an_equal_postgres_storage_does_nothing(
    address: str, schema: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def storage(name: str) -> PostgresStorage:
        return PostgresStorage(address, schema=schema if name == "jobs.db" else "other")

    check_that_configure_can_be_repeated(storage, monkeypatch)


def check_that_configure_can_be_repeated(storage: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bunqueue_py.managers.default_manager._settings", None)
    monkeypatch.setattr("bunqueue_py.managers.default_manager._manager", None)
    configure(storage("jobs.db"), keep_completed=5)
    with get_default_manager() as manager:
        configure(storage("jobs.db"), keep_completed=5)
        assert get_default_manager() is manager
        for name, others in [
            ("other.db", {"keep_completed": 5}),
            ("jobs.db", {"keep_completed": 6}),
            ("jobs.db", {"keep_completed": 5, "share": True}),
        ]:
            with pytest.raises(BunqueueError, match="other settings"):
                configure(storage(name), **others)


@pytest.mark.parametrize("storage", [":memory:", 3, object()])
def test_an_invalid_storage_is_refused(storage: Any) -> None:
    with pytest.raises(ValidationError, match="storage"):
        QueueManager(storage)


def test_the_first_job_of_a_manager_times_out_even_if_a_pull_was_waiting_for_it() -> None:
    with QueueManager() as manager:
        puller = threading.Thread(target=manager.pull, args=("q", TIMEOUT))
        puller.start()
        while not manager.backend.others_wait("q"):
            time.sleep(0.001)
        job = manager.push("q", attempts=1, timeout=0.01)
        with pytest.raises(JobFailedError):
            job.result(TIMEOUT)
        puller.join()


def test_run_returns_after_the_last_call_of_a_listener(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bunqueue_py.core.workers.supervisor.LISTENERS_S", TIMEOUT)
    heard = []
    with QueueManager() as manager:
        worker = Worker(Queue("q", manager), lambda job: worker.close())
        worker.on("completed", lambda job, result: heard.append(time.sleep(0.1)))
        manager.push("q")
        worker.run()
        assert heard


def test_two_concurrent_batches_leave_the_garbage_collector_enabled(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def stopped_by_a_batch_that_ends_now() -> bool:
        gc.enable()
        return False

    try:
        with QueueManager() as manager, monkeypatch.context() as patch:
            patch.setattr(gc, "isenabled", stopped_by_a_batch_that_ends_now)
            manager.push_batch("q", [("job", 1)] * 200)
        assert gc.isenabled()
    finally:
        gc.enable()


@pytest.mark.parametrize(("jobs", "collects"), [(1, True), (199, True), (200, False)])
def test_only_a_large_batch_pauses_the_garbage_collector(jobs, collects):
    class CollectorState:
        name = "state of the collector"
        loads = staticmethod(bytes.decode)

        def dumps(self, value):
            return str(gc.isenabled()).encode()

    with QueueManager(config=ManagerConfig(serializer=CollectorState())) as manager:
        added = manager.push_batch("q", [("job", 1)] * jobs)
        assert {job.data for job in added} == {str(collects)}
    assert gc.isenabled()
