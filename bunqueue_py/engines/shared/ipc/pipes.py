"""The transport on Windows: a named pipe, for processes that can read the owner's key.

It calls `_winapi`, as `multiprocessing` and `asyncio` do. The pipes of `multiprocessing.connection`
have no timeout for sending or accepting, and they accept clients from other machines.
"""

from __future__ import annotations

import hmac
import os
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from math import ceil
from typing import TYPE_CHECKING

from bunqueue_py._util.reprs import shown
from bunqueue_py.clock import new_secret
from bunqueue_py.engines.shared.ipc.transport import BacklogFull, Disconnected, Exchange, NoAddress
from bunqueue_py.errors import StorageError

assert sys.platform == "win32" or not TYPE_CHECKING  # mypy checks the rest for Windows only

if sys.platform == "win32":
    import _winapi

    from bunqueue_py.engines.shared.ipc.pipe_address import (
        PipeAddress,
        address_path,
        delete_address,
        read_address,
        write_address,
    )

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
