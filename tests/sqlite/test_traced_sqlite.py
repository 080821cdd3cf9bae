"""Files can be copied while OpenTelemetry wraps each connection of sqlite3 in a proxy."""

import sqlite3
from contextlib import closing

import pytest

from bunqueue_py import QueueManager
from tests.released.releases import HERE, copied
from tests.support.commands import run_command


@pytest.fixture(autouse=True)
def _traced():
    agent = pytest.importorskip("opentelemetry.instrumentation.sqlite3").SQLite3Instrumentor()
    agent.instrument()
    with closing(sqlite3.connect(":memory:")) as connection:
        assert type(connection) is not sqlite3.Connection
    yield
    agent.uninstrument()


def test_a_backup_is_made_and_restored(path, tmp_path, capsys, monkeypatch):
    backup = tmp_path / "backup.db"
    with QueueManager(path, background=False) as manager:
        manager.push("q", "early")
        manager.backup(backup)
        manager.push("q", "late")
    code, _, errors = run_command(capsys, monkeypatch, "--at", path, "restore", backup, "--yes")
    assert code == 0, errors
    with QueueManager(path, background=False) as manager:
        assert manager.pull("q").data == "early"
        assert manager.pull("q") is None


@pytest.mark.parametrize("release", ["0.1", "0.2"])
def test_an_old_file_is_migrated(release, tmp_path, caplog):
    old_file = copied(HERE / release, "everything.sqlite", tmp_path)
    with QueueManager(old_file, background=False) as manager:
        assert manager.verify().ok
    assert "upgraded" in caplog.text
