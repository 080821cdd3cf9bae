"""`SqliteStorage` as a whole, from the given path to the closed file."""

import copy
import logging
import os
import pickle
import sqlite3
import threading
from collections.abc import Callable
from contextlib import closing
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    PickleSerializer,
    QueueManager,
    SqliteStorage,
    StorageChanges,
    StorageCorruptError,
    StorageError,
    StorageLockedError,
    StorageScan,
    ValidationError,
)
from tests.support.faulty_disk import Disk
from tests.support.sqlite_files import (
    NOT_FOUND,
    change,
    crash_copy,
    look,
    managed,
    names,
    neighbour,
    waiting_in,
)

BIG = "x" * 5000
"""Too long for the row of a job."""

CRASHED = "was not closed cleanly"
"""The log line about a file whose owner crashed."""


@pytest.fixture
def storage(path: Path) -> SqliteStorage:
    return SqliteStorage(path)


@pytest.fixture
def watchful(monkeypatch: pytest.MonkeyPatch) -> None:
    """The writer looks before each commit whether the file is still its own, not once a second."""
    monkeypatch.setattr("bunqueue_py.core.writer._GUARD_EVERY", 0)


# -- arguments -------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"flush_interval": -1}, ["flush_interval", "-1", "negative"]),
        ({"flush_interval": "1"}, ["flush_interval", "'1'", "seconds"]),
        ({"flush_interval": True}, ["flush_interval", "True"]),
        ({"flush_interval": float("nan")}, ["flush_interval", "nan", "36,500 days"]),
        ({"max_lag": 0}, ["max_lag", "0", "0.001"]),
        ({"max_lag": float("inf")}, ["max_lag", "inf", "36,500 days"]),
        ({"lock_timeout": -0.5}, ["lock_timeout", "-0.5", "negative"]),
        ({"lock_timeout": timedelta(days=36_501)}, ["lock_timeout", "36,500 days"]),
        ({"path": ""}, ["path", "empty"]),
        ({"path": ":memory:"}, ["path", ":memory:", "None"]),
        ({"path": 7}, ["path", "7"]),
        ({"path": None}, ["path", "None"]),
        ({"path": "jobs/"}, ["path", "folder"]),
    ],
)
def test_options_out_of_bounds_are_refused_by_name_before_a_file_is_accessed(
    path: Path, options: dict[str, Any], words: list[str]
) -> None:
    with pytest.raises(ValidationError) as caught:
        SqliteStorage(**{"path": path, **options})
    assert all(word in str(caught.value) for word in words), caught.value
    assert names(path.parent) == []


def test_durations_are_seconds_or_timedeltas(path: Path) -> None:
    hour = timedelta(hours=1)
    with QueueManager(SqliteStorage(path, flush_interval=hour, max_lag=3600)) as manager:
        job = manager.push("emails")
        assert look(path, "SELECT id FROM jobs") == []
    assert look(path, "SELECT id FROM jobs") == [(job.id,)]


def test_a_storage_opens_nothing_until_a_manager_opens_it(
    path: Path, storage: SqliteStorage
) -> None:
    assert storage.persistent
    assert repr(storage) == f"SqliteStorage({str(path)!r})"
    storage.close()
    assert names(path.parent) == []


def test_a_relative_path_is_resolved_when_it_is_given(
    path: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(path.parent)
    storage = SqliteStorage("jobs.db")
    monkeypatch.chdir(tmp_path)
    with managed(storage) as manager:
        job = manager.push("emails")
    assert waiting_in(path) == [job.id]


@pytest.mark.parametrize("duplicate", [copy.copy, copy.deepcopy, pickle.dumps])
def test_a_storage_cannot_be_copied_or_pickled(
    storage: SqliteStorage, duplicate: Callable[[object], object]
) -> None:
    with pytest.raises(TypeError, match=r"jobs\.db.*cannot be copied or pickled.*the path"):
        duplicate(storage)


NEEDS_A_MANAGER: list[Callable[[SqliteStorage], object]] = [
    lambda s: s.commit(StorageChanges(1, ())),
    lambda s: s.read("job", ["a"]),
    lambda s: s.read("result", ["a"]),
    lambda s: s.scan(StorageScan("job", "emails")),
]


@pytest.mark.parametrize("call", NEEDS_A_MANAGER)
def test_calls_that_need_a_manager_raise_without_one(
    storage: SqliteStorage, call: Callable[[SqliteStorage], object]
) -> None:
    with pytest.raises(StorageError, match=r"jobs\.db' is not open: give .* to a QueueManager"):
        call(storage)


# -- opening ---------------------------------------------------------------------------------------


def test_a_storage_that_was_closed_may_be_opened_again(storage: SqliteStorage) -> None:
    ids: list[str] = []
    for _ in range(3):
        with managed(storage) as manager:
            assert [job.id for job in manager.get_jobs("emails")] == ids
            ids.append(manager.push("emails").id)


def test_a_storage_serves_one_manager_at_a_time(storage: SqliteStorage) -> None:
    with managed(storage) as manager:
        with pytest.raises(StorageLockedError, match="serves a manager of this process") as caught:
            managed(storage)
        assert caught.value.pid == os.getpid()
        manager.push("emails")
    with managed(storage) as manager:
        assert manager.counts().waiting == 1


def test_a_manager_can_wait_until_the_file_is_free(path: Path) -> None:
    owner = managed(path)
    job = owner.push("emails")
    found: list[str] = []

    def stand_by() -> None:
        with managed(SqliteStorage(path, lock_timeout=60)) as manager:
            found.extend(job.id for job in manager.get_jobs("emails"))

    thread = threading.Thread(target=stand_by)
    thread.start()
    owner.close()
    thread.join(60)
    assert found == [job.id]


def test_a_manager_stops_waiting_for_the_file_at_its_timeout(path: Path) -> None:
    with managed(path), pytest.raises(StorageLockedError, match=r"after waiting 0\.01 s"):
        managed(SqliteStorage(path, lock_timeout=0.01))


def test_a_refused_opening_does_not_hide_a_crash(
    path: Path, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "bunqueue_py.storage")
    with managed(path) as manager:
        job = manager.push("emails")
        crashed = crash_copy(path, tmp_path / "crashed.db")
    for _ in range(2):
        with pytest.raises(StorageError, match="cannot read"):
            managed(crashed, serializer=PickleSerializer(allow_unsafe=True))
    caplog.clear()
    assert waiting_in(crashed) == [job.id]
    assert CRASHED in caplog.text
    caplog.clear()
    assert waiting_in(crashed) == [job.id]
    assert CRASHED not in caplog.text


def test_an_invalid_folder_is_named_before_anything_is_created(path: Path) -> None:
    for refused in (path.parent, path.parent / "missing" / "jobs.db"):
        with pytest.raises((StorageError, ValidationError), match="folder"):
            managed(refused)
    assert names(path.parent) == []


def test_a_python_with_an_old_sqlite_is_refused_before_anything_is_created(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sqlite3, "sqlite_version_info", (3, 32, 3))
    with pytest.raises(StorageError, match=r"needs 3\.33"):
        managed(path)
    assert names(path.parent) == []


def test_a_failure_while_opening_is_explained_and_frees_the_file(path: Path, disk: Disk) -> None:
    disk.fail()
    with pytest.raises(StorageError, match=r"jobs\.db.*reported a failure"):
        managed(path)
    disk.mend()
    assert names(path.parent) == ["jobs.db"]
    assert waiting_in(path) == []


@pytest.mark.parametrize("block", [1, 1000])
@pytest.mark.parametrize(
    "damage",
    [
        "meta = 'no JSON'",
        "meta = CAST(x'5bff5d' AS TEXT)",
        "queue = CAST(x'ff' AS TEXT)",
        "id = CAST(x'ff' || id AS TEXT)",
        "state = 17",
        "data = NULL",
    ],
)
def test_a_damaged_row_does_not_affect_the_others(
    path: Path, damage: str, block: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bunqueue_py.sqlite.rows.BATCH_ROWS", block)
    with managed(path) as manager:
        ids = [manager.push("emails").id for _ in range(4)]
    change(path, f"UPDATE jobs SET {damage} WHERE id = ?", ids[1])
    assert waiting_in(path) == [ids[0], *ids[2:]]
    assert look(path, "SELECT COUNT(*) FROM jobs") == [(4,)]


def test_a_damaged_setting_is_skipped_and_logged(
    path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with managed(path) as manager:
        for queue in "abc":
            manager.pause(queue)
    change(path, "UPDATE rest SET body = '[' WHERE key = 'a'")
    change(path, "UPDATE rest SET body = CAST(x'22ff22' AS TEXT) WHERE key = 'b'")
    with managed(path) as manager:
        assert [manager.is_paused(queue) for queue in "abc"] == [False, False, True]
    reported = [r.getMessage() for r in caplog.records if r.levelno == logging.ERROR]
    assert len(reported) == 2
    assert "'queue' of 'a' cannot be parsed" in reported[0]


def test_reading_many_jobs_logs_its_progress(
    path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    with managed(path) as manager:
        manager.push_batch("emails", [("welcome", n) for n in range(5)])
    monkeypatch.setattr("bunqueue_py.sqlite.rows.BATCH_ROWS", 2)
    monkeypatch.setattr("bunqueue_py.sqlite.rows.PROGRESS_EVERY", 2)
    caplog.set_level(logging.INFO, "bunqueue_py.storage")
    waiting_in(path)
    reported = [r.getMessage() for r in caplog.records if "read" in r.getMessage()]
    assert [text.split("jobs.db: ")[1] for text in reported] == [
        "read 2 of 5 jobs",
        "read 4 of 5 jobs",
    ]


def test_damage_found_while_a_file_is_read_raises(path: Path) -> None:
    with managed(path) as manager:
        manager.push_batch("emails", [("welcome", n) for n in range(2000)])
    size = path.stat().st_size
    with open(path, "r+b") as file:
        file.seek(size // 2)
        file.write(b"\xff" * (size // 4))
    with pytest.raises(StorageCorruptError, match=r"jobs\.db.*damaged"):
        managed(path)
    assert names(path.parent) == ["jobs.db"]


# -- the log ---------------------------------------------------------------------------------------


def test_reads_do_not_keep_the_write_ahead_log_from_shrinking(path: Path) -> None:
    for _ in range(2):  # The second manager finds jobs when it opens the file.
        with managed(path, keep_results=0) as manager:
            job = manager.push("emails", BIG)
            manager.ack(manager.pull("emails"), BIG)
            manager.flush()
            assert manager.get_result(job) == BIG
            with closing(sqlite3.connect(path, timeout=0.001)) as other:
                busy, _, _ = other.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()
            assert not busy


@pytest.mark.posix
@pytest.mark.usefixtures("watchful")
@pytest.mark.parametrize("suffix", ["-wal", "-shm"])
def test_a_deleted_write_ahead_log_is_reported_and_closing_loses_nothing(
    path: Path, suffix: str
) -> None:
    manager = QueueManager(path)
    ids = [manager.push("emails", durable=True).id]
    os.unlink(f"{path}{suffix}")
    with pytest.raises(StorageError, match="a part of the database, was deleted") as caught:
        manager.push("emails", BIG, durable=True)
    assert caught.value.accepted
    assert caught.value.job_id is not None
    ids.append(caught.value.job_id)
    with pytest.raises(StorageError, match="a durable job cannot be accepted"):
        manager.push("emails", durable=True)
    with pytest.raises(StorageError, match="which the next opening applies"):
        manager.close()
    assert waiting_in(path) == ids


@pytest.mark.usefixtures("watchful")
@pytest.mark.usefixtures("as_if_journaled")
def test_a_new_connection_creates_the_log_again(path: Path, disk: Disk) -> None:
    with managed(path) as manager:
        disk.fail()
        manager.push("emails")
        disk.mend()
        for _ in range(2):
            manager.push("emails")
            manager.flush()
    assert len(waiting_in(path)) == 3


# -- a file that disappears while it is open -------------------------------------------------------


@pytest.mark.posix
def test_changes_to_a_deleted_file_raise(path: Path) -> None:
    manager = managed(path)
    for suffix in ("", "-wal", "-shm"):
        os.unlink(f"{path}{suffix}")
    for call in (lambda: manager.push("emails", BIG), manager.flush):
        with pytest.raises(StorageError, match="deleted or moved away"):
            call()
    with pytest.raises(StorageError, match="not"):
        manager.backup(path.parent / "copy.db")
    with pytest.raises(StorageError, match="are lost"):
        manager.close()
    assert names(path.parent) == []


@pytest.mark.posix
def test_closing_does_not_touch_the_log_of_a_file_that_replaced_the_database(path: Path) -> None:
    manager = managed(path)
    job = manager.push("emails")
    for suffix in ("", "-wal", "-shm"):
        os.rename(f"{path}{suffix}", f"{path.parent / 'old.db'}{suffix}")
    with closing(sqlite3.connect(path, isolation_level=None)) as other:
        other.execute("PRAGMA journal_mode = WAL")
        other.execute("CREATE TABLE theirs (x)")
        other.execute("INSERT INTO theirs VALUES (1)")
        with pytest.raises(StorageError, match="replaced by another file"):
            manager.close()
        assert os.path.getsize(f"{path}-wal") > 0
    assert look(path, "SELECT * FROM theirs") == [(1,)]
    assert look(path.parent / "old.db", "SELECT id FROM jobs") == [(job.id,)]


# -- closing ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("background", [False, True])
def test_closing_writes_all_changes_and_leaves_one_file(path: Path, background: bool) -> None:
    manager = QueueManager(path, background=background)
    job = manager.push("emails", BIG)
    manager.ack(manager.pull("emails"), BIG)
    manager.flush()
    assert manager.get_result(job) == BIG
    last = manager.push("emails")
    manager.close()
    assert names(path.parent) == ["jobs.db"]
    manager.close()
    assert waiting_in(path) == [last.id]


def test_a_close_that_could_not_write_everything_counts_as_unclean(
    path: Path, disk: Disk, caplog: pytest.LogCaptureFixture
) -> None:
    manager = QueueManager(path)
    disk.fail()
    job = manager.push("emails")
    with pytest.raises(StorageError, match="They are in its journal"):
        manager.close()
    disk.mend()
    caplog.set_level(logging.INFO, "bunqueue_py.storage")
    assert waiting_in(path) == [job.id]
    assert CRASHED in caplog.text


def test_an_unclean_close_loses_nothing(path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with managed(path) as manager:
        job = manager.push("emails")
        change(
            path,
            "CREATE TRIGGER never BEFORE UPDATE ON meta WHEN NEW.key = 'clean' AND NEW.value = 1 "
            "BEGIN SELECT RAISE(ABORT, 'no'); END",
        )
    assert "could not be marked as closed cleanly" in caplog.text
    change(path, "DROP TRIGGER never")
    caplog.set_level(logging.INFO, "bunqueue_py.storage")
    assert waiting_in(path) == [job.id]
    assert CRASHED in caplog.text


@pytest.mark.slow  # A close waits at least a second for a commit.
def test_a_commit_that_hangs_keeps_the_file_locked_until_it_ends(path: Path, disk: Disk) -> None:
    storage = SqliteStorage(path, max_lag=3600)
    manager = QueueManager(storage)
    disk.gate.clear()
    job = manager.push("emails")
    assert disk.reached.wait(60)
    with pytest.raises(StorageError, match="a commit did not end in time"):
        manager.close(timeout=0.01)
    for refused in (storage, path):
        with pytest.raises(StorageLockedError):
            managed(refused)
    disk.gate.set()
    storage.close()
    assert waiting_in(path) == [job.id]
    assert names(path.parent) == ["jobs.db"]


@pytest.mark.posix
def test_a_forked_child_may_open_the_file_after_its_parent_closed_it(path: Path) -> None:
    storage = SqliteStorage(path)
    manager = managed(storage)
    manager.push("emails")

    def refused() -> None:
        with pytest.raises(StorageLockedError) as caught:
            managed(storage)
        assert caught.value.pid == os.getppid()

    def open_it() -> None:
        with managed(storage) as mine:
            assert mine.counts().waiting == 1
            mine.push("emails")

    with neighbour(refused, open_it) as other:
        manager.push("other")
        manager.remove(manager.get_jobs("other")[0])
        manager.close()
        assert other.finish() == 0
    assert len(waiting_in(path)) == 2


# -- copies and checks -----------------------------------------------------------------------------


def test_a_backup_needs_no_manager(path: Path, tmp_path: Path) -> None:
    with managed(path) as manager:
        job = manager.push("emails")
        SqliteStorage(path).backup(tmp_path / "beside.db")
    SqliteStorage(path).backup(os.fsencode(tmp_path / "after.db"))
    assert waiting_in(tmp_path / "beside.db") == waiting_in(tmp_path / "after.db") == [job.id]


def test_a_backup_to_an_invalid_path_is_refused(path: Path) -> None:
    with managed(path) as manager:
        with pytest.raises(ValidationError, match="target must not be"):
            manager.backup(path)
        with pytest.raises(ValidationError, match="target"):
            manager.backup("")
        with pytest.raises(StorageError, match="no such file"):
            SqliteStorage(path.with_name("other.db")).backup(path.with_name("copy.db"))
        assert "copy.db" not in names(path.parent)


def test_verify_checks_its_own_file_or_another(path: Path, tmp_path: Path) -> None:
    copied = tmp_path / "copy.db"
    with managed(path) as manager:
        job = manager.push("emails")
        manager.push("other")
        manager.ack(manager.pull("other"), "done")
    storage = SqliteStorage(path)
    report = storage.verify()
    storage.backup(copied)
    change(copied, "UPDATE jobs SET meta = '[' WHERE id = ?", job.id)
    other = storage.verify(copied)
    assert (report.ok, report.problems) == (True, ())
    assert report.jobs is not None
    assert (report.jobs.waiting, report.jobs.completed) == (1, 1)
    assert not other.ok
    assert f"job {job.id}" in other.problems[0]


def test_verify_needs_a_file(path: Path, storage: SqliteStorage) -> None:
    with pytest.raises(StorageError, match=NOT_FOUND):
        storage.verify()
    waiting_in(path)
    with pytest.raises(ValidationError, match="path"):
        storage.verify("")
    assert names(path.parent) == ["jobs.db"]
