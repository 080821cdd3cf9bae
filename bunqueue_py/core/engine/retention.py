"""`Retention`: the settings that delete data, as they apply to a storage now."""

from __future__ import annotations

from bunqueue_py.core.config import RETENTION_DEFAULTS

NamedRetention = dict[str, int | None]
"""The retention settings that some process has named, by their names in `ManagerConfig`."""

KEEP_ALL: NamedRetention = {
    "keep_completed": None,
    "keep_logs_jobs": 1_000_000,
    "completed_metrics_days": 366,
    "max_timeline": 1_000,
}
"""The settings with which a process deletes nothing that another process may want to keep."""


class Retention:
    """The value of each retention setting: the named one, or else the one in `fallback`. Engines
    read these values instead of their `ManagerConfig`, because another process may change them.

    `has_kept_all`: whether `keep_completed` has been `None` at any time since the engine opened.
    """

    __slots__ = (*RETENTION_DEFAULTS, "fallback", "has_kept_all", "named")

    keep_completed: int | None
    max_completed_bytes: int
    keep_results: int
    keep_logs_jobs: int
    completed_metrics_days: int
    max_timeline: int

    def __init__(self, named: NamedRetention) -> None:
        self.fallback: NamedRetention = {}
        self.has_kept_all = False
        self.follow(named)

    def follow(self, named: NamedRetention) -> None:
        """Replaces all named settings."""
        values = RETENTION_DEFAULTS | self.fallback | named
        self.has_kept_all |= values["keep_completed"] is None
        for name in RETENTION_DEFAULTS:
            setattr(self, name, values[name])
        self.named = named
