"""The socket beside a file through which other processes reach its owner."""

from __future__ import annotations

import json
import os
import select
import socket
import struct
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from hashlib import sha256
from typing import Any
from weakref import WeakSet

from .. import forks
from ..clock import elapsed
from ..durations import shown
from ..errors import StorageError, ValidationError
from ..serializers import _make_encode
from ..storage.sqlite.ownership import give_access_like

Message = tuple[list[object], list[bytes]]
"""What a message says, as JSON has it, and its blobs."""

HAS_SOCKETS = hasattr(socket, "AF_UNIX")
MAX_BYTES = 1 << 30
"""The most that one message may have. A batch that is larger is to be added in parts."""


_HEAD = struct.Struct("!4sII")
_HEAD_SIZE, _pack_head, _unpack_head = _HEAD.size, _HEAD.pack, _HEAD.unpack_from
_MARK = b"bunq"
_CHUNK = 1 << 16
_SPIN_S = 0.0002
_NO_SIGNAL: int = getattr(socket, "MSG_NOSIGNAL", 0)
"""Without it, writing to a process that has ended kills a program that does not ignore SIGPIPE."""
_MAX_NAME = 80
_MAX_ADDRESS = 100
"""A little less than the shortest address that a system takes."""


class Disconnected(Exception):
    """The other process has ended, or has closed the connection."""


class BacklogFull(Disconnected):
    """The owner lives, and has too many connections that it has not accepted."""


class OwnerSilent(Exception):
    """The owner lives, and has not answered in time."""

    connection: Connection | None = None
    """Where its reply will come, if it has got the whole message."""


_sockets: WeakSet[socket.socket] = WeakSet()


def _close_inherited() -> None:
    """While a forked child has a copy of a socket, nobody notices the death of its parent."""
    for inherited in list(_sockets):
        inherited.close()


forks.on_fork(_close_inherited)


def _ours(made: socket.socket) -> socket.socket:
    made.settimeout(None)  # whatever the application has given to `socket.setdefaulttimeout`
    _sockets.add(made)
    return made


# `json.dumps` would make an encoder for every message
_to_json = _make_encode(any_value=True)
_scan: Any = json.JSONDecoder().scan_once  # type: ignore[attr-defined]


class Connection:
    """One connection: messages go both ways. For one thread at a time in each direction.

    `allowed`: the seconds that the other side may take for its reply before that is silence.
    """

    __slots__ = ("_is_prompt", "_on_silence", "_pause", "_poll", "_rest", "_socket", "allowed")

    def __init__(self, opened: socket.socket) -> None:
        self._socket = _ours(opened)
        self._rest = b""
        self._on_silence: Callable[[float], float] | None = None
        self._pause: float | None = None
        self.allowed = 0.0
        self._is_prompt = False
        self._poll = select.poll() if hasattr(select, "poll") else None  # eventlet removes it
        if self._poll is not None:
            self._poll.register(opened, select.POLLIN)

    def watch(self, on_silence: Callable[[float], float] | None) -> None:
        """Has `on_silence` called while the other side neither reads nor writes: with 0 at first,
        then with the seconds so far less `allowed`, so with a negative number while it is in time.
        It returns after how many more seconds it wants to be called again, or raises."""
        self._on_silence = on_silence
        self._pause = None if on_silence is None else on_silence(0)
        self._socket.settimeout(self._pause)

    def send(self, values: list[object], blobs: list[bytes]) -> None:
        """Raises `Disconnected`, and `ValidationError` for a message that is too long."""
        sizes = [*map(len, blobs)]
        text, size = "".join(_to_json([sizes, *values], 0)).encode(), sum(sizes)
        if len(text) + size > MAX_BYTES:
            raise ValidationError(
                f"a message between processes may have {MAX_BYTES:,} bytes, not "
                f"{len(text) + size:,}: split it into several calls"
            )
        message = b"".join([_pack_head(_MARK, len(text), size), text, *blobs])
        sent = self._transfer(self._socket.send, message, _NO_SIGNAL)
        while sent < len(message):
            sent += self._transfer(self._socket.send, memoryview(message)[sent:], _NO_SIGNAL)

    def receive_reply(self) -> Message:
        """`receive` after a `send`. If the last reply came at once, looks for this one without
        sleeping: to be woken takes about as long as the call, and costs the owner as much again."""
        now = elapsed.perf_counter
        began = now()
        if self._is_prompt and self._poll is not None:
            look, until = self._poll.poll, began + _SPIN_S
            while not look(0) and now() < until:
                os.sched_yield()  # the owner may be waiting for this core
        reply = self.receive()
        self._is_prompt = now() - began < _SPIN_S
        return reply

    def receive(self) -> Message:
        """Waits for the next message. Raises `Disconnected`, also for what is none of ours. May be
        called again after `on_silence` has raised."""
        found = self._rest = self._rest or self._transfer(self._socket.recv, _CHUNK)
        if len(found) < _HEAD_SIZE:
            found = self._fill(_HEAD_SIZE)
        mark, length, size = _unpack_head(found)
        if mark != _MARK or length + size > MAX_BYTES:
            raise Disconnected
        at = _HEAD_SIZE + length
        if len(found) < at + size:
            found = self._fill(at + size)
        self._rest = found[at + size :]
        try:
            (sizes, *values), _ = _scan(found[_HEAD_SIZE:at].decode(), 0)
        except (StopIteration, ValueError, TypeError, RecursionError):
            raise Disconnected from None
        blobs = []
        for part in sizes:
            blobs.append(found[at : (at := at + part)])
        return values, blobs

    def _fill(self, size: int) -> bytes:
        """Reads until at least `size` bytes are buffered, and returns the buffer."""
        parts, have = [self._rest], len(self._rest)
        try:
            while have < size:
                part = self._transfer(self._socket.recv, max(_CHUNK, min(size - have, 1 << 24)))
                if not part:
                    raise Disconnected
                parts.append(part)
                have += len(part)
        finally:
            self._rest = b"".join(parts)
        return self._rest

    def _transfer(self, call: Callable[[Any, int], Any], argument: object, flags: int = 0) -> Any:
        """Makes one `send` or `recv`, for as long as `on_silence` lets it wait."""
        try:
            return call(argument, flags)
        except TimeoutError:
            pass
        except OSError as error:
            raise Disconnected from error
        assert self._on_silence is not None and self._pause is not None
        waited = self._pause
        try:
            while True:
                pause = self._on_silence(waited - self.allowed)
                self._socket.settimeout(pause)
                with suppress(TimeoutError):
                    return call(argument, flags)
                waited += pause
        except OSError as error:
            raise Disconnected from error
        finally:
            with suppress(OSError):  # another thread has closed it
                self._socket.settimeout(self._pause)

    def end(self) -> None:
        """Ends the connection; a thread that waits for a message gets `Disconnected`."""
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)
        self._socket.close()

    def __del__(self) -> None:
        with suppress(AttributeError):  # Ctrl-C came before it had one
            self._socket.close()


def socket_path(database: str) -> str:
    """Where the socket of that database stands, given its real path."""
    folder, name = os.path.split(database)
    if len(os.fsencode(name)) > _MAX_NAME:
        name = sha256(os.fsencode(name)).hexdigest()[:32]
    return os.path.join(folder, f"{name}.sock")


@contextmanager
def _address(path: str) -> Iterator[str]:
    """An address for the socket at that path: a long one is reached by a shorter way."""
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
        os.symlink(folder, link)
        yield os.path.join(link, name)


class Listener:
    """The socket beside the database, for all who may write to that. The caller owns the database:
    a socket that is there was left by a process that died."""

    def __init__(self, database: str) -> None:
        self._database = database
        path = self.path = socket_path(database)
        made = self._socket = _ours(socket.socket(socket.AF_UNIX, socket.SOCK_STREAM))
        try:
            with suppress(FileNotFoundError):
                os.unlink(path)
            with _address(path) as address:
                made.bind(address)
            # nobody can connect before `listen`, so nobody gets in who may not
            give_access_like(database, path)
            made.listen(socket.SOMAXCONN)
            self._file = os.stat(path)
        except OSError as error:
            made.close()
            raise StorageError(
                f"{shown(path)}: a socket cannot be created there ({error.strerror or error}), "
                "and share needs one beside the file. Put the file on a local disk, or open it "
                "without share"
            ) from error

    def accept(self, seconds: float) -> Connection | None:
        """Returns the next connection, or `None` if none comes in that time."""
        self._socket.settimeout(seconds)
        try:
            return Connection(self._socket.accept()[0])
        except TimeoutError:
            return None

    def _is_in_place(self) -> bool:
        with suppress(OSError):
            return os.path.samestat(self._file, os.stat(self.path))
        return False

    def is_lost(self) -> bool:
        """Whether its file was deleted or replaced, so that a new listener is needed. Raises if
        none may be made."""
        if self._is_in_place():
            return False
        os.stat(self._database)
        try:
            connect(self._database).end()
        except BacklogFull:
            pass
        except Disconnected:
            return True
        raise StorageError(f"another process listens at {shown(self.path)}: stop one of the two")

    def close(self) -> None:
        """Closes the socket, and deletes its file unless that is another one by now."""
        if self._is_in_place():
            with suppress(OSError):
                os.unlink(self.path)
        with suppress(OSError):  # wakes the thread in `accept`, where the system does that
            self._socket.shutdown(socket.SHUT_RDWR)
        self._socket.close()


def connect(database: str) -> Connection:
    """A connection to the owner of the database. Raises `Disconnected` if there is none, and
    never waits."""
    made = _ours(socket.socket(socket.AF_UNIX, socket.SOCK_STREAM))
    try:
        made.setblocking(False)
        with _address(socket_path(database)) as address:
            made.connect(address)
    except PermissionError as error:
        made.close()
        raise StorageError(
            f"{shown(database)} is shared by another user, and the current user may not write to "
            "it: give both users write permission for the file and its folder, then restart the "
            "owner"
        ) from error
    except OSError as error:
        made.close()
        raise (BacklogFull if isinstance(error, BlockingIOError) else Disconnected) from error
    return Connection(made)
