"""Warnings about settings, which may be checked many times and before any manager exists."""

from __future__ import annotations

from bunqueue_py._util.loggers import get_logger
from bunqueue_py._util.process_role import child_is_ready, in_child_of_worker

_MAX_WARNINGS = 1_000

_log = get_logger("bunqueue_py")
_warnings: set[str] = set()


def warn_once(message: str) -> None:
    """Warns of a mistake in the application's settings, unless this process has done so."""
    # A worker process repeats the imports of its parent, which has logged their warnings.
    if is_new_warning(message) and (child_is_ready.is_set() or not in_child_of_worker()):
        _log.warning(message, extra={"only_once": True})


def is_new_warning(message: str) -> bool:
    """Remembers the warning, and returns whether it is new. After `_MAX_WARNINGS`, none is new. A
    keeper's log records are checked here too, since it warns of the same options as its parent."""
    if message in _warnings or len(_warnings) >= _MAX_WARNINGS:
        return False
    _warnings.add(message)
    return True
