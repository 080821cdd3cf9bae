"""Finds the handlers that still run after their jobs' timeouts. Some of them stop counting against
`concurrency`, so that other jobs can run in their place; see `Replacement`."""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping, Sequence
from typing import Any, NamedTuple, Protocol

from bunqueue_py.core.job import Job
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.workers.options import WorkerOptions
from bunqueue_py.errors import BunqueueError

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
