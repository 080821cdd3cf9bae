"""The transport on Windows: a named pipe, for processes that can read the owner's key.

It calls `_winapi`, as `multiprocessing` and `asyncio` do. The pipes of
`multiprocessing.connection` have no timeout for sending or accepting, and they accept clients
from other machines.
"""

from __future__ import annotations

import ctypes
import hmac
import os
import re
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from math import ceil
from typing import TYPE_CHECKING, NamedTuple, TypeVar

from bunqueue_py._arguments import shown
from bunqueue_py.core.clock import new_secret
from bunqueue_py.errors import StorageError
from bunqueue_py.share.transport import BacklogFull, Disconnected, Exchange, NoAddress

assert sys.platform == "win32" or not TYPE_CHECKING  # mypy checks the rest for Windows only

_T = TypeVar("_T")

_PRIVATE = "D:P(A;OICI;FA;;;SY)(A;OICI;FA;;;BA)(A;OICI;FA;;;S-1-3-4)"
"""An access list for the system, administrators and the folder's owner, with nothing inherited.
`os.mkdir(mode=0o700)` sets the same one, but older releases of Python ignore the mode."""
_TEXT = re.compile(rb"([0-9a-f]{32})\n([0-9a-f]{64})\n")
_RETRY_S = 0.01


class PipeAddress(NamedTuple):
    """The random part of a pipe's name, and the key that both sides must know."""

    name: str
    key: str

    @classmethod
    def new(cls) -> PipeAddress:
        """Returns an address that nobody can guess."""
        return cls(new_secret(), new_secret() + new_secret())

    @property
    def pipe(self) -> str:
        """The pipe's path. The key file holds only its end, so it cannot name another machine."""
        return rf"\\.\pipe\bunqueue-{self.name}"


def address_path(database: str) -> str:
    """Returns the path of the file with the address, given the database's real path."""
    return os.path.join(f"{database}.pipe", "key")


def read_address(path: str) -> PipeAddress | None:
    """Returns the address, or `None` if the file is missing, incomplete or damaged."""

    def read() -> bytes:
        with open(path, "rb") as file:
            return file.read(200)

    try:
        match = _TEXT.fullmatch(_retried(read, 20))
    except (FileNotFoundError, NotADirectoryError):
        return None
    return None if match is None else PipeAddress(match[1].decode(), match[2].decode())


def write_address(path: str, address: PipeAddress) -> None:
    """Writes the address into a new folder, since an existing one may be readable by others."""

    def write() -> None:
        delete_address(path)
        _make_private_folder(os.path.dirname(path))
        with open(path, "xb") as file:
            file.write(f"{address.name}\n{address.key}\n".encode())

    _retried(write, 100)


def delete_address(path: str) -> None:
    """Deletes the file and its folder."""
    with suppress(FileNotFoundError):
        _retried(lambda: os.unlink(path), 5)
    with suppress(FileNotFoundError):
        os.rmdir(os.path.dirname(path))


def _retried(call: Callable[[], _T], retries: int) -> _T:
    """Retries the call after an `OSError`, because Windows cannot delete a file that is being read,
    or open one that is being deleted."""
    for _ in range(retries):
        try:
            return call()
        except (FileNotFoundError, NotADirectoryError):
            raise
        except OSError:
            threading.Event().wait(_RETRY_S)
    return call()


class _SecurityAttributes(ctypes.Structure):
    _fields_ = (
        ("length", ctypes.c_ulong),
        ("descriptor", ctypes.c_void_p),
        ("inherit", ctypes.c_int),
    )


def _make_private_folder(folder: str) -> None:
    kernel = ctypes.WinDLL("kernel32", use_last_error=True)
    security = ctypes.WinDLL("advapi32", use_last_error=True)
    parse = security.ConvertStringSecurityDescriptorToSecurityDescriptorW
    descriptor = ctypes.c_void_p()
    if not parse(_PRIVATE, 1, ctypes.byref(descriptor), None):
        raise ctypes.WinError(ctypes.get_last_error())
    try:
        attributes = _SecurityAttributes(ctypes.sizeof(_SecurityAttributes), descriptor, False)
        if not kernel.CreateDirectoryW(folder, ctypes.byref(attributes)):
            raise ctypes.WinError(ctypes.get_last_error())
    finally:
        kernel.LocalFree(descriptor)


assert sys.platform == "win32" or not TYPE_CHECKING  # mypy checks the rest for Windows only

if sys.platform == "win32":
    import _winapi


_BUFFER = 1 << 16
_BUSY_MS = 20
"""How long to wait for a free instance of the pipe: the owner creates one after each `accept`."""
_REJECT_REMOTE_CLIENTS = 0x8
_ANONYMOUS = 0x100000
"""`SECURITY_SQOS_PRESENT` with the impersonation level "anonymous". Without it, a process that has
taken the name of a dead owner's pipe could act as the user who connects."""


class PipeStream:
    """One end of a pipe. See `transport.Stream`."""

    def __init__(self, handle: int, key: str, *, is_owner: bool) -> None:
        self._handle: int | None = handle
        self._key = key.encode()
        self._is_owner = is_owner
        self._timeout_ms: int = _winapi.INFINITE
        #: An operation stays pending after a timeout, and the next call continues it. Cancelling a
        #: write could leave a part of its data sent.
        self._pending: dict[str, _winapi.Overlapped] = {}
        #: Windows reuses the number of a closed handle at once, so no call may race with `close`
        self._lock = threading.RLock()

    def authenticate(self, exchange: Exchange) -> None:
        """Raises `Disconnected` unless the other side proves that it knows the key. Each side signs
        both random challenges and its role, so a proof cannot be replayed or echoed."""
        ours = new_secret().encode()
        theirs = exchange(ours, len(ours))
        challenges = ours + theirs if self._is_owner else theirs + ours
        owner, client = (
            hmac.digest(self._key, role + challenges, "sha256") for role in (b"owner", b"client")
        )
        proof, expected = (owner, client) if self._is_owner else (client, owner)
        if not hmac.compare_digest(exchange(proof, len(expected)), expected):
            raise Disconnected

    def settimeout(self, seconds: float | None) -> None:
        longest = _winapi.INFINITE
        self._timeout_ms = longest if seconds is None else ceil(min(seconds * 1000, longest))

    def send(self, data: bytes | memoryview) -> int:
        part = data[:_BUFFER]
        return self._run("send", lambda pipe: _winapi.WriteFile(pipe, part, True)[0])[0]

    def recv(self, size: int) -> bytes:
        size = min(size, _BUFFER)
        _, read = self._run("recv", lambda pipe: _winapi.ReadFile(pipe, size, True)[0])
        return read.getbuffer() or b""

    def await_client(self) -> None:
        """Waits until a process has opened the other end."""
        # If the client has left already, the first read will notice.
        with suppress(BrokenPipeError):
            self._run("accept", lambda pipe: _winapi.ConnectNamedPipe(pipe, True))

    def _run(
        self, kind: str, start: Callable[[int], _winapi.Overlapped]
    ) -> tuple[int, _winapi.Overlapped]:
        """Starts an operation unless it is pending, and waits for it. Returns the number of bytes
        that it has transferred, and the operation."""
        while True:
            with self._lock:
                handle = self._open_handle()
                if kind not in self._pending:
                    self._pending[kind] = start(handle)
                operation = self._pending[kind]
            try:
                ended = _winapi.WaitForMultipleObjects([operation.event], False, self._timeout_ms)
            except InterruptedError:  # Ctrl-C was pressed, and its handler did not raise.
                continue
            if ended == _winapi.WAIT_TIMEOUT:
                raise TimeoutError
            with self._lock:
                self._open_handle()
                size, error = self._pending.pop(kind).GetOverlappedResult(True)
            if not error:
                return size, operation
            # Windows cancels the operations of a thread that exits. The loop starts a read or an
            # accept again, but not a write, which may have sent a part of its data.
            if kind == "send":
                raise ConnectionAbortedError

    def _open_handle(self) -> int:
        if self._handle is None:
            raise ConnectionAbortedError
        return self._handle

    def spin(self, until: float) -> None:
        """Does nothing: polling a pipe is not known to be faster than sleeping."""

    def close(self) -> None:
        with self._lock:
            handle, self._handle = self._handle, None
            for kind in list(self._pending):
                operation = self._pending.pop(kind)
                with suppress(OSError):
                    operation.cancel()
                # Wait for the cancellation. Until then, Windows may write to the buffer.
                with suppress(OSError):
                    operation.GetOverlappedResult(True)
            if handle is not None:
                _winapi.CloseHandle(handle)

    end = close


class Listener:
    """A pipe with a random name. See `transport.Listener`."""

    def __init__(self, database: str) -> None:
        self._database = database
        self.path = address_path(database)
        self._address = PipeAddress.new()
        self._is_closed = False
        self._next = self._new_instance(_winapi.FILE_FLAG_FIRST_PIPE_INSTANCE)
        try:
            write_address(self.path, self._address)
        except OSError as error:
            self._next.close()
            raise StorageError(
                f"{shown(os.path.dirname(self.path))}: this folder cannot be created or replaced "
                f"({error.strerror or error}), and share needs it. Close any program that has "
                "its files open, delete it, or open the file without share"
            ) from error

    def _new_instance(self, flags: int = 0) -> PipeStream:
        handle = _winapi.CreateNamedPipe(
            self._address.pipe,
            _winapi.PIPE_ACCESS_DUPLEX | _winapi.FILE_FLAG_OVERLAPPED | flags,
            _REJECT_REMOTE_CLIENTS,
            _winapi.PIPE_UNLIMITED_INSTANCES,
            _BUFFER,
            _BUFFER,
            0,
            _winapi.NULL,
        )
        return PipeStream(handle, self._address.key, is_owner=True)

    def accept(self, seconds: float) -> PipeStream | None:
        stream = self._next
        stream.settimeout(seconds)
        try:
            stream.await_client()
        except TimeoutError:
            return None
        self._next = self._new_instance()
        if self._is_closed:  # `close` may have missed the new instance
            self._next.close()
        stream.settimeout(None)
        return stream

    def is_lost(self) -> bool:
        if read_address(self.path) == self._address:
            return False
        os.stat(self._database)  # This raises if the database is gone too.
        return True

    def close(self) -> None:
        self._is_closed = True
        with suppress(OSError):
            if read_address(self.path) == self._address:
                delete_address(self.path)
        self._next.close()


def connect(database: str) -> PipeStream:
    """Opens the pipe of the database's owner. Raises `Disconnected` if there is none."""
    try:
        address = read_address(address_path(database))
        if address is None:
            raise NoAddress
        with suppress(OSError):
            _winapi.WaitNamedPipe(address.pipe, _BUSY_MS)
        handle = _winapi.CreateFile(
            address.pipe,
            _winapi.GENERIC_READ | _winapi.GENERIC_WRITE,
            0,
            _winapi.NULL,
            _winapi.OPEN_EXISTING,
            _winapi.FILE_FLAG_OVERLAPPED | _ANONYMOUS,
            _winapi.NULL,
        )
    except PermissionError as error:
        raise StorageError(
            f"{shown(database)} is shared by another user or by an administrator, and this process "
            "may not read the owner's key or open its pipe: run all processes as the same user"
        ) from error
    except OSError as error:
        is_busy = error.winerror == _winapi.ERROR_PIPE_BUSY
        raise (BacklogFull if is_busy else Disconnected) from error
    return PipeStream(handle, address.key, is_owner=False)
