"""Operations on schedulers, and firing them: one job for each scheduled time.

With a file, a firing is staged: its job and the scheduler's progress are written in one commit, and
the job becomes visible only after that. A crash therefore loses both or keeps both.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import datetime
from typing import Any

from bunqueue_py.core.engine.catch_up import (
    Situation,
    Turn,
    after_skip,
    redefine,
    take_turn,
    withdraw_catch_ups,
)
from bunqueue_py.core.engine.schedules import (
    LATE_MS,
    MAX_COUNTED,
    MissedRuns,
    define_schedule,
    first_progress,
    paused_progress,
    plan_firing,
    scheduled_record,
)
from bunqueue_py.core.job import Job
from bunqueue_py.core.memory.ops.admit import admit
from bunqueue_py.core.memory.ops.locking import (
    DEFER,
    NO_WAIT,
    check_open,
    check_storage_writable,
    hold,
    read,
    require_commit,
    transact,
)
from bunqueue_py.core.memory.ops.notify import emit
from bunqueue_py.core.memory.ops.queues import transact_queue
from bunqueue_py.core.memory.ops.refusals import check_admission, group_full_error
from bunqueue_py.core.memory.ops.scheduled_jobs import (
    move_creation,
    planned_lead_ms,
    requeue_prefetched,
    unfinished_jobs,
    withdraw,
)
from bunqueue_py.core.memory.persistence.dependency_results import NO_INPUTS
from bunqueue_py.core.memory.persistence.marks import (
    arm_schedule,
    mark_history,
    mark_new,
    mark_progress,
    mark_schedule,
    mark_schedule_gone,
    wake_schedules,
)
from bunqueue_py.core.memory.persistence.payloads import fill_duplicates
from bunqueue_py.core.memory.registries.schedules import Schedule, Staged
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import unqueued_key
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.failure import describe
from bunqueue_py.core.model.job_record import PENDING
from bunqueue_py.core.model.options import ONLY_NAMES, JobSpec, PerJobOptions
from bunqueue_py.core.model.schedule import (
    Progress,
    ScheduledJob,
    ScheduleFlags,
    Scheduler,
    history_view,
    scheduled_times,
    scheduler_view,
)
from bunqueue_py.core.model.sequences import is_open
from bunqueue_py.core.model.timing import CORRECTION_MS, Timing
from bunqueue_py.core.storage import longest_in_json
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import (
    CronError,
    ManagerClosedError,
    SerializationError,
    StorageError,
    ValidationError,
)
from bunqueue_py.types import JobState

_log = get_logger("bunqueue_py.schedules")


def upsert_schedule(
    state: State,
    queue_name: str,
    schedule_id: str,
    timing: Timing,
    limit: int | None,
    flags: ScheduleFlags,
    job: JobSpec,
) -> Scheduler:
    check_open(state)
    bound = longest_in_json(state.max_value_bytes) if state.is_stored else None
    definition, template = define_schedule(state, timing, limit, flags, job, bound)
    wake_schedules(state)

    def upsert(queue: QueueState, now: int) -> Scheduler:
        schedule = state.schedules.find(queue_name, schedule_id)
        if schedule is None or schedule.definition != definition or schedule.progress.suspended:
            wall = state.wall()
            withdrawn: list[str] = []
            # Computing the progress may raise, so do it before the scheduler is changed.
            if schedule is None:
                progress = first_progress(definition, wall if timing.by_wall else now)
                schedule = Schedule(queue, schedule_id, definition, template, progress)
                state.schedules.add(schedule)
            else:
                requeue_prefetched(state, schedule)
                jobs = unfinished_jobs(state, schedule)
                withdrawn, progress = redefine(
                    schedule.definition, schedule.progress, jobs, definition, now, wall
                )
            withdraw(state, schedule, withdrawn, now)
            schedule.definition = definition
            schedule.template = template
            schedule.progress = progress
            mark_schedule(state, queue, schedule)
            arm_schedule(state, schedule, progress.due_ms)
        return _schedule_view(state, schedule)

    return transact_queue(state, queue_name, upsert)


def remove_schedule(state: State, queue_name: str, schedule_id: str) -> bool:
    check_open(state)
    queue = state.queues.get(queue_name)
    if queue is None:
        return False

    def remove(now: int) -> bool:
        schedule = state.schedules.find(queue_name, schedule_id)
        if schedule is None:
            return False
        requeue_prefetched(state, schedule)
        clock = state.wall() if schedule.definition.timing.by_wall else now
        jobs = unfinished_jobs(state, schedule)
        withdrawn, _ = withdraw_catch_ups(schedule.definition, schedule.progress, jobs, clock)
        withdraw(state, schedule, withdrawn, now)
        mark_schedule_gone(queue, schedule)
        state.schedules.remove(schedule)
        return True

    return transact(state, queue.shard, remove)


def set_schedule_paused(
    state: State, queue_name: str, schedule_id: str, paused: bool
) -> bool | None:
    check_open(state)
    schedule = state.schedules.find(queue_name, schedule_id)
    if schedule is None:
        return None
    queue = schedule.queue

    def set_paused(now: int) -> bool | None:
        if schedule.gone:
            return None
        if schedule.progress.paused is paused:
            return False
        clock = state.wall() if schedule.definition.timing.by_wall else now
        schedule.progress = paused_progress(schedule.definition, schedule.progress, paused, clock)
        mark_progress(state, queue, schedule)
        arm_schedule(state, schedule, schedule.progress.due_ms)
        return True

    return transact(state, queue.shard, set_paused)


def suspend_schedule(state: State, queue_name: str, schedule_id: str) -> bool:
    check_open(state)
    schedule = state.schedules.find(queue_name, schedule_id)
    if schedule is None:
        return False
    queue = schedule.queue

    def suspend(_: int) -> bool:
        if schedule.gone or schedule.progress.suspended:
            return False
        schedule.progress = schedule.progress._replace(suspended=True)
        mark_progress(state, queue, schedule)
        arm_schedule(state, schedule, None)
        return True

    return transact(state, queue.shard, suspend)


def run_schedule_now(state: State, queue_name: str, schedule_id: str) -> Job | None:
    check_open(state)
    schedule = state.schedules.find(queue_name, schedule_id)
    if schedule is None:
        return None
    check_storage_writable(state, durable=True)
    queue = schedule.queue

    def add(now: int) -> Job | None:
        if schedule.gone:
            return None
        record, per_job = scheduled_record(state.new_id(), queue, schedule.template, state.wall())
        if per_job is not None:
            check_admission(state, queue, record, per_job, now, NO_INPUTS)
        admitted, job_state = admit(state, queue, record, per_job, now)
        if admitted is record:
            state.schedules.note_job(schedule, record.id, now)
            mark_history(schedule)
        require_commit(queue.shard, admitted.id)
        return state.snapshot(admitted, job_state, admitted is not record)

    job = transact(state, queue.shard, add)
    if job is not None:
        fill_duplicates(state, [job])
    return job


def schedule_histories(
    state: State, keys: Sequence[tuple[str, str]]
) -> list[list[ScheduledJob] | None]:
    check_open(state)
    return [_history(state, *key) for key in keys]


def _history(state: State, queue_name: str, schedule_id: str) -> list[ScheduledJob] | None:
    schedule = state.schedules.find(queue_name, schedule_id)
    if schedule is None:
        return None
    queue = schedule.queue

    def state_of(job_id: str) -> JobState:
        record = state.index.get(job_id)
        if record is None:
            return JobState.WAITING if job_id in schedule.staged else JobState.UNKNOWN
        return queue.state_of(record, state.now(), state.wall())

    return read(state, queue.shard, lambda _: history_view(schedule.history, state_of))


def get_schedule(state: State, queue_name: str, schedule_id: str) -> Scheduler | None:
    check_open(state)
    schedule = state.schedules.find(queue_name, schedule_id)
    return None if schedule is None else _schedule_view(state, schedule)


def list_schedules(state: State, queue_name: str | None, with_data: bool) -> list[Scheduler]:
    check_open(state)
    views = []
    for schedule in state.schedules.of(queue_name):
        try:
            views.append(_schedule_view(state, schedule, with_data))
        except SerializationError as error:
            name = f"{schedule.queue.name}/{schedule.id}"
            _log.warning("scheduler %s is skipped: %s", name, error)
    return views


def schedules_with_prefix(state: State, prefix: str) -> list[Scheduler]:
    check_open(state)
    return [_schedule_view(state, each, False) for each in state.schedules.with_prefix(prefix)]


def preview_schedule(
    state: State, queue_name: str, schedule_id: str, n: int
) -> list[datetime] | None:
    check_open(state)
    schedule = state.schedules.find(queue_name, schedule_id)
    if schedule is None:
        return None
    return scheduled_times(schedule.definition, schedule.progress, n)


def has_due_scheduler(state: State, queue_name: str, age_ms: int) -> bool:
    schedules = state.schedules
    if schedules.is_dormant or state.writer.troubled:
        return False
    now, wall = state.now() - age_ms, state.wall() - age_ms

    def was_due(schedule: Schedule, time_ms: int | None) -> bool:
        if time_ms is None or schedule.definition.skip_if_no_worker:
            return False
        return time_ms <= (wall if schedule.definition.timing.by_wall else now)

    # Look for a due scheduler first, and then for a fired job that still waits for its commit
    # (`staged`). A firing appends to `staged` before it advances the scheduler's time, so with the
    # opposite order both checks could miss a firing on another thread.
    first_ms = schedules.next_ms(now, wall)
    if first_ms is not None and first_ms <= now:
        of_queue = schedules.of_queue.get(queue_name, {}).copy().values()
        if any(was_due(each, each.armed_ms) for each in of_queue):
            # Wake the scheduler thread, which may not know that the wall clock has jumped.
            state.alarm.set(state.now())
            return True
    staged = (item for item in schedules.staged.copy() if item.record.queue.name == queue_name)
    return any(was_due(item.schedule, item.planned_ms) for item in staged)


def _schedule_view(state: State, schedule: Schedule, with_data: bool = True) -> Scheduler:
    # No lock is needed: `definition` and `progress` are immutable, and are only ever replaced.
    definition = schedule.definition
    progress = schedule.progress
    return scheduler_view(
        schedule.queue.name, schedule.id, definition, progress, state.loads if with_data else None
    )


# -- firing ----------------------------------------------------------------------------------------


POSTPONED_MS = 60_000


def check_clocks(state: State, late_ms: int) -> None:
    """Adjusts the schedulers if the process was frozen or the wall clock was changed. Runs that
    became more than `LATE_MS` overdue in this way count as missed. If the wall clock was set far
    back, its schedulers get new run times. `late_ms` is how late the scheduler thread woke up."""
    schedules = state.schedules
    now = state.now()
    wall = state.wall()
    jump = wall - now - schedules.offset_ms
    if jump < -CORRECTION_MS:
        _log.warning("the wall clock was set back by %d s: schedulers follow it", -jump // 1000)
    if jump < -CORRECTION_MS or schedules.accepts_old_date(now, wall):
        for schedule in schedules.by_wall():
            _replan(state, schedule)
    # Note the new offset only now, so that the next check repeats an interrupted replanning.
    schedules.offset_ms = wall - now
    if jump < 0:
        schedules.missed_by_wall += jump
    if late_ms > LATE_MS:
        schedules.missed_by_time = max(schedules.missed_by_time, now - LATE_MS)
    if late_ms + jump > LATE_MS:
        schedules.missed_by_wall = max(schedules.missed_by_wall, wall - LATE_MS)


def _replan(state: State, schedule: Schedule) -> None:
    queue = schedule.queue
    try:
        planned = schedule.definition.timing.next_ms(state.wall())
    except (CronError, ValidationError):
        # This machine lacks the time zone or the optional `cron` dependency, so keep the old time.
        return

    def replan(_: int) -> None:
        is_stopped = schedule.gone or schedule.progress.due_ms is None
        if is_stopped or not schedule.definition.timing.by_wall:
            return
        schedule.progress = schedule.progress._replace(
            planned_ms=planned, resume_ms=None, owed_ms=None, is_blocked=False
        )
        mark_progress(state, queue, schedule)
        arm_schedule(state, schedule, planned)

    transact(state, queue.shard, replan, DEFER)


def fire_due(state: State, has_worker: Callable[[str], bool], limit: int) -> int:
    """Fires up to `limit` schedulers whose time has come; returns how many."""
    due = state.schedules.due(state.now(), state.wall(), limit)
    missed_runs = MissedRuns()
    for schedule in due:
        try:
            _fire(state, schedule, has_worker, missed_runs)
        except ManagerClosedError:
            raise
        except Exception as error:  # a broken scheduler must not delay the others
            is_new = schedule.error is None
            schedule.error = describe(error)[0]
            _postpone(state, schedule)
            if is_new:
                text = "scheduler %r of queue %r does not run; it is retried until it does"
                _log.error(text, schedule.id, schedule.queue.name, exc_info=error)
        else:
            schedule.error = None
    missed_runs.warn()
    return len(due)


def _postpone(state: State, schedule: Schedule) -> None:

    def postpone() -> None:
        clock = state.wall() if schedule.definition.timing.by_wall else state.now()
        if not schedule.gone:
            arm_schedule(state, schedule, clock + POSTPONED_MS)

    hold(schedule.queue.shard, postpone)


def _fire(
    state: State, schedule: Schedule, has_worker: Callable[[str], bool], missed_runs: MissedRuns
) -> None:
    queue = schedule.queue
    shard = queue.shard
    definition = schedule.definition
    progress = schedule.progress
    # Plan without the lock, because evaluating a cron expression takes time.
    clock = state.wall() if definition.timing.by_wall else state.now()
    schedules = state.schedules
    until = schedules.missed_by_wall if definition.timing.by_wall else schedules.missed_by_time
    try:
        firing = plan_firing(
            definition, progress, clock, until, MAX_COUNTED if state.events.any else 1
        )
    except (CronError, ValidationError):
        # This machine lacks the time zone or the optional `cron` dependency; `health()` reports
        # this. Try again later, in case the missing package gets installed.
        _postpone(state, schedule)
        return
    obstacle = _outside_obstacle(state, schedule, has_worker)

    def fire(now: int) -> None:
        if schedule.gone:
            return
        due_ms = progress.due_ms
        if due_ms is None or due_ms > clock or schedule.progress is not progress:
            # the scheduler was changed meanwhile, or its time has not come
            arm_schedule(state, schedule, schedule.progress.due_ms)
            return
        if schedule.definition is not definition:
            # The definition has changed since `plan_firing`. The scheduler stays due, so the
            # scheduler thread will fire it with the new definition.
            return
        if firing is not None and firing.missed:
            planned_ms, missed, _, _ = firing
            _emit_schedule_event(state, schedule, "cron_missed", planned_ms, now, count=missed)
            missed_runs.note(queue.name, schedule.id, firing)
        jobs = unfinished_jobs(state, schedule)
        uptime_ms = now - schedules.opened_ms
        situation = Situation(firing, jobs, obstacle, clock, now, uptime_ms, state.new_id())
        turn = take_turn(definition, progress, situation)
        schedule.progress = _apply_turn(state, schedule, turn, situation)
        if shard.dirty is not None:
            mark_progress(state, queue, schedule)
        # Set the next run time without waking the scheduler thread. That thread is the caller,
        # and works out its next wake-up when it has finished.
        state.schedules.arm(schedule, schedule.progress.due_ms)

    transact(state, shard, fire, NO_WAIT)


def _storage_problem(state: State) -> str | None:
    try:
        check_storage_writable(state, durable=False)
    except StorageError:
        return "storage"
    return None


def _outside_obstacle(
    state: State, schedule: Schedule, has_worker: Callable[[str], bool]
) -> str | None:
    """Returns a reason to skip the scheduled run: `"no_worker"` if a required worker is missing, or
    `"storage"` if the storage refuses new jobs. Otherwise returns `None`. Called without the
    shard's lock."""
    if schedule.definition.skip_if_no_worker and not has_worker(schedule.queue.name):
        return "no_worker"
    if state.writer.troubled:
        return _storage_problem(state)
    return None


def _apply_turn(state: State, schedule: Schedule, turn: Turn, situation: Situation) -> Progress:
    """Changes the scheduler's jobs as the turn says, and returns the new progress."""
    now = situation.now
    if turn.withdrawn:
        withdraw(state, schedule, turn.withdrawn, now)
    if turn.stand_in is not None:
        move_creation(state, schedule, *turn.stand_in)
    progress, skipped = turn.progress, turn.skipped
    if turn.planned_ms is not None:
        reason = _add_job(state, schedule, turn.planned_ms, situation)
        if reason is not None:
            assert turn.before_add is not None
            progress = after_skip(turn.before_add, situation.firing)
            skipped = reason, turn.planned_ms
    if skipped is not None:
        _emit_schedule_event(state, schedule, "cron_skipped", skipped[1], now, reason=skipped[0])
    return progress


def _add_job(state: State, schedule: Schedule, planned_ms: int, situation: Situation) -> str | None:
    """Adds the job for one scheduled time, or returns the reason why the queue refuses it."""
    queue = schedule.queue
    now = situation.now
    dated_ms = planned_ms + planned_lead_ms(state, schedule)
    record, per_job = scheduled_record(situation.new_id, queue, schedule.template, dated_ms)
    if per_job is not None and (reason := _reason_to_skip(queue, record, per_job, now)):
        return reason
    state.schedules.note_firing(situation.clock - planned_ms)
    state.schedules.note_job(schedule, record.id, now)
    if not state.is_stored:
        _emit_schedule_event(state, schedule, "cron_fired", planned_ms, now, record.id)
        admit(state, queue, record, per_job, now)
    else:
        _stage(state, schedule, record, per_job, planned_ms, now)
        mark_history(schedule)
    return None


def _reason_to_skip(
    queue: QueueState, record: JobRecord, per_job: PerJobOptions, now: int
) -> str | None:
    """Why the job cannot be added now; `None` if it can."""
    holder = None if record.custom_id is None else queue.custom_ids.get(record.custom_id)
    if holder is not None and is_open(holder):
        return "duplicate"
    if record.unique_key is not None and queue.unique_keys.duplicate_of(record, now) is not None:
        return "duplicate"
    if (
        per_job.group_limit is not None
        and group_full_error(queue, record, per_job, now) is not None
    ):
        return "group_full"
    return None


def _stage(
    state: State,
    schedule: Schedule,
    record: JobRecord,
    per_job: PerJobOptions | None,
    planned: int,
    now: int,
) -> None:
    """Hands a scheduler's new job to the storage, without adding it to the queue yet.
    `publish_staged` adds the job to the queue once the job has been committed to disk."""
    queue = schedule.queue
    record.created_ms = record.run_at_ms = record.entered_ms = now
    queue.seq += 1
    record.key = unqueued_key(queue.seq)
    if per_job is not None:
        record.run_at_ms += per_job.delay_ms
        record.set_own_values(per_job)
    mark_new(queue, record)
    state.schedules.staged.append(
        Staged(state.writer.next_commit, schedule, record, per_job or ONLY_NAMES, planned)
    )
    schedule.staged[record.id] = record


def publish_staged(state: State) -> int:
    """Adds the schedulers' new jobs (`schedules.staged`) to their queues if they are on disk by
    now, and returns their number. If a job is not on disk yet, the storage will wake the
    scheduler thread after the job's commit."""
    staged = state.schedules.staged
    published = 0
    while staged and not state.schedules.asked:
        commit = staged[0].commit
        if not _is_committed(state, commit):
            break
        while staged and staged[0].commit <= commit:
            _publish_job(state, staged[0])
            staged.popleft()
            published += 1
    return published


def _is_committed(state: State, commit: int) -> bool:
    """Whether the commit with that number is on disk. If not, asks the storage to wake the
    scheduler thread when the commit has succeeded or failed. `schedules.asked` is true while that
    request is open. It stays false if the storage is already failing to write."""
    schedules = state.schedules

    def on_commit() -> None:
        schedules.asked = False
        state.alarm.set(state.now())

    # Set the flag first, because another thread may run the callback at once.
    schedules.asked = True
    ticket = state.writer.on_committed(commit, on_commit)
    if ticket is None or ticket.error is not None:
        schedules.asked = False
    return ticket is None


def _publish_job(state: State, item: Staged) -> None:
    record = item.record
    schedule = item.schedule
    queue = record.queue
    shard = queue.shard

    def publish(now: int) -> None:
        # Do not add the job twice. An earlier, interrupted call may have added it, and the job may
        # even have run and been deleted since.
        if record.state == PENDING and record.id not in state.index:
            _emit_schedule_event(state, schedule, "cron_fired", item.planned_ms, now, record.id)
            job, _ = admit(state, queue, record, item.per_job, now)
            dirty = shard.dirty
            assert dirty is not None
            # `admit` has noted the job as never written, but the job is on disk. Correct that, or
            # deleting the job would leave its row in the file.
            dirty.fresh.discard(record.id)
            if job is not record:
                # Another job took the custom id or deduplication key while this job was being
                # saved. This job is now a duplicate, so delete its row.
                dirty.delete(record.id, len(record.data), -1)
                _emit_schedule_event(
                    state, schedule, "cron_skipped", item.planned_ms, now, reason="duplicate"
                )
        schedule.staged.pop(record.id, None)

    transact(state, shard, publish, NO_WAIT)


def _emit_schedule_event(
    state: State,
    schedule: Schedule,
    kind: str,
    planned_ms: int,
    now: int,
    job_id: str | None = None,
    **details: Any,
) -> None:
    if state.events.any:
        details["scheduler"] = schedule.id
        details["planned_at_ms"] = planned_ms
        emit(state, schedule.queue, kind, job_id, now, details)
