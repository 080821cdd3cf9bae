"""Finds jobs by id, and loads jobs from the tails of long queues; see `core/memory/shard/tail.py`.

A job that is not in `state.index` may still exist in a tail. So an id that comes from a caller is
looked up here. Unless a function says otherwise, it may read the disk and is called without a
lock.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from operator import itemgetter
from typing import TypeVar

from bunqueue_py.core.memory.ops.finish import delete_record, fail_permanently, notify_watchers
from bunqueue_py.core.memory.ops.locking import DEFER, check_open, read, transact
from bunqueue_py.core.memory.shard import tail as tail_module
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import seq_of
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.tail import Numbered, Tail, TailView
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.rows import QUEUE, SEQ, JobRow
from bunqueue_py.core.session import Pager
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import StorageError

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
        jobs = list(islice(in_order, tail_module.PAGE))
        is_last = len(jobs) < tail_module.PAGE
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
