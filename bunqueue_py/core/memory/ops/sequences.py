"""Jobs join and leave their sequences; see `core/model/sequences.py` for the rules. The caller
holds the shard's lock."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from itertools import islice

from bunqueue_py.core.engine.health import Condition
from bunqueue_py.core.engine.sequence_health import (
    MAX_BLOCKED_HEADS,
    deadlocked_sequence,
    held_sequences,
)
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import LIMIT
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.sequences import Sequences
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import BLOCKED, PENDING, links_of
from bunqueue_py.core.model.sequences import (
    MAX_WALK,
    Hold,
    awaited_jobs,
    hold_of,
    holds_sequence,
    is_open,
    lasting_hold,
    sequence_of,
)


def join_sequence(queue: QueueState, record: JobRecord) -> None:
    """Makes a new or retried job the last member of its sequence. A dead letter that holds its
    sequence is a member already, and keeps its turn."""
    if queue.sequences is None:
        queue.sequences = Sequences()
    if record not in queue.sequences:
        queue.seq += 1
        record.ensure_own_extras().turn = queue.seq
        queue.sequences.append(record)


def rebuild_sequences(queue: QueueState, records: Iterable[JobRecord]) -> None:
    """Finds the members among a queue's records, before its pending jobs are placed."""
    turns = {r: r.extras.turn for r in records if r.extras is not None and r.extras.sequence}
    if turns:
        queue.seq = max(queue.seq, *turns.values())
        queue.sequences = Sequences()
        for record in sorted(filter(is_open, turns), key=turns.__getitem__):
            queue.sequences.append(record)


def leave_sequence(state: State, queue: QueueState, record: JobRecord, now: int) -> None:
    """Takes a job that has ended or is being deleted out of its sequence, and lets the next
    member start."""
    head = None if queue.sequences is None else queue.sequences.remove(record)
    if head is None:
        return
    if head.state != PENDING:
        tell_held_waiters(queue, head)
        return
    queue.take_from_behind(head)
    # The storage does not get this time, which would cost each job one more write.
    head.entered_ms = now
    # The job keeps the place that its add gave it. Otherwise each job of a sequence would wait for
    # the queue's whole backlog. Only a retry with a `spread` can have left it a delay.
    if head.run_at_ms > now:
        queue.place(head, now)
        queue.update_timer(now, state.wall())
        return
    queue.put_ready(head, head.key % LIMIT, now)
    if queue.waiters.line:
        queue.wake(1, now)


def hold_or_leave_sequence(state: State, queue: QueueState, record: JobRecord, now: int) -> None:
    """Called when a job of a sequence has failed permanently or was cancelled."""
    if holds_sequence(record):
        tell_held_waiters(queue, record)
    else:
        leave_sequence(state, queue, record, now)


def head_before(record: JobRecord) -> JobRecord | None:
    """Returns the head that the job is behind, if any."""
    sequences = record.queue.sequences
    return None if sequences is None else sequences.head_before(record)


def hold_before(record: JobRecord) -> Hold | None:
    """Returns the hold that keeps the job from ever starting by itself, if any."""
    head = head_before(record)
    return None if head is None else lasting_hold(head)


def tell_held_waiters(queue: QueueState, record: JobRecord) -> None:
    """Ends the waits for the jobs behind this one, if it is a head that holds them for good."""
    watched = queue.shard.watched
    if not watched or queue.sequences is None or head_before(record) is not None:
        return
    members = queue.sequences.members.get(sequence_of(record) or "")
    if members is None or record.id not in members or (hold := lasting_hold(record)) is None:
        return
    fewer, more = (watched, members) if len(watched) < len(members) else (members, watched)
    for job_id in [each for each in fewer if each in more and each != record.id]:
        for watcher in watched[job_id]:
            watcher.resolve(queue.shard, "held", hold)
        del watched[job_id]


def refuse_held_queue(queue: QueueState) -> None:
    """Raises `SequenceHeldError` if an idle queue still has jobs, since dead letters hold them."""
    for record in islice(queue.behind.values(), 1):
        head = head_before(record)
        assert head is not None
        raise hold_of(head).error()


def sequence_conditions(state: State, queue: QueueState, _: int) -> list[Condition]:
    """Returns what `health()` reports about the queue's sequences."""
    found = []
    if holding := queue.dead.holding:
        found.append(held_sequences(hold_of(next(iter(holding.values()))), len(holding)))
    blocked = (r for r in queue.blocked.values() if sequence_of(r) and not head_before(r))
    for head in islice(blocked, MAX_BLOCKED_HEADS):
        if head.id in awaited_jobs(head.id, partial(_waits_for, state)):
            found.append(deadlocked_sequence(queue.name, sequence_of(head) or "", head.id))
    return found


def _waits_for(state: State, job_id: str) -> list[str]:
    """The job may be in another shard, whose lock is not held."""
    record = state.index.get(job_id)
    if record is None:
        return []
    links = links_of(record)
    try:
        head = head_before(record)
        others = links.waited_for()[:MAX_WALK] if links and record.state == BLOCKED else []
    except (RuntimeError, StopIteration):  # Another thread has just changed the job.
        return []
    return others if head is None else [head.id, *others]
