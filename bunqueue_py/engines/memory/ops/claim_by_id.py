"""Starts one job out of turn, for a closing worker; see `ClaimSpec.job_id`."""

from __future__ import annotations

from bunqueue_py.engines.interface import ClaimSpec
from bunqueue_py.engines.memory.ops.expiry import expire, is_expired
from bunqueue_py.engines.memory.ops.start import start_run, take_lost_job, withdraw_if_outdated
from bunqueue_py.engines.memory.shard.queue_state import QueueState
from bunqueue_py.engines.memory.state import State
from bunqueue_py.engines.rules.lost_jobs import was_lost
from bunqueue_py.job import Job
from bunqueue_py.model.job_record import PENDING, new_delivery


def start_by_id(state: State, queue: QueueState, claim: ClaimSpec, now: int) -> list[Job]:
    """Starts the job if it is ready and its group allows a start. The caller holds the shard's
    lock, and has checked the limits of the queue."""
    assert claim.job_id is not None
    record = state.index.get(claim.job_id)
    if record is None or record.queue is not queue or record.state != PENDING:
        return []
    if queue.delayed.holds(record) or queue.by_wall_clock.holds(record):
        return []
    if is_expired(record, now):
        expire(state, queue, record, now)
        return []
    if queue.awaits_handler(record):
        return []
    group = None if record.extras is None else record.extras.group
    if group is None:
        queue.ready.remove(record)
    elif not queue.ensure_groups().pop_out_of_turn(record):
        return []
    if withdraw_if_outdated(state, record, group, now):
        return []
    expires_ms = None if claim.lease_ms is None else now + claim.lease_ms
    begun = not was_lost(record.extras) or take_lost_job(queue, record, claim.holder)
    token = state.new_token()
    delivery = new_delivery(
        record, token, claim.holder, claim.lease_ms, expires_ms, begun, state.process
    )
    return [start_run(state, queue, delivery, now)]
