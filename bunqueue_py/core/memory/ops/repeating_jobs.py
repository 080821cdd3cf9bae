"""Adds the next run of a job with `repeat`."""

from __future__ import annotations

from collections.abc import Iterator

from bunqueue_py.core.engine.repeating_jobs import UnfinishedRuns, next_run
from bunqueue_py.core.memory.ops.admit import admit
from bunqueue_py.core.memory.ops.finish import complete
from bunqueue_py.core.memory.ops.locking import read
from bunqueue_py.core.memory.ops.rebuild import rebuild
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import ACTIVE


def _unfinished_runs(state: State, queue: QueueState) -> UnfinishedRuns:
    def read() -> Iterator[tuple[int, str, str]]:
        for record in queue.records():
            if (plan := record.options.repeat) is not None and record.state <= ACTIVE:
                yield plan.planned_ms, record.id, record.options.series or record.id

    def includes(job_id: str) -> bool:
        return (record := state.index.get(job_id)) is not None and record.state <= ACTIVE

    return UnfinishedRuns(read, includes, are_shared=False)


def queue_of_series(state: State, job_id: str) -> str | None:
    record = state.index.get(job_id)
    return record.queue.name if record is not None and record.options.begins_series else None


def later_runs(state: State, queue_name: str, first_id: str) -> list[str]:
    queue = state.queues.get(queue_name)
    if queue is None:
        return []

    def search(_: int) -> list[str]:
        runs = _unfinished_runs(state, queue).read()
        return [job_id for _, job_id, series in runs if series == first_id != job_id]

    return read(state, queue.shard, search)


def complete_and_repeat(
    state: State, queue: QueueState, record: JobRecord, data: bytes | None, now: int
) -> None:
    """Completes a job with `repeat`, and admits its next run. A series that has lost its
    deduplication key ends, because its next run would replace the job that has replaced it."""
    if queue.unique_keys.has_lost_key(record, now):
        complete(state, queue, record, data, now)
        return
    # Build the next run first, because `complete` may delete the job and its payload.
    following = next_run(
        state, record, now, queue.shard.after.append, _unfinished_runs(state, queue)
    )
    try:
        complete(state, queue, record, data, now)
        if following is not None:
            admit(state, queue, *following, now)
    except BaseException:
        # If Ctrl-C came after the completion, still add the next run. Otherwise the job would never
        # repeat again.
        if following is not None and record.state > ACTIVE and following[0].id not in state.index:
            # Repair the half-changed indexes of the shard before `admit` reads them.
            rebuild(state, queue.shard)
            admit(state, queue, *following, now)
        raise
