"""Ends or keeps the runs of other processes on a shared file, as those die or go silent. A process
loses a run when it has died, or when its heartbeats show that it does not hold the run."""

from __future__ import annotations

from collections.abc import Callable, Container
from functools import partial

from bunqueue_py.core.engine.maintenance_loop import PassResult
from bunqueue_py.core.memory.ops.locking import NO_WAIT, transact
from bunqueue_py.core.memory.ops.overruns import end_overruns_of
from bunqueue_py.core.memory.ops.requeue import requeue_run
from bunqueue_py.core.memory.ops.stalls import fail_lost_run
from bunqueue_py.core.memory.persistence.marks import mark
from bunqueue_py.core.memory.shard.records import Delivery
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.cancellation import Holder
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.types import FailureReason

UNLISTED_AT_TAKEOVER = -(1 << 62)
"""The `unlisted_ms` of a run that its process did not list when it reconnected. The reply to its
claim was probably lost with the earlier owner, so the job need not wait for a whole lease."""
POLL_MS = 250
"""How often the owner checks whether a process that has not connected to it still lives."""


def change_runs_of(state: State, process: int, change: Callable[[Delivery, int], object]) -> None:
    """Calls `change(delivery, now)` for each run of the process, with one transaction for each
    queue. O(queues + active jobs)."""

    def change_all(held: list[Delivery], now: int) -> None:
        for delivery in held:
            if delivery.record.delivery is delivery:
                change(delivery, now)

    for queue in list(state.queues.values()):
        deliveries = [record.delivery for record in list(queue.active.values())]
        if held := [d for d in deliveries if d is not None and d.process == process]:
            transact(state, queue.shard, partial(change_all, held), NO_WAIT)


def end_runs_of_dead(state: State, process: int, why: str) -> None:
    """Ends the runs of a process that has died. They are lost, and their jobs keep their places."""
    failure = Failure(FailureReason.WORKER_LOST, why)
    change_runs_of(state, process, lambda run, now: fail_lost_run(state, run, failure, 0, now))
    end_overruns_of(state, process)


def requeue_runs_of_closed(state: State, process: int) -> None:
    """Requeues the jobs that the workers of a closed manager have left. Its pulled jobs stay
    active, because another process may ack them, and count as the owner's own from now on."""

    def requeue(run: Delivery, now: int) -> None:
        if isinstance(run.owner, Holder):
            requeue_run(state, run.record.queue, run.record, now, 0, started=run.begun)
        else:
            run.process = 0
            mark(run.record.queue, run.record)

    change_runs_of(state, process, requeue)


def requeue_unlisted(state: State, process: int, held: Container[str], running_ms: int) -> int:
    """Compares the runs of the process's workers with the tokens that its heartbeat lists.
    Requeues a job that the heartbeats have left out for a whole lease, and returns how many.

    One heartbeat proves nothing, since the job may be on its way to the worker. `running_ms` is
    the heartbeat's time on a clock that stops while its process is frozen.
    """
    requeued = 0

    def compare(run: Delivery, now: int) -> None:
        nonlocal requeued
        if run.token in held or not isinstance(run.owner, Holder):
            run.unlisted_ms = None
        elif (since_ms := getattr(run, "unlisted_ms", None)) is None:
            run.unlisted_ms = running_ms
        elif since_ms == UNLISTED_AT_TAKEOVER:
            run.unlisted_ms = running_ms - (run.lease_ms or 0)  # One more omission settles it.
        elif running_ms - since_ms >= (run.lease_ms or 0):
            requeue_run(state, run.record.queue, run.record, now, 0, started=False)
            requeued += 1

    change_runs_of(state, process, compare)
    return requeued


def check_absent(state: State) -> PassResult:
    """Ends the runs of the processes that have died without having connected to this owner."""
    processes = state.processes
    dead = [number for number in processes.absent if not processes.is_alive(number)]
    for number in dead:
        end_runs_of_dead(state, number, "the process that ran it has died")
    processes.absent.difference_update(dead, processes.connected.copy())
    return PassResult(len(dead), state.now() + POLL_MS if processes.absent else None)
