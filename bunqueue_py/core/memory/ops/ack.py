"""Acks jobs: records them as completed after their handlers have returned."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from bunqueue_py.core.engine.latency import is_sampled
from bunqueue_py.core.engine.operation_values import APPLIED, AckItems
from bunqueue_py.core.memory.ops.finish import complete
from bunqueue_py.core.memory.ops.job_locks import NO_JOB, check_token, outcome_or_lock_error
from bunqueue_py.core.memory.ops.locking import (
    DEFER,
    ENDS_RUN,
    Ending,
    check_open,
    require_commit,
    transact,
    transact_all,
)
from bunqueue_py.core.memory.ops.repeating_jobs import complete_and_repeat
from bunqueue_py.core.memory.ops.trimming import trim_completed
from bunqueue_py.core.memory.persistence.look_up import load_job, load_jobs
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.errors import StorageError
from bunqueue_py.types import Outcome


def ack(state: State, job_id: str, token: str | None, data: bytes | None) -> Outcome:
    """Completes the job. For a durable job, waits until the completion is on disk."""
    record = state.index.get(job_id) or load_job(state, job_id)
    if record is None:
        check_open(state)
        return NO_JOB
    timings = state.timings
    began_ns = 0
    if timings is not None and is_sampled(record.queue.completed_total):
        began_ns = timings.now_ns()
    outcome = transact(
        state, record.queue.shard, partial(_ack_run, state, record, token, data), ENDS_RUN
    )
    if outcome is not APPLIED:
        return outcome_or_lock_error(record, outcome)
    if timings is not None and began_ns:
        timings.ack.end(began_ns)
    return APPLIED


def ack_batch(
    state: State, items: AckItems, ending: Ending = ENDS_RUN
) -> tuple[list[Outcome], StorageError | None]:
    """Completes the jobs in one transaction. Returns the outcome for each job, and the storage's
    error if there was one."""
    timings = state.timings
    check_open(state)
    began_ns = 0 if timings is None else timings.now_ns()
    load_jobs(state, (item[0] for item in items))
    records = [state.index.get(item[0]) for item in items]
    shards = {record.queue.shard for record in records if record is not None}
    if not shards:
        return [NO_JOB] * len(items), None
    outcomes: list[Outcome] = []

    def ack_all(now: int) -> None:
        for record, (_, token, data) in zip(records, items, strict=True):
            outcomes.append(NO_JOB if record is None else _ack_run(state, record, token, data, now))
        if len(items) > 1:
            next(iter(shards)).follow_up = partial(trim_completed, state)

    try:
        transact_all(state, shards, ack_all, ending)
    except StorageError as error:
        return outcomes, error
    if began_ns and timings is not None:
        timings.ack.end(began_ns)
    return outcomes, None


def ack_batch_before(
    state: State, items: AckItems, change: Callable[[], None]
) -> tuple[list[Outcome], StorageError | None]:
    """Calls `ack_batch`, and then `change`. Unless an ack must wait for the disk, the two share one
    record in the journal."""
    records = [state.index.get(item[0]) for item in items]
    plain = [record for record in records if record is not None and not record.options.durable]
    if not plain or len(plain) < len(records) or state.writer.troubled:
        outcomes, problem = ack_batch(state, items)
        change()
        return outcomes, problem
    outcomes, problem = ack_batch(state, items, DEFER)
    try:
        change()
    finally:
        try:
            transact_all(state, {record.queue.shard for record in plain}, lambda _: None, ENDS_RUN)
        except StorageError as error:
            problem = error
    return outcomes, problem


def _ack_run(
    state: State, record: JobRecord, token: str | None, data: bytes | None, now: int
) -> Outcome:
    """Completes the job if the token allows it, and otherwise returns the reason."""
    delivery = record.delivery
    if delivery is None or delivery.token != token:
        refused = check_token(record, token, late_ack=True)
        if refused is not None:
            return refused
    queue = record.queue
    shard = queue.shard
    options = record.options
    if options.repeat is None:
        complete(state, queue, record, data, now)
    else:
        complete_and_repeat(state, queue, record, data, now)
    if options.durable:
        require_commit(shard, record.id)
    # Delete old completed jobs if too many are kept. Checking for that is slow, so most completions
    # skip the check unless `keep_completed` is small.
    if shard.completions & shard.trim_mask == 0 or shard.finished_bytes > shard.trim_bytes:
        shard.follow_up = partial(trim_completed, state)
    return APPLIED
