"""Counts ended jobs by the minute, and measures how long jobs waited and ran. Called under the
shard's lock.
"""

from __future__ import annotations

from bunqueue_py.engines.memory.shard.counters import Tally
from bunqueue_py.engines.memory.shard.queue_state import QueueState
from bunqueue_py.engines.memory.state import State
from bunqueue_py.model.figures import Totals, sum_totals
from bunqueue_py.model.minutes import MINUTES_KIND, minutes_name, packed, parse_hour

MAX_TALLIES = 10_000
"""Maximum number of deleted queues whose counts a shard keeps."""

_HOURS = 24
_HOUR_MS = 3_600_000


def begin_tally(state: State, queue: QueueState) -> None:
    """Starts to count the jobs of a new queue, or goes on if it existed before."""
    queue.empty_since_ms = now = state.now()
    queue.tally = queue.shard.deleted_tallies.pop(queue.name, None) or Tally(Totals(), now)


def keep_tally(queue: QueueState) -> None:
    """Keeps the counts of a queue that is deleted."""
    tally, kept, totals = queue.tally, queue.shard.deleted_tallies, totals_of(queue)
    queue.shard.deleted_totals = sum_totals(queue.shard.deleted_totals, totals)
    if tally is not None and tally.reset(totals):
        kept[queue.name] = tally
        if len(kept) > MAX_TALLIES:
            del kept[next(iter(kept))]


def record_minute(state: State, queue: QueueState, now: int) -> None:
    """Called before a job is counted as ended, for the first one since `queue.tally_due_ms`.
    Assigns the jobs that were counted since the last call to their minute, and plans the next mark
    for the file."""
    tally, shard = queue.tally, queue.shard
    if tally is None:
        tally = queue.tally = Tally(totals_of(queue), now)
    elif now >= tally.next_ms:
        added = queue.admitted + queue.admitted_shift
        over = tally.update((added, queue.completed_total, queue.failed_total), now)
        if over is not None:
            _store_past_hour(state, queue, tally, over, now)
    queue.tally_due_ms = tally.next_ms
    if shard.dirty is not None and state.config.completed_metrics_days:
        shard.unsaved_tallies[queue] = None
        state.counts_due.arm(tally.next_ms)
        if state.alarm.needs_start:
            shard.after.append(state.alarm.start)


def _store_past_hour(state: State, queue: QueueState, tally: Tally, over: int, now: int) -> None:
    """That hour is over: marks its counts for the file, and deletes those that are too old."""
    days = state.config.completed_metrics_days
    if days and over in tally.closed:
        _mark_hour(queue, over, tally.closed[over])
    for hour in tally.delete_before(now // _HOUR_MS - days * _HOURS):
        _mark_hour(queue, hour, None)


def mark_counts(state: State, queue: QueueState, now: int) -> int | None:
    """Marks the queue's counts for the file if their second is over. Otherwise returns when it will
    be."""
    tally = queue.tally
    if tally is not None:
        if now < tally.next_ms:
            return tally.next_ms
        over = tally.update(totals_of(queue), now)
        if over is not None:
            _store_past_hour(state, queue, tally, over, now)
        # the next job that ends comes to `record_minute` again, since `tally_due_ms` has passed
        _mark_open_hour(queue, tally)
    return None


def _mark_open_hour(queue: QueueState, tally: Tally) -> None:
    if any(tally.minutes):
        _mark_hour(queue, tally.hour, packed(tally.minutes))


def mark_last_counts(state: State, queue: QueueState, now: int) -> None:
    """Marks all counts when the manager closes."""
    tally = queue.tally
    if tally is not None and state.config.completed_metrics_days:
        over = tally.update(totals_of(queue), now)
        if over is not None and over in tally.closed:
            _mark_hour(queue, over, tally.closed[over])
        _mark_open_hour(queue, tally)


def restore_minutes(state: State, queue: QueueState, hour_text: str, body: object) -> None:
    """Restores the counts of one hour from a file, unless it is too long ago. Raises
    `ValueError`."""
    hour, now = parse_hour(hour_text), state.now()
    if not isinstance(body, str):
        raise ValueError("the counts of an hour are a text")
    if hour < now // _HOUR_MS - state.config.completed_metrics_days * _HOURS:
        _mark_hour(queue, hour, None)
        return
    if queue.tally is None:
        queue.tally = Tally(totals_of(queue), now)
    queue.tally.restore(hour, body)


def totals_of(queue: QueueState) -> Totals:
    """The queue's totals since the manager was opened."""
    return Totals(queue.admitted + queue.admitted_shift, queue.completed_total, queue.failed_total)


def _mark_hour(queue: QueueState, hour: int, body: str | None) -> None:
    dirty = queue.shard.dirty
    if dirty is not None:
        dirty.mark_rest(MINUTES_KIND, minutes_name(queue.name, hour), body)
