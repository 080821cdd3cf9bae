"""A new file is private, and a backup replaces only a backup of the same file."""

import os
import stat

import pytest

from bunqueue_py import QueueManager, SqliteStorage, StorageError
from tests.support.sqlite_files import change, managed


@pytest.fixture
def usual_umask():
    before = os.umask(0o022)
    yield
    os.umask(before)


def modes(folder):
    return {stat.S_IMODE(file.stat().st_mode) for file in folder.iterdir() if file.is_file()}


@pytest.mark.posix
@pytest.mark.usefixtures("usual_umask")
@pytest.mark.parametrize("existing", [None, "empty", "used"])
def test_only_a_new_file_becomes_private_and_the_other_files_follow_it(path, existing):
    if existing == "used":
        managed(path).close()
    if existing:
        path.touch()
        path.chmod(0o660)
    with QueueManager(path, share=True) as manager:
        manager.push("q")
        manager.backup(path.with_name("copy.db"))
        assert modes(path.parent) == {0o660 if existing else 0o600}


def fill(path, jobs):
    with managed(path) as manager:
        for _ in range(jobs):
            manager.push("q")


def count(path):
    with QueueManager.open_readonly(path) as view:
        return view.counts().total


def remove_id(path):
    change(path, "DELETE FROM meta WHERE key = 'id'")


@pytest.fixture
def copy(path):
    fill(path, 3)
    SqliteStorage(path).backup(path.with_name("copy.db"))
    return path.with_name("copy.db")


@pytest.mark.parametrize("is_old_backup", [False, True])
@pytest.mark.parametrize("lose", [os.remove, lambda path: path.write_bytes(b"")])
def test_a_new_file_does_not_replace_the_backup_of_a_lost_one(path, copy, lose, is_old_backup):
    if is_old_backup:
        remove_id(copy)
    lose(path)
    with managed(path) as manager, pytest.raises(StorageError, match="backup of another file"):
        manager.backup(copy)
    assert count(copy) == 3
    assert sorted(os.listdir(path.parent)) == ["copy.db", "jobs.db"]


def test_a_moved_file_still_replaces_its_backup_even_with_fewer_jobs(path, copy):
    with managed(path.rename(path.with_name("moved.db"))) as manager:
        manager.remove(manager.get_jobs("q")[0])
        manager.backup(copy)
    assert count(copy) == 2


@pytest.mark.parametrize("is_opened", [False, True])
def test_the_file_of_an_earlier_release_replaces_its_earlier_backup(path, copy, is_opened):
    fill(path, 1)
    remove_id(path)
    remove_id(copy)
    if is_opened:
        managed(path).close()
    for _ in range(2):
        SqliteStorage(path).backup(copy)
    assert count(copy) == 4


def test_two_files_of_an_earlier_release_get_different_ids(path, copy):
    other = path.with_name("other.db")
    managed(other).close()
    remove_id(copy)
    for each in (path, other):
        remove_id(each)
        managed(each).close()
    SqliteStorage(path).backup(copy)
    with pytest.raises(StorageError, match="backup of another file"):
        SqliteStorage(other).backup(copy)
