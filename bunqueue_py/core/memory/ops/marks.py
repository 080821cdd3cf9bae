"""Records a change: for the storage, in the counts, and for listeners. Called under the shard's
lock."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from bunqueue_py.core.memory.results import LINES
from bunqueue_py.core.memory.schedules import Schedule
from bunqueue_py.core.memory.shard.dirty import GROUP_KIND, HELD_KEY_KIND, group_name, held_key_name
from bunqueue_py.core.memory.shard.dirty import QUEUE_KIND as QUEUE_KIND
from bunqueue_py.core.memory.shard.finished import MinuteCounters
from bunqueue_py.core.memory.shard.groups import OVERRUN_KIND, Group, Overrun, names_of, overrun_key
from bunqueue_py.core.memory.shard.queue_state import QueueState, group_body, settings_body
from bunqueue_py.core.memory.shard.ready_queue import Delivery, JobRecord, seq_of
from bunqueue_py.core.memory.shard.shard import Shard
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.codec import (
    LOG_KIND,
    MINUTES_KIND,
    LogLine,
    minutes_name,
    packed,
    parse_hour,
)
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.model.figures import Totals, sum_totals
from bunqueue_py.core.model.job_record import (
    COMPLETED,
    FAILED,
    OnDisk,
    PendingCopy,
    in_memory,
    lock_of,
    previous_token,
)
from bunqueue_py.core.model.options import DedupPolicy, is_held
from bunqueue_py.core.model.rows import DEDUP, EXTRAS, INLINE_BYTES, Marks, row_of, stored_row
from bunqueue_py.core.model.run import (
    CANCELLED,
    CLOSING,
    LOCK_LOST,
    STALLED,
    TIMEOUT,
    Holder,
    reason_for_handler,
)
from bunqueue_py.core.model.schedule import (
    HISTORY_KIND,
    PROGRESS_KIND,
    SCHEDULE_KIND,
    SCHEDULE_KINDS,
    definition_body,
    progress_body,
    schedule_name,
)
from bunqueue_py.core.model.steps import STEP_KIND, JobSteps, StepKey, step_body, step_name
from bunqueue_py.types import FailureReason

# -- marks -----------------------------------------------------------------------------------------
# Records ("marks") changes in `shard.dirty`, from where the writer saves them to the database file.
# Without a file, nothing is recorded. Called under the shard's lock.


# -- marks of jobs and queues ----------------------------------------------------------------------


PREFETCH_KIND = "prefetch"


def mark_new(queue: QueueState, record: JobRecord) -> None:
    dirty = queue.shard.dirty
    if dirty is not None:
        dirty.add(record)
        if isinstance(record.data, PendingCopy):
            dirty.mark_payload(record)


def mark(queue: QueueState, record: JobRecord) -> None:
    """Marks the job's row to be written to the file. New data or a new result must be marked
    separately."""
    dirty = queue.shard.dirty
    if dirty is not None:
        dirty.mark(record)


def mark_data(queue: QueueState, record: JobRecord, before: bytes | OnDisk) -> None:
    """Marks a job and its new data to be written to the file. `before` is the old data."""
    dirty = queue.shard.dirty
    if dirty is not None:
        dirty.set_payload(record.id, in_memory(record.data), len(before))
        dirty.mark(record)


def mark_revived(queue: QueueState, record: JobRecord, result_size: int) -> None:
    """Marks a retried job to be written to the file, and its old result to be deleted.
    `result_size` is the size of that result, or -1 if there was none."""
    dirty = queue.shard.dirty
    if dirty is not None:
        dirty.set_result(record.id, None, result_size)
        dirty.mark(record)


def mark_deleted(queue: QueueState, record: JobRecord, *, sizes_known: bool = True) -> None:
    """Marks a job to be deleted from the file. A deduplication key that the job still holds stays
    in the file. `sizes_known` says that the record still has its data and the size of its
    result."""
    dirty = queue.shard.dirty
    if dirty is None:
        return
    if record.options.durable:
        queue.shard.has_deleted_durable_jobs = True
    if sizes_known:
        dirty.delete(record.id, len(record.data), record.result_size)
    else:
        dirty.delete(record.id, INLINE_BYTES + 1, INLINE_BYTES + 1)
    if record.unique_key is not None:
        mark_held_key(queue, record)
    if record.extras is not None and record.extras.steps is not None:
        mark_steps_deleted(queue, record.id, record.extras.steps.rows)


def mark_prefetched(queue: QueueState, job_ids: list[str], process: int) -> None:
    """Saves the ids of the jobs that a worker has just prefetched, in one row of the file.

    The jobs' own rows still say that they are pending. So after a crash, only this row shows which
    jobs the worker held. Reuses the row of an earlier prefetch whose jobs are no longer active.

    For a connected `process`, the row also has the lock and each job's token. The row stays when a
    job is requeued, so it also has the job's previous token, which tells whether that has happened.
    """
    shard = queue.shard
    assert shard.dirty is not None
    number = 0
    for name, earlier_ids in shard.prefetches:
        earlier = shard.queues.get(name)
        if earlier is None or earlier.active.keys().isdisjoint(earlier_ids):
            break
        number += 1
    shard.prefetches[number : number + 1] = [(queue.name, job_ids)]
    body: object = job_ids
    if process:
        records = [queue.active[job_id] for job_id in job_ids]
        assert records[0].delivery is not None
        jobs = [(record.id, record.last_token, previous_token(record)) for record in records]
        body = {"lock": lock_of(records[0].delivery), "jobs": jobs}
    shard.dirty.mark_metadata(PREFETCH_KIND, f"{shard.index}.{number}", body)


def mark_prefetches_deleted(shard: Shard) -> None:
    if shard.dirty is not None:
        for number in range(len(shard.prefetches)):
            shard.dirty.mark_metadata(PREFETCH_KIND, f"{shard.index}.{number}", None)
        shard.prefetches.clear()


def mark_step(record: JobRecord, steps: JobSteps, key: StepKey) -> None:
    dirty = record.queue.shard.dirty
    if dirty is not None:
        dirty.mark_metadata(STEP_KIND, step_name(record.id, key), step_body(*steps.rows[key]))


def mark_steps_deleted(queue: QueueState, job_id: str, keys: Iterable[StepKey]) -> None:
    dirty = queue.shard.dirty
    if dirty is not None:
        for key in keys:
            dirty.mark_metadata(STEP_KIND, step_name(job_id, key), None)


def mark_held_key(queue: QueueState, record: JobRecord) -> None:
    """Marks the deduplication key of a deleted or evicted job to be written to a row of its own, if
    the job still holds the key. `UniqueKeys` deletes this row when the key is freed."""
    dirty = queue.shard.dirty
    dedup = record.dedup_policy
    key = record.unique_key
    if dirty is None or key is None or not isinstance(dedup, DedupPolicy) or not dedup.held:
        return
    if queue.unique_keys.holders.get(key) is record:
        dirty.mark_metadata(
            HELD_KEY_KIND, held_key_name(queue.name, key), held_key_body(record.id, dedup)
        )


def held_key_body(job_id: str, dedup: DedupPolicy) -> list[object]:
    """The JSON body of the row for a deduplication key that a deleted job still holds."""
    return [job_id, dedup.ttl_ms, dedup.mode, dedup.until_ms]


def mark_queue(queue: QueueState) -> None:
    """Marks the queue's settings, without those of its groups, to be written to the file."""
    dirty = queue.shard.dirty
    if dirty is not None:
        dirty.mark_metadata(QUEUE_KIND, queue.name, settings_body(queue))


def mark_group(queue: QueueState, group: Group) -> None:
    dirty = queue.shard.dirty
    if dirty is not None:
        body = group_body(group)
        if body is not None or group.stored:
            dirty.mark_metadata(GROUP_KIND, group_name(queue.name, group.name), body)
        group.stored = body is not None


def mark_rewritten(state: State, queue: QueueState, record: JobRecord) -> None:
    """Marks the job's row, data, result and steps to be written to the file again. Used after an
    interrupted operation, when it is unknown which of them have changed."""
    dirty = queue.shard.dirty
    if dirty is not None:
        result = state.results.get(record.id) if record.state == COMPLETED else None
        dirty.rewrite(stored_row(record, seq_of(record) or 0, result), result)
        if isinstance(record.data, PendingCopy):
            dirty.mark_payload(record)
        if record.extras is not None and (steps := record.extras.steps) is not None:
            for key in steps.rows:
                name = STEP_KIND, step_name(record.id, key)
                if key not in steps.in_file:
                    mark_step(record, steps, key)
                elif dirty.metadata.get(name) is None:
                    dirty.metadata.pop(name, None)  # The row has the only copy, so it must stay.


# -- marks of job logs -----------------------------------------------------------------------------


def delete_log(state: State, shard: Shard, job_id: str) -> None:
    """Deletes the log of a deleted job. Called only if it has one."""
    delete_log_lines(shard, job_id, 0, state.logs.drop(job_id))


def delete_log_lines(shard: Shard, job_id: str, first: int, end: int) -> None:
    """Deletes from the file the job's log lines whose numbers are in `range(first, end)`."""
    if shard.dirty is not None:
        for number in range(first, end):
            shard.dirty.mark_metadata(LOG_KIND, log_row_name(job_id, number), None)


def mark_log_line(shard: Shard, job_id: str, line: LogLine) -> None:
    if shard.dirty is not None:
        shard.dirty.mark_metadata(LOG_KIND, log_row_name(job_id, line.number), list(line))


def mark_logs(state: State, shard: Shard) -> None:
    """Marks all log lines of the shard's jobs to be written to the file again. Used after an
    interrupted operation."""
    for job_id, lines in state.logs.lines():
        record = state.index.get(job_id)
        if record is not None and record.queue.shard is shard:
            for line in lines:
                mark_log_line(shard, job_id, line)


def restore_logs(state: State, logs: dict[str, list[LogLine]]) -> None:
    """Restores the logs from a file. Deletes the rows of jobs that are gone."""
    for job_id, lines in sorted(logs.items(), key=_last_written):
        record = state.index.get(job_id)
        lines.sort()
        # Only the newest lines with consecutive numbers are restored.
        first = len(lines) - 1
        while first and lines[first - 1].number == lines[first].number - 1:
            first -= 1
        if record is not None:
            for evicted, n in state.logs.restore(
                job_id, lines[first:], is_held=record.state == FAILED
            ).items():
                delete_log_lines(state.index[evicted].queue.shard, evicted, 0, n)
        else:
            delete_log_lines(state.shards.shards[0], job_id, 0, LINES)


def _last_written(entry: tuple[str, list[LogLine]]) -> int:
    return max(line.at_ms for line in entry[1])


def log_row_name(job_id: str, number: int) -> str:
    """The names repeat, so in a full log a new line overwrites the row of the oldest line."""
    return f"{job_id}\0{number % LINES}"


# -- marks of schedulers ---------------------------------------------------------------------------


def arm_schedule(state: State, schedule: Schedule, at_ms: int | None) -> None:
    """Sets when the scheduler thread next checks the scheduler (`None`: never). `at_ms` is a
    wall-clock time if the scheduler's timing has `by_wall` set, and otherwise a time on the
    engine's clock."""
    due = state.schedules.arm(schedule, at_ms)
    if due is not None and due < state.alarm.due_ms:
        state.alarm.set(max(due, state.now()))


def unblock_schedule(state: State, job_id: str) -> None:
    """Makes a scheduler due if the job, which has just ended, may have blocked one of its times."""
    schedule = state.schedules.of_job.get(job_id)
    if schedule is not None and schedule.progress.is_blocked and not schedule.gone:
        schedule.progress = schedule.progress._replace(is_blocked=False)
        mark_progress(state, schedule.queue, schedule)
        arm_schedule(state, schedule, schedule.progress.due_ms)


def wake_schedules(state: State) -> None:
    """Lets suspended schedulers fire again. Schedulers start out suspended (`is_dormant`) when the
    command-line tool opens the file."""
    if state.schedules.is_dormant:
        state.schedules.is_dormant = False
        state.alarm.set(state.now())
        if state.alarm.needs_start:
            state.alarm.start()


def mark_schedule(state: State, queue: QueueState, schedule: Schedule) -> None:
    dirty = queue.shard.dirty
    if dirty is not None:
        name = schedule_name(queue.name, schedule.id)
        dirty.mark_metadata(SCHEDULE_KIND, name, definition_body(schedule.definition))
        mark_progress(state, queue, schedule)
        mark_history(schedule)


def mark_progress(state: State, queue: QueueState, schedule: Schedule) -> None:
    dirty = queue.shard.dirty
    if dirty is not None:
        name = schedule_name(queue.name, schedule.id)
        dirty.mark_metadata(
            PROGRESS_KIND, name, progress_body(schedule.progress, state.now(), state.wall())
        )


def mark_history(schedule: Schedule) -> None:
    dirty = schedule.queue.shard.dirty
    if dirty is not None and schedule.history:
        name = schedule_name(schedule.queue.name, schedule.id)
        dirty.mark_metadata(HISTORY_KIND, name, schedule.history.copy())


def mark_schedule_gone(queue: QueueState, schedule: Schedule) -> None:
    """Marks all rows of a scheduler to be deleted from the file."""
    dirty = queue.shard.dirty
    if dirty is not None:
        for kind in SCHEDULE_KINDS:
            dirty.mark_metadata(kind, schedule_name(queue.name, schedule.id), None)


def rebuild_schedules(state: State, queue: QueueState) -> None:
    """Sets the next firing of each scheduler of the queue again, and marks the schedulers to be
    written to the file. Used after an interrupted operation."""
    for schedule in state.schedules.of(queue.name):
        if schedule.progress.is_blocked:  # The operation may have ended the blocking job.
            schedule.progress = schedule.progress._replace(is_blocked=False)
        arm_schedule(state, schedule, schedule.progress.due_ms)
        mark_schedule(state, queue, schedule)


# -- eviction --------------------------------------------------------------------------------------
# Decides whether a completed job may leave memory and stay only in the database file, and prepares
# the job for that. `archive` reads such jobs back.


def file_keeps_completed(state: State) -> bool:
    """Whether the database file may have completed jobs that are not in memory."""
    return state.is_stored and state.retention.has_kept_all


def stays_in_file(state: State, record: JobRecord) -> bool:
    """Whether the file keeps this completed job after the job is evicted from memory."""
    keeps_all = state.is_stored and state.retention.keep_completed is None
    return keeps_all and record.options.remove_on_complete is False


def is_written(queue: QueueState, record: JobRecord, unwritten: Sequence[Marks]) -> bool:
    """Whether all changes of the completed job are on disk, so that the job may be evicted from
    memory. Does not read the disk.

    `unwritten` has the changes that the writer has yet to commit. The caller must have held the
    shard's lock since before it fetched them.
    """
    dirty = queue.shard.dirty
    job_id = record.id
    assert dirty is not None
    if job_id in dirty.changed or job_id in dirty.jobs:
        return False
    return all(job_id not in part.jobs for part in unwritten)


def leave_to_file(queue: QueueState, record: JobRecord) -> None:
    """Prepares a completed job for its eviction from memory. The shard's lock is held.

    If the job still holds a deduplication key, moves the key from the job's row in the file to a
    separate row. The key can then be freed later without the job being in memory.
    """
    if not is_held(record.dedup_policy):
        return
    mark_held_key(queue, record)
    dirty = queue.shard.dirty
    assert dirty is not None
    row = row_of(record, seq_of(record) or 0)
    dirty.put_row((*row[:DEDUP], None, *row[EXTRAS:]))


# -- counters --------------------------------------------------------------------------------------
# Counts finished jobs per minute. Called under the shard's lock.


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


# -- notify ----------------------------------------------------------------------------------------
# Reports a change to listeners and to running handlers. Called under the shard's lock.


_REASONS = {
    FailureReason.CANCELLED: CANCELLED,
    FailureReason.TIMEOUT: TIMEOUT,
    FailureReason.STALLED: STALLED,
}
_OVERRUNS = (TIMEOUT, CANCELLED, CLOSING)
"""The reasons for ending a run whose handler is known to go on."""


def emit(
    state: State,
    queue: QueueState,
    kind: str,
    job_id: str | None,
    now: int,
    details: dict[str, Any] | None = None,
) -> None:
    """Publishes an event to all listeners for its type, with the queue's next sequence number. Does
    nothing if there is no listener. Frequent callers test `state.events.any` first, to save the
    call."""
    publish = state.events.publishers.get(kind)
    if publish is not None:
        publish(queue, job_id, now, details)


def cancel_reason(failure: Failure) -> str:
    """Returns the cancellation reason to report to a handler that is still running when its run is
    ended with `failure`."""
    return _REASONS.get(failure.reason, LOCK_LOST)


def begin_overrun(record: JobRecord, reason: str, now: int) -> None:
    """Called under the shard's lock before the job's run is ended for `reason`. A pulled job leaves
    no overrun, because nobody would report its end."""
    run = record.delivery
    if reason not in _OVERRUNS or run is None or not isinstance(run.owner, Holder):
        return
    # A worker of another process reports its starts late.
    if run.begun or run.owner.number is not None:
        group = None if record.extras is None else record.extras.group
        lease_ms = run.lease_ms or 0
        overrun = Overrun(names_of(record), group, now + lease_ms, run.process, [])
        queue = record.queue
        queue.watch_handlers()
        queue.overruns.add(run.token, overrun)
        if run.process and queue.shard.dirty is not None:
            body = [overrun.names, group, lease_ms, run.process]
            queue.shard.dirty.mark_metadata(OVERRUN_KIND, overrun_key(queue.name, run.token), body)


def interrupt(shard: Shard, delivery: Delivery | None, reason: str) -> None:
    """Signals cancellation to a job's running handler, and notifies the worker. Used when the
    engine ends a run before the handler has returned, for example at a timeout."""
    if delivery is None:
        return
    cancellation = getattr(delivery, "cancellation", None)
    if cancellation is not None:
        cancellation.set(reason_for_handler(reason))
    owner = delivery.owner
    if owner.__class__ is Holder:
        after = owner.on_end(delivery.record.id, delivery.token, reason)
        if after is not None:
            shard.after.append(after)
