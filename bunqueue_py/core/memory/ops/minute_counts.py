"""Counts finished jobs per minute. Called under the shard's lock."""

from __future__ import annotations

from bunqueue_py.core.memory.shard.counters import MinuteCounters
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.stored_times import QUEUE_KIND as QUEUE_KIND
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.figures import Totals, sum_totals
from bunqueue_py.core.model.minute_counts import MINUTES_KIND, minutes_name, packed, parse_hour

MAX_DELETED_COUNTERS = 10_000
"""Maximum number of deleted queues whose counts a shard keeps."""

_HOURS = 24
_HOUR_MS = 3_600_000


def begin_counting(state: State, queue: QueueState) -> None:
    """Gives a new queue its counters. If the counters of a deleted queue with the same name were
    kept, the new queue continues them."""
    queue.empty_since_ms = now = state.now()
    queue.counters = queue.shard.deleted_counters.pop(queue.name, None) or MinuteCounters(
        Totals(), now
    )


def keep_counters(queue: QueueState) -> None:
    """Moves a queue's job counts to its shard when the queue is deleted, so that the totals stay
    correct and a new queue with the same name can continue the counts."""
    counters = queue.counters
    # The next queue of this name continues these counters, so the deleted queue must not use them.
    queue.counters = None
    kept = queue.shard.deleted_counters
    totals = totals_of(queue)
    queue.shard.deleted_totals = sum_totals(queue.shard.deleted_totals, totals)
    if counters is not None and counters.reset(totals):
        kept[queue.name] = counters
        if len(kept) > MAX_DELETED_COUNTERS:
            del kept[next(iter(kept))]


def record_minute(state: State, queue: QueueState, now: int) -> None:
    """Brings the queue's per-minute job counts up to date with its running totals, and schedules
    saving them to the file. Called when a job ends at or after `queue.counters_due_ms`, before that
    job is added to the totals."""
    counters = queue.counters
    shard = queue.shard
    if counters is None:
        counters = queue.counters = MinuteCounters(totals_of(queue), now)
    elif now >= counters.next_ms:
        added = queue.admitted + queue.admitted_shift
        over = counters.update((added, queue.completed_total, queue.failed_total), now)
        if over is not None:
            _store_past_hour(state, queue, counters, over, now)
    queue.counters_due_ms = counters.next_ms
    if shard.dirty is not None and state.retention.completed_metrics_days:
        shard.unsaved_counters[queue] = None
        state.counts_due.arm(counters.next_ms)
        if state.alarm.needs_start:
            shard.after.append(state.alarm.start)


def _store_past_hour(
    state: State, queue: QueueState, counters: MinuteCounters, over: int, now: int
) -> None:
    """Marks a past hour's job counts to be written to the file. `over` is that hour, counted from
    the epoch. Also deletes the counts that are older than `completed_metrics_days`."""
    days = state.retention.completed_metrics_days
    if days and over in counters.closed:
        _mark_hour(queue, over, counters.closed[over])
    for hour in counters.delete_before(now // _HOUR_MS - days * _HOURS):
        _mark_hour(queue, hour, None)


def mark_counts(state: State, queue: QueueState, now: int) -> int | None:
    """Updates the queue's per-minute job counts, marks them to be written to the file, and returns
    `None`. If the update is not due yet, only returns its due time."""
    counters = queue.counters
    if counters is not None:
        if now < counters.next_ms:
            return counters.next_ms
        over = counters.update(totals_of(queue), now)
        if over is not None:
            _store_past_hour(state, queue, counters, over, now)
        # Schedule no further update: the counts stay the same until another job ends, and that
        # job's call of `record_minute` schedules the update.
        _mark_open_hour(queue, counters)
    return None


def _mark_open_hour(queue: QueueState, counters: MinuteCounters) -> None:
    if any(counters.minutes):
        _mark_hour(queue, counters.hour, packed(counters.minutes))


def mark_last_counts(state: State, queue: QueueState, now: int) -> None:
    """Queues the latest per-minute counts to be written to the file. Called when the manager
    closes."""
    counters = queue.counters
    if counters is not None and state.retention.completed_metrics_days:
        over = counters.update(totals_of(queue), now)
        if over is not None and over in counters.closed:
            _mark_hour(queue, over, counters.closed[over])
        _mark_open_hour(queue, counters)


def restore_minutes(state: State, queue: QueueState, hour_text: str, body: object) -> None:
    """Restores the counts of one hour from the file, or deletes their row if the hour is older than
    `completed_metrics_days`. Raises `ValueError` for a malformed row."""
    hour = parse_hour(hour_text)
    now = state.now()
    if not isinstance(body, str):
        raise ValueError("the counts of an hour are a text")
    if hour < now // _HOUR_MS - state.retention.completed_metrics_days * _HOURS:
        _mark_hour(queue, hour, None)
        return
    if queue.counters is None:
        queue.counters = MinuteCounters(totals_of(queue), now)
    queue.counters.restore(hour, body)


def totals_of(queue: QueueState) -> Totals:
    """Returns the queue's numbers of added, completed and failed jobs since the manager was
    opened."""
    return Totals(queue.admitted + queue.admitted_shift, queue.completed_total, queue.failed_total)


def _mark_hour(queue: QueueState, hour: int, body: str | None) -> None:
    dirty = queue.shard.dirty
    if dirty is not None:
        dirty.mark_metadata(MINUTES_KIND, minutes_name(queue.name, hour), body)
