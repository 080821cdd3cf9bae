"""All supported versions of SQLite, Python and macOS accept what the storage does."""

import os
import re
import shutil
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import QueueManager, StorageCorruptError
from bunqueue_py.testing import VirtualClock

NEWER = re.compile(
    r"\b(RETURNING|DROP\s+COLUMN|MATERIALIZED|STRICT|(RIGHT|FULL)\s+(OUTER\s+)?JOIN|DISTINCT\s+FROM"
    r"|(substring|format|unixepoch|timediff|octet_length|string_agg|concat(_ws)?|unhex|if|ceil|floor"
    r"|ln|log\d*|pow(er)?|sqrt|mod|trunc|sign|pi)\s*\(|table_list|optimize\s*=)|->",
    re.IGNORECASE,
)
"""Words of SQL that came after SQLite 3.33."""


class Old(sqlite3.Connection):
    """Refuses everything that SQLite 3.33, Apple's SQLite or Python 3.12.0 would refuse."""

    def execute(self, text: str, values: Any = (), /) -> sqlite3.Cursor:
        assert not NEWER.search(text), text
        assert "writable_schema" not in text, "has no effect in Apple's SQLite"
        named = re.search(r"\?\d|:[a-z]", text)
        assert not (named and isinstance(values, list | tuple)), "warns in Python 3.12.0"
        return super().execute(text, values)


@pytest.fixture
def old(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    connect: Callable[..., Any] = sqlite3.connect
    monkeypatch.setattr(sqlite3, "connect", lambda *a, **k: connect(*a, **k, factory=Old))
    yield
    monkeypatch.undo()


def manager(path: Path) -> QueueManager:
    return QueueManager(path, clock=VirtualClock(), background=False)


@pytest.mark.usefixtures("old")
@pytest.mark.slow
def test_old_versions_of_sqlite_and_python_accept_every_statement(
    path: Path, tmp_path: Path
) -> None:
    with manager(path) as queues:
        queues.push_batch("many", [("n", n) for n in range(300)])
        queues.flush()
        for n, job in enumerate(queues.pull_batch("many", 200)):
            queues.ack(job, n)
        queues.push("few", "x" * 10_000, name="long", delay=5)
        queues.push("few", durable=True)
        queues.flush()
        queues.clean("many", 0, state="completed", limit=50)
        queues.backup(tmp_path / "copy.db")
        assert queues.verify().ok
    with QueueManager.open_readonly(path) as view:
        assert view.counts("many").total == 250
        assert len(view.get_jobs("many", "completed")) == 100
    with manager(path) as queues:
        assert queues.counts().total == 252


@pytest.mark.usefixtures("old")
def test_a_file_killed_during_a_checkpoint_opens_in_defensive_mode(
    path: Path, tmp_path: Path
) -> None:
    torn = tmp_path / "torn.db"
    with manager(path) as queues:
        for _ in range(30):
            queues.push("q", "x" * 2000)
        queues.flush()
        shutil.copy(path, torn)
        shutil.copy(f"{path}-wal", f"{torn}-wal")
        with closing(sqlite3.connect(path)) as other:
            other.execute("PRAGMA wal_checkpoint").fetchall()
            first_page = path.read_bytes()[:4096]
    with open(torn, "r+b") as file:
        file.write(first_page)
    with manager(torn) as queues:
        assert queues.counts("q").waiting == 30


def test_a_backup_replaces_an_older_backup_with_an_empty_log(path: Path, tmp_path: Path) -> None:
    copy = tmp_path / "copy.db"
    with manager(path) as queues:
        queues.backup(copy)
        # Apple's SQLite leaves these empty files behind once the backup has been opened.
        for ending in ("-wal", "-shm"):
            Path(f"{copy}{ending}").touch()
        queues.push("q")
        queues.backup(copy)
    with manager(copy) as queues:
        assert queues.counts("q").waiting == 1


@pytest.mark.posix
def test_a_backup_is_synced_to_the_disk_itself_on_macos(
    path: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    import fcntl

    synced, there = [], []

    def control(descriptor: int, command: int) -> None:
        assert command == 51
        there.append((tmp_path / "copy.db").exists())
        synced.append(os.fstat(descriptor).st_ino)

    with manager(path) as queues, monkeypatch.context() as macos:
        macos.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
        macos.setattr(fcntl, "fcntl", control)
        queues.backup(tmp_path / "copy.db")
    assert synced == [(tmp_path / "copy.db").stat().st_ino, tmp_path.stat().st_ino]
    assert there == [False, True], "the copy before it gets its name, the folder after that"


def test_a_damaged_file_is_not_changed(path: Path) -> None:
    with manager(path) as queues:
        queues.push_batch("q", [("n", "x" * 500) for _ in range(200)])
    content = path.read_bytes()
    leaf = next(at for at in range(40 * 4096, len(content), 4096) if content[at] == 13)
    damaged = content[:leaf] + bytes(4096) + content[leaf + 4096 :]
    path.write_bytes(damaged)
    for _ in range(2):
        with pytest.raises(StorageCorruptError, match="damaged"):
            manager(path)
        assert path.read_bytes() == damaged
        assert not Path(f"{path}-wal").exists()
