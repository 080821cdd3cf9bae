"""`Faults`: errors that keep jobs from being accepted, delivered or completed while they last.

A loop that retries reports each failure here instead of logging it. The error is then logged
once, and `health()` names it until the loop succeeds again.
"""

from __future__ import annotations

from collections.abc import Callable

from bunqueue_py.core.util.locks import LEAF, holds_engine_locks, make_lock
from bunqueue_py.core.util.logs import get_logger

_storage_log = get_logger("bunqueue_py.storage")


@holds_engine_locks
class Faults:
    """The ongoing errors of one engine, which `health()` reports. Any thread may call the methods.
    They log, so the caller must not hold a shard's lock."""

    def __init__(self) -> None:
        self._lock = make_lock("faults", LEAF)
        self._texts: dict[str, str] = {}
        self.on_begin: Callable[[], None] = lambda: None

    def begin(self, key: str, text: str, error: BaseException | None = None) -> None:
        """Records that the operation named `key` has failed, so that `health()` shows `text` until
        `end(key)` is called. Of consecutive failures only the first is logged, with the traceback
        of `error`."""
        with self._lock:
            is_new = key not in self._texts
            self._texts[key] = text
        if is_new:
            _storage_log.error("%s", text, exc_info=error)
            self.on_begin()

    def end(self, key: str) -> None:
        """Records that the operation named `key` has succeeded, which removes its error from
        `health()`. The call is cheap if the operation had not failed."""
        if key not in self._texts:
            return
        with self._lock:
            text = self._texts.pop(key, None)
        if text is not None:
            _storage_log.info("recovered from: %s", text)

    def by_key(self) -> dict[str, str]:
        """The texts of the current faults, oldest first."""
        with self._lock:
            return dict(self._texts)
