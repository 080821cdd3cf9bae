"""Evicts job data (payloads) from memory, and reads it back from the database file. After the
eviction, `record.data` is an `OnDisk` placeholder, and the job's rows and snapshots have `None` as
their data.

All functions are called without a shard's lock.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import groupby, islice
from operator import attrgetter

from bunqueue_py.core.job import Job
from bunqueue_py.core.memory.ops.locking import check_open, hold
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model import job_record
from bunqueue_py.core.model.failure_calls import ON_FAILURE_TAG, queue_of_failure_calls
from bunqueue_py.core.model.job_record import REMOVED, OnDisk, PendingCopy, in_memory
from bunqueue_py.core.model.rows import DATA, RESULT_SIZE, Marks, with_data
from bunqueue_py.core.model.search import SEARCHED_BYTES, JobFilter
from bunqueue_py.core.model.selection import Load
from bunqueue_py.core.model.states import FINISHED
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import ManagerClosedError, StorageCorruptError, StorageError
from bunqueue_py.types import JobState

_log = get_logger("bunqueue_py.storage")

_BATCH_JOBS = 32
_BATCH_BYTES = 4 * 1024 * 1024
"""One query reads at most `_BATCH_JOBS` payloads. A batch ends early once its total size reaches
`_BATCH_BYTES`."""
_PAGE_ATTEMPTS = 3
_FINISHED = (*FINISHED, JobState.UNKNOWN)


def drop_committed(state: State, committed: Marks) -> None:
    """Drops from memory what a commit has written and memory need not keep. Called by the writer
    after the commit, and before it collects the next one."""
    for tail in state.tails.copy().values() if state.tails else ():
        if tail.recent:
            hold(tail.queue.shard, partial(tail.forget_committed, committed.jobs))
    _drop_payloads(state, committed)


def _drop_payloads(state: State, committed: Marks) -> None:
    """Drops payloads from memory once they are committed, except for the most recent ones, tiny
    ones and those of repeating jobs."""
    payloads = state.payloads
    rows = committed.jobs
    tiny_bytes = job_record.TINY_BYTES
    for job_id, row in rows.items():
        if (
            row
            and (data := row[DATA])
            and len(data) > tiny_bytes
            and (row[RESULT_SIZE] >= -1 or job_id in state.index)  # The job is not in a tail.
        ):
            payloads.note_commit(job_id, data)
        elif job_id in payloads.recent:
            payloads.note_commit(job_id, None)
    if excess := payloads.take_excess():
        _drop(state, excess)
    if committed.payloads:
        copies = {i: c for i, c in committed.payloads.items() if isinstance(c, PendingCopy)}
        _drop(state, copies)
    for job_id in list(payloads.unreadable) if payloads.unreadable else ():
        if job_id in committed.payloads or ((row := rows.get(job_id)) and row[DATA] is not None):
            payloads.unreadable.pop(job_id, None)


def keep_or_leave_loaded(state: State, record: JobRecord) -> None:
    """Decides whether a job that is being restored keeps its payload in memory. Only the first jobs
    do, which are likely to run first."""
    if state.reader.pager is None:
        return
    data = record.data
    can_leave = isinstance(data, bytes) and record.options.repeat is None
    if can_leave and not state.payloads.note_loaded(record.id, in_memory(data)):
        record.data = OnDisk(len(data))


def _drop(state: State, committed: Mapping[str, bytes | PendingCopy]) -> None:
    """Replaces the data of these jobs with an `OnDisk`, unless it has changed since its commit."""

    def drop(records: Iterable[JobRecord]) -> None:
        for record in records:
            # A repeating job keeps its data in memory, because its next run is created from that
            # data under the shard's lock, where the disk must not be read.
            if record.data is committed[record.id] and record.options.repeat is None:
                record.data = OnDisk(len(record.data))

    found = (state.index.get(i) or state.reserved.records.get(i) for i in committed)
    for shard, records in groupby(filter(None, found), attrgetter("queue.shard")):
        hold(shard, partial(drop, list(records)))


# -- reading ---------------------------------------------------------------------------------------


def payload_of(state: State, job_id: str) -> bytes | None:
    """The job's data, or `None` if the job is gone. Raises `StorageCorruptError` if the payload is
    damaged or missing, and another `StorageError` if a later attempt may succeed."""
    try:
        data = _read_current(state, job_id)
    except StorageError as error:
        check_open(state)
        text = f"the data of job {job_id} cannot be read: {error}"
        if job_id not in state.payloads.unreadable:
            _log.error("%s", text)
        state.payloads.unreadable[job_id] = text
        raise type(error)(text, job_id=job_id) from error
    state.payloads.unreadable.pop(job_id, None)
    return data


def _read_current(state: State, job_id: str) -> bytes | None:
    reader = state.reader
    while (record := state.index.get(job_id)) is not None:
        data = record.data
        if record.state == REMOVED:
            break
        if isinstance(data, bytes):
            return data
        source_id = data.source_id if isinstance(data, PendingCopy) else None
        stored = reader.read_payload(job_id, source_id)
        # If the job's data was replaced during the read, `stored` may be outdated, so try again.
        if record.data is data:
            if stored is None or len(stored) != len(data):
                raise StorageCorruptError("its payload is missing or was changed")
            return stored
    # The job is in a tail, or was deleted. The file may still have the payload of a deleted job,
    # because a deletion takes effect there only with the next commit.
    return reader.read_payload(job_id)


def read_ahead(state: State, job_ids: Iterable[str], size: int | None = None) -> dict[str, bytes]:
    """Reads the payloads of the first few jobs, or their first `size` bytes, with one query. For a
    job that is missing from the result, the caller uses `payload_of`, which also reports any
    error."""
    pager = state.reader.pager
    if pager is None:
        return {}
    wanted: dict[str, tuple[JobRecord, OnDisk]] = {}
    not_in_memory = []
    total = 0
    for job_id in islice(job_ids, _BATCH_JOBS):
        record = state.index.get(job_id)
        if job_id in state.payloads.unreadable:
            continue
        if record is None:
            not_in_memory.append(job_id)
        elif isinstance(data := record.data, OnDisk) and total < _BATCH_BYTES:
            wanted[job_id] = record, data
            total += data.size
    try:
        payloads = pager.read_payloads(list(wanted), size)
        others = pager.read_short_payloads(not_in_memory, _BATCH_BYTES // _BATCH_JOBS)
    except StorageError:
        return {}
    in_tails = {i: data for i, data in zip(not_in_memory, others, strict=True) if data is not None}
    return in_tails | {
        record.id: stored
        for (record, data), stored in zip(wanted.values(), payloads, strict=True)
        if record.data is data
        and stored is not None
        and len(stored) == (data.size if size is None else min(data.size, size))
    }


def take_prefetched(state: State, job_id: str) -> bytes | None:
    """Returns the job's payload if `read_for_pull` has prefetched it, and forgets it."""
    record = state.index.get(job_id)
    if record is None or not isinstance(on_disk := record.data, OnDisk):
        return None
    data, on_disk.prefetched = on_disk.prefetched, None
    return data


def read_for_pull(state: State, queue: QueueState, job_ids: Iterable[str]) -> dict[str, bytes]:
    """Like `read_ahead`, but fills the query with the short payloads of the lane's next jobs. A
    consumer that pulls one job at a time would otherwise need a query for each."""
    pulled = list(islice(job_ids, _BATCH_JOBS))

    def next_on_disk() -> dict[str, OnDisk]:
        lane = queue.ready.lane if queue.ready or queue.tail is None else queue.tail.lane
        return {
            record.id: data
            for record in islice(lane.live(), _BATCH_JOBS - len(pulled))
            if type(data := record.data) is OnDisk
            and data.prefetched is None
            and Load.SHORT_DATA.includes(data.size)
        }

    following = hold(queue.shard, next_on_disk) if len(pulled) < _BATCH_JOBS else {}
    payloads = read_ahead(state, [*pulled, *following])
    for job_id, on_disk in following.items():
        on_disk.prefetched = payloads.pop(job_id, None)
    return payloads


def recall_for_failure_call(state: State, record: JobRecord) -> None:
    """Brings the short payload of a failing job back into memory, if an `on_failure` call may need
    it. The journal cannot copy data from the file, so the failure would wait for a commit."""
    on_disk = record.data
    if type(on_disk) is not OnDisk or not Load.SHORT_DATA.includes(len(on_disk)):
        return
    has_own_call = record.extras is not None and ON_FAILURE_TAG in record.extras.tags
    if not has_own_call and queue_of_failure_calls(record.queue.name) not in state.queues:
        return
    check_open(state)
    data = read_ahead(state, [record.id]).get(record.id)

    def recall() -> None:
        if data is not None and record.data is on_disk:
            record.data = data

    hold(record.queue.shard, recall)


def _payloads_to_show(
    state: State, job_ids: Sequence[str], size: int | None = None
) -> Iterator[bytes | None]:
    """Yields the payload of each job, or `None` if the job is gone. With `size`, a payload may be
    cut to that many bytes. A damaged payload is yielded as empty, so that the job is still listed
    and only its `data` raises."""
    ahead: dict[str, bytes] = {}
    for at, job_id in enumerate(job_ids):
        ahead = ahead or read_ahead(state, job_ids[at : at + _BATCH_JOBS], size)
        try:
            data = ahead.pop(job_id, None) or payload_of(state, job_id)
        except StorageCorruptError:
            data = b""
        yield data


def with_payloads(state: State, jobs: Sequence[Job]) -> Iterator[Job]:
    """Yields each job with its data, which is read from the file if necessary. Skips jobs that were
    deleted before that read. The data goes into a copy of the `Job`, so that the list `jobs` does
    not keep all the data in memory."""
    payloads = _payloads_to_show(state, [job._id for job in jobs if job._row[DATA] is None])
    for job in jobs:
        if job._row[DATA] is not None:
            yield job
        elif (data := next(payloads)) is not None:
            yield Job.of(job._manager, with_data(job._row, data), job._state)


def fill_short_payloads(state: State, jobs: Iterable[tuple[Job, int]]) -> None:
    """Reads the data that `Load.SHORT_DATA` includes and memory lacks. Each job comes with the
    length of its data."""
    lacking = [
        job for job, size in jobs if job._row[DATA] is None and Load.SHORT_DATA.includes(size)
    ]
    payloads = _payloads_to_show(state, [job._id for job in lacking])
    for job, data in zip(lacking, payloads, strict=True):
        job._row = with_data(job._row, data)


def with_payload(state: State, job: Job | None) -> Job | None:
    if job is None or job._row[DATA] is not None:
        return job
    return next(with_payloads(state, [job]), None)


def page_with_payloads(state: State, read_page: Callable[[], list[Job]]) -> list[Job]:
    """Returns the jobs from `read_page` with their data. Reads the page again, up to three times in
    all, if one of its jobs was deleted meanwhile: callers would take a short page for the last
    one."""
    for _ in range(_PAGE_ATTEMPTS):
        page = read_page()
        jobs = list(with_payloads(state, page))
        if len(jobs) == len(page):
            break
    return jobs


def fill_duplicates(state: State, jobs: Iterable[Job]) -> None:
    """Loads the data of the duplicates among `jobs`. Adding a duplicate returns the existing job,
    whose data may be only in the file. Ignores read errors, because the add has succeeded, and
    `Job.data` tries the read again."""
    if not state.is_stored:
        return
    for job in jobs:
        if not job.duplicate or job._row[DATA] is not None:
            continue
        # Skip a deleted job, which has no data to load. An add can return a deleted job if that job
        # still holds its deduplication key.
        if job._state not in _FINISHED or job._id in state.index:
            with suppress(StorageError, ManagerClosedError):
                job._row = with_data(job._row, payload_of(state, job._id))


def matching(state: State, records: Iterable[JobRecord], wanted: JobFilter) -> Iterator[JobRecord]:
    """Yields the records that match the filter, in their order. A search for text also reads the
    payloads that are only in the file."""
    if wanted.text is None or state.reader.pager is None:
        yield from filter(wanted.matches, records)
        return
    candidates = filter(wanted._replace(text=None).matches, records)
    while batch := [(record, record.data) for record in islice(candidates, _BATCH_JOBS)]:
        ids = [record.id for record, data in batch if isinstance(data, OnDisk)]
        payloads = _payloads_to_show(state, ids, SEARCHED_BYTES)
        for record, data in batch:
            if wanted.matches(record, data if isinstance(data, bytes) else next(payloads) or b""):
                yield record
