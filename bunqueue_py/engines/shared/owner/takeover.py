"""Takeover: when the owner of a shared file has exited, another process opens the file, and the
connected processes report what they were doing.

The file and its journal have every change whose call has returned, but do not say which runs
continue. The connected processes report their runs and resend their unanswered calls. Only then
does the new owner decide which runs are lost, and hand out jobs again.

The resent calls take effect before the webhooks and most listeners have subscribed at the new
owner. So the events of a takeover are held, and published at its end.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager

from bunqueue_py._util.concurrency.locks import LEAF, make_lock
from bunqueue_py._util.concurrency.threads import wait_for_event
from bunqueue_py.engines.memory.ops.finish import add_deadline
from bunqueue_py.engines.memory.ops.job_locks import renew
from bunqueue_py.engines.memory.ops.locking import DEFER, hold_all, transact
from bunqueue_py.engines.memory.ops.notify import cancel_reason, emit
from bunqueue_py.engines.memory.ops.persistence.marks import mark
from bunqueue_py.engines.memory.ops.start import start_run
from bunqueue_py.engines.memory.shard.deadlines import TIMEOUT
from bunqueue_py.engines.memory.shard.ready_queue import seq_of, unqueued_key
from bunqueue_py.engines.memory.shard.records import JobRecord
from bunqueue_py.engines.memory.state import State
from bunqueue_py.engines.rules.leases import MIN_LEFT_MS
from bunqueue_py.engines.rules.lost_jobs import needs_isolation
from bunqueue_py.engines.rules.schedules import LATE_MS
from bunqueue_py.engines.shared.protocol import Run
from bunqueue_py.model.cancel import LOCK_LOST
from bunqueue_py.model.job_record import ACTIVE, PENDING, AttemptRow, new_delivery

REPORT_TIMEOUT_S = 1.0
"""How long a new owner waits for the reports of the other processes."""


class Takeover:
    """The time from the opening of the file until its new owner hands out jobs.

    `lost`: the records of the runs that were active in the file. `wait` removes the adopted runs
    from this list. `expected`: how many processes will report, this one included if it was
    connected to the earlier owner.
    """

    def __init__(self, state: State, lost: list[JobRecord], expected: int) -> None:
        self._state = state
        self._lost = lost
        #: the records of `lost` that are not adopted yet; removing each from a list would be slow
        self._unreported = dict.fromkeys(lost)
        self._expected = expected
        self._lock = make_lock("takeover", LEAF)
        #: `reporting` holds this lock around whole operations, so take it before any other lock.
        self._report_lock = threading.Lock()
        self._is_overdue = False
        self._has_report = False
        self._all_reported = threading.Event()
        #: set once no events are held
        self.events_released = threading.Event()
        if expected:
            # A schedule that fell due between two owners counts as late, not as missed.
            state.schedules.missed_by_time = state.now() - LATE_MS
            state.schedules.missed_by_wall = state.wall() - LATE_MS
            # Make the events' sequence numbers jump, since a kill may have lost some events.
            for shard in state.shards.shards:
                shard.first_event_seq = state.wall() * 1000
                for queue in list(shard.queues.values()):
                    queue.event_seq = shard.first_event_seq
            state.events.hold()
        else:
            self._all_reported.set()
            self.events_released.set()
        #: set once calls other than reports and claims may be made
        self.opened = threading.Event()
        #: set once jobs may be handed out
        self.ended = threading.Event()

    def end(self) -> None:
        """Publishes the events that are still held, and unblocks all calls."""
        self.release_events()
        self.opened.set()
        self.ended.set()

    def release_events(self) -> None:
        """Publishes the events of the takeover so far, and holds no further events."""
        if not self.events_released.is_set():
            hold_all(self._state.shards.shards, self._state.events.release)
            self.events_released.set()

    @contextmanager
    def reporting(self) -> Iterator[None]:
        """Makes the block atomic with respect to other reports. A report that arrives after `wait`
        has returned is delayed until the lost runs have been recovered."""
        with self._report_lock:
            if self._is_overdue:
                self.opened.wait()
            yield

    def adopt(self, run: Run, holder: str | None, *, has_started: bool) -> str | None:
        """Lets the run continue under its token. If the run has ended or its job was handed out
        again, returns the reason for `Holder.on_end`. Call this inside `reporting`.

        `has_started`: false for a job that is adopted only to be requeued without having run.
        """
        state = self._state
        record = state.index.get(run.job_id)
        if record is None:
            return LOCK_LOST
        queue = record.queue

        def resume(now: int) -> str | None:
            if _has_ended(run, record):
                attempt = _attempt_of(run, record)
                return LOCK_LOST if attempt is None else cancel_reason(attempt.failure)
            if record.state == ACTIVE and record not in self._unreported:
                return LOCK_LOST
            started_ms = _start_of_handler(run, record, now)
            if record.state == PENDING:
                seq = seq_of(record)
                queue.unplace(record, now)
                record.key = unqueued_key(seq)  # A job keeps its admission number while it runs.
                if record.extras is not None and record.extras.group is not None:
                    queue.ensure_groups().of(record)  # `unplace` deletes a group that it empties.
                # The file may show the job as delayed although a signal had woken it. If this run
                # were requeued with that time, the job would go back to sleep.
                record.run_at_ms = min(record.run_at_ms, now)
                expires_ms = None if run.lease_ms is None else now + run.lease_ms
                was_announced = _file_has_start(run, record)
                # `begun` is set afterwards, or `start_run` would always publish `active`.
                delivery = new_delivery(record, run.token, holder, run.lease_ms, expires_ms, False)
                start_run(state, queue, delivery, now)
                if started_ms is not None:
                    delivery.begun = True
                    mark(queue, record)
                    # A prefetched job may have started while there was no owner.
                    if has_started and not was_announced:
                        emit(state, queue, "active", record.id, now)
            elif record.delivery is not None:
                record.delivery.token = record.last_token = run.token
                record.delivery.owner = holder
                del self._unreported[record]
            if started_ms is not None:
                record.started_ms = started_ms
                _resume_timeout(state, record, started_ms, now)
            return None

        reason = transact(state, queue.shard, resume, DEFER)
        if reason is None and run.lease_ms is not None:
            renew(state, run.job_id, run.token, run.lease_ms)
        return reason

    def reported(self) -> None:
        """Notes that one more process has finished its report."""
        with self._lock:
            self._has_report = True
            self._expected -= 1
            if self._expected <= 0:
                self._all_reported.set()

    def expects_reports(self) -> bool:
        """Whether a process that was connected to the earlier owner has not reported yet."""
        return not self._all_reported.is_set()

    def wait(self) -> None:
        """Waits for the reports. The caller then recovers the runs that were not adopted."""
        wait_for_event(self._all_reported, REPORT_TIMEOUT_S)
        with self._report_lock:
            self._is_overdue = True
            self._lost[:] = self._unreported
            self._lost, self._unreported = [], {}
        if not self._has_report:
            # All processes have ended, so this is an ordinary start after a kill. Its lost runs get
            # no webhooks, because the opener may be a script that lacks the settings to send them.
            self.release_events()


def _start_of_handler(run: Run, record: JobRecord, now: int) -> int | None:
    """When the run's handler started, or `None` if its job still waits to run alone."""
    if run.holder_number is None or not needs_isolation(record.extras):
        return now if run.started_ms is None else run.started_ms
    # An isolated job starts some time after its claim, and only the file has that timestamp.
    if record.state == ACTIVE or _file_has_start(run, record):
        return record.started_ms
    return None


def _file_has_start(run: Run, record: JobRecord) -> bool:
    """Whether the earlier owner knew that the run's handler had started."""
    return run.started_ms is not None and (record.started_ms or 0) >= run.started_ms


def _resume_timeout(state: State, record: JobRecord, started_ms: int, now: int) -> None:
    """Counts the timeout of an adopted run from its start. The run keeps a few seconds, because
    its handler may have finished in time while there was no owner to report to."""
    allowed_ms = record.options.timeout_ms
    delivery = record.delivery
    if allowed_ms is None or delivery is None:
        return
    left_ms = max(started_ms + allowed_ms - now, MIN_LEFT_MS)
    delivery.timeout_ms = now + min(left_ms, allowed_ms)
    add_deadline(state, record.queue, delivery.timeout_ms, TIMEOUT, delivery)


def _has_ended(run: Run, record: JobRecord) -> bool:
    """Whether the file shows that the run has ended."""
    if record.attempts_made > run.attempts or record.state not in (PENDING, ACTIVE):
        return True
    if record.started_ms == run.started_ms:
        return False
    # A retry of a dead letter resets `attempts_made`, but keeps the history of attempts.
    return _attempt_of(run, record) is not None


def _attempt_of(run: Run, record: JobRecord) -> AttemptRow | None:
    """The run's row in the job's history of failed attempts, if it has one."""
    if record.extras is None:
        return None
    for row in record.extras.attempts:
        if row.started_ms == run.started_ms and row.attempt == run.attempts + 1:
            return row
    return None
