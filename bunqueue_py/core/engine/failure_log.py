"""The logging of failed runs."""

from __future__ import annotations

import logging
from collections import Counter, defaultdict, deque
from collections.abc import Callable
from heapq import nlargest
from typing import NamedTuple

from bunqueue_py.core.engine.alarms import DueTime
from bunqueue_py.core.model.failure import CANCELLED_REASONS, Failure, one_line
from bunqueue_py.core.model.tracebacks import as_text, group_members, place_of
from bunqueue_py.core.util.display import time_span
from bunqueue_py.core.util.locks import LEAF, holds_engine_locks, make_lock
from bunqueue_py.core.util.log_throttle import PERIOD_MS
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.types import FailureReason

LINES_OF_TASK = 10
"""How many failures of one task are logged per minute. So that one kind of failure cannot hide
another, the limit applies separately to:

- failures that are retried, and permanent failures;
- failures with and without an exception. Sentry learns of the latter only from this log;
- failures that a failed dependency has caused, of which one flow can have thousands.
"""
LINES_IN_ALL = 100
"""How many failures of all tasks together are logged per minute. The limit applies separately to
each `_Kind` of failure, such as retried or permanent."""
_QUEUES_NAMED = 5
UNKNOWN_WAIT = -1
"""Passed as `wait_ms` if the job will be retried, but only another process knows when."""

_log = get_logger("bunqueue_py.jobs")


_IDENTIFYING_ARGUMENTS = 5
"""The number of leading arguments of a failure's log record that identify the job and the
attempt."""
_worker_copies: deque[tuple[object, ...]] = deque(maxlen=1_000)


def _is_new_here(record: logging.LogRecord) -> bool:
    """A log filter that keeps a job's failure from being logged twice in this process.

    A keeper is a child process that owns a shared file, and sends its log records to its parent. If
    the parent dies, the keeper saves the records in the file, and the next process to own the file
    logs them with `is_replayed`. This filter drops such a record if a worker in this process has
    already logged the same attempt.
    """
    attempt = tuple(record.args or ())[:_IDENTIFYING_ARGUMENTS]
    if getattr(record, "is_worker_copy", False):
        _worker_copies.append(attempt)
    is_replayed = getattr(record, "is_replayed", False)
    return not (is_replayed and attempt and attempt in _worker_copies.copy())


_log.logger.addFilter(_is_new_here)


def _when(wait_ms: int) -> str:
    if wait_ms == UNKNOWN_WAIT:
        return "after its back-off"
    if wait_ms <= 0:
        return "at once"
    return f"in {wait_ms / 1000:g} s" if wait_ms < 60_000 else f"in {time_span(wait_ms / 1000)}"


def _by_queue(failures: Counter[tuple[str, str, bool]]) -> str:
    """Lists the queues with the most failures, each with the task that failed most often."""
    queues: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for (queue, name, _), number in failures.items():
        queues[queue][name] += number
    parts = []
    for queue in nlargest(_QUEUES_NAMED, queues, key=lambda queue: queues[queue].total()):
        ((name, number),) = queues[queue].most_common(1)
        parts.append(f"{queues[queue].total():,} of queue {queue!r} ({number:,} of {name!r})")
    if len(queues) > _QUEUES_NAMED:
        parts.append(f"the rest of {len(queues) - _QUEUES_NAMED:,} other queues")
    return ", ".join(parts)


class _Kind(NamedTuple):
    is_final: bool
    has_exception: bool
    is_follow_up: bool


@holds_engine_locks
class FailureLog:
    """Logs each failed run: a warning if the job runs again, else an error with the traceback.

    It logs the first 10 failures in a minute for each task and kind of failure. If there are more,
    `due` schedules `sum_up` for the end of the minute, to log how many. Callers must hold no lock.
    """

    def __init__(
        self, due: DueTime, timeline_ms: Callable[[], int], *, is_worker_copy: bool = False
    ) -> None:
        self.due = due
        self._is_worker_copy = is_worker_copy
        self._now = timeline_ms
        self._lock = make_lock("failures", LEAF)
        self._ends_ms = 0
        self._shown: Counter[tuple[str, str, _Kind]] = Counter()
        self._lines: Counter[_Kind] = Counter()
        self._more: Counter[tuple[str, str, bool]] = Counter()

    def failed(
        self,
        queue: str,
        name: str,
        job_id: str,
        attempt: tuple[int, int] | None,
        failure: Failure,
        wait_ms: int | None,
    ) -> None:
        """Logs one failure.

        - `attempt`: the attempt's number and the maximum, or `None` if no attempt was used.
        - `wait_ms`: the time until the next attempt, or `None` if there is none.
        """
        final = wait_ms is None
        level = logging.ERROR if final else logging.WARNING
        if failure.reason in CANCELLED_REASONS or not _log.isEnabledFor(level):
            return
        is_follow_up = failure.reason is FailureReason.DEPENDENCY_FAILED
        kind = _Kind(final, has_exception=bool(failure.stack), is_follow_up=is_follow_up)
        if not self._has_room(queue, name, kind):
            return
        which = "" if attempt is None else ", attempt {} of {}".format(*attempt)
        text = one_line(failure.error)
        if wait_ms is None:
            after = f"\n{as_text(failure.stack)}" if failure.stack else ""
        else:
            if place := place_of(failure.stack):
                text += f" (at {place})"
            # List the members of an exception group, since its own message does not say what went
            # wrong.
            if members := group_members(failure.stack):
                text += f" [{one_line('; '.join(members))}]"
            after = f"; runs again {_when(wait_ms)}"
        _log.log(
            level,
            "queue %r: job %r (%s) failed%s%s: %s%s",
            queue,
            name,
            job_id,
            " permanently" if final else "",
            which,
            text,
            after,
            # Use only plain types in `extra`. If a child process (the keeper) owns the shared file,
            # it drops other values when it sends a log record to its parent or saves the record.
            extra={
                "queue": queue,
                "job_id": job_id,
                "job_name": name,
                "failure_reason": failure.reason.value,
                "has_exception": kind.has_exception,
                "is_follow_up": kind.is_follow_up,
                "is_worker_copy": self._is_worker_copy,
            },
        )

    def _has_room(self, queue: str, name: str, kind: _Kind) -> bool:
        """Returns whether this failure is within the limits on log lines per minute. If not, counts
        it for the summary that `sum_up` logs."""
        now = self._now()
        if now >= self._ends_ms:
            self.sum_up()
        with self._lock:
            if not self._shown:
                self._ends_ms = now + PERIOD_MS
            if self._shown[queue, name, kind] < LINES_OF_TASK and self._lines[kind] < LINES_IN_ALL:
                self._shown[queue, name, kind] += 1
                self._lines[kind] += 1
                return True
            self._more[queue, name, kind.is_final] += 1
            ends_ms = self._ends_ms
        self.due.arm(ends_ms)
        return False

    def sum_up(self) -> int:
        """Logs how many failures were not logged because of the limits per minute, and returns that
        number. Also resets the counts for the next minute."""
        with self._lock:
            more, self._more = self._more, Counter()
            self._shown.clear()
            self._lines.clear()
        if not more:
            return 0
        number = sum(more.values())
        final = sum(n for (_, _, ended), n in more.items() if ended)
        _log.log(
            logging.ERROR if final else logging.WARNING,
            "%s more failures in the last minute, %s of them permanent: %s",
            f"{number:,}",
            f"{final:,}" if final else "none",
            _by_queue(more),
            extra={"is_worker_copy": self._is_worker_copy},
        )
        return number
