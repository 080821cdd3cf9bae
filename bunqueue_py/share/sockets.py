"""The transport on POSIX systems: a Unix socket beside the file, with the file's permissions."""

from __future__ import annotations

import os
import select
import socket
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING
from weakref import WeakSet

from bunqueue_py._arguments import shown
from bunqueue_py.core.clock import elapsed, new_secret
from bunqueue_py.core.util import forks
from bunqueue_py.errors import StorageError
from bunqueue_py.share.transport import BacklogFull, Disconnected, Exchange, NoAddress
from bunqueue_py.sqlite.ownership import give_access_like

assert sys.platform != "win32" or not TYPE_CHECKING  # mypy does not check the rest for Windows

_NO_SIGNAL: int = getattr(socket, "MSG_NOSIGNAL", 0)
"""Without this flag, a write to a dead process kills a program that does not ignore SIGPIPE."""
_MAX_NAME = 80
"""A longer file name is replaced by its hash in the name of the socket."""
_MAX_ADDRESS = 100
"""A little less than the lowest limit that any system has for a socket address."""


_sockets: WeakSet[socket.socket] = WeakSet()


def _close_inherited() -> None:
    """Closes a forked child's copies of the sockets. They would keep the connections open after the
    parent has died, so the other side would not notice the death."""
    for inherited in list(_sockets):
        inherited.close()


forks.on_fork(_close_inherited)


def _registered(sock: socket.socket) -> socket.socket:
    sock.settimeout(None)  # The application may have called `socket.setdefaulttimeout`.
    _sockets.add(sock)
    return sock


class SocketStream:
    """A connected socket. See `transport.Stream`."""

    __slots__ = ("_poll", "_socket", "close", "recv", "settimeout")

    def __init__(self, opened: socket.socket) -> None:
        self._socket = _registered(opened)
        self.recv = opened.recv
        self.settimeout = opened.settimeout
        self.close = opened.close
        self._poll = select.poll() if hasattr(select, "poll") else None  # eventlet removes it
        if self._poll is not None:
            self._poll.register(opened, select.POLLIN)

    def authenticate(self, exchange: Exchange) -> None:
        """Does nothing: the system has checked the socket file's permissions on `connect`."""

    def send(self, data: bytes | memoryview) -> int:
        return self._socket.send(data, _NO_SIGNAL)

    def spin(self, until: float) -> None:
        if self._poll is not None:
            if self._socket.gettimeout():
                # With a timeout, Python makes an extra system call before each `send` and `recv`.
                with suppress(OSError):  # Another thread has closed the socket.
                    self._socket.settimeout(0)
            poll = self._poll.poll
            now = elapsed.perf_counter
            while not poll(0) and now() < until:
                os.sched_yield()  # The owner may be waiting for this core.

    def end(self) -> None:
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)
        self._socket.close()


def socket_path(database: str) -> str:
    """The path of the database's socket, given the database's real path."""
    folder, name = os.path.split(database)
    if len(os.fsencode(name)) > _MAX_NAME:
        from hashlib import sha256  # Imported only here, because it loads OpenSSL.

        name = sha256(os.fsencode(name)).hexdigest()[:32]
    return os.path.join(folder, f"{name}.sock")


@contextmanager
def _address(path: str, *, to_bind: bool = False) -> Iterator[str]:
    """Yields an address for the socket. A path that is too long is replaced by a shorter alias."""
    if len(os.fsencode(path)) <= _MAX_ADDRESS:
        yield path
        return
    folder, name = os.path.split(path)
    if os.path.isdir("/proc/self/fd"):
        descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
        try:
            yield f"/proc/self/fd/{descriptor}/{name}"
        finally:
            os.close(descriptor)
        return
    with tempfile.TemporaryDirectory(prefix="bq") as short:
        link = os.path.join(short, "f")
        if not to_bind:
            os.symlink(path, link)
            yield link
            return
        # `bind` does not follow a link in the last part of a path. So link to the folder, bind to a
        # short name in it, and rename the socket afterwards.
        os.symlink(folder, link)
        temporary = f".{new_secret()[:8]}"
        yield os.path.join(link, temporary)
        try:
            os.rename(os.path.join(folder, temporary), path)
        except OSError:
            os.unlink(os.path.join(folder, temporary))
            raise


class Listener:
    """A `transport.Listener` on a socket that is open to all users who may write to the database.
    It deletes an existing socket, which must be a dead process's, since the caller owns the
    database."""

    def __init__(self, database: str) -> None:
        self._database = database
        path = self.path = socket_path(database)
        sock = self._socket = _registered(socket.socket(socket.AF_UNIX, socket.SOCK_STREAM))
        try:
            with suppress(FileNotFoundError):
                os.unlink(path)
            # Linux creates the file with the socket's mode. That matters where `chmod` is refused.
            with suppress(OSError):
                os.fchmod(sock.fileno(), os.stat(database).st_mode & 0o666 | 0o600)
            with _address(path, to_bind=True) as address:
                sock.bind(address)
            # Nobody can connect before `listen`, so the permissions apply from the start.
            give_access_like(database, path)
            sock.listen(socket.SOMAXCONN)
            self._file = os.stat(path)
        except OSError as error:
            sock.close()
            raise StorageError(
                f"{shown(path)}: a socket cannot be created ({error.strerror or error}), and "
                "share needs one beside the file. Put the file on a local disk, or open it without "
                "share"
            ) from error

    def accept(self, seconds: float) -> SocketStream | None:
        self._socket.settimeout(seconds)
        try:
            return SocketStream(self._socket.accept()[0])
        except TimeoutError:
            return None

    def _is_in_place(self) -> bool:
        with suppress(OSError):
            return os.path.samestat(self._file, os.stat(self.path))
        return False

    def is_lost(self) -> bool:
        if self._is_in_place():
            return False
        os.stat(self._database)  # This raises if the database is gone too.
        try:
            connect(self._database).end()
        except BacklogFull:
            pass
        except Disconnected:
            return True
        raise StorageError(f"another process listens at {shown(self.path)}: stop one of the two")

    def close(self) -> None:
        if self._is_in_place():
            with suppress(OSError):
                os.unlink(self.path)
        with suppress(OSError):  # On some systems, this wakes the thread that waits in `accept`.
            self._socket.shutdown(socket.SHUT_RDWR)
        self._socket.close()


def connect(database: str) -> SocketStream:
    """Connects to the database's owner without waiting. Raises `Disconnected` if there is none."""
    sock = _registered(socket.socket(socket.AF_UNIX, socket.SOCK_STREAM))
    try:
        sock.setblocking(False)
        with _address(socket_path(database)) as address:
            sock.connect(address)
    except PermissionError as error:
        sock.close()
        raise StorageError(
            f"{shown(database)} is shared by another user, and this user may not write to it: "
            "give both users write permission for the file and its folder, then restart the owner"
        ) from error
    except FileNotFoundError as error:
        sock.close()
        raise NoAddress from error
    except OSError as error:
        sock.close()
        # macOS refuses a connection if the backlog is full, so the owner may still be alive.
        raise (BacklogFull if isinstance(error, BlockingIOError) else Disconnected) from error
    return SocketStream(sock)
