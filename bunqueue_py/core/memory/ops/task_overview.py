"""Counts the jobs by name. The lock is held only to copy a bounded number of references to the
records of one state."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from operator import attrgetter

from bunqueue_py.core.engine import task_overview as task_overview_module
from bunqueue_py.core.memory.ops.locking import check_open, read
from bunqueue_py.core.memory.ops.overviews import chosen_queues, outline_of
from bunqueue_py.core.memory.persistence.tail_search import TailOutline
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.figures import TaskOverview
from bunqueue_py.types import JobState


def task_overview(state: State, queue_name: str | None) -> list[TaskOverview]:
    check_open(state)
    rows = []
    for queue in sorted(chosen_queues(state, queue_name), key=attrgetter("name")):
        tally = task_overview_module.TaskTally(queue.name)
        for job_state in task_overview_module.COLUMNS:
            _count_state(state, queue, job_state, tally)
        rows += tally.rows(state.now())
    return rows


def _count_state(
    state: State, queue: QueueState, job_state: JobState, tally: task_overview_module.TaskTally
) -> None:
    records: list[JobRecord] = []

    def copy(now: int) -> tuple[int, int, TailOutline | None]:
        wall = state.wall()
        for source in _sources(queue, job_state, now, wall):
            records.extend(islice(source, task_overview_module.MAX_JOBS))
        in_tail = outline_of(state, queue, now) if job_state is JobState.WAITING else None
        return now - wall, queue.count_listed(job_state, now, wall), in_tail

    wall_shift_ms, left, in_tail = read(state, queue.shard, copy)
    is_ready = job_state in (JobState.WAITING, JobState.PRIORITIZED)
    for record in records:
        left -= 1
        entered_ms = _job_ready_since(record, wall_shift_ms) if is_ready else record.entered_ms
        tally.add_record(job_state, record, entered_ms)
    if in_tail is not None:
        for name, since_ms, jobs in in_tail.count_names(
            max(1, task_overview_module.MAX_JOBS - len(records))
        ):
            left -= jobs
            tally.add(job_state, name, since_ms, None, jobs)
    tally.partial |= left > 0


def _job_ready_since(record: JobRecord, wall_shift_ms: int) -> int:
    """Returns when the job became ready, on the engine's clock. A delayed job counts as ready from
    its due time, even if it is still in the index of delayed jobs."""
    extras = record.extras
    if extras is not None and extras.by_wall_clock:
        return record.run_at_ms + wall_shift_ms
    return max(record.entered_ms, record.run_at_ms)


def _sources(
    queue: QueueState, job_state: JobState, now: int, wall: int
) -> list[Iterable[JobRecord]]:
    """Returns iterables that together yield the queue's records in that state. Avoids
    `QueueState.streams`, which builds a tuple for each delayed job, and so would hold the shard's
    lock several times as long."""
    indexes = ((queue.delayed, now), (queue.by_wall_clock, wall))
    if job_state in (JobState.WAITING, JobState.PRIORITIZED):
        high = job_state is JobState.PRIORITIZED
        due = [index.records(at_ms, due=True, prioritized=high) for index, at_ms in indexes]
        return [*queue.ready_streams(high), *due, () if high else queue.behind.values()]
    if job_state is JobState.DELAYED:
        return [
            index.records(at_ms, due=False, prioritized=high)
            for index, at_ms in indexes
            for high in (False, True)
        ]
    if job_state is JobState.WAITING_CHILDREN:
        return [queue.blocked.values()]
    if job_state is JobState.ACTIVE:
        return [queue.active.values()]
    if job_state is JobState.COMPLETED:
        return [queue.completed.values(newest_first=True)]
    return [reversed(queue.dead.records.values())]
