"""`Sender`: sends the deliveries that it claims from any engine."""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Protocol

from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.engine.alarms import Alarm
from bunqueue_py.core.engine.context import Context
from bunqueue_py.core.engine.maintenance_loop import MaintenanceLoop, MaintenanceTask, PassResult
from bunqueue_py.core.storage import RESERVED
from bunqueue_py.core.util.locks import check_no_lock_held
from bunqueue_py.core.util.log_throttle import LogThrottle
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.threads import join_thread, spawn
from bunqueue_py.errors import ManagerClosedError, StorageError
from bunqueue_py.webhooks.deliveries import (
    Claim,
    PostResult,
    Setback,
    StoredEvent,
    disabled_text,
    setback_of,
)
from bunqueue_py.webhooks.requests import TIMEOUT, body_of, error_text, post

_log = get_logger("bunqueue_py.webhooks")

REQUESTS_PER_WEBHOOK = 3
MANY_REQUESTS = 32
"""Beyond this many open requests, a webhook gets only one for its new events, so that slow
receivers leave room for the others."""
MAX_REQUESTS = 256
"""Each open request takes a thread and a file descriptor from the application."""
CLOSE_S = 5.0
"""How long a closing manager sends."""
_RETRY_MS = 1_000
_POLL_S = 0.05


class Deliveries(Protocol):
    """What a sender needs of an engine."""

    resolve: Callable[..., list[object]]

    def claim(self, per_webhook: int) -> Claim | int | None:
        """Claims a delivery of an enabled webhook that no `Retry-After` pauses. Without one,
        returns when one is due, if ever.

        An untried delivery comes first, and needs only fewer than `per_webhook` open first tries,
        so no failure delays it. A retry waits for its own back-off and for that of the webhook,
        and needs fewer than `per_webhook` open requests, or none while the webhook is failing."""

    def end(self, claim: Claim, setback: Setback | None) -> bool:
        """Deletes the delivery, or applies the setback. Returns whether that has disabled the
        webhook. Does nothing if the claim is no longer valid."""


class Sender:
    """One thread claims due deliveries, and starts a thread for each. That thread goes on with
    further deliveries until none is due. Without threads, `step` does all the work."""

    def __init__(
        self, context: Context, deliveries: Deliveries, alarm: Alarm, *, threaded: bool
    ) -> None:
        self._context = context
        self._deliveries = deliveries
        self._alarm = alarm
        self._threaded = threaded
        self._throttle = LogThrottle("bunqueue_py.webhooks", context.now)
        #: the threads that send; only the thread that calls `_dispatch` replaces this list
        self._threads: list[threading.Thread] = []
        #: once the manager closes: the `elapsed.monotonic()` from which nothing is claimed
        self._end_s: float | None = None
        self._loop = MaintenanceLoop("webhooks", context.clock, alarm, threaded=threaded)
        self._loop.add(MaintenanceTask("webhooks", self._tick))

    def start(self) -> None:
        """Looks for deliveries now, and from then on whenever the alarm is set."""
        self._alarm.set(self._context.now())
        self._loop.start()

    def step(self) -> int:
        """Makes the tries that are due on the calling thread, and returns how many."""
        tries = 0
        retried_hooks = set()
        while isinstance(claim := self._claim(), Claim):
            self._try(claim)
            tries += 1
            # Slow requests can outlast the pauses of failing webhooks, so some try is always due.
            if claim.tries and claim.hook.in_a_row and self._end_s is None:
                if claim.hook.id in retried_hooks:
                    break
                retried_hooks.add(claim.hook.id)
        return tries

    def close(self, timeout: float | None) -> bool:
        """Sends what is due for at most `CLOSE_S`. Returns whether all requests have ended."""
        if self._end_s is None:
            seconds = CLOSE_S if timeout is None else min(CLOSE_S, timeout)
            self._end_s = elapsed.monotonic() + seconds
            try:
                with suppress(ManagerClosedError, StorageError):
                    self._send_last()
            finally:
                self._end_s = 0
        return self._loop.stop(_POLL_S) and not self._running()

    def _send_last(self) -> None:
        if not self._threaded:
            self.step()
        elif self._loop.stop(self._seconds_left()):
            self._dispatch()
            while self._seconds_left() and (threads := self._running()):
                join_thread(threads[0], min(_POLL_S, self._seconds_left()))
                self._dispatch()

    def _seconds_left(self) -> float:
        """Returns how long a request may take from now on."""
        if self._end_s is None:
            return TIMEOUT
        return max(0, self._end_s - elapsed.monotonic())

    def _running(self) -> list[threading.Thread]:
        return [thread for thread in self._threads if thread.is_alive()]

    def _claim(self) -> Claim | int | None:
        if not self._seconds_left():
            return None
        is_crowded = len(self._threads) >= MANY_REQUESTS
        return self._deliveries.claim(1 if is_crowded else REQUESTS_PER_WEBHOOK)

    def _tick(self) -> PassResult:
        try:
            due_ms = self._dispatch()
        except StorageError as error:
            self._context.faults.begin("webhooks", f"webhooks cannot be delivered: {error}")
            return PassResult(0, self._context.now() + _RETRY_MS)
        self._context.faults.end("webhooks")
        return PassResult(0, due_ms)

    def _dispatch(self) -> int | None:
        """Starts a thread for each delivery that can be claimed. Returns when to look again."""
        while True:
            self._threads = self._running()
            if len(self._threads) >= MAX_REQUESTS:
                return self._context.now() + _RETRY_MS
            claim = self._claim()
            if not isinstance(claim, Claim):
                return claim
            try:
                self._threads.append(spawn("webhook-request", partial(self._send_from, claim)))
            except RuntimeError:  # The system refuses another thread.
                self._try(claim)

    def _send_from(self, claim: Claim) -> None:
        try:
            while True:
                self._try(claim)
                following = self._claim()
                if not isinstance(following, Claim):
                    break
                if claim.hook.in_a_row or following.hook.id != claim.hook.id:
                    self._alarm.set(self._context.now())  # That webhook may have room for more.
                claim = following
        except (ManagerClosedError, StorageError):
            pass  # The delivery stays stored, and `_tick` reports an error that lasts.
        finally:
            self._alarm.set(self._context.now())

    def _try(self, claim: Claim) -> None:
        check_no_lock_held()
        context = self._context
        hook_id = claim.hook.id
        result = self._post(claim)
        if result.status is None and not self._seconds_left():
            return  # The close has cut the request short, which says nothing about the receiver.
        setback = setback_of(
            claim,
            result,
            context.now(),
            context.ids.random(),
            disables_failing=context.config.disable_failing_webhooks,
        )
        has_disabled = self._deliveries.end(claim, setback)
        if setback is None:
            return
        if context.events.has_health_listener and context.events.watcher is not None:
            context.events.watcher.touch(context.now())
        if has_disabled:
            _log.warning("%s", disabled_text(claim.hook, setback.error))
        else:
            outcome = "is now a dead letter" if setback.delay_ms is None else "will be retried"
            self._throttle.warning(
                f"a delivery of webhook {hook_id} failed, and {outcome}: {setback.error}"
            )

    def _post(self, claim: Claim) -> PostResult:
        try:
            event = StoredEvent.unpack(claim.data)
            return post(
                self._context,
                claim.hook.spec,
                claim.job_id.removeprefix(RESERVED),
                body_of(event, self._context.loads),
                self._deliveries.resolve,
                self._seconds_left(),
            )
        except ManagerClosedError:
            raise
        except Exception as error:  # The stored event may be damaged, or urllib3 may be missing.
            return PostResult(None, error_text(error), is_local=True)
