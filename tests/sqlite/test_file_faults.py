"""Faults with files and crashes that are known from other job queues.

A kill is a copy of the file and its log while they are in use, which is all that a kill leaves.
"""

from __future__ import annotations

import logging
import shutil
import sqlite3
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    Backoff,
    Job,
    JobEvent,
    JobSpec,
    ManagerConfig,
    Queue,
    QueueManager,
    SerializationError,
    SqliteStorage,
    StorageError,
    StorageFullError,
    StorageLockedError,
    ValidationError,
    Worker,
)
from bunqueue_py.core.memory.ops import stalls as stalls_ops
from bunqueue_py.testing import VirtualClock
from bunqueue_py.testing.pytest_plugin import no_thread_left
from tests.support.checks import check
from tests.support.faulty_disk import Disk
from tests.support.internals import memory_engine
from tests.support.sqlite_files import crash_copy, neighbour
from tests.support.waiting import TIMEOUT, until


def stepped(path: Path, clock: VirtualClock) -> QueueManager:
    return QueueManager(path, clock=clock, background=False)


@pytest.mark.posix
def test_a_job_whose_process_is_killed_runs_once_more_and_has_one_stall(tmp_path: Path) -> None:
    # The first run is lost in a kill. The later runs lose their leases while the process lives.
    path, job_ids = tmp_path / "jobs.db", []

    def begin() -> None:
        manager = stepped(path, VirtualClock())
        manager.push("q", 1, backoff=Backoff.fixed(0))
        assert manager.pull("q") is not None
        manager.flush()

    with neighbour(begin) as other:
        other.kill()
    clock = VirtualClock()
    with stepped(path, clock) as manager:
        received: list[JobEvent] = []
        manager.events.subscribe(received.append, types="stalled")
        for stalls in (1, 2):
            job = manager.pull("q")
            assert job is not None
            job_ids.append(job.id)
            assert (job.stall_count, job.attempts_made) == (stalls, stalls)
            assert manager.pull("q") is None
            clock.advance(seconds=31)
            manager.run_pending()
        # The first stall happened during recovery, before the listener subscribed.
        assert [event.job_id for event in received] == [job_ids[0]] * 2
        assert job_ids[0] == job_ids[1]
        assert manager.get_state(job_ids[0]) == "failed"


def test_a_full_file_stores_each_batch_completely_or_not_at_all_and_loses_no_run(
    tmp_path: Path, disk: Disk
) -> None:
    path, clock = tmp_path / "a.db", VirtualClock()
    manager = stepped(path, clock)
    running = [manager.push("q", n, durable=True) for n in range(4)]
    held = manager.pull_batch("q", 4)
    manager.flush()
    make_room = disk.fill()
    with pytest.raises(StorageFullError) as full:
        manager.push_batch("big", [JobSpec("n", "x" * 2_000) for _ in range(100)])
    batch = list(manager.iter_jobs("big"))
    cause: BaseException | None = full.value
    while cause is not None and not isinstance(cause, sqlite3.Error):
        cause = cause.__cause__
    assert cause is not None, "SQLite's error must be among the causes"
    with pytest.raises(StorageFullError) as refused:
        manager.push_batch("big", [JobSpec("n", durable=True) for _ in range(100)])
    assert not refused.value.accepted
    assert manager.counts("big").total == 100
    # An ack takes effect in memory, although it cannot be written.
    with pytest.raises(StorageFullError) as accepted:
        manager.ack(held[0], "done")
    assert accepted.value.accepted
    assert manager.get_state(running[0]) == "completed"
    with stepped(crash_copy(path, tmp_path / "b.db"), clock) as again:
        assert again.counts("big").total == 0, "a part of the batch was written"
        assert again.counts("q").total == 4
    make_room()
    manager.flush()
    assert manager.ack(held[1], "done").applied
    with stepped(crash_copy(path, tmp_path / "c.db"), clock) as again:
        assert [again.get_state(job) for job in running[:2]] == ["completed"] * 2
        assert [job.id for job in Queue("big", again).iter_jobs()] == [job.id for job in batch]
        check(again)
    manager.close()


@pytest.mark.parametrize("moved", [0, 1, 500])
@pytest.mark.usefixtures("as_if_journaled")
def test_no_job_is_lost_while_due_jobs_become_ready(tmp_path: Path, disk: Disk, moved: int) -> None:
    # Due jobs become ready in memory only, so neither a failing disk nor a kill can leave that
    # change half written.
    clock = VirtualClock()
    manager = stepped(tmp_path / "a.db", clock)
    due = [
        job.id for job in manager.push_batch("q", [JobSpec("n", i, delay=10) for i in range(503)])
    ]
    future = manager.push("q", "later", delay=1000)
    other = manager.push("other", "elsewhere", delay=10)
    manager.flush()
    clock.advance(seconds=20)
    disk.fail()
    for _ in range(moved):
        job = manager.pull("q")
        assert job is not None
        manager.release(job)

    def held(where: QueueManager) -> Counter[str]:
        queue = Queue("q", where)
        assert where.counts("other").total == 1
        assert where.get_state(future.id) == "delayed"
        assert where.get_job(other.id) is not None
        return Counter(job.id for job in queue.iter_jobs() if job.id != future.id)

    assert held(manager) == Counter(due)
    killed = crash_copy(tmp_path / "a.db", tmp_path / "b.db")
    disk.mend()
    again = stepped(killed, clock)
    assert held(again) == Counter(due)
    manager.flush()
    assert held(manager) == Counter(due)
    again.close()
    manager.close()


def test_state_results_counts_and_listings_are_the_same_after_a_restart(tmp_path: Path) -> None:
    clock = VirtualClock()
    manager = stepped(tmp_path / "jobs.db", clock)
    jobs = [manager.push("q", i, attempts=1) for i in range(5)]
    for i, job in enumerate(jobs):
        run = manager.pull("q")
        assert run is not None
        assert run.id == job.id
        if i < 3:
            manager.ack(run, {"n": i})
        else:
            manager.fail(run, "no")
    jobs += [manager.push("q", "d", delay=60), manager.push("q", "w")]

    def visible(where: QueueManager) -> list[Any]:
        queue = Queue("q", where)
        states = {job.id: where.get_state(job.id) for job in jobs}
        for state in ("completed", "failed", "delayed", "waiting"):
            listed = {job.id for job in queue.get_jobs([state])}
            assert listed == {i for i, s in states.items() if s == state}
            assert getattr(where.counts("q"), state) == len(listed)
        results = [where.get_result(job.id) for job in jobs[:3]]
        return [states, where.counts("q"), results]

    before = visible(manager)
    manager.close()
    with stepped(tmp_path / "jobs.db", clock) as again:
        assert visible(again) == before


def test_jobs_of_a_killed_process_are_finished_by_one_worker_in_the_next_process(
    tmp_path: Path,
) -> None:
    with QueueManager(tmp_path / "a.db") as manager:
        specs = [("n", i) for i in range(8)]
        jobs = [manager.push("q", data, backoff=Backoff.fixed(0)) for _, data in specs]
        assert len(manager.pull_batch("q", 5)) == 5
        manager.flush()
        path = crash_copy(tmp_path / "a.db", tmp_path / "b.db")
    with QueueManager(path) as again:
        queue = Queue("q", again)
        with Worker(queue, lambda job: job.data):
            assert [again.wait_for(job.id, TIMEOUT) for job in jobs] == list(range(8))
        assert queue.counts().active == 0


def test_after_a_kill_during_a_sweep_the_next_process_runs_every_job(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Maintenance tasks keep their progress only in memory, so the next process starts them again.
    clock = VirtualClock()
    manager = stepped(tmp_path / "a.db", clock)
    manager.push_batch("q", [JobSpec("n", i, backoff=Backoff.fixed(0)) for i in range(20)])
    assert len(manager.pull_batch("q", 20, lock_duration=5)) == 20
    manager.flush()
    clock.advance(seconds=6)
    path = None
    judged = 0

    judge = stalls_ops.fail_lost_run

    def judge_and_copy(*args: Any) -> Any:
        nonlocal path, judged
        judged += 1
        if judged == 10:
            path = crash_copy(tmp_path / "a.db", tmp_path / "b.db")
        return judge(*args)

    monkeypatch.setattr("bunqueue_py.core.memory.ops.expiry.fail_lost_run", judge_and_copy)
    manager.run_pending()
    assert judged == 20
    assert path is not None
    with stepped(path, clock) as again:
        assert again.counts("q").active == 0
        assert len(again.pull_batch("q", 30)) == 20
        check(again)
    manager.close()


def test_an_error_after_a_push_was_accepted_is_not_raised_by_the_push(
    tmp_path: Path, disk: Disk
) -> None:
    # The test causes two such errors: one in a listener, and one from a locked database.
    with QueueManager(tmp_path / "a.db") as manager:

        def raises(event: Any) -> None:
            raise sqlite3.OperationalError("database is locked")

        manager.events.subscribe(raises)
        disk.fault = sqlite3.OperationalError("database is locked")
        job = manager.push("q", 1, custom_id="once")
        with pytest.raises(StorageError):
            manager.flush()
        again = manager.push("q", 1, custom_id="once")
        assert again.id == job.id
        assert again.duplicate
        disk.mend()
        manager.flush()
        assert manager.counts("q").total == 1


@pytest.mark.parametrize("how", ["refused", "raises"])
def test_opening_a_file_where_sqlite_cannot_use_a_write_ahead_log_raises(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, how: str
) -> None:
    # The error must come when the file is opened, not at the first push.
    plain_connect = sqlite3.connect

    class Elsewhere(sqlite3.Connection):
        def execute(self, sql: str, *values: Any) -> Any:
            if "journal_mode" in sql:
                if how == "raises":
                    raise sqlite3.OperationalError("unable to open database file")
                return super().execute("SELECT 'delete'")
            return super().execute(sql, *values)

    def connect(*args: Any, **options: Any) -> Any:
        return plain_connect(*args, factory=Elsewhere, **options)

    monkeypatch.setattr(sqlite3, "connect", connect)
    with pytest.raises(StorageError, match=r"jobs\.db"):
        QueueManager(tmp_path / "jobs.db")
    monkeypatch.undo()
    with QueueManager(tmp_path / "jobs.db") as manager:
        manager.push("q", 1)


def test_a_temporary_disk_failure_causes_one_event_and_few_log_lines(
    tmp_path: Path, disk: Disk, caplog: pytest.LogCaptureFixture
) -> None:
    with QueueManager(tmp_path / "jobs.db") as manager:
        queue = Queue("q", manager)
        received: list[Any] = []
        manager.events.subscribe(received.append, types="health")
        with Worker(queue, lambda job: None, concurrency=2), caplog.at_level(logging.WARNING):
            disk.fail()
            for i in range(200):
                queue.add("n", i)
            queue.wait_until_empty(timeout=TIMEOUT)
            writer = memory_engine(manager).state.writer
            until(
                lambda: writer.health().failing_since_ms is not None,
                "the writer has seen it",
            )
            disk.mend()
            until(
                lambda: writer.health().failing_since_ms is None,
                "it is writable again",
            )
            manager.flush(timeout=TIMEOUT)
        until(lambda: len(received) == 2, "one event when it begins, and one when it ends")
    assert len(caplog.records) <= 10


@pytest.mark.slow
def test_an_unfinished_listing_does_not_make_the_write_ahead_log_grow(
    tmp_path: Path, slow_rounds: Callable[[int, int], int]
) -> None:
    # A listing reads each page of jobs by key, and holds no transaction between the pages.
    path = tmp_path / "jobs.db"
    jobs = slow_rounds(5_000, 50_000)
    with QueueManager(path) as manager:
        queue = Queue("q", manager)
        queue.add_bulk([("n", i) for i in range(200)])
        listing = queue.iter_jobs()
        next(listing)
        log = path.with_name(path.name + "-wal")
        greatest = 0
        for _ in range(0, jobs, 500):
            manager.push_batch("work", [("n", "x" * 500)] * 500)
            for job in manager.pull_batch("work", 500):
                manager.ack(job)
            greatest = max(greatest, log.stat().st_size)
        assert greatest <= 64 * 1024 * 1024
        next(listing)
    assert not log.exists() or log.stat().st_size == 0


def test_a_truncated_write_ahead_log_recovers_the_first_pushed_jobs(tmp_path: Path) -> None:
    path = tmp_path / "jobs.db"
    manager = QueueManager(path, background=False)
    durable = [manager.push("q", i, durable=True).id for i in range(3)]
    log = path.with_name(path.name + "-wal")
    begun = log.stat().st_size
    later = [manager.push("q", i, durable=True).id for i in range(3, 8)]
    size = log.stat().st_size
    copies = tmp_path / "copies"
    for cut in range(max(begun, size - 8192), size + 1, 1024):
        copies.mkdir()
        copy = copies / "jobs.db"
        shutil.copy(path, copy)
        shutil.copy(log, copies / "jobs.db-wal")
        with open(copies / "jobs.db-wal", "r+b") as file:
            file.truncate(cut)
        with no_thread_left(2.0), QueueManager(copy, background=False) as again:
            found = [job.id for job in Queue("q", again).iter_jobs()]
            assert found == (durable + later)[: len(found)]
            assert len(found) >= len(durable)
            check(again)
        shutil.rmtree(copies)
    manager.close()


def with_bad_payload(path: Path, size: int) -> list[str]:
    """Writes a file with three jobs, and corrupts the payload of the second. Returns their ids."""
    with QueueManager(path, background=False) as manager:
        ids = [manager.push("q", ["x" * size, i], backoff=Backoff.fixed(0)).id for i in range(3)]
    with closing(sqlite3.connect(path)) as connection, connection:
        table = "payloads" if size > 4096 else "jobs"
        connection.execute(f"UPDATE {table} SET data = X'5B31FF' WHERE id = ?", (ids[1],))
    return ids


async def later(job: Job) -> Any:
    return job.data[1]


@pytest.mark.parametrize("handler", [lambda job: job.data[1], later], ids=["thread", "loop"])
@pytest.mark.parametrize("size", [1, 5000])
def test_a_payload_that_cannot_be_decoded_fails_only_its_own_job(
    tmp_path: Path, handler: Callable[[Job], Any], size: int
) -> None:
    ids = with_bad_payload(tmp_path / "jobs.db", size)
    with QueueManager(tmp_path / "jobs.db") as manager:
        queue = Queue("q", manager)
        with Worker(queue, handler):
            queue.wait_until_empty(timeout=TIMEOUT)
        assert [manager.get_state(i) for i in ids] == ["completed", "failed", "completed"]
        (entry,) = queue.dlq.entries()
        assert (entry.job.id, entry.reason, len(entry.attempts)) == (ids[1], "undecodable", 1)
        assert memory_engine(manager).state.index[ids[1]].data == b"[1\xff", "the bytes are kept"
        check(manager)
        assert queue.remove(ids[1])
        assert manager.counts("q").failed == 0


def test_a_decoding_error_counts_only_against_the_job_with_the_bad_payload(tmp_path: Path) -> None:
    ids = with_bad_payload(tmp_path / "jobs.db", 1)
    with stepped(tmp_path / "jobs.db", VirtualClock()) as manager:
        queue = Queue("q", manager)
        jobs = manager.pull_batch("q", 3)
        for job in jobs:
            try:
                bad = queue.get_job(ids[1])
                assert bad is not None
                raise AssertionError(bad.data)
            except SerializationError as error:
                manager.fail(job, error)
        states = [manager.get_state(i) for i in ids]
        assert states[1] == "failed"
        assert states[0] == states[2] != "failed"


def test_different_paths_to_one_file_are_treated_as_the_same_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with QueueManager("q.db") as manager:
        manager.push("q", 1)
        (tmp_path / "link.db").symlink_to(tmp_path / "q.db")
        elsewhere = tmp_path / "elsewhere"
        elsewhere.mkdir()
        for name in ("./q.db", tmp_path / "q.db", "link.db", SqliteStorage(b"q.db")):
            with pytest.raises(StorageLockedError):
                QueueManager(name)
        monkeypatch.chdir(elsewhere)
        with QueueManager("q.db") as other:
            assert other.counts("q").total == 0
    assert (tmp_path / "q.db").exists()
    with pytest.raises(ValidationError, match="memory"):
        SqliteStorage(":memory:")


@pytest.mark.slow
def test_adding_and_deleting_large_jobs_keeps_the_file_small(
    tmp_path: Path, slow_rounds: Callable[[int, int], int]
) -> None:
    path = tmp_path / "jobs.db"
    payload = "x" * 20_000
    with QueueManager(path, config=ManagerConfig(keep_completed=0)) as manager:
        for _ in range(slow_rounds(8, 1_000)):
            for _ in range(100):
                manager.push("q", payload, remove_on_complete=True)
            manager.flush()
            for job in manager.pull_batch("q", 100):
                manager.ack(job)
    live = 100 * len(payload)
    assert path.stat().st_size <= 10 * live + 16 * 1024 * 1024
