"""The keeper as its parent sees it, and whether a manager starts one."""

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

from bunqueue_py._arguments import shown
from bunqueue_py.core.clock import Clock, SystemClock, SystemIds, elapsed
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.model.functions import ByPath
from bunqueue_py.core.model.timing import Backoff
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.logs import get_logger, log_record_of_other_process
from bunqueue_py.core.util.process import is_starting_service
from bunqueue_py.core.util.threads import join_thread, spawn
from bunqueue_py.errors import StorageError, ValidationError
from bunqueue_py.share.keeper import messages
from bunqueue_py.share.protocol import this_process
from bunqueue_py.sqlite.ownership import SideLock, is_locked, read_owner
from bunqueue_py.sqlite.storage import SqliteStorage, StorageSettings

# -- to keeper -------------------------------------------------------------------------------------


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
        from bunqueue_py.webhooks.sender import result_as_json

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


# -- choice ----------------------------------------------------------------------------------------
# `KeeperChoice`: whether a manager opens its shared file itself, or leaves it to a keeper.


KEEPER = "BUNQUEUE_KEEPER"

START_S = 10.0
"""How long a process waits for another process's keeper to take the file. The other process may be
frozen."""


def _setting() -> bool | None:
    """Reads `BUNQUEUE_KEEPER`: True to always use a keeper, False for never, `None` if unset."""
    text = os.environ.get(KEEPER, "")
    if text not in ("", "0", "1"):
        raise ValidationError(f"{KEEPER} must be 0 or 1, not {shown(text)}")
    return text == "1" if text else None


def _can_start_python() -> bool:
    """Whether `sys.executable` can be used to start a keeper. A program that is frozen into an
    executable has no interpreter to start. In a server that embeds Python, such as uWSGI,
    `sys.executable` may be the server or another installation."""
    if getattr(sys, "frozen", False) or "uwsgi" in sys.modules or "mod_wsgi" in sys.modules:
        return False
    return os.path.basename(sys.executable or "").lower().startswith(("python", "pypy"))


class KeeperChoice:
    """Starts at most one keeper for a manager that may own its file. A keeper that has died is not
    started again, so there can be no restart loop.

    A process holds the lock on `<file>.keeper` while its keeper is starting. Other processes then
    neither start a keeper nor open the file.
    """

    def __init__(self, storage: SqliteStorage, config: ManagerConfig, clock: Clock) -> None:
        self._storage = storage
        self.config = config
        self._path = storage.real_path
        self._lock_timeout_ms = storage.lock_timeout_ms
        setting = _setting()
        # A keeper cannot have the application's clock or its subclass of the storage. A command
        # that opens the file only for a moment must not fire schedules, as a keeper would.
        self._is_allowed = (
            setting is not False
            and type(clock) is SystemClock
            and type(storage) is SqliteStorage
            and not storage._is_for_command
            and _can_start_python()
        )
        self._is_wanted = bool(setting) or is_starting_service()
        self.forget_keeper()

    def forget_keeper(self) -> None:
        """Resets this object to having started no keeper. Also called in a forked child, which does
        not inherit its parent's keeper."""
        self._keeper: Keeper | None = None
        self._has_tried = False
        self._waits_since: float | None = None

    @property
    def is_starting(self) -> bool:
        """Whether this manager's keeper is still looking for the owner or opening the file."""
        return self._keeper is not None and self._keeper.is_starting

    @property
    def owns_file(self) -> bool:
        """Whether this manager's keeper is the owner."""
        return self._keeper is not None and self._keeper.owns_file

    def start_for_service(self) -> None:
        """Starts a keeper if the command `run` or `keep` is starting and keepers are allowed, even
        if the file has an owner. The keeper then stands by, so that a takeover need not wait for
        its start."""
        if self._is_allowed and is_starting_service():
            self._start(SideLock.take(f"{self._path}.keeper"))

    def note_connection(self) -> None:
        """Called when the manager has connected to an owner."""
        self._follow_keeper()
        self._waits_since = None

    def _follow_keeper(self) -> None:
        """Decides to use a keeper if the file's current or last owner is a keeper. Otherwise a
        restart of the worker would leave the file to a web process, which would keep it until its
        own exit."""
        self._is_wanted = self._is_wanted or read_owner(f"{self._path}.lock").is_keeper

    def stop_starting(self) -> None:
        """Prevents any later start of a keeper. A closing manager needs the file only briefly."""
        self._has_tried = True

    def leaves_file_to_keeper(self) -> bool:
        """Whether this process must not open the file now. Starts a keeper if one is due."""
        if self._keeper is not None and self._keeper.is_alive():
            return True
        self._follow_keeper()
        will_start = self._is_allowed and self._is_wanted and not self._has_tried
        lock_path = f"{self._path}.keeper"
        if not will_start:
            return is_locked(lock_path) and self._may_wait()
        lock = SideLock.take(lock_path)
        if lock is None and os.access(lock_path, os.W_OK) and self._may_wait():
            return True
        if is_locked(f"{self._path}.lock"):
            if lock is not None:
                lock.release()
            return True
        return self._start(lock)

    def _may_wait(self) -> bool:
        now = elapsed.monotonic()
        if self._waits_since is None:
            self._waits_since = now
        return bool(now - self._waits_since < START_S)

    def _start(self, lock: SideLock | None) -> bool:
        """Returns whether a keeper is starting."""
        self._has_tried = True

        def release() -> None:
            if lock is not None:
                lock.release()

        settings = self._storage._settings._replace(lock_timeout_ms=self._lock_timeout_ms)
        try:
            self._keeper = Keeper(
                self._storage._path,
                settings,
                self.config,
                release,
                secure_delete=self._storage._secure_delete,
            )
        except (OSError, RuntimeError) as error:  # RuntimeError: Python is exiting.
            warn_of_no_keeper(self._path, error)
        finally:
            if self._keeper is None:
                release()
        return self._keeper is not None

    def close(self, timeout_s: float | None) -> tuple[bool, StorageError | None]:
        """Lets the keeper, if there is one, close the file and exit. Returns whether it has
        finished in time, and the storage's error, if any."""
        self.stop_starting()
        return (True, None) if self._keeper is None else self._keeper.close(timeout_s)
