"""Long payloads leave memory, and are read when their job is claimed or looked at."""

import asyncio
import logging
import sqlite3
import sys
import tracemalloc
from contextlib import closing
from unittest.mock import patch

import pytest

from bunqueue_py import (
    BacklogFullError,
    Deduplication,
    JobSpec,
    ManagerConfig,
    Queue,
    QueueManager,
    SerializationError,
    SqliteStorage,
    StorageCorruptError,
    StorageError,
)
from bunqueue_py.core.memory.ops import failure_calls
from bunqueue_py.core.memory.persistence import payloads as payloads_module
from bunqueue_py.core.memory.registries import payloads
from bunqueue_py.core.model.failure_calls import ON_FAILURE_TAG
from bunqueue_py.core.model.patience import without_waiting
from bunqueue_py.sqlite.reader import OwnerReader
from bunqueue_py.testing import Harness
from tests.support.faulty_disk import on_disk
from tests.support.internals import memory_engine

SIZE = 50_000
A, B = "a" * SIZE, "b" * SIZE
REPORTED = {"tags": [ON_FAILURE_TAG]}


@pytest.fixture(autouse=True)
def no_recent_payloads(monkeypatch):
    monkeypatch.setattr(payloads, "RECENT_BYTES", 0)


@pytest.fixture
def path(tmp_path):
    return tmp_path / "jobs.db"


@pytest.fixture
def h(path):
    with Harness(path) as harness:
        yield harness


@pytest.fixture
def queue(h):
    return h.queue("q")


def before_reads(monkeypatch, call):
    query = OwnerReader._query

    def patched(reader, text, *values):
        call(values)
        return query(reader, text, *values)

    monkeypatch.setattr(OwnerReader, "_query", patched)


def fail_reads(monkeypatch, job):
    """Reads fail until the returned list is cleared."""
    failing = [job.id]

    def fail(values):
        if set(failing) & set(values):
            raise StorageError("disk I/O error")

    before_reads(monkeypatch, fail)
    return failing


def damaged_file(path, **options):
    """Stores jobs with A and B, and breaks the chain of A's pages. Returns the first job's id."""
    with QueueManager(path) as manager:
        job = manager.push("q", A, **options)
        manager.push("q", B)
    content = bytearray(path.read_bytes())
    size = int.from_bytes(content[16:18], "big")
    pages = range(0, len(content), size)
    at = next(at for at in pages if content[at + 4 : at + size] == b"a" * (size - 4))
    content[at : at + 4] = b"\x7f\xff\xff\xff"
    path.write_bytes(content)
    return job.id


def unhurried(path, **config):
    storage = SqliteStorage(path, flush_interval=3600, max_lag=3600)
    return QueueManager(storage, config=ManagerConfig(**config))


@pytest.mark.parametrize("kind", ["waiting", "delayed", "completed", "cancelled"])
def test_memory_does_not_grow_with_the_payloads(path, kind):
    size = 500_000
    tracemalloc.start()
    try:
        with QueueManager(path) as manager:
            for _ in range(60):
                job = manager.push("q", "x" * size, delay=60 * (kind == "delayed"), **REPORTED)
                if kind == "completed":
                    manager.ack(manager.pull("q"))
                elif kind == "cancelled":
                    manager.cancel(job)
                manager.flush()
        with QueueManager(path) as manager:
            assert {len(job.data) for job in manager.iter_jobs("q")} == {size}
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 30 * size


def test_the_newest_payloads_need_no_read_and_a_page_needs_one(queue, monkeypatch):
    monkeypatch.setattr(payloads, "RECENT_BYTES", 3 * SIZE)
    reads = []
    before_reads(monkeypatch, reads.append)
    ids = [queue.add("n", A).id for _ in range(10)]
    assert [job.data for job in queue.get_jobs()] == [A] * 10
    assert [set(read) for read in reads] == [set(ids[:8])]


def test_snapshots_keep_their_data_after_the_job_is_deleted(h, queue):
    job = queue.add("n", A, custom_id="c")
    snapshots = [
        queue.add("n", B, custom_id="c"),
        *queue.add_bulk([JobSpec("n", B, custom_id="c")]),
        queue.get_job(job.id),
        *queue.get_jobs(),
        *queue.iter_jobs(),
        asyncio.run(h.manager.aio.pull("q")),
    ]
    h.manager.fail(snapshots[-1], "no", unrecoverable=True)
    snapshots += [entry.job for entry in queue.dlq.entries()]
    job.remove()
    assert [each.data for each in snapshots] == [A] * 7


def test_a_search_and_an_update_see_the_payload(queue):
    queue.add("n", A)
    job = queue.add("n", "needle" + B)
    assert [each.id for each in queue.find(text="needle").jobs] == [job.id]
    assert not queue.update_data(job, "needle" + B)
    assert queue.update_data(job, "thread" + B)
    assert not queue.find(text="needle").jobs


def test_the_backlog_limit_counts_payloads_on_disk(path):
    with QueueManager(path) as manager:
        manager.push("q", A)
    with unhurried(path, max_backlog_bytes=2 * SIZE) as manager, pytest.raises(BacklogFullError):
        manager.push("q", B)


def test_a_job_that_has_just_left_memory_has_its_data(path):
    with unhurried(path, keep_completed=None, max_completed_bytes=0) as manager:
        job = manager.push("q", A, deduplication=Deduplication("k", ttl=60, hold="ttl"))
        manager.ack(manager.pull("q"))
        manager.flush()
        manager.push("q")
        manager.ack(manager.pull("q"))
        assert job.id not in memory_engine(manager).state.index
        assert manager.get_job(job.id).data == A


@pytest.mark.parametrize("reader", ["pull", "page"])
def test_a_job_that_is_deleted_during_the_read_gives_way_to_the_next(h, queue, monkeypatch, reader):
    doomed = [queue.add("n", A)]
    queue.add("n", B)
    read = OwnerReader.read_payloads

    def delete_and_read(*arguments):
        if doomed:
            job = doomed.pop()
            if reader == "pull":
                h.expire_lock(job)
            job.remove()
        return read(*arguments)

    monkeypatch.setattr(OwnerReader, "read_payloads", delete_and_read)
    job = h.manager.pull("q") if reader == "pull" else queue.get_jobs(limit=1)[0]
    assert job.data == B


@pytest.mark.parametrize("how", ["pull", "coroutine", "worker"])
def test_a_damaged_payload_makes_a_dead_letter_and_blocks_nothing(path, how):
    job_id = damaged_file(path)
    with Harness(path) as h:
        manager = h.manager
        seen = []
        if how == "worker":
            h.worker("q", lambda job: seen.append(job.data))
            h.run_until_idle()
        else:
            job = manager.pull("q") if how == "pull" else asyncio.run(manager.aio.pull("q"))
            seen.append(job.data)
        assert seen == [B]
        (dead,) = h.queue("q").get_jobs("failed")
        assert (dead.id, dead.failed_reason) == (job_id, "undecodable")
        assert job_id in manager.health().problems[0]
        with pytest.raises(SerializationError):
            _ = dead.data
        with pytest.raises(StorageCorruptError):
            dead.update_data(B)
        dead.remove()
        manager.flush()
        assert manager.health().ok


def test_a_job_runs_after_its_missing_payload_is_restored(h, queue, path):
    job = queue.add("n", A)
    with closing(sqlite3.connect(path, isolation_level=None)) as outside:
        outside.execute("UPDATE payloads SET id = 'lost'")
        assert h.manager.pull("q") is None
        h.assert_failed(job, "undecodable")
        outside.execute("UPDATE payloads SET id = ?", [job.id])
    job.retry()
    assert h.manager.pull("q").data == A
    assert h.manager.health().ok


@pytest.mark.skipif(sys.platform == "win32", reason="Windows cannot move an open file")
@pytest.mark.parametrize("mishap", ["moved", "replaced"])
def test_payloads_come_from_the_file_that_was_opened(path, mishap):
    backup = path.with_name("backup.db")
    with QueueManager(path) as manager:
        job = manager.push("q", A)
        manager.backup(backup)
        job.update_data(B)
    with QueueManager(path) as manager:
        moved = path.rename(path.with_name("moved.db"))
        if mishap == "replaced":
            backup.rename(path)
        try:
            assert manager.pull("q").data[0] == "b"
        finally:
            moved.replace(path)


def test_errors_of_the_disk_cost_no_attempt_and_let_other_jobs_pass(h, queue, monkeypatch):
    failing = fail_reads(monkeypatch, queue.add("n", A, attempts=1))
    queue.add("n", B)
    with pytest.raises(StorageError):
        h.manager.pull("q")
    assert h.manager.pull("q").data == B
    assert not h.manager.health().ok
    failing.clear()
    h.advance(seconds=5)
    job = h.manager.pull("q")
    assert (job.data, job.attempts_made) == (A, 0)
    assert h.manager.health().ok


def test_a_failure_is_reported_although_the_payload_is_damaged(path):
    damaged_file(path, **REPORTED)
    with QueueManager(path) as manager:
        assert manager.pull("q").name.endswith("on_failure")
        manager.flush()


@pytest.mark.parametrize("change", [lambda job: job.remove(), lambda job: job.update_data(B)])
def test_a_failure_call_has_the_data_although_the_same_commit_changes_it(path, change):
    with unhurried(path) as manager:
        job = manager.push("q", A, **REPORTED)
        manager.flush()
        with without_waiting():
            manager.cancel(job)
            change(job)
        assert [call.data for call in Queue("q", manager).get_jobs("prioritized")] == [A]
    with QueueManager(path) as manager:
        assert manager.pull("q").data == A


def test_the_log_says_why_a_failure_call_has_no_data(h, queue, monkeypatch, caplog):
    def fail(_):
        raise StorageCorruptError("a page is damaged")

    job = queue.add("x", A, **REPORTED)
    h.manager.flush()
    before_reads(monkeypatch, fail)
    h.manager.cancel(job)
    h.manager.flush()
    assert f"the data of job {job.id} cannot be read: a page is damaged" in caplog.text


def test_an_update_survives_when_the_former_payload_leaves_memory(path, monkeypatch):
    drop = payloads_module._drop
    seen = []

    def update_first(state, committed):
        monkeypatch.setattr(payloads_module, "_drop", drop)
        (job_id,) = committed
        manager.get_job(job_id).update_data(B)
        drop(state, committed)
        seen.append(manager.get_job(job_id).data)  # The file still has the former payload.

    monkeypatch.setattr(payloads_module, "_drop", update_first)
    # A large `max_lag` turns throttling off. The update runs inside a commit, so it would wait
    # forever if it had to wait for that commit.
    with QueueManager(SqliteStorage(path, max_lag=3600)) as manager:
        manager.push("q", A)
        manager.flush()
    assert seen == [B]


def test_removed_payloads_make_room_for_new_ones(h, queue, monkeypatch):
    monkeypatch.setattr(payloads, "RECENT_BYTES", 3 * SIZE)
    reads = []
    before_reads(monkeypatch, reads.append)
    oldest = queue.add("n", B)
    for _ in range(3):
        job = queue.add("n", A)
        h.manager.flush()
        job.remove()
        h.manager.flush()
    assert oldest.refresh().data == B
    assert reads == []


def test_an_unreadable_payload_is_reported_until_its_job_is_removed(h, queue, monkeypatch, caplog):
    def fail(values):
        raise StorageError("the disk is gone")

    job = queue.add("n", A)
    h.manager.flush()
    before_reads(monkeypatch, fail)
    for _ in range(2):
        with pytest.raises(StorageError):
            _ = job.refresh().data
    assert caplog.text.count("the disk is gone") == 1
    assert not h.manager.health().ok
    job.remove()
    h.manager.flush()
    assert h.manager.health().ok


@pytest.mark.usefixtures("as_if_journaled")
def test_a_failure_call_gets_its_data_after_a_temporary_read_error(h, queue, monkeypatch):
    job = queue.add("x", A, **REPORTED)
    failing = fail_reads(monkeypatch, job)
    h.manager.cancel(job)
    failing.clear()
    h.manager.flush()
    assert h.manager.pull("q").data == A


def enqueue_log_messages(manager, monkeypatch):
    """Installs a log handler that adds a job, whose commit needs the writer's lock. Returns the
    list of the jobs that the handler has added without an error."""
    alerts = []
    handler = logging.Handler()
    handler.emit = lambda record: alerts.append(manager.push("alerts", record.getMessage()))
    monkeypatch.setattr(logging.getLogger("bunqueue_py.storage"), "handlers", [handler])
    return alerts


def test_a_missing_payload_does_not_stop_the_commit_of_a_failure_call(h, queue, path, monkeypatch):
    alerts = enqueue_log_messages(h.manager, monkeypatch)
    job = queue.add("x", A, **REPORTED)
    with closing(sqlite3.connect(path, isolation_level=None)) as outside:
        outside.execute("DELETE FROM payloads")
    h.manager.cancel(job)
    h.manager.flush()
    assert "its payload is missing" in alerts[0].data
    assert h.manager.pull("q").name.endswith("on_failure")


def test_a_payload_that_sqlite_cannot_delete_does_not_stop_commits(path, disk, monkeypatch):
    def refuse_deletion(connection, text, *values):
        if text.startswith("DELETE FROM payloads"):
            raise sqlite3.DatabaseError("database disk image is malformed")
        return sqlite3.Connection.execute(connection, text, *values)

    with QueueManager(path, background=False) as manager:
        monkeypatch.setattr(type(disk.connection), "execute", refuse_deletion)
        alerts = enqueue_log_messages(manager, monkeypatch)
        manager.push("q", A).remove()
        later = manager.push("q", B)
        (alert,) = alerts
        assert set(on_disk(path)) == {alert.id, later.id}
        assert "the data of deleted jobs stays in the file" in alert.data


def test_an_interrupted_failure_call_has_its_data_after_a_restart(path):
    with Harness(path) as h:
        job = h.manager.push("q", A, **REPORTED)
        with (
            patch.object(failure_calls, "mark_new", side_effect=KeyboardInterrupt),
            pytest.raises(KeyboardInterrupt),
        ):
            h.manager.cancel(job)
    with Harness(path) as h:
        assert [call.data for call in h.manager.pull_batch("q", 2)] == [A]


def test_a_failure_call_runs_although_its_own_payload_is_missing(path):
    with Harness(path) as h:
        h.manager.cancel(h.manager.push("q", A, **REPORTED))
    with Harness(path) as h:
        with closing(sqlite3.connect(path, isolation_level=None)) as outside:
            outside.execute("DELETE FROM payloads")
        assert h.manager.pull("q").name.endswith("on_failure")
