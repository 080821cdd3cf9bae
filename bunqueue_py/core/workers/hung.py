"""Handlers that outlast their runs, and jobs that may kill their process."""

from __future__ import annotations

import sys
import threading
from collections.abc import Awaitable, Callable, Container, Mapping, Sequence
from contextlib import suppress
from itertools import dropwhile
from traceback import format_list
from types import FrameType
from typing import Any, NamedTuple, Protocol

from cachetools import FIFOCache

from bunqueue_py.core.clock import Clock, elapsed
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.failure import is_caller
from bunqueue_py.core.model.run import fail_fast
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.cpython import call_with_collector_paused
from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.workers.options import WorkerOptions
from bunqueue_py.errors import BunqueueError

# -- stacks ----------------------------------------------------------------------------------------
# Reads the stack trace of a running handler.
#
# Reading a stack does no I/O. So it may be done under a lock, before the handler can react to its
# timeout. The result has only file names, line numbers and function names, and keeps no frame
# objects or local variables alive.


Stack = Sequence[tuple[str, int, str]]
"""The file, line and function of each call, the outermost first."""

_MAX_FRAMES = 100

_awaited: dict[int | None, tuple[Awaitable[Any], int]] = {}
"""For each thread that waits for an async handler: the handler, and the thread of its loop."""


async def awaited_for_thread(thread_id: int, handler: Awaitable[Any]) -> Any:
    """Awaits the handler, for which the thread `thread_id` waits. Meanwhile,
    `stack_of_thread(thread_id)` returns the handler's stack instead of the thread's own."""
    # Save the thread's current entry, to restore it later. Calls can be nested: a handler that
    # advances the clock of a `Harness` lets other handlers run on the same thread.
    outer = _awaited.get(thread_id)
    _awaited[thread_id] = handler, threading.get_ident()
    try:
        return await handler
    finally:
        if outer is None:
            _awaited.pop(thread_id, None)
        else:
            _awaited[thread_id] = outer


def stack_of_thread(thread_id: int | None) -> Stack:
    awaited = _awaited.get(thread_id)
    return _calls_on(thread_id) if awaited is None else stack_of_coroutine(*awaited)


def _calls_on(thread_id: int | None) -> Stack:
    # Pause the garbage collector. In Python 3.11, reading `f_back` can start a collection, which
    # may let the inspected thread run. Python crashes if that thread then leaves the frame being
    # read.
    frames = call_with_collector_paused(_frames_of, thread_id)
    # Drop the outermost frames, which only start the thread, the process or the event loop.
    return _from_application(list(dropwhile(_is_outside_worker, reversed(frames))))


def _frames_of(thread_id: int | None) -> list[FrameType]:
    frames = []
    frame = sys._current_frames().get(thread_id or 0)
    while frame is not None:
        frames.append(frame)
        frame = frame.f_back
    return frames


def _is_outside_worker(frame: FrameType) -> bool:
    module = str(frame.f_globals.get("__name__"))
    return not module.startswith(("bunqueue_py.core.workers.", "bunqueue_py.processes."))


def stack_of_coroutine(coroutine: Any, loop_thread_id: int | None) -> Stack:
    """Returns the coroutine's chain of `await`. If the coroutine is running, and so blocks its
    event loop, returns the stack of the loop's thread instead."""
    if getattr(coroutine, "cr_running", False):
        return _calls_on(loop_thread_id)
    # Pause the garbage collector, since a collection may let the loop's thread run. Python 3.11
    # crashes if the coroutine ends while `cr_frame` is being read.
    return _from_application(call_with_collector_paused(_awaiting_frames, coroutine))


def _awaiting_frames(coroutine: Any) -> list[FrameType]:
    frames = []
    while frame := getattr(coroutine, "cr_frame", None) or getattr(coroutine, "gi_frame", None):
        frames.append(frame)
        coroutine = getattr(coroutine, "cr_await", None) or getattr(coroutine, "gi_yieldfrom", None)
    return frames


def _from_application(frames: list[FrameType]) -> Stack:
    return [
        (frame.f_code.co_filename, frame.f_lineno or 0, frame.f_code.co_name)
        for frame in list(dropwhile(is_caller, frames))[-_MAX_FRAMES:]
    ]


def stack_lines(stack: Stack) -> list[str]:
    """Formats the stack like a traceback. This reads source files, so no lock may be held."""
    calls = [(file, line, function, None) for file, line, function in stack]
    return "".join(format_list(calls)).splitlines()


# -- hung ------------------------------------------------------------------------------------------
# Finds the handlers that still run after their jobs' timeouts. Some of them stop counting against
# `concurrency`, so that other jobs can run in their place; see `Replacement`.


_log = get_logger("bunqueue_py.worker")

HUNG_AFTER_MS = 1_000
"""A handler hangs if it still runs this long after its job's timeout."""
DEFAULT_MAX_HUNG = 8


class Replacement(NamedTuple):
    """How many hung handlers at a time give up their slots, and how long after their timeouts."""

    most: int
    after_ms: int


def replacement_of(options: WorkerOptions) -> Replacement:
    """By default, a handler keeps its slot for as long as its job's retry waits for it. A worker
    may have few slots because its handlers must not overlap, and a slow call is not yet a hung one.
    A worker process is killed at its timeout, so it needs no replacement."""
    if options.max_hung is not None:
        return Replacement(options.max_hung, HUNG_AFTER_MS)
    most = 0 if options.executor == "process" else DEFAULT_MAX_HUNG
    return Replacement(most, max(HUNG_AFTER_MS, options.lease_ms))


class StuckWorkerError(BunqueueError):
    """Ends a CLI command whose worker cannot start jobs because all its handlers hang. A service
    manager can then restart the command."""


class Runners(Protocol):
    """What `HungHandlers` needs from an executor. A runner is whatever calls a handler: a slot, or
    the call of a coroutine."""

    def handlers_that_may_hang(self) -> Mapping[Any, Sequence[Job]]:
        """Returns the jobs whose handlers have not returned, by the runner (a thread's slot or a
        coroutine call) that runs them."""

    def free_slot_of(self, runner: Any) -> bool:
        """Stops counting the hung handler of `runner` against `concurrency`, so that another job
        can start. Returns False if that is not possible yet."""

    def blocks_all_slots(self, runner: Any) -> bool:
        """Whether the handler of `runner` blocks the event loop, so that no other job can run."""


class HungHandlers:
    """Tracks the handlers of one worker that keep running after their jobs' timeouts.

    `ended_tokens` has the tokens of the runs that the engine has ended recently. Only these runs
    can count as hung. The elapsed time alone does not show that a run has timed out, because
    timeouts are extended when the process was suspended.
    """

    def __init__(
        self,
        queue: str,
        options: WorkerOptions,
        ended_tokens: Container[str | None],
        on_stuck: Callable[[], None],
    ) -> None:
        self._queue = queue
        self._options = options
        self._replacement = replacement_of(options)
        self._lapse_ms = max(0, options.lease_ms - HUNG_AFTER_MS)
        self._ended_tokens = ended_tokens
        self._on_stuck = on_stuck
        #: from when a handler counts as hung, by the token of its first job
        self._hung_from_ms: dict[str | None, int] = {}
        #: the job tokens of the hung handlers that no longer count against `concurrency`
        self._replaced: set[str | None] = set()
        #: for the token of each job whose handler hangs: True if the handler no longer counts
        #: against `concurrency`
        self.runs: dict[str | None, bool] = {}
        #: the runners whose handlers have hung for a whole `lock_duration`
        self.lapsed: list[Any] = []
        #: whether hung handlers kept the worker from starting any job at the last `check`
        self.is_stuck = False
        #: whether it is stuck, and only a restart of the process can be expected to help
        self.needs_restart = False

    def check(self, runners: Runners, now: int) -> int | None:
        """Finds the hung handlers, frees some of their slots, and calls `on_stuck` once only a
        restart can help. Returns when to check again, or `None`. Only the heartbeat thread calls
        this."""
        running = runners.handlers_that_may_hang()
        self._note_ended_runs(running, now)
        hung = self._hung_for(0, running, now)
        self._replaced &= {job.token for job in hung.values()}
        wait_ms = self._replacement.after_ms - HUNG_AFTER_MS
        replaceable = self._hung_for(wait_ms, running, now)
        self.lapsed = list(self._hung_for(self._lapse_ms, running, now))
        is_blocked = any(map(runners.blocks_all_slots, hung))
        if not is_blocked:
            self._replace(runners, replaceable)
        self.runs = {
            job.token: first.token in self._replaced
            for runner, first in hung.items()
            for job in running[runner]
        }
        self._note_stuck(len(replaceable), is_blocked=is_blocked)
        delays_ms = 0, wait_ms, self._lapse_ms
        times_ms = [ms + later for ms in self._hung_from_ms.values() for later in delays_ms]
        return min((ms for ms in times_ms if ms > now), default=None)

    def check_lapsed(self, runners: Runners, now: int) -> None:
        """Renews only `lapsed`, for a closing worker, which replaces no handler."""
        running = runners.handlers_that_may_hang()
        self._note_ended_runs(running, now)
        self.lapsed = list(self._hung_for(self._lapse_ms, running, now))

    def _hung_for(self, ms: int, running: Mapping[Any, Sequence[Job]], now: int) -> dict[Any, Job]:
        """Returns the first job of each runner whose handler has counted as hung for that long."""
        return {
            runner: jobs[0]
            for runner, jobs in running.items()
            if self._hung_from_ms.get(jobs[0].token, now + 1) + ms <= now
        }

    def _replace(self, runners: Runners, replaceable: Mapping[Any, Job]) -> None:
        for runner, job in replaceable.items():
            has_room = len(self._replaced) < self._replacement.most
            if has_room and job.token not in self._replaced and runners.free_slot_of(runner):
                self._replaced.add(job.token)
                self._log_replacement(job)

    def _note_stuck(self, replaceable: int, *, is_blocked: bool) -> None:
        was_stuck = self.is_stuck
        needed_restart = self.needs_restart
        is_used_up = replaceable >= self._options.concurrency + self._replacement.most
        self.is_stuck = is_blocked or is_used_up
        # A blocked event loop may only be in one slow call, so by default it gets no restart.
        self.needs_restart = is_used_up or (is_blocked and self._options.max_hung is not None)
        if self.is_stuck and not was_stuck:
            self._log_stuck(is_blocked)
        if self.needs_restart and not needed_restart:
            self._on_stuck()

    @property
    def is_watching(self) -> bool:
        """Whether the last check has found a handler that still ran after the engine had ended its
        run. Only jobs that have a timeout count."""
        return bool(self._hung_from_ms)

    def _note_ended_runs(self, running: Mapping[Any, Sequence[Job]], now: int) -> None:
        known = self._hung_from_ms
        self._hung_from_ms = {}
        for jobs in running.values():
            token = jobs[0].token
            if hung_from_ms := known.get(token) or self._hung_from(jobs, now):
                self._hung_from_ms[token] = hung_from_ms

    def _hung_from(self, jobs: Sequence[Job], now: int) -> int | None:
        latest_ms = now
        for job in jobs:
            timeout_ms = job._options.timeout_ms
            if timeout_ms is None or job.token not in self._ended_tokens:
                return None
            # A cancelled run ends early, but its handler counts as hung only after the job's
            # timeout has passed too.
            latest_ms = max(latest_ms, (job._started_ms or now) + timeout_ms)
        return latest_ms + HUNG_AFTER_MS

    def _log_replacement(self, job: Job) -> None:
        _log.warning(
            "queue %r: job %r (%s) still runs after its timeout, so other jobs get its slot "
            "(%d of max_hung=%d)",
            self._queue,
            job.name,
            job.id,
            len(self._replaced),
            self._replacement.most,
            extra={"queue": self._queue, "job_id": job.id},
        )

    def _log_stuck(self, is_blocked: bool) -> None:
        if is_blocked:
            advice = "A handler blocks the event loop: make it a plain function"
        else:
            advice = f"max_hung={self._replacement.most} is used up, so the process needs a restart"
        text = "queue %r: all slots of a worker hang after their timeouts, and it starts no job. %s"
        _log.error(text, self._queue, advice)


# -- overruns --------------------------------------------------------------------------------------
# Tells the engine when a handler has returned whose run had timed out, was cancelled or was given
# up by a close. Until then the run is an overrun, which keeps other jobs waiting; see
# `Operations.end_overruns`.


POLL_MS = 50
"""How often the worker looks whether the handlers of overruns have returned."""
ARRIVAL_MS = 250
"""How long the worker waits for a job whose run has ended before the claim has returned it."""


class _Overrun(NamedTuple):
    job_id: str
    #: before this time, the handler may have yet to start
    arrives_ms: int
    until_ms: int


class Overruns:
    """The overruns of one worker. Any thread may call the methods.

    - `running_tokens`: returns the tokens of the jobs whose handlers run or are about to start.
    - `is_replaced`: whether the handler with that token has hung, and has given up its slot.
    - `send`: reports tokens to the engine.
    """

    def __init__(
        self,
        queue: str,
        lease_ms: int,
        running_tokens: Callable[[], Container[str | None]],
        is_replaced: Callable[[str], object],
        send: Callable[[list[str]], None],
    ) -> None:
        self._queue = queue
        self._lease_ms = lease_ms
        self._running_tokens = running_tokens
        self._is_replaced = is_replaced
        self._send = send
        self.by_token: dict[str, _Overrun] = {}

    def note(self, job_id: str, token: str, now: int, *, has_arrived: bool) -> None:
        """Records that the run has ended. May be called under a shard's lock."""
        arrives_ms = now if has_arrived else now + ARRIVAL_MS
        self.by_token[token] = _Overrun(job_id, arrives_ms, now + self._lease_ms)

    def runs(self) -> list[tuple[str, str]]:
        """Returns the job's id and the token of each overrun."""
        return [(each.job_id, token) for token, each in self.by_token.copy().items()]

    def report(self, now: int, *, is_last: bool = False) -> int | None:
        """Reports the handlers that have returned or are given up. Returns when the next of the
        others is given up, or `None` if there are none. `is_last`: the worker starts no more
        handlers."""
        if not self.by_token:
            return None
        overruns = self.by_token.copy()
        running = self._running_tokens()
        ended = []
        for token, overrun in overruns.items():
            if now >= overrun.until_ms:
                if self.by_token.pop(token, None) and token in running:
                    self._log_given_up(overrun.job_id)
                # The engine would wait longer if the handler has called `extend_lock`.
                ended.append(token)
            elif self._is_replaced(token) or (
                token not in running and (is_last or now >= overrun.arrives_ms)
            ):
                ended.append(token)
        if ended:
            # After an error, the next call sends the tokens again, unless they were given up.
            with suppress(BunqueueError), fail_fast():
                self._send(ended)
                for token in ended:
                    self.by_token.pop(token, None)
        return min((each.until_ms for each in self.by_token.copy().values()), default=None)

    def _log_given_up(self, job_id: str) -> None:
        _log.error(
            "queue %r: the handler of job %s still runs %g s (lock_duration) after its run has "
            "ended. Its retry, and the jobs that have waited for it, may now run beside it",
            self._queue,
            job_id,
            self._lease_ms / 1000,
            extra={"queue": self._queue, "job_id": job_id},
        )


# -- late timeouts ---------------------------------------------------------------------------------
# Makes sure that a timeout is reported even if the worker learns of it after the handler returned.
#
# If the engine is in another process, a handler that watches `job.cancelled` can return before the
# engine's notice of the timeout arrives. The worker then needs two events, which come in either
# order. The notice says that a run has timed out, but the worker no longer finds the `Job` for it.
# When the engine refuses the handler's outcome, the worker has the `Job`, but not the reason. The
# timeout is reported at the second of these events.


MAX_RUNS = 256


class LateTimeouts:
    def __init__(self) -> None:
        self._lock = make_lock("late timeouts", LEAF)
        #: by token, the jobs whose outcome the engine has refused before it said why their runs
        #: ended
        self._refused: FIFOCache[str | None, Job] = FIFOCache(MAX_RUNS)
        #: for the token of each run that the engine has ended: True if the run timed out, but the
        #: timeout could not be reported yet because the worker no longer had the job
        self._noticed: FIFOCache[str | None, bool] = FIFOCache(MAX_RUNS)

    def note_end(self, token: str, running: Job | None, *, timed_out: bool) -> Job | None:
        """Records that the engine has ended the run with `token`. Returns the job whose end the
        caller should report, or `None`.

        - If the worker still has the job, the caller passes it as `running`, and gets it back.
        - Otherwise the job is returned only if the run timed out, and the engine has already
          refused the handler's late result or error.
        """
        with self._lock:
            refused = self._refused.pop(token, None)
            job = refused if running is None and timed_out else running
            self._noticed[token] = timed_out and job is None
        return job

    def note_refusal(self, job: Job) -> bool:
        """Records that the engine has refused the job's outcome. Returns True if the run is known
        to have timed out and that was not reported yet. The caller then reports the timeout."""
        if job._options.timeout_ms is None:
            return False
        with self._lock:
            if job.token not in self._noticed:
                self._refused[job.token] = job
            return self._noticed.pop(job.token, False)


# -- isolation -------------------------------------------------------------------------------------
# Lets a job that was lost twice run alone in its process, so that the next crash has one suspect.
#
# A crash ends the handlers of all queues, so all workers of a process share one `Isolation`. From
# the claim of such a job until its outcome is reported, the isolation blocks the start of other
# jobs. The job itself starts when the running handlers have returned.
#
# One crash can leave many suspects. So that other queues do not wait for all of them, each job that
# has run alone is followed by a turn in which only ordinary jobs start.
#
# A handler may wait for another job, which would then never start. So the isolation has a deadline,
# which is renewed whenever a job starts alone. After the deadline nothing is blocked, until all
# isolated jobs of the process have ended.


LIMIT_MS = 60_000
"""The time limit for isolating a job that is suspected of a crash. The job waits at most this long
for other handlers to return, and then keeps other jobs from starting for at most this long."""
MIN_TURN_S = 0.05
MAX_TURN_S = 1.0
"""The bounds of a turn: the period after a job has run alone, in which only ordinary jobs start.
Within these bounds, a turn lasts as long as that job has run. Turns use real time even with a
virtual clock, because the workers poll in real time."""
POLL_S = 0.01
"""How often a worker checks whether it may start a job, while some job runs alone or waits to do
so. Because workers poll, an ordinary job need not notify them when it ends."""


class Isolation:
    """Decides which handlers may start, so that a job that is suspected of a crash (an isolated
    job) runs alone in the process.

    A `runner` is whatever calls a handler: a thread's slot, or the call of a coroutine. Ordinary
    jobs take no lock while there is no isolated job.
    """

    def __init__(self, limit_ms: int) -> None:
        self._limit_ms = limit_ms
        self.reset()

    def reset(self) -> None:
        """Forgets all jobs and running handlers. Also called in the child after a fork, where the
        parent's handlers do not run."""
        self._lock = make_lock("isolation", LEAF)
        self._runners: set[object] = set()
        #: the tokens of the jobs that must run alone, from their claim until their end
        self.tokens: set[str | None] = set()
        #: The time until which a job that must run alone keeps other jobs from starting. The time
        #: is stored with its clock, because each manager may have a different clock.
        self._deadline: tuple[Clock, int] | None = None
        #: the runner whose job has started alone, and when it did
        self._alone: object = None
        self._alone_since_s = 0.0
        self._turn_until_s = 0.0

    @property
    def is_blocking(self) -> bool:
        """Whether ordinary jobs must not start now, because a job runs alone or waits to do so."""
        return self._is_before_deadline() and not self._turn_left_s()

    def _turn_left_s(self) -> float:
        return max(0.0, self._turn_until_s - elapsed.monotonic())

    def _is_before_deadline(self) -> bool:
        if not self.tokens or self._deadline is None:
            return False
        clock, until_ms = self._deadline
        return clock.timeline_ms() < until_ms

    def add(self, token: str | None, clock: Clock) -> None:
        """Notes that a worker has claimed a job that must run alone."""
        with self._lock:
            if not self.tokens:
                self._renew_deadline(clock)
            self.tokens.add(token)

    def remove(self, token: str | None) -> None:
        """Forgets a job that had to run alone, after it has ended or was requeued."""
        self.tokens.discard(token)

    def enter(self, runner: object) -> bool:
        """Registers `runner`, a thread's slot or a coroutine call, as running ordinary jobs.
        Returns False instead if a job that must run alone blocks them. After True, the runner must
        call `leave` when its jobs have ended."""
        # Add the runner before checking `tokens`. If another thread claims a job that must run
        # alone at this instant, either that job waits for this runner, or the check finds its
        # token.
        self._runners.add(runner)
        if not self.tokens:
            return True
        with self._lock:
            if self.is_blocking:
                self._runners.discard(runner)
                return False
            return True

    def enter_alone(self, runner: object, clock: Clock) -> bool:
        """Returns whether `runner` may now start a job that must run alone. The job waits until no
        other handler runs, or until the deadline. It also waits out any period that is reserved for
        ordinary jobs. After True, the runner must call `leave` later."""
        with self._lock:
            if self._turn_left_s():
                return False
            if not self._runners:
                self._renew_deadline(clock)
                self._alone = runner
                self._alone_since_s = elapsed.monotonic()
            elif self.is_blocking:
                return False
            self._runners.add(runner)
            return True

    def leave(self, runner: object) -> None:
        if runner is self._alone:
            self._begin_turn()
        self._runners.discard(runner)

    def _begin_turn(self) -> None:
        with self._lock:
            self._alone = None
            assert self._deadline is not None
            clock, until_ms = self._deadline
            if clock.timeline_ms() >= until_ms:
                # The time limit of the isolation has passed, so ordinary jobs can start anyway.
                # There is no need to reserve a period for them.
                return
            now = elapsed.monotonic()
            self._turn_until_s = now + min(max(now - self._alone_since_s, MIN_TURN_S), MAX_TURN_S)
            self._renew_deadline(clock)

    def _renew_deadline(self, clock: Clock) -> None:
        # After a job has run alone, ordinary jobs may start for a short time (`turn_ms`). Add that
        # time, so that the last of them also has the full `_limit_ms` to finish.
        turn_ms = round(self._turn_left_s() * 1000)
        self._deadline = clock, clock.timeline_ms() + turn_ms + self._limit_ms


process_isolation = Isolation(LIMIT_MS)
forks.on_fork(process_isolation.reset)
