"""Fails the jobs that have waited for other jobs for longer than `dependency_timeout`."""

from __future__ import annotations

from collections.abc import Iterator

from bunqueue_py.core.memory.ops.finish import fail_permanently
from bunqueue_py.core.memory.ops.locking import NO_WAIT, transact
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.failure import dependency_timeout_failure
from bunqueue_py.core.model.job_record import BLOCKED

_JOBS_AT_ONCE = 16


def fail_long_waits(state: State) -> Iterator[int]:
    """Fails the jobs that have waited for their dependencies for longer than `dependency_timeout`,
    and schedules the next clean-up. Yields 0 after each batch, because the clean-up expects each of
    its steps to yield the number of deleted entries."""
    timeout_ms = state.config._dependency_timeout_ms()
    if timeout_ms is None:
        return
    # This function runs again within one timeout, or one clean-up interval if that is longer. So a
    # call that adds a job with dependencies need not schedule a check for that job.
    began_ms = state.now()
    next_ms = began_ms + timeout_ms
    for queue in list(state.queues.values()):
        # `list()` copies atomically, so no lock is needed. The longest wait comes first.
        records = list(queue.blocked.values())
        for at in range(0, len(records), _JOBS_AT_ONCE):
            since_ms = records[at].entered_ms
            # The early exit below relies on the list being sorted by `entered_ms`. A job whose
            # state has changed since the copy has a newer `entered_ms`, so it must not end the
            # loop.
            is_unchanged = since_ms < began_ms
            if is_unchanged and since_ms + timeout_ms >= next_ms:
                break  # The remaining jobs began to wait later, so none times out before `next_ms`.
            batch = records[at : at + _JOBS_AT_ONCE]
            next_ms = min([next_ms, *_fail_overdue(state, queue, batch, timeout_ms)])
            yield 0
    state.cleanup_due.arm(max(next_ms, state.now() + state.periods.cleanup_interval))


def _fail_overdue(
    state: State, queue: QueueState, records: list[JobRecord], timeout_ms: int
) -> list[int]:
    """Fails the blocked jobs among `records` that have waited for too long. Returns the deadlines
    of the jobs that go on waiting."""

    def fail(now: int) -> list[int]:
        deadlines = []
        for record in records:
            if record.state != BLOCKED:
                continue
            due = record.run_at_ms
            if record.extras is not None and record.extras.by_wall_clock:
                # Convert `run_at` to the timeline if the wall clock was set back. A wall clock that
                # has jumped ahead must not shorten the wait.
                due += max(0, now - state.wall())
            deadline = max(record.entered_ms, due) + timeout_ms
            if deadline <= now:
                fail_permanently(state, queue, record, dependency_timeout_failure(timeout_ms), now)
            else:
                deadlines.append(deadline)
        return deadlines

    return transact(state, queue.shard, fail, NO_WAIT)
