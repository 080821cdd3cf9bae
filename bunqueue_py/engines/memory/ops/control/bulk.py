"""Bulk operations. Selects the ids of matching jobs, and then removes, cancels or retries the jobs
by id. A job that has left the selected states in between is skipped."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from heapq import merge
from itertools import chain, islice
from operator import itemgetter

from bunqueue_py.engines.memory.ops import workers
from bunqueue_py.engines.memory.ops.cleanup import request_cleanup
from bunqueue_py.engines.memory.ops.control import dead_letters, job_changes
from bunqueue_py.engines.memory.ops.finish import notify_if_empty, remove_job
from bunqueue_py.engines.memory.ops.locking import after_change, changing, check_usable
from bunqueue_py.engines.memory.ops.persistence.payloads import matching
from bunqueue_py.engines.memory.ops.queues import get_or_create_queue
from bunqueue_py.engines.memory.shard.copies import copy_newest
from bunqueue_py.engines.memory.shard.ready_queue import Stamped
from bunqueue_py.engines.memory.shard.records import JobRecord
from bunqueue_py.engines.memory.state import State
from bunqueue_py.engines.rules.lost_jobs import was_lost
from bunqueue_py.errors import DuplicateJobError, JobNotFoundError, JobStateError
from bunqueue_py.model.job_record import ACTIVE, COMPLETED, PENDING, has_begun
from bunqueue_py.model.search import JobFilter, is_selected
from bunqueue_py.types import JobState


def _copied_streams(
    state: State, queue_name: str, states: Sequence[JobState]
) -> list[Iterator[Stamped]]:
    """Returns iterators over the queue's records in those states, each with the newest first. Holds
    the lock only to copy the lists of records."""
    queue = state.queues.get(queue_name)
    if queue is None:
        return []
    streams = []
    for each in states:
        with queue.lock:
            check_usable(state, queue.shard)
            now = state.now()
            streams += copy_newest(queue, each, now, state.wall(), sys.maxsize)
    return streams


def _distinct(ids: Iterator[str]) -> list[str]:
    """Returns the ids in order, without duplicates. A job can appear twice if its state changed
    during the search.

    The ids that were seen are spread over many dicts, because one dict of a million ids would hold
    the GIL for too long while it grows or is freed.
    """
    # Unlike a set, a dict of strings costs the garbage collector no time.
    seen: list[dict[str, None]] = [{} for _ in range(64)]
    distinct = []
    for job_id in ids:
        part = seen[hash(job_id) % len(seen)]
        if job_id not in part:
            part[job_id] = None
            distinct.append(job_id)
    for part in seen:
        part.clear()
    return distinct


def matching_ids(
    state: State, queue_name: str, states: Sequence[JobState], wanted: JobFilter
) -> list[str]:
    entries = chain.from_iterable(_copied_streams(state, queue_name, states))
    return _distinct(record.id for _, _, record in entries if wanted.matches(record))


def select_ids(
    state: State,
    queue_name: str,
    states: Sequence[JobState],
    wanted: JobFilter,
    until_ms: int | None,
    limit: int,
) -> list[str]:
    streams = _copied_streams(state, queue_name, states)
    other_terms = wanted._replace(text=None)
    records = (
        record
        for entered_ms, _, record in merge(*streams, key=itemgetter(0, 1), reverse=True)
        if (until_ms is None or entered_ms <= until_ms) and is_selected(record, other_terms)
    )
    ids = (record.id for record in matching(state, records, JobFilter(text=wanted.text)))
    return _distinct(islice(ids, limit))


def leftover_ids(state: State, queue_name: str, custom_id: re.Pattern[str]) -> list[str]:
    """Returns the ids of jobs from earlier `Task.map` calls that should be removed before a worker
    starts. The pattern `custom_id` matches the custom ids of `map` jobs."""
    queue = state.queues.get(queue_name)
    if queue is None:
        return []
    with queue.lock:
        check_usable(state, queue.shard)
        by_custom_id = queue.custom_ids.copy()
    records = (by_custom_id[each] for each in filter(custom_id.fullmatch, by_custom_id))
    return [record.id for record in records if _is_leftover(record)]


def _is_leftover(record: JobRecord) -> bool:
    # A resumed `Task.map` replaces leftover jobs, and reuses the others. A job that crashed or was
    # retried is reused while it is unfinished, to keep its crash count or honour the retry. Once
    # completed, it is a leftover: any later run of the program may have produced its result, so the
    # result cannot be trusted.
    extras = record.extras
    if was_lost(extras) or (extras is not None and extras.last_retry_ms is not None):
        return record.state == COMPLETED
    return record.state == PENDING and not has_begun(record)


def remove_jobs(
    state: State, queue_name: str, job_ids: Sequence[str], states: Sequence[JobState]
) -> int:
    queue = get_or_create_queue(state, queue_name)
    removed = 0
    were_pending = False
    not_in_memory = []
    with queue.lock, changing(state, queue.shard):
        now = state.now()
        wall = state.wall()
        for job_id in job_ids:
            record = state.index.get(job_id)
            if record is None:
                not_in_memory.append(job_id)
            elif record.queue is queue and queue.state_of(record, now, wall) in states:
                were_pending |= record.state < ACTIVE
                remove_job(state, queue, record, now)
                removed += 1
            # This `continue` keeps the loop safe from Ctrl-C (see locking.md).
            continue
        if were_pending:
            notify_if_empty(state, queue, now)
    after_change(state, queue.shard)
    request_cleanup(state)
    if JobState.COMPLETED in states:
        # The file may keep more completed jobs than memory does.
        for job_id in not_in_memory:
            with suppress(JobNotFoundError, JobStateError):
                job_changes.remove(state, job_id, queue_name)
                removed += 1
    return removed


def cancel_jobs(
    state: State,
    queue_name: str | None,
    job_ids: Sequence[str],
    states: Sequence[JobState],
    why: str,
) -> int:
    cancelled = 0
    for job_id in job_ids:
        with suppress(JobNotFoundError, JobStateError):
            cancelled += workers.cancel(state, job_id, queue_name, why, states)
    return cancelled


def retry_jobs(state: State, job_ids: Sequence[str], *, reopens: bool) -> int:
    if reopens:
        return dead_letters.retry_selected(state, job_ids)
    retried = 0
    for job_id in job_ids:
        with suppress(JobNotFoundError, JobStateError, DuplicateJobError):
            dead_letters.retry_dead_letter(state, job_id, None)
            retried += 1
    return retried
