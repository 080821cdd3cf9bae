"""The finished jobs of one queue. Guarded by the shard's lock."""

from __future__ import annotations

import pickle
import zlib
from collections import OrderedDict, deque
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from itertools import chain, filterfalse, islice
from typing import Any

from bunqueue_py._arguments import MAX_DURATION_MS
from bunqueue_py.core.memory.shard.deadlines import DEAD_EXPIRY, DEAD_RETRY, Deadlines
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.model.failure import FINAL_REASONS, Failure, shared_failure
from bunqueue_py.core.model.job_record import (
    AttemptRow,
    DeadLetterInfo,
    JobExtras,
    dead_letter_info,
    follows_dependency,
)
from bunqueue_py.core.model.queue_settings import KEEP_EXPIRED_MS, DlqSettings
from bunqueue_py.core.model.selection import has_expired
from bunqueue_py.core.model.sequences import holds_sequence

CHUNK = 256
_PACKED_FIELDS = ("attempts", "timeline", "retired")


class Finished:
    """Completed records by id, oldest first, in a sequence of dictionaries of at most 256 entries.

    Small dictionaries make deletion faster. Jobs are nearly always deleted oldest first, so
    successive deletions use the same small dictionary, which stays in the CPU's cache. One large
    dictionary would not fit there. Only `newest`, the last dictionary, may be empty.

    `add` and `oldest` are O(1). `discard` is O(1) for the oldest records and O(log n) for others.
    If many jobs completed in the same millisecond, it may have to try each of their dictionaries.
    """

    __slots__ = ("_chunks", "newest", "size")

    def __init__(self) -> None:
        self.newest: dict[str, JobRecord] = {}
        self._chunks: deque[dict[str, JobRecord]] = deque([self.newest])
        self.size = 0

    def __len__(self) -> int:
        return self.size

    def add(self, record: JobRecord) -> None:
        """Adds a record that completed no earlier than all others."""
        newest = self.newest
        newest[record.id] = record
        self.size += 1
        if len(newest) >= CHUNK:
            self.turn()

    def turn(self) -> None:
        """Begins a new dictionary, because the newest one is full."""
        self.newest = {}
        self._chunks.append(self.newest)

    def discard(self, record: JobRecord) -> bool:
        """Deletes the record; returns whether it was in here."""
        chunks = self._chunks
        job_id = record.id
        oldest = chunks[0]
        if oldest.get(job_id) is record and len(oldest) > 1:
            del oldest[job_id]
            self.size -= 1
            return True
        low = 0
        high = len(chunks)
        while low < high:
            middle = (low + high) // 2
            if _first_ms(chunks[middle], record.entered_ms + 1) <= record.entered_ms:
                low = middle + 1
            else:
                high = middle
        for i in range(low - 1, -1, -1):
            chunk = chunks[i]
            if chunk.get(job_id) is record:
                del chunk[job_id]
                self.size -= 1
                if not chunk and chunk is not self.newest:
                    del chunks[i]
                return True
            if _first_ms(chunk, record.entered_ms) < record.entered_ms:
                break
        return False

    def oldest(self) -> JobRecord | None:
        """Returns the record that completed first; `None` if there is none."""
        for record in self._chunks[0].values():
            return record
        return None

    def values(self, *, newest_first: bool = False) -> Iterator[JobRecord]:
        """Returns the records, oldest first or newest first."""
        if newest_first:
            return chain.from_iterable(reversed(c.values()) for c in reversed(self._chunks))
        return chain.from_iterable(chunk.values() for chunk in self._chunks)

    def first(self, limit: int) -> list[JobRecord]:
        """Returns the oldest `limit` records."""
        return list(islice(self.values(), limit))


def _first_ms(chunk: dict[str, JobRecord], empty: int) -> int:
    """When the first record of the chunk completed; `empty` if there is none."""
    for record in chunk.values():
        return record.entered_ms
    return empty


def pack_history(extras: JobExtras) -> None:
    """Replaces the attempts, the timeline and the tokens of a failed job with a compact form. They
    are most of a dead letter's memory, and are rarely read. Their texts are compressed, and shared
    with the jobs that have failed in the same way."""
    attempts = extras.attempts
    timeline = extras.timeline
    if not attempts or not isinstance(timeline, tuple) or extras.failure is None:
        return
    texts = _compressed(
        tuple((a.attempt, a.failure.reason, a.failure.error, *a[4:]) for a in attempts),
        tuple(step for step, _ in timeline),
    )
    times = [time_ms for each in attempts for time_ms in (each.started_ms, each.failed_ms)]
    times += (time_ms for _, time_ms in timeline)
    last_ms = timeline[-1][1]
    ages = [None if time_ms is None else last_ms - time_ms for time_ms in times]
    extras.failure = shared_failure(extras.failure)
    # The extras are complete after each of these lines, for Ctrl-C and for readers without a lock.
    extras.packed = texts, pickle.dumps((last_ms, extras.retired, *ages))
    extras.__class__ = _PackedExtras
    for name in _PACKED_FIELDS:
        with suppress(AttributeError):  # The field has not changed since an earlier failure.
            delattr(extras, name)


class _PackedExtras(JobExtras):
    """Reads the fields that `pack_history` has deleted from `packed`, until they are assigned."""

    __slots__ = ()

    def __getattr__(self, name: str) -> Any:
        if name not in _PACKED_FIELDS or self.packed is None:
            raise AttributeError(name)
        return _unpacked(*self.packed)[_PACKED_FIELDS.index(name)]


@lru_cache(32)
def _compressed(attempts: tuple[Any, ...], steps: tuple[str, ...]) -> bytes:
    return zlib.compress(pickle.dumps((attempts, steps)), 1)


@lru_cache(32)
def _decompressed(texts: bytes) -> tuple[list[tuple[Any, ...]], tuple[str, ...]]:
    attempts, steps = pickle.loads(zlib.decompress(texts))
    return [(n, (Failure(reason, error), *more)) for n, reason, error, *more in attempts], steps


@lru_cache(8)  # Callers read several fields of one job in a row.
def _unpacked(texts: bytes, numbers: bytes) -> tuple[Any, ...]:
    attempts, steps = _decompressed(texts)
    last_ms, retired, *ages = pickle.loads(numbers)
    times = iter([None if age is None else last_ms - age for age in ages])
    rows = [AttemptRow._make((n, next(times), next(times), *more)) for n, more in attempts]
    return tuple(rows), tuple(zip(steps, times, strict=True)), retired


class DeadLetters:
    """Failed or cancelled records in the order in which they arrived, at most
    `settings.max_entries`.

    Each has a `DeadLetterInfo`, and up to two deadlines, at its `expires_ms` and `next_retry_ms`.
    `add`, `arm`, `disarm` and `remove` are O(1), plus O(log n) for a deadline.
    """

    __slots__ = ("expired", "holding", "records", "settings")

    def __init__(self, settings: DlqSettings | None = None) -> None:
        self.settings = DlqSettings() if settings is None else settings
        self.records: OrderedDict[str, JobRecord] = OrderedDict()
        #: how many of the records have failed because their ttl ran out
        self.expired = 0
        #: the records that hold their sequences. The settings neither count nor delete them
        self.holding: OrderedDict[str, JobRecord] = OrderedDict()

    def __len__(self) -> int:
        return len(self.records)

    @property
    def retries_automatically(self) -> bool:
        return self.settings.auto_retry and self.settings.max_retries > 0

    def add(self, record: JobRecord, deadlines: Deadlines) -> int | None:
        """Adds a failed record, and schedules its expiry and automatic retry. Returns the earlier
        of these times, or `None` if neither applies.

        A job that returns after a failed automatic retry keeps its `since_ms`, so its age still
        counts from when it first became a dead letter.
        """
        self.records[record.id] = record
        self.expired += has_expired(record)
        if holds_sequence(record):
            self.holding[record.id] = record
        extras = record.ensure_own_extras()
        if extras.dead_letter is None:
            extras.dead_letter = DeadLetterInfo(record.entered_ms)
        elif extras.dead_letter.since_ms >= record.entered_ms:
            # `since_ms` cannot be later than the job's failure, so correct it. Such a value comes
            # from a damaged file, or from a file that was written with another clock. For an
            # equal value, the assignment saves the memory of one int.
            extras.dead_letter.since_ms = record.entered_ms
        return self.arm(record, deadlines)

    def discard(self, record: JobRecord) -> bool:
        """Removes the record, and returns whether it was there. Leaves its deadlines."""
        was_there = self.records.pop(record.id, None) is not None
        self.expired -= was_there and has_expired(record)
        self.holding.pop(record.id, None)
        return was_there

    def copy(self) -> list[JobRecord]:
        """Returns all records, oldest first."""
        # Use `dict.values`, because the iterator of an `OrderedDict` looks up every key and is
        # several times slower. The order is the same, because no record is ever moved.
        return list(dict.values(self.records))

    def excess(self) -> list[JobRecord]:
        """Returns the oldest records beyond `max_entries`, without deleting them."""
        most = self.settings.max_entries
        too_many = 0 if most is None else len(self.records) - len(self.holding) - most
        if too_many <= 0:
            return []
        return list(islice(filterfalse(holds_sequence, self.records.values()), too_many))

    def arm(self, record: JobRecord, deadlines: Deadlines) -> int | None:
        """Schedules the expiry and the automatic retry of a dead letter, if the settings call for
        them. Returns the earlier time, or `None`. The record must have no entries in `deadlines`
        yet."""
        dead_letter = dead_letter_info(record)
        settings = self.settings
        planned_ms = dead_letter.next_retry_ms
        # Discard any times that were read from the file, because the settings may have changed.
        dead_letter.expires_ms = dead_letter.next_retry_ms = None
        times_ms = []
        if settings.max_age_ms is not None and record.id not in self.holding:
            dead_letter.expires_ms = dead_letter.since_ms + settings.max_age_ms
        elif _lapses(record) and not settings.keeps_cancelled:
            dead_letter.expires_ms = record.entered_ms + KEEP_EXPIRED_MS
        if dead_letter.expires_ms is not None:
            deadlines.push(dead_letter.expires_ms, DEAD_EXPIRY, record)
            times_ms.append(dead_letter.expires_ms)
        if follows_dependency(record):
            if planned_ms is not None and self.retries_automatically:
                times_ms.append(self.retry_at(record, planned_ms, deadlines))
        elif self._may_retry(record, dead_letter):
            # The delay doubles with each retry. Stop at 48 doublings, where the delay already
            # exceeds its cap, `MAX_DURATION_MS`.
            wait = settings.retry_interval_ms << min(dead_letter.auto_retries, 48)
            times_ms.append(
                self.retry_at(record, record.entered_ms + min(wait, MAX_DURATION_MS), deadlines)
            )
        return min(times_ms, default=None)

    def retry_at(self, record: JobRecord, due_ms: int, deadlines: Deadlines) -> int:
        """Schedules an automatic retry; returns `due_ms`."""
        dead_letter_info(record).next_retry_ms = due_ms
        deadlines.push(due_ms, DEAD_RETRY, record)
        return due_ms

    def disarm(self, record: JobRecord, deadlines: Deadlines) -> None:
        """Deletes the record's deadlines, if it has any."""
        dead_letter = None if record.extras is None else record.extras.dead_letter
        if dead_letter is None:
            return
        entries = (dead_letter.expires_ms is not None) + (dead_letter.next_retry_ms is not None)
        dead_letter.expires_ms = dead_letter.next_retry_ms = None
        if entries:
            deadlines.count_stale(entries)

    def _may_retry(self, record: JobRecord, dead_letter: DeadLetterInfo) -> bool:
        settings = self.settings
        if not settings.auto_retry or dead_letter.auto_retries >= settings.max_retries:
            return False
        assert record.extras is not None and record.extras.failure is not None
        return record.extras.failure.reason not in FINAL_REASONS


def retained_from_ms(record: JobRecord) -> int:
    """The time from which the age of a finished job's `KeepJobs` counts. For a call of
    `on_failure`, that is the failure of the job whose data it has."""
    is_call = record.extras is not None and record.extras.failed_job is not None
    return record.created_ms if is_call else record.entered_ms


def _lapses(record: JobRecord) -> bool:
    """Whether the job has expired, and its own options do not say how long it stays."""
    keep = record.options.remove_on_fail
    has_own_age = not isinstance(keep, bool) and keep.age_ms is not None
    return record.extras is not None and record.extras.lapses and not has_own_age
