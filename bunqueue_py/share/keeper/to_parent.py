"""`Parent`: the parent as its keeper sees it, and the stand-ins for the application's code."""

from __future__ import annotations

import logging
import math
import os
import sys
import threading
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from itertools import count
from queue import Empty, SimpleQueue
from typing import IO, Any

from bunqueue_py.core.clock import SystemIds, elapsed
from bunqueue_py.core.engine.error_texts import closed_error
from bunqueue_py.core.model.timing import DEFAULT_BACKOFF
from bunqueue_py.core.util.threads import spawn
from bunqueue_py.processes import stderr_handler
from bunqueue_py.share.keeper import messages

BACKOFF_S = 1.0
"""If the parent is silent for this long, the default back-off replaces a custom one. The keeper's
maintenance tasks wait meanwhile."""
BACKOFF_LIMIT_S = 5.0
"""How long the keeper waits for a back-off from a parent that is not silent. The answer may need a
module whose import is waiting for this keeper to open the file."""
MAX_UNSENT = 10_000
"""How many log records may wait for a frozen parent. Later ones are dropped."""
_POLL_S = 0.05
_PLAIN = (str, int, float, bool, type(None))


class Parent:
    """Reads the parent's messages, and sends it the keeper's. Neither ever blocks the caller."""

    def __init__(self, incoming: Iterator[Any], pipe: IO[bytes]) -> None:
        self.heard_at: float = elapsed.monotonic()
        #: set when the parent has asked the keeper to close, or has died
        self.is_done = threading.Event()
        self.close_timeout_s: float | None = None
        self._is_dead = False
        #: whether the parent has answered nothing since a question reached its time limit
        self._is_stuck = False
        self._parent_id = os.getppid()
        self._pipe = pipe
        self._unsent: SimpleQueue[object] = SimpleQueue()
        #: the attributes of the log records that the parent has not confirmed, oldest first
        self._unhandled: deque[dict[str, Any]] = deque()
        self._numbers = count()
        self._answers: dict[int, SimpleQueue[Any]] = {}
        spawn("from-parent", lambda: self._read(incoming))
        self._sender = spawn("to-parent", self._send)

    def has_died(self) -> bool:
        # A child that was forked without Python's hooks keeps the pipes open, so the end of the
        # pipe is not the only sign. On Windows the id never changes, and nothing forks.
        if os.getppid() != self._parent_id:
            self._note_death()
        return self._is_dead

    def _note_death(self) -> None:
        self._is_dead = True
        self.is_done.set()

    def send(self, message: object) -> None:
        self._unsent.put(message)

    def send_record(self, attributes: dict[str, Any]) -> None:
        """Sends a log record. The lock of the log handler keeps these calls in order."""
        if len(self._unhandled) < MAX_UNSENT:
            self._unhandled.append(attributes)
            self.send(messages.Logged(attributes))

    def unhandled_warnings(self) -> list[dict[str, Any]]:
        """The warnings and errors that the parent has not logged. Records that were replayed from
        an earlier keeper are left out. Otherwise a log handler that ends the process on an error
        would do so after every restart."""
        return [
            record
            for record in self._unhandled.copy()
            if record["levelno"] >= logging.WARNING and not record.get("is_replayed")
        ]

    def flush(self) -> None:
        """Waits until all messages are sent. Nothing can be sent afterwards."""
        self._unsent.put(None)
        self._sender.join()

    def ask(
        self,
        subject: messages.DecodeResult | messages.CallBackoff,
        default: Any,
        *,
        silence_s: float = math.inf,
        limit_s: float = math.inf,
    ) -> Any:
        """Returns the answer, or `default` if the parent is dead, has been silent for `silence_s`,
        or has not answered within `limit_s`."""
        until = elapsed.monotonic() + limit_s
        number = next(self._numbers)
        answers = self._answers[number] = SimpleQueue[Any]()
        self.send(messages.Question(number, subject))
        try:
            while not self.has_died() and elapsed.monotonic() - self.heard_at < silence_s:
                with suppress(Empty):
                    return answers.get(timeout=_POLL_S)
                if elapsed.monotonic() >= until:
                    self._is_stuck = True
                    break
            return default
        finally:
            del self._answers[number]

    def call_backoff(self, path: str, retry: int, error: BaseException | str) -> Any:
        """Asks the parent to call the custom back-off at `path`, and returns the wait in seconds.
        Without an answer, the default back-off applies. This method serves as
        `ByPath.call_elsewhere`, since a back-off is the only function that an owner calls by
        path."""
        default = DEFAULT_BACKOFF.wait_ms(retry, error, SystemIds().random) / 1000
        if self._is_stuck:  # Otherwise each of many lost jobs would wait for the whole limit.
            return default
        subject = messages.CallBackoff(path, retry, str(error))
        return self.ask(subject, default, silence_s=BACKOFF_S, limit_s=BACKOFF_LIMIT_S)

    def _read(self, incoming: Iterator[Any]) -> None:
        for message in incoming:
            self.heard_at = elapsed.monotonic()
            match message:
                case messages.Answer():
                    self._is_stuck = False
                    if answers := self._answers.get(message.number):
                        answers.put(message.value)
                case messages.Handled():
                    self._unhandled.popleft()
                case messages.Close():
                    self.close_timeout_s = message.timeout_s
                    self.is_done.set()
        self._note_death()

    def _send(self) -> None:
        while (message := self._unsent.get()) is not None:
            if not self.has_died():
                with suppress(OSError):
                    messages.send(self._pipe, message)
                    continue
            if isinstance(message, messages.Logged):
                _print_warning(logging.makeLogRecord(message.attributes))


def _print_warning(record: logging.LogRecord) -> None:
    if record.levelno >= logging.WARNING and sys.stderr is not None:
        with suppress(OSError):
            print(stderr_handler.Formatter().format(record), file=sys.stderr, flush=True)


class ParentsLog(logging.Handler):
    """Sends the keeper's log records to the parent, where the application's handlers get them."""

    def __init__(self, parent: Parent) -> None:
        super().__init__()
        self._parent = parent

    def emit(self, record: logging.LogRecord) -> None:
        attributes = {name: value for name, value in vars(record).items() if type(value) in _PLAIN}
        attributes["msg"] = record.getMessage()
        # Sentry groups records by their template, so keep the template if possible.
        if isinstance(record.args, tuple) and all(type(each) in _PLAIN for each in record.args):
            attributes.update(msg=str(record.msg), args=record.args)
        if record.exc_info:
            attributes["exc_text"] = logging.Formatter().formatException(record.exc_info)
        self._parent.send_record(attributes)


class ParentsSerializer:
    """Stands in for the application's serializer. Connected processes encode and decode their own
    values, so the keeper needs only the name, and a job's result for a webhook."""

    def __init__(self, parent: Parent, name: str) -> None:
        self._parent = parent
        self.name = name

    def loads(self, data: bytes) -> Any:
        value = self._parent.ask(messages.DecodeResult(data), None)
        if self._parent.has_died():
            raise closed_error()  # This leaves the delivery to the file's next owner.
        return value

    def dumps(self, value: Any) -> bytes:
        raise NotImplementedError("a keeper encodes no values")
