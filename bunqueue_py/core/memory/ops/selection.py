"""`select` and the other reads of many jobs. A search holds the lock only to copy lists of records,
because running Python code for each of a million jobs would make adds wait."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from heapq import merge
from itertools import chain, islice, takewhile
from operator import attrgetter, itemgetter

from bunqueue_py.core.engine.operation_values import DeadLetterStats, Page, dead_letter_stats_of
from bunqueue_py.core.job import Job
from bunqueue_py.core.memory.ops.iteration import read_page
from bunqueue_py.core.memory.ops.locking import read
from bunqueue_py.core.memory.ops.overviews import chosen_queues
from bunqueue_py.core.memory.ops.query import snapshots, with_load
from bunqueue_py.core.memory.persistence.look_up import load_pages, tail_view
from bunqueue_py.core.memory.persistence.payloads import matching, page_with_payloads
from bunqueue_py.core.memory.persistence.tail_search import searched_view
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import Stamped, merged
from bunqueue_py.core.memory.shard.record_copies import (
    LARGE,
    copy_finished,
    copy_newest,
    copy_soonest,
)
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.tail import TailView
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model import bulk_order
from bunqueue_py.core.model.job_record import PENDING, UNSUCCESSFUL
from bunqueue_py.core.model.search import ALL_JOBS, CauseCount, JobFilter, count_causes
from bunqueue_py.core.model.selection import (
    NO_LIMIT,
    Cursor,
    Linked,
    Load,
    Order,
    Scope,
    Window,
    linked_among,
    take,
)
from bunqueue_py.core.model.states import FINISHED
from bunqueue_py.core.util.cpython import call_with_collector_paused
from bunqueue_py.types import JobState

_Keep = Callable[[JobRecord], bool] | None
_Copy = Callable[[QueueState, JobState, int, int], Iterable[Iterator[Stamped]]]
_IN_ONE_LIST = tuple((each,) for each in FINISHED)
"""The states whose jobs are kept in one list, oldest first."""
_MOST_OLDEST = 10 * LARGE
"""Up to so many oldest jobs are read under the lock. Finding more means ordering all jobs."""
_SPARE = 1000
"""How many more jobs are copied for a page, to replace those that change while it is read."""
_position = itemgetter(0, 1)


def count(state: State, queue_name: str | None, states: Sequence[JobState]) -> int:
    def count_in(queue: QueueState, now: int) -> int:
        return sum(queue.count_listed(each, now, state.wall()) for each in states)

    queues = chosen_queues(state, queue_name)
    return sum(read(state, queue.shard, partial(count_in, queue)) for queue in queues)


def select(state: State, scope: Scope, wanted: JobFilter, window: Window) -> Page:
    if window.order is Order.ANY:
        return read_page(state, scope, window.cursor)
    if window.is_plain_page(scope, wanted):
        return Page(_with_load(state, window, partial(_plain_page, state, scope, window)))
    has_other_terms = wanted != wanted.labels()
    candidates = _candidates(state, scope, wanted, window)

    def with_terms(some: Iterable[JobRecord]) -> Iterator[JobRecord]:
        return matching(state, some, wanted) if has_other_terms else iter(some)

    if window.load is Load.IDS and window.look_at is None:
        return Page((), *_ids_of(islice(with_terms(candidates), window.offset, window.end)))
    records, matches, is_cut_short, last = take(window, candidates, with_terms)
    cursor = None if last is None else (_time_of(state, last, window.order), last.id)
    if window.load is Load.IDS:
        return Page((), *_ids_of(iter(records)), matches, is_cut_short, cursor)

    def read_jobs() -> list[Job]:
        jobs = snapshots(state, records, window.load)
        return [job for job in jobs if job._state in scope.states]

    return Page(_with_load(state, window, read_jobs), (), {}, matches, is_cut_short, cursor)


def select_in_parts(state: State, scope: Scope) -> tuple[Page, Iterable[Sequence[str]]]:
    """Returns the ids of the scope's jobs in memory, and pages that load the queue's tail."""
    queue = state.queues.get(scope.queue or "")
    # Take the view first. A job that is loaded in between then comes twice, instead of never.
    view = None if queue is None else read(state, queue.shard, lambda _: tail_view(state, queue))
    records = _all(state, scope, Window(Order.OLDEST, Load.IDS), None, in_tails=None)
    return Page((), *_ids_of(iter(records))), () if view is None else load_pages(state, view)


def _ids_of(records: Iterator[JobRecord]) -> tuple[list[str], dict[str, Linked]]:
    """Returns the ids and the links of the jobs. Keeps only a few records at a time, since those
    of a tail are made for this call."""
    ids: list[str] = []
    linked: dict[str, Linked] = {}
    while some := list(islice(records, bulk_order.BATCH)):
        ids += map(attrgetter("id"), some)
        linked |= linked_among(some)
    return ids, linked


def _with_load(state: State, window: Window, read_jobs: Callable[[], list[Job]]) -> list[Job]:
    return page_with_payloads(state, read_jobs) if window.load is Load.DATA else read_jobs()


def _plain_page(state: State, scope: Scope, window: Window) -> list[Job]:
    def look(queue: QueueState, now: int) -> list[tuple[Job, int]] | None:
        if queue.tail is not None and JobState.WAITING in scope.states:
            return None
        wall = state.wall()
        records = queue.listing(scope.states, now, wall, newest_first=window.order is Order.NEWEST)
        return [
            (state.snapshot(record, queue.state_of(record, now, wall)), len(record.data))
            for record in islice(records, window.offset, window.end)
        ]

    for queue in chosen_queues(state, scope.queue):
        sized = read(state, queue.shard, partial(look, queue))
        if sized is None:
            return _page_with_tail(state, queue, scope, window)
        return with_load(state, sized, window.load)
    return []


def _page_with_tail(state: State, queue: QueueState, scope: Scope, window: Window) -> list[Job]:
    """Reads a plain page without the lock. Later jobs replace those that leave the scope
    meanwhile, because callers would take a short page for the last one."""
    needed = min(window.end + _SPARE, NO_LIMIT)
    newest_first = window.order is Order.NEWEST

    def copy(now: int) -> tuple[list[list[Stamped]], TailView | None]:
        wall = state.wall()
        in_memory = [
            list(islice(stream, needed))
            for each in scope.states
            for stream in queue.streams(each, now, wall, newest_first=newest_first)
        ]
        return in_memory, tail_view(state, queue)

    in_memory, view = read(state, queue.shard, copy)
    streams: list[Iterator[Stamped]] = [iter(entries) for entries in in_memory]
    offset = window.offset
    if view is not None:
        # These jobs of the tail come before the page, even if all jobs in memory do too.
        offset -= view.skip(offset - sum(map(len, in_memory)), newest_first=newest_first)
        streams.append(view.stamped(newest_first=newest_first))
    records = islice(merged(streams, newest_first=newest_first), offset, None)
    jobs: list[Job] = []
    while some := list(islice(records, window.limit - len(jobs))):
        jobs += (job for job in snapshots(state, some, window.load) if job._state in scope.states)
    return jobs


def _time_of(state: State, record: JobRecord, order: Order) -> int:
    """The time by which the record is sorted, on the engine's clock."""
    now = state.now()
    extras = record.extras
    is_by_wall_clock = extras is not None and extras.by_wall_clock
    due_ms = record.run_at_ms + (now - state.wall() if is_by_wall_clock else 0)
    if order is Order.SOONEST:
        return due_ms
    return (
        max(record.entered_ms, due_ms)
        if record.state == PENDING and due_ms <= now
        else record.entered_ms
    )


# -- the candidates --------------------------------------------------------------------------------


def _candidates(
    state: State, scope: Scope, wanted: JobFilter, window: Window
) -> Iterable[JobRecord]:
    """The jobs in the scope that have the filter's labels, in order. Each comes once."""
    needed = window.needed(wanted)
    has_labels = wanted.labels() != ALL_JOBS
    keep: _Keep = wanted.has_labels if has_labels else None
    if scope.skips:
        keep = partial(_is_kept, scope, keep)
    is_oldest_first = window.order is Order.OLDEST
    if is_oldest_first and scope.queue is not None and tuple(scope.states) in _IN_ONE_LIST:
        return filter(keep, _finished(state, scope, needed if keep is None else NO_LIMIT))
    is_from_start = window.cursor is None and (is_oldest_first or scope.until_ms is None)
    # Most calls need only the first jobs, and must not pay for a copy of the whole backlog. Few
    # jobs may be old enough for `until_ms`, however many the caller would take.
    most = _MOST_OLDEST if is_oldest_first and needed <= _MOST_OLDEST else LARGE + 1
    size = needed if scope.until_ms is None else min(needed, most)
    while is_from_start and not has_labels and size <= most:
        find = partial(_first, state, scope, window.order, size)
        # Each job needs a tuple for a moment, and many would start a full garbage collection.
        first = call_with_collector_paused(find) if size > LARGE + 1 else find()
        kept = list(dict.fromkeys(filter(keep, first)))
        if len(first) < size or len(kept) >= needed:
            return kept
        size *= 3
    return _all(state, scope, window, keep, in_tails=wanted.labels())


def _is_kept(scope: Scope, has_labels: _Keep, record: JobRecord) -> bool:
    return (has_labels is None or has_labels(record)) and not scope.is_skipped(record)


def _finished(state: State, scope: Scope, needed: int) -> Iterator[JobRecord]:
    """The oldest jobs of each queue in the scope's one state, which is a finished one."""

    def copy(queue: QueueState, now: int) -> list[JobRecord]:
        return copy_finished(queue, scope.states[0], scope.until_ms, needed)

    queues = chosen_queues(state, scope.queue)
    return chain.from_iterable(read(state, queue.shard, partial(copy, queue)) for queue in queues)


def _copies(
    state: State,
    scope: Scope,
    copy: _Copy,
    *,
    newest_first: bool = True,
    in_tails: JobFilter | None = ALL_JOBS,
) -> list[Iterator[Stamped]]:
    """Calls `copy` for each queue and state, each time under the queue's lock. Adds iterators over
    the queues' tails, which read the file as far as they are used. These may lack the jobs without
    the labels of `in_tails`. With `None`, the tails are left out."""

    def look(queue: QueueState, job_state: JobState, now: int) -> list[Iterator[Stamped]]:
        wall = state.wall()
        if not queue.count_listed(job_state, now, wall):
            return []
        streams = list(copy(queue, job_state, now, wall))
        is_wanted = job_state is JobState.WAITING
        if is_wanted and in_tails is not None and (view := searched_view(state, queue, in_tails)):
            streams.append(view.stamped(newest_first=newest_first))
        return streams

    # Copy the delayed jobs first. A job that becomes due between two copies is otherwise missed.
    delayed_first = sorted(scope.states, key=lambda each: each is not JobState.DELAYED)
    streams: list[Iterator[Stamped]] = []
    for queue in chosen_queues(state, scope.queue):
        copied = {
            each: read(state, queue.shard, partial(look, queue, each)) for each in delayed_first
        }
        streams += chain.from_iterable(copied[each] for each in scope.states)
    return streams


def _first(state: State, scope: Scope, order: Order, needed: int) -> list[JobRecord]:
    """Returns the first `needed` jobs in the scope's queue and states."""
    until_ms = NO_LIMIT if scope.until_ms is None else scope.until_ms

    def copy_oldest(
        queue: QueueState, each: JobState, now: int, wall: int
    ) -> Iterator[Iterator[Stamped]]:
        # Read the times under the lock. Later, a job that has moved on would end its stream.
        for stream in queue.streams(each, now, wall, newest_first=False):
            yield iter(list(takewhile(lambda entry: entry[0] <= until_ms, islice(stream, needed))))

    copies: dict[Order, _Copy] = {
        Order.OLDEST: copy_oldest,
        Order.NEWEST: partial(copy_newest, needed=needed),
        Order.SOONEST: partial(copy_soonest, needed=needed),
    }
    streams = _copies(state, scope, copies[order], newest_first=order is Order.NEWEST)
    if order is Order.OLDEST:
        streams = [takewhile(lambda entry: entry[0] <= until_ms, stream) for stream in streams]
    return list(islice(merged(streams, newest_first=order is Order.NEWEST), needed))


def _all(
    state: State, scope: Scope, window: Window, keep: _Keep, *, in_tails: JobFilter | None
) -> Iterable[JobRecord]:
    """Iterates over a copy of all jobs in the scope for which `keep` holds. See `_copies` for
    `in_tails`."""
    order = window.order
    until_ms = scope.until_ms
    if order is Order.SOONEST:
        streams = _copies(state, scope, partial(copy_soonest, needed=NO_LIMIT, keep=keep))
        entries = _after(merge(*streams, key=_position), window.cursor, 1)
        return (r for _, _, r in entries if until_ms is None or r.entered_ms <= until_ms)
    # Reversing the newest jobs is faster, but would need memory for all jobs of a tail.
    reads_tails = in_tails is not None and state.tails and JobState.WAITING in scope.states
    newest_first = order is Order.NEWEST or not reads_tails
    copy = partial(copy_newest, needed=NO_LIMIT) if newest_first else _copy_all_oldest
    streams = _copies(state, scope, copy, newest_first=newest_first, in_tails=in_tails)
    if keep is not None:
        streams = [(entry for entry in stream if keep(entry[2])) for stream in streams]
    if newest_first:
        streams.reverse()  # `merge` breaks ties by a stream's position.
    entries = _after(merge(*streams, key=_position, reverse=newest_first), window.cursor, -1)
    if until_ms is not None:
        entries = (entry for entry in entries if entry[0] <= until_ms)
    records = _distinct(map(itemgetter(2), entries))
    return reversed(list(records)) if newest_first and order is Order.OLDEST else records


def _copy_all_oldest(
    queue: QueueState, job_state: JobState, now: int, wall: int
) -> Iterable[Iterator[Stamped]]:
    """Like `copy_newest`, but each iterator yields its oldest job first."""

    def backwards(stream: Iterator[Stamped]) -> Iterator[Stamped]:
        yield from reversed(list(stream))  # This runs later, without the lock.

    return map(backwards, copy_newest(queue, job_state, now, wall, NO_LIMIT))


def _after(entries: Iterable[Stamped], cursor: Cursor | None, sign: int) -> Iterable[Stamped]:
    """The entries after the cursor. `sign` is 1 if their times rise, and -1 if they fall."""
    if cursor is None:
        return entries
    at_ms, job_id = cursor

    def later() -> Iterator[Stamped]:
        ties: list[Stamped] = []
        for entry in entries:
            if (entry[0] - at_ms) * sign > 0:
                yield from ties
                ties.clear()
                yield entry
            elif entry[2].id == job_id:
                ties.clear()
            elif entry[0] == at_ms:
                ties.append(entry)
        yield from ties

    return later()


def _distinct(records: Iterable[JobRecord]) -> Iterator[JobRecord]:
    """Leaves out duplicates. A job can appear twice if its state changed between two copies.

    The ids that were seen are spread over many dicts, because one dict of a million ids would hold
    the GIL for too long while it grows or is freed.
    """
    # Unlike a set, a dict of strings costs the garbage collector no time.
    seen: list[dict[str, None]] = [{} for _ in range(64)]
    for record in records:
        job_id = record.id
        part = seen[hash(job_id) & 63]
        if job_id not in part:
            part[job_id] = None
            yield record
    for part in seen:
        part.clear()


# -- dead letters ----------------------------------------------------------------------------------


def dead_letter_stats(state: State, queue_name: str) -> DeadLetterStats:
    return dead_letter_stats_of(_finished(state, Scope(queue_name, [JobState.FAILED]), NO_LIMIT))


def dead_letter_causes(state: State, scope: Scope, wanted: JobFilter) -> list[CauseCount]:
    records: Iterator[JobRecord] = chain.from_iterable(
        _finished(state, scope._replace(states=[each]), NO_LIMIT) for each in scope.states
    )
    if wanted != ALL_JOBS:
        records = matching(state, records, wanted)
    return count_causes(record for record in records if record.state in UNSUCCESSFUL)
