"""One manager per file: who owns it, the error for others, and the release."""

import errno
import gc
import importlib.util
import os
import stat
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from bunqueue_py import BunqueueError, QueueManager, StorageError, StorageLockedError
from bunqueue_py.core.clock import SystemClock
from bunqueue_py.sqlite import ownership
from bunqueue_py.sqlite.ownership import Ownership
from bunqueue_py.testing import VirtualClock
from tests.support.sqlite_files import CountingClock, Neighbour, as_root, mounted, neighbour


@pytest.fixture
def path(tmp_path: Path) -> str:
    return str(tmp_path / "jobs.db")


def take(path: str, timeout_ms: int | None = 0) -> Ownership:
    return Ownership.take(path, timeout_ms, SystemClock())


@contextmanager
def held_elsewhere(path: str) -> Iterator[Neighbour]:
    taken: list[Ownership] = []
    with neighbour(lambda: taken.append(take(path)), lambda: taken[0].release()) as holder:
        yield holder


def open_descriptors() -> list[str]:
    return sorted(os.listdir("/proc/self/fd"))


needs_proc = pytest.mark.skipif(not os.path.isdir("/proc/self/fd"), reason="reads /proc")


def test_the_lock_file_names_the_owner_and_is_deleted_by_its_release(path: str) -> None:
    owned = take(path)
    assert owned.find_problem() is None
    with open(path + ".lock") as file:
        assert file.readline() == f"{os.getpid()}\n"
    owned.release()
    assert owned.find_problem()
    assert not os.path.exists(path + ".lock")
    owned.release()  # A second release does nothing.


def test_a_second_manager_of_this_process_is_refused_at_once(path: str) -> None:
    owned = take(path)
    with pytest.raises(StorageLockedError, match="another manager of this process") as caught:
        take(path)
    assert caught.value.pid == os.getpid()
    assert repr(path) in str(caught.value)
    owned.release()
    take(path).release()


@pytest.mark.posix
def test_another_process_is_named_in_the_refusal(path: str) -> None:
    with held_elsewhere(path) as holder:
        with pytest.raises(StorageLockedError, match=f"process {holder.pid}:") as caught:
            take(path)
        assert caught.value.pid == holder.pid
        assert "lock_timeout" in str(caught.value)
        assert "open_readonly" in str(caught.value)


def test_a_lock_holder_on_another_host_is_named_with_its_host(
    path: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(ownership, "_host", lambda: "web-2")
        owned = take(path)
    with pytest.raises(StorageLockedError, match=f"process {os.getpid()} on web-2"):
        take(path)
    owned.release()


def test_a_lock_file_without_a_pid_still_locks(path: str) -> None:
    owned = take(path)
    os.truncate(path + ".lock", 0)
    with pytest.raises(StorageLockedError, match="owned by another process") as caught:
        take(path)
    assert caught.value.pid is None
    owned.release()


@pytest.mark.posix
def test_the_lock_file_of_a_killed_process_does_not_block_the_next_owner(path: str) -> None:
    with held_elsewhere(path) as holder:
        holder.kill()
        assert os.path.exists(path + ".lock")
        owned = take(path)
        with open(path + ".lock") as file:
            assert file.readline() == f"{os.getpid()}\n"
        owned.release()


def test_longer_lock_file_contents_from_an_earlier_owner_are_fully_overwritten(path: str) -> None:
    with open(path + ".lock", "w") as file:
        file.write("1234567890\nsome-host-with-a-long-name\nand more\n" * 5)
    owned = take(path)
    with open(path + ".lock") as file:
        assert file.read().split("\n")[0] == str(os.getpid())
        file.seek(0)
        assert "more" not in file.read()
    owned.release()


def test_the_lock_file_keeps_the_number_of_connected_processes(path: str) -> None:
    owned = Ownership.take(path, 0, SystemClock(), shared=True)
    owned.count_peers(12)
    owned.release()
    following = Ownership.take(path, 0, SystemClock(), shared=True)
    following.release()
    assert following.peers_before == 12


def test_a_lock_file_that_is_being_read_names_no_owner_after_its_release(path: str) -> None:
    owned = take(path)
    with open(path + ".lock"):  # Windows cannot delete the lock file while it is open here.
        owned.release()
    assert ownership.read_owner(path + ".lock").pid is None


# -- waiting -----------------------------------------------------------------------------------


def test_a_waiting_manager_gets_the_file_as_soon_as_it_is_released(path: str) -> None:
    clock = CountingClock()
    first = take(path)
    clock.meanwhile[3] = first.release
    second = Ownership.take(path, 60_000, clock)
    assert len(clock.waits) == 3
    assert second.find_problem() is None
    second.release()


def test_a_wait_ends_at_its_timeout_and_the_error_names_it(path: str) -> None:
    clock = CountingClock()
    owned = take(path)
    with pytest.raises(StorageLockedError, match=r"after waiting 1\.5 s"):
        Ownership.take(path, 1500, clock)
    assert 1500 <= sum(clock.waits) <= 1502
    assert max(clock.waits) <= 50  # Short waits notice a release quickly.
    owned.release()


def test_a_wait_without_a_timeout_has_no_end(path: str) -> None:
    clock = CountingClock()
    first = take(path)
    clock.meanwhile[500] = first.release
    second = Ownership.take(path, None, clock)
    assert clock.now > 1_000_000 + 20_000
    second.release()


def test_a_wait_on_the_virtual_clock_is_refused(path: str) -> None:
    owned = take(path)
    with pytest.raises(BunqueueError, match="virtual clock"):
        Ownership.take(path, 1500, VirtualClock())
    owned.release()


@pytest.mark.posix
@needs_proc
def test_a_refusal_leaves_no_file_open(path: str, tmp_path: Path) -> None:
    owned = take(path)
    before = open_descriptors()
    for _ in range(3):
        with pytest.raises(StorageLockedError):
            take(path)
        with pytest.raises(StorageError):
            take(str(tmp_path / "nowhere" / "jobs.db"))
    assert open_descriptors() == before
    owned.release()


# -- the lock on the database itself -----------------------------------------------------------


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux locks the database itself")
def test_the_database_is_locked_even_if_fcntl_lacks_the_ofd_constants(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr("fcntl.F_OFD_SETLK", raising=False)
    monkeypatch.delattr("fcntl.F_OFD_GETLK", raising=False)
    path, twin = tmp_path / "jobs.db", tmp_path / "twin.db"
    with QueueManager(path, background=False):
        path.rename(twin)  # This simulates a second mount, which has a lock file of its own.
        try:
            with pytest.raises(StorageLockedError, match="Use the same path"):
                QueueManager(twin)
        finally:
            twin.rename(path)


# -- the lock file is a file like any other ----------------------------------------------------


def test_a_missing_folder_is_an_error_that_names_the_lock_file(tmp_path: Path) -> None:
    with pytest.raises(StorageError, match=r"nowhere.+jobs\.db\.lock.*No such file"):
        take(str(tmp_path / "nowhere" / "jobs.db"))


@pytest.mark.posix
def test_a_link_planted_in_place_of_the_lock_file_is_not_followed(
    path: str, tmp_path: Path
) -> None:
    victim = tmp_path / "victim"
    victim.write_text("precious")
    os.symlink(victim, path + ".lock")
    with pytest.raises(StorageError, match=r"jobs\.db\.lock"):
        take(path)
    assert victim.read_text() == "precious"


@pytest.mark.posix
def test_locking_is_retried_if_the_lock_file_was_deleted_meanwhile(
    path: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    real = ownership._lock
    removed: list[str] = []

    def lock(descriptor: int, lock_path: str) -> bool:
        # The holder releases the lock file after we have opened it and before we lock it.
        if not removed:
            os.unlink(lock_path)
            removed.append(lock_path)
        return real(descriptor, lock_path)

    monkeypatch.setattr(ownership, "_lock", lock)
    owned = take(path)
    assert removed
    with pytest.raises(StorageLockedError):
        take(path)
    assert owned.find_problem() is None
    owned.release()


def test_subprocesses_do_not_inherit_the_lock(path: str) -> None:
    owned = take(path)
    assert owned._descriptor is not None
    assert not os.get_inheritable(owned._descriptor)
    owned.release()


@pytest.mark.posix
def test_the_mode_of_the_lock_file_follows_the_umask(path: str) -> None:
    before = os.umask(0o027)
    try:
        owned = take(path)
        assert stat.S_IMODE(os.stat(path + ".lock").st_mode) == 0o640
        owned.release()
    finally:
        os.umask(before)


@as_root
def test_a_file_can_be_locked_on_a_full_disk(tmp_path: Path) -> None:
    with mounted(tmp_path / "small", "-o", "size=64k") as folder:
        try:
            (folder / "ballast").write_bytes(bytes(1 << 20))
        except OSError:
            pass
        path = str(folder / "jobs.db")
        owned = take(path)
        with pytest.raises(StorageLockedError, match="another process"):
            # The error names no process, because the full disk had no space for the owner's
            # details.
            take(path)
        owned.release()


@pytest.mark.slow
def test_an_unreferenced_ownership_is_released_by_the_garbage_collector(path: str) -> None:
    take(path)  # Drop the result, as happens when Ctrl-C interrupts an opening.
    gc.collect()
    take(path).release()


# -- fork --------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.posix
def test_garbage_collection_in_a_forked_child_does_not_release_the_lock_of_the_parent(
    path: str,
) -> None:
    # The child drops its reference to the ownership. That happens in practice if another thread was
    # opening a file at the fork, since that thread does not exist in the child.
    held = [take(path)]

    def child() -> None:
        held.clear()
        gc.collect()

    with neighbour(child) as other:
        assert other.finish() == 0
    assert os.path.exists(path + ".lock")
    assert held[0].find_problem() is None
    with pytest.raises(StorageLockedError):
        take(path)
    held[0].release()


@pytest.mark.posix
def test_disowning_in_a_forked_child_does_not_release_the_lock_of_the_parent(
    path: str,
) -> None:
    owned = take(path)

    def child() -> None:
        owned.disown()
        owned.release()  # has nothing left to release
        assert owned.find_problem()
        assert owned.find_problem()
        with pytest.raises(StorageLockedError) as caught:
            take(path)
        assert caught.value.pid == os.getppid()

    with neighbour(child) as other:
        assert other.finish() == 0
    assert owned.find_problem() is None
    with pytest.raises(StorageLockedError):
        take(path)
    owned.release()


@pytest.mark.parametrize("removable", [True, False])
@pytest.mark.posix
def test_a_child_between_fork_and_exec_does_not_keep_the_lock(
    path: str, monkeypatch: pytest.MonkeyPatch, removable: bool
) -> None:
    def refuse(_: str) -> None:  # This simulates a folder with the sticky bit.
        raise PermissionError

    if not removable:
        monkeypatch.setattr(os, "unlink", refuse)
    # Like a child between fork and exec, the neighbour has the descriptor but runs no code of ours.
    owned = take(path)
    with neighbour(lambda: None):
        owned.release()
        take(path).release()


# -- changes of the files by others ---------------------------------------------------------------


@pytest.fixture
def owned(path: str) -> Iterator[Ownership]:
    with open(path, "w"):
        pass
    owned = take(path)
    owned.remember_database()
    yield owned
    owned.release()


def test_an_undisturbed_owner_reports_no_trouble(owned: Ownership) -> None:
    assert owned.find_problem() is None
    assert owned.find_problem() is None


def test_a_deleted_database_is_noticed(owned: Ownership) -> None:
    os.unlink(owned.path)
    assert owned.find_problem()
    assert "deleted or moved away" in str(owned.find_problem())


def test_a_replaced_database_is_noticed(owned: Ownership, tmp_path: Path) -> None:
    (tmp_path / "other").write_text("")
    os.replace(tmp_path / "other", owned.path)
    assert owned.find_problem()
    assert "replaced by another file" in str(owned.find_problem())


def test_a_database_that_does_not_exist_yet_is_not_a_problem(path: str) -> None:
    owned = take(path)
    assert owned.find_problem() is None
    owned.release()


@pytest.mark.posix
def test_a_deleted_lock_file_is_created_again_and_reported(
    owned: Ownership, caplog: pytest.LogCaptureFixture
) -> None:
    os.unlink(owned.path + ".lock")
    assert owned.find_problem() is None
    (line,) = caplog.messages
    assert "jobs.db.lock was deleted while this manager had the database open" in line
    with pytest.raises(StorageLockedError) as caught:
        take(owned.path)
    assert caught.value.pid == os.getpid()


@pytest.mark.posix
def test_a_lock_file_taken_by_another_owner_is_reported_and_unchanged(
    owned: Ownership,
) -> None:
    os.unlink(owned.path + ".lock")
    # Release the lock on the database file, so that the other process needs only the lock file.
    # That imitates an older release, which knows no other lock.
    owned._file_lock.release()
    with held_elsewhere(owned.path) as holder:
        assert owned.find_problem()
        assert f"process {holder.pid} has taken it" in str(owned.find_problem())
        owned.release()
        assert os.path.exists(owned.path + ".lock")


def test_a_released_ownership_is_no_longer_held(path: str) -> None:
    owned = take(path)
    owned.release()
    assert owned.find_problem()
    assert "no longer owned" in str(owned.find_problem())


# -- Windows, simulated ---------------------------------------------------------------------------
#
# These tests use a fake `msvcrt`. On Windows, a lock covers bytes of a file and belongs to the
# descriptor that took it. Other descriptors cannot read those bytes, and get EACCES at once if they
# try to lock them.

Bytes = tuple[int, int, int]
"""The device and inode of a file, and the offset of a byte in it."""


class Locks(ModuleType):
    """A fake `msvcrt`."""

    LK_UNLCK, LK_NBLCK = 0, 2

    def __init__(self) -> None:
        super().__init__("msvcrt")
        self.held: dict[Bytes, int] = {}
        self.fails = 0

    def locking(self, descriptor: int, mode: int, count: int) -> None:
        assert count == 1
        if self.fails:
            raise OSError(self.fails, os.strerror(self.fails))
        found = os.fstat(descriptor)
        place = (found.st_dev, found.st_ino, os.lseek(descriptor, 0, os.SEEK_CUR))
        if mode == self.LK_NBLCK:
            if place in self.held:
                raise OSError(errno.EACCES, "Permission denied")
            self.held[place] = descriptor
        else:
            assert mode == self.LK_UNLCK
            if self.held.pop(place, None) != descriptor:
                raise OSError(errno.EACCES, "nothing of that is locked by it")


@pytest.fixture
def locks() -> Locks:
    return Locks()


@pytest.fixture
def windows(locks: Locks, monkeypatch: pytest.MonkeyPatch) -> Any:
    """A second copy of the module, imported as if on Windows."""
    assert ownership.__file__ is not None
    spec = importlib.util.spec_from_file_location(
        "bunqueue_py.sqlite.ownership_on_windows", ownership.__file__
    )
    assert spec is not None
    assert spec.loader is not None
    made = importlib.util.module_from_spec(spec)
    monkeypatch.setattr(sys, "platform", "win32")
    monkeypatch.setitem(sys.modules, "msvcrt", locks)
    spec.loader.exec_module(made)
    return made


def take_there(windows: Any, path: str) -> Any:
    return windows.Ownership.take(path, 0, SystemClock())


def test_on_windows_the_text_of_a_locked_file_can_be_read(
    windows: Any, locks: Locks, path: str
) -> None:
    owned = take_there(windows, path)
    with open(path + ".lock") as file:
        text = file.read()
    assert text.startswith(f"{os.getpid()}\n")
    ((_, _, place),) = locks.held
    assert place > 1_000_000 > len(text)
    assert os.path.getsize(path + ".lock") == len(text)
    owned.release()


def test_on_windows_a_second_manager_is_refused_with_the_name_of_the_owner(
    windows: Any, locks: Locks, path: str
) -> None:
    owned = take_there(windows, path)
    with pytest.raises(StorageLockedError, match="another manager of this process") as reported:
        take_there(windows, path)
    assert reported.value.pid == os.getpid()
    assert len(locks.held) == 1
    owned.release()
    assert not locks.held
    take_there(windows, path).release()


def test_on_windows_the_lock_file_is_deleted(windows: Any, path: str) -> None:
    take_there(windows, path).release()
    assert not os.path.exists(path + ".lock")
    owned = take_there(windows, path)
    assert owned.find_problem() is None
    owned.release()
    owned.release()  # A second release does nothing.


def test_on_windows_a_lock_file_that_is_being_deleted_is_opened_again(
    windows: Any, path: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    real = os.open

    def refuse_once(*args: Any) -> int:
        monkeypatch.setattr(os, "open", real)
        raise PermissionError(errno.EACCES, "Permission denied")

    monkeypatch.setattr(os, "open", refuse_once)
    take_there(windows, path).release()


def test_on_windows_other_lock_errors_are_not_mistaken_for_another_owner(
    windows: Any, locks: Locks, path: str
) -> None:
    locks.fails = errno.EIO
    with pytest.raises(StorageError) as reported:
        take_there(windows, path)
    assert not isinstance(reported.value, StorageLockedError)
    assert "jobs.db.lock" in str(reported.value)
