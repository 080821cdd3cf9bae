"""Makes the library's loggers work with whatever logging the application configures."""

from __future__ import annotations

import logging
import sys
from contextlib import suppress
from typing import Any

from bunqueue_py._util.setting_warnings import is_new_warning

_CHILDREN = (
    "backoff",
    "events",
    "jobs",
    "manager",
    "postgres",
    "recover",
    "runs",
    "schedules",
    "share",
    "storage",
    "tasks",
    "web",
    "webhooks",
    "worker",
)


def keep_enabled() -> None:
    """Exempts the library's loggers from `disable_existing_loggers`.

    That default of `dictConfig` and `fileConfig` would hide even permanent failures. Enabling the
    loggers once is not enough, because a lifespan or a task may configure logging later, as Alembic
    does. Python has no hook for a new configuration, so the loggers ignore the assignment."""
    parent = logging.getLogger("bunqueue_py")
    for logger in (parent, *map(parent.getChild, _CHILDREN)):
        base = type(logger)  # The application may have its own class of loggers.
        if not issubclass(base, _StaysEnabled):
            logger.__class__ = type(base.__name__, (_StaysEnabled, base), {})


class _StaysEnabled(logging.Logger):
    def __setattr__(self, name: str, value: object) -> None:
        # The application's own `logger.disabled = True` is deliberate, so it still applies.
        is_from_config = sys._getframe(1).f_globals.get("__name__") == "logging.config"
        if not (name == "disabled" and value and is_from_config):
            super().__setattr__(name, value)


def log_record_of_other_process(attributes: dict[str, Any]) -> None:
    """Passes a record with these attributes to the handlers of this process."""
    with suppress(Exception):  # The application's factory, filters and handlers may raise anything.
        logger = logging.getLogger(attributes["name"])
        if not logger.isEnabledFor(attributes["levelno"]):
            return
        if attributes.get("only_once") and not is_new_warning(attributes["msg"]):
            return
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
