"""The changes that a release up to 0.19 has saved at a failed close are applied at the next
opening."""

import json
import os
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import Deduplication, Queue, QueueManager, StorageCorruptError, StorageError
from tests.support.journal import leave_unflushed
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


def left(path: Path, jobs: int = 1, folder: Path | None = None) -> list[str]:
    """The ids of new jobs that are only in a file of saved changes."""
    ids: list[str] = []
    leave_unflushed(path, lambda m: ids.extend(m.push("emails").id for _ in range(jobs)), folder)
    return ids


def with_line(text: str, line: Any) -> str:
    """Replaces the last line of a file of saved changes."""
    return "".join(text.splitlines(keepends=True)[:-1]) + json.dumps(line) + "\n"


def with_head(text: str, **parts: Any) -> str:
    """Replaces fields in the JSON header of a file of saved changes."""
    head, rest = text.split("\n", 1)
    return json.dumps({**json.loads(head), **parts}) + "\n" + rest


# -- the next open ---------------------------------------------------------------------------------


def test_the_next_open_applies_the_saved_changes_and_renames_their_file(path: Path) -> None:
    manager = managed(path)
    before, gone = (manager.push("emails", BIG) for _ in range(2))
    manager.pause("emails")
    manager.pause("old")
    manager.close()
    new = []

    def changes(manager: QueueManager) -> None:
        new.append(manager.push("emails", "naïve", name="naïve"))
        new.append(manager.push("other", BIG, attempts=1))
        manager.fail(manager.pull("other"), "naïve")
        manager.remove(gone.id)
        manager.resume("old")
        Queue("other", manager).limits.set_concurrency(5)

    leave_unflushed(path, changes)
    added, long = new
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
def test_a_result_on_disk_stays_when_only_its_job_has_changed(path: Path, result: object) -> None:
    manager = managed(path)
    job = manager.push("emails", deduplication=Deduplication("key", ttl=3600, hold="ttl"))
    manager.ack(manager.pull("emails"), result)
    manager.close()
    leave_unflushed(path, lambda later: Queue("emails", later).deduplication.release("key"))
    with managed(path) as again:
        assert again.get_result(job) == result


def test_changes_saved_before_the_last_opening_are_not_applied(
    path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    left(path)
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
    path: Path, damage: Callable[[str], str]
) -> None:
    left(path, jobs=2)
    text = damage(beside(path).read_text())
    beside(path).write_text(text)
    with pytest.raises(StorageCorruptError, match="move it away to continue without them"):
        managed(path)
    assert look(path, "SELECT id FROM jobs") == []
    assert beside(path).read_text() == text


def test_saved_changes_of_another_schema_version_are_refused(path: Path) -> None:
    left(path)
    beside(path).write_text(with_head(beside(path).read_text(), schema=99))
    with pytest.raises(StorageError, match="schema version 99"):
        managed(path)


def test_saved_changes_that_cannot_be_applied_are_kept(path: Path) -> None:
    ids = left(path, jobs=50)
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


def test_saved_changes_in_the_temporary_folder_are_applied(path: Path, temporary: Path) -> None:
    ids = left(path, folder=temporary)
    assert waiting_in(path) == ids


def left_in(temporary: Path, path: Path) -> Path:
    """The saved changes in the temporary folder."""
    left(path, folder=temporary)
    (found,) = temporary.iterdir()
    return found


def test_saved_changes_of_another_database_are_ignored(path: Path, temporary: Path) -> None:
    found = left_in(temporary, path)
    found.write_text(with_head(found.read_text(), database="/other/jobs.db"))
    assert waiting_in(path) == []
    assert found.exists()


@pytest.mark.posix
def test_a_link_in_the_temporary_folder_is_not_followed(
    path: Path, temporary: Path, caplog: pytest.LogCaptureFixture
) -> None:
    found = left_in(temporary, path)
    elsewhere = temporary.parent / "elsewhere"
    found.rename(elsewhere)
    found.symlink_to(elsewhere)
    assert waiting_in(path) == []
    assert "symbolic link; it is left alone" in caplog.text


@pytest.mark.posix
@root
def test_saved_changes_of_another_user_are_ignored(
    path: Path,
    temporary: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    found = left_in(temporary, path)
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
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    left(path)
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
def test_root_applies_changes_saved_by_the_owner_of_the_database(path: Path) -> None:
    ids = left(path)
    for each in (path, beside(path)):
        os.chown(each, 12345, 12345)
    assert waiting_in(path) == ids


@pytest.mark.posix
@pytest.mark.parametrize("where", ["beside", "temporary"])
def test_a_pipe_in_place_of_saved_changes_does_not_block(
    path: Path, temporary: Path, where: str, caplog: pytest.LogCaptureFixture
) -> None:
    if where == "temporary":
        found = left_in(temporary, path)
    else:
        left(path)
        found = beside(path)
    found.unlink()
    os.mkfifo(found)
    assert waiting_in(path) == []
    assert "left alone" in caplog.text
