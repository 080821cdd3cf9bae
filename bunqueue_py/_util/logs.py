"""Shows the log on stderr, for the commands that run workers, and for their worker processes."""

from __future__ import annotations

import copy
import logging
import os
import sys
from typing import Any

from bunqueue_py._util import job_context
from bunqueue_py._util.display import visible_lines

_LEVEL = "_BUNQUEUE_RUN_LOG_LEVEL"
"""How the command passes its level to worker processes. Empty for the default."""


class Formatter(logging.Formatter):
    """Adds a timestamp and the current job, and escapes what could control a terminal."""

    def __init__(self) -> None:
        super().__init__("%(asctime)s %(levelname)s %(name)s: %(message)s")

    def formatMessage(self, record: logging.LogRecord) -> str:
        job = job_context.JOB.get()
        is_about_a_job = record.name.startswith("bunqueue_py.") and hasattr(record, "job_id")
        if job is not None and not is_about_a_job:
            record = copy.copy(record)  # Other log handlers get the same record.
            record.message = f"[{job.name} {job.id}] {record.message}"
        return super().formatMessage(record)

    def format(self, record: logging.LogRecord) -> str:
        # indented, so that a line break in a job's text cannot pass for another record
        return visible_lines(super().format(record)).replace("\n", "\n  ")


def show(level: str | None) -> None:
    """Leaves logging as it is if the application has configured it, except for a given level."""
    os.environ[_LEVEL] = level or ""
    root = logging.getLogger()
    if not root.handlers:
        loggers = _loggers_in_django_settings()
        # The records of these loggers would otherwise appear twice.
        handled = [logging.Filter(name) for name in loggers if loggers[name].get("handlers")]
        handler = logging.StreamHandler()
        handler.setFormatter(Formatter())
        handler.addFilter(lambda record: not any(each.filter(record) for each in handled))
        root.addHandler(handler)
        if "level" not in loggers.get("", {}):
            level = level or "INFO"
    if level:
        root.setLevel(level)


def _loggers_in_django_settings() -> dict[str, Any]:
    """The loggers that a Django project's `LOGGING` configures. The root logger has no name."""
    settings = getattr(sys.modules.get("django.conf"), "settings", None)
    if settings is None or not settings.configured or not isinstance(settings.LOGGING, dict):
        return {}
    return {"": settings.LOGGING.get("root", {}), **settings.LOGGING.get("loggers", {})}


def show_as_in_parent() -> None:
    """In a worker process, after its imports."""
    if _LEVEL in os.environ:
        show(os.environ[_LEVEL])
