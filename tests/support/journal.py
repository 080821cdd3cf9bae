"""What a kill at this moment would leave of an open file, without killing a process."""

from __future__ import annotations

import shutil
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

from bunqueue_py import ManagerConfig, QueueManager, SqliteStorage
from bunqueue_py.storage.sqlite import journal
from bunqueue_py.storage.sqlite.unflushed import last_opening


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


def rows_after_kill(path: Path) -> dict[str, set[tuple[Any, ...]]]:
    """The rows that the next opening would load, by table. No commit may be running. The counts
    by the minute are left out, because a maintenance task stores them."""
    with closing(sqlite3.connect(":memory:")) as copy:
        _copy_database(path, copy)
        assert journal.replay(copy, str(path), last_opening(copy)), "the journal is stale"
        tables = ("jobs", "payloads", "results", "rest WHERE kind NOT IN ('journal', 'minutes')")
        return {table: set(copy.execute(f"SELECT * FROM {table}")) for table in tables}
