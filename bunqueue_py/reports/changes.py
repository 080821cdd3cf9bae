"""Changes the jobs that an operator has seen, and reports which were skipped and why."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from itertools import groupby

from bunqueue_py.core.engine.error_texts import retry_error
from bunqueue_py.core.engine.operation_values import Refusal, Refusals
from bunqueue_py.core.engine.operations import Operations
from bunqueue_py.core.job import Job, not_found_error, turns_of
from bunqueue_py.core.model.bulk_order import Unfinished, batches, cancel_all, retry_all
from bunqueue_py.core.model.failure import cancellation
from bunqueue_py.core.model.rows import linked_ids
from bunqueue_py.core.model.search import ALL_JOBS, JobFilter
from bunqueue_py.core.model.selection import Load, Order, Scope, Trait, Window, skipped_by_retries
from bunqueue_py.core.model.sequences import Turns, with_predecessors
from bunqueue_py.core.model.states import UNFINISHED, WAITING_STATES
from bunqueue_py.core.util.display import counted
from bunqueue_py.errors import BunqueueError, JobStateError
from bunqueue_py.types import JobState

SKIP_REASONS = {
    "changed": "whose state has changed meanwhile",
    "gone": "that no longer existed",
    "running": "that had started to run",
    "blocked": "whose retry is blocked by a dependency, a duplicate, at_most_once or a ttl",
}
"""Why an action skips jobs, in words that follow "3 jobs"."""


def skipped_text(skipped: Mapping[str, int]) -> str:
    """Describes the skipped jobs, or returns "" if there are none.

    >>> skipped_text({"gone": 1, "changed": 2, "running": 0})
    '2 jobs whose state has changed meanwhile, and 1 job that no longer existed'
    """
    return ", and ".join(
        f"{counted(skipped[reason], 'job')} {words}"
        for reason, words in SKIP_REASONS.items()
        if skipped.get(reason, 0) > 0
    )


def changed_error(job_id: str) -> JobStateError:
    text = f"job {job_id} was skipped, because its state has changed meanwhile"
    return JobStateError(text, job_id=job_id)


class Changes:
    """Changes jobs that are still in the states in which they were read, and counts them. The
    engine skips each job that has finished or was retried after `seen_ms`.

    - `done`: how many jobs were changed.
    - `skipped`: how many were not, by the keys of `SKIP_REASONS`.
    """

    def __init__(self, engine: Operations, seen_ms: int | None = None) -> None:
        self._engine = engine
        self._seen_ms = seen_ms
        self.done = 0
        self.skipped = Counter[str]()

    def _scope(self, states: Sequence[JobState], skips: tuple[Trait, ...] = ()) -> Scope:
        return Scope(None, states, skips=skips, seen_ms=self._seen_ms)

    def expect(self, count: int) -> None:
        """Notes that the operator has confirmed `count` jobs. Those that the action has not met had
        changed before it began."""
        self.skipped["changed"] += max(0, count - self.done - self.skipped.total())

    def promote(self, jobs: Iterable[Job]) -> None:
        ids = [job.id for job in sorted(jobs, key=lambda job: (job.run_at, job.id))]
        for page in batches(ids):
            self._count(page, self._engine.promote_jobs(page, self._scope([JobState.DELAYED])))

    def retry(self, jobs: Sequence[Job], *, found_by: JobFilter | None = None) -> None:
        """Retries failed and cancelled jobs, which come oldest first. If they were `found_by` a
        filter, and not named one by one, leaves out those that `retry_all` does."""
        seen = {job.id: job for job in jobs}
        skips: tuple[Trait, ...] = ()
        if found_by is not None:
            skips = ("single_call", *skipped_by_retries(found_by))

        def retry(page: Sequence[str]) -> Refusals:
            refused: Refusals = {}
            for state, ids in groupby(page, lambda job_id: seen[job_id].state):
                scope = self._scope([state], skips)
                refused |= self._engine.retry_jobs(list(ids), scope, announces_skips=True)
            self.done += len(page) - len(refused)
            self.skipped.update(
                self._reason_against_retry(seen[job_id], refusal)
                for job_id, refusal in refused.items()
            )
            return refused

        dependencies = {job.id: linked_ids(job) for job in jobs}
        retry_all(retry, seen, with_predecessors(dependencies, turns_of(jobs)))

    def _reason_against_retry(self, seen: Job, refusal: Refusal) -> str:
        reason = _reason_of(refusal)
        if reason != "changed" or refusal.state is not seen.state:
            return reason
        # The refusal does not say whether the job has failed once more, or has `at_most_once`.
        job = self._engine.get_job(seen.id, False)
        return "blocked" if job and job.entered_at == seen.entered_at else reason

    def retry_one(self, job: Job, *, fresh: bool = False) -> None:
        """Retries a finished job. Raises an error that says why, if the job is skipped."""
        refused = self._engine.retry_jobs([job.id], self._scope([job.state]), fresh=fresh)
        if refused:
            raise _error_of(job.id, refused[job.id])
        self.done += 1

    def cancel(self, queue_by_id: Mapping[str, str], turns: Turns, reason: str) -> None:
        """Cancels unfinished jobs, which come oldest first. `turns` has those with a sequence."""
        scope = self._scope(UNFINISHED)
        cancel_all(
            lambda page: self._count(
                page, self._engine.cancel_jobs(page, scope, cancellation(reason))
            ),
            queue_by_id,
            self._unfinished_around(queue_by_id, turns),
        )

    def remove_unfinished(self, queue_by_id: Mapping[str, str], turns: Turns) -> None:
        """Removes the jobs in the order of a cancellation. Otherwise the removal of a dependency
        would fail its dependent, which would then be skipped."""
        scope = self._scope(WAITING_STATES)
        cancel_all(
            lambda page: self._count(page, self._engine.remove_jobs(page, scope), "running"),
            queue_by_id,
            self._unfinished_around(queue_by_id, turns),
            may_copy_data=False,
        )

    def remove_finished(self, ids: Sequence[str], state: JobState) -> None:
        for page in batches(ids):
            self._count(page, self._engine.remove_jobs(page, self._scope([state])))

    def _count(
        self, page: Sequence[str], refused: Refusals, if_active: str = "changed"
    ) -> Refusals:
        self.done += len(page) - len(refused)
        self.skipped.update(
            if_active if refusal.state is JobState.ACTIVE else _reason_of(refusal)
            for refusal in refused.values()
        )
        return refused

    def _unfinished_around(self, queue_by_id: Mapping[str, str], turns: Turns) -> Unfinished:
        """Returns what `cancel_all` needs in order to take dependents first and running jobs last:
        the dependencies of each `waiting-children` job in their queues, and the running jobs."""
        if len(queue_by_id) == 1:
            return Unfinished({}, ())  # One job needs no order, and the queue may be large.
        dependencies: dict[str, list[str]] = {}
        running: set[str] = set()
        select = self._engine.select
        window = Window(Order.OLDEST, Load.IDS)
        for queue in sorted(set(queue_by_id.values())):
            blocked = select(Scope(queue, [JobState.WAITING_CHILDREN]), ALL_JOBS, window)
            dependencies |= {job_id: each.dependencies for job_id, each in blocked.linked.items()}
            running.update(select(Scope(queue, [JobState.ACTIVE]), ALL_JOBS, window).ids)
        return Unfinished(with_predecessors(dependencies, turns), running)


def _reason_of(refusal: Refusal) -> str:
    if refusal.state is JobState.UNKNOWN:
        return "gone"
    return "blocked" if refusal.obstacle or refusal.owner else "changed"


def _error_of(job_id: str, refusal: Refusal) -> BunqueueError:
    reason = _reason_of(refusal)
    if reason == "blocked":
        return retry_error(job_id, refusal)
    return not_found_error(job_id) if reason == "gone" else changed_error(job_id)
