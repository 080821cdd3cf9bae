"""The writer: every mark reaches the disk, completely or not at all, and waiting callers learn the
outcome. Its thread is real in some tests, its clock is not."""

import asyncio
import logging
import os
import sqlite3
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import StorageChanges, StorageError, StorageFullError, WaitTimeoutError
from bunqueue_py.core import commit_coordinator
from bunqueue_py.core.commit_coordinator import WRITE
from bunqueue_py.core.memory.shard.dirty import Dirty
from bunqueue_py.core.model.job_record import COMPLETED, JobRecord
from bunqueue_py.core.model.options import Options
from bunqueue_py.core.model.rows import INLINE_BYTES, Marks
from bunqueue_py.core.session import Session
from bunqueue_py.core.util.locks import SHARD, LockOrderError, make_lock
from bunqueue_py.core.util.threads import spawn
from bunqueue_py.core.writer import Writer
from bunqueue_py.sqlite import commits
from bunqueue_py.sqlite.commits import Committer
from bunqueue_py.sqlite.connection import connect_writable, explained
from bunqueue_py.sqlite.database import open_database
from bunqueue_py.sqlite.rows import MAX_ROWS
from bunqueue_py.sqlite.storage import StorageSession
from tests.support.sqlite_files import HurriedClock

BIG = b"x" * (INLINE_BYTES + 1)

BUSY = sqlite3.OperationalError("database is locked")
IOERR = sqlite3.OperationalError("disk I/O error")


class FaultyConnection:
    """A connection that intercepts statements that begin with `at`. It raises `fault` if one is
    set. While `gate` is closed, it sets `reached` and blocks."""

    def __init__(self, inner: sqlite3.Connection) -> None:
        self.inner = inner
        self.at = ""
        self.fault: BaseException | None = None
        self.gate = threading.Event()
        self.gate.set()
        self.reached = threading.Event()
        self.executed: list[str] = []

    def execute(self, text: str, parameters: Any = ()) -> sqlite3.Cursor:
        if text.startswith(self.at):
            if not self.gate.is_set() and not text.startswith("PRAGMA"):
                self.reached.set()
                assert self.gate.wait(60)
            if self.fault is not None:
                raise self.fault.with_traceback(None)
        self.executed.append(text.split("(")[0])
        return self.inner.execute(text, parameters)

    def executescript(self, text: str) -> sqlite3.Cursor:
        return self.inner.executescript(text)

    def close(self) -> None:
        self.inner.close()

    @property
    def in_transaction(self) -> bool:
        return self.inner.in_transaction

    def __getattr__(self, name: str) -> Any:
        return getattr(self.inner, name)


class Queue:
    name = "emails"


OPTIONS = Options()


class CommitterAlone(Session):
    """A storage and its session that write to a file as SQLite's do, without owning the file."""

    own_errors = StorageSession.own_errors
    survives_interrupts = StorageSession.survives_interrupts

    def __init__(
        self,
        path: str,
        committer: Committer,
        guard: Callable[[], None] | None,
        settings: dict[str, int],
    ) -> None:
        super().__init__(path, committer)
        self.guard = guard and (lambda commits_fail: guard())
        vars(self).update(settings)

    def open(self, *arguments: object) -> Session:
        return self

    def record(self, changes: StorageChanges) -> bool:
        return False

    def commit(self, changes: StorageChanges) -> None:
        self.upkeep.commit(*changes._parts)  # type: ignore[attr-defined]

    def explained(self, error: Exception) -> StorageError:
        is_of_file = isinstance(error, (sqlite3.Error, OSError))
        return explained(error, self.name) if is_of_file else super().explained(error)


class Bench:
    """A writer, and one shard whose changes it writes."""

    def __init__(
        self,
        path: Path,
        *,
        threaded: bool = False,
        guard: Callable[[], None] | None = None,
        **settings: int,
    ) -> None:
        self.path = str(path)
        self.connections: list[FaultyConnection] = []
        self.connect_fault: BaseException | None = None
        self.collect_fault: BaseException | None = None
        self.changes: list[StorageError | None] = []
        opened = open_database(self.path).connection
        self.clock = HurriedClock()
        committer = Committer(self._faulty(opened), self._connect)  # type: ignore[arg-type]
        storage = CommitterAlone(self.path, committer, guard, settings)
        self.writer = Writer(storage, self.clock, now=lambda: self.clock.now)  # type: ignore[arg-type]
        self.writer.open("json")
        self.lock = make_lock("shard 0", SHARD)
        self.dirty = Dirty(self.writer.marked)
        self.writer.start(
            self._collect,
            lambda: len(self.dirty),
            threaded=threaded,
            changed=self.changes.append,
        )
        self.writer._upkeep.checkpoints_rarely = False  # The tests play the thread's part.

    def _faulty(self, connection: sqlite3.Connection) -> FaultyConnection:
        connection.execute("PRAGMA synchronous = OFF").fetchall()
        self.connections.append(FaultyConnection(connection))
        return self.connections[-1]

    def _connect(self) -> Any:
        if self.connect_fault is not None:
            raise self.connect_fault
        return self._faulty(connect_writable(self.path))

    def _collect(self, begin: Callable[[], list[Marks]]) -> None:
        if self.collect_fault is not None:
            raise self.collect_fault
        with self.lock:
            self.dirty.move_to(begin())

    @property
    def connection(self) -> FaultyConnection:
        return self.connections[-1]

    def add(self, *job_ids: str, data: bytes = b"{}") -> int:
        """Marks new jobs atomically, and returns the number of the commit that will write them."""
        self.add_records(*job_ids, data=data)
        return self.writer.next_commit

    def add_records(self, *job_ids: str, data: bytes = b"{}") -> list[JobRecord]:
        """The same, for tests that go on with the jobs."""
        with self.lock:
            records = [JobRecord(job_id, Queue, "welcome", OPTIONS, 0, data) for job_id in job_ids]
            for seq, record in enumerate(records, 1):
                record.created_ms = record.run_at_ms = record.entered_ms = 1000
                record.key = seq
                self.dirty.add(record)
            return records

    def complete(self, *records: JobRecord) -> None:
        """Completes the jobs, and marks them for writing."""
        with self.lock:
            for i, record in enumerate(records):
                record.state, record.started_ms, record.entered_ms = COMPLETED, 2000 + i, 3000
                self.dirty.mark(record)

    def add_many(self, number: int, prefix: str = "many") -> int:
        return self.add(*(f"{prefix}-{i}" for i in range(number)))

    def remove(self, job_id: str) -> None:
        with self.lock:
            self.dirty.delete(job_id, 2, -1)

    def keep(self, key: str, body: Any) -> None:
        with self.lock:
            self.dirty.mark_metadata("queue", key, body)

    def ids(self) -> list[str]:
        """The ids of the jobs on disk, read through another connection."""
        return [row[0] for row in self.look("SELECT id FROM jobs ORDER BY id")]

    def look(self, query: str) -> list[tuple[Any, ...]]:
        outside = sqlite3.connect(self.path)
        try:
            return outside.execute(query).fetchall()
        finally:
            outside.close()

    def end(self) -> None:
        """Ends the thread and closes the connection, in any state."""
        for connection in self.connections:
            connection.fault = None
            connection.gate.set()
        self.connect_fault = self.collect_fault = None
        self.writer.close()
        for thread in threading.enumerate():
            if thread.name == "bunqueue-storage":
                thread.join(60)
        for connection in self.connections:
            connection.close()


@pytest.fixture
def make(tmp_path: Path) -> Iterator[Callable[..., Bench]]:
    made: list[Bench] = []

    def build(**settings: Any) -> Bench:
        made.append(Bench(tmp_path / "jobs.db", **settings))
        return made[-1]

    yield build
    for bench in made:
        bench.end()


@pytest.fixture
def bench(make: Callable[..., Bench]) -> Bench:
    return make()


@pytest.fixture
def threaded(make: Callable[..., Bench]) -> Bench:
    return make(threaded=True)


def inserts(bench: Bench) -> list[str]:
    setup = ("PRAGMA", "CREATE TEMP")
    return [text for text in bench.connection.executed if not text.startswith(setup)]


def in_thread(
    target: Callable[[], object], name: str = "", **flags: Any
) -> tuple[threading.Thread, list[Any]]:
    """Runs `target` on a thread. Returns the thread, and a list that receives the result or
    error."""
    got: list[Any] = []

    def run() -> None:
        try:
            got.append(target())
        except Exception as error:
            got.append(error)

    if name:
        return spawn(name, run, **flags), got
    thread = threading.Thread(target=run)
    thread.start()
    return thread, got


# -- a cut is one transaction ----------------------------------------------------------------------


def test_a_step_writes_every_mark(bench: Bench) -> None:
    bench.add("a", "b")
    bench.add("c", data=BIG)
    bench.keep("emails", {"paused": True})
    assert bench.writer.step()
    assert bench.ids() == ["a", "b", "c"]
    assert bench.look("SELECT id, data FROM payloads") == [("c", BIG)]
    assert bench.look("SELECT * FROM rest") == [("queue", "emails", '{"paused":true}')]


def test_deleted_jobs_are_deleted_from_disk(bench: Bench) -> None:
    bench.add("a", "b", data=BIG)
    bench.dirty.set_result("a", BIG, -1)
    bench.keep("emails", {})
    bench.writer.step()
    bench.remove("a")
    with bench.lock:
        bench.dirty.set_payload("b", b"{}", len(BIG))
        bench.dirty.delete("a", len(BIG), len(BIG))
    bench.keep("emails", None)
    assert bench.writer.step()
    assert bench.ids() == ["b"]
    for table in ("payloads", "results", "rest"):
        assert bench.look(f"SELECT * FROM {table}") == []


def test_a_cut_of_one_statement_is_a_transaction_by_itself(bench: Bench) -> None:
    bench.add("a", "b", "c")
    bench.writer.step()
    assert inserts(bench) == ["INSERT INTO jobs"]


def test_a_cut_of_several_statements_is_one_transaction(bench: Bench) -> None:
    bench.add("a", "b", "c", data=BIG)
    bench.writer.step()
    assert inserts(bench) == [
        "BEGIN IMMEDIATE",
        "INSERT INTO jobs",
        "INSERT INTO payloads",
        "COMMIT",
    ]


def test_many_rows_take_few_statements(bench: Bench) -> None:
    bench.add_many(2 * MAX_ROWS + 1)
    bench.writer.step()
    assert inserts(bench) == ["BEGIN IMMEDIATE", *["INSERT INTO jobs"] * 3, "COMMIT"]
    assert bench.look("SELECT COUNT(*) FROM jobs") == [(2 * MAX_ROWS + 1,)]


def test_new_and_changed_jobs_are_written_alike(bench: Bench) -> None:
    ids = [f"{i:03}" for i in range(100)]
    records = bench.add_records(*ids)
    bench.writer.step()
    bench.complete(*records[:60])
    bench.add("more")
    bench.remove(ids[99])
    bench.keep("emails", {"paused": True})
    assert bench.writer.step()
    found = bench.look("SELECT state, entered, data, COUNT(*) FROM jobs GROUP BY state")
    assert found == [(0, 1000, b"{}", 40), (3, 3000, b"{}", 60)]
    assert bench.look("SELECT COUNT(*) FROM rest") == [(1,)]


def test_a_database_in_utf_16_is_supported(make: Callable[..., Bench], tmp_path: Path) -> None:
    with closing(sqlite3.connect(tmp_path / "jobs.db", isolation_level=None)) as connection:
        connection.execute("PRAGMA encoding = 'UTF-16le'")
        connection.execute("CREATE TABLE t (a)")
        connection.execute("DROP TABLE t")
    bench = make()
    assert bench.look("PRAGMA encoding") == [("UTF-16le",)]
    bench.complete(*bench.add_records("a", "naïve"))
    bench.writer.step()
    assert bench.look("SELECT id, state FROM jobs ORDER BY id") == [("a", 3), ("naïve", 3)]


def test_long_payloads_are_split_over_several_statements(bench: Bench) -> None:
    third = bytes(commits.MAX_STATEMENT_BYTES // 3)
    bench.add("a", "b", "c", "d", data=third)
    bench.writer.step()
    assert inserts(bench).count("INSERT INTO payloads") == 2
    assert bench.look("SELECT COUNT(*), SUM(LENGTH(data)) FROM payloads") == [(4, 4 * len(third))]


def test_a_step_without_marks_writes_nothing(bench: Bench) -> None:
    assert bench.writer.step()
    bench.add("a")
    bench.remove("a")  # A job that is removed before its first commit is never written.
    assert bench.writer.step()
    assert inserts(bench) == []


def test_health_has_the_waiting_rows_and_the_last_commit(bench: Bench) -> None:
    bench.add("a", "b")
    bench.clock.now += 0.25
    health = bench.writer.health()
    assert (health.rows_waiting, health.lag_ms, health.error) == (2, 250.0, None)
    bench.writer.step()
    health = bench.writer.health()
    assert (health.rows_waiting, health.lag_ms) == (0, 0.0)
    assert (health.commits, health.rows_written) == (1, 2)


def test_a_step_under_the_lock_of_a_shard_is_refused(bench: Bench) -> None:
    with bench.lock, pytest.raises(LockOrderError):
        bench.writer.step()


# -- a failure keeps everything --------------------------------------------------------------------


@pytest.mark.parametrize("at", ["INSERT INTO jobs", "INSERT INTO payloads", "BEGIN", "COMMIT"])
def test_a_cut_that_fails_at_any_statement_is_rolled_back_and_written_later(
    bench: Bench, at: str
) -> None:
    bench.add("a", data=BIG)
    bench.connection.at, bench.connection.fault = at, BUSY
    assert not bench.writer.step()
    assert bench.ids() == []
    assert bench.look("SELECT * FROM payloads") == []
    assert bench.writer.health().rows_waiting == 2
    bench.connection.fault = None
    assert bench.writer.step()
    assert bench.ids() == ["a"]
    assert bench.look("SELECT id FROM payloads") == [("a",)]


def test_a_cut_can_be_read_until_it_is_on_disk(bench: Bench) -> None:
    bench.add("a")
    assert all("a" not in marks.jobs for marks in bench.writer.unwritten())
    bench.connection.fault = BUSY
    bench.writer.step()
    assert [marks.jobs["a"] for marks in bench.writer.unwritten() if "a" in marks.jobs]
    bench.connection.fault = None
    bench.writer.step()
    assert all(not marks.size() for marks in bench.writer.unwritten())


def test_newer_marks_replace_those_of_a_failed_cut(bench: Bench) -> None:
    bench.add("a", "b")
    bench.keep("emails", 1)
    bench.connection.fault = BUSY
    bench.writer.step()
    bench.remove("a")
    bench.add("c")
    bench.keep("emails", 2)
    bench.connection.fault = None
    assert bench.writer.step()
    assert bench.ids() == ["b", "c"]
    assert bench.look("SELECT body FROM rest") == [("2",)]


def test_a_full_disk_is_reported_and_writing_continues_when_there_is_room(bench: Bench) -> None:
    bench.connection.inner.execute("PRAGMA max_page_count = 60").fetchall()
    bench.add_many(100)
    assert bench.writer.step()
    for i in range(200):
        bench.add(f"large-{i}", data=bytes(INLINE_BYTES))
    # This second change makes the commit a transaction of several statements, which SQLite itself
    # rolls back when the disk is full.
    bench.keep("emails", {})
    assert not bench.writer.step()
    error = bench.writer.health().error
    assert isinstance(error, StorageFullError)
    assert "disk is full" in str(error.__cause__)
    assert len(bench.ids()) == 100
    bench.connection.inner.execute("PRAGMA max_page_count = 100000").fetchall()
    assert bench.writer.step()
    assert len(bench.ids()) == 300
    assert bench.writer.health().error is None
    assert len(bench.connections) == 1  # A full disk is no reason to reconnect.


def test_an_interrupt_in_the_middle_of_a_commit_loses_nothing(bench: Bench) -> None:
    bench.add("a", data=BIG)
    bench.connection.at, bench.connection.fault = "INSERT INTO payloads", KeyboardInterrupt()
    with pytest.raises(KeyboardInterrupt):
        bench.writer.step()
    assert not bench.connection.in_transaction
    bench.connection.fault = None
    bench.add("b")
    assert bench.writer.step()
    assert bench.ids() == ["a", "b"]


def test_a_broken_connection_is_replaced(bench: Bench) -> None:
    bench.add("a")
    bench.connection.fault = IOERR
    assert not bench.writer.step()
    assert bench.writer.step()
    assert len(bench.connections) == 2
    assert bench.ids() == ["a"]


def test_replacing_a_broken_connection_is_tried_again(bench: Bench) -> None:
    bench.add("a")
    bench.connection.fault = IOERR
    bench.writer.step()
    bench.connect_fault = StorageError("the folder is gone")
    assert not bench.writer.step()
    assert str(bench.writer.health().error) == "the folder is gone"
    bench.connect_fault = None
    assert bench.writer.step()
    assert bench.ids() == ["a"]


def test_a_file_taken_by_another_owner_is_not_written_to(make: Callable[..., Bench]) -> None:
    asked: list[None] = []
    trouble: list[StorageError] = []

    def guard() -> None:
        asked.append(None)
        if trouble:
            raise trouble[0]

    bench = make(guard=guard)
    for job_id in "abc":
        bench.add(job_id)
        bench.writer.step()
    assert len(asked) == 1  # Ownership is checked only once a second.
    trouble.append(StorageError("replaced by another file"))
    bench.clock.now += 1
    bench.add("d")
    for tries in (2, 3):  # After a failure, ownership is checked at every step.
        assert not bench.writer.step()
        assert len(asked) == tries
    assert bench.ids() == ["a", "b", "c"]
    trouble.clear()


def test_the_first_check_of_the_ownership_needs_no_commit(
    make: Callable[..., Bench], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bunqueue_py.core.writer.spawn", lambda *_, **__: None)
    asked: list[None] = []
    make(threaded=True, guard=lambda: asked.append(None))
    assert len(asked) == 1


def test_a_persistent_failure_is_logged_once_at_its_start_and_once_at_its_end(
    bench: Bench, caplog: pytest.LogCaptureFixture
) -> None:
    bench.add("a")
    bench.connection.fault = BUSY
    for _ in range(20):
        bench.writer.step()
    assert [record.levelno for record in caplog.records] == [logging.ERROR]
    assert "another program holds it locked" in caplog.text
    assert "1 changes wait in memory" in caplog.text
    assert ["locked" in str(problem) for problem in bench.changes] == [True]
    bench.connection.fault = None
    bench.writer.step()
    assert [record.levelno for record in caplog.records] == [logging.ERROR, logging.WARNING]
    assert [problem is None for problem in bench.changes] == [False, True]


def test_a_new_reason_for_a_persistent_failure_is_logged(
    bench: Bench, caplog: pytest.LogCaptureFixture
) -> None:
    bench.add("a")
    for fault in (BUSY, sqlite3.OperationalError("database or disk is full"), BUSY):
        bench.connection.fault = fault
        bench.writer.step()
    assert len(caplog.records) == 3


def off_main_thread(call: Callable[[], object]) -> object:
    """On the main thread, an unexpected error propagates, as it may be from a signal handler."""
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(call).result()


def test_a_setting_that_json_cannot_encode_is_reported(bench: Bench) -> None:
    bench.keep("emails", object())
    assert not off_main_thread(bench.writer.step)
    assert "TypeError" in str(bench.writer.health().error)
    bench.keep("emails", {})
    assert bench.writer.step()


# -- errors of a push ------------------------------------------------------------------------------


def test_a_healthy_writer_refuses_no_job(bench: Bench) -> None:
    bench.add("a")
    bench.writer.step()
    assert not bench.writer.troubled
    bench.writer.refuse_durable()


def test_while_writing_fails_durable_jobs_are_refused(bench: Bench) -> None:
    bench.add("a")
    bench.connection.fault = BUSY
    bench.writer.step()
    assert bench.writer.troubled
    with pytest.raises(StorageError, match="a durable job cannot be accepted") as caught:
        bench.writer.refuse_durable()
    assert not caught.value.accepted
    bench.connection.fault = None
    bench.writer.step()
    bench.writer.refuse_durable()
    assert not bench.writer.troubled


def test_waiting_for_a_failed_commit_raises_that_the_job_was_accepted(bench: Bench) -> None:
    bench.connection.fault = sqlite3.OperationalError("database or disk is full")
    cut = bench.add("a")
    with pytest.raises(
        StorageFullError, match="took effect in memory, but is not on disk"
    ) as caught:
        bench.writer.wait_committed(cut, "a")
    assert (caught.value.accepted, caught.value.job_id) == (True, "a")
    bench.connection.fault = None
    bench.writer.wait_committed(bench.add("b"), "b")
    assert bench.ids() == ["a", "b"]


def test_waiting_for_a_written_cut_writes_nothing(bench: Bench) -> None:
    cut = bench.add("a")
    bench.writer.step()
    before = list(bench.connection.executed)
    bench.writer.wait_committed(cut)
    assert bench.connection.executed == before


def test_flush_writes_everything_or_raises(bench: Bench) -> None:
    bench.writer.flush()
    bench.add("a")
    bench.writer.flush()
    assert bench.ids() == ["a"]
    bench.add("b")
    bench.connection.fault = BUSY
    for _ in range(2):  # Each flush tries to write again.
        with pytest.raises(StorageError, match="not everything is on disk"):
            bench.writer.flush()
    bench.connection.fault = None
    bench.writer.flush()
    assert bench.ids() == ["a", "b"]


@pytest.mark.parametrize("with_thread", [True, False])
def test_flush_raises_if_no_cut_can_be_made(make: Callable[..., Bench], with_thread: bool) -> None:
    bench = make(threaded=with_thread)
    bench.collect_fault = RuntimeError("a bug")
    bench.add("a")
    with pytest.raises(StorageError, match="writing failed with RuntimeError: a bug"):
        off_main_thread(bench.writer.flush)
    bench.collect_fault = None
    bench.writer.flush()
    assert bench.ids() == ["a"]


def test_without_a_writer_thread_admit_does_the_write(bench: Bench) -> None:
    bench.add("a")
    bench.writer.wait_for_writer()
    assert bench.ids() == ["a"]
    executed = len(bench.connection.executed)
    bench.writer.wait_for_writer()
    assert len(bench.connection.executed) == executed


def test_without_a_writer_thread_admit_retries_only_when_the_retry_is_due(bench: Bench) -> None:
    bench.connection.fault = BUSY
    bench.add("a")
    bench.writer.wait_for_writer()  # raises nothing: the job is accepted
    bench.connection.fault = None
    bench.add("b")
    bench.writer.wait_for_writer()
    assert bench.ids() == []
    bench.clock.now += commit_coordinator.FIRST_DISK_RETRY
    bench.writer.wait_for_writer()
    assert bench.ids() == ["a", "b"]


# -- the thread ------------------------------------------------------------------------------------


def test_the_thread_writes_marks(threaded: Bench) -> None:
    threaded.add("a")
    threaded.writer.flush()
    assert threaded.ids() == ["a"]
    assert threaded.writer.health().commits == 1


def test_the_thread_collects_marks_for_an_interval(threaded: Bench) -> None:
    assert threaded.clock.endless.acquire(timeout=60)
    threaded.add("a")
    # Wait until the thread has written the job, made a checkpoint, and gone back to sleep.
    assert threaded.clock.endless.acquire(timeout=60)
    assert threaded.ids() == ["a"]
    assert threaded.clock.slept == [None, 10, 1000, None]


def test_an_idle_thread_sleeps_without_a_timeout(threaded: Bench) -> None:
    for _ in range(2):
        assert threaded.clock.endless.acquire(timeout=60)
        threaded.add_many(10)
    assert threaded.clock.endless.acquire(timeout=60)
    assert threaded.clock.slept[-1] is None
    wal = f"{threaded.path}-wal"
    assert os.path.getsize(wal) == 0  # The idle thread has made a checkpoint.


def test_a_durable_wait_shortens_the_interval(threaded: Bench) -> None:
    assert threaded.clock.endless.acquire(timeout=60)
    threaded.writer.wait_committed(threaded.add("a"))
    assert threaded.ids() == ["a"]


def test_a_mark_during_a_commit_is_not_in_that_commit(threaded: Bench) -> None:
    threaded.connection.gate.clear()
    first = threaded.add("a")
    assert threaded.connection.reached.wait(60)
    second = threaded.add("b")
    assert second == first + 1
    waiting, got = in_thread(lambda: threaded.writer.wait_committed(second))
    threaded.connection.gate.set()
    waiting.join(60)
    assert got == [None]
    assert threaded.ids() == ["a", "b"]
    assert threaded.writer.health().commits == 2


def test_durable_jobs_that_wait_at_the_same_time_share_a_commit(threaded: Bench) -> None:
    threaded.connection.gate.clear()
    threaded.add("first")
    assert threaded.connection.reached.wait(60)
    while threaded.clock.endless.acquire(blocking=False):
        pass

    def durable(number: int) -> Callable[[], object]:
        return lambda: threaded.writer.wait_committed(threaded.add(f"job-{number}"))

    threads = [in_thread(durable(number)) for number in range(8)]
    for _ in threads:
        assert threaded.clock.endless.acquire(timeout=60)
    threaded.connection.gate.set()
    for thread, got in threads:
        thread.join(60)
        assert got == [None]
    assert len(threaded.ids()) == 9
    assert threaded.writer.health().commits == 2


def test_callbacks_after_a_commit_run_without_a_lock(threaded: Bench) -> None:
    reported = threading.Event()

    def tell() -> None:
        threaded.add("from within")  # takes a shard's lock
        reported.set()

    ticket = threaded.writer.on_committed(threaded.add("a"), tell)
    assert ticket is not None
    assert reported.wait(60)
    assert ticket.error is None
    assert threaded.writer.on_committed(1, tell) is None


def test_a_callback_after_a_commit_may_close_the_writer(threaded: Bench) -> None:
    ended = threading.Event()

    def close() -> None:
        threaded.writer.close()
        ended.set()

    threaded.connection.gate.clear()
    assert threaded.writer.on_committed(threaded.add("a"), close) is not None
    threaded.connection.gate.set()
    assert ended.wait(60)
    assert threaded.ids() == ["a"]


def test_a_callback_that_raises_does_not_stop_the_others(
    bench: Bench, caplog: pytest.LogCaptureFixture
) -> None:
    reported: list[str] = []

    def broken() -> None:
        raise RuntimeError("the loop is closed")

    cut = bench.add("a")
    bench.writer.on_committed(cut, broken)
    bench.writer.on_committed(cut, lambda: reported.append("second"))
    assert bench.writer.step()
    assert reported == ["second"]
    assert "the loop is closed" in caplog.text


def test_a_failed_commit_raises_in_every_waiting_thread(threaded: Bench) -> None:
    threaded.connection.gate.clear()
    threaded.connection.fault = BUSY
    cut = threaded.add("a")
    assert threaded.connection.reached.wait(60)
    threads = [in_thread(lambda: threaded.writer.wait_committed(cut, "a")) for _ in range(3)]
    threaded.connection.gate.set()
    for thread, got in threads:
        thread.join(60)
        assert isinstance(got[0], StorageError)
        assert got[0].accepted
    threaded.connection.fault = None
    threaded.writer.flush()
    assert threaded.ids() == ["a"]


def test_the_thread_retries_at_growing_intervals(threaded: Bench) -> None:
    tries = threading.Semaphore(0)

    class Counted(sqlite3.OperationalError):
        def __str__(self) -> str:
            tries.release()
            return "database is locked"

    threaded.connection.fault = Counted()
    threaded.add("a")
    while len([ms for ms in threaded.clock.slept if ms is not None and ms >= 100]) < 12:
        assert tries.acquire(timeout=60)
    waits = [ms for ms in threaded.clock.slept if ms is not None and ms >= 100]
    assert waits[:10] == [100, 200, 400, 800, 1600, 3200, 6400, 12800, 25600, 30000]
    assert set(waits[10:]) == {30000}


def test_flush_raises_after_its_timeout(threaded: Bench) -> None:
    threaded.connection.gate.clear()
    threaded.add("a")
    assert threaded.connection.reached.wait(60)
    with pytest.raises(WaitTimeoutError, match=r"not everything was on disk after 0\.5 s"):
        threaded.writer.flush(500)
    threaded.connection.gate.set()
    threaded.writer.flush()
    assert threaded.ids() == ["a"]


# -- changes wait for a writer that is far behind --------------------------------------------------


def stuck(bench: Bench) -> None:
    """Blocks a commit, and advances the clock beyond `max_lag`."""
    bench.connection.gate.clear()
    bench.add("stuck")
    assert bench.connection.reached.wait(60)
    while bench.clock.endless.acquire(blocking=False):
        pass
    bench.clock.now += 0.101


def push(bench: Bench) -> Callable[[], object]:
    def marking() -> None:
        bench.add("a")
        bench.writer.wait_for_writer()

    return marking


def test_new_changes_wait_while_one_is_older_than_max_lag(threaded: Bench) -> None:
    stuck(threaded)
    thread, got = in_thread(push(threaded))
    assert threaded.clock.endless.acquire(timeout=60)  # The thread is blocked.
    assert got == []
    threaded.connection.gate.set()
    thread.join(60)
    assert got == [None]


def test_new_changes_do_not_wait_while_all_are_younger_than_max_lag(threaded: Bench) -> None:
    stuck(threaded)
    threaded.clock.now -= 0.02
    push(threaded)()


def test_new_changes_wait_while_too_many_rows_are_unwritten(threaded: Bench) -> None:
    stuck(threaded)
    threaded.clock.now -= 0.1
    threaded.add_many(int(threaded.writer._coordinator.row_limit) + 1)
    thread, got = in_thread(push(threaded))
    assert threaded.clock.endless.acquire(timeout=60)
    assert got == []
    threaded.connection.gate.set()
    thread.join(60)
    assert got == [None]


def test_threads_of_workers_do_not_wait_for_the_writer(threaded: Bench) -> None:
    stuck(threaded)
    thread, got = in_thread(push(threaded), "worker-1")
    thread.join(60)
    assert got == [None]


def test_a_thread_with_a_running_event_loop_does_not_wait_for_the_writer(threaded: Bench) -> None:
    stuck(threaded)

    async def main() -> None:
        push(threaded)()

    thread, got = in_thread(lambda: asyncio.run(main()))
    thread.join(60)
    assert got == [None]


def test_waiting_changes_continue_when_writing_fails(threaded: Bench) -> None:
    threaded.connection.fault = BUSY
    stuck(threaded)
    thread, got = in_thread(push(threaded))
    assert threaded.clock.endless.acquire(timeout=60)
    threaded.connection.gate.set()
    thread.join(60)
    assert got == [None]
    push(threaded)()  # While the disk fails, changes do not wait for the writer.


def test_waiting_changes_continue_at_close(threaded: Bench) -> None:
    stuck(threaded)
    thread, got = in_thread(push(threaded))
    assert threaded.clock.endless.acquire(timeout=60)
    closing, _ = in_thread(threaded.writer.close)
    thread.join(60)
    assert got == [None]
    threaded.connection.gate.set()
    closing.join(60)
    assert threaded.ids() == ["a", "stuck"]


@pytest.fixture
def ten_rows_are_many(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bunqueue_py.core.writer.MAX_UNWRITTEN", 10)


@pytest.mark.usefixtures("ten_rows_are_many")
def test_a_working_disk_refuses_no_job_even_with_very_many_unwritten_rows(
    make: Callable[..., Bench],
) -> None:
    bench = make(threaded=True)
    stuck(bench)
    bench.clock.now -= 0.1
    bench.add_many(10)
    bench.writer.wait_for_writer()
    bench.writer.refuse_durable()
    bench.writer.refuse_unless(is_journaled=False)


@pytest.mark.usefixtures("ten_rows_are_many")
@pytest.mark.parametrize("rows", [5, 10])
def test_threads_of_workers_wait_with_very_many_unwritten_rows(
    make: Callable[..., Bench], rows: int
) -> None:
    bench = make(threaded=True)
    stuck(bench)
    bench.add_many(rows)

    thread, got = in_thread(bench.writer.wait_for_writer, "aio-1", slot=object())
    if rows == 10:
        assert bench.clock.endless.acquire(timeout=60)  # The thread is blocked.
        assert got == []
        bench.connection.gate.set()
    thread.join(60)
    assert got == [None]


@pytest.mark.usefixtures("ten_rows_are_many")
def test_a_thread_of_the_application_waits_whatever_its_name(make: Callable[..., Bench]) -> None:
    bench = make(threaded=True)
    stuck(bench)
    bench.add_many(10)
    thread = threading.Thread(target=bench.writer.wait_for_writer, name="bunqueue-x")
    thread.start()
    assert bench.clock.endless.acquire(timeout=60)  # The thread is blocked.
    bench.connection.gate.set()
    thread.join(60)


def test_marks_being_written_do_not_shorten_the_interval(bench: Bench) -> None:
    writer = bench.writer
    writer._threaded, writer._coordinator.row_limit = True, 1e9
    writer._merged = Marks(
        dict.fromkeys(map(str, range(commit_coordinator.COMMIT_ROWS))), {}, {}, {}
    )
    bench.add("a")
    writer.wait_for_writer()
    assert writer._coordinator.next_action(bench.clock.now) == (WRITE, pytest.approx(0.01))
    bench.add_many(commit_coordinator.COMMIT_ROWS)
    bench.clock.now += 0.001  # The writer checks its backlog once per millisecond.
    writer.wait_for_writer()
    assert writer._coordinator.next_action(bench.clock.now) == (WRITE, 0.0)


# -- the log and the space -------------------------------------------------------------------------


def wal_bytes(bench: Bench) -> int:
    return os.path.getsize(f"{bench.path}-wal")


@pytest.fixture
def small_bounds(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(commits, "CHECKPOINT_BYTES", 64 * 1024)
    monkeypatch.setattr(commits, "LOG_BOUND_BYTES", 512 * 1024)
    monkeypatch.setattr(commits, "FREE_BOUND_BYTES", 64 * 1024)
    monkeypatch.setattr(commits, "READER_WAIT_MS", 1)
    monkeypatch.setattr(commits, "RETRY_MS", 1)


def write_much(bench: Bench, rounds: int, content: bytes = b"x") -> None:
    for number in range(rounds):
        bench.add(*(f"{number}-{i}" for i in range(50)), data=1000 * content)
        assert bench.writer.step()
        bench.writer._maintain(bench.writer._upkeep.after_commit)


@pytest.mark.usefixtures("small_bounds")
def test_the_write_ahead_log_does_not_grow_without_readers(bench: Bench) -> None:
    write_much(bench, 40)  # two MiB
    assert wal_bytes(bench) < 300_000
    assert bench.writer.health().log_bytes < 300_000


@pytest.mark.usefixtures("small_bounds")
def test_the_thread_makes_checkpoints_between_commits(threaded: Bench) -> None:
    for number in range(40):
        threaded.add(*(f"{number}-{i}" for i in range(50)), data=bytes(1000))
        threaded.writer.flush()
        # Set the clock back, so that the checkpoint of an idle writer never runs.
        threaded.clock.now -= 10
    assert wal_bytes(threaded) < 300_000


@pytest.mark.usefixtures("small_bounds")
def test_a_log_that_grows_because_of_a_long_read_is_reported(
    bench: Bench, caplog: pytest.LogCaptureFixture
) -> None:
    write_much(bench, 1)
    for content in (b"x", b"z"):  # A second long read must be reported too.
        caplog.clear()
        reader = sqlite3.connect(bench.path)
        reader.execute("BEGIN")
        reader.execute("SELECT COUNT(*) FROM jobs").fetchone()
        write_much(bench, 30, content)
        assert bench.writer.health().log_bytes > commits.LOG_BOUND_BYTES
        # The warning repeats each time the log doubles in size.
        assert caplog.text.count("the write-ahead log has grown") in (2, 3)
        reader.close()
        write_much(bench, 10, b"y")
        assert wal_bytes(bench) <= commits.LOG_BOUND_BYTES
        bench.writer._upkeep.tidy()
        assert wal_bytes(bench) == 0


@pytest.mark.usefixtures("small_bounds")
def test_a_reader_blocks_the_writer_only_briefly(bench: Bench) -> None:
    reader = sqlite3.connect(bench.path)
    reader.execute("BEGIN")
    reader.execute("SELECT COUNT(*) FROM jobs").fetchone()
    write_much(bench, 15)
    reader.close()
    pragmas = [text for text in bench.connection.executed if text.startswith("PRAGMA")]
    cut_off = pragmas.index("PRAGMA wal_checkpoint")
    while pragmas[cut_off - 1] != "PRAGMA busy_timeout=0":
        cut_off = pragmas.index("PRAGMA wal_checkpoint", cut_off + 1)
    assert pragmas[cut_off + 1] == "PRAGMA busy_timeout=5000"


@pytest.mark.usefixtures("small_bounds")
@pytest.mark.slow
def test_the_writer_waits_longer_for_readers_if_the_log_is_long(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(commits, "MAX_READER_WAIT_FACTOR", 10)
    write_much(bench, 1)
    reader = sqlite3.connect(bench.path)
    reader.execute("BEGIN")
    reader.execute("SELECT COUNT(*) FROM jobs").fetchone()
    bench.connection.executed.clear()
    write_much(bench, 130)
    patience: list[int] = []
    looking = False
    for text in bench.connection.executed:
        if text.startswith("PRAGMA busy_timeout="):
            looking = text.endswith("=0")
            patience += [0] * looking
        elif looking and text.startswith("PRAGMA wal_checkpoint"):
            patience[-1] += 1
    assert patience[0] == 1
    assert patience == sorted(patience)
    assert patience[-1] == 10
    assert len(patience) < 30, "longer waits must also be less frequent"
    reader.close()


@pytest.mark.usefixtures("small_bounds")
def test_overlapping_readers_do_not_prevent_a_checkpoint_forever(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    # There is always a reader, because each one starts before the previous one ends.
    monkeypatch.setattr(commits, "READER_WAIT_MS", 1000)

    def reader() -> sqlite3.Connection:
        connection = sqlite3.connect(bench.path, check_same_thread=False)
        connection.execute("BEGIN")
        connection.execute("SELECT COUNT(*) FROM jobs").fetchone()
        return connection

    readers = [reader()]
    looks: list[int] = []

    class Relief:
        def wait(self, seconds: float) -> None:
            looks.append(len(readers))
            if len(looks) % 3 == 0:
                readers.pop().close()
                readers.append(reader())

    monkeypatch.setattr(commits, "_never_set", Relief())
    write_much(bench, 11)
    assert looks
    assert len(looks) <= 6, "the writer waited for more than two readers"
    assert wal_bytes(bench) < commits.LOG_BOUND_BYTES
    readers.pop().close()


@pytest.mark.usefixtures("small_bounds")
@pytest.mark.slow
def test_unused_space_in_the_file_is_freed_when_idle(bench: Bench) -> None:
    committer = bench.writer._upkeep
    write_much(bench, 100)
    committer.tidy()
    before = os.path.getsize(bench.path)
    for number in range(100):
        for i in range(50):
            bench.remove(f"{number}-{i}")
    bench.writer.step()
    while committer.tidy():
        pass
    committer.tidy()
    assert os.path.getsize(bench.path) < 200_000 < 5_000_000 < before


def unused_pages(bench: Bench) -> int:
    return bench.look("PRAGMA freelist_count")[0][0]


def leave_unused_space(bench: Bench) -> None:
    script = "CREATE TABLE junk AS SELECT zeroblob(8000000); DROP TABLE junk"
    bench.connection.executescript(f"{script}; PRAGMA wal_checkpoint(TRUNCATE)")


@pytest.mark.usefixtures("small_bounds")
@pytest.mark.parametrize("by_caller", [False, True])
def test_a_file_that_is_never_idle_shrinks_in_small_steps(
    bench: Bench, monkeypatch: pytest.MonkeyPatch, by_caller: bool
) -> None:
    leave_unused_space(bench)
    unused = []

    def add_while_the_writer_sleeps(clock: Any, seconds: float | None) -> None:
        unused.append(unused_pages(bench))
        bench.add(f"job-{len(unused)}")
        bench.clock.now += 0.3
        if by_caller:
            assert bench.writer.step(by_caller=True)
        if len(unused) == 12:
            bench.writer._coordinator.close()

    monkeypatch.setattr(bench.writer._coordinator, "sleep", add_while_the_writer_sleeps)
    bench.writer._run()
    assert os.path.getsize(bench.path) < 200_000
    assert max(unused[i] - unused[i + 1] for i in range(11)) < 300
    assert len(bench.ids()) == 12


@pytest.mark.usefixtures("small_bounds")
@pytest.mark.parametrize("task", [Committer.tidy, Committer.shrink])
def test_freeing_much_space_can_stop_after_a_few_pages(
    bench: Bench, monkeypatch: pytest.MonkeyPatch, task: Any
) -> None:
    leave_unused_space(bench)
    before = unused_pages(bench)
    monkeypatch.setattr(commits, "_VACUUM_SEARCH", 10 * before)
    task(bench.writer._upkeep, iter([True, False]).__next__)
    assert before - unused_pages(bench) == 20


@pytest.mark.usefixtures("small_bounds")
def test_an_idle_writer_stops_freeing_space_for_a_new_job(bench: Bench, monkeypatch) -> None:
    leave_unused_space(bench)
    monkeypatch.setattr(commits, "_VACUUM_SEARCH", 10 * unused_pages(bench))
    bench.add("first")
    bench.writer.step()
    bench.writer._shrink_at = float("inf")
    bench.clock.now += 60
    vacuums = []

    def add_during_the_third_vacuum(text: str) -> None:
        vacuums.append(text)
        if len(vacuums) == 3:
            bench.add("second")
            bench.writer._coordinator.close()

    monkeypatch.setattr(bench.connection, "executescript", add_during_the_third_vacuum)
    bench.writer._run()
    assert (len(vacuums), bench.ids()) == (3, ["first", "second"])


@pytest.mark.usefixtures("small_bounds")
def test_shrinking_does_not_commit_an_interrupted_transaction(bench: Bench) -> None:
    leave_unused_space(bench)
    bench.add("a")
    bench.writer.step()
    bench.connection.executescript("BEGIN; DELETE FROM jobs")
    bench.writer._upkeep.shrink()
    assert bench.ids() == ["a"]


@pytest.mark.usefixtures("small_bounds")
def test_shrinking_pauses_while_a_reader_keeps_the_log_long(bench: Bench) -> None:
    leave_unused_space(bench)
    reader = sqlite3.connect(bench.path, isolation_level=None)
    reader.execute("BEGIN")
    reader.execute("SELECT * FROM jobs").fetchall()
    write_much(bench, 10)
    before = wal_bytes(bench)
    bench.writer._upkeep.shrink()
    reader.close()
    assert wal_bytes(bench) == before


def test_a_failed_checkpoint_does_not_affect_commits(
    threaded: Bench, caplog: pytest.LogCaptureFixture
) -> None:
    threaded.connection.at, threaded.connection.fault = "PRAGMA wal_checkpoint", IOERR
    assert threaded.clock.endless.acquire(timeout=60)
    threaded.add("a")
    assert threaded.clock.endless.acquire(timeout=60)
    assert threaded.ids() == ["a"]
    assert threaded.writer.health().error is None
    assert "tidy" in caplog.text
    assert "tidy" in threaded.writer.problems()[0]
    threaded.connection.fault = None
