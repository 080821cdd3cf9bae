"""`LogThrottle` keeps a recurring error from flooding the log."""

from __future__ import annotations

import logging
from collections.abc import Callable

from cachetools import TTLCache

from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.core.util.logs import get_logger

PERIOD_MS = 60_000
_KINDS = 256
_CALLER = 2
"""The `stacklevel` with which a record names the throttle's caller. It is passed to `log`, because
Python 3.10 would count `warning` or `error` as a level."""


class LogThrottle:
    """Logs each kind of error at most once a minute, and then how many there were in between.

    A kind is a place and a type of exception. Any thread may call it.
    """

    def __init__(self, name: str, timeline_ms: Callable[[], int]) -> None:
        self._log = get_logger(name)
        self._lock = make_lock(f"log {name}", LEAF)
        self._recent: TTLCache[tuple[str, type], bool] = TTLCache(
            _KINDS, PERIOD_MS, timer=timeline_ms
        )
        self._swallowed: dict[tuple[str, type], int] = {}

    def warning(self, message: str) -> None:
        """Logs a warning, at most once a minute for each text up to its first colon."""
        kind = (message.split(":")[0], Warning)
        with self._lock:
            if kind in self._recent:
                return
            self._recent[kind] = True
        self._log.log(logging.WARNING, "%s", message, stacklevel=_CALLER)

    def error(self, place: str, error: BaseException, advice: str = "") -> None:
        """Logs an error with its traceback, at most once a minute for each kind. `advice` is
        appended to the line."""
        kind = (place, type(error))
        with self._lock:
            if kind in self._recent:
                self._swallowed[kind] = self._swallowed.get(kind, 0) + 1
                return
            self._recent[kind] = True
            swallowed = self._swallowed.pop(kind, 0)
            if len(self._swallowed) > _KINDS:
                self._swallowed.clear()
        more = f" (and {swallowed:,} more of its kind since)" if swallowed else ""
        text = "%s raised%s%s"
        self._log.log(logging.ERROR, text, place, more, advice, exc_info=error, stacklevel=_CALLER)
