"""Without threads, the callers do what the writer thread does besides its commits."""

import logging
import os
import sqlite3
from contextlib import closing
from unittest.mock import Mock

import pytest

from bunqueue_py import Queue, QueueManager
from bunqueue_py.core import commit_coordinator
from bunqueue_py.sqlite import commits
from bunqueue_py.testing import Harness
from tests.support.faulty_disk import before_statement

MIB = 1024 * 1024


@pytest.fixture(params=["harness", "manager"])
def manager(request, path):
    if request.param == "harness":
        with Harness(path) as h:
            yield h.manager
    else:
        with QueueManager(path, background=False) as manager:
            yield manager


def test_the_write_ahead_log_is_bounded(manager, path):
    for _ in range(100):
        manager.push("q", "x" * 500_000, remove_on_complete=True)
        manager.ack(manager.pull("q"))
        assert os.path.getsize(f"{path}-wal") < 34 * MIB


def test_run_pending_shortens_the_log_and_frees_space_when_idle(manager, path, monkeypatch):
    monkeypatch.setattr(commit_coordinator, "IDLE_AFTER", 0)
    queue = Queue("q", manager)
    queue.add_bulk([("scan", "x" * 500_000)] * 60)
    queue.drain()
    for _ in range(20):
        manager.run_pending()
    assert os.path.getsize(f"{path}-wal") < 5 * MIB
    assert os.path.getsize(path) < 21 * MIB  # Up to 16 MiB of unused space are kept.


def test_a_log_handler_may_add_a_job_for_the_warning_about_a_long_read(manager, path, monkeypatch):
    monkeypatch.setattr(commits, "READER_WAIT_MS", 0)
    handler = logging.Handler()
    handler.emit = lambda record: manager.push("alerts", record.getMessage())
    monkeypatch.setattr(logging.getLogger("bunqueue_py.storage"), "handlers", [handler])
    with closing(sqlite3.connect(path)) as reader:
        reader.execute("BEGIN")
        reader.execute("SELECT count(*) FROM jobs").fetchall()
        for _ in range(120):
            manager.push("q", "x" * 500_000)
    assert "write-ahead log has grown" in manager.pull("alerts").data


def test_a_checkpoint_that_fails_is_not_repeated_by_every_call(path, monkeypatch):
    checkpoint = Mock()
    before_statement(monkeypatch, "PRAGMA wal_checkpoint", checkpoint)
    with QueueManager(path, background=False) as manager:
        checkpoint.reset_mock()
        checkpoint.side_effect = sqlite3.OperationalError("disk I/O error")
        manager.push_batch("q", [("scan", "x" * 500_000)] * 40)
        assert checkpoint.call_count == 1
        for _ in range(10):
            manager.push("q")
        assert checkpoint.call_count == 1
