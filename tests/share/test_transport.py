"""How processes reach the owner of a file: bad peers, the key on Windows, and simulated macOS."""

from __future__ import annotations

import builtins
import ctypes
import errno
import os
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import QueueManager, SqliteStorage, StorageError, StorageLockedError
from bunqueue_py.share import channel, links, pipes, server, sockets
from bunqueue_py.share.transport import Stream
from tests.share.programs import OWNER, address_file, impatient, problems, program
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.slow
on_windows = pytest.mark.skipif(sys.platform != "win32", reason="needs named pipes")

CHALLENGE = PROOF = 32
"""The lengths of the challenge and of the proof, in bytes."""


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path.resolve() / "jobs.db"


@pytest.fixture
def owner(path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[QueueManager]:
    monkeypatch.setattr(server, "CHECK_S", 0.05)
    with QueueManager(path, share=True) as manager:
        yield manager


@contextmanager
def stranger(path: Path) -> Iterator[Stream]:
    """A connection to the owner on which nothing has been sent."""
    stream = (pipes if sys.platform == "win32" else sockets).connect(str(path))
    with closing(stream):
        stream.settimeout(TIMEOUT)
        yield stream


def read_to_the_end(stream: Stream) -> bytes:
    found = b""
    with suppress(ConnectionError):
        while part := stream.recv(1000):
            found += part
    return found


def join_briefly(path: Path) -> None:
    QueueManager(SqliteStorage(path, lock_timeout=0.05), share="join").close()


# -- every system ----------------------------------------------------------------------------------


def test_a_silent_peer_does_not_block_other_processes(
    owner: QueueManager, path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "GREETING_S", 3600)
    with stranger(path), QueueManager(path, share="join") as joined:
        assert joined.push("q", 1) == owner.pull("q")


def test_a_silent_peer_is_dropped_but_an_idle_process_is_not(
    owner: QueueManager, path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "GREETING_S", 0.2)
    owner.push("q")
    with QueueManager(path, share="join") as joined:
        job = joined.pull("q")
        for _ in range(2):
            with stranger(path) as silent:
                assert len(read_to_the_end(silent)) <= CHALLENGE
        assert joined.ack(job).applied


def test_the_address_of_a_dead_owner_is_refused_and_then_replaced(path: Path) -> None:
    with program(path, OWNER) as dead:
        assert dead.read() == "open"
    assert address_file(path).exists()
    with pytest.raises(StorageLockedError, match="no process has opened"):
        join_briefly(path)
    with QueueManager(path, share=True) as first, QueueManager(path, share="join") as joined:
        assert joined.push("q", 1) == first.pull("q")
    assert not [*path.parent.glob("*.pipe"), *path.parent.glob("*.sock")]


def test_status_does_not_name_an_owner_that_was_killed(path: Path) -> None:
    with program(path, OWNER) as dead:
        assert dead.read() == "open"
    command = [sys.executable, "-m", "bunqueue_py", "--at", str(path), "status"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT)
    assert "no process has it open" in done.stderr


def test_a_message_larger_than_the_buffers_is_transferred_in_both_directions(
    owner: QueueManager, path: Path
) -> None:
    data = " ".join(map(str, range(100_000)))
    with QueueManager(path, share="join") as joined:
        joined.push("q", data)
        assert joined.pull("q").data == data


def test_a_connection_that_has_spun_still_waits_to_send_and_to_receive(
    owner: QueueManager, path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(channel, "_SPIN_S", 0.1)
    data = "x" * 900_000
    with QueueManager(path, share="join") as joined:
        for _ in range(3):
            joined.counts("q")
        joined.push("q", data)
        assert joined.pull("empty", 0.2) is None
        assert joined.pull("q").data == data


def test_many_threads_connect_at_once(owner: QueueManager, path: Path) -> None:
    with QueueManager(path, share="join") as joined, ThreadPoolExecutor(20) as pool:
        pulls = [pool.submit(joined.pull, "q", TIMEOUT) for _ in range(20)]
        owner.push_batch("q", [("job", n) for n in range(20)])
        assert sorted(pull.result().data for pull in pulls) == list(range(20))


def test_a_peer_that_left_before_it_was_accepted_is_not_an_error(path: Path) -> None:
    path.touch()
    with closing(channel.listen(str(path))) as listener:
        with stranger(path):
            pass
        with closing(listener.accept(TIMEOUT)) as stream:
            assert read_to_the_end(stream) == b""


def test_a_late_reply_arrives_after_the_calling_thread_has_exited(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(links, "WARN_AFTER_S", 0.1)  # how often a waiting call checks its timeout
    with program(path, OWNER) as other:
        assert other.read() == "open"
        with QueueManager(path, share="join") as joined:
            joined.push("q")
            with other.frozen(), impatient(joined), ThreadPoolExecutor() as pool:
                assert pool.submit(joined.push, "q").exception().accepted
            until(lambda: joined.counts("q").waiting == 2, "the job has arrived")


# -- the key on Windows ----------------------------------------------------------------------------


@on_windows
@pytest.mark.parametrize("answer", ["a wrong proof", "the owner's own proof"])
def test_a_peer_without_the_key_is_not_served(
    owner: QueueManager, path: Path, answer: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "GREETING_S", 3600)  # so that only the refusal ends the connection
    with stranger(path) as stream:
        stream.send(stream.recv(CHALLENGE))
        proof = stream.recv(PROOF)
        stream.send(bytes(PROOF) if answer == "a wrong proof" else proof)
        assert read_to_the_end(stream) == b""
    assert owner.health().joined == ()


@on_windows
def test_nothing_is_sent_to_a_listener_without_the_key(path: Path) -> None:
    with closing(channel.listen(str(path))) as listener, ThreadPoolExecutor() as pool:
        joins = pool.submit(join_briefly, path)
        with closing(listener.accept(TIMEOUT)) as stream:
            listener.close()
            stream.settimeout(TIMEOUT)
            stream.send(bytes(CHALLENGE + PROOF))
            assert len(read_to_the_end(stream)) == CHALLENGE + PROOF
        with pytest.raises(StorageLockedError):
            joins.result()


@on_windows
@pytest.mark.parametrize("key", [b"0" * 64 + b"\n", b"", b"\xff"], ids=["wrong", "none", "binary"])
def test_a_damaged_key_is_replaced_while_a_process_retries(
    path: Path, key: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "CHECK_S", 0.5)  # longer than the pause between two retries
    with QueueManager(path, share=True) as owner:
        file = address_file(path)
        file.write_bytes(file.read_bytes().split()[0] + b"\n" + key)
        with QueueManager(path, share="join") as joined:
            assert joined.push("q", 1) == owner.pull("q")


@on_windows
def test_a_process_that_may_not_read_the_key_gets_an_explanation(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    real = open

    def refuse_the_key(file: Any, *args: Any, **options: Any) -> Any:
        if file == str(address_file(path)):
            raise PermissionError(errno.EACCES, "Permission denied")
        return real(file, *args, **options)

    monkeypatch.setattr(builtins, "open", refuse_the_key)
    with pytest.raises(StorageError, match="run all processes as the same user"):
        join_briefly(path)


@on_windows
def test_other_users_have_no_access_to_the_folder_of_the_key(
    owner: QueueManager, path: Path
) -> None:
    security, access_list = ctypes.windll.advapi32, 4
    folder = str(address_file(path).parent)
    found, size, text = ctypes.create_string_buffer(4096), ctypes.c_ulong(), ctypes.c_wchar_p()
    assert security.GetFileSecurityW(folder, access_list, found, 4096, ctypes.byref(size))
    assert security.ConvertSecurityDescriptorToStringSecurityDescriptorW(
        found, 1, access_list, ctypes.byref(text), None
    )
    for group in ("WD", "BU", "AU"):  # everyone, users, and authenticated users
        assert f";{group})" not in text.value


@on_windows
def test_the_key_is_never_written_into_an_existing_folder(path: Path) -> None:
    other = address_file(path).with_name("other")
    other.parent.mkdir()
    other.touch()
    with pytest.raises(StorageError, match="cannot be created or replaced"):
        QueueManager(path, share=True)
    assert list(other.parent.iterdir()) == [other]
    other.unlink()
    QueueManager(path, share=True).close()


@on_windows
def test_a_new_owner_waits_for_a_reader_of_the_old_key(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file, real = address_file(path), os.unlink
    file.parent.mkdir()
    with file.open("wb") as held:

        def unlink(name: str) -> None:
            try:
                real(name)
            except PermissionError:
                held.close()
                raise

        monkeypatch.setattr(os, "unlink", unlink)
        QueueManager(path, share=True).close()
        assert held.closed


# -- macOS, simulated ------------------------------------------------------------------------------


@pytest.mark.posix
@pytest.mark.parametrize("length", [10, 80, 200])
def test_a_file_with_a_long_path_can_be_shared_without_procfs(
    tmp_path: Path, length: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = tmp_path / ("f" * 100)
    folder.mkdir()
    path, isdir = folder / ("n" * length), os.path.isdir
    monkeypatch.setattr(os.path, "isdir", lambda name: name != "/proc/self/fd" and isdir(name))
    # The prefix makes this path as long as that of the temporary folder on macOS.
    with tempfile.TemporaryDirectory(prefix="T" * 35, dir="/tmp") as temporary:
        monkeypatch.setattr(tempfile, "tempdir", temporary)
        with QueueManager(path, share=True) as first, QueueManager(path, share="join") as joined:
            assert joined.push("q", 1) == first.pull("q")
        assert not os.listdir(temporary)
    assert not [file for file in folder.iterdir() if file.is_socket()]


@pytest.mark.posix
def test_an_owner_out_of_file_descriptors_reports_it_and_recovers(
    owner: QueueManager, path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def accept(_: socket.socket) -> None:
        raise OSError(errno.EMFILE, "Too many open files")

    with monkeypatch.context() as patch:
        patch.setattr(socket.socket, "accept", accept)
        until(lambda: "ulimit -n" in problems(owner), "the fault is reported")
    with QueueManager(path, share="join") as joined:
        assert joined.push("q", 1) == owner.pull("q")
    until(lambda: owner.health().ok, "the fault has ended")


@contextmanager
def full_backlog() -> Iterator[threading.Semaphore]:
    """Refuses connections as macOS does. Yields a count of the refusals."""
    refusals = threading.Semaphore(0)

    def connect(*_: Any) -> None:
        refusals.release()
        raise ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(socket.socket, "connect", connect)
        yield refusals


@pytest.mark.posix
def test_an_owner_with_a_full_backlog_is_not_reported_as_missing(
    owner: QueueManager, path: Path
) -> None:
    with full_backlog(), pytest.raises(StorageLockedError, match="has not accepted a connection"):
        join_briefly(path)


@pytest.mark.posix
def test_calls_and_runs_survive_a_full_backlog(owner: QueueManager, path: Path) -> None:
    job = owner.push("q", attempts=1)
    with QueueManager(path, share=True) as joined, ThreadPoolExecutor() as pool:
        held = joined.pull("q")
        with full_backlog() as refusals:
            # Only one of the two pulls finds an open connection, so the other has to connect.
            pulls = [pool.submit(joined.pull, "later", TIMEOUT) for _ in range(2)]
            assert all(refusals.acquire(timeout=TIMEOUT) for _ in range(3))
        owner.push_batch("later", [("job", None)] * 2)
        assert all(pull.result() for pull in pulls)
        assert joined.ack(held, "done").applied
    assert job.result(TIMEOUT) == "done"
