"""The journal: what survives a kill, and what happens if the journal is full, missing or bad."""

from __future__ import annotations

import asyncio
import errno
import json
import mmap
import random  # noqa: TID251 - seeded
import shutil
import sqlite3
import threading
from contextlib import closing, suppress
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    Deduplication,
    JobSpec,
    ManagerConfig,
    Queue,
    QueueManager,
    StorageCorruptError,
    StorageError,
    Worker,
)
from bunqueue_py.core import commit_coordinator, writer
from bunqueue_py.core.memory.ops.locking import journal_changes
from bunqueue_py.core.memory.persistence.marks import mark
from bunqueue_py.core.model.job_record import ACTIVE, COMPLETED, PENDING
from bunqueue_py.sqlite import journal, recovery, unflushed
from bunqueue_py.sqlite.journal_records import packed, records_in
from tests.support.faulty_disk import Disk, on_disk
from tests.support.forks import WITHOUT_HOOKS, run
from tests.support.internals import memory_engine
from tests.support.journal import copy_as_killed, journal_of, never_committing, rows_after_kill
from tests.support.waiting import TIMEOUT, until
from tests.threads.interruption import PACKAGE, Trap

JOBS = 12


@pytest.fixture
def disk(monkeypatch: pytest.MonkeyPatch) -> Disk:
    return Disk(monkeypatch)


@pytest.fixture
def small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(journal, "HALF", 4096)


@pytest.fixture
def killed(path: Path, small: None) -> Path:
    """A file whose jobs, with the data 0 to `JOBS - 1`, are only in its journal."""
    with never_committing(path) as manager:
        for number in range(JOBS):
            manager.push("q", number)
        assert on_disk(path) == {}
        return copy_as_killed(path, path.with_name("killed.db"))


def data_in(path: Path) -> list[Any]:
    with QueueManager(path) as manager:
        return [job.data for job in manager.iter_jobs("q", ["waiting"])]


def stale_files(path: Path) -> list[Path]:
    return sorted(path.parent.glob("*.stale*"))


def journal_problems(manager: QueueManager) -> str:
    return "\n".join(text for text in manager.health().problems if "the journal" in text)


def position_row(path: Path) -> list[int]:
    with closing(sqlite3.connect(path)) as connection:
        (body,) = connection.execute("SELECT body FROM rest WHERE kind = 'journal'").fetchone()
    return list(json.loads(body))


def salt_of(path: Path) -> int:
    return position_row(path)[2]


def bodies_in(path: Path) -> list[bytes]:
    return [record.body for record in records_in(journal_of(path).read_bytes(), salt_of(path), 0)]


def refuse_mapping(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(mmap, "mmap", refuse)


# -- what survives ---------------------------------------------------------------------------------


def test_the_next_opening_applies_the_journal_once_and_a_close_deletes_it(killed: Path) -> None:
    assert data_in(killed) == list(range(JOBS))
    assert not journal_of(killed).exists()
    assert data_in(killed) == list(range(JOBS))
    assert stale_files(killed) == []


def test_a_manager_without_threads_applies_the_journal_and_keeps_none(killed: Path) -> None:
    with QueueManager(killed, background=False) as manager:
        assert manager.counts("q").waiting == JOBS
        assert not journal_of(killed).exists()


@pytest.mark.parametrize("seed", range(3))
def test_random_calls_survive_while_the_halves_are_reused(
    path: Path, small: None, seed: int
) -> None:
    rng = random.Random(seed)
    with never_committing(path) as manager:
        expected: set[str] = set()
        for _ in range(50):
            queue = rng.choice("abc")
            if rng.random() < 0.7:
                expected.add(manager.push(queue, "x" * rng.choice([1, 300, 5000])).id)
            elif expected:
                expected.remove(job_id := rng.choice(sorted(expected)))
                manager.remove(job_id)
            assert {row[0] for row in rows_after_kill(path)["jobs"]} == expected


@pytest.mark.parametrize("result", [None, "", "short", "long" * 2000], ids=lambda r: str(r)[:5])
@pytest.mark.parametrize(
    "options",
    [
        {},
        {"data": "long" * 2000},
        {"data": "\0\n", "name": "\u00e9", "custom_id": '\u00e9"', "priority": 7},
        {"deduplication": Deduplication("key"), "tags": ("tag",), "timeout": 60},
    ],
    ids=["plain", "long payload", "odd text", "options"],
)
def test_the_record_of_one_job_gives_the_row_that_a_commit_writes(
    path: Path, options: dict[str, Any], result: str | None
) -> None:
    with never_committing(path) as manager:

        def assert_logged(*, in_binary: bool) -> None:
            assert bodies_in(path)[-1].startswith(b"\0") == in_binary
            after_kill = rows_after_kill(path)
            manager.flush()
            assert after_kill == rows_after_kill(path)

        manager.push("q", **options)
        # A long payload or result needs a second row, so its record is not in the binary format.
        assert_logged(in_binary=len(options.get("data", "")) < 4096)
        job = manager.pull("q")
        assert_logged(in_binary=True)
        manager.ack(job, result)
        assert_logged(in_binary=len(result or "") < 4096)


@pytest.mark.parametrize("is_committed", [False, True])
def test_a_later_record_of_a_completed_job_keeps_its_result(path: Path, is_committed: bool) -> None:
    with never_committing(path) as manager:
        job = manager.push("q")
        manager.ack(manager.pull("q"), "kept")
        if is_committed:
            manager.flush()
        record = memory_engine(manager).state.index[job.id]
        with record.queue.shard.lock:
            mark(record.queue, record)
        assert journal_changes(memory_engine(manager).state)
        assert bodies_in(path)[-1].startswith(b"\0")
        copy = copy_as_killed(path, path.with_name("killed.db"))
    for file in (path, copy):
        with QueueManager(file) as manager:
            assert manager.get_result(job.id) == "kept"


def test_the_reports_of_a_worker_survive(path: Path) -> None:
    with never_committing(path) as manager:
        queue = Queue("q", manager)
        queue.add_bulk([("job", number) for number in range(20)])
        with Worker(queue, lambda job: job.data):
            queue.wait_until_empty(30)
        assert on_disk(path) == {}
        copy = copy_as_killed(path, path.with_name("killed.db"))
    with QueueManager(copy) as manager:
        assert manager.counts("q").completed == 20


@pytest.mark.parametrize("call", ["obliterate", "clean", "remove", "retry"])
def test_a_change_of_a_job_that_is_only_in_the_file_survives(path: Path, call: str) -> None:
    config = ManagerConfig(keep_completed=None, max_completed_bytes=1)
    with never_committing(path, config=config) as manager:
        job = manager.push("q")
        manager.ack(manager.pull("q"))
    with never_committing(path, config=config) as manager:
        queue = Queue("q", manager)
        until(lambda: queue.counts().completed == 0, "the job has left memory")
        before = rows_after_kill(path)
        if call == "obliterate":
            queue.obliterate()
        elif call == "clean":
            queue.clean(0, state="completed")
        else:
            getattr(queue, call)(job.id)
        after_kill = rows_after_kill(path)
        manager.flush()
        assert before["jobs"] != after_kill["jobs"] == rows_after_kill(path)["jobs"]


def test_a_record_includes_the_changes_of_a_commit_that_is_still_running(
    path: Path, disk: Disk
) -> None:
    with never_committing(path) as manager:
        disk.gate.clear()
        durable = threading.Thread(target=lambda: manager.push("q", 0, durable=True))
        durable.start()
        assert disk.reached.wait(30)
        manager.push("q", 1)
        copy = copy_as_killed(path, path.with_name("killed.db"))
        disk.gate.set()
        durable.join()
        # This commit writes job 1, which is already in the journal. The next record must still
        # follow on from the journal position that the commit stores in the database.
        memory_engine(manager).state.writer.step_and_maintain()
        manager.push("q", 2)
        assert len(rows_after_kill(path)["jobs"]) == 3
    assert data_in(copy) == [0, 1]


def test_a_batch_that_is_too_large_waits_for_its_commit(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(journal, "MAX_ROWS", 10)
    with never_committing(path) as manager:
        Queue("q", manager).add_bulk([("job", number) for number in range(11)])
        assert len(on_disk(path)) == 11
        manager.push("q")
        assert len(on_disk(path)) == 11


@pytest.mark.slow
@pytest.mark.parametrize("call", ["add", "pull", "ack", "remove", "durable add", "durable ack"])
def test_ctrl_c_at_any_line_loses_no_later_call(
    path: Path, small: None, call: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    # If the ownership check is due, the writer thread commits for a durable add. The call then has
    # fewer lines, which would end the loop early.
    monkeypatch.setattr(writer, "_GUARD_EVERY", 3600.0)
    files = (
        "sqlite/journal",
        "core/writer",
        "core/memory/ops/locking",
        "core/commit_coordinator",
        "core/memory/shard/dirty",
        "core/memory/persistence/journaling",
        "core/memory/persistence/opening_and_closing",
    )
    swept = tuple(str(Path(PACKAGE, name)) for name in files)
    with never_committing(path) as manager:
        for line in count(1):
            victim = manager.push("q", durable=call == "durable ack")
            pulled = manager.pull("q") if call.endswith("ack") else None
            with Trap(line, KeyboardInterrupt, swept) as trap, suppress(KeyboardInterrupt):
                if call == "remove":
                    manager.remove(victim)
                elif call == "pull":
                    manager.pull("q")
                elif pulled is not None:
                    manager.ack(pulled, "result")
                else:
                    manager.push("q", durable=call == "durable add")
            manager.push("other")
            manager.drain("q")
            after_kill = rows_after_kill(path)
            manager.flush()
            assert after_kill == rows_after_kill(path), trap.hit
            if trap.hit is None:
                break
    assert line > 20


# -- the ack of a durable job ----------------------------------------------------------------------


def states_in(path: Path) -> list[int]:
    """The states of the jobs that the next opening would load, oldest job first."""
    return [row[3] for row in sorted(rows_after_kill(path)["jobs"], key=lambda row: row[2])]


@pytest.mark.slow
def test_no_crash_puts_a_claim_over_the_ack_of_a_durable_job(path: Path, disk: Disk) -> None:
    journals: list[bytes] = []
    crashes: list[tuple[Path, int]] = []
    statements: list[str] = []

    def crash() -> None:
        journals.append(journal_of(path).read_bytes().rstrip(b"\0"))
        copy = copy_as_killed(path, path.with_name(f"crash{len(crashes)}.db"))
        crashes.append((copy, len(journals)))

    def execute_between_crashes(text: str, *parameters: Any) -> Any:
        statements.append(text)
        crash()
        cursor = execute(text, *parameters)
        crash()
        return cursor

    with never_committing(path) as manager:
        Queue("q", manager).add_bulk([JobSpec("job", durable=True)] * 2)
        crash()
        execute = disk.connection.execute
        disk.connection.execute = execute_between_crashes
        for _ in range(2):
            manager.ack(manager.pull("q"), "result")
        del disk.connection.execute

    assert len(statements) == 2
    assert [states_in(copy) for copy, _ in crashes] == [
        [PENDING, PENDING],
        [ACTIVE, PENDING],
        [COMPLETED, PENDING],
        [COMPLETED, ACTIVE],
        [COMPLETED, COMPLETED],
    ]
    # After a power cut, the database is the same as after a kill, but the journal may be older or
    # torn. No such journal may undo a completion.
    for copy, written in crashes:
        completed = states_in(copy).count(COMPLETED)
        for content in journals[:written]:
            for kept in (content, content[:-1]):
                journal_of(copy).write_bytes(kept.ljust(len(content) + 100, b"\0"))
                with closing(sqlite3.connect(copy)) as connection:
                    recovery.replay(connection, str(copy), 1)
                    states = [state for (state,) in connection.execute("SELECT state FROM jobs")]
                    connection.rollback()
                assert states.count(COMPLETED) == completed


def test_a_durable_ack_is_not_stored_without_the_position(
    path: Path, disk: Disk, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Delay the writer's retry until `flush`. The retry opens a new connection, which lacks the
    # temporary trigger, and could store the ack before the test sees the error.
    monkeypatch.setattr(commit_coordinator, "FIRST_DISK_RETRY", 3600)
    monkeypatch.setattr(commit_coordinator, "MAX_DISK_RETRY", 3600)
    with never_committing(path) as manager:
        job = manager.push("q", durable=True)
        pulled = manager.pull("q")
        failing = disk.connection
        failing.execute(
            "CREATE TEMP TRIGGER fault BEFORE INSERT ON rest BEGIN SELECT RAISE(ABORT, 'no'); END"
        )
        with pytest.raises(StorageError, match="is not on disk"):
            manager.ack(pulled)
        assert on_disk(path) == {job.id: PENDING}
        # The writer retries on a new connection. It must create the temporary view `jobs_and_rest`
        # again there, since it writes the ack and the journal's position through that view.
        manager.flush(timeout=TIMEOUT)
        assert disk.connection is not failing
        assert states_in(path) == [COMPLETED]
    with closing(sqlite3.connect(path)) as connection:
        kinds = {kind for (kind,) in connection.execute("SELECT type FROM sqlite_schema")}
    assert kinds == {"table", "index"}


# -- a journal that is full or missing -------------------------------------------------------------


def test_health_says_when_the_disk_fails_and_the_journal_is_full(
    path: Path, disk: Disk, small: None
) -> None:
    with never_committing(path) as manager:
        disk.fail()
        manager.push("q")
        with pytest.raises(StorageError):
            manager.flush()
        manager.push("q")
        assert journal_changes(memory_engine(manager).state)
        assert journal_problems(manager) == ""
        assert len(rows_after_kill(path)["jobs"]) == 2

        with pytest.raises(StorageError, match="only in memory"):
            for _ in range(60):
                manager.push("q")
        assert not journal_changes(memory_engine(manager).state)
        assert "is full and writing fails" in journal_problems(manager)

        disk.mend()
        manager.flush()
        manager.push("q")
        assert journal_problems(manager) == ""
        assert len(rows_after_kill(path)["jobs"]) == manager.counts().total


@pytest.mark.parametrize(("jobs", "fate"), [(3, "They are in its journal"), (99, "are lost")])
def test_a_close_that_cannot_commit_says_what_the_journal_keeps(
    path: Path, disk: Disk, small: None, jobs: int, fate: str
) -> None:
    manager = never_committing(path)
    disk.fail()
    accepted = []
    with suppress(StorageError):
        for number in range(jobs):
            manager.push("q", number)
            accepted.append(number)
        manager.pull("q")
    with pytest.raises(StorageError, match=fate):
        manager.close()
    disk.mend()
    assert sorted(data_in(path)) == accepted  # The order is not fixed once a job was requeued.
    assert len(accepted) == 3 if jobs == 3 else 3 < len(accepted) < jobs


def test_without_a_journal_calls_wait_for_their_commit_until_it_can_be_created(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(writer, "_GUARD_EVERY", 0)
    with pytest.MonkeyPatch.context() as full_disk:
        refuse_mapping(full_disk)
        with never_committing(path) as manager:

            async def add_on_the_loop() -> str:
                return manager.push("q").id

            assert list(on_disk(path)) == []
            assert [asyncio.run(add_on_the_loop())] == list(on_disk(path))
            assert "cannot be created" in journal_problems(manager)
            assert "No space left" in journal_problems(manager)
            assert not journal_of(path).exists()

            full_disk.undo()
            manager.push("q")
            manager.push("q")
            assert journal_problems(manager) == ""
            assert (len(on_disk(path)), len(rows_after_kill(path)["jobs"])) == (2, 3)


@pytest.mark.parametrize("outcome", ["returns", "raises"])
def test_async_calls_and_workers_wait_for_the_disk_off_the_loop(
    path: Path, monkeypatch: pytest.MonkeyPatch, outcome: str
) -> None:
    refuse_mapping(monkeypatch)
    waits_on_the_loop = []
    commit_changes = writer.Writer.commit_changes

    def watched(self: writer.Writer) -> bool:
        waits_on_the_loop.append(threading.current_thread() is threading.main_thread())
        return commit_changes(self)

    monkeypatch.setattr(writer.Writer, "commit_changes", watched)

    async def handler(job: Any) -> None:
        assert job.id in on_disk(path)
        if outcome == "raises":
            raise ValueError("no")

    async def main(queue: Queue) -> None:
        async with Worker(queue, handler):
            for _ in range(3):
                await queue.aio.add("job", attempts=1)
            await asyncio.to_thread(queue.wait_until_empty, 30)

    with never_committing(path) as manager:
        asyncio.run(main(Queue("q", manager)))
        assert manager.counts("q").completed == (3 if outcome == "returns" else 0)
    assert set(waits_on_the_loop) == {False}


@pytest.mark.posix
def test_a_deleted_journal_is_reported_and_created_again(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(writer, "_GUARD_EVERY", 0)
    with never_committing(path) as manager:
        manager.push("q")
        journal_of(path).unlink()
        assert "was deleted" in journal_problems(manager)
        manager.flush()
        until(lambda: not journal_problems(manager), "a new journal")
        for jobs in (2, 3):
            manager.push("q")
            assert len(rows_after_kill(path)["jobs"]) == jobs
        assert len(on_disk(path)) < 3


@pytest.mark.slow
@pytest.mark.posix
def test_a_journal_for_which_the_system_has_no_room_is_removed(tmp_path: Path) -> None:
    code = """
    import os, resource
    from bunqueue_py import *
    resource.setrlimit(resource.RLIMIT_FSIZE, (1_000_000, 1_000_000))
    manager = QueueManager(SqliteStorage("jobs.db", flush_interval=3600, max_lag=36_000))
    manager.push("q", "kept")
    print(os.path.exists("jobs.db.recent"), *manager.health().problems, sep="\\n", flush=True)
    os._exit(0)
    """
    exists, problem = run(tmp_path, code)
    assert exists == "False"
    assert "cannot be created, so each call waits for its commit" in problem
    assert data_in(tmp_path / "jobs.db") == ["kept"]


@pytest.mark.slow
@pytest.mark.posix
@pytest.mark.parametrize("hooks", [True, False])
def test_a_forked_child_neither_writes_to_the_journal_nor_deletes_it(
    tmp_path: Path, hooks: bool
) -> None:
    prelude = WITHOUT_HOOKS.replace("os.register_at_fork =", "_ =") if hooks else WITHOUT_HOOKS
    code = """
    manager = QueueManager(SqliteStorage("jobs.db", flush_interval=3600, max_lag=36_000))
    manager.push("q", "before")
    in_child(lambda: manager.push("q", "child"))
    in_child(lambda: manager._engine.push("q", "child", "job", {}))
    in_child(lambda: manager._engine.set_paused("q", True))
    in_child(manager.close)
    print(b"child" in open("jobs.db.recent", "rb").read(), flush=True)
    manager.push("q", "after")
    os._exit(0)
    """
    *refused, _, written = run(tmp_path, prelude, code)
    assert (refused, written) == (["ForkedManagerError"] * 3, "False")
    assert data_in(tmp_path / "jobs.db") == ["before", "after"]


# -- bad journals ----------------------------------------------------------------------------------


def test_a_file_opens_without_its_journal(killed: Path) -> None:
    journal_of(killed).unlink()
    assert data_in(killed) == []


@pytest.mark.parametrize("kind", ["random", "foreign", "folder", "older release"])
def test_a_journal_that_does_not_belong_to_the_database_is_set_aside(
    killed: Path, path: Path, kind: str, caplog: pytest.LogCaptureFixture
) -> None:
    file = journal_of(killed)
    if kind == "random":
        file.write_bytes(random.Random(1).randbytes(9000))
    elif kind == "foreign":
        with never_committing(path) as manager:
            manager.push("q")
            shutil.copy(journal_of(path), file)
    elif kind == "folder":
        file.unlink()
        file.mkdir()
    else:
        with closing(sqlite3.connect(killed)) as connection, connection:
            connection.execute("UPDATE meta SET value = value + 1 WHERE key = 'openings'")
    assert data_in(killed) == []
    assert stale_files(killed) == [Path(f"{file}.stale")]
    assert "it is not applied" in caplog.text


def test_the_journal_is_not_applied_to_an_earlier_copy_of_the_database(path: Path) -> None:
    copy = path.with_name("copy.db")
    with never_committing(path) as manager:
        manager.push("q", 0)
        manager.backup(copy)
        manager.push("q", 1)
        manager.flush()
        manager.push("q", 2)
        shutil.copy(journal_of(path), journal_of(copy))
    assert data_in(copy) == [0]
    assert len(stale_files(copy)) == 1


def test_a_release_without_binary_records_refuses_the_journal(killed: Path) -> None:
    # Do what a release that cannot read binary records does: it takes the first number of the
    # journal's position row for a schema version, and passes it to `check_version`.
    with pytest.raises(StorageError, match="with the release that wrote them"):
        unflushed.check_version(str(journal_of(killed)), position_row(killed)[0])


def test_the_journal_of_a_newer_release_is_refused_and_kept(killed: Path) -> None:
    version, *others = position_row(killed)
    before = journal_of(killed).read_bytes()
    with closing(sqlite3.connect(killed)) as connection, connection:
        body = json.dumps([version + 1, *others])
        connection.execute("UPDATE rest SET body = ? WHERE kind = 'journal'", (body,))
    with pytest.raises(StorageError, match="with the release that wrote them"):
        QueueManager(killed)
    assert journal_of(killed).read_bytes() == before


def test_a_record_that_cannot_be_applied_refuses_the_opening(killed: Path) -> None:
    file = journal_of(killed)
    good = file.read_bytes()
    file.write_bytes(packed(1, 0, b'[["job",1,2]]\n[]\n', salt_of(killed)))
    with pytest.raises(StorageCorruptError, match=r"\.recent.* is damaged.*move it away"):
        QueueManager(killed)
    file.write_bytes(good)
    assert data_in(killed) == list(range(JOBS))


def damaged(data: bytes, rng: random.Random) -> bytes:
    at, length = rng.randrange(len(data.rstrip(b"\0"))), rng.choice([1, 2, 30, 500])
    middle = rng.choice([bytes(length), rng.randbytes(length), b"", data[:length], b"-1e999"])
    return data[:at] + middle + rng.choice([data[at + length :], b""])


@pytest.mark.parametrize("seed", range(4))
def test_a_damaged_body_with_a_correct_checksum_is_applied_or_refused(
    killed: Path, seed: int
) -> None:
    rng, salt, refused = random.Random(seed), salt_of(killed), 0
    bodies = [*bodies_in(killed)[:1], b'[["job","a"],["payload","a",null]]\n[2]\nxy']
    for _ in range(40):
        journal_of(killed).write_bytes(packed(1, 0, damaged(rng.choice(bodies), rng), salt))
        with closing(sqlite3.connect(killed)) as connection:
            try:
                recovery.replay(connection, str(killed), 1)
            except StorageCorruptError:
                refused += 1
    assert refused > 20


def deny(*_: object) -> None:
    raise PermissionError(errno.EACCES, "Permission denied")


def test_an_unreadable_journal_refuses_the_opening_and_keeps_its_jobs(killed, monkeypatch) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(recovery, "open", deny, raising=False)
        with pytest.raises(StorageError, match="cannot be read: Permission denied"):
            QueueManager(killed)
    assert data_in(killed) == list(range(JOBS))


def test_a_journal_that_cannot_be_deleted_is_not_applied_twice(killed, monkeypatch, caplog) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(recovery, "remove_file", deny)
        with QueueManager(killed, background=False) as manager:
            manager.ack(manager.pull("q"))
    assert "cannot be removed" in caplog.text
    assert data_in(killed) == list(range(1, JOBS))


def test_the_journal_is_kept_if_the_opening_cannot_commit(killed, disk, monkeypatch) -> None:
    def register_and_fail(*arguments, register=journal.Journal.register):
        register(*arguments)
        disk.fails = lambda: True

    with monkeypatch.context() as patch:
        patch.setattr(journal.Journal, "register", register_and_fail)
        with pytest.raises(StorageError, match="I/O error"):
            QueueManager(killed)
    disk.mend()
    assert data_in(killed) == list(range(JOBS))


def test_a_journal_with_a_damaged_position_is_set_aside_beside_an_earlier_one(killed) -> None:
    content = journal_of(killed).read_bytes()
    Path(f"{journal_of(killed)}.stale").write_bytes(b"earlier")
    with closing(sqlite3.connect(killed)) as connection, connection:
        connection.execute("UPDATE rest SET body = '[1, 2]' WHERE kind = 'journal'")
    assert data_in(killed) == []
    assert [file.read_bytes() for file in stale_files(killed)] == [b"earlier", content]
