"""The files beside a database and its copies: who may use them, and what a failing file system
does to them."""

import errno
import os
import shutil
import sqlite3
import sys
from contextlib import closing

import pytest

from bunqueue_py import QueueManager, SqliteStorage, StorageError
from bunqueue_py.sqlite.ownership import SideLock
from tests.released.releases import HERE
from tests.support.commands import run_command
from tests.support.forks import run
from tests.support.sqlite_files import managed, waiting_in

pytestmark = pytest.mark.posix


@pytest.fixture(autouse=True)
def usual_umask():
    before = os.umask(0o022)
    yield
    os.umask(before)


def access(path):
    status = os.stat(path)
    return status.st_mode & 0o777, status.st_uid, status.st_gid


def restrict(path, mode=0o660):
    """Sets a mode that the umask would not give and, as root, another owner."""
    os.chmod(path, mode)
    if os.geteuid() == 0:
        os.chown(path, 4321, 4321)
    return access(path)


def fail_with(number):
    def fail(*_, **__):
        raise OSError(number, os.strerror(number))

    return fail


def test_side_files_and_backups_get_the_access_of_the_database(path):
    managed(path).close()
    expected = restrict(path)
    with QueueManager(path) as manager:
        manager.backup(f"{path}.copy")
        keeper = SideLock.take(f"{path}.keeper")
        found = {file.suffix: access(file) for file in path.parent.iterdir()}
        keeper.release()
    endings = ".db", ".db-wal", ".db-shm", ".lock", ".recent", ".keeper", ".copy"
    assert found == dict.fromkeys(endings, expected)


def test_the_backup_of_a_migration_gets_the_access_of_the_database(path):
    shutil.copyfile(HERE / "0.2/unflushed.sqlite", path)
    expected = restrict(path)
    assert SqliteStorage(path).verify().schema_version == 3
    managed(path).close()
    assert access(f"{path}.v3.bak") == expected


def test_a_restore_to_a_new_file_gives_it_the_access_of_the_backup(path, capsys, monkeypatch):
    managed(path).close()
    expected = restrict(path)
    assert run_command(capsys, monkeypatch, "restore", path, "--at", f"{path}.new", "-y")[0] == 0
    assert access(f"{path}.new") == expected


def test_the_backup_of_a_read_only_file_is_writable_for_its_owner(path):
    managed(path).close()
    path.chmod(0o440)
    SqliteStorage(path).backup(f"{path}.copy")
    assert access(f"{path}.copy")[0] == 0o640


def with_unwritten_job(path):
    """A manager whose commits fail, with a job that is only in memory."""
    manager = managed(path)
    with closing(sqlite3.connect(path, isolation_level=None)) as other:
        other.execute("CREATE TRIGGER no BEFORE INSERT ON jobs BEGIN SELECT RAISE(FAIL, 'no'); END")
    with pytest.raises(StorageError, match="only in memory"):
        manager.push("q")
    return manager


@pytest.mark.parametrize("share", [False, True])
def test_the_journal_and_sharing_work_where_chmod_is_refused(path, monkeypatch, share):
    path.touch()  # Such a file system gives all files the same mode.
    monkeypatch.setattr(os, "chmod", fail_with(errno.EPERM))
    with QueueManager(path, share=share) as manager:
        manager.push("q")
        assert manager.health().problems == ()
        assert access(f"{path}.recent") == access(path)


@pytest.mark.skipif(
    sys.platform != "linux", reason="only there can a socket have a mode of its own"
)
def test_a_new_file_can_be_shared_and_is_private_where_chmod_is_refused(path, monkeypatch):
    monkeypatch.setattr(os, "chmod", fail_with(errno.EPERM))
    with QueueManager(path, share=True) as owner, QueueManager(path, share=True) as connected:
        connected.push("q")
        assert owner.counts().waiting == 1
        assert access(f"{path}.sock") == access(path)


def test_the_log_of_a_killed_process_gets_the_changed_permissions_of_the_file(path):
    with managed(path) as manager:
        manager.push("q")
        killed = path.with_name("killed.db")
        for ending in ("", "-wal", "-shm"):
            shutil.copy(f"{path}{ending}", f"{killed}{ending}")
    expected = restrict(killed)
    with managed(killed):
        assert access(f"{killed}-wal") == access(f"{killed}-shm") == expected


def test_a_private_file_stays_private_where_chmod_is_refused(path, capsys, monkeypatch):
    managed(path).close()
    expected = restrict(path, 0o600)
    monkeypatch.setattr(os, "chmod", fail_with(errno.EPERM))
    with QueueManager(path) as manager:
        manager.backup(f"{path}.copy")
        assert access(f"{path}.recent") == expected
    assert run_command(capsys, monkeypatch, "restore", f"{path}.copy", "--at", path, "-y")[0] == 0
    assert {access(file) for file in path.parent.iterdir()} == {expected}
    monkeypatch.setattr(os, "fchmod", fail_with(errno.EINVAL))  # as on macOS, for a socket
    with pytest.raises(StorageError, match="a socket cannot be created"):
        QueueManager(path, share=True)


@pytest.mark.parametrize("has_changes", [True, False])
def test_close_raises_a_storage_error_after_the_file_system_has_shut_down(
    path, monkeypatch, has_changes
):
    manager = with_unwritten_job(path) if has_changes else managed(path)
    with monkeypatch.context() as patched:
        patched.setattr("os.fstat", fail_with(errno.EIO))
        patched.setattr("fcntl.flock", fail_with(errno.EIO))
        with pytest.raises(StorageError) as caught:
            manager.close()
    assert ("the last changes could not be written" in str(caught.value)) == has_changes
    with closing(sqlite3.connect(path, isolation_level=None)) as other:
        other.execute("DROP TRIGGER IF EXISTS no")
    assert waiting_in(path) == []


def test_a_restore_changes_nothing_if_the_disk_is_too_full_to_keep_the_old_file(
    path, capsys, monkeypatch
):
    with managed(path) as manager:
        manager.backup(f"{path}.copy")
        manager.push("q")
    monkeypatch.setattr(shutil, "copyfileobj", fail_with(errno.ENOSPC))
    assert run_command(capsys, monkeypatch, "restore", f"{path}.copy", "--at", path, "-y")[0] != 0
    assert list(path.parent.glob("*.re[ps]*")) == []
    assert len(waiting_in(path)) == 1


@pytest.mark.slow
def test_a_forked_child_does_not_keep_the_keeper_lock_of_its_dead_parent(tmp_path):
    program = """
        import os, time
        from bunqueue_py.sqlite.ownership import SideLock, is_locked

        lock = SideLock.take("jobs.db.keeper")
        parent = os.getpid()
        if os.fork():
            os._exit(0)
        while os.getppid() == parent:
            time.sleep(0.01)
        print(is_locked("jobs.db.keeper"))
    """
    assert run(tmp_path, program) == ["False"]
