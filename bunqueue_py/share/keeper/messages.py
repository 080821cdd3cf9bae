"""What a keeper and its parent send each other over the keeper's standard input and output.

The messages are pickled. That is safe, because no other process can write to these pipes.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import suppress
from typing import IO, Any, NamedTuple

from bunqueue_py._version import VERSION
from bunqueue_py.errors import StorageError
from bunqueue_py.share.protocol import PROTOCOL
from bunqueue_py.sqlite.database import VERSION as SCHEMA
from bunqueue_py.sqlite.storage import StorageSettings

PULSE_S = 0.25
"""How often the parent shows that its threads can run."""

FIRST_LINE = b"the keeper has started\n"
"""The keeper's messages follow this line. Any text before it says why the keeper gave up."""


def release() -> str:
    """Describes the code of this process. A keeper serves only a parent with the same release."""
    python = ".".join(map(str, sys.version_info[:2]))
    return f"{VERSION} (protocol {PROTOCOL}, schema {SCHEMA}, Python {python})"


# -- to the keeper ---------------------------------------------------------------------------------


class Open(NamedTuple):
    """Tells the keeper to open the file, or to connect to its owner. `parent` is the parent's
    `Greeting.process`. `config` has the fields of the `ManagerConfig`, except for the serializer
    and tracing."""

    parent: str
    path: str
    settings: StorageSettings
    serializer_name: str
    config: dict[str, Any]
    secure_delete: bool | None


class Pulse(NamedTuple):
    """Sent when there has been no other message for `PULSE_S`."""


class Answer(NamedTuple):
    """The result of the `Question` with this number."""

    number: int
    value: Any


class Handled(NamedTuple):
    """Confirms that the parent has passed one more `Logged` record to its log handlers."""


class Close(NamedTuple):
    timeout_s: float | None


# -- to the parent ---------------------------------------------------------------------------------


class Opened(NamedTuple):
    """The keeper owns the file, or is connected to its owner."""


class Owns(NamedTuple):
    """The keeper has loaded the file, so the parent gets the owner's log records from now on."""


class CannotOpen(NamedTuple):
    reason: str


class Logged(NamedTuple):
    """The attributes of a log record."""

    attributes: dict[str, Any]


class DecodeResult(NamedTuple):
    """Asks for a job's result as a webhook shows it."""

    data: bytes


class CallBackoff(NamedTuple):
    """Asks for the wait in seconds that the custom back-off at this import path gives."""

    path: str
    retry: int
    error: str


class Question(NamedTuple):
    """Something that only the application's code can answer."""

    number: int
    subject: DecodeResult | CallBackoff


class Closed(NamedTuple):
    """The keeper's last message: whether its threads ended in time, and any storage error."""

    in_time: bool
    problem: StorageError | None


# -- the pipes -------------------------------------------------------------------------------------


def write_all(pipe: IO[bytes], data: bytes) -> None:
    """Writes to an unbuffered pipe, which may take only a part at a time."""
    rest = memoryview(data)
    while rest:
        rest = rest[pipe.write(rest) :]


def send(pipe: IO[bytes], message: object) -> None:
    import pickle

    data = pickle.dumps(message)
    write_all(pipe, len(data).to_bytes(8, "big") + data)


def received(pipe: IO[bytes]) -> Iterator[Any]:
    """Yields the messages until the other process has ended, or this one has closed the pipe."""
    import pickle

    with suppress(EOFError, OSError, ValueError):
        while True:
            size = int.from_bytes(_read_exactly(pipe, 8), "big")
            yield pickle.loads(_read_exactly(pipe, size))


def _read_exactly(pipe: IO[bytes], size: int) -> bytearray:
    data = bytearray()
    while len(data) < size:
        part = pipe.read(min(size - len(data), 65_536))
        if not part:
            raise EOFError
        data += part
    return data
