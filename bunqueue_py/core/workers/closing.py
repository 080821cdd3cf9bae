"""`Closing`: the one sequence in which workers of a manager shut down, whoever asks for it.

1. All workers stop claiming, and then the running handlers are told.
2. Each handler has until its deadline. The workers *linger* meanwhile: they start the jobs that
   those handlers wait for, the ready calls of `on_failure`, and no others. A handler that is
   still running at its deadline is given up, and its job is requeued. A timeout whose report
   has begun gets a moment to reach the listeners.
3. The workers end their threads, listeners and lifespans.

A caller that this sequence would wait for does only the first step. Another thread does the rest.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from math import inf
from typing import TYPE_CHECKING, Any, NamedTuple

from bunqueue_py._arguments import timeout_to_ms
from bunqueue_py.core.api.awaiting import MAX_IDS
from bunqueue_py.core.api.interrupted_calls import interrupts_locked_call, may_wait_for_close
from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.current_job import current_job
from bunqueue_py.core.engine.lost_jobs import needs_isolation
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.patience import fail_fast
from bunqueue_py.core.model.run import Wait
from bunqueue_py.core.model.search import ALL_JOBS
from bunqueue_py.core.model.selection import Load, Order, Scope, Window
from bunqueue_py.core.model.states import READY
from bunqueue_py.core.util.threads import join_thread, spawn
from bunqueue_py.core.workers.failure_calls import CallsAtClose, with_failure_workers
from bunqueue_py.core.workers.waiting_handlers import waits_of, with_dependencies
from bunqueue_py.errors import BunqueueError
from bunqueue_py.types import Duration, JobState

if TYPE_CHECKING:
    from bunqueue_py.core.workers.worker import Worker


POLL_S = 0.005
"""How often a close looks at the running handlers."""
AFTER_DEADLINE_MS = 5_000
"""How long beyond its deadline a signal handler waits for a close."""
LAST_STEP_MS = 1_000
"""How long a worker gets to end its threads if it has lingered beyond its own deadline, or if a
handler that it has given up may keep them from ever ending."""


def close_together(
    workers: Sequence[Worker], timeout: Duration | None, force: bool, *, after_signal: bool = False
) -> bool:
    """Closes several workers of one manager; see `Worker.close`."""
    timeout_ms = timeout_to_ms(timeout)
    engine = workers[0]._engine
    # Take no lock in a forked child, where a thread of the parent may have held it at the fork, nor
    # in a signal handler, whose own thread may hold it.
    if engine.is_forked or (engine.runs_threads and interrupts_locked_call(None)):
        for worker in workers:
            worker._stopping = True
        if engine.is_forked:
            return True
        closing = Closing(workers, timeout_ms, force=force)
        may_wait = may_wait_for_close(engine, closing)
        closer = closing.finish_in_background()
        has_ended = may_wait and join_thread(closer, closing.seconds_for_signal_handler())
        return has_ended and closing._has_succeeded
    return Closing(workers, timeout_ms, force=force, after_signal=after_signal).run()


class _Handler(NamedTuple):
    """A slot or a coroutine call that has claimed jobs. `jobs` is empty just before and just after
    the call of the handler."""

    worker: Worker
    runner: Any
    jobs: Sequence[Job]


class Closing:
    """One close of some workers of a manager. Several may be under way for the same worker.

    - `timeout_ms`: replaces each worker's `close_timeout`.
    - `waits_again`: whether to wait for handlers that an earlier close has given up.
    - `at_exit`: keeps the deadline of an earlier close, and does not wait for a handler whose job
      has timed out or was cancelled.
    - `after_signal`: a stop signal has caused the close, so a process manager may soon kill it.
    """

    def __init__(
        self,
        workers: Sequence[Worker],
        timeout_ms: int | None,
        *,
        force: bool = False,
        waits_again: bool = True,
        at_exit: bool = False,
        after_signal: bool = False,
    ) -> None:
        self._workers = workers = with_failure_workers(workers)
        self._engine = workers[0]._engine
        self._now = self._engine.clock.timeline_ms
        self._force = force
        self._at_exit = at_exit
        self._deadlines = {
            worker: self._deadline_for(worker, 0 if force else timeout_ms, waits_again)
            for worker in workers
        }
        self._calls = CallsAtClose(self._deadlines, after_signal=after_signal)
        #: The jobs that may run beyond their worker's deadline, each with a deadline of its own. A
        #: job that a handler waits for has the deadline of that handler.
        self._extended: dict[str, float] = {}
        #: the runners that an earlier close has given up, and for which this close waits again
        self._second_chances: set[Any] = set()
        for worker in workers:
            if at_exit and timeout_ms is None:
                self._extended.update(worker._job_deadlines.copy())
            if waits_again:
                self._second_chances |= worker._executor.given_up
            if (own_job := worker._executor.job_of_caller()) is not None:
                # The handler that asks for the close must complete, even if the timeout is short.
                self._extended[own_job.id] = self._deadline_for(worker, None, waits_again)
        #: the workers of which this close has given up a handler
        self._late: set[Worker] = set()
        self._finished_ids: set[str] = set()
        self._next_search = 0.0
        self._has_succeeded = False
        self._serving = threading.Lock()

    def _deadline_for(self, worker: Worker, timeout_ms: int | None, waits_again: bool) -> float:
        if worker._needs_restart or (worker._close_timed_out and not waits_again):
            return self._now()
        if self._at_exit and timeout_ms is None and worker._close_deadline is not None:
            return worker._close_deadline
        if timeout_ms is None:
            timeout_ms = worker._options.close_timeout_ms
        return inf if timeout_ms is None else self._now() + timeout_ms

    # -- who waits -----------------------------------------------------------------------------

    def waits_for_caller(self, *, with_lifespans: bool = False) -> bool:
        """Whether the close could not end while the caller blocks."""
        if any(worker._executor.runs_caller for worker in self._workers):
            return True
        lifespans = [worker._lifespan for worker in self._workers if worker._lifespan]
        if with_lifespans and any(lifespan.runs_caller for lifespan in lifespans):
            return True
        # While any handler runs, it may need a worker on the caller's event loop.
        is_on_loop = any(worker._executor.shares_callers_loop for worker in self._workers)
        return is_on_loop and any(self._handlers(self._workers))

    def after_caller(self, fn: Callable[[], object]) -> None:
        """Calls `fn` when the worker whose handler makes this call has ended."""
        worker = next(each for each in self._workers if each._executor.runs_caller)
        worker._when_ended(fn)

    def run(self) -> bool:
        """Closes the workers, and returns whether all handlers have returned in time. Returns False
        without waiting if the close would wait for the caller."""
        only_starts = self.waits_for_caller()
        callers_worker = _worker_of_caller()
        if not self._engine.runs_threads and only_starts:
            self.begin()  # Under the Harness, a worker ends when its handler returns.
            return False
        if not only_starts and any(each._executor.shares_callers_loop for each in self._workers):
            return self._close_idle_workers()
        if not (self._engine.runs_threads and (only_starts or callers_worker)):
            return self.finish()
        self.begin()
        try:
            closer = self.finish_in_background()
        except RuntimeError:  # The system refuses the thread. Each worker ends after its handlers.
            self.stop_lingering()
            return False
        # A handler of another worker waits only until its own worker closes. The handlers that it
        # waits for may be closing that worker, and so be waiting for it.
        while not only_starts and callers_worker and not callers_worker.is_closed:
            if join_thread(closer, POLL_S):
                return self._has_succeeded
        return False

    def seconds_for_signal_handler(self) -> float | None:
        """How long a signal handler may wait for this close. The wait has a limit, because the
        interrupted code may hold a lock after all, such as that of a log handler."""
        left_ms = self._latest_deadline() + AFTER_DEADLINE_MS - self._now()
        return None if left_ms == inf else left_ms / 1000

    def _close_idle_workers(self) -> bool:
        """Closes workers that run no handler. Those on the caller's event loop end by themselves,
        as soon as the loop continues."""
        others = [each for each in self._workers if not each._executor.shares_callers_loop]
        self.begin()
        self.stop_lingering()
        return not others or self.finish(others)

    # -- the sequence --------------------------------------------------------------------------

    def begin(self) -> None:
        """Stops the claims of all workers, and then tells the running handlers."""
        started = [worker for worker in self._workers if self.stop_claims(worker)]
        for worker in started:
            worker._executor.announce_closing()

    def stop_claims(self, worker: Worker) -> bool:
        """Returns whether the worker was ever started."""
        earlier = worker._close_deadline
        if earlier is None or not self._now() < earlier < self._deadlines[worker]:
            worker._close_deadline = self._deadlines[worker]
        worker._job_deadlines.update(self._extended.copy())
        was_started = worker._set_stopping()
        if was_started:
            has_time = self._now() < self._latest_deadline()
            worker._executor.stop_claims(lingers=self._engine.runs_threads and has_time)
        return was_started

    def finish(self, workers: Sequence[Worker] | None = None) -> bool:
        """Runs the whole sequence, or what is left of it, and returns whether all handlers have
        returned in time. `workers` limits the last step to some of the workers."""
        try:
            self.begin()
            for worker in workers or self._workers:
                worker._executor.end_on_blocked_loop()
            while self._engine.runs_threads and (self._must_wait() or self._awaits_report()):
                threading.Event().wait(POLL_S)
        finally:
            self.stop_lingering(workers)
        ending = sorted(workers or self._workers, key=self._deadlines.__getitem__)
        returned = [worker._end(self.last_deadline(worker), self._force) for worker in ending]
        return all(returned) and self._late.isdisjoint(ending)

    def finish_in_background(self) -> threading.Thread:
        def finish() -> None:
            try:
                with suppress(BunqueueError):  # The manager is closed, and has closed the workers.
                    self._has_succeeded = self.finish()
            finally:
                leave()

        def leave() -> None:
            for worker in self._workers:
                worker._background_closes.discard(self)
                worker._leave_manager()

        for worker in self._workers:
            worker._background_closes.add(self)
        try:
            return spawn("closer", finish)
        except RuntimeError:
            leave()
            raise

    async def wait_on_loop(self) -> None:
        """The second step, for the event loop that the handlers run on."""
        import asyncio

        while (handlers := list(self._handlers(self._workers))) or self._calls:
            # Only `on_failure`, an awaited job or a passed deadline needs calls to the engine,
            # which may block.
            is_quiet = not self._calls and all(
                self._has_time(each) and not _awaited_by(each) for each in handlers
            )
            if not (is_quiet or await self._engine.off_loop_if_possible(self._must_wait)):
                break
            await asyncio.sleep(POLL_S)
        while self._awaits_report():
            await asyncio.sleep(POLL_S)

    def stop_lingering(self, workers: Sequence[Worker] | None = None) -> None:
        for worker in workers or self._workers:
            worker._executor.stop_lingering()

    def last_deadline(self, worker: Worker) -> int | None:
        """Returns until when the worker may take for the last step."""
        soon = self._now() + LAST_STEP_MS
        deadline = self._deadlines[worker]
        if worker in self._late or worker._executor.has_abandoned_handler:
            deadline = min(deadline, soon)
        else:
            deadline = max(deadline, min(self._latest_deadline(), soon))
        return None if deadline == inf else int(deadline)

    def _latest_deadline(self) -> float:
        return max([*self._deadlines.values(), *self._extended.copy().values()])

    # -- the second step -----------------------------------------------------------------------

    def _handlers(self, workers: Iterable[Worker]) -> Iterator[_Handler]:
        for worker in workers:
            executor = worker._executor
            for runner, jobs in executor.busy_runners().items():
                if runner not in executor.given_up or runner in self._second_chances:
                    yield _Handler(worker, runner, jobs)

    def _deadline_of(self, handler: _Handler) -> float:
        extensions = [self._extended.get(job.id, -inf) for job in handler.jobs]
        return max([self._deadlines[handler.worker], *extensions])

    def _has_time(self, handler: _Handler) -> bool:
        runs_have_ended = handler.jobs and all(
            map(handler.worker._executor.was_ended, handler.jobs)
        )
        return self._now() < self._deadline_of(handler) and not (self._at_exit and runs_have_ended)

    def _awaits_report(self) -> bool:
        """Whether listeners have yet to hear of a timeout. This leaves time for the last step."""
        return any(
            worker._executor.late_timeouts.is_reporting and self._now() < deadline - LAST_STEP_MS
            for worker, deadline in self._deadlines.items()
        )

    def _must_wait(self) -> bool:
        """Offers the awaited jobs to their workers, and gives up the handlers whose time is over.
        Returns whether there is still a handler or a call of `on_failure` to wait for."""
        with self._serving, fail_fast():
            return self._serve_handlers()

    def _serve_handlers(self) -> bool:
        for worker in self._late:
            worker._log_given_up()  # The close of the other workers may take much longer.
        # Check the claims first. If one ends during this pass, its call of `on_failure` then shows
        # up below: among the handlers, or back in its queue.
        claiming = self._calls.claiming()
        handlers = list(self._handlers(self._workers))
        overdue = [each for each in handlers if each.jobs and not self._has_time(each)]
        # Without handlers, no search is skipped: the close gives up calls that do not start soon.
        if overdue or not handlers or elapsed.monotonic() >= self._next_search:
            self._offer_awaited_jobs(handlers)
        for handler in overdue:
            if not self._has_time(handler):  # The search may have extended its deadline.
                self._second_chances.discard(handler.runner)
                self._late.add(handler.worker)
                handler.worker._executor.give_up(handler.runner)
        # A handler whose time has run out since `overdue` was listed needs another pass.
        has_unlisted = sum(bool(each.jobs) for each in handlers) > len(overdue)
        has_handlers = has_unlisted or any(map(self._has_time, handlers))
        if has_handlers:
            self._calls.note_handler()
        return has_handlers or self._calls.are_due(claiming)

    def _offer_awaited_jobs(self, handlers: Sequence[_Handler]) -> None:
        began = elapsed.monotonic()
        ready: dict[str, dict[str, None]] = {}
        with suppress(BunqueueError):  # After an outage, the next search tries again.
            for handler in filter(self._has_time, handlers):
                deadline = self._deadline_of(handler)
                awaited = self._ids_of(_awaited_by(handler))
                for job in with_dependencies(self._engine, awaited, self._finished_ids):
                    self._extended[job.id] = max(deadline, self._extended.get(job.id, deadline))
                    # A job that must run alone cannot start while the waiting handler runs.
                    is_ready = job.state in (JobState.WAITING, JobState.PRIORITIZED)
                    if is_ready and not needs_isolation(job._extras):
                        ready.setdefault(job.queue, {})[job.id] = None
            for queue, call_ids in self._calls.to_offer().items():
                ready.setdefault(queue, {}).update(dict.fromkeys(call_ids))
        for worker in self._workers:
            worker._executor.offer(ready.get(worker._queue, ()))
        # The search of a large flow must leave the engine most of the time for its jobs.
        self._next_search = began + 4 * (elapsed.monotonic() - began)

    def _ids_of(self, waits: Iterable[Wait]) -> Iterator[str]:
        for wait in waits:
            if isinstance(wait, str):
                for states in READY, (JobState.ACTIVE,), (JobState.WAITING_CHILDREN,):
                    yield from self._oldest_ids(wait, states)
            else:
                yield from wait

    def _oldest_ids(self, queue: str, states: Sequence[JobState]) -> Sequence[str]:
        window = Window(Order.OLDEST, Load.IDS, limit=MAX_IDS)
        return self._engine.select(Scope(queue, states), ALL_JOBS, window).ids


def _awaited_by(handler: _Handler) -> list[Wait]:
    """Returns what the handler waits for, unless its own run has ended."""
    executor = handler.worker._executor
    if all(map(executor.was_ended, handler.jobs)):
        return []
    return waits_of(handler.jobs)


def _worker_of_caller() -> Worker | None:
    """Returns the worker whose handler makes this call, if any."""
    job = current_job()
    # In a worker process, the job's manager is a proxy that raises for unknown attributes.
    workers: Iterable[Worker] = () if job is None else vars(job._manager).get("_open_workers", ())
    return next((each for each in list(workers) if each._executor.job_of_caller()), None)
