"""Deleting jobs must work on a disk that they have almost filled."""

import os
import sqlite3
from contextlib import closing

from bunqueue_py import Queue, QueueManager


def test_deleting_a_backlog_writes_little_to_the_log(path, monkeypatch):
    def connect_as_on_debian(*arguments, connect=sqlite3.connect, **options):
        connection = connect(*arguments, **options)
        connection.execute("PRAGMA secure_delete = ON").fetchall()
        return connection

    monkeypatch.setattr(sqlite3, "connect", connect_as_on_debian)
    with QueueManager(path) as manager:
        Queue("scans", manager).add_bulk([("scan", "x" * 200_000)] * 20)
    with QueueManager(path) as manager, closing(sqlite3.connect(path)) as reader:
        # A read transaction keeps the writer from emptying the log before it is measured.
        reader.execute("BEGIN")
        reader.execute("SELECT count(*) FROM jobs").fetchall()
        assert Queue("scans", manager).drain() == 20
        manager.flush()
        assert os.path.getsize(f"{path}-wal") < 1_000_000
