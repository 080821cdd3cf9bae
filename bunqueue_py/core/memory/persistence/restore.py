"""Restores the engine's state from its storage when a manager opens."""

from __future__ import annotations

from binascii import a2b_base64
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from itertools import chain
from typing import Any, NamedTuple

from bunqueue_py.core.engine.schedules import LATE_MS
from bunqueue_py.core.memory.ops.dependencies import apply_effects, review_all
from bunqueue_py.core.memory.ops.failure_calls import admit_own_job, skips_rate_limit
from bunqueue_py.core.memory.ops.finish import fail_permanently, leave_dead_letter, mark_edges
from bunqueue_py.core.memory.ops.locking import DEFER, hold, transact
from bunqueue_py.core.memory.ops.minute_counts import begin_counting, restore_minutes
from bunqueue_py.core.memory.ops.rebuild import STRAY_SHARE, RestoredQueue, rebuild_indexes
from bunqueue_py.core.memory.ops.trimming import trim_completed
from bunqueue_py.core.memory.persistence.dead_letter_eviction import (
    can_leave_input,
    is_input_of_dead_letter,
)
from bunqueue_py.core.memory.persistence.dependency_results import pin_results
from bunqueue_py.core.memory.persistence.eviction import stays_in_file
from bunqueue_py.core.memory.persistence.loaded_times import (
    jobs_on_timeline,
    restore_schedule,
    settle_limits,
)
from bunqueue_py.core.memory.persistence.marks import PREFETCH_KIND, QUEUE_KIND, restore_logs
from bunqueue_py.core.memory.persistence.payloads import keep_or_leave_loaded
from bunqueue_py.core.memory.persistence.stored_runs import (
    Prefetched,
    read_overrun,
    read_prefetch,
    restore_started,
    restore_unstarted,
    settle_overruns,
    settle_runs,
)
from bunqueue_py.core.memory.persistence.stored_starts import StoredStarts, store_start
from bunqueue_py.core.memory.persistence.stored_tails import named_jobs, restore_tail
from bunqueue_py.core.memory.persistence.undelivered_logs import (
    UNLOGGED_KIND,
    emit_undelivered_logs,
)
from bunqueue_py.core.memory.registries.outboxes import (
    ALIAS_KIND,
    DELETED_BY_ADDS,
    OUTBOX_KIND,
    RECEIPT_KIND,
)
from bunqueue_py.core.memory.registries.reserved import RESERVED_KIND
from bunqueue_py.core.memory.registries.tombstones import Tombstone
from bunqueue_py.core.memory.shard.dirty import Dirty, held_key_name
from bunqueue_py.core.memory.shard.finished import pack_history
from bunqueue_py.core.memory.shard.overruns import OVERRUN_KIND, Overrun
from bunqueue_py.core.memory.shard.queue_state import QueueState, restore_group, restore_settings
from bunqueue_py.core.memory.shard.ready_queue import LIMIT, unqueued_key
from bunqueue_py.core.memory.shard.records import Delivery, JobRecord
from bunqueue_py.core.memory.shard.shard import Shard
from bunqueue_py.core.memory.shard.stored_times import (
    GROUP_KIND,
    HELD_KEY_KIND,
    START_KIND,
    moved_metadata,
)
from bunqueue_py.core.memory.shard.unique_keys import policy_applies
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model import job_record
from bunqueue_py.core.model.checks import checked_int, checked_name, checked_queue_name
from bunqueue_py.core.model.deduplication import REPLACE, SKIP, DedupPolicy, is_held
from bunqueue_py.core.model.failure import Failure, bounded
from bunqueue_py.core.model.job_logs import LOG_KIND, LogLine, read_log_line
from bunqueue_py.core.model.job_record import ACTIVE, COMPLETED, PENDING, UNSUCCESSFUL, RunLock
from bunqueue_py.core.model.limits import Limits, RateWindow
from bunqueue_py.core.model.links import (
    EDGES_A_ROW,
    EDGES_KIND,
    TOMBSTONE_KIND,
    put_edges,
    read_chunk,
)
from bunqueue_py.core.model.minute_counts import MINUTES_KIND
from bunqueue_py.core.model.moved_times import moved
from bunqueue_py.core.model.rows import (
    ENTERED,
    EXTRAS,
    ID,
    OPTIONS,
    QUEUE,
    RUN_AT,
    SEQ,
    JobRow,
    record_from,
)
from bunqueue_py.core.model.schedule import (
    HISTORY_KIND,
    PROGRESS_KIND,
    SCHEDULE_KIND,
    SCHEDULE_KINDS,
    history_from,
)
from bunqueue_py.core.model.steps import STEP_KIND, JobSteps, StepRow, read_step, step_name
from bunqueue_py.core.storage import Recovered
from bunqueue_py.core.util.display import counted
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.values import consume
from bunqueue_py.errors import StorageError
from bunqueue_py.types import FailureReason

_log = get_logger("bunqueue_py.storage")
_NO_REASON = Failure(FailureReason.UNKNOWN, "the storage does not tell why the job failed")


def restore(state: State, recovered: Recovered) -> Callable[[], None]:
    """Loads everything that the storage has read into `state`. Returns a function that completes
    the recovery: it ends the runs of dead processes, and applies the outcomes of finished jobs.
    The new owner of a shared file first lets the other processes reconnect, so that their listeners
    get these events. The storage saves all changes later.
    """
    now = state.now()
    lead_ms = state.system_lead_ms()
    deferred = _DeferredRows()
    for kind, key, body in consume(recovered.metadata):
        with _skip_unreadable(kind, key):
            if lead_ms:
                key, body = moved_metadata(kind, key, body, -lead_ms)
            if not deferred.take(kind, key, body):
                _restore_row(state, kind, key, body)
    ahead: dict[str, int] = {}
    stored = chain(recovered.jobs, named_jobs(state, recovered.tails, deferred.named_ids()))
    rows = jobs_on_timeline(stored, lead_ms, now, ahead)
    parts, active, locks, broken = _restore_jobs(state, rows)
    for name, tail in () if recovered.tails is None else recovered.tails.by_queue.items():
        if state.reserved and state.reserved.load().restore_tail(name, tail):
            continue
        with _skip_unreadable("the tail", name):
            part = parts.setdefault(name, RestoredQueue(_queue_of(state, name)))
            restore_tail(state, part, tail, lead_ms, now)
    if state.reserved.tenant is not None:
        hold(state.shards.deliveries, state.reserved.tenant.index_all)
    _restore_steps(state, deferred.steps, ahead)
    for key, body in deferred.held_keys:
        with _skip_unreadable(HELD_KEY_KIND, key):
            queue_name, _, name = key.partition("\0")
            restore_held_key(state, _queue_of(state, queue_name), name, body, now)
    _restore_schedules(state, deferred.schedules, clean=recovered.clean)
    for record in active:
        restore_started(state, record, locks.get(record.id), now)
    for part in parts.values():
        hold_keys(part.others, now)
        deferred.attach_edges(state, part.others)
    deferred.keep_tombstones(state)
    # The next steps may delete completed jobs, so first pin the results that their dependents need.
    inputs = filter(None, map(state.index.get, _inputs_for_memory(state)))
    pin_results(state, (record.id for record in inputs if not stays_in_file(state, record)))
    _remember_starts(state, parts, deferred.starts, now)
    for shard in state.shards.shards:
        transact(state, shard, partial(_index_shard, state, shard, parts), DEFER)
    held = active + restore_unstarted(state, locks, deferred.prefetched)
    runs = [record.delivery for record in held if record.delivery is not None]
    for key in deferred.prefetch_keys:
        _delete_row(state.shards.shards[0].dirty, PREFETCH_KIND, key)
    overruns = []
    for key, body in deferred.overruns:
        with _skip_unreadable(OVERRUN_KIND, key):
            queue_name, _, token = key.partition("\0")
            overruns.append((_queue_of(state, queue_name), token, read_overrun(body, now)))
    restore_logs(state, deferred.logs)
    return partial(
        _recover, state, runs, overruns, broken, deferred.unlogged, clean=recovered.clean
    )


def _recover(
    state: State,
    runs: list[Delivery],
    overruns: list[tuple[QueueState, str, Overrun]],
    broken: list[StorageError],
    unlogged: list[dict[str, Any]],
    *,
    clean: bool,
) -> None:
    settle_overruns(state, overruns)
    lost = settle_runs(state, runs, clean=clean)
    _keep_unreadable(state, broken)
    review_all(state)
    apply_effects(state)
    for shard in state.shards.shards:
        shard.call_after()
    trim_completed(state)
    # Load the remaining results that dependents need. This comes after `trim_completed`, because no
    # result has to be loaded for a job that is now only in the file.
    pin_results(state, _inputs_for_memory(state))
    for queue in list(state.queues.values()):
        if queue.dead.records:
            transact(state, queue.shard, partial(_leave_dead_letters, state, queue), DEFER)
    apply_effects(state)
    emit_undelivered_logs(state, unlogged)
    if count := state.count_jobs():
        interrupted = counted(lost, "interrupted run")
        _log.info("loaded %s and found %s", counted(count, "job"), interrupted)


def _inputs_for_memory(state: State) -> list[str]:
    """The ids of the jobs that have dependents, unless their results were left to the file."""
    return [i for i in list(state.dependencies.dependents) if i not in state.results.in_file]


def _leave_dead_letters(state: State, queue: QueueState, _: int) -> None:
    for record in queue.dead.records.values():
        leave_dead_letter(state, record)


def _restore_row(state: State, kind: str, key: str, body: Any) -> None:
    """Restores a row of metadata that does not depend on the job records."""
    queue_name, _, rest = key.partition("\0")
    if kind == QUEUE_KIND:
        restore_settings(_queue_of(state, key), body)
    elif kind == GROUP_KIND:
        restore_group(_queue_of(state, queue_name), rest, body)
    elif kind == MINUTES_KIND:
        restore_minutes(state, _queue_of(state, queue_name), rest, body)
    elif kind == RESERVED_KIND:
        state.reserved.load().restore(key, body, state.now())
    elif kind == OUTBOX_KIND:
        state.outboxes.databases.add(key)
        if body == DELETED_BY_ADDS:
            state.outboxes.deleted_by_adds[key] = []
    elif kind == ALIAS_KIND:
        state.outboxes.ids[key] = str(body)
        state.outboxes.stored_aliases.add(key)
    elif kind == RECEIPT_KIND:
        state.outboxes.add_receipt(key, *body)


def _restore_steps(
    state: State, by_job: dict[str, list[tuple[int, StepRow]]], ahead: dict[str, int]
) -> None:
    """Gives the records their steps, and deletes the steps of jobs that are gone."""
    dirty = state.shards.shards[0].dirty
    for job_id, numbered in by_job.items():
        by_ms = -ahead.get(job_id, 0)
        steps = JobSteps((n, row._replace(at_ms=moved(row.at_ms, by_ms))) for n, row in numbered)
        record = state.index.get(job_id)
        if record is None:
            for key in steps.rows:
                _delete_row(dirty, STEP_KIND, step_name(job_id, key))
            continue
        record.ensure_own_extras().steps = steps


def hold_keys(records: Iterable[JobRecord], now: int) -> None:
    """Restores the deduplication keys that finished jobs still hold. `rebuild_indexes` restores the
    keys of live jobs."""
    for record in records:
        if record.state > ACTIVE and is_held(record.dedup_policy) and policy_applies(record, now):
            record.queue.unique_keys.restore_held(record)


def restore_held_key(state: State, queue: QueueState, key: str, body: Any, now: int) -> None:
    """Restores the deduplication key of a deleted job, or deletes the row of an expired key.
    Raises `ValueError` and the like for a malformed row."""
    job_id, ttl_ms, mode, until_ms = body
    checked_name(job_id, "job_id")
    checked_name(key, "key")
    checked_int(mode, "mode", SKIP, REPLACE)
    for time_ms in (ttl_ms, until_ms):
        if time_ms is not None:
            checked_int(time_ms, "moment", 0, LIMIT - 1)
    if until_ms is None or until_ms <= now:
        if queue.shard.dirty is not None:
            queue.shard.dirty.mark_metadata(HELD_KEY_KIND, held_key_name(queue.name, key), None)
        return
    # `unique_keys` needs a record for each key, so build an empty placeholder for the deleted job.
    holder = JobRecord(job_id, queue, "", state.options.default, 0, b"")
    holder.created_ms = holder.run_at_ms = holder.entered_ms = 0
    holder.unique_key = key
    if ttl_ms is not None:
        until_ms = min(until_ms, now + ttl_ms)
    holder.dedup_policy = DedupPolicy(ttl_ms, mode, True, until_ms)
    holder.remove()
    queue.unique_keys.restore_held(holder)


class _DeferredRows:
    """The rows of metadata that can only be restored after the job records."""

    def __init__(self) -> None:
        self.held_keys: list[tuple[str, Any]] = []
        self.overruns: list[tuple[str, Any]] = []
        self.logs: dict[str, list[LogLine]] = {}
        self.unlogged: list[dict[str, Any]] = []
        self.prefetch_keys: list[str] = []
        self.starts = StoredStarts()
        self.prefetched: list[Prefetched] = []
        self.steps: dict[str, list[tuple[int, StepRow]]] = {}
        self.schedules: dict[str, dict[str, Any]] = {kind: {} for kind in SCHEDULE_KINDS}
        self.edges: dict[str, list[tuple[str, list[tuple[str, int]]]]] = {}
        self.tombstones: dict[str, tuple[Tombstone, bytes | None]] = {}

    def take(self, kind: str, key: str, body: Any) -> bool:
        """Keeps the row and returns `True` if the row must be restored after the jobs. Raises
        `ValueError` and the like for a malformed row."""
        if kind == HELD_KEY_KIND:
            self.held_keys.append((key, body))
        elif kind == OVERRUN_KIND:
            self.overruns.append((key, body))
        elif kind == START_KIND:
            self.starts.read(key, body)
        elif kind == TOMBSTONE_KIND:
            self.tombstones[key] = _read_tombstone(body)
        elif kind == EDGES_KIND:
            job_id, _, number = key.partition("\0")
            self.edges.setdefault(job_id, []).append((number, read_chunk(body)))
        elif kind == LOG_KIND:
            job_id, line = read_log_line(key, body)
            self.logs.setdefault(job_id, []).append(line)
        elif kind == UNLOGGED_KIND:
            self.unlogged = [dict(attributes) for attributes in body]
        elif kind == PREFETCH_KIND:
            self.prefetched += read_prefetch(body)
            self.prefetch_keys.append(key)
        elif kind == STEP_KIND:
            step = read_step(key, body)
            self.steps.setdefault(key.partition("\0")[0], []).append(step)
        elif kind in self.schedules:
            self.schedules[kind][key] = body
        else:
            return False
        return True

    def named_ids(self) -> Iterator[str]:
        """Yields the ids of the jobs that these rows refer to."""
        yield from self.logs
        yield from self.steps
        yield from (job.job_id for job in self.prefetched)
        for rows in self.edges.values():
            yield from (job_id for _, pairs in rows for job_id, _ in pairs)

    def attach_edges(self, state: State, records: Iterable[JobRecord]) -> None:
        """Restores each job's list of dependencies from the stored rows in `self.edges`. Unless the
        job has completed, also registers it as a dependent of those jobs."""
        for record in records:
            links = None if record.extras is None else record.extras.links
            if links is None:
                continue
            rows = sorted(self.edges.pop(record.id, []))
            for _, pairs in rows:
                put_edges(links, (pair for pair in pairs if pair[0] not in links.edges))
            if len(rows) > links.count_rows() or any(len(p) < EDGES_A_ROW for _, p in rows[:-1]):
                # Removed dependencies have left gaps in the rows, so write the rows anew.
                for number, _ in rows:
                    _delete_row(record.queue.shard.dirty, EDGES_KIND, f"{record.id}\0{number}")
                mark_edges(record.queue, record, links)
            if links.edges and record.state != COMPLETED:
                state.dependencies.register(record.id, links.edges)

    def keep_tombstones(self, state: State) -> None:
        """Restores the tombstones, which hold the outcomes of deleted jobs. A tombstone that a
        dependent job needs is protected from eviction; the other tombstones are deleted from the
        file. Also deletes the stored dependency lists of jobs that no longer exist."""
        dirty = next(shard.dirty for shard in state.shards.shards)
        for job_id, (tombstone, result) in self.tombstones.items():
            is_needed = job_id in state.dependencies.dependents
            record = state.index.get(job_id)
            if is_needed and record is None:
                state.tombstones.pin(job_id, tombstone)
                if can_leave_input(state, result) and is_input_of_dead_letter(state, job_id):
                    state.results.in_file[job_id] = tombstone.queue
                elif result is not None:
                    state.results.pin(job_id, result)
                    # The user may have removed the job, so only its dependents keep the result.
                    state.results.erase(job_id)
            elif (
                is_needed
                and record is not None
                and (record.state, record.entered_ms) == (COMPLETED, tombstone.finished_ms)
                and can_leave_input(state, result)
            ):
                state.results.in_file[job_id] = tombstone.queue  # See `leave_input`.
            else:
                state.tombstones.put(job_id, tombstone)
                _delete_row(state.shards.of(tombstone.queue).dirty, TOMBSTONE_KIND, job_id)
        for job_id, chunks in self.edges.items():
            for number, _ in chunks:
                _delete_row(dirty, EDGES_KIND, f"{job_id}\0{number}")


def _delete_row(dirty: Dirty | None, kind: str, key: str) -> None:
    if dirty is not None:
        dirty.mark_metadata(kind, key, None)


def _read_tombstone(body: Any) -> tuple[Tombstone, bytes | None]:
    queue, finished_ms, has_result, failure, text, name = [*body, None][:6]  # 0.20 has no name
    if not (
        isinstance(queue, str)
        and finished_ms.__class__ is int
        and has_result.__class__ is bool
        and (text is None or isinstance(text, str))
        and (name is None or isinstance(name, str))
    ):
        raise ValueError("a tombstone has a queue, a timestamp, a result and a failure")
    if failure is not None:
        reason, error, stack = failure
        failure = Failure(FailureReason(reason), str(error), tuple(map(str, stack)))
    result = None if text is None else a2b_base64(text)
    return Tombstone(queue, finished_ms, has_result, failure, name), result


def _index_shard(state: State, shard: Shard, parts: dict[str, RestoredQueue], _: int) -> None:
    rebuild_indexes(state, shard, parts)
    for queue in shard.queues.values():
        state.heads.count_restored(queue)


def _queue_of(state: State, name: str) -> QueueState:
    """The queue of that name, created if it is new. Raises `ValueError` for an invalid name."""
    queue = state.queues.get(name)
    if queue is not None:
        return queue
    shard = state.shards.of(checked_queue_name(name))
    return hold(shard, partial(shard.queue, state.queues, name, partial(begin_counting, state)))


class _RestoredJobs(NamedTuple):
    by_queue: dict[str, RestoredQueue]
    active: list[JobRecord]
    locks: dict[str, RunLock]
    """The locks of the jobs that connected processes hold, by the job's id."""
    unreadable: list[StorageError]


def _restore_jobs(state: State, rows: Iterable[JobRow | StorageError]) -> _RestoredJobs:
    """Creates a record for each stored job, adds it to `state.index`, and returns the records by
    queue. For speed, the common case of a plain waiting job is handled inline."""
    index = state.index
    parts: dict[str, RestoredQueue] = {}
    active: list[JobRecord] = []
    locks: dict[str, RunLock] = {}
    broken: list[StorageError] = []
    outside_lane = 0
    tiny_bytes = job_record.TINY_BYTES
    name: str | None = None
    restored: RestoredQueue
    queue: QueueState
    for row in rows:
        if row.__class__ is not tuple:
            assert isinstance(row, StorageError)
            broken.append(row)
            continue
        if row[QUEUE] != name:
            if (part := _part_for(state, parts, row)) is None:
                continue
            name = row[QUEUE]
            restored = part
            queue = part.queue
        record = index[row[ID]] = record_from(row, queue)
        if len(record.data) > tiny_bytes:
            keep_or_leave_loaded(state, record)
        seq = row[SEQ]
        run_at_ms = row[RUN_AT]
        entered_ms = row[ENTERED]
        options = row[OPTIONS]
        if (
            record.state == PENDING
            and record.extras is None
            and restored.run_at_ms <= run_at_ms <= entered_ms
            and restored.entered_ms <= entered_ms
            and restored.seq < seq
            and not record.priority
            and not options.lifo
        ):
            record.key = restored.seq = seq
            restored.run_at_ms = run_at_ms
            restored.entered_ms = entered_ms
            restored.line.append(record)
            if (
                options.is_plain
                and record.custom_id is None
                and record.unique_key is None
                and record.started_ms is None
            ):
                continue
        else:
            outside_lane += 1
            _restore_outside_lane(restored, record, seq, active)
            if (extras := row[EXTRAS]) is not None and extras.run_lock is not None:
                locks[record.id] = extras.run_lock
        restored.others.append(record)
    _finish_lines(state, parts, outside_lane)
    return _RestoredJobs(parts, active, locks, broken)


def _part_for(state: State, parts: dict[str, RestoredQueue], row: JobRow) -> RestoredQueue | None:
    """Returns the entry of `parts` for the row's queue, and creates it if necessary. Returns `None`
    if an add-on has taken the row, or if the row is skipped."""
    if (part := parts.get(row[QUEUE])) is not None:
        return part
    if state.reserved and state.reserved.load().restore_job(row):
        return None
    try:
        part = parts[row[QUEUE]] = RestoredQueue(_queue_of(state, row[QUEUE]))
    except ValueError as error:
        _log.error("job %s is skipped: %s", row[ID], error)
    return part


def _restore_outside_lane(
    restored: RestoredQueue, record: JobRecord, seq: int, active: list[JobRecord]
) -> None:
    """Handles a restored job that cannot be appended to `restored.line`, the FIFO list of ready
    jobs. Updates the sequence numbers and counts in `restored`, and appends an active job to
    `active`. `rebuild_indexes` indexes the job later."""
    record.key = unqueued_key(seq)
    if seq > restored.queue.seq:
        restored.queue.seq = seq
    if record.state == PENDING:
        if seq > restored.seq:
            restored.seq = seq
        else:
            restored.mixed = True
        restored.strays += not record.priority
    elif record.state == ACTIVE:
        active.append(record)
    elif record.state in UNSUCCESSFUL:
        extras = record.ensure_own_extras()
        # Only a damaged file has a dead letter without a reason.
        extras.failure = extras.failure or _NO_REASON
        pack_history(extras)  # Memory that is freed only after all jobs were read is not returned.


def _finish_lines(state: State, parts: dict[str, RestoredQueue], outside_lane: int) -> None:
    """Checks the FIFO list of ready jobs (`line`) that was built for each queue. If the stored jobs
    were out of order, too many did not fit into the list, or an id was repeated, moves the list's
    jobs to `others`, to be indexed one by one. `outside_lane` is the number of jobs that are in
    no list."""
    index = state.index
    # Only a damaged file has an id twice. The later row is then used.
    has_repeated_ids = outside_lane + sum(len(part.line) for part in parts.values()) != len(index)
    for part in parts.values():
        part.queue.seq = max(part.queue.seq, part.seq)
        if has_repeated_ids or part.mixed or part.strays * STRAY_SHARE > len(part.line):
            part.move_line_to_others()
            part.others = [r for r in part.others if index[r.id] is r]


def _limits_of(queue: QueueState) -> Iterator[tuple[str | None, Limits]]:
    """The limits of the queue and of its groups, each with the name of its group or `None`."""
    if queue.limits is not None:
        yield None, queue.limits
    for group in () if queue.groups is None else queue.groups.by_name.values():
        if group.limits is not None:
            yield group.name, group.limits


@contextmanager
def _skip_unreadable(kind: str, key: str) -> Iterator[None]:
    """Skips a row that is malformed: logs it, and leaves it in the file."""
    try:
        yield
    except (TypeError, ValueError, LookupError, AttributeError) as error:
        _log.error("%s of %r cannot be parsed and is skipped: %r", kind, key, error)


def _restore_schedules(state: State, bodies: dict[str, dict[str, Any]], *, clean: bool) -> None:
    schedules = state.schedules
    # If a CLI command has opened the file, schedulers do not fire until a worker starts or a
    # scheduler is defined. Otherwise the `status` command could not tell from overdue schedulers
    # that the service is down.
    schedules.is_dormant = state.writer.session.is_for_command
    # After a crash, runs that became due within the last `LATE_MS` count as late and not as missed,
    # because the process may have died just before it would have fired them.
    grace_ms = 0 if clean else LATE_MS
    schedules.missed_by_time = state.now() - grace_ms
    schedules.missed_by_wall = state.wall() - grace_ms
    for name, body in bodies[SCHEDULE_KIND].items():
        with _skip_unreadable(SCHEDULE_KIND, name):
            queue_name, _, schedule_id = name.partition("\0")
            queue = _queue_of(state, queue_name)
            progress_body = bodies[PROGRESS_KIND].get(name)
            row = schedule_id, body, progress_body
            hold(queue.shard, partial(restore_schedule, state, queue, *row))
    for name, body in bodies[HISTORY_KIND].items():
        queue_name, _, schedule_id = name.partition("\0")
        schedule = schedules.find(queue_name, schedule_id)
        if schedule is not None:
            with _skip_unreadable(HISTORY_KIND, name):
                for job_id, (added_ms, end) in history_from(body).items():
                    schedules.note_job(schedule, job_id, added_ms, end)


def _remember_starts(
    state: State, parts: dict[str, RestoredQueue], stored: StoredStarts, now: int
) -> None:
    """Refills the windows of rate limits. A file of 0.20 or before has no stored starts, so those
    are taken from the start times of its jobs."""
    for queue in state.queues.values():
        lacking: dict[str | None, Limits] = {}
        for group, limits in _limits_of(queue):
            settle_limits(limits, now)
            if limits.window and not stored.restore(queue, group, limits, now):
                lacking[group] = limits
        if not lacking:
            continue
        records = parts[queue.name].others if queue.name in parts else []
        by_group: dict[str | None, list[JobRecord]] = {group: [] for group in lacking}
        for record in records:
            if record.extras is not None and record.extras.group in by_group:
                by_group[record.extras.group].append(record)
        by_group[None] = [record for record in records if not skips_rate_limit(record)]
        for group, limits in lacking.items():
            assert limits.window is not None
            _refill_window(limits.window, by_group[group], now)
            for at_ms in limits.window.starts:
                store_start(queue, group, limits, at_ms)
    for key in stored.unused_keys():
        _delete_row(state.shards.shards[0].dirty, START_KIND, key)


def _refill_window(window: RateWindow, records: list[JobRecord], now: int) -> None:
    """Fills the window of a rate limit with the recent start times of these jobs.

    Every start since the limit was set (`window.set_ms`) counts. If a job has no such start, or
    `set_ms` is unknown, only the job's last start counts. Otherwise many retries from before the
    limit existed could fill the window, and halt the queue for a whole period.
    """
    set_ms = window.set_ms
    oldest_ms = max(window.oldest_ms, now - window.per_ms + 1)
    starts: list[int] = []
    for record in records:
        count_before = len(starts)
        timeline = None if record.extras is None else record.extras.timeline
        if set_ms is not None and isinstance(timeline, tuple) and record.entered_ms >= oldest_ms:
            for step, at_ms in timeline:
                if step == "active" and at_ms >= set_ms:
                    starts.append(at_ms)
        if len(starts) == count_before and record.started_ms is not None:
            starts.append(record.started_ms)
    recent = sorted(at_ms for at_ms in starts if oldest_ms <= at_ms <= now)
    window.starts.extend(recent[-window.max :])


def _keep_unreadable(state: State, broken: list[StorageError]) -> None:
    """Makes a dead letter of each job whose row cannot be decoded, with the bytes of its data."""

    def add_dead_letter(record: JobRecord, error: StorageError, now: int) -> None:
        admit_own_job(state, record.queue, record, now)
        failure = Failure(FailureReason.UNDECODABLE, bounded(str(error)))
        fail_permanently(state, record.queue, record, failure, now)

    for error in broken:
        raw: tuple[Any, ...] = getattr(error, "raw", ())
        job_id, name = (raw[0], raw[1]) if len(raw) > 1 else (None, None)
        if not isinstance(job_id, str) or not isinstance(name, str) or job_id in state.index:
            _log.error("a row of the storage was skipped: %s", error)
            continue
        try:
            queue = _queue_of(state, name)
        except ValueError as why:
            _log.error("the row of job %s was skipped: %s; and %s", job_id, error, why)
            continue
        data = raw[8] if len(raw) > 8 and isinstance(raw[8], bytes) else b""
        record = JobRecord(job_id, queue, "undecodable", state.options.default, 0, data)
        transact(state, queue.shard, partial(add_dead_letter, record, error), DEFER)
