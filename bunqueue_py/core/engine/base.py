"""What an engine does within its own process, wherever its jobs are."""

from __future__ import annotations

import os
import sys
from abc import abstractmethod
from collections.abc import Callable
from itertools import count
from typing import Any, TypeVar

from bunqueue_py.core.clock import Clock
from bunqueue_py.core.engine.alarms import Alarm
from bunqueue_py.core.engine.circuit_breaker import RetryPolicy
from bunqueue_py.core.engine.context import Context, encode, encode_data
from bunqueue_py.core.engine.held_progress import HeldProgress
from bunqueue_py.core.engine.interface import Engine, ManagedWorker, WaitHandle
from bunqueue_py.core.engine.maintenance_loop import MaintenanceLoop, MaintenanceTask, PassResult
from bunqueue_py.core.engine.retention import Retention
from bunqueue_py.core.engine.waiters import LoopWaiter, Waiter
from bunqueue_py.core.engine.worker_registry import WorkerEntry, WorkerStatus
from bunqueue_py.core.model.mailbox import Mailbox
from bunqueue_py.core.model.run import Run
from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.thread_pool import ThreadPool
from bunqueue_py.types import ANY, GroupChoice

_T = TypeVar("_T")

if sys.platform == "win32":
    from socket import gethostname

    HOST = gethostname()
else:
    HOST = os.uname().nodename  # Importing `socket` would slow down every start.

_log = get_logger("bunqueue_py.manager")


class EngineThreads(Engine):
    """The threads that serve the workers and coroutines of this process."""

    def __init__(self, clock: Clock, beat_alarm: Alarm, *, threaded: bool) -> None:
        self.beat_alarm = beat_alarm
        self.beats = MaintenanceLoop("beat", clock, beat_alarm, threaded=threaded)
        self.held_progress = HeldProgress()
        self.beats.add(MaintenanceTask("held progress", lambda: self.held_progress.send_due(self)))
        #: the thread that wakes event loops, since a thread that holds a lock may not do that
        self._loop_waker = Mailbox("loop-waker", lambda call: call(), clock.timeline_ms)
        self._loop_waker_runs = False
        self._loop_waker_lock = make_lock("start of the loop waker", LEAF)
        #: makes blocking calls for coroutines
        self._threads = ThreadPool()
        self.clock = clock
        self.runs_threads = threaded

    def _seconds_left(self, deadline: int | None) -> float | None:
        return None if deadline is None else max(0, deadline - self.clock.timeline_ms()) / 1000

    def start_loop_waker(self) -> None:
        with self._loop_waker_lock:
            if not self._loop_waker_runs and self.runs_threads:
                self._loop_waker.start()  # If the system refuses, the next call tries again.
                self._loop_waker_runs = True

    def post(self, fn: Callable[[], None]) -> None:
        self._loop_waker.offer(fn)

    async def off_loop(self, fn: Callable[[], _T]) -> _T:
        return await self._threads(fn)

    def beat_at(self, due_ms: int) -> None:
        if due_ms < self.beat_alarm.due_ms:
            self.beat_alarm.set(due_ms)

    def report_progress(
        self, job_id: str, token: str | None, percent: float, message: str | None, run: Run
    ) -> None:
        self.held_progress.report(self, job_id, token, percent, message, run)


class EngineBase(EngineThreads):
    """Adds the maintenance tasks, workers and listeners of an engine that has a `Context`."""

    #: how a maintenance task or heartbeat that has failed is retried
    retry: RetryPolicy

    def __init__(self, context: Context, *, threaded: bool) -> None:
        super().__init__(context.clock, context.beat_alarm, threaded=threaded)
        self.context = context
        self.loop = MaintenanceLoop("scheduler", context.clock, context.alarm, threaded=threaded)
        self._attached: dict[int, tuple[ManagedWorker, MaintenanceTask, WorkerEntry]] = {}
        self._worker_ids = count(1)
        self.serializer = context.config.serializer
        self.decode = context.loads

    @abstractmethod
    def _run_maintenance(self) -> int:
        """Does the background work that is due; returns how much that was."""

    @abstractmethod
    def _worker_joined(self, entry: WorkerEntry) -> None: ...

    @abstractmethod
    def _worker_left(self, entry: WorkerEntry) -> None: ...

    @abstractmethod
    def _worker_died(self, entry: WorkerEntry) -> None: ...

    def run_pending(self) -> int:
        self.check_open()
        return self._run_maintenance() + self.deliver_events()

    def finish_listeners(self, wait: Callable[..., None], deadline: int | None) -> None:
        wait(self.context.events.mailboxes())

    def _close_listeners(self, timeout: float | None) -> bool:
        """Delivers the buffered events, then ends the listeners' threads."""
        self.context.events.close()
        mailboxes = self.context.events.mailboxes()
        if not self.runs_threads:
            for mailbox in mailboxes:
                mailbox.close(0)
            self.deliver_events()
            return True
        deadline = None if timeout is None else self.clock.timeline_ms() + round(timeout * 1000)
        ended = True
        for mailbox in mailboxes:
            ended = mailbox.close(self._seconds_left(deadline)) and ended
        return ended

    def deliver_events(self) -> int:
        if self.runs_threads:
            return 0
        return sum(mailbox.drain() for mailbox in self.context.events.mailboxes())

    def encode(self, value: Any, what: str = "the result", /) -> bytes:
        return encode(self.context, value, what)

    def draft_context(self) -> Context:
        return self.context

    def encode_data(self, value: Any, what: str = "data", /) -> bytes:
        return encode_data(self.context, value, what)

    @property
    def retention(self) -> Retention:
        return self.context.retention

    @property
    def max_data_bytes(self) -> int:
        return self.context.max_data_bytes

    def wait_handle(self) -> WaitHandle:
        return Waiter()

    def async_handle(self, group: GroupChoice = ANY) -> LoopWaiter:
        self.start_loop_waker()
        return LoopWaiter(self.post, group)

    @property
    def worker_id_prefix(self) -> str:
        return f"{HOST}:{os.getpid()}"

    def worker_created(self, worker: ManagedWorker, queue: str) -> None:
        self.context.workers.created(worker, queue)

    def attach(
        self,
        worker: ManagedWorker,
        beat: Callable[[], tuple[int, int | None]],
        queue: str,
        status: WorkerStatus,
    ) -> None:
        context = self.context
        worker_id = f"{self.worker_id_prefix}:{next(self._worker_ids)}"
        entry = WorkerEntry(
            worker_id, queue, status, HOST, os.getpid(), worker._started_ms, worker._declarations
        )
        task = MaintenanceTask(
            f"beat of {entry.id}",
            lambda: PassResult(*beat()),
            registry=context.maintenance_stats,
            retry=self.retry,
        )
        self._attached[id(worker)] = (worker, task, entry)
        context.workers.started_or_closed(worker)
        self.beats.add(task)
        self._worker_joined(entry)
        self.beats.start()

    def detach(self, worker: ManagedWorker) -> None:
        self.context.workers.started_or_closed(worker)
        attached = self._attached.pop(id(worker), None)
        if attached is not None:
            _, task, entry = attached
            self.beats.remove(task)
            self._worker_left(entry)

    def died(self, status: WorkerStatus) -> None:
        for _, _, entry in list(self._attached.values()):
            if entry.status is status:
                self._worker_died(entry)

    def warn_of_inherited_workers(self) -> None:
        """Called in a forked child."""
        if self.attached():
            _log.warning(
                "%s: not running in this process, which was forked after the start; workers run "
                "in the parent only. To run jobs in a child process, open its own manager and "
                "workers",
                ", ".join(map(repr, self.attached())),
            )

    def attached(self) -> list[ManagedWorker]:
        return [worker for worker, _, _ in list(self._attached.values())]
