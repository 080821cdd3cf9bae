"""The keeper as its parent sees it."""

from __future__ import annotations

import json
import math
import os
import queue
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import fields
from typing import IO, Any, cast

from bunqueue_py.core.clock import SystemIds, elapsed
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.model.import_paths import ByPath
from bunqueue_py.core.model.timing import Backoff
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.logs import get_logger, log_record_of_other_process
from bunqueue_py.core.util.threads import join_thread, spawn
from bunqueue_py.errors import StorageError
from bunqueue_py.share.keeper import messages
from bunqueue_py.share.protocol import this_process
from bunqueue_py.sqlite.storage import StorageSettings

_log = get_logger("bunqueue_py.share")

_PROGRAM = os.path.join(os.path.dirname(os.path.abspath(__file__)), "program.py")
_LAST_WRITE_S = 2.0
"""How much longer than its timeout a close waits, since the last jobs are written in any case."""
_LAST_RECORDS_S = 1.0
"""How long a takeover waits for the last log records of a keeper that has exited. The wait needs a
limit, because a log handler may enqueue a job, and so wait for the takeover."""


def warn_of_no_keeper(path: str, reason: object) -> None:
    _log.warning(
        "%s: no keeper could be started: %s. If this process gets the file, its own work can delay "
        "the calls of other processes",
        path,
        reason,
    )


class Keeper:
    """Starts a keeper, passes on its log records, and answers its questions. Raises `OSError` if no
    process can be started. `on_started` is called once the keeper has opened the file, has
    connected to its owner, or has given up."""

    def __init__(
        self,
        path: str,
        settings: StorageSettings,
        config: ManagerConfig,
        on_started: Callable[[], None],
        *,
        secure_delete: bool | None,
    ) -> None:
        self._path = path
        self._serializer = config.serializer
        self._on_started = on_started
        self.is_starting = True
        self.owns_file = False
        self._has_ended = False
        self._exited_at: float | None = None
        self._is_closing = False
        self._is_inherited = False
        self._closed = messages.Closed(in_time=True, problem=None)
        self._unsent: queue.Queue[object] = queue.Queue()
        names = {field.name for field in fields(ManagerConfig)} - {"serializer", "tracing"}
        values = {name: getattr(config, name) for name in names}
        name = self._serializer.name
        self._unsent.put(messages.Open(this_process(), path, settings, name, values, secure_delete))
        # A child that was forked in between would keep the keeper's end of the pipes open.
        with forks.barrier:
            self._process = _start_process(path)
            self._to_keeper = cast(IO[bytes], self._process.stdin)
            self._from_keeper = cast(IO[bytes], self._process.stdout)
            forks.on_fork(self._disown)
        self._sender = spawn("keeper-pulse", self._send)
        self._reader = spawn("keeper", self._read)

    def is_alive(self) -> bool:
        """Whether the parent must still leave the file to this keeper."""
        if not self._has_ended and self._process.poll() is not None:
            now = elapsed.monotonic()
            if self._exited_at is None:
                self._exited_at = now
            if now - self._exited_at >= _LAST_RECORDS_S:
                self._note_end()
        return not self._has_ended

    def close(self, timeout_s: float | None) -> tuple[bool, StorageError | None]:
        """Lets the keeper close the file, and waits for its exit. Never kills the keeper, since it
        may be writing."""
        self._is_closing = True
        self._unsent.put(messages.Close(timeout_s))
        if self._reader is threading.current_thread():  # A log handler closes the manager.
            return False, None
        if not join_thread(self._reader, None if timeout_s is None else timeout_s + _LAST_WRITE_S):
            return False, None
        return self._closed

    def _disown(self) -> None:
        """In a forked child: closes the pipes, or the keeper would not see its parent's death."""
        self._is_inherited = True
        self._process.returncode = 0  # Otherwise `Popen` would wait for another process's child.
        for pipe in (self._to_keeper, self._from_keeper):
            with suppress(OSError):
                pipe.close()

    def _send(self) -> None:
        folders = [entry for entry in sys.path if isinstance(entry, str) and os.path.isabs(entry)]
        first_line = json.dumps([[*folders, _package_folder()], messages.release()]) + "\n"
        with suppress(OSError, ValueError), self._to_keeper as pipe:
            messages.write_all(pipe, first_line.encode())
            self._send_until_end(pipe)

    def _send_until_end(self, pipe: IO[bytes]) -> None:
        while not self._has_ended:
            try:
                message = self._unsent.get(timeout=messages.PULSE_S)
            except queue.Empty:
                message = messages.Pulse()
            messages.send(pipe, message)

    def _read(self) -> None:
        reason = self._read_refusal()
        has_opened = False
        for message in messages.received(self._from_keeper):
            match message:
                case messages.Opened():
                    has_opened = True
                    self._end_start()
                case messages.Owns():
                    self.owns_file = True
                case messages.CannotOpen():
                    reason = message.reason
                case messages.Logged():
                    log_record_of_other_process(message.attributes)
                    self._unsent.put(messages.Handled())
                case messages.Question():
                    value = self._answer(message.subject)
                    self._unsent.put(messages.Answer(message.number, value))
                case messages.Closed():
                    self._closed = message
        if self._is_inherited:  # Under gevent, this thread goes on in a forked child.
            return
        self._from_keeper.close()
        code = self._process.wait()
        if not self._is_closing:
            self._warn_of_exit(code, reason, has_opened=has_opened)
        self._note_end()
        self._sender.join()

    def _note_end(self) -> None:
        self._has_ended = True
        self.owns_file = False
        self._end_start()
        self._unsent.put(messages.Pulse())  # This wakes the sender, so that it ends.

    def _read_refusal(self) -> str:
        """Reads up to the keeper's first message. Returns the text before that message."""
        text = b""
        with suppress(OSError, ValueError):
            while (line := self._from_keeper.readline()) not in (b"", messages.FIRST_LINE):
                text += line
        return text.decode(errors="replace").strip()

    def _end_start(self) -> None:
        if self.is_starting:
            self.is_starting = False
            self._on_started()

    def _warn_of_exit(self, code: int, reason: str, *, has_opened: bool) -> None:
        if not has_opened:
            warn_of_no_keeper(self._path, reason or f"its process has ended with exit code {code}")
            return
        _log.warning(
            "%s: the keeper, process %d, has ended with exit code %d. If this process now gets the "
            "file, its own work can delay the calls of other processes",
            self._path,
            self._process.pid,
            code,
        )

    def _answer(self, subject: messages.DecodeResult | messages.CallBackoff) -> Any:
        if isinstance(subject, messages.CallBackoff):
            backoff = Backoff("custom", fn=ByPath(subject.path))
            return backoff.wait_ms(subject.retry, subject.error, SystemIds().random) / 1000
        from bunqueue_py.webhooks.requests import result_as_json

        try:
            return result_as_json(subject.data, self._serializer.loads)
        except Exception:  # The application's serializer may raise anything.
            return math.nan  # The keeper omits a result with NaN.


def _start_process(path: str) -> Any:
    import subprocess

    # With `-S` and without PYTHONPATH, Python runs no `sitecustomize` and no `.pth` file. Agents
    # for tracing use those to load themselves, and the application, into every process.
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    return subprocess.Popen(
        [sys.executable, "-S", _PROGRAM, path],
        bufsize=0,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        env=environment,
        # Ctrl-C and Ctrl-Z are meant for the parent, which needs the keeper until it has closed.
        start_new_session=True,
        creationflags=getattr(subprocess, "CREATE_NO_WINDOW", 0),
    )


def _package_folder() -> str:
    """The folder that contains the package. After an editable install, `sys.path` may lack it."""
    folder = _PROGRAM
    for _ in __name__.split("."):
        folder = os.path.dirname(folder)
    return folder
