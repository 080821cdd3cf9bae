"""Checks the options of each new job, and lets jobs with equal settings share one `Options`."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from bunqueue_py._arguments import MAX_DURATION_MS
from bunqueue_py.core.model.checks import MAX_NAME, checked_int, checked_name
from bunqueue_py.core.model.deduplication import AnyDedupPolicy, checked_key
from bunqueue_py.core.model.import_paths import checked_importable, is_replaced
from bunqueue_py.core.model.options import (
    MAX_PRIORITY,
    ONLY_NAMES,
    PER_JOB,
    TASK_MODULE,
    Keep,
    Options,
    PerJobOptions,
    check_ttl,
    make_options,
    per_job_options,
)
from bunqueue_py.core.model.sequence_options import check_sequence
from bunqueue_py.errors import ValidationError

_CACHE_SIZE = 1024

Resolved = tuple[Options, int, PerJobOptions | None, str | None, str | None, AnyDedupPolicy]
"""The shared options, the priority, the per-job options (`None` if the job has none, and neither
custom id nor key), the custom id, the deduplication key, and its policy."""


class OptionsCache:
    """Turns keyword arguments into shared `Options` objects. Keeps up to 1,024 of them.

    - `keep_completed`: the limit that a process has set, if any. `KeepJobs` must not exceed it.
    - `persistent`: jobs are stored in a file, so functions among the options must be importable.

    Needs no lock: it only makes single dictionary operations, and if two threads create the same
    object at once, one of the two is not kept.
    """

    __slots__ = (
        "_keep_completed",
        "_made",
        "_max_timeline",
        "_persistent",
        "_stands_in",
        "default",
        "names",
        "of_modules",
    )

    def __init__(
        self, max_timeline: int = 20, keep_completed: int | None = None, *, persistent: bool = False
    ) -> None:
        self._persistent = persistent
        self._stands_in = False
        self.names: dict[str, str] = {}
        self.set_limits(max_timeline, keep_completed)

    def set_limits(self, max_timeline: int, keep_completed: int | None) -> None:
        """Sets the limits for the jobs that are added from now on."""
        self._max_timeline = max_timeline
        self._keep_completed = keep_completed
        self.default = Options(max_timeline=max_timeline)
        self._made: dict[tuple[Any, ...], Options] = {}
        #: by module, the options of a task that has no others
        self.of_modules: dict[str | None, Options] = {}

    def require_importable(self) -> None:
        """For a test: checks the options of further jobs as if the jobs were stored in a file."""
        if not (self._persistent or self._stands_in):
            self._stands_in = True
            self._made = {}

    def for_accepted_jobs(self) -> OptionsCache:
        """Returns a cache that accepts any `KeepJobs`. Stored options must stay readable after
        `keep_completed` was lowered."""
        if self._keep_completed is None:
            return self
        return OptionsCache(self._max_timeline, persistent=self._persistent)

    def name(self, name: str, option: str = "name") -> str:
        """Checks a name. Returns the same string object for equal names, which saves memory."""
        try:
            interned = self.names.get(name)
        except TypeError:  # unhashable, so certainly no text
            interned = None
        if interned is None:
            interned = checked_name(name, option)
            if len(self.names) >= _CACHE_SIZE:
                self.names.clear()
            self.names[interned] = interned
        return interned

    def resolve(self, given: dict[str, Any], wall: Callable[[], int]) -> Resolved:
        """Checks the options of a job. May empty `given`.

        `wall` returns the wall-clock time in milliseconds, which limits `run_at`. Raises
        `TypeError` for an unknown option and `ValidationError` for a value out of bounds.
        """
        if len(given) == 1:
            if "custom_id" in given:
                custom_id = given["custom_id"]
                # For speed, accept most valid ids without calling `checked_name`.
                if (
                    custom_id.__class__ is str
                    and custom_id.isprintable()
                    and 0 < len(custom_id) <= MAX_NAME
                ):
                    return self.default, 0, ONLY_NAMES, custom_id, None, None
            elif "deduplication" in given:
                key, dedup = checked_key(given["deduplication"])
                return self.default, 0, ONLY_NAMES, None, key, dedup
            elif given.get("sequence") is not None:
                own = PerJobOptions(sequence=checked_name(given["sequence"], "sequence"))
                return self.default, 0, own, None, None, None
            given = given.copy()
        priority = given.pop("priority", 0)
        if type(priority) is not int or not -MAX_PRIORITY <= priority <= MAX_PRIORITY:
            priority = checked_int(priority, "priority", -MAX_PRIORITY, MAX_PRIORITY)
        if not given:
            return self.default, priority, None, None, None, None
        if len(given) == 1:
            # Look a single option up in the cache first. A per-job option is never found there.
            ((option, value),) = given.items()
            try:
                cached = self._made.get((option, value, value.__class__))
            except TypeError:
                cached = None
            if cached is not None:
                return cached, priority, None, None, None, None
        if PER_JOB.isdisjoint(given):
            return self._settings(given), priority, None, None, None, None
        per_job, custom_id, key, dedup = per_job_options(given, wall)
        shared = self._settings(given) if given else self.default
        if per_job.sequence is not None:
            check_sequence(shared, priority, per_job, key)
        return shared, priority, per_job, custom_id, key, dedup

    def _settings(self, given: dict[str, Any]) -> Options:
        """Returns the shared object for these settings."""
        try:
            # The key includes the types, because True == 1 == 1.0, but not all may be valid.
            if len(given) == 1:
                ((option, value),) = given.items()
                key: tuple[Any, ...] = (option, value, value.__class__)
            else:
                key = (*given.items(), *map(type, given.values()))
            shared = self._made.get(key)
        except TypeError:  # an unhashable value: cannot be cached
            return self._new_options(given)
        if shared is None:
            shared = self._new_options(given)
            if len(self._made) >= _CACHE_SIZE:
                self._made.clear()
            self._made[key] = shared
            if given.keys() == {TASK_MODULE}:
                self.of_modules[shared.module] = shared
        return shared

    def _new_options(self, given: dict[str, Any]) -> Options:
        shared = make_options(given, self._max_timeline)
        fn = shared.backoff.fn
        # A test may have patched the name of a function that production can import.
        if fn is not None and (self._persistent or (self._stands_in and not is_replaced(fn, fn))):
            checked_importable(fn, "backoff")
        keep = shared.remove_on_complete
        limit = self._keep_completed
        if isinstance(keep, Keep) and limit is not None and (keep.count or 0) > limit:
            raise ValidationError(
                f"remove_on_complete=KeepJobs(count={keep.count}) exceeds keep_completed={limit}, "
                "which would delete the jobs sooner: lower the count, or raise keep_completed"
            )
        return shared

    def with_lifo(self, options: Options, lifo: bool) -> Options:
        """Returns the same settings with another `lifo`, as a shared object."""
        if options.lifo is lifo:
            return options
        key = (options, lifo)
        shared = self._made.get(key)
        if shared is None:
            shared = replace(options, lifo=lifo)
            if len(self._made) >= _CACHE_SIZE:
                self._made.clear()
            self._made[key] = shared
        return shared


def check_defaults(
    defaults: dict[str, Any], wall: Callable[[], int] = lambda: MAX_DURATION_MS
) -> None:
    """Raises the error that adding a job with these options would raise. Without the clock `wall`,
    `run_at` counts as a time in the past."""
    shared, _, per_job, *_ = OptionsCache().resolve(dict(defaults), wall)
    if shared.repeat is None:  # The ttl of a repeating job may begin with its run.
        check_ttl(shared, per_job, wall)
