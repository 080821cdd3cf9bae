"""`Waits`: the reads of a connected process that last longer than one message."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from math import inf
from typing import Any, NamedTuple

from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.engine.error_texts import closed_error
from bunqueue_py.core.engine.explain import Caller
from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.engine.operations import Operations
from bunqueue_py.core.job import Job, JobManager
from bunqueue_py.core.model.patience import should_fail_fast
from bunqueue_py.core.util.log_throttle import LogThrottle
from bunqueue_py.core.util.threads import wait_for_event
from bunqueue_py.errors import WaitTimeoutError
from bunqueue_py.share.calls import Link, OwnerCalls
from bunqueue_py.share.endless_waits import HeldUp, explaining_timeout, job_held_up, queue_held_up
from bunqueue_py.share.peer_handlers import PAGE, PeerReaders
from bunqueue_py.share.protocol import Request, WatchEnded
from bunqueue_py.share.workers import Workers
from bunqueue_py.types import JobState

SLICE_MS = 30_000
"""A blocking call returns after this long and is sent again. Otherwise the owner would keep a
thread waiting for a caller that is gone."""
NOTICES_S = 2.0
"""How long to wait for events that are on the way."""
MAX_NOTICES_S = 30.0
"""The limit of that wait while events keep arriving."""
_POLL_S = 0.02


class _Watch(NamedTuple):
    """A caller that waits for the notice `WatchEnded`. `job_id` is `None` in `await_notices`."""

    job_id: str | None
    done: Callable[[Any, BaseException | None], None]


class Waits:
    """Waits for results and for empty queues, and iterates over jobs. The owner's `PeerReaders`
    keeps a watch for each waiting coroutine, and the position of each iterator."""

    def __init__(
        self,
        engine: Engine,
        calls: OwnerCalls,
        numbers: Iterator[int],
        workers: Workers,
        manager: JobManager,
    ) -> None:
        self._engine = engine
        self._calls = calls
        self._numbers = numbers
        self._workers = workers
        self._manager = manager
        self._endless_waits = LogThrottle("bunqueue_py.jobs", engine.clock.timeline_ms)
        self._watches: dict[int, _Watch] = {}
        #: The numbers of iterators and watches that the owner may forget. The garbage collector can
        #: end one while any lock is held, when it is unsafe to send. So the next iterator or watch
        #: that starts sends these numbers.
        self._abandoned: deque[int] = deque()

    def introduce(self, link: Link) -> None:
        """Registers the waiting coroutines with a new owner."""
        for number, watch in list(self._watches.items()):
            if watch.job_id is not None:
                self._calls.ask(link, Request(PeerReaders.watch_again, number, watch.job_id))

    def wait_for_result(self, job_id: str, timeout_ms: int | None) -> Any:
        caller = Caller.here(self._manager, blocking=True)
        with explaining_timeout(self._warn_if(job_held_up, caller, job_id, timeout_ms)):
            return self._wait_in_slices(Operations.wait_for_result, job_id, timeout_ms)

    def wait_until_empty(self, queue: str, timeout_ms: int | None) -> None:
        caller = Caller.here(self._manager, blocking=True)
        with explaining_timeout(self._warn_if(queue_held_up, caller, queue, timeout_ms)):
            self._wait_in_slices(Operations.wait_until_empty, queue, timeout_ms)

    def _wait_in_slices(
        self, wait: Callable[[Operations, str, int], Any], target: str, timeout_ms: int | None
    ) -> Any:
        self._engine.check_open()
        now = self._engine.clock.timeline_ms
        deadline = inf if timeout_ms is None else now() + timeout_ms
        while True:
            left = int(max(0, min(SLICE_MS, deadline - now())))
            waits = inf if timeout_ms is None else left / 1000
            try:
                return self._calls.repeatable(Request(wait, target, left), waits=waits)
            except WaitTimeoutError:
                if now() >= deadline:
                    raise
                self._engine.check_open()

    def _warn_if(
        self, is_held_up: HeldUp, caller: Caller, target: str, timeout_ms: int | None
    ) -> str | None:
        """If the caller itself keeps its wait from ending, logs a warning and returns the
        reason."""
        if timeout_ms == 0 or not any(caller) or not self._workers.attached():
            return None
        why = is_held_up(self._engine, self._workers, caller, target)
        if why is not None:
            self._endless_waits.warning(f"a wait may never end, since {why}")
        return why

    async def wait_for_result_async(self, job_id: str, timeout_ms: int | None) -> Any:
        import asyncio

        self._engine.check_open()
        loop = asyncio.get_running_loop()
        future: asyncio.Future[Any] = loop.create_future()

        def settle(result: Any, error: BaseException | None) -> None:
            if not future.done():
                if error is None:
                    future.set_result(result)
                else:
                    future.set_exception(error)

        def done(result: Any, error: BaseException | None) -> None:
            with suppress(RuntimeError):  # The event loop was closed meanwhile.
                loop.call_soon_threadsafe(settle, result, error)

        def watch() -> str | None:
            self._report_abandoned()
            self._calls.repeatable(Request(PeerReaders.watch, number, job_id))
            return self._warn_if(job_held_up, caller, job_id, timeout_ms)

        caller = Caller.here(self._manager, blocking=False)
        number = next(self._numbers)
        self._watches[number] = _Watch(job_id, done)
        try:
            why = await self._engine.off_loop(watch)
            if timeout_ms is None:
                return await future
            await asyncio.wait([future], timeout=timeout_ms / 1000)
            if future.done():
                return future.result()
            # The owner raises a `WaitTimeoutError` that says why the job has not finished.
            with explaining_timeout(why):
                return await self._engine.off_loop(lambda: self._engine.wait_for_result(job_id, 0))
        finally:
            if self._watches.pop(number, None) is not None:
                self._abandoned.append(number)
            future.cancel()  # Otherwise asyncio would log a late error as never retrieved.

    def await_notices(self, progress: Callable[[], int] = lambda: 0) -> bool:
        """Waits until all notices that the owner queued before this call have arrived, and returns
        whether they have. Gives up when `progress()` has stayed the same for `NOTICES_S`, or when
        the caller wants to fail fast."""
        number = next(self._numbers)
        arrived = threading.Event()
        self._watches[number] = _Watch(None, lambda result, error: arrived.set())
        # Wait only while the current link lasts, because a later owner never gets the request. A
        # forked child does not wait: it has a link, but its calls are closed.
        link = None if self._calls.closed else self._calls.link
        self._calls.best_effort(Request(PeerReaders.echo, number))
        if not self._engine.runs_threads:
            return True  # The notices arrive in the owner's `run_pending`.
        began = progressed = elapsed.monotonic()
        while link is not None and not link.has_ended and not should_fail_fast():
            before = progress()
            if wait_for_event(arrived, _POLL_S):
                break
            now = elapsed.monotonic()
            if progress() != before:
                progressed = now
            if now >= min(progressed + NOTICES_S, began + MAX_NOTICES_S):
                break
        self._watches.pop(number, None)
        return arrived.is_set()

    def watch_ended(self, notice: WatchEnded) -> None:
        if watch := self._watches.pop(notice.number, None):
            watch.done(notice.result, notice.error)

    def pages(self, queue: str, states: Sequence[JobState]) -> Iterator[Job]:
        number = next(self._numbers)
        more = True
        seen: set[str] = set()  # A new owner starts at the first page, and so repeats jobs.
        self._report_abandoned()
        try:
            while more:
                jobs = self._calls.repeatable(Request(PeerReaders.next_page, number, queue, states))
                more = len(jobs) == PAGE
                yield from (job for job in jobs if job._id not in seen)
                seen.update(job._id for job in jobs)
        finally:
            if more:
                self._abandoned.append(number)

    def _report_abandoned(self) -> None:
        numbers = []
        with suppress(IndexError):
            while True:
                numbers.append(self._abandoned.pop())
        if numbers:
            self._calls.best_effort(Request(PeerReaders.forget, numbers))

    def close(self) -> None:
        for watch in list(self._watches.values()):
            watch.done(None, closed_error())
