"""`JobCalls`: the calls that change jobs, written once on the engines' operations.

A call for one job turns the engine's refusal into an error. A bulk call first collects and orders
the ids of all its jobs, and then changes them page by page. So it ends even if the queue is being
filled, and other calls run between its pages. The engine skips a job that has changed meanwhile.

Like an operation, each call runs in the owner of a shared file, as one request.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice

from bunqueue_py.core.engine.error_texts import (
    active_error,
    awaits_signal_error,
    not_dead_error,
    retry_error,
    state_error,
)
from bunqueue_py.core.engine.operation_values import Page, Refusal, Refusals
from bunqueue_py.core.engine.operations import Operations, conditional, once, resent
from bunqueue_py.core.job import Job, not_found_error
from bunqueue_py.core.model import bulk_order, selection
from bunqueue_py.core.model.failure import DISCARDED, cancellation
from bunqueue_py.core.model.request_types import DurationMs
from bunqueue_py.core.model.search import ALL_JOBS, JobFilter
from bunqueue_py.core.model.selection import NO_LIMIT, Load, Order, Scope, Trait, Window
from bunqueue_py.core.model.sequences import last_turns_first
from bunqueue_py.core.model.states import (
    FINISHED,
    NOT_ACTIVE,
    PENDING_STATES,
    READY,
    UNFINISHED,
    WAITING_STATES,
)
from bunqueue_py.errors import JobNotFoundError
from bunqueue_py.types import JobState

_DEAD = (JobState.FAILED,)
_DELAYED = (JobState.DELAYED,)
_KEPT_BY_DRAIN: tuple[Trait, ...] = ("steps", "failure_call")


class JobCalls(Operations):
    """An engine's operations, with the calls that are built on them."""

    # -- one job -------------------------------------------------------------------------------
    # Each of these calls raises `JobNotFoundError`, also for a job of another queue.

    @conditional
    def remove_job(
        self, job_id: str, queue: str | None, /, *, only_dead: bool = False, is_series: bool = False
    ) -> None:
        """Deletes a job. Raises `JobStateError` if it is active, or with `only_dead` if it is not a
        dead letter.

        Removing the first run of a repeating job ends its series. With `is_series`, the caller
        knows that the job is such a run in `queue`, so the job itself need not exist any more.
        """
        if is_series:
            series_queue = queue
        elif only_dead:
            series_queue = None
        else:
            series_queue = self._queue_of_series(job_id)
        refused = self.remove_jobs([job_id], Scope(queue, _DEAD if only_dead else NOT_ACTIVE))
        is_active = job_id in refused and refused[job_id].state is JobState.ACTIVE
        may_end = queue in (None, series_queue) and not is_active
        if series_queue is not None and may_end and self._end_series(series_queue, job_id):
            return
        if self._refusal_of(job_id, refused):
            raise not_dead_error(job_id) if only_dead else active_error(job_id)

    def _end_series(self, queue: str, first_id: str) -> bool:
        """Deletes the later runs of a repeating job that wait, and cancels those that are active.
        Returns whether there were any."""
        has_runs = False
        # A run may complete before it is changed, so search again for its successor.
        while runs := self._later_runs(queue, first_id):
            has_runs = True
            if not_waiting := self.remove_jobs(runs, Scope(queue, WAITING_STATES)):
                why = cancellation("its series was removed")
                self.cancel_jobs(list(not_waiting), Scope(queue, UNFINISHED), why)
        return has_runs

    def _queue_of_series(self, job_id: str, /) -> str | None:
        """Returns the job's queue if the job is the first run of a repeating job. Only the engines
        that store jobs implement this method and `_later_runs`."""
        raise NotImplementedError

    def _later_runs(self, queue: str, first_id: str, /) -> list[str]:
        """Returns the ids of the unfinished runs that follow the first run of a repeating job."""
        raise NotImplementedError

    @conditional
    def retry_job(
        self, job_id: str, queue: str | None, /, *, fresh: bool = False, only_dead: bool = False
    ) -> None:
        """Runs a finished job again, or with `only_dead` a dead letter. Raises `DuplicateJobError`
        if an unfinished job has its deduplication key, and else `JobStateError` if it is
        refused."""
        scope = Scope(queue, _DEAD if only_dead else FINISHED)
        if refusal := self._refusal_of(job_id, self.retry_jobs([job_id], scope, fresh=fresh)):
            if only_dead and refusal.state is not JobState.FAILED:
                raise not_dead_error(job_id)
            raise retry_error(job_id, refusal)

    @conditional
    def cancel_job(self, job_id: str, queue: str | None, why: str | None, /) -> bool:
        """Cancels a job. Returns False if it has finished."""
        refused = self.cancel_jobs([job_id], Scope(queue, UNFINISHED), cancellation(why))
        return self._refusal_of(job_id, refused) is None

    @conditional
    def discard_job(self, job_id: str, queue: str | None, /) -> bool:
        """Cancels a job that waits, with the reason `discarded`. The job may have run
        before. Raises `JobStateError` for an active or finished job."""
        refused = self.cancel_jobs([job_id], Scope(queue, WAITING_STATES), DISCARDED)
        if refusal := self._refusal_of(job_id, refused):
            what = "discarded: only a job that waits can be"
            raise state_error(job_id, refusal.state, what)
        return True

    @conditional
    def promote_job(self, job_id: str, queue: str | None, /) -> bool:
        """Makes a delayed job ready. Returns False if it is ready. Raises `JobStateError` in any
        other state, or if the job awaits a signal."""
        refusal = self._refusal_of(job_id, self.promote_jobs([job_id], Scope(queue, _DELAYED)))
        if refusal is None or refusal.state in READY:
            return refusal is None
        if refusal.signal is not None:
            raise awaits_signal_error(job_id, refusal.signal)
        raise state_error(job_id, refusal.state, "promoted: only a job that is delayed can be")

    def _refusal_of(self, job_id: str, refused: Refusals) -> Refusal | None:
        refusal = refused.get(job_id)
        if refusal is not None and refusal.state is JobState.UNKNOWN:
            raise self._not_found_error(job_id)
        return refusal

    def _not_found_error(self, job_id: str) -> JobNotFoundError:
        return not_found_error(job_id)

    # -- many jobs -----------------------------------------------------------------------------

    @resent
    def remove_unstarted(self, job_ids: Sequence[str], /) -> None:
        """Deletes those of the jobs that wait, and have stored no step and used no attempt."""
        scope = Scope(None, WAITING_STATES, skips=("steps", "attempted"))
        # Go backwards, so that no job of a sequence starts after an earlier one was deleted.
        _in_pages(reversed(job_ids), lambda page: self.remove_jobs(page, scope))

    @once
    def drain(self, queue: str, /, *, delayed: bool) -> int:
        """Deletes the ready jobs, and with `delayed` also the delayed jobs. Returns how many."""
        scope = Scope(queue, PENDING_STATES if delayed else READY)
        found, pages = self._select_in_parts(scope)
        first, last = bulk_order.in_removal_order(found.ids, found.linked)
        drained = scope._replace(skips=_KEPT_BY_DRAIN)
        count = len(_in_pages(first, lambda page: self.remove_jobs(page, drained, quietly=True)))
        for page in pages:
            count += len(page) - len(self.remove_jobs(page, drained, quietly=True))
        return count + len(self._remove_all(last, drained, "drained", earlier=count))

    def _select_in_parts(self, scope: Scope, /) -> tuple[Page, Iterable[Sequence[str]]]:
        """Selects the ids of all jobs in a scope that includes the waiting jobs of one queue. An
        engine may return jobs without links as pages, which it reads only when they are needed."""
        return self._select_ids(scope, ALL_JOBS, Order.OLDEST), ()

    @once
    def clean(
        self, queue: str, age_ms: int, state: JobState, limit: int, requeued: Sequence[str] = (), /
    ) -> list[str]:
        """Deletes up to `limit` jobs that entered that state at least `age_ms` ago, oldest first.
        Returns their ids. The jobs in `requeued` were only prefetched until now, and keep the age
        that they had before."""
        until_ms = self.now_ms() - age_ms
        scope = Scope(queue, [state], until_ms, () if state in FINISHED else _KEPT_BY_DRAIN)
        # The archived jobs have finished before all others.
        first = self._clean_archive(queue, until_ms, limit) if state == "completed" else []
        if requeued:
            old = self._old_among(requeued, scope, limit)
            any_age = scope._replace(until_ms=None)
            first = _in_pages(
                old, lambda page: self.remove_jobs(page, any_age, quietly=True), limit
            )
        limit -= len(first)
        ids = self._first_ids(scope, Order.OLDEST, limit, until_ms, deletes=state not in FINISHED)
        return first + self._remove_all(ids, scope, "cleaned", limit, len(first))

    def _old_among(self, requeued: Sequence[str], scope: Scope, limit: int) -> list[str]:
        """Returns the requeued jobs that are among the `limit` oldest of the scope."""
        assert scope.until_ms is not None
        since_ms = {job.id: _ready_since_ms(job) for job in self.get_many(requeued)}
        old = sorted((ms, job_id) for job_id, ms in since_ms.items() if ms <= scope.until_ms)
        others = self._select_ids(scope, ALL_JOBS, Order.OLDEST, limit).ids
        # Only the newest of the others compete with them for the last places.
        safe = max(0, limit - len(old))
        rivals = [(job._entered_ms, job.id) for job in self.get_many(others[safe:])]
        places = limit - min(safe, len(others))
        return [job_id for _, job_id in sorted(old + rivals)[:places] if job_id in since_ms]

    def _clean_archive(self, queue: str, until_ms: int, limit: int, /) -> list[str]:
        """Deletes up to `limit` completed jobs that `select` does not list, and returns their
        ids."""
        return []

    @once
    def purge_dead_letters(
        self, queue: str, wanted: JobFilter, /, *, until_ms: int | None = None
    ) -> int:
        """Deletes the matching dead letters that last failed by `until_ms`, and returns how
        many."""
        scope = Scope(queue, _DEAD, until_ms)
        unchanged = scope._replace(until_ms=self.now_ms() if until_ms is None else until_ms)
        ids = self._select_ids(scope, wanted, Order.OLDEST).ids
        return len(self._remove_all(ids, unchanged, "cleaned"))

    def _remove_all(
        self,
        ids: Iterable[str],
        scope: Scope,
        event: str,
        limit: int = NO_LIMIT,
        earlier: int = 0,
    ) -> list[str]:
        """Deletes the jobs, and returns their ids. Emits one event, which also counts the `earlier`
        jobs that the caller has deleted."""
        removed = _in_pages(ids, lambda page: self.remove_jobs(page, scope, quietly=True), limit)
        if removed or earlier:
            assert scope.queue is not None
            were_unfinished = scope.states[0] not in FINISHED
            self.announce_removal(scope.queue, event, earlier + len(removed), were_unfinished)
        return removed

    @once
    def cancel_matching(self, queue: str, wanted: JobFilter, why: str | None, /) -> int:
        """Cancels the matching unfinished jobs, and returns how many."""
        scope = Scope(queue, UNFINISHED)
        found = self._select_ids(scope, wanted, Order.OLDEST)
        running = self._select_ids(Scope(queue, [JobState.ACTIVE]), wanted, Order.OLDEST).ids
        return bulk_order.cancel_all(
            lambda page: self.cancel_jobs(page, scope, cancellation(why)),
            found.ids,
            bulk_order.Unfinished(selection.dependencies_among(found.linked), set(running)),
        )

    @once
    def promote_all(self, queue: str, limit: int | None, /) -> int:
        """Makes up to `limit` delayed jobs ready, soonest first, and returns how many. A job that
        is delayed again during the call keeps its delay."""
        most = NO_LIMIT if limit is None else limit
        began_ms = self.now_ms()
        scope = Scope(queue, _DELAYED, skips=("steps",))
        ids = self._first_ids(scope, Order.SOONEST, most, began_ms)
        unchanged = scope._replace(until_ms=began_ms)
        return len(_in_pages(ids, lambda page: self.promote_jobs(page, unchanged), most))

    @once
    def retry_completed(self, queue: str, limit: int | None, /) -> int:
        """Runs up to `limit` completed jobs again, oldest first, and returns how many."""
        most = NO_LIMIT if limit is None else limit
        began_ms = self.now_ms()
        scope = Scope(queue, [JobState.COMPLETED])
        ids = self._first_ids(scope, Order.OLDEST, most, began_ms)
        unchanged = scope._replace(until_ms=began_ms, skips=("single_call",))
        return len(_in_pages(ids, lambda page: self.retry_jobs(page, unchanged), most))

    @once
    def retry_dead_letters(
        self,
        queue: str | None,
        wanted: JobFilter,
        /,
        *,
        states: Sequence[JobState] = _DEAD,
        spread_ms: DurationMs = 0,
        limit: int | None = None,
        until_ms: int | None = None,
    ) -> int:
        """Retries up to `limit` matching dead letters that last failed by `until_ms`, and returns
        how many. Dependencies come first, and otherwise the oldest. The jobs of each queue become
        ready at even intervals over `spread_ms`. The queue `None` means all queues. `states` may
        name cancelled jobs too. Leaves out the jobs of tasks with `at_most_once` that have
        started, and expired jobs unless the filter names that reason."""
        scope = Scope(queue, states, until_ms, selection.skipped_by_retries(wanted))
        last_ms = self.now_ms() if until_ms is None else until_ms
        unchanged = Scope(queue, states, last_ms, ("single_call", *scope.skips))
        found = {
            name: self._select_ids(scope._replace(queue=name), wanted, Order.OLDEST)
            for name in (self.queue_names() if queue is None else [queue])
        }
        linked = {job_id: each for page in found.values() for job_id, each in page.linked.items()}
        batches = bulk_order.retry_batches_by_queue(
            {name: each.ids for name, each in found.items()}, linked
        )
        done = Counter[str]()
        for name, batch in batches:

            def retry(page: Sequence[str], name: str = name) -> Refusals:
                places = range(done[name], done[name] + len(page)) if spread_ms else ()
                delays_ms = [spread_ms * place // len(found[name].ids) for place in places]
                refused = self.retry_jobs(
                    page, unchanged, announces_skips=True, delays_ms=delays_ms
                )
                done[name] += len(page) - len(refused)
                return refused

            _in_pages(batch, retry, NO_LIMIT if limit is None else limit - done.total())
        return done.total()

    def _select_ids(
        self, scope: Scope, wanted: JobFilter, order: Order, limit: int = NO_LIMIT
    ) -> Page:
        return self.select(scope, wanted, Window(order, Load.IDS, limit=limit))

    def _first_ids(
        self, scope: Scope, order: Order, limit: int, until_ms: int, *, deletes: bool = False
    ) -> Iterator[str]:
        """Yields the ids of the first `limit` jobs. If the caller needs more, because some of them
        were skipped, goes on with the other jobs that had entered their state by `until_ms`. If
        the caller `deletes` jobs that could start, those of sequences come in reverse order."""
        found = self._select_ids(scope, ALL_JOBS, order, limit)
        ids = found.ids
        yield from last_turns_first(ids, selection.turns_among(found.linked)) if deletes else ids
        if len(ids) == limit:
            others = self._select_ids(scope._replace(until_ms=until_ms), ALL_JOBS, order).ids
            tried = set(ids)
            yield from (job_id for job_id in others if job_id not in tried)


def _ready_since_ms(job: Job) -> int:
    """`NO_LIMIT` for a job that was released or has dependencies: it may have become ready just
    now. A retry has a `run_at` after its last start."""
    links = None if job._extras is None else job._extras.links
    if job._run_at_ms <= (job._started_ms or -1) or (links and links.edges):
        return NO_LIMIT
    return max(job._created_ms, job._run_at_ms)


def _in_pages(
    job_ids: Iterable[str], change: Callable[[Sequence[str]], Refusals], limit: int = NO_LIMIT
) -> list[str]:
    """Changes jobs until `limit` of them are changed, and returns the ids of those."""
    remaining = iter(job_ids)
    changed: list[str] = []
    while page := list(islice(remaining, min(bulk_order.BATCH, limit - len(changed)))):
        refused = change(page)
        changed += [job_id for job_id in page if job_id not in refused] if refused else page
    return changed
