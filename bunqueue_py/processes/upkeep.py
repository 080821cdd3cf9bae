"""What a process that runs workers does for itself: its log, its open files and its
subprocesses."""

from __future__ import annotations

import copy
import gc
import io
import logging
import multiprocessing
import os
import signal
import stat
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any, NoReturn

from bunqueue_py.core.util import logs
from bunqueue_py.core.util.display import visible_lines

# -- process groups --------------------------------------------------------------------------------
# Ends the subprocesses of a handler when its worker process dies or is killed.
#
# Each worker process leads a session, and so a process group, which subprocesses inherit. Killing
# the group kills them all. A group within the terminal's session would not do, because the terminal
# suspends a background group when one of its members reads input or changes the terminal's modes.
#
# Windows has no such groups. There, the subprocesses outlive the worker process.


@contextmanager
def own_process_group() -> Iterator[None]:
    """Makes this worker process the leader of a new process group. On Linux, the whole group is
    also killed if the parent process ends while the `with` block runs. The worker process does all
    its work inside that block."""
    if sys.platform != "win32":
        # `setsid` fails if this process already leads a group, which the application's main module
        # may have created when it was imported.
        with suppress(PermissionError):
            os.setsid()
    _kill_group_with_parent(True)
    try:
        yield
    finally:
        _kill_group_with_parent(False)


def _kill_group_with_parent(enabled: bool) -> None:
    """Asks Linux to kill this process group when the parent process ends, or withdraws that
    request. The trigger is that the parent's end of multiprocessing's pipe closes.

    A thread of the worker process also watches the parent, but cannot act while a handler keeps the
    GIL. Without Linux's help, this process could survive when a supervisor kills the parent's
    group.
    """
    parent = multiprocessing.parent_process()
    if sys.platform == "linux" and parent is not None:
        import fcntl

        with suppress(OSError):  # A sandbox may refuse these calls.
            fcntl.fcntl(parent.sentinel, fcntl.F_SETOWN, -os.getpid())
            fcntl.fcntl(parent.sentinel, fcntl.F_SETSIG, signal.SIGKILL)
            fcntl.fcntl(parent.sentinel, fcntl.F_SETFL, os.O_ASYNC if enabled else 0)


def exit_as_orphan() -> NoReturn:  # pragma: no cover - the process kills itself
    """Kills this worker process and the subprocesses that its handlers have started. Called when
    the parent process has ended."""
    kill_group(os.getpid(), has_ended=False)
    os._exit(1)


def kill_group(pid: int, *, has_ended: bool) -> None:
    """Kills the group of the worker process `pid`, if it has one. `has_ended`: the process itself
    has ended, so the system may have given its id to another process."""
    if sys.platform != "win32":
        if has_ended:
            # The system does not reuse a process id while a group with that id has members. So if a
            # process has this id now, our group is gone, and the kill could hit an unrelated one.
            with suppress(ProcessLookupError):
                os.getpgid(pid)
                return
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(pid, signal.SIGKILL)


# -- open files ------------------------------------------------------------------------------------
# Saves what the application has written to its open files, for an exit that skips finalizers.


_COMPRESSED_FILES = {
    "gzip": "GzipFile",
    "bz2": "BZ2File",
    "lzma": "LZMAFile",
    "compression.zstd": "ZstdFile",
}


def flush_open_files() -> None:
    """Flushes every file object that writes to a disk. Also closes compressed files and ZIP
    archives, which are unreadable until they are closed."""
    gc.unfreeze()  # The collector does not list frozen objects.
    objects = gc.get_objects()
    classes = {cls for cls in set(map(type, objects)) if issubclass(cls, io.IOBase)}
    files = [each for each in objects if type(each) in classes and _writes_to_disk(each)]
    compressed = [getattr(sys.modules.get(m), name, None) for m, name in _COMPRESSED_FILES.items()]
    # Flush twice, because a compressed file may both be wrapped in a buffer and write to one.
    _call_each(files, "flush")
    _call_each(_zip_archives(objects), "close")
    _call_each([file for file in files if type(file) in compressed], "close")
    _call_each(files, "flush")


def _zip_archives(objects: list[Any]) -> list[Any]:
    cls = getattr(sys.modules.get("zipfile"), "ZipFile", None)
    return [each for each in objects if type(each) is cls and _writes_to_disk(each.fp)]


def _writes_to_disk(file: Any) -> bool:
    """Whether this is a regular file that is open for writing. Pipes and sockets do not count,
    because flushing one of them can block forever."""
    try:
        return bool(file.writable()) and stat.S_ISREG(os.fstat(file.fileno()).st_mode)
    except Exception:  # The file is closed or in memory, or its class is the application's.
        return False


def _call_each(files: list[Any], method: str) -> None:
    for file in files:
        with suppress(Exception):  # One file that fails must not cost the data of the others.
            getattr(file, method)()


# -- stderr handler --------------------------------------------------------------------------------
# Shows the log on stderr, for the commands that run workers, and for their worker processes.


_LEVEL = "_BUNQUEUE_RUN_LOG_LEVEL"
"""How the command passes its level to worker processes. Empty for the default."""


class Formatter(logging.Formatter):
    """Adds a timestamp and the current job, and escapes what could control a terminal."""

    def __init__(self) -> None:
        super().__init__("%(asctime)s %(levelname)s %(name)s: %(message)s")

    def formatMessage(self, record: logging.LogRecord) -> str:
        job = logs.JOB.get()
        is_about_a_job = record.name.startswith("bunqueue_py.") and hasattr(record, "job_id")
        if job is not None and not is_about_a_job:
            record = copy.copy(record)  # Other log handlers get the same record.
            record.message = f"[{job.name} {job.id}] {record.message}"
        return super().formatMessage(record)

    def format(self, record: logging.LogRecord) -> str:
        # indented, so that a line break in a job's text cannot pass for another record
        return visible_lines(super().format(record)).replace("\n", "\n  ")


def show(level: str | None) -> None:
    """Shows the log on stderr, unless the application has given the root logger a handler. A given
    `level` applies in either case."""
    os.environ[_LEVEL] = level or ""
    root = logging.getLogger()
    if not root.handlers:
        loggers = _loggers_in_django_settings()
        # The records of these loggers would otherwise appear twice.
        handled = [logging.Filter(name) for name in loggers if loggers[name].get("handlers")]
        handler = logging.StreamHandler()
        handler.setFormatter(Formatter())
        handler.addFilter(lambda record: not any(each.filter(record) for each in handled))
        handler.addFilter(lambda record: not _is_on_console(record))
        root.addHandler(handler)
        if "level" not in loggers.get("", {}):
            level = level or "INFO"
    if level:
        root.setLevel(level)


def _is_on_console(record: logging.LogRecord) -> bool:
    """Whether a log handler below the root logger has already printed the record."""
    logger = logging.getLogger(record.name)
    while logger.parent is not None:
        for handler in logger.handlers:
            is_enabled = record.levelno >= handler.level
            if is_enabled and _writes_to_console(handler) and handler.filter(record):
                return True
        logger = logger.parent
    return False


def _writes_to_console(handler: logging.Handler) -> bool:
    console = getattr(handler, "console", None)  # The handler of `rich` has no stream.
    stream = getattr(handler, "stream", None) or getattr(console, "file", None)
    return stream is not None and stream in (sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__)


def _loggers_in_django_settings() -> dict[str, Any]:
    """The loggers that a Django project's `LOGGING` configures. The root logger has no name."""
    settings = getattr(sys.modules.get("django.conf"), "settings", None)
    if settings is None or not settings.configured or not isinstance(settings.LOGGING, dict):
        return {}
    return {"": settings.LOGGING.get("root", {}), **settings.LOGGING.get("loggers", {})}


def show_as_in_parent() -> None:
    """Shows the log in a worker process if the parent's command does so, at the same level. Called
    after the process has imported its handlers."""
    if _LEVEL in os.environ:
        show(os.environ[_LEVEL])
