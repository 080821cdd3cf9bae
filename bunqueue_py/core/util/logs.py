"""The package's log.

An error in the application's logging never makes the caller fail.
"""

from __future__ import annotations

import logging
import sys
import threading
import traceback
from collections.abc import Mapping
from contextlib import suppress
from contextvars import ContextVar
from typing import Any

JOB: ContextVar[Any] = ContextVar("bunqueue_py current job", default=None)
"""The variable behind the model's `CURRENT_JOB`. It is here so that the log format can read it."""


#: The `stacklevel` with which `findCaller` skips two frames. Python 3.10 always skips two.
_SKIP_TWO_FRAMES = 3 if sys.version_info >= (3, 11) else 1


def get_logger(name: str) -> GuardedLogger:
    """Returns the object through which a module logs to the logger with this name."""
    return GuardedLogger(logging.getLogger(name))


class GuardedLogger(logging.LoggerAdapter):  # type: ignore[type-arg]
    """Logs to a plain logger, and survives a log handler, filter or record factory that raises.
    `warning` and the other inherited methods all call `log`."""

    logger: logging.Logger

    def isEnabledFor(self, level: int) -> bool:
        # By default, `dictConfig` and `fileConfig` disable all loggers that exist, which would hide
        # even permanent failures. A task that runs Alembic makes such a call at any time.
        self.logger.disabled = False
        return self.logger.isEnabledFor(level)

    def log(
        self, level: int, msg: object, *args: object, stacklevel: int = 1, **options: Any
    ) -> None:
        if not self.isEnabledFor(level):
            return
        try:
            if options.keys() == {"extra"} and logging.getLogRecordFactory() != logging.LogRecord:
                self._log_over_factory(level, msg, args, options["extra"])
            else:
                self.logger.log(level, msg, *args, stacklevel=stacklevel + 1, **options)
        except BaseException as error:
            handle_logging_error(error)

    def _log_over_factory(
        self, level: int, message: object, args: tuple[object, ...], extra: Mapping[str, object]
    ) -> None:
        """Logs a record whose `extra` overwrites the attributes that the application's record
        factory has set. `Logger.log` would raise an error for such an attribute."""
        file, line, function, _ = self.logger.findCaller(stacklevel=_SKIP_TWO_FRAMES)
        record = self.logger.makeRecord(self.name, level, file, line, message, args, None, function)
        vars(record).update(extra)
        self.logger.handle(record)


def handle_logging_error(error: BaseException) -> None:
    """Prints an error of the application's logging to stderr, as `logging` does when a standard
    handler fails. Raises Ctrl-C and `SystemExit` again on a thread of the application."""
    # Only a `LibraryThread` has this flag. That class belongs to a higher layer.
    is_library_thread = hasattr(threading.current_thread(), "serves_application")
    if not isinstance(error, Exception) and not is_library_thread:
        raise error
    if logging.raiseExceptions:
        with suppress(Exception):  # stderr may be closed, or be a file on a full disk.
            traceback.print_exception(error)


def log_record_of_other_process(attributes: dict[str, Any]) -> None:
    """Passes a record with these attributes to the handlers of this process."""
    try:
        guarded = get_logger(attributes["name"])
        if not guarded.isEnabledFor(attributes["levelno"]):
            return
        logger = guarded.logger
        # `logging.makeLogRecord` would call the application's record factory with empty values.
        record = logger.makeRecord(
            logger.name,
            attributes["levelno"],
            attributes["pathname"],
            attributes["lineno"],
            attributes["msg"],
            tuple(attributes.get("args") or ()),
            None,
            attributes["funcName"],
        )
        # The factory may have changed the message, for example to remove secrets.
        vars(record).update(attributes, msg=record.msg, args=record.args)
        logger.handle(record)
    except BaseException as error:
        handle_logging_error(error)


_MAX_WARNINGS = 1_000

_log = get_logger("bunqueue_py")
_warnings: set[str] = set()


def warn_once(message: str) -> None:
    """Logs the warning, unless this process has done so, or has logged `_MAX_WARNINGS`."""
    if message not in _warnings and len(_warnings) < _MAX_WARNINGS:
        _warnings.add(message)
        _log.warning(message)
