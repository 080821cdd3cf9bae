"""Restores the tails of long queues when a file is opened, without reading their jobs."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain

from bunqueue_py.core.memory.ops.rebuild import RestoredQueue, has_never_moved
from bunqueue_py.core.memory.shard.ready_queue import seq_of
from bunqueue_py.core.memory.shard.tail import Tail, Timing, Totals
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import PENDING, links_of
from bunqueue_py.core.model.rows import JobRow
from bunqueue_py.core.storage import StoredTail, StoredTails
from bunqueue_py.errors import StorageError


def named_jobs(
    state: State, stored: StoredTails | None, named_ids: Iterable[str]
) -> Iterator[JobRow | StorageError]:
    """Takes the jobs that something refers to out of the tails, and yields them. These are
    `named_ids` and the dependencies of the jobs in memory, so iterate after restoring those.

    A job's row keeps its mark until the job changes, although the job may have been loaded and
    been named by other rows long before.
    """
    if stored is None or not stored.by_queue:
        return
    edges = (links.edges for links in map(links_of, state.index.values()) if links is not None)
    job_ids = dict.fromkeys(chain(named_ids, chain.from_iterable(edges)))
    yield from stored.take([job_id for job_id in job_ids if job_id not in state.index])


def restore_tail(
    state: State, part: RestoredQueue, stored: StoredTail, lead_ms: int, now: int
) -> None:
    """Gives a queue its tail, before the queue's other jobs are indexed. `lead_ms` is how far the
    stored times are ahead of the timeline."""
    queue = part.queue
    queue.seq = max(queue.seq, stored.last_seq)
    queue.tail_group = stored.group
    if stored.count <= 0:
        return
    part.move_line_to_others()
    tail = Tail(queue, stored.first_seq - 1, Totals(stored.count, stored.size, stored.last_seq))
    tail.taken = stored.taken
    # If the clock was set back between two adds, the later job must not seem to be the older one.
    head_times = (
        record.entered_ms
        for record in part.others
        if record.state == PENDING
        and has_never_moved(record)
        and (seq_of(record) or 0) < stored.first_seq
    )
    tail.timings = [Timing(0, lead_ms, max(head_times, default=0), now)]
    queue.begin_tail(state.tails, tail)
