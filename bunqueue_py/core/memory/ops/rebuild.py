"""Rebuilds the indexes of a shard from its records: after an interrupted call, and at a restart."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable
from itertools import chain
from operator import attrgetter

from bunqueue_py.core.memory.ops.finish import (
    delete_record,
    keep_unsuccessful,
    mark_edges,
    note_effect,
    notify_watchers,
)
from bunqueue_py.core.memory.ops.sequences import hold_before, rebuild_sequences
from bunqueue_py.core.memory.persistence.marks import (
    mark,
    mark_deleted,
    mark_group,
    mark_held_key,
    mark_logs,
    mark_queue,
    mark_rewritten,
    rebuild_schedules,
)
from bunqueue_py.core.memory.registries.dependencies import REVIEW_ALL, Effect
from bunqueue_py.core.memory.shard.deadlines import (
    LEASE,
    RETENTION,
    TIMEOUT,
    TTL,
    Deadlines,
    watch_for_stall,
)
from bunqueue_py.core.memory.shard.finished import retained_from_ms
from bunqueue_py.core.memory.shard.queue_state import QueueState, finished_size, unfinished_size
from bunqueue_py.core.memory.shard.ready_queue import LIMIT, seq_of, unqueued_key
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.shard import OldestCompleted, Shard
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import (
    ACTIVE,
    BLOCKED,
    COMPLETED,
    ENDED,
    PENDING,
    REMOVED,
    UNSUCCESSFUL,
    links_of,
)
from bunqueue_py.core.model.links import Links
from bunqueue_py.core.model.options import Keep
from bunqueue_py.core.model.sequences import is_open
from bunqueue_py.core.util.logs import get_logger

_log = get_logger("bunqueue_py.recover")

_REBUILT = "an exception interrupted a call; shard %d was rebuilt from its records"
STRAY_SHARE = 8
"""A restored queue keeps the FIFO list that was built while its jobs were read only if that list
has at least this many jobs for each job that did not fit into it (`RestoredQueue.strays`). Ready
jobs that did not fit go to the slower heap."""
_SEQ_MASK = LIMIT - 1
_key = attrgetter("key")
_entered = attrgetter("entered_ms")


def rebuild(state: State, shard: Shard) -> None:
    """Repairs the shard after an exception, such as Ctrl-C, has interrupted a change. Rebuilds all
    indexes and counters from the job records, whose `state` is always right. Wakes all waiters, so
    that no wake-up is lost, and marks all rows as changed, so that the storage saves them again."""
    # Log after the lock is released, because a logging handler is application code.
    shard.after.append(lambda: _log.debug(_REBUILT, shard.index))
    for queue in shard.queues.values():
        if queue.tail is not None:
            queue.tail.repair(state.index)
        if queue.tail is None or queue.tail.is_used_up:
            queue.end_tail(state.tails)
    rebuild_indexes(state, shard)
    state.schedules.rebuild()
    for queue in shard.queues.values():
        rebuild_schedules(state, queue)
    if state.dependencies.dependents:
        note_effect(state, shard, Effect(REVIEW_ALL, "", ""))
    if shard.dirty is not None:
        # `fresh` lists jobs that were never saved, so deleting such a job deletes no row. An
        # interrupted call may have left a scheduler's job in `fresh` although the job is on disk.
        # Empty `fresh`, or that job's row could outlive the job.
        shard.dirty.fresh.clear()
        mark_logs(state, shard)
        for queue in shard.queues.values():
            mark_queue(queue)
            for group in () if queue.groups is None else queue.groups.by_name.values():
                # Assume that the group has a row in the file, so that an obsolete row is deleted.
                # The interrupted operation may have saved a row without setting `stored`.
                group.stored = True
                mark_group(queue, group)
            for record in queue.records():
                mark_rewritten(state, queue, record)
                links = links_of(record)
                if links is not None:
                    mark_edges(queue, record, links)
            for record in queue.unique_keys.deleted_holders():
                mark_held_key(queue, record)


class RestoredQueue:
    """The records of one queue, as read from a storage.

    - `line`: ready jobs that were read in the order in which they will run. This deque becomes the
      queue's fast lane (its FIFO list of ready jobs), so their `key` needs no change.
    - `run_at_ms`, `entered_ms`: when the last job in `line` was due, and when it became ready.
    - `others`: the jobs that are not in `line`, and the jobs in `line` that need more indexing (as
      for a custom id), in the order of the storage.
    - `seq`: the highest admission number (a job's sequence number in its queue) of a pending job.
    - `mixed`: whether the admission numbers were out of order.
    - `strays`: the number of pending jobs without a priority that could not be put into `line`.
    """

    __slots__ = ("entered_ms", "line", "mixed", "others", "queue", "run_at_ms", "seq", "strays")

    def __init__(self, queue: QueueState) -> None:
        self.queue = queue
        self.line: deque[JobRecord] = deque()
        self.others: list[JobRecord] = []
        self.seq = self.run_at_ms = self.entered_ms = self.strays = 0
        self.mixed = False

    def move_line_to_others(self) -> None:
        """Moves the records of `line` to `others`, where `rebuild_indexes` places them one by
        one."""
        self.others = [record for record in self.others if record.key >= LIMIT]
        for record in self.line:
            record.key = unqueued_key(record.key)
        self.others += self.line
        self.others.sort(key=_key)
        self.line = deque()


def rebuild_indexes(
    state: State, shard: Shard, restored: dict[str, RestoredQueue] | None = None
) -> None:
    """Builds the indexes and counters of the shard from its job records. When a storage is being
    loaded, `restored` has the records by queue name, and pending jobs keep the sequence numbers
    that were stored with them."""
    records: dict[str, list[JobRecord]] = {name: [] for name in shard.queues}
    if restored is None:
        for record in list(state.index.values()):
            if record.queue.shard is shard:
                records[record.queue.name].append(record)
    shard.deadlines = Deadlines()
    shard.finished = shard.finished_bytes = shard.backlog_bytes = shard.dead_bytes = 0
    now = state.now()
    for name, queue in shard.queues.items():
        part = None if restored is None else restored.get(name) or RestoredQueue(queue)
        added = queue.admitted + queue.admitted_shift
        _rebuild_queue(state, queue, records[name] if part is None else part.others, now, part)
        queue.admitted_shift = added - queue.admitted
    shard.oldest_completed = OldestCompleted()
    for queue in shard.queues.values():
        shard.oldest_completed.push(queue)
    due = shard.deadlines.next_ms()
    if due is not None:
        state.alarm.set(max(due, now))
    # The interrupted operation may have been about to wake the scheduler thread.
    state.alarm.ring()
    _notify_past_watchers(state, shard)


def _rebuild_queue(
    state: State,
    queue: QueueState,
    records: list[JobRecord],
    now: int,
    restored: RestoredQueue | None,
) -> None:
    queue.clear()
    if restored is None:
        records = _without_deleted(state, queue, records)
        for record in records:
            _repair_record(record, now)
    pending = [record for record in records if record.state == PENDING]
    others = [record for record in records if record.state != PENDING]
    queue.departed = 0
    rebuild_sequences(queue, records)
    _index_pending(queue, pending, others, now, restored)
    # Listings and `KeepJobs(count=...)` need finished jobs in the order in which they finished.
    others.sort(key=_entered)
    for record in others:
        _index_by_state(state, queue, record)
    for record in [r for r in others if r.state in ENDED]:
        _rebuild_retention(state, queue, record)
    if queue.groups is not None:
        queue.groups.update_all(now)
    for record in (*queue.dead.excess(), *queue.cancelled.excess()):
        delete_record(state, queue, record, remember=True)
    # Rebuild the deduplication keys last. That step returns the jobs that must be deleted because a
    # newer job with the same key replaces them. `delete_record` needs those jobs to be indexed.
    for record in queue.unique_keys.rebuild(records, now):
        delete_record(state, queue, record, remember=False)
        notify_watchers(queue, record.id, "removed", None)
    if queue.unique_keys.replaced:
        queue.watch_handlers()
    queue.waiters.wake(len(queue.waiters))
    queue.wake_if_idle()


def _without_deleted(state: State, queue: QueueState, records: list[JobRecord]) -> list[JobRecord]:
    """Finishes the deletions that were interrupted, and returns the other records."""
    for record in [r for r in records if r.state == REMOVED]:
        mark_deleted(queue, record, sizes_known=False)
        state.index.pop(record.id, None)
    return [r for r in records if r.state != REMOVED]


def _repair_record(record: JobRecord, now: int) -> None:
    """Makes the other fields of a record agree with its state."""
    if record.state == PENDING and record.started_ms is None:
        links = links_of(record)
        if links is not None and links.unmet:
            # The job has unmet dependencies, but its push or retry was interrupted before blocking
            # it.
            record.block(now, new=record.ensure_own_extras().timeline is None)
    if record.state == BLOCKED:
        _recount_links(record, now)
    if record.state != ACTIVE:
        record.delivery = None
    if record.extras is not None and record.extras.steps is not None:
        record.extras.steps.recount()


def _index_pending(
    queue: QueueState,
    pending: list[JobRecord],
    others: list[JobRecord],
    now: int,
    restored: RestoredQueue | None,
) -> None:
    """Indexes the pending jobs, and counts all jobs of the queue and their bytes."""
    line: Collection[JobRecord] = ()
    unplaced = pending
    if restored is not None and restored.line:
        line = queue.ready.lane.records = restored.line
        unplaced = [record for record in pending if record.key >= LIMIT]
    queue.admitted = len(line) + len(unplaced) + len(others)
    queue.shard.backlog_bytes += _unfinished_bytes(chain(line, unplaced, others))
    if queue.tail is not None:
        queue.admitted += queue.tail.totals.jobs
        queue.shard.backlog_bytes += queue.tail.totals.size
    _place_pending(queue, unplaced, now, numbered=restored is not None, lane=not line)
    for record in pending:
        if record.options.ttl_ms is not None:
            _rebuild_ttl(queue, record)
        if record.custom_id is not None:
            _rebuild_custom_id(queue, record)


def _index_by_state(state: State, queue: QueueState, record: JobRecord) -> None:
    """Indexes a job that is not pending."""
    if record.state == BLOCKED:
        _rebuild_blocked(state, queue, record)
    elif record.state == ACTIVE:
        _rebuild_active(queue, record)
    elif record.state == COMPLETED:
        queue.completed.add(record)
        queue.shard.finished += 1
        queue.shard.finished_bytes += finished_size(record)
    elif record.state in UNSUCCESSFUL:
        keep_unsuccessful(state, queue, record)
    if record.custom_id is not None:
        _rebuild_custom_id(queue, record)


def _rebuild_active(queue: QueueState, record: JobRecord) -> None:
    queue.active[record.id] = record
    if record.extras is not None and record.extras.group is not None:
        queue.ensure_groups().of(record).active += 1
    delivery = record.delivery
    deadlines = queue.shard.deadlines
    assert delivery is not None
    delivery.deadline_ms = delivery.expires_ms
    if delivery.expires_ms is not None:
        deadlines.push(delivery.expires_ms, LEASE, delivery)
    else:
        watch_for_stall(deadlines, delivery, queue.stalls)
    if delivery.timeout_ms is not None:
        deadlines.push(delivery.timeout_ms, TIMEOUT, delivery)


def _rebuild_retention(state: State, queue: QueueState, record: JobRecord) -> None:
    """Applies `remove_on_complete` or `remove_on_fail` to a finished job."""
    options = record.options
    keep = options.remove_on_complete if record.state == COMPLETED else options.remove_on_fail
    if keep is True:
        delete_record(state, queue, record, remember=True)
    elif isinstance(keep, Keep):
        if keep.age_ms is not None:
            queue.shard.deadlines.push(retained_from_ms(record) + keep.age_ms, RETENTION, record)
        if keep.count is not None:
            queue.counted[record.state][record.id] = record


def _rebuild_ttl(queue: QueueState, record: JobRecord) -> None:
    if record.options.ttl_ms is not None and record.started_ms is None:
        queue.shard.deadlines.push(ttl_due(record), TTL, record)


def _unfinished_bytes(records: Iterable[JobRecord]) -> int:
    return sum(unfinished_size(record) for record in records if record.state <= ACTIVE)


def _place_pending(
    queue: QueueState, records: list[JobRecord], now: int, *, numbered: bool, lane: bool
) -> None:
    """Puts pending jobs into the queue's indexes. Delayed jobs are inserted in the order in which
    they were added, and ready jobs in the order in which they became ready, as listings show them.

    - `numbered`: the records come from a storage, and keep their sequence numbers.
    - `lane`: whether jobs may be appended to the queue's FIFO list of ready jobs. False if the
      caller has already filled that list.
    """
    records = sorted(records, key=_key if numbered else _admission)
    last_seq = queue.seq
    if numbered:
        renumbered = _from_first_duplicate_seq(records)
    else:
        renumbered = records if queue.tail is None else _keep_numbers(records)
    for record in renumbered:
        queue.seq += 1
        record.key = unqueued_key(queue.seq)
    if queue.sequences is not None:
        records = _without_those_behind(queue, records)
    by_wall_clock: list[JobRecord] = []
    delayed: list[JobRecord] = []
    grouped: list[JobRecord] = []
    ungrouped: list[JobRecord] = []
    for record in records:
        extras = record.extras
        has_group = extras is not None and extras.group is not None
        if extras is not None and extras.by_wall_clock:
            by_wall_clock.append(record)
        elif record.run_at_ms > now:
            delayed.append(record)
        else:
            if record.entered_ms < record.run_at_ms:
                # A delayed job that is due has been ready since its `run_at`.
                record.entered_ms = record.run_at_ms
            (grouped if has_group else ungrouped).append(record)
            continue
        if has_group:
            queue.ensure_groups().count_in(record)
    queue.by_wall_clock.fill(by_wall_clock)
    queue.delayed.fill(delayed)
    if queue.tail is None:
        _place_ungrouped(queue, ungrouped, lane=lane)
    else:
        _place_beside_tail(queue, ungrouped, last_seq)
    if grouped:
        # Each group keeps ready jobs in a FIFO list (lane) and a heap. Fill the lanes only while a
        # file is being opened. At other times a paged listing may be under way, and would miss a
        # job that moved from the heap to the lane.
        _place_grouped(queue, grouped, now, lanes=numbered)
    for record in renumbered if numbered else ():
        mark(queue, record)


def _keep_numbers(records: list[JobRecord]) -> list[JobRecord]:
    """Lets the records keep their admission numbers, which order them among the jobs of the tail.
    Returns the records that have no number."""
    for record in records:
        record.key = unqueued_key(seq_of(record))
    return [record for record in records if record.key < 0]


def _from_first_duplicate_seq(records: list[JobRecord]) -> list[JobRecord]:
    """Returns the tail of the sorted `records`, from the first record that has the same sequence
    number as its predecessor. The whole tail needs new numbers, or the order of the jobs on disk
    would differ from their order in memory."""
    # Treat the number 0 as a duplicate too. Owners before 0.17 could store it, and a lane would
    # never hand out that job.
    previous = unqueued_key(0)
    for place, record in enumerate(records):
        if record.key == previous:
            return records[place:]
        previous = record.key
    return []


def _without_those_behind(queue: QueueState, records: list[JobRecord]) -> list[JobRecord]:
    """Places the jobs that are behind the heads of their sequences, and returns the others."""
    for record in sorted(records, key=_entered):
        queue.put_behind(record, record.key & _SEQ_MASK)
    return [record for record in records if record.id not in queue.behind]


def _place_ungrouped(queue: QueueState, records: list[JobRecord], *, lane: bool) -> None:
    """Puts ready jobs that have no group into `queue.ready`. `records` is in the order in which the
    jobs were added. If `lane` is true, jobs that also became ready in this order, and have neither
    a priority nor `lifo`, go to the FIFO list. All other jobs go to the heap."""
    due_ms = 0
    ready_ms = 0
    out_of_order: list[JobRecord] = []
    for record in records:
        is_early = record.run_at_ms < due_ms or record.entered_ms < ready_ms
        if is_early or not lane or record.priority or record.options.lifo:
            out_of_order.append(record)
        else:
            due_ms = record.run_at_ms
            ready_ms = record.entered_ms
            queue.ready.append(record, record.key & _SEQ_MASK)
    for record in sorted(out_of_order, key=_entered):
        queue.ready.push(record, record.key & _SEQ_MASK)


def _place_beside_tail(queue: QueueState, records: list[JobRecord], last_seq: int) -> None:
    """Like `_place_ungrouped`, for a queue with a tail. The FIFO list merges its jobs with those of
    the tail by their admission numbers alone. So it gets only the jobs whose number still says
    when they became ready. The numbers above `last_seq` are new."""
    others: list[JobRecord] = []
    for record in records:
        seq = record.key & _SEQ_MASK
        if seq <= last_seq and has_never_moved(record):
            queue.ready.append(record, seq)
        else:
            others.append(record)
    for record in sorted(others, key=_entered):
        queue.ready.push(record, record.key & _SEQ_MASK)


def has_never_moved(record: JobRecord) -> bool:
    """Whether the pending job has been ready since it was added, in the order of its arrival."""
    is_fifo = not (record.priority or record.options.lifo)
    return is_fifo and record.created_ms == record.run_at_ms == record.entered_ms


def _place_grouped(queue: QueueState, records: list[JobRecord], now: int, *, lanes: bool) -> None:
    """Puts ready jobs into their groups. With `lanes`, jobs that became ready in the order in which
    they were added may go to their group's FIFO list; all other jobs go to its heap. The
    round-robin among the groups begins with the group whose job has been ready the longest.

    For the FIFO list that has the queue's tail, the rule of `_place_beside_tail` applies too.
    """
    groups = queue.ensure_groups()
    tail_lane = None if queue.tail is None else queue.tail.lane
    due_ms = 0
    last_seq = 0
    for record in sorted(records, key=_entered):
        seq = record.key & _SEQ_MASK
        fits = lanes and (has_never_moved(record) or groups.of(record).ready.lane is not tail_lane)
        if fits and seq > last_seq and record.run_at_ms >= due_ms:
            due_ms = record.run_at_ms
            last_seq = seq
            groups.add_new(record, seq, now)
        else:
            groups.push(record, seq, now)


def _recount_links(record: JobRecord, now: int) -> None:
    """Unblocks the job if it has no unmet dependency left. An operation may have been interrupted
    after the job's last dependency ended, and before the job became ready."""
    links = links_of(record)
    if links is not None:
        links.recount()
        if not links.unmet:
            record.unblock(now)


def _rebuild_blocked(state: State, queue: QueueState, record: JobRecord) -> None:
    """Indexes a job that waits for its dependencies, and keeps its sequence number if it has one.
    `review_all` checks later whether the dependencies have finished."""
    seq = seq_of(record)
    if seq is None:
        queue.block(record)
    else:
        record.key = unqueued_key(seq)
        queue.blocked[record.id] = record
    _rebuild_ttl(queue, record)
    links = record.ensure_own_extras().links
    if links is None:
        # Only a file edited by hand has a blocked job without links. `review_all` unblocks it.
        links = record.ensure_own_extras().links = Links()
    links.recount()
    state.dependencies.register(record.id, links.edges)


def _rebuild_custom_id(queue: QueueState, record: JobRecord) -> None:
    assert record.custom_id is not None
    holder = queue.custom_ids.get(record.custom_id)
    if holder is None or not is_open(holder):
        queue.custom_ids[record.custom_id] = record


def _admission(record: JobRecord) -> int:
    seq = seq_of(record)
    return 0 if seq is None else seq


def is_expired(record: JobRecord, now: int) -> bool:
    """Whether the job has a ttl that ran out before its first start."""
    if record.options.ttl_ms is None or record.started_ms is not None:
        return False
    return now >= ttl_due(record)


def ttl_due(record: JobRecord) -> int:
    """Returns when the job's ttl runs out. The ttl counts from the job's creation, or from its last
    retry if the job had finished and was then retried."""
    assert record.options.ttl_ms is not None
    since = record.created_ms
    if record.extras is not None and record.extras.last_retry_ms is not None:
        since = record.extras.last_retry_ms
    return since + record.options.ttl_ms


def _notify_past_watchers(state: State, shard: Shard) -> None:
    """Passes the outcomes of finished or deleted jobs to the callers that still wait for them,
    because the interrupted operation did not notify those callers."""
    for job_id in list(shard.watched):
        record = state.index.get(job_id)
        if record is None or record.state > ACTIVE:
            kind, value = _outcome(state, job_id, record)
        elif (hold := hold_before(record)) is not None:
            kind, value = "held", hold
        else:
            continue
        for watcher in shard.watched[job_id]:
            watcher.resolve(shard, kind, value)
        del shard.watched[job_id]


def _outcome(state: State, job_id: str, record: JobRecord | None) -> tuple[str, object]:
    """The arguments of `Watcher.resolve` for a job that has finished or was deleted."""
    if record is not None and record.state in UNSUCCESSFUL:
        assert record.extras is not None
        return "failed", record.extras.failure
    if record is None or record.state != COMPLETED:
        tombstone = state.tombstones.get(job_id)
        if tombstone is None:
            return "removed", None
        if tombstone.failure is not None:
            return "failed", tombstone.failure
    return "completed", state.results.get(job_id)
