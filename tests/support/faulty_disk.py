"""A disk that fails or hangs on demand, for all SQLite files that the managers of a test write."""

from __future__ import annotations

import sqlite3
import threading
from collections.abc import Callable
from contextlib import closing
from typing import Any

import pytest

from bunqueue_py import QueueManager, StorageError

COMMITS = (
    "BEGIN IMMEDIATE",
    "INSERT INTO jobs",
    "INSERT INTO payloads",
    "INSERT INTO re",
    "DELETE",
)
"""The statements that a commit can begin with."""


class Disk:
    """Makes commits fail or block.

    A commit raises `fault` if one is set, but `lasts` commits succeed first. While `gate` is
    closed, a commit sets `reached` and blocks. `fails` is called for each statement of a commit,
    and says whether that statement fails."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.fault: Exception | None = None
        self.lasts = 0
        self.fails: Callable[[], bool] = lambda: False
        self.gate = threading.Event()
        self.gate.set()
        self.reached = threading.Event()
        #: The writing connection that was opened last.
        self.connection: Any = None
        connect = sqlite3.connect
        disk = self

        class Connection(sqlite3.Connection):
            def execute(self, text: str, *parameters: Any) -> sqlite3.Cursor:
                if text.startswith(COMMITS) and not self.in_transaction:
                    disk.begin_commit()
                elif self.in_transaction and text != "ROLLBACK" and disk.fails():
                    raise sqlite3.OperationalError("disk I/O error")
                return super().execute(text, *parameters)

        def connect_to_disk(database: Any, **options: Any) -> sqlite3.Connection:
            # Only writing connections get faults, so that a test can still read the file.
            if "mode=rw" in str(database):
                options["factory"] = Connection
                self.connection = connect(database, **options)
                return self.connection  # type: ignore[no-any-return]
            return connect(database, **options)

        monkeypatch.setattr(sqlite3, "connect", connect_to_disk)

    def begin_commit(self) -> None:
        """Called before a commit writes anything."""
        if not self.gate.is_set():
            self.reached.set()
            assert self.gate.wait(60)
        if self.fault is not None:
            if not self.lasts:
                raise self.fault.with_traceback(None)
            self.lasts -= 1

    def fail(self, lasts: int = 0) -> None:
        self.fault, self.lasts = sqlite3.OperationalError("disk I/O error"), lasts

    def fill(self) -> Callable[[], None]:
        """The file that was opened last cannot grow until the returned function is called."""
        connection = self.connection
        (pages,) = connection.execute("PRAGMA page_count").fetchone()
        connection.execute(f"PRAGMA max_page_count = {pages}").fetchone()
        return lambda: connection.execute("PRAGMA max_page_count = 1000000").fetchone()  # type: ignore[no-any-return]

    def mend(self) -> None:
        self.fault, self.fails = None, lambda: False


def before_statement(monkeypatch, beginning, call):
    """On all connections that are opened later, calls `call` before each such statement."""

    class Connection(sqlite3.Connection):
        def execute(self, statement, *args):
            if statement.startswith(beginning):
                call()
            return super().execute(statement, *args)

    connect = sqlite3.connect
    monkeypatch.setattr(sqlite3, "connect", lambda *a, **k: connect(*a, **k, factory=Connection))


def on_disk(path: Any) -> dict[str, int]:
    """The states of the jobs in the file by id, read through another connection."""
    with closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as outside:
        return dict(outside.execute("SELECT id, state FROM jobs").fetchall())


def close_with_a_failing_disk(path, disk):
    """Closes the owner of a shared file while another manager runs a job with one attempt. The
    owner has to leave its last changes in the journal. Returns the job."""
    with QueueManager(path, share=True) as owner, QueueManager(path, share="join") as guest:
        job = owner.push("q", attempts=1)
        guest.pull("q")
        owner.flush()
        disk.fail()
        owner.push("other")
        with pytest.raises(StorageError, match="They are in its journal"):
            owner.close(0)
    disk.mend()
    return job
