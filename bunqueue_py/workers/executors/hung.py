"""Finds the handlers that still run after their jobs' timeouts. Up to `max_hung` of them stop
counting against `concurrency`, so that other jobs can run in their place."""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping, Sequence
from typing import Any, Protocol

from bunqueue_py._util.loggers import get_logger
from bunqueue_py.errors import BunqueueError
from bunqueue_py.job import Job
from bunqueue_py.workers.options import WorkerOptions

_log = get_logger("bunqueue_py.worker")

HUNG_AFTER_MS = 1_000
"""A handler hangs if it still runs this long after its job's timeout."""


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
        self._ended_tokens = ended_tokens
        self._on_stuck = on_stuck
        #: from when a handler counts as hung, by the token of its first job
        self._hung_from_ms: dict[str | None, int] = {}
        #: the job tokens of the hung handlers that no longer count against `concurrency`
        self._replaced: set[str | None] = set()
        #: for the token of each job whose handler hangs: True if the handler no longer counts
        #: against `concurrency`
        self.runs: dict[str | None, bool] = {}
        #: whether hung handlers kept the worker from starting any job at the last `check`
        self.is_stuck = False

    def check(self, runners: Runners, now: int) -> int | None:
        """Finds the hung handlers, frees up to `max_hung` of their slots, and calls `on_stuck` once
        all slots hang. Returns when the next handler will count as hung, or `None`. Only the
        heartbeat thread calls this."""
        running = runners.handlers_that_may_hang()
        self._note_ended_runs(running, now)
        hung = {
            runner: jobs[0]
            for runner, jobs in running.items()
            if self._hung_from_ms.get(jobs[0].token, now + 1) <= now
        }
        self._replaced &= {job.token for job in hung.values()}
        max_hung = self._options.max_hung or 0
        is_blocked = any(map(runners.blocks_all_slots, hung))
        for runner, job in hung.items():
            has_room = len(self._replaced) < max_hung and not is_blocked
            if has_room and job.token not in self._replaced and runners.free_slot_of(runner):
                self._replaced.add(job.token)
                self._log_replacement(job)
        self.runs = {
            job.token: first.token in self._replaced
            for runner, first in hung.items()
            for job in running[runner]
        }
        was_stuck = self.is_stuck
        self.is_stuck = is_blocked or len(hung) >= self._options.concurrency + max_hung
        if self.is_stuck and not was_stuck:
            self._log_stuck(is_blocked)
            self._on_stuck()
        return min((ms for ms in self._hung_from_ms.values() if ms > now), default=None)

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
            self._options.max_hung,
            extra={"queue": self._queue, "job_id": job.id},
        )

    def _log_stuck(self, is_blocked: bool) -> None:
        if is_blocked:
            advice = (
                "A handler blocks the event loop: make it a plain function, and set max_hung "
                "(--max-hung)"
            )
        elif self._options.max_hung is None:
            advice = 'Set max_hung (--max-hung) to replace hung threads, or use executor="process"'
        else:
            advice = f"max_hung={self._options.max_hung} is used up, so the process needs a restart"
        text = "queue %r: all slots of a worker hang after their timeouts, and it starts no job. %s"
        _log.error(text, self._queue, advice)
