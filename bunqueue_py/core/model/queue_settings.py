"""The settings of a queue for stalls and dead letters, and the filter for dead letters. All are
checked here."""

from __future__ import annotations

from datetime import datetime

from typing_extensions import NamedTuple

from bunqueue_py._arguments import datetime_to_ms, shown, to_ms
from bunqueue_py.core.model.checks import checked_bool, checked_int
from bunqueue_py.core.model.failure import CANCELLED_REASONS
from bunqueue_py.core.model.request_types import Count, DurationMs, IntervalMs
from bunqueue_py.core.model.search import JobFilter, SearchTerms, job_filter
from bunqueue_py.errors import ValidationError
from bunqueue_py.types import DlqConfig, Duration, FailureReason, StallConfig

MAX_DEAD_LETTERS = 1_000_000
MAX_STALLS = 1_000_000
MAX_AUTO_RETRIES = 1000


class StallSettings(NamedTuple):
    """A checked `StallConfig`, in milliseconds. `max_stalls` 0 means no limit."""

    enabled: bool = True
    interval_ms: IntervalMs = 30_000
    max_stalls: Count = 3
    grace_ms: DurationMs = 5_000


class DlqSettings(NamedTuple):
    """A checked `DlqConfig`, in milliseconds. `None` means no limit. `keeps_cancelled`: the user
    has named `max_age=None`, so cancelled and expired jobs have no maximum age either."""

    auto_retry: bool = False
    retry_interval_ms: IntervalMs = 3_600_000
    max_retries: Count = 3
    max_age_ms: DurationMs | None = None
    max_entries: Count | None = None
    keeps_cancelled: bool = False


def stall_settings(
    enabled: object, interval: Duration, max_stalls: object, grace: Duration
) -> StallSettings:
    """Checks the settings. `ValidationError` names the one that is out of bounds."""
    return StallSettings(
        checked_bool(enabled, "enabled"),
        to_ms(interval, "interval", zero=False),
        checked_int(max_stalls, "max_stalls", 0, MAX_STALLS),
        to_ms(grace, "grace"),
    )


def stall_config(settings: StallSettings) -> StallConfig:
    """Converts the settings for users."""
    return StallConfig(
        settings.enabled,
        settings.interval_ms / 1000,
        settings.max_stalls,
        settings.grace_ms / 1000,
    )


def dlq_settings(
    auto_retry: object,
    retry_interval: Duration,
    max_retries: object,
    max_age: Duration | None,
    max_entries: object,
    keeps_cancelled: object = False,
) -> DlqSettings:
    """Checks the settings. `ValidationError` names the one that is out of bounds."""
    return DlqSettings(
        checked_bool(auto_retry, "auto_retry"),
        to_ms(retry_interval, "retry_interval", zero=False),
        checked_int(max_retries, "max_retries", 0, MAX_AUTO_RETRIES),
        None if max_age is None else to_ms(max_age, "max_age", zero=False),
        None
        if max_entries is None
        else checked_int(max_entries, "max_entries", 1, MAX_DEAD_LETTERS),
        checked_bool(keeps_cancelled, "keeps_cancelled"),
    )


def dlq_config(settings: DlqSettings) -> DlqConfig:
    """Converts the settings for users."""
    age_ms = settings.max_age_ms
    return DlqConfig(
        settings.auto_retry,
        settings.retry_interval_ms / 1000,
        settings.max_retries,
        None if age_ms is None else age_ms / 1000,
        settings.max_entries,
    )


_REASONS = frozenset(str(reason) for reason in FailureReason)


KEEP_CANCELLED_MS = 7 * 86_400_000
KEEP_CANCELLED_JOBS = 10_000
KEEP_EXPIRED_MS = 7 * 86_400_000
"""How long an expired job stays, unless its own options or its queue set an age."""
MANY_DEAD_LETTERS = 10_000
"""`health()` reports a queue with more dead letters than this."""


def settings_for_cancelled(dlq: DlqSettings) -> DlqSettings:
    """How a queue keeps its cancelled jobs: at least as long as a limit keeps its dead letters."""
    return DlqSettings(
        max_age_ms=None if dlq.keeps_cancelled else max(KEEP_CANCELLED_MS, dlq.max_age_ms or 0),
        max_entries=max(KEEP_CANCELLED_JOBS, dlq.max_entries or 0),
    )


def dead_letter_filter(
    now: int,
    reason: object,
    older_than: Duration | datetime | None,
    newer_than: Duration | datetime | None,
    retriable: object,
    terms: SearchTerms,
    *,
    with_cancelled: bool = False,
) -> JobFilter:
    """Checks the arguments of a filter. Ages are counted back from `now`."""
    if reason is not None:
        if not isinstance(reason, str) or reason not in _REASONS:
            raise ValidationError(
                f"reason must be one of {', '.join(sorted(_REASONS))}, not {shown(reason)}"
            )
        reason = str(FailureReason(reason))
        if reason in CANCELLED_REASONS and not with_cancelled:
            raise ValidationError(
                f"no dead letter has the reason {reason!r}: such jobs have the state 'cancelled'. "
                "Pass that state to get_jobs, find, retry_all or clean of the queue"
            )
    return job_filter(terms)._replace(
        reason=reason,
        older_ms=_time_limit_ms(older_than, "older_than", now),
        newer_ms=_time_limit_ms(newer_than, "newer_than", now),
        retriable=None if retriable is None else checked_bool(retriable, "retriable"),
    )


def _time_limit_ms(value: Duration | datetime | None, option: str, now: int) -> int | None:
    if value is None:
        return None
    if isinstance(value, datetime):
        return datetime_to_ms(value, option)
    return now - to_ms(value, option)
