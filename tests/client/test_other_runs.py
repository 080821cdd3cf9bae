"""The rows of a map with a checkpoint, and the workers of a program's other runs."""

import os
import signal
import subprocess
import sys
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from bunqueue_py import JobNotFoundError, Queue, QueueManager, Tasks, Worker, steps
from tests.support.waiting import TIMEOUT, Gate, until

pytestmark = pytest.mark.threads


@pytest.fixture
def file(tmp_path):
    return tmp_path / "answers.db"


def batch_on(manager):
    tasks = Tasks(manager, queue="q", backoff=0)

    @tasks.task
    def ask(row):
        if row == "sleeps":
            steps.sleep("nap", 3600)
        return row

    return tasks, ask


@pytest.fixture
def suspend(file):
    """Returns an open map that has enqueued the rows."""

    def suspend(manager, rows, **options):
        tasks, ask = batch_on(manager)
        with tasks.workers():
            list(ask.map(["stored"], checkpoint=file))
        results = ask.using(**options).map(["stored", *rows], checkpoint=file, timeout=TIMEOUT)
        next(stack.enter_context(closing(results)))
        return results

    with ExitStack() as stack:
        yield suspend


def rows_after_a_start(manager):
    Queue("q", manager).pause()
    with batch_on(manager)[0].workers():
        rows = sorted(job.data["row"] for job in manager.iter_jobs("q"))
    Queue("q", manager).resume()
    return rows


@pytest.mark.parametrize("options", [{}, {"delay": 3600}, {"priority": 5}])
def test_waiting_and_delayed_rows_are_removed(manager, suspend, options):
    suspend(manager, ["a"] * 12, **options)
    assert rows_after_a_start(manager) == []


def test_jobs_with_similar_custom_ids_stay(manager):
    _, ask = batch_on(manager)
    exact = f"map-{'0' * 16}-{uuid.UUID(int=1).hex}"
    ids = sorted(["map-berlin", f"my-{exact}", f"{exact}-x", f"{exact}ff", f"{exact}\u0663"])
    for each in ids:
        ask.using(custom_id=each).delay(each)
    assert rows_after_a_start(manager) == ids


def test_finished_jobs_and_jobs_with_steps_stay(manager, suspend):
    suspend(manager, ["completes", "sleeps"])
    _, ask = batch_on(manager)
    with Worker(Queue("q", manager), lambda job: ask(**job.data)):
        until(lambda: manager.counts().delayed, "the sleep")
    assert rows_after_a_start(manager) == ["completes", "sleeps"]


@pytest.mark.parametrize("is_automatic", [False, True])
def test_a_retried_row_stays_until_it_has_completed(manager, suspend, is_automatic):
    queue = Queue("q", manager)
    queue.dlq.configure(auto_retry=is_automatic, retry_interval=0.001)
    suspend(manager, ["retried", "waits"], attempts=1)
    manager.fail(manager.pull(queue), "the server is down")
    if not is_automatic:
        queue.dlq.retry_all()
    until(lambda: len(queue) == 2, "the retry")
    assert rows_after_a_start(manager) == ["retried"]
    manager.ack(manager.pull(queue), "the answer of any run")
    assert rows_after_a_start(manager) == []


def test_rows_stay_while_a_worker_serves_their_queue(manager, suspend):
    suspend(manager, ["a"], delay=3600)
    with Worker(Queue("q", manager), print):
        assert rows_after_a_start(manager) == ["a"]
    with Worker(Queue("other", manager), print):
        assert rows_after_a_start(manager) == []


def test_a_closed_worker_whose_handler_hangs_serves_no_queue(path, suspend):
    gate = Gate()
    with QueueManager(path, share=True) as first, QueueManager(path, share=True) as second:
        suspend(second, ["hangs", "waits"])
        worker = Worker(Queue("q", second), gate, prefetch=1).start()
        gate.await_begun()
        worker.close(force=True)
        rows = rows_after_a_start(first)
        gate.open.set()
    assert rows == []


def test_removed_rows_do_not_wait_behind_a_slow_row(manager, suspend):
    results = suspend(manager, ["slow", "removed"])
    slow = manager.pull("q", lock_duration=None)
    assert rows_after_a_start(manager) == ["slow"]
    with ThreadPoolExecutor() as pool:
        reading = pool.submit(list, results)
        manager.ack(manager.pull("q", timeout=TIMEOUT), 2)
        manager.ack(slow, 1)
        assert reading.result() == [1, 2]


def test_a_drain_still_ends_a_map(manager, suspend):
    results = suspend(manager, ["a"])
    Queue("q", manager).drain()
    with batch_on(manager)[0].workers(), pytest.raises(JobNotFoundError):
        next(results)


# -- several processes -----------------------------------------------------------------------------

PRELUDE = """
import os, sys
from bunqueue_py import Queue, QueueManager, Tasks, Worker
manager = QueueManager("jobs.db", share=True)
"""
KILLED_BATCH = """
tasks = Tasks(manager, queue="q", backoff=0)

@tasks.task
def ask(row):
    manager.flush()
    os._exit(0)

with tasks.workers(prefetch=1):
    list(ask.map(["running", "waiting"], checkpoint="answers.db"))
"""


@pytest.fixture
def start(tmp_path):
    """Starts a process that opens the file, runs the code, and stays until its stdin is closed."""

    def start(code=""):
        command = [sys.executable, "-c", f"{PRELUDE}{code}\nprint(flush=True); sys.stdin.read()"]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        process = stack.enter_context(subprocess.Popen(command, cwd=tmp_path, **pipes))
        stack.callback(process.kill)
        process.stdout.readline()
        return process

    with ExitStack() as stack:
        yield start


@pytest.mark.slow
@pytest.mark.parametrize("before", ["", "second = QueueManager('jobs.db', share=True)"])
def test_a_lost_job_stays_until_it_has_completed(start, path, before):
    start(before + KILLED_BATCH).wait(TIMEOUT)
    with QueueManager(path, share=True) as manager:
        assert rows_after_a_start(manager) == ["running"]
        manager.ack(manager.pull("q", timeout=TIMEOUT), "the answer of another run")
    with QueueManager(path, share=True) as manager:
        assert rows_after_a_start(manager) == []


@pytest.mark.slow
def test_rows_stay_while_another_process_is_connected(start, path, suspend):
    with QueueManager(path, share=True) as manager:
        suspend(manager, ["a"])
        other = start()
        assert rows_after_a_start(manager) == ["a"]
        other.kill()
        until(lambda: not rows_after_a_start(manager), "the removal")


@pytest.mark.slow
def test_rows_stay_while_another_process_owns_the_file(start, path, suspend):
    start()
    with QueueManager(path, share=True) as manager:
        suspend(manager, ["a"])
        assert rows_after_a_start(manager) == ["a"]


@pytest.mark.slow
@pytest.mark.posix
def test_rows_stay_while_a_frozen_process_is_expected(start, path, suspend):

    with QueueManager(path, share=True) as manager:
        suspend(manager, ["a"])
        frozen = start()
        frozen.send_signal(signal.SIGSTOP)
        os.waitpid(frozen.pid, os.WUNTRACED)
    with QueueManager(path, share=True) as manager:
        assert rows_after_a_start(manager) == ["a"]


OTHER_WORKER = "worker = Worker(Queue('q', manager), lambda job: job.data['row']).start()"
WARNING = "give each run a queue file of its own"


@pytest.mark.slow
def test_a_map_warns_once_of_another_runs_workers(start, path, file, standing_clock, caplog):
    with QueueManager(path, share=True, clock=standing_clock) as manager:
        tasks, ask = batch_on(manager)
        with tasks.workers(prefetch=1):
            for row in ask.map(range(8), checkpoint=file, window=1):
                assert caplog.text.count(WARNING) == (row > 2)
                if row == 2:
                    start(OTHER_WORKER)
                    until(lambda: len(manager.workers.list()) == 2, "the other worker")
                standing_clock.advance(2)


@pytest.mark.slow
def test_maps_that_are_meant_to_share_their_rows_do_not_warn(start, path, file, caplog):
    start(OTHER_WORKER)
    with QueueManager(path, share=True) as manager:
        tasks, ask = batch_on(manager)

        @tasks.task(queue="batches")
        def batch():
            return list(ask.map([1], checkpoint=file))

        with tasks.workers("batches"):
            assert list(ask.map([0], checkpoint=file)) == [0]
        with tasks.workers():
            assert batch.delay().result(TIMEOUT) == [1]
            assert list(ask.map([2])) == [2]
            assert WARNING not in caplog.text
            list(ask.map([3], checkpoint=file))
    assert WARNING in caplog.text
