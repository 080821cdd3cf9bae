"""Shows the log on stderr, for `bunqueue-py run` and its worker processes."""

from __future__ import annotations

import logging
import os

from bunqueue_py._util.display import visible_lines

_LEVEL = "_BUNQUEUE_RUN_LOG_LEVEL"
"""How the command passes its level to worker processes. Empty for the default."""


class Formatter(logging.Formatter):
    """Adds a timestamp, and escapes what could control a terminal."""

    def __init__(self) -> None:
        super().__init__("%(asctime)s %(levelname)s %(name)s: %(message)s")

    def format(self, record: logging.LogRecord) -> str:
        # indented, so that a line break in a job's text cannot pass for another record
        return visible_lines(super().format(record)).replace("\n", "\n  ")


def enable_own_loggers() -> None:
    """Enables the library's loggers after `django.setup()`. By default, the setting `LOGGING`
    disables the loggers that exist already, so the order of imports would decide which ones log."""
    for name in list(logging.root.manager.loggerDict):
        if name.partition(".")[0] == "bunqueue_py":
            logging.getLogger(name).disabled = False


def show(level: str | None) -> None:
    """Leaves logging as it is if the application has configured it, except for a given level."""
    os.environ[_LEVEL] = level or ""
    root = logging.getLogger()
    if not root.handlers:
        root.addHandler(handler := logging.StreamHandler())
        handler.setFormatter(Formatter())
        level = level or "INFO"
    if level:
        root.setLevel(level)


def show_as_in_parent() -> None:
    """In a worker process, after its imports."""
    if _LEVEL in os.environ:
        show(os.environ[_LEVEL])
