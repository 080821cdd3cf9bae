"""Finds jobs and results by id, in memory or in the storage."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from enum import Enum, auto
from functools import partial
from itertools import islice
from operator import itemgetter
from typing import TypeVar

from bunqueue_py.core.job import Job, not_found_error
from bunqueue_py.core.memory.ops.finish import delete_record, fail_permanently, notify_watchers
from bunqueue_py.core.memory.ops.locking import DEFER, check_open, read, transact
from bunqueue_py.core.memory.ops.marks import file_keeps_completed
from bunqueue_py.core.memory.results import Tombstone
from bunqueue_py.core.memory.shard import tail as tails
from bunqueue_py.core.memory.shard.dirty import moved_metadata
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import JobRecord, seq_of, unqueued_key
from bunqueue_py.core.memory.shard.tail import Numbered, Tail, TailView
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import COMPLETED
from bunqueue_py.core.model.rows import (
    DATA,
    ENTERED,
    QUEUE,
    RESULT,
    RESULT_SIZE,
    SEQ,
    STATE,
    JobRow,
    moved_row,
    record_from,
    with_data,
)
from bunqueue_py.core.model.steps import STEP_KIND, JobSteps, read_step
from bunqueue_py.core.session import Pager
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import JobNotFoundError, JobStateError, StorageCorruptError, StorageError
from bunqueue_py.types import JobState

# -- look up ---------------------------------------------------------------------------------------
# Finds jobs by id, and loads jobs from the tails of long queues (see `core/memory/shard/tail.py`).
#
# A job that is not in `state.index` may still exist in a tail. So an id that comes from a caller is
# looked up here. Unless a function says otherwise, it may read the disk and is called without a
# lock.


_log = get_logger("bunqueue_py.storage")
T = TypeVar("T")

# -- by id -----------------------------------------------------------------------------------------


def look_up(state: State, job_id: str, *, loads: bool = True) -> JobRecord | None:
    """Returns the job's record, or `None` if there is no such job or it has completed and is only
    in the file. If the id is unknown, first imports the jobs from the outbox tables in the
    application's databases, since the application may have just committed the job there.

    Without `loads`, a job in a tail stays there, and the result is a copy; see `is_tail_copy`.
    """
    record = state.index.get(job_id)
    if record is None and state.tails and not loads:
        for jobs in _find_in_tails(state, [job_id]).values():
            record = jobs[0][1] if jobs[0][1].id == job_id else None
        record = state.index.get(job_id, record)
    elif record is None:
        record = load_job(state, job_id)
    if record is None and state.outboxes.databases and state.tombstones.get(job_id) is None:
        check_open(state)
        state.outboxes.catch_up()
        return state.index.get(job_id)
    return record


def load_job(state: State, job_id: str) -> JobRecord | None:
    """Returns the job's record from memory, after loading the job if it is in a tail."""
    load_jobs(state, [job_id])
    return state.index.get(job_id)


def load_jobs(state: State, job_ids: Iterable[str]) -> None:
    """Loads those of the jobs that are in a tail."""
    if state.tails:
        for tail, jobs in _find_in_tails(state, job_ids).items():
            transact(state, tail.queue.shard, partial(load, state, tail, jobs, 0), DEFER)


def _find_in_tails(state: State, job_ids: Iterable[str]) -> dict[Tail, list[Numbered]]:
    """Returns the jobs that are in a tail, in order. A job that is being loaded may be missing, so
    the caller looks at `state.index` afterwards."""
    by_queue = state.tails.copy()
    wanted = {i for i in job_ids if isinstance(i, str) and i not in state.index}
    found: dict[Tail, list[Numbered]] = defaultdict(list)
    # A job moves from `recent` to the file. Looking in the same order misses none.
    for tail in by_queue.values():
        for job in filter(None, map(tail.recent.get, list(wanted))):
            wanted.remove(job[1].id)
            found[tail].append(job)
    for row in read_file(state, lambda storage: storage.read_tail(list(wanted))) if wanted else ():
        if (its_tail := by_queue.get(row[QUEUE])) is not None and its_tail.holds(row[SEQ]):
            found[its_tail].append((row[SEQ], its_tail.copy_from(row)))
    return {tail: sorted(jobs, key=itemgetter(0)) for tail, jobs in found.items()}


def read_file(state: State, query: Callable[[Pager], T]) -> T:
    """Returns what `query` reads through the storage's pager."""
    pager = state.reader.pager
    assert pager is not None
    check_open(state)
    try:
        return query(pager)
    except StorageError:
        check_open(state)  # A manager that was closed meanwhile reports that, and no disk error.
        raise


# -- in order --------------------------------------------------------------------------------------


def tail_view(state: State, queue: QueueState) -> TailView | None:
    """Returns the jobs of the queue's tail, if it has one. Called under the shard's lock."""

    def scan(after: int, before: int, limit: int, newest_first: bool) -> Sequence[JobRow]:
        return read_file(
            state, lambda storage: storage.scan_tail(queue.name, after, before, limit, newest_first)
        )

    def count(
        seqs: range, left_out: Sequence[int], limit: int, newest_first: bool
    ) -> tuple[int, int]:
        return read_file(
            state,
            lambda storage: storage.count_tail(queue.name, seqs, left_out, limit, newest_first),
        )

    return None if queue.tail is None else queue.tail.view(scan, count)


def tail_views(state: State) -> list[TailView]:
    """Returns the jobs of all tails."""

    def look(queue: QueueState, _: int) -> TailView | None:
        return tail_view(state, queue)

    queues = [tail.queue for tail in state.tails.copy().values()]
    return [view for queue in queues if (view := read(state, queue.shard, partial(look, queue)))]


def load_next(state: State, queue: QueueState, count: int) -> None:
    """Loads pages of the queue's tail until memory has the lane's next `count` jobs."""

    def view_if_lacking(_: int) -> TailView | None:
        return tail_view(state, queue) if queue.lacks(count) else None

    while queue.tail is not None and (view := read(state, queue.shard, view_if_lacking)):
        next(load_pages(state, view))


def load_oldest(state: State, queue: QueueState) -> None:
    """Loads the lane's oldest job, for a report of how long it has waited. The report must also
    work while the disk fails."""
    with suppress(StorageError):
        load_next(state, queue, 1)


def load_pages(state: State, view: TailView) -> Iterator[list[str]]:
    """Loads the jobs of the view a page at a time, and yields the ids of each page. These include
    the jobs that another call has loaded since the view was made."""
    in_order = view.jobs()
    is_last = False
    while not is_last:
        jobs = list(islice(in_order, tails.PAGE))
        is_last = len(jobs) < tails.PAGE
        change = partial(load, state, view.tail, jobs, view.last_seq if is_last else jobs[-1][0])
        transact(state, view.tail.queue.shard, change, DEFER)
        yield [record.id for _, record in jobs]


def load(state: State, tail: Tail, jobs: Sequence[Numbered], up_to: int, now: int) -> None:
    """Moves jobs from the tail to memory; see `Tail.load`. A job that `obliterate` has
    condemned is deleted, and one whose row is damaged becomes a dead letter. Called under the
    shard's lock."""
    queue = tail.queue
    if queue.tail is not tail:
        return
    records = tail.load(state.index, jobs, up_to)
    if tail.is_used_up:
        missing, size, _ = tail.totals
        queue.end_tail(state.tails)
        queue.departed += missing
        queue.shard.backlog_bytes -= size
        if missing:
            if tail.group is not None:
                tail.update_group(-missing, now)
            text = "%d waiting jobs of queue %r are missing from the file"
            queue.shard.after.append(partial(_log.error, text, missing, queue.name))
            queue.wake_if_idle()
    last_condemned = max((view.last_seq for view in tail.condemned.copy()), default=0)
    for record in records:
        if last_condemned and (seq_of(record) or 0) <= last_condemned:
            obliterate_job(state, record)
        elif record.extras is not None and record.extras.failure is not None:
            fail_permanently(state, queue, record, record.extras.failure, now)


def obliterate_job(state: State, record: JobRecord) -> None:
    """Deletes a job with its result, and remembers nothing of it. Called under the shard's lock."""
    delete_record(state, record.queue, record, remember=False, erase=True)
    notify_watchers(record.queue, record.id, "removed", None)


# -- archive ---------------------------------------------------------------------------------------
# Access to completed jobs that are only in the database file. With `keep_completed=None`, older
# completed jobs are evicted from memory, but stay in the file.
#
# Functions that read the disk are called without a lock.


class NoRow(Enum):
    """What `newest_mark` returns instead of a job's unsaved row: `DELETED` if the job's deletion
    waits to be written, and `UNMARKED` if no shard has an unsaved row for the job."""

    DELETED = auto()
    UNMARKED = auto()


def read_archived_job(state: State, job_id: str) -> JobRow | None:
    """Reads the row, including the data, of a completed job that is only in the database file.
    Returns `None` if there is no such job, or if the job is in memory."""
    if not file_keeps_completed(state):
        return None
    newest = newest_mark(state, job_id)
    if newest is NoRow.DELETED:
        return None
    row = state.reader.read_job(job_id)
    if row is None:
        return None
    if row[DATA] is None:
        # The data has a row of its own, or the job's row still waits to be written.
        row = with_data(row, state.reader.read_payload(job_id))
        if row[DATA] is None:
            return None
    if newest is not NoRow.UNMARKED:
        row = with_data(newest, row[DATA])
    elif lead_ms := state.system_lead_ms():
        row = moved_row(row, -lead_ms)
    return row if row[STATE] == COMPLETED and job_id not in state.index else None


def find_result(state: State, job_id: str) -> bytes | None:
    """The encoded result of a job, from memory or the file. `None` if none is kept."""
    result = state.results.get(job_id)
    if result is None:
        result = read_kept_result(state, job_id)
    if result is None:
        # Look in memory again. Another thread may have deleted the job from the file meanwhile,
        # after loading its result into memory for the job's dependents.
        result = state.results.get(job_id)
    return result


def read_kept_result(state: State, job_id: str) -> bytes | None:
    """Reads the encoded result of a job from the changes that wait to be written, or else from the
    disk. Returns `None` if no result is kept."""
    if not state.is_stored:
        return None
    # A result moves from the shard's unwritten changes to the writer, and then to the disk. Look in
    # the same order, so that a result that moves meanwhile is not missed.
    for shard in state.shards.shards:
        if (dirty := shard.dirty) is not None:
            result = dirty.inline.get(job_id, dirty.results.get(job_id))
            if result is not None:
                return result
    row = newest_mark(state, job_id)
    if row is not NoRow.UNMARKED:
        if row is NoRow.DELETED or row[RESULT_SIZE] < 0:
            return None
        if row[RESULT] is not None:
            return row[RESULT]
    return state.reader.read_result(job_id)


def archived_snapshot(state: State, row: JobRow) -> Job:
    """The snapshot of a completed job from its row."""
    return state.snapshot(_archived_record(state, row), JobState.COMPLETED).detach()


def fetch_archived_job(
    state: State, job_id: str, queue_name: str | None
) -> tuple[JobRecord, QueueState] | None:
    """Reads a completed job that is only in the database file, and returns its record and queue.
    Returns `None` if `queue_name` has no such job. A `queue_name` of `None` matches any queue.

    A caller that will pass the record to `return_to_memory` must hold the lock `state.recalling`
    for its whole operation, so that no other thread loads or deletes the same job.
    """
    row = read_archived_job(state, job_id)
    if row is None or (queue_name is not None and row[QUEUE] != queue_name):
        return None
    record = _archived_record(state, row)
    if steps := archived_steps(state, job_id):
        record.ensure_own_extras().steps = steps
    return record, record.queue


def archived_steps(state: State, job_id: str) -> JobSteps | None:
    """The steps of a job that is only in the file. Skips damaged ones, which `verify` reports."""
    numbered = []
    for key, body in state.reader.read_steps(job_id):
        with suppress(ValueError, TypeError, LookupError):
            row = moved_metadata(STEP_KIND, key, body, -state.system_lead_ms())
            numbered.append(read_step(*row))
    return JobSteps(numbered) if numbered else None


def return_to_memory(state: State, queue: QueueState, record: JobRecord) -> None:
    """Puts a completed job that was read from the file back into `state.index`. The caller must
    retry or remove the job in the same transaction."""
    queue.admitted += 1
    queue.admitted_shift -= 1  # The job must not count as added a second time.
    state.index[record.id] = record


def missing_job_error(
    state: State, job_id: str, queue_name: str | None
) -> JobNotFoundError | JobStateError:
    """Returns the error for an operation that needs a job in memory and has not found it there:
    `JobStateError` if the file has the job as completed, otherwise `JobNotFoundError`."""
    row = read_archived_job(state, job_id)
    if row is None or (queue_name is not None and row[QUEUE] != queue_name):
        return not_found_error(job_id)
    return JobStateError(
        f"job {job_id} is completed and kept in the file only, so it cannot be changed; retry() "
        "runs it again, remove() removes it",
        job_id=job_id,
    )


def _archived_record(state: State, row: JobRow) -> JobRecord:
    name = row[QUEUE]
    queue = state.queues.get(name)
    if queue is None:
        shard = state.shards.of(name)
        queue = transact(state, shard, lambda _: shard.queue(state.queues, name), DEFER)
    record = record_from(row, queue)
    record.key = unqueued_key(row[SEQ])
    return record


def newest_mark(state: State, job_id: str) -> JobRow | NoRow:
    """Returns the job's row from the shards' unsaved changes. Returns `NoRow.DELETED` if the
    unsaved change is a deletion, and `NoRow.UNMARKED` if no shard has a row for the job.

    Needs no lock: each shard's dictionary is read only once, and a change stays there until the
    writer has it.
    """
    for shard in state.shards.shards:
        dirty = shard.dirty
        if dirty is not None:
            try:
                return dirty.jobs[job_id] or NoRow.DELETED
            except KeyError:
                continue
    return NoRow.UNMARKED


# -- dependency results ----------------------------------------------------------------------------
# Loads the results of completed jobs from the file into memory, for the jobs that depend on them.
#
# A dependent needs a job's result even after the job is deleted. The deletion holds the shard's
# lock and so must not read the disk. The result must therefore be *pinned* beforehand: held in
# memory and protected from eviction. A job that completes pins its result for the dependents that
# it has then. This section does so for later dependents: new jobs, retried jobs, and jobs restored
# at a restart.
#
# If a job is only in the file, its result is not pinned until the job's deletion, which reads the
# disk anyway. All functions here are called without a shard's lock.


CompletedInputs = Mapping[str, bytes | None]
"""Maps the id of each completed dependency of a new job to the encoded result that must be kept in
memory for the new job, or to `None` if there is nothing to keep."""
NO_INPUTS: CompletedInputs = {}


def completed_on_file(state: State, job_ids: Iterable[str]) -> CompletedInputs:
    """Returns the completed jobs among `job_ids`, whether they are in memory or only in the file.
    Each id maps to the job's encoded result, which the caller keeps in memory for a new dependent.
    The value is `None` if the job has no readable result or is only in the file. Without a file,
    returns no jobs. Loads the jobs that are in a tail, so that a dependent may refer to them."""
    if not state.is_stored:
        return NO_INPUTS
    job_ids = list(job_ids)
    load_jobs(state, job_ids)
    found: dict[str, bytes | None] = {}
    for job_id in job_ids:
        record = state.index.get(job_id)
        if record is None:
            if (row := read_archived_job(state, job_id)) is not None:
                found[job_id] = None
                # Record whether the job has a result, because another thread may delete the job
                # before its new dependent is registered. The dependent then gets an error for the
                # lost result, rather than `None`.
                tombstone = Tombstone(row[QUEUE], row[ENTERED], row[RESULT_SIZE] >= 0, None)
                state.tombstones.put(job_id, tombstone)
        elif record.state == COMPLETED:
            found[job_id] = None if record.result_size < 0 else _read_result(state, job_id)
    return found


def pin_results(state: State, job_ids: Iterable[str]) -> None:
    """Loads the results of these jobs into memory, and protects them from eviction. Applies only to
    jobs that are completed, are in memory, and have dependents."""
    for job_id in job_ids:
        record = state.index.get(job_id)
        if record is not None and record.state == COMPLETED and record.result_size >= 0:
            pin_result(state, job_id)


def pin_result(state: State, job_id: str) -> None:
    """If the completed job has dependents, loads its result into memory and protects the result
    from eviction."""
    dependents = state.dependencies.dependents
    if job_id in dependents and job_id not in state.results.pinned:
        state.results.pin(job_id, _read_result(state, job_id))
        # The last dependent may have ended during the read.
        if job_id not in dependents:
            state.results.unpin(job_id)


def _read_result(state: State, job_id: str) -> bytes | None:
    try:
        return find_result(state, job_id)
    except StorageCorruptError:
        return None  # Only the job that reads the damaged result should fail.
