"""Restores the runs that were under way when the file's last owner ended. A run continues if its
process lives. Otherwise it is lost, or is requeued if that owner has closed cleanly."""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache, partial
from typing import Any, NamedTuple

from bunqueue_py.core.engine.runs import MIN_LEFT_MS
from bunqueue_py.core.memory.ops.dead_processes import POLL_MS
from bunqueue_py.core.memory.ops.finish import add_deadline
from bunqueue_py.core.memory.ops.locking import DEFER, transact
from bunqueue_py.core.memory.ops.requeue import requeue_run
from bunqueue_py.core.memory.ops.stalls import fail_lost_run
from bunqueue_py.core.memory.ops.start import start_run
from bunqueue_py.core.memory.persistence.marks import mark
from bunqueue_py.core.memory.shard.deadlines import TIMEOUT
from bunqueue_py.core.memory.shard.overruns import Overrun
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import seq_of, unqueued_key
from bunqueue_py.core.memory.shard.records import Delivery, JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.cancellation import Holder
from bunqueue_py.core.model.codec import read_lock
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.model.job_record import PENDING, RunLock, new_delivery, previous_token
from bunqueue_py.types import FailureReason

PROCESS_ENDED = Failure(FailureReason.WORKER_LOST, "the process ended while the job was active")


class Prefetched(NamedTuple):
    """A job in a stored list of prefetched jobs; see `mark_prefetched`. `lock` is `None` if the
    worker was in the owner's own process."""

    job_id: str
    lock: RunLock | None = None
    previous_token: str | None = None


def read_prefetch(body: Any) -> list[Prefetched]:
    """Reads a list of prefetched jobs. Raises `ValueError` and the like for a malformed row."""
    if not isinstance(body, dict):
        return [Prefetched(str(job_id)) for job_id in body]
    lock = read_lock(body["lock"])
    return [
        Prefetched(str(job_id), lock._replace(token=str(token)), previous)
        for job_id, token, previous in body["jobs"]
    ]


def restore_started(state: State, record: JobRecord, lock: RunLock | None, now: int) -> None:
    """Gives a job that is stored as active its run. The job is in no index yet."""
    lock = lock or RunLock(state.new_token(), 0, None, None, None)
    record.delivery = _delivery_from(lock, record, now, begun=True)
    record.last_token = lock.token


def restore_unstarted(
    state: State, locks: dict[str, RunLock], prefetched: Iterable[Prefetched]
) -> list[JobRecord]:
    """Makes the jobs active again that another process had claimed, and that are stored as pending
    because their start was not reported. Returns these jobs. `locks` are those in the jobs' rows.

    The jobs that the last owner had prefetched itself stay pending, and are not prefetched again.
    """
    for job_id, lock, previous in prefetched:
        record = state.index.get(job_id)
        if record is None or record.state != PENDING:
            continue
        if lock is None:
            transact(state, record.queue.shard, partial(_note_lost_prefetch, record), DEFER)
        elif previous == previous_token(record):  # Otherwise the list is outdated for this job.
            locks.setdefault(job_id, lock)
    records = filter(None, map(state.index.get, locks))
    unstarted = [record for record in records if record.state == PENDING]
    for record in unstarted:
        claim = partial(_claim_again, state, record, locks[record.id])
        transact(state, record.queue.shard, claim, DEFER)
    return unstarted


def _note_lost_prefetch(record: JobRecord, _: int) -> None:
    record.ensure_own_extras().lost_unstarted = True
    mark(record.queue, record)


def _claim_again(state: State, record: JobRecord, lock: RunLock, now: int) -> None:
    queue = record.queue
    seq = seq_of(record)
    queue.unplace(record, now)
    record.key = unqueued_key(seq)  # A job keeps its admission number while it runs.
    if record.extras is not None and record.extras.group is not None:
        queue.ensure_groups().of(record)  # `unplace` deletes a group that it empties.
    start_run(state, queue, _delivery_from(lock, record, now, begun=False), now)
    mark(queue, record)


def _delivery_from(lock: RunLock, record: JobRecord, now: int, *, begun: bool) -> Delivery:
    owner = lock.owner if lock.worker is None else Holder(lock.owner or "", lock.worker)
    expires_ms = None if lock.lease_ms is None else now + lock.lease_ms
    delivery = new_delivery(
        record, lock.token, owner, lock.lease_ms, expires_ms, begun, lock.process
    )
    delivery.beat_ms = now
    delivery.suspected_ms = None
    return delivery


def read_overrun(body: Any, now: int) -> Overrun:
    """Reads a stored overrun, and gives it a new lease: its worker knows when the old one ends, and
    reports that. Raises `ValueError` and the like for a malformed row."""
    names, group, lease_ms, process = body
    pairs = [(str(kind), str(name)) for kind, name in names]
    return Overrun(pairs, group and str(group), now + int(lease_ms), int(process), [])


def settle_overruns(state: State, overruns: Iterable[tuple[QueueState, str, Overrun]]) -> None:
    """Restores the overruns of living processes, and deletes the others. Each comes with its queue
    and its token."""
    is_alive = cache(state.processes.is_alive)

    def settle(queue: QueueState, token: str, overrun: Overrun, now: int) -> None:
        groups = queue.ensure_groups()
        queue.overruns.add(token, overrun)
        if not is_alive(overrun.process):
            queue.end_overruns([token], now)
            return
        state.processes.absent.add(overrun.process)
        if overrun.group in groups.by_name:
            groups.update(groups.by_name[overrun.group], now)

    for queue, token, overrun in overruns:
        transact(state, queue.shard, partial(settle, queue, token, overrun), DEFER)


def settle_runs(state: State, runs: Iterable[Delivery], *, clean: bool) -> int:
    """Lets the restored runs of living processes continue, and ends the others. Returns how many
    it has ended. `clean`: the last owner has closed the file, so no run counts as an attempt."""
    processes = state.processes
    is_alive = cache(processes.is_alive)

    def settle(run: Delivery, now: int) -> bool:
        record = run.record
        if record.delivery is not run:  # A resent call has ended the run.
            return False
        if is_alive(run.process):
            processes.absent.add(run.process)
            _resume_deadlines(state, run, now)
            return False
        if clean:
            requeue_run(state, record.queue, record, now, 0, started=run.begun)
        else:
            fail_lost_run(state, run, PROCESS_ENDED, 0, now)
        return True

    ended = sum(transact(state, r.record.queue.shard, partial(settle, r), DEFER) for r in runs)
    if processes.absent:
        processes.due.arm(state.now() + POLL_MS)
    return ended


def _resume_deadlines(state: State, run: Delivery, now: int) -> None:
    """Renews the run's lease, and counts its timeout from its start. Both leave a few seconds,
    because the handler may have finished in time while there was no owner to report to."""
    record = run.record
    if run.lease_ms is not None:
        run.expires_ms = now + max(run.lease_ms, MIN_LEFT_MS)
    allowed_ms = record.options.timeout_ms
    if allowed_ms is not None and run.begun and record.started_ms is not None:
        left_ms = max(record.started_ms + allowed_ms - now, MIN_LEFT_MS)
        run.timeout_ms = now + min(left_ms, allowed_ms)
        add_deadline(state, record.queue, run.timeout_ms, TIMEOUT, run)
