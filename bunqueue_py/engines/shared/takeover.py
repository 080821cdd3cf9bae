"""Takeover: when the owner of a shared file has exited, another process opens the file, and the
connected processes report what is missing from it.

The file has the state of the last commit. Jobs may have been added since, and runs may have started
or ended. The connected processes know of these and replay their calls. Only then does the new owner
decide which runs are lost, and hand out jobs again.
"""

from __future__ import annotations

import json
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple

from bunqueue_py._util.sync import LEAF, make_lock, wait_for_event
from bunqueue_py.engines.memory.ops.locking import changing
from bunqueue_py.engines.memory.ops.pull import start_run
from bunqueue_py.engines.memory.ops.workers import renew
from bunqueue_py.engines.memory.state import State
from bunqueue_py.engines.rules.schedules import LATE_MS
from bunqueue_py.model.cancel import LOCK_LOST, DeliveryOwner
from bunqueue_py.model.job import ACTIVE, BLOCKED, PENDING, JobRecord
from bunqueue_py.storage.sqlite.reader import Reader, find_metadata
from bunqueue_py.storage.sqlite.storage import SqliteStorage
from bunqueue_py.storage.sqlite.writer import LAST_COMMIT

REPORT_TIMEOUT_S = 1.0
"""How long a new owner waits for the reports of the other processes."""


Step = Callable[[bool], bool]
"""A part of a report. Returns `False` if it needs something that another process may yet report.
Its argument says whether this is the last try."""


class Run(NamedTuple):
    """A run that a process holds under the token of an earlier owner. `attempts`: how many runs of
    the job had failed before it."""

    job_id: str
    token: str
    lease_ms: int | None
    owner: str | None
    holder: int | None
    started_ms: int | None
    attempts: int


class Takeover:
    """The time from the opening of the file until its new owner hands out jobs.

    `lost`: the records of the runs that were active at the last commit. Adopted runs are removed
    from this list. `expected`: how many processes will report, this one included if it was
    connected to the earlier owner.
    """

    def __init__(self, state: State, lost: list[JobRecord], expected: int) -> None:
        self._state = state
        self._lost = lost
        self._expected = expected
        self._lock = make_lock("takeover", LEAF)
        #: the deferred steps; `None` once the time for reports is over
        self._deferred: list[Step] | None = []
        self._callbacks: set[Callable[[], object]] = set()
        self._all_reported = threading.Event()
        #: the opening and the last commit of the earlier owner; read before a report changes them
        self.last_commit = _read_last_commit(state)
        if expected:
            # what fell due between two owners is late, not missed, also after a regular close
            state.schedules.missed_by_time = state.now() - LATE_MS
            state.schedules.missed_by_wall = state.wall() - LATE_MS
            # listeners stay subscribed, so the events that they missed must show as a gap
            for shard in state.shards.shards:
                shard.first_event_seq = state.wall() * 1000
                for queue in shard.queues.values():
                    queue.event_seq = shard.first_event_seq
        else:
            self._all_reported.set()
        #: set once calls other than reports and claims may be made
        self.opened = threading.Event()
        #: set once jobs may be handed out
        self.ended = threading.Event()

    def end(self) -> None:
        """Unblocks all calls."""
        self.opened.set()
        self.ended.set()

    def attempt(self, step: Step, then: Callable[[], object]) -> bool:
        """Runs the step, and returns whether it could be done now. Otherwise the step is deferred
        until all processes have reported, and `then` is called once after all deferred steps."""
        if self._deferred is not None and step(False):
            return True
        with self._lock:
            if self._deferred is not None:
                self._deferred.append(step)
                self._callbacks.add(then)
                return False
        self.opened.wait()
        step(True)
        return True

    def adopt(self, run: Run, owner: str | None, last: bool) -> bool:
        """A `Step` that lets the run continue under its token. `owner`, the lock owner, is notified
        if the job was handed out again."""
        state = self._state
        record = state.index.get(run.job_id)
        if record is None:
            return last
        queue = record.queue
        with queue.lock, changing(state, queue.shard):
            is_taken = record.state == ACTIVE and record not in self._lost
            is_behind = record.state == BLOCKED or record.attempts_made < run.attempts
            if (is_taken or is_behind) and not last:
                return False  # the end of an earlier run, or of a dependency, has yet to come
            if record.attempts_made > run.attempts or record.state not in (PENDING, ACTIVE):
                return True  # the end of this run is on disk
            now = state.now()
            if is_taken:
                # reported too late: it was handed out again
                if owner.__class__ is DeliveryOwner:
                    owner.on_end(run.job_id, run.token, LOCK_LOST)
                return True
            if record.state == PENDING:
                queue.unplace(record, now)
                # The file may have it as delayed, if what woke it was not saved. A run that is
                # requeued keeps this time, and would sleep on although its signal has come.
                record.run_at_ms = min(record.run_at_ms, now)
                under_token = replace(state, new_token=lambda: run.token)
                expires_ms = None if run.lease_ms is None else now + run.lease_ms
                start_run(under_token, queue, record, now, run.lease_ms, expires_ms, owner, True)
            elif record.delivery is not None:
                record.delivery.token = record.last_token = run.token
                record.delivery.owner = owner
                self._lost.remove(record)
            if run.started_ms is not None:
                record.started_ms = run.started_ms
        if run.lease_ms is not None:
            renew(state, run.job_id, run.token, run.lease_ms)
        return True

    def reported(self) -> None:
        """Notes that one more process has finished its report."""
        with self._lock:
            self._expected -= 1
            if self._expected <= 0:
                self._all_reported.set()

    def wait(self) -> None:
        """Waits for the reports, then runs the deferred steps."""
        wait_for_event(self._all_reported, REPORT_TIMEOUT_S)
        with self._lock:
            steps, self._deferred = self._deferred or [], None
        before = None
        while len(steps) != before:
            # one step may be what another one waits for
            before, steps = len(steps), [step for step in steps if not step(False)]
        for step in steps:
            step(True)
        self._lost = []  # the caller now recovers the runs that were not adopted
        for callback in self._callbacks:
            callback()


def _read_last_commit(state: State) -> list[int]:
    if not isinstance(state.storage, SqliteStorage):
        return [0, 0]
    reader = Reader(state.storage.real_path)
    for _, body in reader.read(lambda connection: find_metadata(connection, *LAST_COMMIT)):
        with suppress(ValueError, TypeError):  # without it, more calls are replayed
            opening, commit = map(int, json.loads(body))
            return [opening, commit]
    return [0, 0]
