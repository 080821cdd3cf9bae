"""Messages between the owner of a file and other processes, over this system's transport."""

from __future__ import annotations

import json
import struct
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.serializers import _make_encode
from bunqueue_py.core.util import cpython
from bunqueue_py.errors import ValidationError
from bunqueue_py.share.protocol import Packed
from bunqueue_py.share.transport import Disconnected, Listener, Stream

if sys.platform == "win32":
    from bunqueue_py.share import pipes as _transport
else:
    from bunqueue_py.share import sockets as _transport

MAX_BYTES = 1 << 30
"""The maximum size of a message. A larger batch must be added in parts."""

PROMPTLY = float("-inf")
"""A special value for a call's `waits` argument. The call raises `OwnerSilent` unless the reply
comes within a millisecond."""

_HEAD = struct.Struct("!4sII")
_HEAD_SIZE = _HEAD.size
_pack_head = _HEAD.pack
_unpack_head = _HEAD.unpack_from
_MAGIC = b"bunq"
_CHUNK = 1 << 16
_BUFFERED_BYTES = 4096
"""How many bytes can be sent over an idle connection without blocking, on every system, even if the
other side does not read."""
_SPIN_S = 0.0002
_PROMPT_S = 0.001


class OwnerSilent(Exception):
    """The owner is alive, but has not answered in time."""

    connection: Connection | None = None
    """The connection on which the reply will arrive, if the whole message was sent."""


class TooLongToBuffer(OwnerSilent):
    """A message was not sent `PROMPTLY`, because sending it could wait for the owner."""


# These are made once. `json.dumps` would make an encoder for every message.
_to_json = _make_encode(any_value=True)
_scan = cpython.json_scanner(json.JSONDecoder())


class Connection:
    """A connection for messages in both directions. One thread at a time may use each direction.

    `allowed` is the seconds for which the current call may block before the timeout starts.
    """

    __slots__ = (
        "_buffer",
        "_is_prompt",
        "_on_silence",
        "_pause",
        "_stream",
        "allowed",
    )

    def __init__(self, stream: Stream) -> None:
        self._stream = stream
        self._buffer = b""
        self._on_silence: Callable[[float], float] | None = None
        #: the seconds of silence until `_on_silence` is called
        self._pause: float | None = None
        self.allowed = 0.0
        #: whether the last reply came within `_SPIN_S`
        self._is_prompt = False

    def authenticate(self) -> None:
        """Raises `Disconnected` unless the other side may use the file. Both sides call this before
        their first message. The callback that was passed to `watch` limits the wait."""
        self._stream.authenticate(self._exchange)

    def _exchange(self, data: bytes, size: int) -> bytes:  # pragma: no cover - only on Windows
        while data:
            data = data[self._transfer(self._stream.send, data) :]
        buffer = self._fill(size)
        self._buffer = buffer[size:]
        return buffer[:size]

    def watch(self, on_silence: Callable[[float], float] | None) -> None:
        """Sets a callback for the time in which the other side neither reads nor writes.

        `on_silence` is called with 0 now. Later it gets the seconds waited minus `allowed`, which
        is negative while the reply is not yet late. It returns the seconds until its next call, or
        raises.
        """
        self._on_silence = on_silence
        self._pause = None if on_silence is None else on_silence(0)
        self._stream.settimeout(self._pause)

    def send(self, values: Sequence[object], blobs: list[bytes]) -> None:
        """Sends a message. Raises `Disconnected` if the connection has ended, and `ValidationError`
        if the message is too long."""
        sizes = [*map(len, blobs)]
        text = "".join(_to_json([sizes, *values], 0)).encode()
        size = sum(sizes)
        if len(text) + size > MAX_BYTES:
            raise ValidationError(
                f"a message between processes may have {MAX_BYTES:,} bytes, not "
                f"{len(text) + size:,}: split it into several calls"
            )
        message = b"".join([_pack_head(_MAGIC, len(text), size), text, *blobs])
        if self.allowed == PROMPTLY and len(message) > _BUFFERED_BYTES:
            raise TooLongToBuffer
        sent = self._transfer(self._stream.send, message)
        while sent < len(message):
            sent += self._transfer(self._stream.send, memoryview(message)[sent:])

    def receive_reply(self) -> Packed:
        """Receives the reply to a `send`. If the last reply came at once, polls instead of
        sleeping: waking this thread would take about as long as the call itself, and would cost the
        owner about as much time."""
        now = elapsed.perf_counter
        began = now()
        if self._is_prompt:
            self._stream.spin(began + _SPIN_S)
        if self.allowed == PROMPTLY and not self._arrives_promptly():
            self._is_prompt = False
            raise OwnerSilent
        reply = self.receive()
        self._is_prompt = now() - began < _SPIN_S
        return reply

    def _arrives_promptly(self) -> bool:
        """Reads once, and returns whether the buffer has a whole message."""
        try:
            self._stream.settimeout(_PROMPT_S)
            try:
                self._buffer += self._stream.recv(_CHUNK)
            finally:
                self._stream.settimeout(self._pause)
        except OSError:  # Unless this is a timeout, the next read reports the error.
            return False
        if len(self._buffer) < _HEAD_SIZE:
            return False
        _, length, size = _unpack_head(self._buffer)
        return bool(len(self._buffer) >= _HEAD_SIZE + length + size)

    def receive(self) -> Packed:
        """Waits for the next message. Raises `Disconnected`, also for bytes that are not our
        protocol. May be called again after `on_silence` has raised."""
        buffer = self._buffer = self._buffer or self._transfer(self._stream.recv, _CHUNK)
        if len(buffer) < _HEAD_SIZE:
            buffer = self._fill(_HEAD_SIZE)
        magic, length, size = _unpack_head(buffer)
        if magic != _MAGIC or length + size > MAX_BYTES:
            raise Disconnected
        at = _HEAD_SIZE + length
        if len(buffer) < at + size:
            buffer = self._fill(at + size)
        self._buffer = buffer[at + size :]
        try:
            (sizes, *values), _ = _scan(buffer[_HEAD_SIZE:at].decode(), 0)
        except (StopIteration, ValueError, TypeError, RecursionError):
            raise Disconnected from None
        blobs = []
        for part in sizes:
            blobs.append(buffer[at : (at := at + part)])
        return values, blobs

    def _fill(self, size: int) -> bytes:
        """Reads until at least `size` bytes are buffered, and returns the buffer."""
        parts = [self._buffer]
        have = len(self._buffer)
        try:
            while have < size:
                part = self._transfer(self._stream.recv, max(_CHUNK, min(size - have, 1 << 24)))
                if not part:
                    raise Disconnected
                parts.append(part)
                have += len(part)
        finally:
            self._buffer = b"".join(parts)
        return self._buffer

    def _transfer(self, call: Callable[[Any], Any], argument: object) -> Any:
        """Calls `send` or `recv`, and repeats it after each timeout until `on_silence` raises."""
        try:
            try:
                return call(argument)
            except BlockingIOError:  # `Stream.spin` has left the stream non-blocking.
                self._stream.settimeout(self._pause)
            return call(argument)
        except TimeoutError:
            pass
        except OSError as error:
            raise Disconnected from error
        assert self._on_silence is not None and self._pause is not None
        waited = self._pause
        try:
            while True:
                pause = self._on_silence(waited - self.allowed)
                self._stream.settimeout(pause)
                with suppress(TimeoutError):
                    return call(argument)
                waited += pause
        except OSError as error:
            raise Disconnected from error
        finally:
            with suppress(OSError):  # Another thread has closed the stream.
                self._stream.settimeout(self._pause)

    def end(self) -> None:
        """Ends the connection; a thread that waits for a message gets `Disconnected`."""
        self._stream.end()

    def __del__(self) -> None:
        with suppress(AttributeError):  # Ctrl-C interrupted `__init__`
            self._stream.close()


def listen(database: str) -> Listener:
    """Starts to listen for other processes. The caller must own the database."""
    return _transport.Listener(database)


def connect(database: str) -> Connection:
    """Connects to the owner of the database. Raises `Disconnected` if there is none, and does not
    wait for it. The caller must call `authenticate` next."""
    return Connection(_transport.connect(database))
