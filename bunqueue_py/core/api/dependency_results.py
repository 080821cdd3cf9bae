"""Keeps a handler from acting on incomplete results of its job's children and dependencies.

A handler assumes that the jobs which it has waited for have finished. That stops being true if a
failover loses their outcomes, or if a later run of the same job adds more children. In both cases
the handler's run has also lost its lock, so checking the lock detects the problem.
"""

from __future__ import annotations

from collections.abc import Callable, Container
from typing import TYPE_CHECKING, Any, TypeVar

from bunqueue_py._arguments import shown
from bunqueue_py.core.job import Job, id_of_job, not_found_error
from bunqueue_py.core.model.bulk_order import batches
from bunqueue_py.core.model.links import MET
from bunqueue_py.core.model.rows import CURRENT_JOB, edges_of, retried_error
from bunqueue_py.core.model.states import FINISHED
from bunqueue_py.errors import FlowError, JobStateError, LockError

if TYPE_CHECKING:
    from bunqueue_py.core.api.manager import Manager


T = TypeVar("T")

_BY_ID = "use children_values(), which has the results by id"


def checked_read(manager: Manager, job: Job | str, read: Callable[[str], T]) -> T:
    """Returns `read(job_id)`, where `read` fetches information on the job's children and
    dependencies.

    Raises `LockError` if the caller is running that job and has lost the job's lock, since the
    information may then be incomplete. A job without children or dependencies is not checked. The
    comments below give the other cases in which a lost lock is not an error.
    """
    answer = read(id_of_job(job))
    run = _run_of(manager, job)
    if run is None:
        return answer
    # The heartbeat tests whether the run still holds the job's lock. Test after the read, because a
    # lock that is still held now was also held during the read.
    try:
        if manager.heartbeat(run):
            return answer
    except LockError:
        # The storage does not know the token: it has lost its record of this run, or the job ended
        # long ago. Code outside the handler may still read about a finished job.
        if not _is_handled(run) and _has_finished(manager, run):
            return read(run.id)
    else:
        # The engine knows the token, but the run has ended. That is no error outside the handler:
        # the application may just be reading through a `Job` object that still has its old token.
        if not _is_handled(run):
            return answer
        # A handler may still read the children of its finished job: it may have acknowledged the
        # job itself, or may want to cancel the children of its cancelled job. Read again, since the
        # first answer may date from before the job finished.
        if _has_finished(manager, run):
            return read(run.id)
    raise LockError(
        f"this run of job {run.id} has lost its lock, so what it reads about its children and "
        "dependencies may be incomplete",
        job_id=run.id,
    )


def require_results(manager: Manager, job: Job | str, results: Container[str], page: slice) -> None:
    """Raises `ResultExpiredError` if a running job lacks the result of one of its dependencies.

    This happens if the dependency had completed before the run began, and a retry has deleted its
    result since. `results` has the ids of the jobs whose results were found. `page` is the slice of
    the job's dependencies that was read.
    """
    run = _run_of(manager, job)
    if run is None:
        return
    # Skip the check for a job with steps. Such a job reads the results of all children even if it
    # needs only one, and checks that one result itself (in `await_child`).
    if run._extras is not None and run._extras.step_state is not None:
        return
    missing = {
        other for other, status in edges_of(run, page) if status == MET and other not in results
    }
    if not missing:
        return
    # Skip the check if the run has ended. The run counts as active if the caller is its handler, or
    # if it still holds the job's lock. The second test covers threads that the handler has started,
    # in which `_is_handled` is false.
    if not _is_handled(run) and not _has_lock(manager, run):
        return
    # Read the job's dependencies again. One may have been removed during the run, which also
    # changes the dependencies that `page` selects.
    for other, _ in edges_of(manager.get_job(run.id) or run, page):
        if other in missing:
            raise retried_error(run.id, other)


def result_by_name(manager: Manager, job: Job | str, name: str) -> Any:
    """Returns the result of the job's one child or dependency of that name."""
    job_id = id_of_job(job)
    parent = manager.get_job(job_id)
    if parent is None:
        raise not_found_error(job_id)
    ids = [other for other, _ in edges_of(parent)]
    names = {each.id: each.name for page in batches(ids) for each in manager._engine.get_many(page)}
    for page in batches([other for other in ids if other not in names]):
        names |= manager._engine.names_of_deleted(page)
    places = [place for place, other in enumerate(ids) if names.get(other) == name]
    if len(places) > 1:
        raise FlowError(f"job {job_id} has {len(places)} children named {name!r}: {_BY_ID}")
    if len(names) < len(ids):
        raise FlowError(f"a child of job {job_id} was removed, and its name is unknown: {_BY_ID}")
    if not places:
        known = shown(sorted(set(names.values())))
        raise FlowError(f"job {job_id} has no child named {name!r}, but {known}")
    child_id = ids[places[0]]
    results = manager.children_values(job, places[0], 1)
    if child_id not in results:  # A dependency may have been removed meanwhile.
        results = manager.children_values(job)
    if child_id not in results:
        text = f"child {name!r} of job {job_id} has no result: it is {manager.get_state(child_id)}"
        raise JobStateError(text, job_id=child_id)
    return results[child_id]


def _run_of(manager: Manager, job: Job | str) -> Job | None:
    """Returns a `Job` object for `job` that has the token of a run. That is either the argument
    itself, or the job that the calling handler is processing. Returns `None` if neither fits, or if
    the job has no children or dependencies."""
    for run in (job, CURRENT_JOB.get()):
        if not isinstance(run, Job) or run.token is None or run._manager is not manager:
            continue
        if run.id == id_of_job(job) and edges_of(run, slice(1)):
            return run
    return None


def _is_handled(run: Job) -> bool:
    """Whether the calling code runs inside the handler of the job `run`. Compares queues rather
    than job ids, because in a batch handler `CURRENT_JOB` has only the first job of the batch."""
    current = CURRENT_JOB.get()
    return current is not None and current._queue == run.queue


def _has_lock(manager: Manager, run: Job) -> bool:
    try:
        return manager.heartbeat(run)
    except LockError:
        return False


def _has_finished(manager: Manager, run: Job) -> bool:
    return manager._engine.get_state(run.id) in FINISHED
