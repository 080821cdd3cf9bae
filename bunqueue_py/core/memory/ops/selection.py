"""Searches and overviews. They hold a lock only to copy lists of records."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from heapq import merge
from itertools import chain, islice, takewhile
from operator import attrgetter, itemgetter

from bunqueue_py.core.engine import health
from bunqueue_py.core.engine.explain import queue_obstacles
from bunqueue_py.core.engine.operations import DeadLetterStats, Found, Page, dead_letter_stats_of
from bunqueue_py.core.engine.runs import WorkerEntry
from bunqueue_py.core.job import Job
from bunqueue_py.core.memory.ops import query
from bunqueue_py.core.memory.ops.locking import DEFER, NO_WAIT, check_open, read, transact
from bunqueue_py.core.memory.ops.look_up import load_oldest, load_pages, tail_view
from bunqueue_py.core.memory.ops.marks import totals_of
from bunqueue_py.core.memory.ops.payloads import matching, page_with_payloads, with_payloads
from bunqueue_py.core.memory.ops.query import snapshots, with_load
from bunqueue_py.core.memory.ops.tail_search import TailOutline, searched_view
from bunqueue_py.core.memory.ops.workers import limits_view
from bunqueue_py.core.memory.shard import shard as pages
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import JobRecord, Stamped, merged
from bunqueue_py.core.memory.shard.shard import (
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
    LARGE,
    WALL_CLOCK,
    copy_finished,
    copy_newest,
    copy_soonest,
)
from bunqueue_py.core.memory.shard.tail import Numbered, TailView
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model import search
from bunqueue_py.core.model.checks import FINISHED
from bunqueue_py.core.model.codec import last_hour
from bunqueue_py.core.model.figures import QueueOverview, TaskOverview, queue_overview
from bunqueue_py.core.model.job_record import PENDING, UNSUCCESSFUL, links_of
from bunqueue_py.core.model.links import UNLINKED, status_of, walk_up
from bunqueue_py.core.model.search import (
    ALL_JOBS,
    NO_LIMIT,
    CauseCount,
    Cursor,
    JobFilter,
    Linked,
    Load,
    Order,
    Scope,
    Window,
    count_causes,
    flow_roots,
    linked_among,
    take,
)
from bunqueue_py.core.util.cpython import call_with_collector_paused
from bunqueue_py.types import JobState

# -- all jobs --------------------------------------------------------------------------------------
# Reads all jobs of a queue in pages while they change, and needs memory for one page only.


PAGE = 500
_SECTIONS = {
    JobState.COMPLETED: {DONE},
    JobState.FAILED: {DEAD},
    JobState.CANCELLED: {pages.CANCELLED},
    JobState.WAITING_CHILDREN: {BLOCKED},
    JobState.ACTIVE: {ACTIVE},
    JobState.DELAYED: {DELAYED, WALL_CLOCK},
    # A delayed job that is due counts as waiting or prioritized. These two states still need not
    # search `DELAYED` and `WALL_CLOCK`, since `_first_position` first moves all due jobs out of
    # them.
    JobState.WAITING: {pages.BEHIND, LANE, HEAP, GROUP_LANES, GROUP_HEAPS},
    JobState.PRIORITIZED: {HEAP, GROUP_HEAPS},
}


def read_page(state: State, scope: Scope, cursor: Cursor | None) -> Page:
    """`select` for `Order.ANY`."""
    queue = state.queues.get(scope.queue or "")
    if queue is None:
        return Page()
    sections = {section for each in scope.states for section in _SECTIONS[each]}
    at = _first_position(state, queue) if cursor is None else pages.Cursor(*cursor)
    while at.section not in sections:
        if at.section == END:
            return Page()
        at = at._replace(section=at.section + 1)

    def look(now: int) -> tuple[list[Job], pages.Cursor] | None:
        if (lane := pages.lane_at(queue, at)) is not None and lane.in_file:
            return None
        wall = state.wall()
        records, after = pages.next_page(queue, at, PAGE)
        with_states = ((record, queue.state_of(record, now, wall)) for record in records)
        jobs = [state.snapshot(r, each).detach() for r, each in with_states if each in scope.states]
        return jobs, after

    # The search rotates a lane for a moment, which must be repaired if it is interrupted.
    page = transact(state, queue.shard, look, DEFER)
    jobs, after = page or _section_with_tail(state, queue, scope, at)
    return Page(with_payloads(state, jobs), cursor=tuple(after))


def _section_with_tail(
    state: State, queue: QueueState, scope: Scope, at: pages.Cursor
) -> tuple[list[Job], pages.Cursor]:
    """Returns the next page of a lane that is partly in the file, and the cursor after it."""

    def look(_: int) -> tuple[list[Numbered], TailView | None]:
        lane = pages.lane_at(queue, at)
        if lane is None:
            return [], None
        view = tail_view(state, queue) if lane.in_file else None
        return [(record.key, record) for record in lane.after(at.key, PAGE)], view

    loaded, view = transact(state, queue.shard, look, DEFER)
    # More jobs may follow in memory, so the page must not go beyond the last one that it has.
    last_seq = min(loaded[-1][0], at.seq) if loaded else at.seq
    in_order = merge(loaded, () if view is None else view.jobs(after=at.key), key=itemgetter(0))
    page = list(islice(takewhile(lambda job: job[0] <= last_seq, in_order), PAGE))
    if not page:
        return [], pages.after_lane(at)
    jobs = snapshots(state, (record for _, record in page), Load.DATA)
    return [job for job in jobs if job._state in scope.states], at._replace(key=page[-1][0])


def _first_position(state: State, queue: QueueState) -> pages.Cursor:
    """Makes all due jobs ready, a batch at a time, and returns where a listing begins."""

    def promote_batch(now: int) -> pages.Cursor | None:
        if moved := queue.promote_due(now, state.wall(), state.wall_lead_ms):
            queue.wake(moved, now)
            return None
        return pages.first_page(queue)

    while (position := transact(state, queue.shard, promote_batch, NO_WAIT)) is None:
        pass
    return position


# -- search ----------------------------------------------------------------------------------------
# Reads for the command line, the dashboard and maps: an overview of all queues, recent flows, and
# leftover jobs.


def overview(state: State) -> list[QueueOverview]:
    check_open(state)
    workers: dict[str, list[WorkerEntry]] = defaultdict(list)
    for entry in state.workers.entries():
        workers[entry.queue].append(entry)
    queues = state.queues.copy()
    return [_overview_of(state, queues[name], workers[name]) for name in sorted(queues)]


def _ready_since(queue: QueueState, now: int, wall: int) -> list[int]:
    """Returns timestamps whose minimum is the time since which the queue's oldest ready job has
    waited. There is one for each collection of ready or due jobs, on the engine's clock."""
    streams = queue.ready_streams(True) + queue.ready_streams(False)
    times_ms = [next(stream).entered_ms for stream in streams]
    for index, shift in ((queue.delayed, 0), (queue.by_wall_clock, now - wall)):
        due = index.next_ms() if index.members else None
        if due is not None and due + shift <= now:
            times_ms.append(due + shift)
    return times_ms


def _overview_of(state: State, queue: QueueState, workers: list[WorkerEntry]) -> QueueOverview:
    loads = query.living(state, workers)
    load_oldest(state, queue)

    def look(now: int) -> Callable[[], QueueOverview]:
        wall = state.wall()
        facts = query.queue_facts(state, queue, loads)
        hours = {} if queue.counters is None else queue.counters.recent_hours(totals_of(queue), now)
        times_ms = _ready_since(queue, now, wall)
        paused_groups = [] if queue.groups is None else list(queue.groups.paused)
        limits = None if queue.limits is None else limits_view(queue, now).status()
        counts = queue.counts(now, wall)
        paused_ms = queue.paused_ms
        # The rest is computed after the lock is released.
        return lambda: queue_overview(
            queue.name,
            counts,
            now - min(times_ms) if times_ms else None,
            facts.paused,
            paused_ms,
            sum(entry.status.concurrency for entry in workers),
            last_hour(hours, now),
            obstacles=queue_obstacles(facts, query.held_groups(state, queue)),
            paused_groups=paused_groups,
            limits=limits,
            overdue=sum(load.overdue for load in loads),
        )

    return read(state, queue.shard, look)()


def chosen_queues(state: State, name: str | None) -> list[QueueState]:
    """The queue of that name if it exists; all queues for `None`."""
    if name is None:
        return list(state.queues.copy().values())
    queue = state.queues.get(name)
    return [] if queue is None else [queue]


def recent_flows(state: State, limit: int, look_at: int) -> Found:
    check_open(state)
    total = state.count_jobs()
    records, looked_at = _newest_jobs(state, look_at)
    roots = flow_roots(records)
    jobs = snapshots(state, roots[:limit], Load.SHORT_DATA)
    return jobs, len(roots), looked_at, max(total, looked_at)


def _newest_jobs(state: State, count: int) -> tuple[list[JobRecord], int]:
    """Looks at the newest `count` jobs. Returns those that are not in a tail, where no job is part
    of a flow, and the number of all."""
    if any(shard.last_tail_seq for shard in state.shards.shards):
        # Jobs from a tail enter the index when they are loaded, so only their ids give their age.
        outlines = [
            read(state, tail.queue.shard, partial(_outline_of, state, tail.queue))
            for tail in state.tails.copy().values()
        ]
        loaded = state.index.copy()
        in_tails = (each.newest_ids(count) for each in outlines if each)
        # Each list is nearly in order, so sorting them takes linear time.
        newest = sorted(dict.fromkeys(chain(loaded, *in_tails)))[-count:]
        return [loaded[job_id] for job_id in newest if job_id in loaded], len(newest)
    while True:
        with suppress(RuntimeError):  # Another thread has added or deleted a job.
            records = list(islice(reversed(state.index.values()), count))
            return records, len(records)


def _outline_of(state: State, queue: QueueState, _: int) -> TailOutline | None:
    return None if queue.tail is None else TailOutline(state, queue.tail)


def dependents_above(state: State, job_id: str) -> dict[str, list[str]]:
    def is_linked(dependent_id: str, other: str) -> bool:
        record = state.index.get(dependent_id)
        links = None if record is None else links_of(record)
        return links is not None and status_of(links.edges.get(other, UNLINKED)) != UNLINKED

    waiting_for = state.dependencies.waiting_for
    return walk_up(job_id, lambda other: (i for i in waiting_for(other) if is_linked(i, other)))


# -- selection -------------------------------------------------------------------------------------
# `select` and the other reads of many jobs. A search holds the lock only to copy lists of records,
# because running Python code for each of a million jobs would make adds wait.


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
    while some := list(islice(records, search.BATCH)):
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


# -- task overview ---------------------------------------------------------------------------------
# Counts the jobs by name. The lock is held only to copy a bounded number of references to the
# records of one state.


def task_overview(state: State, queue_name: str | None) -> list[TaskOverview]:
    check_open(state)
    rows = []
    for queue in sorted(chosen_queues(state, queue_name), key=attrgetter("name")):
        tally = health.TaskTally(queue.name)
        for job_state in health.COLUMNS:
            _count_state(state, queue, job_state, tally)
        rows += tally.rows(state.now())
    return rows


def _count_state(
    state: State, queue: QueueState, job_state: JobState, tally: health.TaskTally
) -> None:
    records: list[JobRecord] = []

    def copy(now: int) -> tuple[int, int, TailOutline | None]:
        wall = state.wall()
        for source in _sources(queue, job_state, now, wall):
            records.extend(islice(source, health.MAX_JOBS))
        in_tail = _outline_of(state, queue, now) if job_state is JobState.WAITING else None
        return now - wall, queue.count_listed(job_state, now, wall), in_tail

    wall_shift_ms, left, in_tail = read(state, queue.shard, copy)
    is_ready = job_state in (JobState.WAITING, JobState.PRIORITIZED)
    for record in records:
        left -= 1
        entered_ms = _job_ready_since(record, wall_shift_ms) if is_ready else record.entered_ms
        tally.add_record(job_state, record, entered_ms)
    if in_tail is not None:
        for name, since_ms, jobs in in_tail.count_names(max(1, health.MAX_JOBS - len(records))):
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
