"""What a kill at this moment would leave of an open file, without killing a process."""

from __future__ import annotations

import json
import shutil
import sqlite3
from base64 import b64encode
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any
from unittest.mock import Mock
from zlib import crc32

import pytest

from bunqueue_py import ManagerConfig, QueueManager, SqliteStorage, StorageError
from bunqueue_py.sqlite import database, journal, recovery
from bunqueue_py.sqlite.commits import Committer
from bunqueue_py.sqlite.unflushed import last_opening


def never_committing(path: Path, **options: Any) -> QueueManager:
    """A manager whose writer commits only if a call waits for it, or very much has changed."""
    # Do not store the per-minute counts. They are saved a second after a job has ended, so a slow
    # test would find them in its next journal record or commit.
    options.setdefault("config", ManagerConfig(completed_metrics_days=0))
    return QueueManager(SqliteStorage(path, flush_interval=3600, max_lag=36_000), **options)


def journal_of(path: Path) -> Path:
    return Path(f"{path}{journal.SUFFIX}")


def _copy_database(path: Path, target: sqlite3.Connection) -> None:
    with closing(sqlite3.connect(f"{path.as_uri()}?mode=ro", uri=True)) as source:
        source.backup(target)


def copy_as_killed(path: Path, target: Path) -> Path:
    """Copies the database and its journal. No commit may be running."""
    with closing(sqlite3.connect(target)) as copy:
        _copy_database(path, copy)
    shutil.copy(journal_of(path), journal_of(target))
    return target


def leave_unflushed(
    path: Path, change: Callable[[QueueManager], object], folder: Path | None = None
) -> Path:
    """Leaves what `change` does to the file only in a `.unflushed.jsonl`, as a failed close did up
    to 0.19. `folder` stands for the temporary folder. Returns the new file."""
    manager = never_committing(path)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Committer, "commit", Mock(side_effect=sqlite3.OperationalError("failed")))
        change(manager)
        with pytest.raises(StorageError, match="They are in its journal"):
            manager.close()
    with closing(sqlite3.connect(path)) as connection:
        opening = last_opening(connection)
        content = journal_of(path).read_bytes()
        entries = recovery.leftover_in(content, connection, str(path)).entries[:-1]
    journal_of(path).unlink()
    head = {
        "bunqueue_py": "unflushed",
        "schema": database.VERSION,
        "database": str(path),
        "opening": opening,
        "changes": len(entries),
    }
    target = Path(f"{path}.unflushed.jsonl")
    if folder is not None:
        target = folder / f"{path.name}-{crc32(bytes(path)):08x}.unflushed.jsonl"
    encode = json.JSONEncoder(default=lambda data: {"base64": b64encode(data).decode()}).encode
    target.write_text("".join(f"{encode(line)}\n" for line in [head, *entries]))
    return target


def rows_after_kill(path: Path) -> dict[str, set[tuple[Any, ...]]]:
    """The rows that the next opening would load, by table. No commit may be running. The counts
    by the minute are left out, because a maintenance task stores them."""
    with closing(sqlite3.connect(":memory:")) as copy:
        _copy_database(path, copy)
        leftover = recovery.replay(copy, str(path), last_opening(copy))
        assert (leftover.is_stale, leftover.loss) == (False, None)
        tables = ("jobs", "payloads", "results", "rest WHERE kind NOT IN ('journal', 'minutes')")
        return {table: set(copy.execute(f"SELECT * FROM {table}")) for table in tables}
