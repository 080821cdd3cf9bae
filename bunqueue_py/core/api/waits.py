"""Parts of the calls that wait for a result, a step or an empty queue, or that read a result."""

from __future__ import annotations

import threading
from collections.abc import Awaitable, Callable, Container, Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import islice
from threading import Lock, get_ident
from typing import TYPE_CHECKING, Any, TypeVar

from bunqueue_py._arguments import shown
from bunqueue_py.core.api.awaiting import check_for_deadlock
from bunqueue_py.core.api.sequence_waits import hold_before, refuse_own_sequence
from bunqueue_py.core.job import Job, id_of_job, not_found_error
from bunqueue_py.core.model.checks import FINISHED, NO_WORKER
from bunqueue_py.core.model.failure import JobTraceback
from bunqueue_py.core.model.links import MET
from bunqueue_py.core.model.rows import CURRENT_JOB, edges_of, retried_error
from bunqueue_py.core.model.run import fail_fast
from bunqueue_py.core.model.search import batches
from bunqueue_py.core.model.sequences import Hold
from bunqueue_py.core.model.steps import StepRow, read_failure, value_of
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.threads import spawn
from bunqueue_py.errors import (
    BunqueueError,
    FlowError,
    JobFailedError,
    JobNotFoundError,
    JobStateError,
    LockError,
    SerializationError,
    StepFailedError,
    StorageError,
    WaitTimeoutError,
)
from bunqueue_py.types import JobState

if TYPE_CHECKING:
    from bunqueue_py.core.api.manager import Manager
    from bunqueue_py.core.engine.interface import Engine


# -- polling ---------------------------------------------------------------------------------------
# Waiting for a condition that no event announces.


_FIRST_PAUSE_MS = 4
_LONGEST_PAUSE_MS = 500


def next_pause_ms(waited_ms: int, timeout_ms: int | None) -> int:
    """How long to sleep before the next poll; 0 once the timeout has passed."""
    pause_ms = min(max(_FIRST_PAUSE_MS, waited_ms // 4), _LONGEST_PAUSE_MS)
    if timeout_ms is None:
        return pause_ms
    return max(0, min(pause_ms, timeout_ms - waited_ms))


async def poll_async(is_over: Callable[[], Awaitable[bool]], timeout_ms: int | None) -> bool:
    """Returns whether `is_over` became true in time, by the clock of the event loop."""
    import asyncio

    now = asyncio.get_running_loop().time
    began = now()
    while not await is_over():
        pause_ms = next_pause_ms(int((now() - began) * 1000), timeout_ms)
        if not pause_ms:
            return False
        await asyncio.sleep(pause_ms / 1000)
        # A test may have replaced `asyncio.sleep` by a mock, which lets no worker run. Such a
        # patch leaves `asyncio.tasks.sleep` intact.
        await asyncio.tasks.sleep(0)
        check_for_deadlock()
    return True


# -- due schedulers --------------------------------------------------------------------------------
# The part of `wait_until_empty` that waits for the jobs of due schedulers. Without it, a short
# program could find its queue empty and exit before the scheduler thread has added those jobs.


LONGEST_WAIT_MS = 5_000


class DueSchedulers:
    """Waits until the queue's schedulers that are due now have added their jobs. Gives up after
    `LONGEST_WAIT_MS` or the caller's `timeout_ms`, whichever is shorter."""

    def __init__(self, engine: Engine, queue: str, timeout_ms: int | None) -> None:
        self._engine = engine
        self._queue = queue
        self._timeout_ms = timeout_ms
        self._limit_ms = LONGEST_WAIT_MS if timeout_ms is None else min(LONGEST_WAIT_MS, timeout_ms)
        self._began_ms = engine.clock.timeline_ms()
        self.is_over = timeout_ms == 0 or not engine.runs_threads

    def _waited_ms(self) -> int:
        return self._engine.clock.timeline_ms() - self._began_ms

    def _is_late(self) -> bool:
        return self._waited_ms() >= self._limit_ms

    def poll(self) -> None:
        """Ends the wait if all the schedulers have added their jobs, or if no time is left."""
        if not self.is_over and (self._is_late() or not self._ask_engine()):
            self.is_over = True

    def _ask_engine(self) -> bool:
        try:
            with fail_fast(self._is_late):
                return self._engine.has_due_scheduler(self._queue, self._waited_ms())
        except StorageError:
            return False  # The storage is unavailable, so stop waiting for the schedulers.

    def wait(self) -> int | None:
        """Blocks until the due schedulers have added their jobs, or the time limit has passed.
        Returns the milliseconds left of the caller's timeout, or `None` if there is no timeout."""
        held = threading.Lock()  # Nobody releases it, so each wait lasts for its whole pause.
        held.acquire()
        self.poll()
        while not self.is_over:
            self._engine.clock.wait(held, next_pause_ms(self._waited_ms(), self._limit_ms))
            self.poll()
        if self._timeout_ms is None or self._timeout_ms == 0:
            return self._timeout_ms
        # Return at least 1 ms, since the caller uses the result as the timeout of its next wait.
        # With a timeout of 0, that wait would block during an outage of the storage.
        return max(1, self._timeout_ms - self._waited_ms())


# -- step values -----------------------------------------------------------------------------------
# Reading the value of one step or signal from outside of its job.


def has_equal_signal(manager: Manager, job_id: str, name: str, encoded: bytes | None) -> bool:
    """Whether the job has already received the signal `name` with a value equal to `encoded`.
    Compares the decoded values. The engines compare only bytes, which can differ for equal dicts or
    sets whose items are in another order."""
    if encoded is None:
        return False
    try:
        rows = manager._engine.read_steps(job_id)
    except JobNotFoundError:
        return False
    row = next((row for row in rows if row[:3] == ("signal", name, "done")), None)
    try:
        return row is not None and bool(value_of(row, manager.decode) == manager.decode(encoded))
    except Exception:  # The application's serializer or `__eq__` may raise anything.
        return False


class StepWait:
    """Waits until a job has stored the named step, for one call of `step_result`. Polls, because
    storing a step emits no event."""

    def __init__(self, manager: Manager, job_id: str, name: str, timeout_ms: int | None) -> None:
        self._manager = manager
        self._job_id = job_id
        self._name = name
        self.timeout_ms = timeout_ms
        self._row: StepRow | None = None
        self._state = JobState.UNKNOWN
        self._hold: Hold | None = None

    def wait(self) -> Any:
        clock = self._manager._engine.clock
        never_released = Lock()
        never_released.acquire()
        began = clock.timeline_ms()
        while not self.is_over() and (
            pause_ms := next_pause_ms(clock.timeline_ms() - began, self.timeout_ms)
        ):
            clock.wait(never_released, pause_ms)
            check_for_deadlock()
        return self.outcome()

    def is_over(self) -> bool:
        """Polls once. Returns whether the step is stored, or the job has finished or is held."""
        # The state is read first. Otherwise a job that stores the step and finishes between the
        # two reads would seem to have finished without the step.
        self._state = self._manager.get_state(self._job_id)
        rows = self._manager._engine.read_steps(self._job_id)
        # Several rows can have this name. Ignore "result" rows: they hold a child job's result,
        # under the name of the step that started the child. Prefer the job's own step to a signal,
        # since anyone can send a signal with any name.
        named = [row for row in rows if row.name == self._name and row.kind != "result"]
        row = min(named, key=lambda row: row.kind == "signal", default=None)
        self._row = None if row is None or row.status == "open" else row
        self._hold = None
        if self._row is None and self._state is JobState.WAITING:
            refuse_own_sequence(self._manager._engine, self._job_id)
            self._hold = hold_before(self._manager._engine, self._job_id)
        return self._row is not None or self._state in FINISHED or self._hold is not None

    def outcome(self) -> Any:
        """Returns the step's value, as `is_over` last read it. Raises if the step has failed, was
        not stored, or cannot be decoded."""
        manager = self._manager
        job_id = self._job_id
        name = self._name
        row = self._row
        if self._hold is not None:
            raise self._hold.error()
        if row is None and self._state in FINISHED:
            ended = "was cancelled" if self._state is JobState.CANCELLED else f"has {self._state}"
            raise JobStateError(
                f"job {job_id} {ended} without storing the step {name!r}", job_id=job_id
            )
        if row is None:
            why = manager.why_waiting(job_id) or f"it is {self._state}"
            raise WaitTimeoutError(
                f"job {job_id} did not store the step {name!r} within the time given: {why}"
            )
        # Write the step to disk before returning its value. Otherwise it could run again after a
        # crash, and produce another value.
        manager._engine.flush(None)
        if row.status == "failed":
            raise StepFailedError(name, read_failure(row)[0])
        try:
            return value_of(row, manager.decode)
        except SerializationError as error:
            raise SerializationError(
                f"step {name!r} of job {job_id} cannot be read here. The process that reads a step "
                f"must know the class of its value, so register the class here too: {error}"
            ) from error


# -- missing worker --------------------------------------------------------------------------------
# Tells a caller that its job waits because no worker runs, and which file a worker must use.


_log = get_logger("bunqueue_py.jobs")

WARN_AFTER_MS = 10_000
"""A wait without a timeout checks after this long whether a worker runs."""
_PAUSE_MS = 1_000
"""The shortest time between two checks of a queue."""


class MissingWorker:
    """Logs a warning when a caller waits for jobs that no worker will run.

    `file` is the absolute path of the manager's file, if the program has named it by a relative
    path. Messages then name the file, since a worker that was started in another folder uses
    another file.
    """

    def __init__(self, engine: Callable[[], Engine], file: str | None) -> None:
        self._engine = engine
        self.file = file
        self._warned_queues: set[str] = set()
        #: by queue, or `None` for jobs that are given by id: the earliest time of the next check
        self._next_check_ms: dict[str | None, int] = {}

    def with_file(self, reasons: str) -> str:
        """Returns `reasons`, the engine's text about why a job waits. If the text says that no
        worker runs, appends the path in `self.file`, if any. The engine cannot add the path, since
        it may run in another process, which does not know whether this one used a relative path."""
        if self.file is None or NO_WORKER not in reasons:
            return reasons
        return f"{reasons}; this process uses the file {self.file}, and a worker must use the same"

    @contextmanager
    def naming_file(self) -> Iterator[None]:
        """Adds the file's path to a `WaitTimeoutError` that the block raises, if the error says
        that no worker runs."""
        try:
            yield
        except WaitTimeoutError as error:
            error.args = (self.with_file(str(error)),)
            raise

    def check_soon(self, job: Job | str) -> None:
        """Starts a check that warns, once for each queue, if no worker runs for that job.

        The check runs on another thread, because the caller may be an event loop. One check stands
        for the others of its queue, because `asyncio.gather` can cause thousands of calls at once.
        """
        queue = job.queue if isinstance(job, Job) else None
        now = self._engine().clock.timeline_ms()
        if queue in self._warned_queues or now < self._next_check_ms.get(queue, now):
            return
        self._next_check_ms[queue] = now + _PAUSE_MS
        with suppress(RuntimeError):  # The wait must go on if no thread can be started.
            spawn("missing-worker", lambda: self._check(id_of_job(job)))

    def _check(self, job_id: str) -> None:
        engine = self._engine()
        try:
            workers = engine.worker_infos()
            job = engine.get_job(job_id)
        except BunqueueError:  # The storage is unavailable, or the manager has closed.
            return
        if job is None or job.state is JobState.ACTIVE or job.finished_at is not None:
            return
        is_served = any(job.queue in worker.queues and not worker.stale for worker in workers)
        if is_served or job.queue in self._warned_queues:
            return
        self._warned_queues.add(job.queue)
        _log.warning(
            "a caller waits for the result of job %r (%s) without a timeout, but %s. Start "
            "one with `bunqueue-py run` or `with tasks.workers():`",
            job.name,
            job.id,
            self.with_file(f"{NO_WORKER} {job.queue!r}"),
        )


# -- job traceback ---------------------------------------------------------------------------------
# Shows a job's own traceback above the `JobFailedError` of a caller that waits for the job.


def chain_job_traceback(error: JobFailedError) -> None:
    """Inserts the job's traceback into the exception chain, between `error` and its `__context__`.
    Follow this call with a bare `raise`, since `raise error` may replace the context."""
    if not error.stacktrace or isinstance(error.__context__, JobTraceback):
        return
    traceback = JobTraceback(error.stacktrace)
    traceback.__context__ = error.__context__
    traceback.__suppress_context__ = error.__suppress_context__
    error.__context__ = traceback
    error.__suppress_context__ = False


# -- dependency results ----------------------------------------------------------------------------
# Keeps a handler from acting on incomplete results of its job's children and dependencies.
#
# A handler assumes that the jobs which it has waited for have finished. That stops being true if a
# failover loses their outcomes, or if a later run of the same job adds more children. In both cases
# the handler's run has also lost its lock, so checking the lock detects the problem.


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


# -- pulled jobs -----------------------------------------------------------------------------------
# `PulledJobs`: which thread has pulled which job, so that an error can fail the right one.


_PAGE = 100
_SPARE = 1000


class PulledJobs:
    """The runs that this manager has pulled, and has not been asked to end.

    A run that ends in another way, as when its lock expires, leaves its entry behind. So a pull
    first calls `prune` if there are more than `max_size` entries.
    """

    __slots__ = ("max_size", "runs")

    def __init__(self) -> None:
        #: By token, in the order of the pulls: the job's id, and the thread that has pulled it.
        self.runs: dict[str | None, tuple[str, int]] = {}
        self.max_size = _SPARE

    def __len__(self) -> int:
        return len(self.runs)

    def note(self, jobs: Iterable[Job]) -> None:
        """Records that the current thread has pulled the jobs."""
        thread = get_ident()
        for job in jobs:
            self.runs[job.token] = job._id, thread

    def prune(self, engine: Engine) -> None:
        """Forgets all runs but the latest of each job that is active."""
        runs = self.runs.copy()
        latest = {job_id: token for token, (job_id, _) in runs.items()}
        for token in runs.keys() - {token for _, token in _active(engine, iter(latest.items()))}:
            self.runs.pop(token, None)
        self.max_size = 2 * len(self.runs) + _SPARE

    def of_this_thread(self, engine: Engine) -> Iterator[tuple[Job, str | None]]:
        """Yields the active jobs that the current thread has pulled, oldest first, with the tokens
        of those pulls. Another run may hold such a job by now."""
        thread = get_ident()
        runs = self.runs.copy().items()
        return _active(engine, ((job_id, token) for token, (job_id, by) in runs if by == thread))


def _active(
    engine: Engine, runs: Iterator[tuple[str, str | None]]
) -> Iterator[tuple[Job, str | None]]:
    while page := list(islice(runs, _PAGE)):
        jobs = {job.id: job for job in engine.get_many([job_id for job_id, _ in page])}
        for job_id, token in page:
            if job_id in jobs and jobs[job_id].state is JobState.ACTIVE:
                yield jobs[job_id], token
