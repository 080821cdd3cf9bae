"""Runs the workers of a manager until a signal comes or one of them ends. `Worker.run` and
`TaskWorkers` use this."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from math import inf
from typing import TYPE_CHECKING, cast
from weakref import WeakKeyDictionary

from bunqueue_py.core.api.listeners import check_process
from bunqueue_py.core.util.display import counted, time_span
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.open_pools import unlock_killed_pools
from bunqueue_py.core.util.signals import StopRequests, stop_requests
from bunqueue_py.core.util.threads import spawn
from bunqueue_py.core.workers.closing import close_together
from bunqueue_py.errors import BunqueueError

if TYPE_CHECKING:
    from bunqueue_py.core.workers.lifespan import Lifespan
    from bunqueue_py.core.workers.worker import Worker


_log = get_logger("bunqueue_py.worker")

LISTENERS_S = 1.0
"""How long a closed worker's event listeners get at least, at the end of `Worker.run` and of a
close that is awaited on the handlers' event loop."""
LISTENERS_UNTIL_MS = 6_000
"""Busy listeners get more time, until the close has lasted this long. Process managers often kill a
program 10 s after their signal, and the queue's manager must close its file before that."""

#: for each manager, when the latest slow shutdown of its workers began and ended
_shutdowns: WeakKeyDictionary[object, tuple[int, int]] = WeakKeyDictionary()


def close_listeners(workers: Sequence[Worker], began: int) -> None:
    """Waits for the listeners of those of the workers that have ended. The workers belong to one
    manager, and their close began at the time `began`."""
    engine = workers[0]._engine
    now = engine.clock.timeline_ms
    least_ms = LISTENERS_S * 1000
    shutdown_began = _start_of_shutdown(workers[0], began)
    # Reserve the minimum for each worker that may close next, so that the total keeps the limit.
    others = sum(_has_busy_listeners(cast("Worker", other)) for other in engine.attached())
    latest = shutdown_began + LISTENERS_UNTIL_MS - others * least_ms
    # Each worker's listeners have their own thread, so one minimum serves all of these workers.
    earliest = now() + least_ms
    for worker in workers:
        if worker._ended.is_set():
            deadline = max(earliest, min(latest, _deadline_of_close(worker, began)))
            worker._close_listeners(deadline)
    if now() - shutdown_began >= least_ms:  # A quick close must not shorten a later one.
        _shutdowns[workers[0]._manager] = shutdown_began, now()


def _start_of_shutdown(worker: Worker, close_began: int) -> int:
    """Returns the time from which `LISTENERS_UNTIL_MS` counts. Workers that have run together and
    close soon after one another, as in nested blocks, count from the first of their closes."""
    began, ended = _shutdowns.get(worker._manager, (close_began, close_began))
    is_same_shutdown = worker._started_ms <= began and close_began - ended < LISTENERS_UNTIL_MS
    return began if is_same_shutdown else close_began


def _has_busy_listeners(worker: Worker) -> bool:
    mailbox = worker._listeners.mailbox
    return worker.is_running and mailbox is not None and mailbox.is_busy


def _deadline_of_close(worker: Worker, began: int) -> float:
    """Returns the deadline of the latest call of `close`, or else that of `close_timeout`."""
    if worker._close_deadline is not None:
        return worker._close_deadline
    timeout_ms = worker._options.close_timeout_ms
    return inf if timeout_ms is None else began + timeout_ms


def by_close_timeout(workers: Sequence[Worker]) -> list[Worker]:
    """Sorts the workers by their `close_timeout`. A worker without a timeout comes last."""
    return sorted(workers, key=lambda w: inf if (ms := w._options.close_timeout_ms) is None else ms)


def run_until_closed(
    workers: Sequence[Worker],
    start: Callable[[], object],
    begin_lifespan: Callable[[], Lifespan | None] = lambda: None,
) -> None:
    """Runs several workers of one manager as `Worker.run` does. If one of them ends, all are
    closed. `start` starts the workers, and is called once the lifespan has opened or failed."""
    workers[0]._refuse_endless_wait("run()")
    if all(worker._connect() for worker in workers):
        check_process(workers[0]._engine)
        # Install the signal handlers before the workers start, because the very first job may send
        # a signal to this process.
        with stop_requests() as requests:
            _Supervisor(workers, begin_lifespan(), requests).run(start)
    for worker in workers:
        if worker._fatal_error is not None:
            raise worker._fatal_error


class _Supervisor:
    """Starts the workers, and closes them after a signal or when one of them has ended. The
    graceful close runs on another thread, so that the caller can react to a second signal."""

    def __init__(
        self, workers: Sequence[Worker], lifespan: Lifespan | None, requests: StopRequests
    ) -> None:
        self._workers = workers
        self._lifespan = lifespan
        self._requests = requests
        self._ended_workers: set[Worker] = set()
        self._close_returned = False
        for worker in workers:
            worker._when_ended(partial(self._worker_ended, worker))
        if lifespan is not None:
            lifespan.opened.add_done_callback(lambda _: requests.wake())
            lifespan.ended.add_done_callback(lambda _: requests.wake())

    def run(self, start: Callable[[], object]) -> None:
        signals = self._requests.received
        self._wait_until(lambda: self._may_start() or self._must_stop())
        if self._may_start() and not signals:
            start()
        self._wait_until(self._must_stop)
        if signals:
            unlock_killed_pools()
            # A signal is meant for the whole program, so all workers of the manager close together.
            own = self._workers
            others = [each for each in own[0]._siblings.copy() if each not in own]
            self._workers = [*own, *others]
            for worker in others:
                worker._when_ended(partial(self._worker_ended, worker))

        now = self._workers[0]._engine.clock.timeline_ms
        began = now()
        self._log_stop(f"received {signals[0]}" if signals else "a worker has closed")
        if not self._has_ended():
            try:
                spawn(f"{self._workers[0].name}-closer", self._close)
            except RuntimeError:  # The system refuses the thread, so a second signal has to wait.
                self._close()
        self._wait_until(lambda: self._has_ended() or len(signals) > 1)
        if self._has_ended():
            # The program may exit after this call, so let the listeners finish first.
            close_listeners(self._workers, began)
        else:
            text = "received %s as a second signal: stopping without waiting for running jobs"
            _log.warning(text, signals[1])
            close_together(self._workers, None, True)
        duration = time_span((now() - began) / 1000)
        _log.info("all workers have stopped after %s", duration)

    def _wait_until(self, condition: Callable[[], bool]) -> None:
        # `wake` makes this first `wait` read the pending signals and return at once. Otherwise the
        # workers could start although a stop signal has already arrived.
        self._requests.wake()
        self._requests.wait()
        while not condition():
            self._requests.wait()

    def _may_start(self) -> bool:
        return self._lifespan is None or self._lifespan.opened.done()

    def _must_stop(self) -> bool:
        return bool(self._requests.received or self._ended_workers)

    def _has_ended(self) -> bool:
        if self._close_returned:
            # The close has already waited up to its timeout. Do not wait any longer, since a
            # handler or a lifespan that hangs would never end.
            return True
        if self._lifespan is not None and not self._lifespan.ended.done():
            return False
        return len(self._ended_workers) == len(self._workers)

    def _worker_ended(self, worker: Worker) -> None:
        self._ended_workers.add(worker)
        self._requests.wake()

    def _close(self) -> None:
        try:
            close_together(self._workers, None, False, after_signal=bool(self._requests.received))
        except BunqueueError:
            pass  # The manager is closed, and has closed the workers.
        finally:
            self._close_returned = True
            self._requests.wake()

    def _log_stop(self, cause: str) -> None:
        awaited = [worker for worker in self._workers if not worker._needs_restart]
        running = sum(len(worker._executor.status.running()) for worker in awaited)
        if not running or self._has_ended():
            _log.info("%s: stopping, with no job to wait for", cause)
            return
        busy = [worker for worker in awaited if worker._executor.status.running()]
        timeout_ms = by_close_timeout(busy or awaited)[-1]._options.close_timeout_ms
        limit = "without a limit" if timeout_ms is None else f"up to {time_span(timeout_ms / 1000)}"
        text = "%s: stopping, and waiting %s for %s. A second signal ends the wait"
        _log.info(text, cause, limit, counted(running, "running job"))
