"""The loop that runs maintenance tasks on one thread. It sleeps until a task is due, and deals with
tasks that fail."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import NamedTuple

from bunqueue_py.core.clock import Clock
from bunqueue_py.core.engine.alarms import NEVER, Alarm, DueTime
from bunqueue_py.core.engine.circuit_breaker import MaintenanceRegistry, RetryPolicy
from bunqueue_py.core.model.failure import bounded
from bunqueue_py.core.util.locks import LEAF, holds_engine_locks, make_lock
from bunqueue_py.core.util.logs import get_logger, warn_once
from bunqueue_py.core.util.threads import join_thread, spawn
from bunqueue_py.errors import ManagerClosedError

_log = get_logger("bunqueue_py.tasks")
MIN_WORK_NS = 1_000_000
"""The scheduler thread works at least this long before it pauses for other threads."""
MAX_WORK_NS = 5 * MIN_WORK_NS
"""The scheduler thread works at most this long between two pauses, because Python then switches
to another thread anyway."""
PAUSE_MS = 1
"""How long the scheduler thread pauses if no other thread is waiting for the GIL."""
BUSY_PAUSE_MS = 5
"""How long the scheduler thread pauses if other threads are waiting for the GIL."""
SHARE = 10
"""While other threads are busy, the scheduler thread aims to work `1 / SHARE` of the time."""


@holds_engine_locks
class LetOthersRun:
    """Pauses a long maintenance task, so that other threads get the GIL. Only one scheduler
    thread may call an instance, between two batches of work and with no lock held.

    A busy Python thread keeps the GIL for the switch interval of 5 ms, even if it holds locks only
    briefly. Each call that the application makes during maintenance would wait that long. So the
    task pauses briefly after each millisecond of work.

    If the task does not get the GIL back at once, other threads are busy, and the task pauses
    longer. Then fewer than 1 % of the application's calls are delayed, each by one batch only.
    """

    def __init__(self, clock: Clock, stopping: Callable[[], bool]) -> None:
        self._clock = clock
        self._stopping = stopping
        #: This lock is never released. A pause is a wait for it that times out.
        self._lock = threading.Lock()
        self._lock.acquire()
        self._pause_ms = PAUSE_MS
        self._work_ns = MIN_WORK_NS
        self._since = 0

    def begin(self) -> None:
        """Starts timing the work until the first pause. Called before the due maintenance tasks
        run."""
        self._since = self._clock.elapsed_ns()

    def __call__(self) -> None:
        """Sleeps briefly if the scheduler thread has worked for `_work_ns` without a pause,
        unless the thread is being stopped."""
        clock = self._clock
        now = clock.elapsed_ns()
        if now - self._since < self._work_ns or self._stopping():
            return
        clock.wait(self._lock, self._pause_ms)
        self._since = clock.elapsed_ns()
        away = self._since - now
        busy = away > (self._pause_ms + PAUSE_MS) * 1_000_000
        self._pause_ms = BUSY_PAUSE_MS if busy else PAUSE_MS
        self._work_ns = min(max(MIN_WORK_NS, away // SHARE), MAX_WORK_NS) if busy else MIN_WORK_NS


def keep_running() -> None:
    """Does nothing. A maintenance loop without a scheduler thread calls this function instead of
    pausing with `LetOthersRun`."""


class PassResult(NamedTuple):
    """The result of one pass (one run) of a maintenance task.

    - `done`: how many items the pass has handled.
    - `next_due`: when the next pass is due, in ms on the engine's monotonic clock. With `None`, the
      task waits until other code schedules it.
    - `late_ms`: how late the work was, if that differs from how late the pass itself was.
    """

    done: int
    next_due: int | None
    late_ms: int | None = None


class MaintenanceTask:
    """A function (`tick`) that the maintenance loop calls, and the statistics of those calls.

    - With a `due_time`, the task runs when that time has come.
    - Without one, the task runs whenever the loop runs its tasks. The optional `next_due` then
      returns when the task will next have work.
    - After a failure, the task does not run until its retry is due, even if the loop wakes earlier.
    """

    def __init__(
        self,
        name: str,
        tick: Callable[[], PassResult],
        due_time: DueTime | None = None,
        *,
        registry: MaintenanceRegistry | None = None,
        retry: RetryPolicy | None = None,
        next_due: Callable[[], int | None] | None = None,
    ) -> None:
        self.name = name
        self.tick = tick
        self.due_time = due_time
        self.next_due = next_due
        self._registry = MaintenanceRegistry(5) if registry is None else registry
        self._retry = RetryPolicy() if retry is None else retry
        #: when a failed task is tried again
        self.not_before = 0
        self.stats = self._registry.add(name)
        self._last_error: type[BaseException] | None = None

    def run(self, clock: Clock, late_ms: int = 0, *, catch_all: bool = True) -> PassResult:
        """Runs the task once if it is due. Logs the task's exceptions instead of raising them, so
        that the other tasks still run. Without `catch_all`, exceptions such as `KeyboardInterrupt`
        do reach the caller."""
        now = clock.timeline_ms()
        if now < self.not_before:
            return PassResult(0, self.not_before)
        if self.due_time is not None:
            late = self.due_time.take(now)
            if late is None:
                return PassResult(0, self.due_time.due_ms if self.due_time.due_ms < NEVER else None)
            late_ms = late
        began, _ = clock.effort()
        try:
            result = self.tick()
        except ManagerClosedError:
            return PassResult(0, None)
        except BaseException as error:  # A failing task must not stop the other tasks.
            if not catch_all and not isinstance(error, Exception):
                if self.due_time is not None:
                    self.due_time.arm(now)
                raise
            self.stats.ran(now, clock.effort()[0] - began, late_ms)
            return self._failed(error, now)
        self.not_before = 0
        if result.late_ms is not None:
            late_ms = result.late_ms
        self.stats.ran(now, clock.effort()[0] - began, late_ms)
        if self.stats.in_a_row and self._registry.recovered(self.stats):
            self._retry.on_change(self.name, None)
        if self.due_time is not None and result.next_due is not None:
            self.due_time.arm(result.next_due)
        return result

    def end(self) -> None:
        """Deletes the task's statistics."""
        self._registry.remove(self.name)

    def _failed(self, error: BaseException, now: int) -> PassResult:
        text = bounded(f"{type(error).__name__}: {_error_text(error)}", 500)
        stats = self.stats
        opens = self._registry.failed(stats, now, text)
        delay = min(self._retry.first << min(stats.in_a_row - 1, 10), self._retry.slow)
        if stats.open_since_ms is not None:
            delay = self._retry.slow
        self.not_before = now + delay
        if self.due_time is not None:
            self.due_time.arm(self.not_before)
        if stats.in_a_row == 1 or type(error) is not self._last_error:
            message = "maintenance task %r failed; it is retried until it succeeds"
            _log.error(message, self.name, exc_info=error)
        self._last_error = type(error)
        if opens:
            self._retry.on_change(self.name, text)
        return PassResult(0, self.not_before)


def _error_text(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:  # the __str__ of an application's exception may raise
        return "(its text raised)"


@holds_engine_locks
class MaintenanceLoop:
    """Runs maintenance tasks when they are due. `alarm` holds the next wake-up time.

    If `threaded`, it does so on one thread named `bunqueue-<name>`, which starts when it is first
    needed. Otherwise the engine calls `run_pass`.
    """

    def __init__(self, name: str, clock: Clock, alarm: Alarm, *, threaded: bool) -> None:
        self._name = name
        self._clock = clock
        self._alarm = alarm
        self._lock = make_lock(f"loop {name}", LEAF)
        self.tasks: tuple[MaintenanceTask, ...] = ()
        self._thread: threading.Thread | None = None
        #: The thread that runs this loop stores itself here. If an exception interrupts `start`, a
        #: second thread may be started later. That thread finds this field set, and ends.
        self._runner: threading.Thread | None = None
        self._stopping = False
        self._owed_ms: int | None = None
        self._threaded = threaded
        self._pauses = LetOthersRun(clock, lambda: self._stopping) if threaded else None
        #: Pauses a long task so that other threads can run. Tasks call it between two batches, with
        #: no lock held.
        self.let_others_run: Callable[[], None] = self._pauses or keep_running
        #: The loop's thread calls this function each time before it runs the due tasks, with no
        #: lock held. The argument is how many ms late the thread is.
        self.on_pass: Callable[[int], None] | None = None
        #: How many ms after its wake-up time the thread began the current `run_pass`. It is 0 if
        #: the engine calls `run_pass` directly.
        self.late_ms = 0
        #: Called when the thread wakes before any task is due. Returns whether to call `run_pass`
        #: anyway, as after a jump of the wall clock.
        self.needs_pass: Callable[[], bool] = lambda: False
        alarm.served = not threaded
        alarm.needs_start = threaded and alarm.due_ms < NEVER
        alarm.start = self._start_or_warn

    def add(self, task: MaintenanceTask) -> None:
        """Adds a maintenance task, which the next `run_pass` will include."""
        with self._lock:
            self.tasks = (*self.tasks, task)

    def remove(self, task: MaintenanceTask) -> None:
        """Removes a maintenance task. A `run_pass` in progress may still run the task once."""
        with self._lock:
            self.tasks = tuple(t for t in self.tasks if t is not task)
        task.end()

    def start(self) -> None:
        """Starts the loop's thread, unless it already runs or the loop is not `threaded`."""
        alarm = self._alarm
        with self._lock:
            alarm.needs_start = False
            if alarm.served or self._stopping:
                return
            alarm.served = True
        try:
            self._thread = spawn(self._name, self._run, never_waits=True)
        except BaseException:  # The system may be out of threads. The next `start` tries again.
            alarm.served = False
            alarm.needs_start = True
            raise

    def _start_or_warn(self) -> None:
        """Starts the thread for a call that has already taken effect, and so must not fail. If the
        system refuses the thread, the next call tries again."""
        try:
            self.start()
        except RuntimeError as error:
            warn_once(f"the system refuses a thread, so timeouts and schedules wait: {error}")

    def run_pass(self) -> int:
        """Runs all tasks that are due, and schedules the loop's next wake-up for when the next task
        is due. Returns the number of items that the tasks have handled."""
        clock = self._clock
        late_ms = self.late_ms
        self._alarm.clear()
        if self._pauses is not None:
            self._pauses.begin()
        done = 0
        earliest = NEVER
        now = clock.timeline_ms()
        try:
            for task in self.tasks:
                due_time = task.due_time
                if due_time is not None and due_time.due_ms > now:
                    if due_time.due_ms < earliest:
                        earliest = due_time.due_ms
                    continue
                result = task.run(clock, late_ms, catch_all=self._threaded)
                done += result.done
                due = result.next_due
                if due is not None and due < earliest:
                    earliest = due
        except BaseException:
            # Ctrl-C has interrupted this call. Schedule an immediate wake-up for the tasks that
            # have not run yet.
            self._alarm.set(clock.timeline_ms())
            raise
        if earliest < NEVER:
            self._alarm.set(earliest)
        return done

    def look_ahead(self) -> int:
        """Sets the loop's next wake-up to the earliest time at which a task has work, and returns
        that time.

        The wake-up may move to a later time, because it may have been scheduled for a job that has
        ended since. Call this only when nothing is due now and no other thread uses the engine.
        """
        earliest = NEVER
        for task in self.tasks:
            if task.due_time is not None:
                due: int | None = task.due_time.due_ms
            elif task.next_due is None or task.not_before:
                due = task.run(self._clock).next_due
            else:
                due = task.next_due()
            if due is not None:
                earliest = min(earliest, due)
        self._alarm.move(earliest)
        return earliest

    def stop(self, timeout: float | None = None) -> bool:
        """Stops the loop's thread, and returns whether it ended within `timeout`. It is safe to
        call this before `start`, or twice. If the loop's own thread calls it, that thread ends
        after the current `run_pass`."""
        with self._lock:
            self._stopping = True
        self._alarm.ring()
        thread = self._runner or self._thread
        if thread is None or thread is threading.current_thread():
            return True
        return join_thread(thread, timeout)

    def turn(self) -> None:
        """Runs the maintenance tasks if any are due. The loop's thread calls this after each
        wake-up."""
        due = self._alarm.due_ms
        now = self._clock.timeline_ms()
        if due > now and self.needs_pass():
            due = now
        if due <= now:
            self._owed_ms = due
            self.late_ms = now - due
            if self.on_pass is not None:
                self.on_pass(self.late_ms)
            self.run_pass()
            self.late_ms = 0
            self._owed_ms = None

    def behind_ms(self, now: int) -> int:
        """Returns how many ms ago the loop's unfinished work became due, whether or not the work
        has started. Returns 0 if nothing is due. Other threads call this to see whether the loop is
        stuck."""
        owed = self._owed_ms
        return max(0, now - (self._alarm.due_ms if owed is None else owed))

    def _run(self) -> None:
        with self._lock:
            if self._runner is not None:
                return
            self._runner = threading.current_thread()
        while not self._stopping:
            self.turn()
            if not self._stopping:
                self._alarm.sleep(self._clock)
