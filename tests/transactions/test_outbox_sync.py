"""The application's transaction is on disk before its jobs reach the queue."""

import errno
import os
import sqlite3
import subprocess
import sys
from contextlib import closing

import pytest

from bunqueue_py import QueueManager
from bunqueue_py.testing import Harness
from tests.support.waiting import TIMEOUT


@pytest.fixture
def storage(tmp_path):
    (tmp_path / "queue").mkdir()
    return tmp_path / "queue" / "jobs.db"


@pytest.fixture
def journal_mode():
    return "wal"


@pytest.fixture
def shop(tmp_path, journal_mode):
    with closing(sqlite3.connect(tmp_path / "shop.db")) as connection:
        connection.executescript(
            f"PRAGMA journal_mode = {journal_mode}; PRAGMA synchronous = NORMAL"
        )
        yield connection


def commit_job(manager, shop, data=None):
    with shop, manager.joining(shop):
        return manager.push("q", data)


def failing_with(code):
    def fsync(descriptor):
        raise OSError(code, os.strerror(code))

    return fsync


@pytest.mark.parametrize(
    ("journal_mode", "name"),
    [
        ("wal", "shop.db-wal"),
        ("truncate", "shop.db-journal"),
        pytest.param("delete", ".", marks=pytest.mark.posix),
    ],
)
def test_commits_share_one_sync_before_their_jobs_arrive(
    manager, shop, name, tmp_path, monkeypatch
):
    jobs_at_sync = []

    def fsync(descriptor):
        if os.path.samestat(os.fstat(descriptor), (tmp_path / name).stat()):
            jobs_at_sync.append(manager.counts().waiting)

    monkeypatch.setattr(os, "fsync", fsync)
    for _ in range(3):
        commit_job(manager, shop)
    manager.run_pending()
    assert (jobs_at_sync, manager.counts().waiting) == ([0], 3)


def test_jobs_wait_in_the_outbox_while_the_sync_fails(manager, shop, clock, monkeypatch):
    commit_job(manager, shop)
    with monkeypatch.context() as patch:
        patch.setattr(os, "fsync", failing_with(errno.EIO))
        for _ in range(3):
            manager.run_pending()
            assert manager.counts().waiting == 0
            assert "cannot be synced" in str(manager.health().problems)
            clock.advance(seconds=5)
    manager.run_pending()
    assert (manager.counts().waiting, manager.health().ok) == (1, True)


@pytest.mark.parametrize("code", [errno.EINVAL, errno.EACCES])
def test_jobs_arrive_where_no_sync_is_possible(manager, shop, monkeypatch, code):
    monkeypatch.setattr(os, "fsync", failing_with(code))
    assert commit_job(manager, shop).refresh().state == "waiting"


@pytest.mark.skipif(sys.version_info < (3, 12), reason="needs sqlite3's autocommit")
def test_without_autocommit_rows_are_deleted_where_no_sync_is_possible(
    manager, shop, clock, monkeypatch
):
    shop.autocommit = False
    monkeypatch.setattr(os, "fsync", failing_with(errno.EINVAL))
    for _ in range(4):
        commit_job(manager, shop)
        for _ in range(3):
            clock.advance(seconds=1)
            manager.run_pending()
    assert shop.execute("SELECT count(*) FROM bunqueue_outbox").fetchall() == [(1,)]
    assert (manager.counts().waiting, manager.health().ok) == (4, True)


def test_a_lookup_does_not_wait_for_commits_made_during_its_sync(manager, shop, monkeypatch):
    later = []

    def fsync(descriptor):
        if len(later) < 10:
            later.append(commit_job(manager, shop))

    job = commit_job(manager, shop)
    with monkeypatch.context() as patch:
        patch.setattr(os, "fsync", fsync)
        assert manager.get_state(job.id) == "waiting"
    assert (len(later), manager.counts().waiting) == (1, 1)
    manager.run_pending()
    assert manager.counts().waiting == 2


def test_a_lookup_imports_a_backlog_of_several_megabytes(manager, shop):
    jobs = [commit_job(manager, shop, "x" * 500_000) for _ in range(5)]
    assert manager.get_state(jobs[-1].id) == "waiting"


@pytest.mark.parametrize("journal_mode", ["wal", "delete"])
def test_the_application_keeps_its_write_lock_through_a_sync(manager, shop, tmp_path):
    job = commit_job(manager, shop)
    program = "import sqlite3; sqlite3.connect('shop.db', timeout=0).execute('BEGIN IMMEDIATE')"
    with shop:
        shop.execute("BEGIN IMMEDIATE")
        shop.execute("CREATE TABLE orders (id)")
        assert job.refresh().state == "waiting"
        other = subprocess.run(
            [sys.executable, "-c", program], cwd=tmp_path, capture_output=True, timeout=TIMEOUT
        )
    assert b"database is locked" in other.stderr


def assert_job_arrives_without_a_sync(manager, shop):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "fsync", failing_with(errno.EIO))
        assert commit_job(manager, shop).refresh().state == "waiting"


@pytest.mark.parametrize("journal_mode", ["wal", "truncate"])
def test_a_manager_in_memory_does_not_sync_commits(shop):
    with QueueManager(background=False) as manager:
        assert_job_arrives_without_a_sync(manager, shop)


@pytest.mark.parametrize("has_file", [False, True])
def test_a_harness_does_not_sync_commits(shop, storage, has_file):
    with Harness(storage=storage if has_file else None) as harness:
        assert_job_arrives_without_a_sync(harness.manager, shop)
