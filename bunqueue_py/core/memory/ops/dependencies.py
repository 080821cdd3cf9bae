"""Jobs that depend on other jobs: whether one must wait, when it gets ready, and what a failure
does to it.

No operation locks two shards for this. A job that begins to wait first registers as a dependent,
and only then reads the state of its dependency, so it cannot miss that job's end. A job that ends
records an *effect* under its own shard's lock. After the lock is released, `apply_effects` updates
the job's dependents, one shard at a time.

A pending job has no unmet edge, and a blocked job has at least one. `review` brings a job's edges
up to date, and `settle_waiting` then gives the job the state that fits them.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Container
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from bunqueue_py.core.memory.ops.finish import (
    fail_permanently,
    leave_input,
    note_dependency_met,
    note_effect,
    pin_tombstone,
    plan_following_retry,
    store_edge,
    store_edges,
    unblock,
    unpin_tombstone,
)
from bunqueue_py.core.memory.ops.locking import DEFER, NO_WAIT, transact
from bunqueue_py.core.memory.persistence.dependency_results import (
    NO_INPUTS,
    CompletedInputs,
    pin_results,
)
from bunqueue_py.core.memory.persistence.marks import mark
from bunqueue_py.core.memory.registries.dependencies import (
    DEAD,
    DONE,
    FREED,
    GONE,
    IDLE,
    KEPT,
    LIVE,
    NEEDED,
    RETRIED,
    REVIEW_ALL,
    Effect,
)
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.shard import Shard
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.failure import MAX_ERROR_CHARACTERS, Failure
from bunqueue_py.core.model.job_record import (
    BLOCKED,
    CANCELLED,
    COMPLETED,
    PENDING,
    REMOVED,
    UNSUCCESSFUL,
    links_of,
)
from bunqueue_py.core.model.links import (
    CONTINUE,
    FAIL,
    FAILED_CHILD,
    IGNORE,
    IGNORED,
    MET,
    REMOVED_CHILD,
    SKIPPED,
    UNLINKED,
    UNMET,
    WAIT,
    Links,
    Standing,
    is_child,
    is_outdated,
    policy_of,
    status_of,
)
from bunqueue_py.errors import ManagerClosedError, StorageError
from bunqueue_py.types import FailureReason

_EFFECTS_AT_ONCE = 64
"""The batch size for updating the dependents of completed jobs. It limits both the completed jobs
in a batch and the dependents that are updated before a shard's lock is released."""

_MAX_NESTED_ERROR = 1_000
"""Maximum number of characters of a failed dependency's error that the dependent's error quotes."""


_STANDINGS: dict[int, Standing] = {LIVE: "live", DONE: "done", DEAD: "dead", GONE: "gone"}


class DependencyStatus(NamedTuple):
    """The state of a dependency.

    - `kind`: `LIVE` (unfinished), `DONE` (completed), `DEAD` (failed permanently) or `GONE` (memory
      has neither the job nor its tombstone).
    - `queue`: the name of the job's queue, if it is known.
    - `error`: the error of a failed job.
    - `deleted`: the job no longer exists, so no retry can change its state.
    """

    kind: int
    queue: str = ""
    error: str = ""
    deleted: bool = False

    @property
    def standing(self) -> Standing:
        return _STANDINGS[self.kind]


def dependency_status(state: State, job_id: str) -> DependencyStatus:
    """Returns whether the job is unfinished, completed, failed or unknown. Looks only in memory,
    not in the file, and takes no shard's lock."""
    for _ in range(2):
        record = state.index.get(job_id)
        # Read the state only once, because another thread may change it.
        if record is not None and (job_state := record.state) != REMOVED:
            name: str = record.queue.name
            if job_state == COMPLETED:
                return DependencyStatus(DONE, name)
            if job_state not in UNSUCCESSFUL:
                return DependencyStatus(LIVE, name)
            failure = None if record.extras is None else record.extras.failure
            return DependencyStatus(DEAD, name, "" if failure is None else failure.error)
        tombstone = state.tombstones.get(job_id)
        if tombstone is not None:
            if tombstone.failure is None:
                return DependencyStatus(DONE, tombstone.queue, deleted=True)
            return DependencyStatus(DEAD, tombstone.queue, tombstone.failure.error, deleted=True)
    return DependencyStatus(GONE, deleted=True)


# -- whether a job must wait -----------------------------------------------------------------------


def begin_waiting(
    state: State, record: JobRecord, links: Links, done_on_file: CompletedInputs = NO_INPUTS
) -> Failure | None:
    """Registers the job as a dependent of all its dependencies, then checks which of them have
    ended. Returns the job's failure if a dependency makes it fail. Otherwise the job must wait
    while `links.unmet` is not 0. `done_on_file` has the completed dependencies, as read before the
    shard's lock was taken."""
    state.dependencies.register(record.id, links.edges)
    failure = None
    for job_id in links.waited_for():
        status = dependency_status(state, job_id)
        if status.kind == DONE or (status.kind == GONE and job_id in done_on_file):
            links.settle(job_id, MET)
        elif status.kind != LIVE:
            failure = failure or apply_failure_policy(record, links, job_id, status)
    _pin_inputs(state, record, links, done_on_file)
    return failure


def _pin_inputs(
    state: State, record: JobRecord, links: Links, done_on_file: CompletedInputs
) -> None:
    """Keeps the results and tombstones of the job's completed dependencies."""
    for job_id, code in links.edges.items():
        if status_of(code) == MET:
            state.results.pin(job_id, done_on_file.get(job_id))
            is_unread = job_id not in done_on_file and job_id not in state.results.pinned
            if is_unread and state.is_stored:
                note_effect(state, record.queue.shard, Effect(NEEDED, job_id, ""))
            tombstone = None if job_id in state.index else state.tombstones.get(job_id)
            if tombstone is not None and job_id not in state.tombstones.pinned:
                note_effect(state, record.queue.shard, Effect(KEPT, job_id, tombstone.queue))


def apply_failure_policy(
    record: JobRecord, links: Links, job_id: str, status: DependencyStatus
) -> Failure | None:
    """Applies a job's failure policy after its dependency `job_id` has failed or was deleted.
    Returns a `Failure` if the job must fail too. Otherwise returns `None`, and updates `links` if
    the policy lets the job stop waiting for the dependency."""
    code = links.edges[job_id]
    policy = policy_of(code)
    if status_of(code) == SKIPPED and policy == CONTINUE and status.kind == DEAD:
        # The job continues already. Its next wait must not end at once for this failure.
        links.settle(job_id, FAILED_CHILD)
        return None
    # A skipped dependency matters only if it is required, and the job has not started without it.
    is_required = policy in (FAIL, WAIT) and record.started_ms is None
    if status_of(code) != UNMET and not (status_of(code) == SKIPPED and is_required):
        return None
    if policy == WAIT and not status.deleted:
        return None
    if policy in (FAIL, WAIT):
        return dependency_failure(job_id, code, status)
    if policy == CONTINUE:
        links.continue_without(job_id)
    else:
        links.settle(job_id, IGNORED if policy == IGNORE else UNLINKED)
    return None


def dependency_failure(job_id: str, code: int, status: DependencyStatus) -> Failure:
    """The failure of a job whose dependency failed or was deleted."""
    what = "child" if is_child(code) else "dependency"
    where = f" of queue {status.queue!r}" if status.queue else ""
    reason = FailureReason.DEPENDENCY_REMOVED
    if status.kind == GONE:
        text = f"{what} {job_id}{where} was removed before it had completed"
    elif policy_of(code) == WAIT:
        text = f"{what} {job_id}{where} was removed after it had failed: {_shortened(status.error)}"
    else:
        reason = FailureReason.DEPENDENCY_FAILED
        text = f"{what} {job_id}{where} failed: {_shortened(status.error)}"
    return Failure(reason, text[:MAX_ERROR_CHARACTERS])


def _shortened(error: str) -> str:
    """Cuts out the middle of a long error text. The text may quote a chain of failed dependencies,
    and its end then has the original cause."""
    if len(error) <= _MAX_NESTED_ERROR:
        return error
    return f"{error[: _MAX_NESTED_ERROR // 2]} ... {error[-_MAX_NESTED_ERROR // 2 :]}"


def settle_waiting(state: State, record: JobRecord, failure: Failure | None, now: int) -> None:
    """Fails a pending or blocked job if `failure` is given. Otherwise blocks or unblocks the job,
    as its edges require. Does nothing in any other state."""
    queue = record.queue
    links = links_of(record)
    must_wait = links is not None and links.unmet > 0
    if failure is not None and record.state in (PENDING, BLOCKED):
        fail_permanently(state, queue, record, failure, now)
    elif record.state == BLOCKED and not must_wait:
        unblock(state, queue, record, now)
    elif record.state == PENDING and must_wait:
        queue.unplace(record, now)
        record.block(now)
        queue.block(record)
        mark(queue, record)


def failed_dependency(state: State, links: Links) -> str | None:
    """Returns a message if a failed or removed dependency in `links` prevents the job's retry, and
    otherwise `None`. The text completes the sentence "cannot be retried, because ..."."""
    for job_id, code in links.edges.items():
        if policy_of(code) not in (FAIL, WAIT) or code == REMOVED_CHILD:
            continue
        status = dependency_status(state, job_id)
        what = "child" if is_child(code) else "dependency"
        is_lost = status.kind == DEAD or (status.kind == GONE and status_of(code) != MET)
        if status.deleted and is_lost:
            return (
                f"its {what} {job_id} was removed before it had completed; remove_dependency() "
                "lets the job do without, but a pipeline with result_of must be enqueued again"
            )
        if status.kind == DEAD and policy_of(code) == FAIL:
            if (other := state.index.get(job_id)) is not None and other.state == CANCELLED:
                return f"its {what} {job_id} was cancelled"
            return f"its {what} {job_id} has failed; retry that first"
    return None


def follow_retry(state: State, record: JobRecord, now: int) -> None:
    """Does the work of `follow_dependencies` for a job that was finished, and is pending again."""
    links = links_of(record)
    if links is not None and links.edges:
        state.dependencies.register(record.id, links.edges)
        follow_dependencies(state, record, now)
        _pin_inputs(state, record, links, NO_INPUTS)


def follow_dependencies(state: State, record: JobRecord, now: int) -> None:
    """Makes a job that has just become pending again wait for its unfinished dependencies, also for
    those that it had skipped. Applies its policies to those that have failed."""
    links = links_of(record)
    if links is not None and links.edges:
        links.idle_wait = None
        links.await_skipped()
        failure = review(state, record, links)
        store_edges(record.queue, record, links)
        settle_waiting(state, record, failure, now)


def skip_dependencies(record: JobRecord) -> None:
    """Lets a job that has postponed itself continue without its unfinished dependencies."""
    links = links_of(record)
    if links is not None and links.unmet:
        links.skip_unmet()
        store_edges(record.queue, record, links)


def has_retried_dependency(state: State, record: JobRecord) -> bool:
    """Whether a dependency was retried, and `apply_effects` has yet to update this job."""
    links = links_of(record)
    return links is not None and any(_must_reopen(state, record, *e) for e in links.edges.items())


def _reopen_outdated(state: State, record: JobRecord, links: Links, edges: dict[str, int]) -> bool:
    """Reopens those of the `edges` whose status no longer holds. Returns whether there were any."""
    outdated = [i for i, code in edges.items() if _must_reopen(state, record, i, code)]
    for job_id in outdated:
        links.reopen(job_id)
    if any(status_of(edges[job_id]) == FAILED_CHILD for job_id in outdated):
        links.await_skipped()
    return bool(outdated)


def _must_reopen(state: State, record: JobRecord, job_id: str, code: int) -> bool:
    if status_of(code) in (UNMET, SKIPPED):
        return False
    steps = None if record.extras is None else record.extras.steps
    if steps is not None and steps.has_outcome_of(job_id):
        return False  # The step keeps the outcome that it has stored.
    return is_outdated(code, dependency_status(state, job_id).standing)


# -- updating dependents ---------------------------------------------------------------------------


def apply_effects(state: State, *, force: bool = False) -> int:
    """Updates the dependents of jobs that have finished, or were deleted or retried. Each such
    change is an `Effect` in `state.dependencies.pending`. An update may add more effects, which are
    applied too. Returns how many effects were applied.

    Called without a lock. Does nothing if another thread is applying effects, unless `force` is set
    to take over from a thread that may have been interrupted.
    """
    dependencies = state.dependencies
    pending = dependencies.pending
    applied = 0
    # `begin` lets in one thread at a time. A thread that was refused leaves its new entries in
    # `pending` to this thread, so check `pending` again after `end`.
    while pending and dependencies.begin(force=force):
        try:
            # `while True` avoids a bug of Python 3.13 and 3.14: in a loop with a condition, Ctrl-C
            # can skip the `finally` block (see locking.md).
            while True:
                if not pending:
                    break
                effects = _next_effects(pending)
                _apply_same_kind(state, effects)
                # Effects leave `pending` only after they are applied, so an exception loses none. A
                # call with `force` may have removed the same ones already.
                for effect in effects:
                    if pending and pending[0] is effect:
                        pending.popleft()
                    # This `continue` keeps the loop safe from Ctrl-C (see locking.md).
                    continue
                applied += len(effects)
        except ManagerClosedError:
            # Nothing is lost: the file records how the jobs ended, and their dependents are updated
            # when the file is opened again.
            return applied
        except BaseException:
            state.alarm.set(state.now() + state.periods.dependency_fallback)
            raise
        finally:
            dependencies.end()
    return applied


def _next_effects(pending: deque[Effect]) -> list[Effect]:
    """Returns the next batch of job changes from `pending`, without removing them. A batch is
    either up to 64 consecutive completions, or a single change of another kind."""
    effects = [pending[0]]
    if effects[0].kind == DONE:
        try:
            while len(effects) < _EFFECTS_AT_ONCE and pending[len(effects)].kind == DONE:
                effects.append(pending[len(effects)])
        except IndexError:  # `pending` has no more entries, or another thread took them.
            return effects
    return effects


def _apply_same_kind(state: State, effects: list[Effect]) -> None:
    effect = effects[0]
    if effect.kind == DONE:
        _settle_completed(state, effects)
    elif effect.kind in (FREED, KEPT):
        _update_tombstone(state, effect)
    elif effect.kind == NEEDED:
        # Ignore a failed read of the result, which would otherwise block the updates of all other
        # dependents. The result stays in the file.
        with suppress(StorageError):
            pin_results(state, [effect.job_id])
    elif effect.kind == IDLE:
        shard = state.shards.of(effect.queue)
        transact(state, shard, lambda _: leave_input(state, shard, effect.job_id), DEFER)
    elif effect.kind == REVIEW_ALL:
        review_all(state)
    else:
        update = _follow_retried if effect.kind == RETRIED else _settle_unsuccessful
        for job_id in state.dependencies.waiting_for(effect.job_id):
            update(state, job_id, effect)


def _settle_completed(state: State, effects: list[Effect]) -> None:
    """Updates the dependents of completed jobs, and unblocks those that wait for nothing else.
    Handles at most 64 dependents each time it takes a shard's lock."""
    index = state.index
    waiting_for = state.dependencies.waiting_for
    met: dict[Shard, list[tuple[str, JobRecord]]] = {}
    for effect in effects:
        for job_id in waiting_for(effect.job_id):
            record = index.get(job_id)
            if record is not None:
                part = met.setdefault(record.queue.shard, [])
                part.append((effect.job_id, record))
                if len(part) == _EFFECTS_AT_ONCE:
                    _settle_in_shard(state, record.queue.shard, met.pop(record.queue.shard))
    for shard, part in met.items():
        _settle_in_shard(state, shard, part)


def _settle_in_shard(state: State, shard: Shard, met: list[tuple[str, JobRecord]]) -> None:

    def settle(now: int) -> None:
        for other, record in met:
            note_dependency_met(state, other, (record,), now)

    transact(state, shard, settle, NO_WAIT)


def _settle_unsuccessful(state: State, job_id: str, effect: Effect) -> None:
    """Updates one dependent of a job that failed permanently or was deleted."""
    record = state.index.get(job_id)
    if record is None:
        return
    queue = record.queue

    def settle(_: int) -> None:
        links = links_of(record)
        if record.state <= BLOCKED and links is not None and effect.job_id in links.edges:
            _settle_failed(state, queue, record, links, effect)

    transact(state, queue.shard, settle, NO_WAIT)


def _settle_failed(
    state: State, queue: QueueState, record: JobRecord, links: Links, effect: Effect
) -> None:
    other = effect.job_id
    status = dependency_status(state, other)
    if status.kind == GONE:
        status = DependencyStatus(GONE, effect.queue, deleted=True)
    # Do nothing if the job no longer waits for this dependency, or if the dependency has been
    # retried since and may still complete.
    code = links.edges[other]
    if status_of(code) not in (UNMET, SKIPPED) or status.kind not in (DEAD, GONE):
        return
    unmet = links.unmet
    failure = apply_failure_policy(record, links, other, status)
    if unmet - links.unmet > 1:  # `continue_parent` has skipped other dependencies.
        store_edges(queue, record, links)
    elif links.edges[other] != code:
        store_edge(queue, record, links, other)
    settle_waiting(state, record, failure, state.now())


def _follow_retried(state: State, job_id: str, effect: Effect) -> None:
    """Makes a dependent wait again for a dependency that was retried. A dependent that has failed
    with the dependency is retried with it, if its queue retries automatically."""
    record = state.index.get(job_id)
    if record is None:
        return
    other = effect.job_id

    def follow(now: int) -> None:
        links = links_of(record)
        if record.state in (COMPLETED, REMOVED) or links is None or other not in links.edges:
            return
        links.idle_wait = None
        code = links.edges[other]
        if _must_reopen(state, record, other, code):
            # Usually only this edge changes. Reviewing all would make a bulk retry quadratic.
            is_alone = status_of(code) != FAILED_CHILD or links.has_other_failed_child(other)
            if is_alone and dependency_status(state, other).kind == LIVE:
                _reopen_edge(state, record, links, other, now)
            else:
                settle_waiting(state, record, review(state, record, links), now)
        if record.state != REMOVED:
            store_edge(record.queue, record, links, other)
            plan_following_retry(state, record, now)

    transact(state, record.queue.shard, follow, NO_WAIT)


def _reopen_edge(state: State, record: JobRecord, links: Links, other: str, now: int) -> None:
    """Makes the job wait for the unfinished job `other` again, unless it runs without waiting."""
    of_steps = _children_of_steps(record)
    is_skipped = record.state == PENDING and (
        other in of_steps
        or links.has_other_failed_child(other)
        or _goes_on_without(links, of_steps)
    )
    links.reopen(other)
    if is_skipped:
        links.settle(other, SKIPPED)
    settle_waiting(state, record, None, now)


def _update_tombstone(state: State, effect: Effect) -> None:
    """Protects a deleted job's tombstone (the record of its outcome) from eviction if the job has
    dependents. Ends that protection if the job has none."""
    # The clean-up may have deleted the job's queue, so find the shard by the queue's name.
    shard = state.shards.of(effect.queue)

    def update(_: int) -> None:
        job_id = effect.job_id
        tombstones = state.tombstones
        dependents = state.dependencies.dependents
        if job_id not in dependents:
            unpin_tombstone(state, shard, job_id)
            if job_id in dependents:  # A new dependent may have counted on the deleted row.
                note_effect(state, shard, Effect(NEEDED, job_id, ""))
        # Look again, because a new dependent may have found the tombstone still pinned.
        if job_id in dependents and job_id not in state.index and job_id not in tombstones.pinned:
            tombstone = tombstones.get(job_id)
            if tombstone is not None:
                pin_tombstone(state, shard, job_id, tombstone)

    transact(state, shard, update, DEFER)


def _dependencies_by_job(state: State) -> dict[str, list[str]]:
    """The registered dependencies of each job. Includes blocked jobs that have none."""
    by_job: dict[str, list[str]] = {
        job_id: [] for queue in list(state.queues.values()) for job_id in list(queue.blocked)
    }
    for other, dependents in state.dependencies.everything().items():
        for job_id in dependents:
            by_job.setdefault(job_id, []).append(other)
    return by_job


def review_all(state: State) -> None:
    """Checks the dependencies of all jobs again, and unblocks or fails blocked jobs accordingly.
    Called, for example, after an interrupted operation and when a file is opened."""
    for job_id, others in _dependencies_by_job(state).items():
        record = state.index.get(job_id)
        if record is None or record.state in (COMPLETED, REMOVED):
            state.dependencies.unregister(job_id, others)
        else:
            review_job = partial(_review_job, state, record, others)
            transact(state, record.queue.shard, review_job, NO_WAIT)


def _review_job(state: State, record: JobRecord, others: list[str], now: int) -> None:
    """Checks the job's dependencies again. `others` are those for which the job is registered."""
    links = links_of(record)
    unknown = [other for other in others if links is None or other not in links.edges]
    if unknown:
        state.dependencies.unregister(record.id, unknown)
    if links is None or record.state in (COMPLETED, REMOVED):
        return
    settle_waiting(state, record, review(state, record, links), now)


def review(state: State, record: JobRecord, links: Links) -> Failure | None:
    """Brings the job's edges up to date with its dependencies. If the job is pending or blocked,
    also applies its policy for failed or deleted dependencies. Returns the job's failure if it must
    fail. The shard's lock is held."""
    before = links.edges.copy()
    has_reopened = _reopen_outdated(state, record, links, before)
    of_steps = _children_of_steps(record)
    if record.state == PENDING and links.unmet and _goes_on_without(links, of_steps):
        links.skip_unmet()
    failure = None
    for job_id, code in list(links.edges.items()):
        if status_of(code) not in (UNMET, SKIPPED):
            continue
        status = dependency_status(state, job_id)
        if status.kind == DONE:
            links.settle(job_id, MET)
        elif status.kind != LIVE and record.state <= BLOCKED:
            failure = failure or apply_failure_policy(record, links, job_id, status)
        elif record.state == PENDING and job_id in of_steps:
            # The child may be waiting for a later step of this job.
            links.settle(job_id, SKIPPED)
    if has_reopened or any(c != before[i] and status_of(c) != MET for i, c in links.edges.items()):
        store_edges(record.queue, record, links)
    return failure


def _children_of_steps(record: JobRecord) -> Container[str]:
    steps = None if record.extras is None else record.extras.steps
    return () if steps is None else steps.children


def _goes_on_without(links: Links, of_steps: Container[str]) -> bool:
    """Whether a pending job runs although it has unfinished dependencies: after the failure of a
    `continue_parent` child, or after its own `DelayJob`."""
    return any(
        status_of(code) == FAILED_CHILD or (status_of(code) == SKIPPED and job_id not in of_steps)
        for job_id, code in links.edges.items()
    )
