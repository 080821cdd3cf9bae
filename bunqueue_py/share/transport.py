"""The interface of a transport, which carries bytes between a file's owner and other processes.

`sockets` implements it with Unix sockets, and `pipes` with the named pipes of Windows. Each has a
`Listener`, and a function `connect(database)` that returns a `Stream` or raises `Disconnected`
without waiting for the owner.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

Exchange = Callable[[bytes, int], bytes]
"""`exchange(data, size)` sends `data`, then receives and returns exactly `size` bytes."""


class Disconnected(Exception):
    """The other process has ended, or has closed the connection."""


class NoAddress(Disconnected):
    """No owner has put its address beside the file."""


class NotSent(Disconnected):
    """The owner had ended before it got the whole request, so it has not run the request."""


class BacklogFull(Disconnected):
    """The owner is alive, but has too many connections that it has not accepted."""


class Stream(Protocol):
    """One end of a connection, for one thread at a time in each direction. `send` and `recv` raise
    `OSError` if they fail. After a `TimeoutError`, the same call may be repeated."""

    def authenticate(self, exchange: Exchange) -> None:
        """Raises `Disconnected` unless the other side may use the file."""

    def settimeout(self, seconds: float | None, /) -> None:
        """Sets how long `send` and `recv` wait."""

    def send(self, data: bytes | memoryview, /) -> int:
        """Sends some or all of the data, and returns the number of bytes sent."""

    def recv(self, size: int, /) -> bytes:
        """Returns up to `size` bytes, or `b""` if the other side has closed the connection."""

    def spin(self, until: float) -> None:
        """Busy-waits for data until `perf_counter()` reaches `until`. A transport may return at
        once if sleeping is as fast. Until the next `settimeout`, `send` and `recv` may then raise
        `BlockingIOError` instead of waiting."""

    def end(self) -> None:
        """Ends the connection, and wakes the threads that wait in it."""

    def close(self) -> None:
        """Frees what this process holds. Unlike `end`, it is safe in a forked child."""


class Listener(Protocol):
    """Accepts connections for the owner of a database. Its constructor takes the database's real
    path, replaces the address of a dead owner, and raises `StorageError` if it cannot listen."""

    path: str
    """The file beside the database through which other processes find the listener."""

    def accept(self, seconds: float) -> Stream | None:
        """Returns the next connection, or `None` if none comes in that time."""

    def is_lost(self) -> bool:
        """Whether the file at `path` was deleted or replaced, so that a new listener is needed.
        Raises if the database is gone too, or if another process now listens at `path`."""

    def close(self) -> None:
        """Stops listening, and deletes the file at `path` unless another listener now owns it."""
