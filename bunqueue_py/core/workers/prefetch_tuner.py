"""`PrefetchTuner`: chooses how many jobs a thread prefetches."""

from __future__ import annotations

AUTO_PREFETCH = 256
"""Maximum number of jobs that a thread takes at once with `prefetch="auto"`."""
KEEP_CLAIM_LOCK_AT = 16
"""A thread that claims at least this many jobs at once may keep the claim lock while it runs them,
which keeps the other threads idle. Such jobs are so short that a second thread would only compete
for the GIL."""
PROBE_EVERY = 64
"""How often, in claims, a worker checks whether its short handlers still wait for I/O. Such
handlers normally run on several threads. For the check, one thread keeps the other threads from
claiming, and measures its own CPU time."""


class PrefetchTuner:
    """Decides how many jobs a slot claims at once, from the duration of earlier jobs. All slots
    share one `PrefetchTuner` without a lock: the worst effect is a bad guess."""

    def __init__(self, fixed: int | None, batch_ms: int, *, shares_gil: bool) -> None:
        #: the target for the total duration of the jobs that a slot claims at once
        self.batch_ms = batch_ms
        self.is_adaptive = fixed is None
        self.jobs_at_once = self._fixed = 1 if fixed is None else fixed
        #: whether the handlers compete for one GIL. False for handlers in worker processes, which
        #: gain nothing from running one at a time
        self._shares_gil = shares_gil
        self._handlers_wait = False
        self._rounds = 0

    def keeps_claim_lock(self, claimed: int) -> bool:
        """Whether a slot that has claimed `claimed` jobs should hold on to the claim lock while it
        runs them. That keeps other threads from claiming, which is faster for very short jobs."""
        if not self.is_adaptive or not self._shares_gil:
            return False
        if claimed < self.jobs_at_once or claimed < KEEP_CLAIM_LOCK_AT:
            return False
        self._rounds += 1
        return not self._handlers_wait or not self._rounds % PROBE_EVERY

    def record(self, ran: int, took_ms: float) -> None:
        """Adjusts `jobs_at_once` after `ran` jobs have taken `took_ms` in total, so that the jobs
        of one claim take at most about `batch_ms`."""
        if took_ms > self.batch_ms:
            self.jobs_at_once = max(1, min(self.jobs_at_once, int(ran * self.batch_ms / took_ms)))
        elif ran >= self.jobs_at_once and took_ms * 2 <= self.batch_ms:
            self.jobs_at_once = min(AUTO_PREFETCH, self.jobs_at_once * 2)

    def record_taken_back(self) -> None:
        """Goes back to claiming one job at a time, because the engine has refused to start a
        prefetched job. Otherwise each cool-down after `RateLimited` would cause hundreds of jobs to
        be claimed and requeued."""
        self.jobs_at_once = 1

    def record_fixed_round(self) -> None:
        """Doubles the number of jobs in a claim, up to the worker's fixed `prefetch`. This
        gradually restores the number after `record_taken_back` has reset it to one."""
        if self.jobs_at_once < self._fixed:
            self.jobs_at_once = min(self._fixed, self.jobs_at_once * 2)

    def record_cpu(self, took_ms: float, cpu_ms: float) -> None:
        """Decides whether the handlers mostly wait for I/O, from the elapsed time and the CPU time
        of jobs whose slot held on to the claim lock to keep the other threads idle."""
        # Handlers count as waiting for I/O if they use the CPU less than a third of the time. A
        # threshold of one half would misjudge a CPU-bound handler, which gets only half of the time
        # if one other thread is busy.
        self._handlers_wait = cpu_ms * 3 < took_ms
