"""Records ("marks") changes in `shard.dirty`, from where the writer saves them to the database
file. Without a file, nothing is recorded. Called under the shard's lock."""

from __future__ import annotations

from collections.abc import Iterable

from bunqueue_py.core.memory.registries.results import LINES
from bunqueue_py.core.memory.registries.schedules import Schedule
from bunqueue_py.core.memory.shard.dirty import group_name, held_key_name
from bunqueue_py.core.memory.shard.groups import Group
from bunqueue_py.core.memory.shard.queue_state import QueueState, group_body, settings_body
from bunqueue_py.core.memory.shard.ready_queue import seq_of
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.shard import Shard
from bunqueue_py.core.memory.shard.stored_times import GROUP_KIND, HELD_KEY_KIND
from bunqueue_py.core.memory.shard.stored_times import QUEUE_KIND as QUEUE_KIND
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.deduplication import DedupPolicy
from bunqueue_py.core.model.job_logs import LOG_KIND, LogLine
from bunqueue_py.core.model.job_record import (
    COMPLETED,
    FAILED,
    OnDisk,
    PendingCopy,
    in_memory,
    lock_of,
    previous_token,
)
from bunqueue_py.core.model.rows import INLINE_BYTES, stored_row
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
        if record.id in dirty.inline:  # A short result is written with the next change of its job.
            dirty.mark(record)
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
