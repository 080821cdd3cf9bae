"""Changes that could not be written at close are saved in another file, and applied at the next
opening."""

import errno
import json
import os
import sqlite3
import tempfile
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    Deduplication,
    Queue,
    QueueManager,
    SqliteStorage,
    StorageCorruptError,
    StorageError,
    StorageFullError,
)
from tests.support.faulty_disk import Disk
from tests.support.sqlite_files import change, look, managed, names, waiting_in

BIG = "x" * 5000
"""Too long for the row of a job."""

root = pytest.mark.skipif(
    not hasattr(os, "geteuid") or os.geteuid() != 0, reason="gives a file away: root only"
)


@pytest.fixture(autouse=True)
def temporary(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Replaces the system's temporary folder."""
    folder = tmp_path / "temporary"
    folder.mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(folder))
    return folder


def beside(path: Path) -> Path:
    return Path(f"{path}.unflushed.jsonl")


def blocked(path: Path) -> None:
    """Creates a folder that prevents saving the changes beside the database."""
    Path(f"{beside(path)}.partial").mkdir()


def closed_in_vain(manager: QueueManager, disk: Disk) -> StorageError:
    """Closes the manager while the disk fails, repairs the disk, and returns the error of the
    close."""
    disk.fail()
    with pytest.raises(StorageError) as caught:
        manager.close()
    disk.mend()
    return caught.value


def left(path: Path, disk: Disk, jobs: int = 1, **storage: Any) -> list[str]:
    """The ids of jobs that are not in the file at that path, because the disk failed."""
    manager = managed(SqliteStorage(path, **storage))
    disk.fail()
    ids = [manager.push("emails").id for _ in range(jobs)]
    closed_in_vain(manager, disk)
    return ids


def with_line(text: str, line: Any) -> str:
    """Replaces the last line of a file of saved changes."""
    return "".join(text.splitlines(keepends=True)[:-1]) + json.dumps(line) + "\n"


def with_head(text: str, **parts: Any) -> str:
    """Replaces fields in the JSON header of a file of saved changes."""
    head, rest = text.split("\n", 1)
    return json.dumps({**json.loads(head), **parts}) + "\n" + rest


# -- close -----------------------------------------------------------------------------------------


@pytest.mark.parametrize("background", [True, False])
def test_changes_that_cannot_be_written_at_close_are_saved_in_another_file(
    path: Path, disk: Disk, background: bool
) -> None:
    manager = QueueManager(path, background=background)
    disk.fail()
    manager.push_batch("emails", [("first", 1), ("second", 2)])
    error = closed_in_vain(manager, disk)
    assert "2 changes are not in it" in str(error)
    assert repr(str(beside(path))) in str(error)
    assert error.accepted
    assert isinstance(error.__cause__, StorageError)
    assert len(beside(path).read_text().splitlines()) == 3
    manager.close()  # Only the first close raises the error.


@pytest.mark.posix
def test_only_the_file_owner_may_read_the_saved_changes(path: Path, disk: Disk) -> None:
    left(path, disk)
    assert beside(path).stat().st_mode == path.stat().st_mode


@pytest.mark.slow  # A close waits at least a second for a commit.
def test_a_commit_that_hangs_does_not_block_the_close(path: Path, disk: Disk) -> None:
    manager = QueueManager(SqliteStorage(path, max_lag=3600))
    disk.gate.clear()
    first = manager.push("emails")
    assert disk.reached.wait(60)
    second = manager.push("emails")
    with pytest.raises(StorageError, match="did not end in time"):
        manager.close(timeout=0.01)
    lines = [json.loads(line) for line in beside(path).read_text().splitlines()]
    assert [line[1] for line in lines[1:]] == [first.id, second.id]
    # Let the hanging commit finish. The writer must not write the second job afterwards, because
    # another manager may own the file by then.
    disk.gate.set()
    for thread in threading.enumerate():
        if thread.name == "bunqueue-storage":
            thread.join(60)
    assert look(path, "SELECT id FROM jobs") == [(first.id,)]
    manager.close()


# -- the next open ---------------------------------------------------------------------------------


def test_the_next_open_applies_the_saved_changes_and_renames_their_file(
    path: Path, disk: Disk
) -> None:
    manager = managed(path)
    before, gone = (manager.push("emails", BIG) for _ in range(2))
    manager.pause("emails")
    manager.pause("old")
    disk.fail()
    added = manager.push("emails", "naïve", name="naïve")
    long = manager.push("other", BIG, attempts=1)
    manager.fail(manager.pull("other"), "naïve")
    manager.remove(gone)
    manager.resume("old")
    Queue("other", manager).limits.set_concurrency(5)
    closed_in_vain(manager, disk)
    assert {row[0] for row in look(path, "SELECT id FROM jobs")} == {before.id, gone.id}

    with managed(path) as again:
        for job in (before, added, long):
            found = again.get_job(job.id)
            assert found is not None
            assert found.data == job.data
        assert again.get_job(gone.id) is None
        assert (again.is_paused("emails"), again.is_paused("old")) == (True, False)
        assert Queue("other", again).limits.status().concurrency == 5
        assert Queue("other", again).dlq.entries()[0].error == "naïve"
    assert {row[0] for row in look(path, "SELECT id FROM payloads")} == {before.id, long.id}
    assert names(path.parent) == ["jobs.db", "jobs.db.unflushed.jsonl.taken"]


@pytest.mark.parametrize("result", [42, BIG])
def test_a_result_on_disk_stays_when_only_its_job_has_changed(
    path: Path, disk: Disk, result: object
) -> None:
    manager = managed(path)
    job = manager.push("emails", deduplication=Deduplication("key", ttl=3600, hold="ttl"))
    manager.ack(manager.pull("emails"), result)
    disk.fail()
    assert Queue("emails", manager).deduplication.release("key")
    closed_in_vain(manager, disk)
    with managed(path) as again:
        assert again.get_result(job) == result


def test_changes_saved_before_the_last_opening_are_not_applied(
    path: Path, disk: Disk, caplog: pytest.LogCaptureFixture
) -> None:
    left(path, disk)
    hidden = Path(f"{path}.hidden")
    beside(path).rename(hidden)  # The next opening must not find the saved changes.
    with managed(path) as between:
        job = between.push("emails")
    hidden.rename(beside(path))
    assert waiting_in(path) == [job.id]
    assert "from before the last opening" in caplog.text
    assert Path(f"{beside(path)}.stale").exists()


@pytest.mark.parametrize(
    "damage",
    [
        lambda text: text[: len(text) // 2],
        lambda text: text.splitlines()[0] + "\n",
        lambda text: "",
        lambda text: "[]\n",
        lambda text: '{"other": "file"}\n',
        lambda text: "\x00" * 100,
        lambda text: "[" * 100_000 + "\n",
        lambda text: text.replace('"schema"', '"other"'),
        lambda text: text.replace('"opening"', '"other"'),
        lambda text: with_line(text, 7),
        lambda text: with_line(text, ["other", "a"]),
        lambda text: with_line(text, [["job"], "a"]),
        lambda text: with_line(text, ["job"]),
        lambda text: with_line(text, ["job", "a", "b"]),
        lambda text: with_line(text, ["rest", "kind", "key", "body", "more"]),
        lambda text: with_line(text, ["payload", "a", None]),
        lambda text: with_line(text, ["payload", "a", ["b"]]),
        lambda text: with_line(text, ["payload", "a", 1 << 70]),
        lambda text: with_line(text, ["payload", "\ud800", ""]),
    ],
)
def test_damaged_saved_changes_are_refused_and_change_nothing(
    path: Path, disk: Disk, damage: Callable[[str], str]
) -> None:
    left(path, disk, jobs=2)
    text = damage(beside(path).read_text())
    beside(path).write_text(text)
    with pytest.raises(StorageCorruptError, match="move it away to continue without them"):
        managed(path)
    assert look(path, "SELECT id FROM jobs") == []
    assert beside(path).read_text() == text


def test_saved_changes_of_another_schema_version_are_refused(path: Path, disk: Disk) -> None:
    left(path, disk)
    beside(path).write_text(with_head(beside(path).read_text(), schema=99))
    with pytest.raises(StorageError, match="schema version 99"):
        managed(path)


def test_saved_changes_that_cannot_be_applied_are_kept(path: Path, disk: Disk) -> None:
    ids = left(path, disk, jobs=50)
    change(
        path,
        f"CREATE TRIGGER full AFTER INSERT ON jobs WHEN NEW.id = '{ids[40]}' "
        "BEGIN SELECT RAISE(ABORT, 'no'); END",
    )
    with pytest.raises(StorageCorruptError):
        managed(path)
    assert look(path, "SELECT id FROM jobs") == []
    assert beside(path).exists()
    change(path, "DROP TRIGGER full")
    assert waiting_in(path) == ids


# -- other places ----------------------------------------------------------------------------------


def test_unflushed_dir_is_used_if_the_folder_of_the_file_fails(
    path: Path, disk: Disk, tmp_path: Path
) -> None:
    folder = tmp_path / "spare"
    folder.mkdir()
    storage = SqliteStorage(path, unflushed_dir=folder)
    manager = managed(storage)
    disk.fail()
    job = manager.push("emails")
    blocked(path)
    assert repr(str(folder))[:-1] in str(closed_in_vain(manager, disk))
    with managed(storage) as again:
        assert again.get_job(job.id) is not None


def test_the_temporary_folder_is_used_last(path: Path, disk: Disk, temporary: Path) -> None:
    manager = managed(path)
    blocked(path)
    disk.fail()
    job = manager.push("emails")
    assert repr(str(temporary))[:-1] in str(closed_in_vain(manager, disk))
    (found,) = temporary.iterdir()
    assert found.name.startswith("jobs.db-")
    assert waiting_in(path) == [job.id]


@pytest.mark.parametrize("why", ["no folder", "no room"])
def test_the_error_says_that_changes_are_lost_if_no_folder_works(
    path: Path, disk: Disk, monkeypatch: pytest.MonkeyPatch, temporary: Path, why: str
) -> None:
    def full(descriptor: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    manager = managed(path)
    disk.fail()
    manager.push("emails")
    if why == "no room":
        monkeypatch.setattr(os, "fsync", full)
    else:
        blocked(path)
        monkeypatch.setattr(tempfile, "tempdir", str(path.parent / "missing"))
    error = closed_in_vain(manager, disk)
    assert "1 changes are not in it and are LOST" in str(error)
    assert ("No space left on device" in str(error)) is (why == "no room")
    assert not beside(path).exists()
    assert not list(temporary.iterdir())


def test_the_error_names_a_full_disk(path: Path, disk: Disk) -> None:
    manager = managed(path)
    disk.fault = sqlite3.OperationalError("database or disk is full")
    manager.push("emails")
    with pytest.raises(StorageError) as caught:
        manager.close()
    assert isinstance(caught.value.__cause__, StorageFullError)


def left_in(temporary: Path, path: Path, disk: Disk) -> Path:
    """The saved changes in the temporary folder."""
    with managed(path):
        blocked(path)
    left(path, disk)
    (found,) = temporary.iterdir()
    return found


def test_saved_changes_of_another_database_are_ignored(
    path: Path, disk: Disk, temporary: Path
) -> None:
    found = left_in(temporary, path, disk)
    found.write_text(with_head(found.read_text(), database="/other/jobs.db"))
    assert waiting_in(path) == []
    assert found.exists()


@pytest.mark.posix
def test_a_link_in_the_temporary_folder_is_not_followed(
    path: Path, disk: Disk, temporary: Path, caplog: pytest.LogCaptureFixture
) -> None:
    found = left_in(temporary, path, disk)
    elsewhere = temporary.parent / "elsewhere"
    found.rename(elsewhere)
    found.symlink_to(elsewhere)
    assert waiting_in(path) == []
    assert "symbolic link; it is left alone" in caplog.text


@pytest.mark.posix
@root
def test_saved_changes_of_another_user_are_ignored(
    path: Path,
    disk: Disk,
    temporary: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    found = left_in(temporary, path, disk)
    os.chown(found, 12345, 12345)
    plain_open = os.open

    def open_as_user(opened: Any, *rest: Any) -> int:
        if str(opened) == str(found):
            raise PermissionError(13, "Permission denied", opened)
        return plain_open(opened, *rest)

    # Fake the error, because root could read the file whatever its permissions are.
    monkeypatch.setattr(os, "open", open_as_user)
    assert waiting_in(path) == []
    assert "not a file owned by this user" in caplog.text


def test_saved_changes_that_cannot_be_read_are_reported(
    path: Path, disk: Disk, monkeypatch: pytest.MonkeyPatch
) -> None:
    left(path, disk)
    plain_open = os.open

    def refuse(opened: Any, *rest: Any) -> int:
        if str(opened) == str(beside(path)):
            raise PermissionError(13, "Permission denied", opened)
        return plain_open(opened, *rest)

    monkeypatch.setattr(os, "open", refuse)
    with pytest.raises(StorageError, match="Permission denied"):
        managed(path)


@pytest.mark.posix
@root
def test_root_applies_changes_saved_by_the_owner_of_the_database(path: Path, disk: Disk) -> None:
    ids = left(path, disk)
    for each in (path, beside(path)):
        os.chown(each, 12345, 12345)
    assert waiting_in(path) == ids


@pytest.mark.posix
@pytest.mark.parametrize("where", ["beside", "temporary"])
def test_a_pipe_in_place_of_saved_changes_does_not_block(
    path: Path, disk: Disk, temporary: Path, where: str, caplog: pytest.LogCaptureFixture
) -> None:
    if where == "temporary":
        found = left_in(temporary, path, disk)
    else:
        left(path, disk)
        found = beside(path)
    found.unlink()
    os.mkfifo(found)
    assert waiting_in(path) == []
    assert "left alone" in caplog.text


def test_existing_saved_changes_are_not_overwritten(path: Path, disk: Disk) -> None:
    manager = managed(path)
    beside(path).write_text("somebody's notes")
    disk.fail()
    job = manager.push("emails")
    closed_in_vain(manager, disk)
    assert Path(f"{beside(path)}.stale").read_text() == "somebody's notes"
    assert waiting_in(path) == [job.id]
