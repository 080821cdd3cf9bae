"""Reads and changes a scheduler's unfinished jobs, as `core/engine/catch_up.py` decides. Called
under the shard's lock."""

from __future__ import annotations

from collections.abc import Sequence

from bunqueue_py.core.engine.catch_up import UnfinishedJob
from bunqueue_py.core.memory.ops.finish import notify_if_empty, remove_job
from bunqueue_py.core.memory.ops.requeue import take_back
from bunqueue_py.core.memory.persistence.marks import mark, mark_deleted
from bunqueue_py.core.memory.registries.schedules import Schedule
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.deduplication import DedupPolicy
from bunqueue_py.core.model.job_record import ACTIVE, has_never_started


def planned_lead_ms(state: State, schedule: Schedule) -> int:
    """How far the `planned_at` of a job is ahead of the scheduler's clock. It is the system's time,
    because a handler may read a date from it."""
    return 0 if schedule.definition.timing.by_wall else state.system_lead_ms()


def unfinished_jobs(state: State, schedule: Schedule) -> list[UnfinishedJob]:
    """Returns the unfinished jobs that a new job would overlap, oldest first, and then the other
    unfinished jobs that make up for missed times."""
    progress = schedule.progress
    overlapping = [] if progress.job_id is None else [progress.job_id]
    for job_id in reversed(schedule.history):
        if job_id == progress.job_id:
            break
        overlapping.insert(progress.job_id is not None, job_id)
    others = [each.job_id for each in progress.catch_ups if each.job_id not in overlapping]
    jobs = []
    for job_id in overlapping + others:
        record = _find(state, schedule, job_id)
        if record is not None and record.state <= ACTIVE:
            planned_ms = record.options.planned_ms or record.created_ms
            planned_ms -= planned_lead_ms(state, schedule)
            jobs.append(
                UnfinishedJob(job_id, planned_ms, has_never_started(record), job_id not in others)
            )
    return jobs


def _find(state: State, schedule: Schedule, job_id: str) -> JobRecord | None:
    return state.index.get(job_id) or schedule.staged.get(job_id)


def requeue_prefetched(state: State, schedule: Schedule) -> None:
    """Requeues the prefetched jobs that make up for missed times, so that they can be withdrawn."""
    for each in schedule.progress.catch_ups:
        if (record := state.index.get(each.job_id)) is not None:
            take_back(state, schedule.queue, record)


def withdraw(state: State, schedule: Schedule, job_ids: Sequence[str], now: int) -> None:
    """Removes waiting jobs, including those that are still being saved."""
    queue = schedule.queue
    for job_id in job_ids:
        if (record := state.index.get(job_id)) is not None:
            remove_job(state, queue, record, now)
            notify_if_empty(state, queue, now)
        else:
            record = schedule.staged[job_id]
            mark_deleted(queue, record)
            record.remove()
            del schedule.staged[job_id]


def move_creation(state: State, schedule: Schedule, job_id: str, time_ms: int) -> None:
    """Moves the creation of a waiting job, and so the start of its ttl, to `time_ms` on the
    scheduler's clock."""
    record = state.index.get(job_id)
    if record is None:
        return  # The job is still being saved, and gets its time when it enters the queue.
    if isinstance(ttl_ms := record.dedup_policy, int):
        # This form of a policy counts from the creation, but the expiry of the key must stay.
        record.dedup_policy = DedupPolicy(ttl_ms, until_ms=record.created_ms + ttl_ms)
    if schedule.definition.timing.by_wall:
        time_ms -= state.wall_lead_ms()
    record.created_ms = max(record.created_ms, time_ms)
    mark(schedule.queue, record)
