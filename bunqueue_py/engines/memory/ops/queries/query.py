"""Reads jobs, counts and states, also page by page while jobs change."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Any

from bunqueue_py.engines.memory.ops.locking import changing, check_open, check_usable, look_up
from bunqueue_py.engines.memory.ops.persistence import archive
from bunqueue_py.engines.memory.ops.persistence.payloads import (
    page_with_payloads,
    with_payload,
    with_payloads,
)
from bunqueue_py.engines.memory.ops.queues import get_or_create_queue
from bunqueue_py.engines.memory.shard.pages import (
    ACTIVE,
    BLOCKED,
    DEAD,
    DELAYED,
    DONE,
    END,
    GROUP_HEAPS,
    GROUP_LANES,
    HEAP,
    LANE,
    WALL_CLOCK,
    Cursor,
    first_page,
    next_page,
)
from bunqueue_py.engines.memory.shard.queue_state import QueueState
from bunqueue_py.engines.memory.shard.records import JobRecord
from bunqueue_py.engines.memory.state import State
from bunqueue_py.engines.runtime.context import decode
from bunqueue_py.errors import ResultExpiredError
from bunqueue_py.job import Job
from bunqueue_py.model.job_record import COMPLETED, REMOVED, links_of
from bunqueue_py.model.rows import RESULT_SIZE
from bunqueue_py.types import JobCounts, JobState


def get_many(state: State, job_ids: Sequence[str]) -> list[Job]:
    jobs = [job for job_id in job_ids if (job := _find_job(state, job_id)) is not None]
    return list(with_payloads(state, jobs))


def ids_below(state: State, job_id: str) -> list[str]:
    """Returns the ids of the job's children and dependencies, recursively. The search does not
    continue below a job that is only in the database file and not in memory."""
    ids = [job_id]
    seen = {job_id}
    for each in ids:  # The loop also visits the ids that it appends.
        record = state.index.get(each)
        links = None if record is None else links_of(record)
        if links is not None:
            # `list()` copies the edges atomically, so no lock is needed.
            new = [other for other in list(links.edges) if other not in seen]
            seen.update(new)
            ids += new
    return ids[1:]


def completed_before_deletion(state: State, job_ids: Sequence[str]) -> list[str]:
    return [
        job_id
        for job_id in job_ids
        if (tombstone := state.tombstones.get(job_id)) is not None and tombstone.failure is None
    ]


def get_job(state: State, job_id: str) -> Job | None:
    """Returns a snapshot of the job, or `None` if there is no such job. Reads the disk if only the
    file has the job or its payload."""
    return with_payload(state, _find_job(state, job_id))


def _find_job(state: State, job_id: str) -> Job | None:
    while True:
        record = look_up(state, job_id)
        if record is None:
            row = archive.read_archived_job(state, job_id)
            if row is not None:
                return archive.archived_snapshot(state, row)
            if job_id not in state.index:
                return None
            # Another thread has just loaded the job from the file into memory, so look again.
            continue
        queue = record.queue
        with queue.lock:
            check_usable(state, queue.shard)
            if state.index.get(job_id) is record:
                return snapshot_now(state, queue, record)
        if not archive.file_keeps_completed(state):
            return None


def get_by_custom_id(state: State, queue_name: str, custom_id: str) -> Job | None:
    if state.outboxes.databases:
        check_open(state)
        state.outboxes.catch_up()
    queue = state.queues.get(queue_name)
    if queue is None:
        return None
    with queue.lock:
        check_usable(state, queue.shard)
        record = queue.custom_ids.get(custom_id)
        if record is None:
            return None
        job = snapshot_now(state, queue, record)
    return with_payload(state, job)


def snapshot_now(state: State, queue: QueueState, record: JobRecord) -> Job:
    """A snapshot with the job's present state. The shard's lock is held."""
    job_state = queue.state_of(record, state.now(), state.wall())
    return state.snapshot(record, job_state).detach()


def ids_ending_with(state: State, suffix: str, limit: int) -> list[str]:
    return [job_id for job_id in list(state.index) if job_id.endswith(suffix)][:limit]


def get_state(state: State, job_id: str) -> JobState:
    view = _find_job(state, job_id)
    return JobState.UNKNOWN if view is None else view._state


def get_result(state: State, job_id: str) -> Any:
    record = look_up(state, job_id)
    # Read the state only once, because another thread may delete the job.
    if record is not None and (job_state := record.state) != REMOVED:
        has_result = job_state == COMPLETED and record.result_size >= 0
    else:
        # After Ctrl-C, a removed record may stay in the index, so looking again would never end.
        record = None
        tombstone = state.tombstones.get(job_id)
        has_result = tombstone is not None and tombstone.failure is None and tombstone.has_result
        if tombstone is None:
            row = archive.read_archived_job(state, job_id)
            has_result = row is not None and row[RESULT_SIZE] >= 0
    if not has_result:
        return None
    try:
        return decode_result(state, job_id)
    except ResultExpiredError:
        if record is None:
            raise
        with record.queue.lock:
            if record.state == COMPLETED and state.results.get(job_id) is None:
                raise
    # another thread has retried or removed the job meanwhile
    return get_result(state, job_id)


def decode_result(state: State, job_id: str) -> Any:
    """The decoded result of a job, from memory or the file. Raises `ResultExpiredError` if it is no
    longer kept. Called without a lock."""
    data = archive.find_result(state, job_id)
    if data is None:
        raise ResultExpiredError(
            f"job {job_id} completed, but its result was evicted: only the "
            f"{state.config.keep_results:,} most recently used results (keep_results) are kept, "
            f"up to {state.config.max_completed_bytes:,} bytes (max_completed_bytes)"
        )
    return decode(state.loads, data, f"the result of job {job_id}")


def get_jobs(
    state: State,
    queue_name: str,
    states: Sequence[JobState],
    offset: int,
    limit: int,
    *,
    newest_first: bool,
    with_data: bool,
) -> list[Job]:
    queue = state.queues.get(queue_name)
    if queue is None:
        return []

    def read_page() -> list[Job]:
        with queue.lock:
            check_usable(state, queue.shard)
            now = state.now()
            wall = state.wall()
            records = queue.listing(states, now, wall, newest_first=newest_first)
            return [
                state.snapshot(record, queue.state_of(record, now, wall)).detach(
                    with_data=with_data
                )
                for record in islice(records, offset, offset + limit)
            ]

    return page_with_payloads(state, read_page) if with_data else read_page()


def counts(state: State, queue_name: str) -> JobCounts:
    queue = state.queues.get(queue_name)
    if queue is None:
        return JobCounts()
    with queue.lock:
        check_usable(state, queue.shard)
        return queue.counts(state.now(), state.wall())


def counts_per_priority(state: State, queue_name: str) -> dict[int, int]:
    queue = state.queues.get(queue_name)
    if queue is None:
        return {}
    with queue.lock:
        check_usable(state, queue.shard)
        return queue.counts_per_priority()


def total_counts(state: State) -> JobCounts:
    sums: dict[str, int] = {}
    for name in list(state.queues):
        for part, n in vars(counts(state, name)).items():
            sums[part] = sums.get(part, 0) + n
    return JobCounts(**sums)


def is_paused(state: State, queue_name: str) -> bool:
    queue = state.queues.get(queue_name)
    return queue is not None and queue.paused


def queue_names(state: State) -> list[str]:
    return sorted(state.queues)


def make_queue(state: State, name: str) -> None:
    get_or_create_queue(state, name)


# -- page by page ----------------------------------------------------------------------------------


PAGE = 500
_SECTIONS = {
    JobState.COMPLETED: {DONE},
    JobState.FAILED: {DEAD},
    JobState.WAITING_CHILDREN: {BLOCKED},
    JobState.ACTIVE: {ACTIVE},
    JobState.DELAYED: {DELAYED, WALL_CLOCK},
    # A delayed job that is due counts as waiting or prioritized. These two states still need not
    # search `DELAYED` and `WALL_CLOCK`, since `_first_cursor` first moves all due jobs out of them.
    JobState.WAITING: {LANE, HEAP, GROUP_LANES, GROUP_HEAPS},
    JobState.PRIORITIZED: {HEAP, GROUP_HEAPS},
}


def iter_jobs(state: State, queue_name: str, states: Sequence[JobState]) -> Iterator[Job]:
    """Yields the queue's jobs in those states, page by page. Holds no lock between pages, and needs
    memory for one page only."""
    check_open(state)
    queue = state.queues.get(queue_name)
    if queue is None:
        return
    sections = {section for each in states for section in _SECTIONS[each]}
    at = _first_cursor(state, queue)
    while at.section != END:
        if at.section not in sections:
            at = at._replace(section=at.section + 1)
            continue
        page, at = _read_page(state, queue, at, states)
        yield from with_payloads(state, page)


def _first_cursor(state: State, queue: QueueState) -> Cursor:
    """Makes all due delayed jobs ready, and returns the cursor for the first page of a listing.
    Releases the lock after each batch of due jobs."""
    while True:
        with queue.lock, changing(state, queue.shard):
            now = state.now()
            moved = queue.promote_due(now, state.wall(), state.wall_lead_ms)
            if moved:
                queue.wake(moved, now)
            cursor = first_page(queue)
        if not moved:
            return cursor


def _read_page(
    state: State, queue: QueueState, at: Cursor, states: Sequence[JobState]
) -> tuple[list[Job], Cursor]:
    with queue.lock, changing(state, queue.shard):
        now = state.now()
        wall = state.wall()
        records, after = next_page(queue, at, PAGE)
        with_states = [(record, queue.state_of(record, now, wall)) for record in records]
        return list(
            state.snapshot(record, job_state).detach()
            for record, job_state in with_states
            if job_state in states
        ), after
