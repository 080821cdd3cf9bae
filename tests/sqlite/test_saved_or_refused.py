"""A change is saved, or its call raises, whichever process or thread makes it."""

import asyncio
import logging
import os
import sqlite3
import threading
from contextlib import ExitStack, contextmanager, suppress

import pytest

from bunqueue_py import (
    FlowNode,
    FlowProducer,
    JobFailedError,
    JobSpec,
    Queue,
    QueueManager,
    SqliteStorage,
    StorageError,
    StorageFullError,
    WaitTimeoutError,
    Worker,
)
from bunqueue_py.core import writer
from bunqueue_py.core.model.job_record import ACTIVE
from bunqueue_py.sqlite import journal
from tests.support.faulty_disk import on_disk
from tests.support.journal import journal_of, never_committing, rows_after_kill
from tests.support.waiting import TIMEOUT, until


@pytest.fixture(autouse=True)
def small_journal(monkeypatch):
    monkeypatch.setattr(journal, "HALF", 8192)


@contextmanager
def opened(path, caller):
    """Yields the manager that makes the calls. Closing may fail, like the disk."""
    with suppress(StorageError), ExitStack() as stack:
        manager = QueueManager(path, share=caller == "guest", background=caller != "no threads")
        stack.callback(manager.close)
        if caller == "guest":
            manager = stack.enter_context(QueueManager(path, share="join"))
        try:
            yield manager
        except StorageError as error:
            raise AssertionError("the test itself has raised") from error


@pytest.fixture(params=["owner", "guest", "no threads"])
def caller(request):
    return request.param


def fill(manager, disk):
    """Fills the disk, and then the journal. Returns the accepted ids, and the first error."""
    disk.fault = sqlite3.OperationalError("database or disk is full")
    accepted = []
    with pytest.raises(StorageFullError) as raised:
        for _ in range(1000):
            accepted.append(manager.push("filler", "x" * 500).id)
    return accepted, raised.value


def test_exactly_the_accepted_jobs_survive_a_close_on_a_full_disk(path, disk, caller):
    with opened(path, caller) as manager:
        accepted, overflow = fill(manager, disk)
        assert bool(accepted) == (caller != "no threads")
        assert overflow.accepted
        assert manager.get_job(overflow.job_id) is not None
    disk.mend()
    with QueueManager(path) as manager:
        assert [job.id for job in manager.iter_jobs("filler")] == accepted


CHANGES = {
    "add": lambda m, job: m.push("q"),
    "batch": lambda m, job: m.push_batch("q", [("n", 1)]),
    "flow": lambda m, job: FlowProducer(m).add(FlowNode("q", "n")),
    "pull": lambda m, job: m.pull("q"),
    "await pull": lambda m, job: asyncio.run(m.aio.pull("q")),
    "pause": lambda m, job: m.pause("q"),
    "limit": lambda m, job: Queue("q", m).limits.set_concurrency(1),
    "remove": lambda m, job: job.remove(),
    "cancel": lambda m, job: job.cancel(),
    "data": lambda m, job: job.update_data("new"),
    "obliterate": lambda m, job: Queue("q", m).obliterate(),
    "schedule": lambda m, job: m.schedulers.upsert("q", "s", every=60, job=JobSpec("n")),
}


@pytest.mark.parametrize("change", CHANGES)
def test_a_change_that_cannot_be_saved_is_refused_until_the_disk_works(path, disk, caller, change):
    with opened(path, caller) as manager:
        job = manager.push("q", "old")
        fill(manager, disk)
        before = manager.counts("q")
        with pytest.raises(StorageFullError, match="was refused") as raised:
            CHANGES[change](manager, job)
        assert not raised.value.accepted
        assert (manager.counts("q"), job.refresh().data) == (before, "old")
        disk.mend()
        manager.flush()
        CHANGES[change](manager, job)


@pytest.mark.parametrize(("end", "state"), [("ack", "completed"), ("fail", "failed")])
def test_the_outcome_of_a_running_job_is_accepted_and_saved_later(path, disk, caller, end, state):
    with opened(path, caller) as manager:
        job = manager.push("q", attempts=1)
        run = manager.pull("q")
        fill(manager, disk)
        with pytest.raises(StorageFullError) as raised:
            getattr(manager, end)(run, "text")
        assert raised.value.accepted
        with pytest.raises(StorageFullError):
            job.result(0)  # A kill would undo the outcome.
        disk.mend()
        manager.flush()
    with QueueManager(path) as manager:
        assert manager.get_state(job.id) == state


@pytest.mark.parametrize("caller", ["owner", "guest"])
def test_a_worker_runs_every_job_once_although_the_disk_was_full(path, disk, caller):
    ran, is_full = [], threading.Event()

    def handler(job):
        ran.append(job.id)
        assert is_full.wait(TIMEOUT)
        job.update_progress(50)
        job.log("A report does not fail the job.")

    with opened(path, caller) as manager:
        jobs = [manager.push("q", attempts=1) for _ in range(3)]
        with Worker("q", handler, manager=manager):
            until(lambda: ran, "the first job runs")
            fill(manager, disk)
            is_full.set()
            until(lambda: manager.counts("q").completed, "its outcome is accepted")
            disk.mend()
            manager.flush()
            manager.wait_until_empty("q", TIMEOUT)
    assert ran == [job.id for job in jobs]


@pytest.mark.parametrize("caller", ["owner", "no threads"])
def test_a_pull_requeues_a_job_whose_start_cannot_be_saved(path, disk, monkeypatch, caller):
    monkeypatch.setattr(journal, "HALF", 1024)  # The job's row does not fit.
    with opened(path, caller) as manager:
        job = manager.push("q", "x" * 2000)
        disk.fail()
        with pytest.raises(StorageError, match="was refused") as raised:
            manager.pull("q")
        assert not raised.value.accepted
        assert (job.refresh().state, job.attempts_made) == ("waiting", 0)


def test_a_failure_that_the_journal_can_bridge_refuses_nothing(path, disk):
    with never_committing(path) as manager:
        disk.fail()
        job = manager.push("q")
        with pytest.raises(StorageError):
            manager.flush()
        manager.pause("other")
        manager.ack(manager.pull("q"), 7)
        assert job.result(0) == 7
        assert len(rows_after_kill(path)["jobs"]) == 1
        disk.mend()


@pytest.mark.posix
@pytest.mark.parametrize("suffix", ["", "-wal", ".recent"])
def test_the_journal_bridges_no_failure_once_a_file_is_deleted(path, disk, suffix):
    with opened(path, "owner") as manager:
        disk.fail()
        manager.push("q")
        os.unlink(f"{path}{suffix}")
        for _ in range(2):  # The second attempt checks the files.
            with pytest.raises(StorageError):
                manager.flush()
        with pytest.raises(StorageError, match="was refused"):
            manager.push("q")


def test_a_close_leaves_the_changes_behind_a_hanging_commit_in_the_journal(path, disk, monkeypatch):
    monkeypatch.setattr("bunqueue_py.core.memory.engine.LAST_FLUSH_MS", 1)
    storage = SqliteStorage(path, max_lag=3600)
    manager = QueueManager(storage)
    disk.gate.clear()
    first = manager.push("q")
    assert disk.reached.wait(TIMEOUT)
    second = manager.push("q")
    with pytest.raises(StorageError, match=r"in its journal.*did not end in time"):
        manager.close(timeout=0.01)
    disk.gate.set()
    storage.close()
    assert list(on_disk(path)) == [first.id]
    with QueueManager(path) as manager:
        assert manager.pull_batch("q", 2) == [first, second]


@pytest.mark.posix
@pytest.mark.parametrize("suffix", [".lock", ".recent"])
def test_the_writer_logs_nothing_under_its_lock(path, monkeypatch, suffix):
    """A log handler may add a durable job, whose commit needs that lock."""
    monkeypatch.setattr(writer, "_GUARD_EVERY", 0)
    storage, was_locked = SqliteStorage(path, flush_interval=3600), []
    handler = logging.Handler(logging.WARNING)
    handler.emit = lambda record: was_locked.append(storage._session.writer._write_lock.locked())
    with QueueManager(storage) as manager:
        monkeypatch.setattr(logging.getLogger("bunqueue_py.storage"), "handlers", [handler])
        os.unlink(f"{path}{suffix}")
        journal_of(path).unlink(missing_ok=True)
        if suffix == ".recent":
            journal_of(path).mkdir()  # The journal cannot be created again.
        manager.push("q", durable=True)
        until(lambda: was_locked, "the warning is logged")
    assert was_locked == [False]


# -- the result of a durable job -------------------------------------------------------------------


def awaited(job, timeout):
    return asyncio.run(job._manager.wait_for_async(job, timeout))


@contextmanager
def outcome_held_up(manager, disk, job, end):
    """Ends the job, and keeps the commit of that from the disk until the end of the block."""
    run = manager.pull("q")
    manager.flush()
    disk.gate.clear()

    def report():
        with suppress(StorageError):
            getattr(manager, end)(run, "paid")

    reporter = threading.Thread(target=report)
    reporter.start()
    try:
        assert disk.reached.wait(TIMEOUT)
        yield
    finally:
        disk.gate.set()
        reporter.join()


@pytest.mark.parametrize("caller", ["owner", "guest"])
@pytest.mark.parametrize("wait", [lambda job, timeout: job.result(timeout), awaited])
@pytest.mark.parametrize(
    ("end", "options"),
    [("ack", {}), ("ack", {"remove_on_complete": True}), ("fail", {"attempts": 1})],
)
def test_the_result_of_a_durable_job_waits_for_the_disk(
    path, disk, monkeypatch, caller, wait, end, options
):
    monkeypatch.setattr("bunqueue_py.core.memory.ops.wait._MIN_COMMIT_WAIT_MS", 1)
    with opened(path, caller) as manager:
        job = manager.push("q", durable=True, **options)
        with outcome_held_up(manager, disk, job, end), pytest.raises(WaitTimeoutError):
            wait(job, 0.02)
        with suppress(JobFailedError):
            assert wait(job, TIMEOUT) == "paid"
        assert on_disk(path).get(job.id) != ACTIVE


@pytest.mark.parametrize("caller", ["owner", "guest"])
@pytest.mark.parametrize("wait", [lambda job, timeout: job.result(timeout), awaited])
def test_the_result_of_a_durable_job_raises_only_while_its_own_commit_fails(
    path, disk, caller, wait
):
    with opened(path, caller) as manager:
        saved, unsaved = (manager.push("q", durable=True) for _ in range(2))
        manager.ack(manager.pull("q"), "saved")
        run = manager.pull("q")
        disk.fail()
        with pytest.raises(StorageError):
            manager.ack(run, "unsaved")
        assert wait(saved, TIMEOUT) == "saved"
        with pytest.raises(StorageError, match="not on disk"):
            wait(unsaved, TIMEOUT)
        disk.mend()
        manager.flush()
        assert wait(unsaved, TIMEOUT) == "unsaved"
