"""Warnings about a lasting condition of the process, which many calls may run into."""

from __future__ import annotations

from bunqueue_py._util.loggers import get_logger

_MAX_WARNINGS = 1_000

_log = get_logger("bunqueue_py")
_warnings: set[str] = set()


def warn_once(message: str) -> None:
    """Logs the warning, unless this process has done so, or has logged `_MAX_WARNINGS`."""
    if message not in _warnings and len(_warnings) < _MAX_WARNINGS:
        _warnings.add(message)
        _log.warning(message)
