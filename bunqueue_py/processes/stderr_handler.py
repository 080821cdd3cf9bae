"""Shows the log on stderr, for the commands that run workers, and for their worker processes."""

from __future__ import annotations

import copy
import logging
import os
import sys
from typing import Any

from bunqueue_py.core.util import logs
from bunqueue_py.core.util.display import visible_lines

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
