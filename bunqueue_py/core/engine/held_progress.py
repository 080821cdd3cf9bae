"""Repeats a handler's latest progress report if that report got no event.

Engines throttle progress events. A report that was stored without an event is held here, and sent
again a little later unless a newer report follows or the handler ends.
"""

from __future__ import annotations

from contextlib import suppress
from typing import NamedTuple

from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.engine.maintenance_loop import PassResult
from bunqueue_py.core.model.patience import fail_fast
from bunqueue_py.core.model.run import Run
from bunqueue_py.core.util.locks import MANAGER, make_lock
from bunqueue_py.errors import BunqueueError

QUIET_MS = 110
"""A held report is repeated if no other follows for this long. Events are 100 ms apart."""
PASS_MS = 20
"""`send_due` delays heartbeats, so it stops sending after this long. It then pauses at least as
long before it sends the remaining reports."""


class _Report(NamedTuple):
    due_ms: int
    run: Run
    job_id: str
    percent: float
    message: str | None


class HeldProgress:
    """The reports that an engine has stored without an event. The heartbeat thread repeats them."""

    def __init__(self) -> None:
        #: The last report of each run by the run's token, oldest first. They are sent in this
        #: order.
        self._held: dict[str | None, _Report] = {}
        #: the token of the report that `_send` is sending, or has sent last
        self._sending: str | None = None
        self._lock = make_lock("held progress", MANAGER)

    def report(
        self,
        engine: Engine,
        job_id: str,
        token: str | None,
        percent: float,
        message: str | None,
        run: Run,
    ) -> None:
        """Stores the progress. If the engine emits no event for it and the handler is still
        running, holds the report for `send_due` to repeat."""
        self._held.pop(token, None)
        if token is not None and token == self._sending:
            with self._lock:  # Wait for the older report, which must not overwrite this one.
                pass
        lacks_event = engine.update_progress(job_id, token, percent, message)
        # A manual pull has no handler, and nothing here would show when its run has ended.
        if lacks_event and run.is_in_handler:
            since_ms = engine.clock.timeline_ms()
            # If a report of this run was repeated just now (`late_ms`), count the delay from that
            # repetition. Otherwise this report's event would be just as late, and would cause the
            # next report to be throttled in turn.
            if (late_ms := run.late_ms) is not None and since_ms < late_ms + QUIET_MS:
                since_ms = late_ms
            due_ms = since_ms + QUIET_MS
            self._held[token] = _Report(due_ms, run, job_id, percent, message)
            engine.beat_at(due_ms)
        else:
            run.late_ms = None

    def send_due(self, engine: Engine) -> PassResult:
        """Repeats the reports that are due, and drops those whose handlers have ended."""
        now = engine.clock.timeline_ms
        began = now()
        for token, report in self._held.copy().items():
            if report.run.is_in_handler and (report.due_ms > began or now() > began + PASS_MS):
                return PassResult(0, max(report.due_ms, now() + PASS_MS))
            self._send(engine, token, report)
        return PassResult(0, None)

    def _send(self, engine: Engine, token: str | None, report: _Report) -> None:
        with self._lock:
            # Set this first. A newer report then either removes this one, or waits for the lock.
            self._sending = token
            if self._held.get(token) is not report or self._held.pop(token, None) is None:
                return
            # The engine would refuse a run that has ended, but PostgreSQL logs each refusal.
            if report.run.is_in_handler:
                with suppress(BunqueueError), fail_fast():
                    engine.update_progress(report.job_id, token, report.percent, report.message)
                report.run.late_ms = engine.clock.timeline_ms()
