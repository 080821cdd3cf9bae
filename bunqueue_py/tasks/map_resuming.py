"""The calls of `Task.map(checkpoint=...)`, which a later run can resume.

Each result moves from the engine to the checkpoint when its job ends, in any order. So the window
holds only unfinished jobs, and a slow job stalls no others. A result that was not moved in time
stays in the engine, where the next map finds the job by its custom id and *adopts* it.
"""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Iterable
from contextlib import closing, suppress
from hashlib import sha256
from shutil import rmtree
from tempfile import mkdtemp
from typing import TYPE_CHECKING, Any, NamedTuple
from weakref import WeakKeyDictionary, finalize
from zlib import crc32

from bunqueue_py.core.api.missing_worker import WARN_AFTER_MS
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.bulk_order import batches
from bunqueue_py.core.model.options import MAP_CHECKPOINT
from bunqueue_py.core.model.row_spec import RowSpec
from bunqueue_py.core.model.selection import Scope
from bunqueue_py.core.model.states import UNSUCCESSFUL_STATES
from bunqueue_py.core.util.display import counted
from bunqueue_py.core.util.locks import unranked_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.workers.map_rows import note_use, open_checkpoints, was_retried
from bunqueue_py.errors import (
    BunqueueError,
    JobFailedError,
    JobNotFoundError,
    ResultExpiredError,
    ResultNotStoredError,
    SerializationError,
    StorageCorruptError,
    StorageError,
    ValidationError,
    WaitTimeoutError,
)
from bunqueue_py.managers.suites import is_harness
from bunqueue_py.tasks.accepted_code import AcceptedCode
from bunqueue_py.tasks.checkpoint import Checkpoint
from bunqueue_py.tasks.deadly_rows import DeadlyRows
from bunqueue_py.tasks.map_arguments import Resuming
from bunqueue_py.tasks.map_digests import Digests
from bunqueue_py.tasks.map_jobs import MapJobs, has_worker, row_error
from bunqueue_py.tasks.map_leftovers import Leftovers, custom_id_of, is_parked
from bunqueue_py.types import JobState

if TYPE_CHECKING:
    from bunqueue_py.managers.queue_manager import QueueManager
    from bunqueue_py.tasks.task import Task


_log = get_logger("bunqueue_py")

WINDOWS_AHEAD = 100
"""How many windows of inputs may be read while the next result is missing."""
_READY_BYTES = 1 << 20
"""Once the results in `ready` have this size, further ones stay in the file."""
_SYNC_EVERY_MS = 3_000
_SYNC_PAUSE_FACTOR = 20
"""On a slow disk, the pause after a sync is this many times as long as the sync."""
_RESCUE_EVERY_MS = 1_000
_NO_RESULT = (JobFailedError, JobNotFoundError, ResultExpiredError, SerializationError)

_test_folders: WeakKeyDictionary[object, str] = WeakKeyDictionary()


class _Input(NamedTuple):
    spec: RowSpec
    digest: bytes


class _Call(NamedTuple):
    key: bytes
    spec: RowSpec


class ResumableCalls:
    """`Calls` with a checkpoint. The checkpoint gives each call its number and key."""

    def __init__(
        self,
        task: Task[..., Any],
        manager: QueueManager,
        size: int | None,
        return_exceptions: bool,
        resuming: Resuming,
    ) -> None:
        self._task = task
        self._check_options(task._options)
        self._manager = manager
        self._return_exceptions = return_exceptions
        self._rerun = resuming.rerun
        self._leftovers = Leftovers(manager, task.queue, task.name)
        self._now_ms = manager.backend.clock.timeline_ms
        self._sync_at_ms = self._now_ms() + _SYNC_EVERY_MS
        # The results of a test must not get into the application's file.
        on_harness = is_harness(manager)
        self._is_test = on_harness or bool(task._stubs)
        path = resuming.path
        self._path = _test_path(manager if on_harness else self, path) if self._is_test else path
        self._file: Checkpoint | None = None
        self._job_prefix = ""
        self._version = resuming.version
        self._deadly_rows: DeadlyRows | None = None
        self._own_retries: set[str] = set()
        self._digests = Digests(task.queue, task._fn, manager.backend.serializer)
        self._code = AcceptedCode(task, resuming, self._digests)
        self.jobs = MapJobs(task, manager, size, reports_ends=True)
        self._inputs: list[_Input] = []
        self.ready: deque[Any] = deque()
        self._ready_bytes = 0
        #: the numbers and keys of the calls whose results are not in `ready` yet, in the order of
        #: the inputs
        self._order: deque[tuple[int, bytes]] = deque()
        #: the calls that have no outcome yet
        self._unfinished: dict[int, _Call] = {}
        self._failures: dict[int, JobFailedError] = {}
        self._idle_s = 0.0
        self._rescue_at_ms = self._now_ms() + _RESCUE_EVERY_MS
        self._is_last_wait = False
        self._has_warned = False
        # When an event loop ends, `close` can begin while `work` still runs on another thread.
        self._lock = unranked_lock()

    # -- reading inputs ------------------------------------------------------------------------

    def unread(self) -> int:
        return len(self.ready) + len(self._order)

    def room(self) -> int:
        limit = self.jobs.size * WINDOWS_AHEAD if self._is_blocked() else self.jobs.size // 2
        return self.jobs.room() if self.unread() <= limit else 0

    def _is_blocked(self) -> bool:
        return not self.ready and bool(self._order) and self._order[0][0] in self._unfinished

    def capture(self, arguments: tuple[Any, ...]) -> _Input:
        row, spec, data = self.jobs.next_row(arguments)
        self._check_options(spec.options)  # A hook may have added some.
        return _Input(row, self._digests.of_call(spec, data))

    def _check_options(self, options: dict[str, Any]) -> None:
        task = self._task
        computed = () if task._rules is None else task._rules.options - task._options.keys()
        if task._at_most_once or options.get("deduplication") or "deduplication" in computed:
            raise ValidationError(
                "a checkpoint gives each input its own job, and runs failed inputs again, so "
                f"{task!r} cannot have unique_by, deduplication or at_most_once"
            )

    def take(self, inputs: Iterable[_Input]) -> bool:
        self._inputs = list(inputs)
        return bool(self._inputs or self.jobs.ended or not self.ready or self._is_sync_due())

    # -- using the file and the engine ---------------------------------------------------------

    def work(self) -> None:
        with self._lock:
            file = self._file
            assert file is not None
            self._note_use()
            if self.jobs.added and self._now_ms() >= self._rescue_at_ms:
                self._rescue()
            self._save_ended(file)
            # The calls are committed before their jobs exist, so a new call has no job to adopt.
            with file.transaction():
                self._load_next(file)
                missing = [self._enter(file, each) for each in self._inputs]
            self._start(filter(None, missing))
            if self._is_sync_due():
                self._sync(file)

    def _rescue(self) -> None:
        """Takes over the rows that workers have parked since the map has opened. That happens if
        the process of an adopted row has died, or the map's own workers were closed for a while."""
        self._rescue_at_ms = self._now_ms() + _RESCUE_EVERY_MS
        engine = self._manager.backend
        oldest = self.jobs.added[self.jobs.oldest()]
        if oldest._options.map_checkpoint and any(map(is_parked, engine.get_many([oldest.id]))):
            for ids in batches([job.id for job in self.jobs.added.values()]):
                self._take_over(engine.get_many(ids))

    def _take_over(self, jobs: list[Job]) -> None:
        if self.jobs.is_private and not has_worker(self._manager, self._task):
            return  # The rows wait for this process's next workers, or for a resumed map.
        removed = set(self._leftovers.take_over(jobs, has_workers=self.jobs.is_private))
        for number, job in list(self.jobs.added.items()) if removed else ():
            if job.id in removed:
                self.jobs.add_again(number, self._unfinished[number].spec)

    def _is_sync_due(self) -> bool:
        return self._now_ms() >= self._sync_at_ms

    def _sync(self, file: Checkpoint) -> None:
        began_ms = self._now_ms()
        file.sync()
        now_ms = self._now_ms()
        self._sync_at_ms = now_ms + max(_SYNC_EVERY_MS, _SYNC_PAUSE_FACTOR * (now_ms - began_ms))

    def _start(self, missing: Iterable[tuple[int, RowSpec, bool]]) -> None:
        adopted = []
        for number, spec, may_have_job in missing:
            if may_have_job and self._adopt(number, spec):
                adopted.append(self.jobs.added[number])
            else:
                self.jobs.unadded.append((number, spec))
        if adopted:
            self._take_over(adopted)
        if self.jobs.should_add():
            self.jobs.add()

    def open(self) -> None:
        with self._lock:
            self._file = file = Checkpoint(self._path, self._manager.backend.serializer.name)
            self._job_prefix, results = self._code.store_in(file)
            self._leftovers.remove_unused()
            if self.jobs.is_private:
                self._deadly_rows = self._open_deadly_rows()
            self._note_use()
            results += self._save_leftovers(file)
        if results:
            name = self._task.name
            _log.info("resuming with %s of %r in %s", counted(results, "result"), name, self._path)

    def _open_deadly_rows(self) -> DeadlyRows:
        task = crc32(repr((self._task.queue, self._task.name)).encode())
        path = f"{self._path}-{task:08x}.running"
        try:
            return DeadlyRows(
                path, custom_id_of(self._job_prefix, b""), self._version, self._now_ms
            )
        except OSError as error:
            raise StorageError(f"{path} cannot be written: {error}") from error

    def _note_use(self) -> None:
        if (rows := self._deadly_rows) is not None:
            note_use(self, self._job_prefix, rows if rows.is_needed else None, self._own_retries)

    def _save_leftovers(self, file: Checkpoint) -> int:
        """Saves the results that an earlier map has left in its jobs, and returns how many. The map
        may read their rows only much later, when retention or another kill has taken them."""
        engine = self._manager.backend
        saved = []
        for key, job in self._leftovers.completed(self._job_prefix):
            if self._is_foreign_retry(job):
                continue
            with suppress(*_NO_RESULT, WaitTimeoutError):
                data = engine.encode(job.result(0))
                with file.transaction():
                    file.save([(file.number_of(key), key, data)])
                saved.append(job.id)
        for ids in batches(saved):
            engine.remove_jobs(ids, Scope(self._task.queue, [JobState.COMPLETED]))
        return len(saved)

    def _enter(self, file: Checkpoint, call: _Input) -> tuple[int, RowSpec, bool] | None:
        """Registers a call in the checkpoint. Returns `None` if a stored result can be reused.
        Otherwise returns the call's number, its job's spec, and whether the file knew the call."""
        number, key, is_known = file.enter(call.digest)
        if is_known and self._reuse_result(file, number, key):
            self.jobs.release(call.spec)
            return None
        self._order.append((number, key))
        self._unfinished[number] = _Call(key, call.spec)
        custom_id = custom_id_of(self._job_prefix, key)
        call.spec.options.update(custom_id=custom_id, remove_on_complete=False)
        if self.jobs.is_private:
            call.spec.options[MAP_CHECKPOINT] = self._job_prefix
        return number, call.spec, is_known

    def _reuse_result(self, file: Checkpoint, number: int, key: bytes) -> bool:
        """Queues the call's stored result to be yielded. Returns `False` if the call must run
        instead. Even a result that is needed only later is decoded now, while the input is still
        available to run the call again."""
        try:
            data = file.load(number, key)
        except StorageCorruptError as error:
            return self._reject_result(error)
        if data is None:
            return False
        try:
            result = self._manager.decode(data)
        except Exception as error:  # The application's serializer may raise anything.
            return self._reject_result(error)
        if self._rerun is not None and self._rerun(result):
            return False
        if self._order or self._ready_bytes >= _READY_BYTES:
            self._order.append((number, key))
        else:
            self.ready.append(result)
            self._ready_bytes += len(data)
        return True

    def _reject_result(self, error: Exception) -> bool:
        if not self._has_warned:
            self._has_warned = True
            _log.warning("calls with unreadable results in %s run again: %s", self._path, error)
        return False

    def _adopt(self, number: int, spec: RowSpec) -> bool:
        with self.jobs.tracking({number: spec}) as found:
            job = self._manager.get_job(queue=self._task.queue, custom_id=spec.options["custom_id"])
            if job is None or job.state in UNSUCCESSFUL_STATES or self._must_rerun(job):
                return False  # The new job will replace a finished one.
            job.duplicate = True  # The map that has added the job may still wait for it.
            found[number] = job
        if job.state is JobState.COMPLETED:
            self.jobs.note_end(number)
        return True

    def _is_foreign_retry(self, job: Job) -> bool:
        """Whether a completed row may have run with other globals: any worker runs a retried row
        whose map has ended."""
        is_private = job._options.map_checkpoint is not None
        return is_private and was_retried(job) and job.id not in self._own_retries

    def _must_rerun(self, job: Job) -> bool:
        if self._rerun is None or job.state is not JobState.COMPLETED:
            return False
        try:
            result = job.result(0)
        except (*_NO_RESULT, WaitTimeoutError):
            return False  # `_read_outcome` deals with an adopted job that has no result.
        return bool(self._rerun(result))

    def _save_ended(self, file: Checkpoint) -> None:
        jobs = self.jobs
        for number in {jobs.ended.popleft() for _ in range(len(jobs.ended))}:
            if number in jobs.added and number not in jobs.results:
                self._read_outcome(file, number)
        self._save_results(file)

    def _read_outcome(self, file: Checkpoint, number: int) -> None:
        """Asks the engine about a job whose result has not come with an event."""
        try:
            self._keep_result(number, self._result_of(file, number))
        except WaitTimeoutError:
            pass  # Somebody has retried the job, or an outage has ended the wait for it.
        except _NO_RESULT as error:
            if self.jobs.added[number].duplicate:
                # Another map has removed the job, or a kill has used the job's last attempt.
                self.jobs.add_again(number, self._unfinished[number].spec)
            elif isinstance(error, (JobFailedError, ResultNotStoredError)):
                if not isinstance(error, JobFailedError):
                    error = row_error(self.jobs.added[number], error)
                self._failures[number] = error.with_traceback(None)
                del self._unfinished[number]
                self.jobs.forget(number)
            else:
                raise
            self._idle_s = 0

    def _result_of(self, file: Checkpoint, number: int) -> Any:
        try:
            return self.jobs.added[number].result(0)
        except ResultExpiredError:
            # Another map removes a job, and so erases its result, once the file has the result.
            if (data := file.load(number, self._unfinished[number].key)) is None:
                raise
            result = self._manager.decode(data)
            if self._rerun is not None and self._rerun(result):
                raise  # It may be the earlier result that this job was to replace.
            return result

    def _keep_result(self, number: int, result: Any) -> None:
        if number not in self.jobs.results:
            self.jobs.note_end(number, self._manager.backend.encode(result))

    def _save_results(self, file: Checkpoint) -> None:
        # The listener adds results from other threads, and may be late for a forgotten job.
        results = {n: data for n, data in self.jobs.results.copy().items() if n in self.jobs.added}
        for number in [n for n in results if self._is_foreign_retry(self.jobs.added[n])]:
            del results[number]
            self.jobs.add_again(number, self._unfinished[number].spec)
        if not results:
            return
        if self._task._stubs and not self._is_test:
            file.abandon_jobs()
            raise ValidationError("task.fn was replaced during a map with a checkpoint")
        with file.transaction():
            self._code.check_still_stored(file)
            file.save((n, self._unfinished[n].key, data) for n, data in results.items())
        job_ids = [self.jobs.forget(number).id for number in results]
        for number in results:
            del self._unfinished[number]
        self._idle_s = 0
        with suppress(BunqueueError):  # The retention limits delete the jobs that stay.
            self._manager.backend.remove_jobs(
                job_ids, Scope(self._task.queue, [JobState.COMPLETED])
            )

    def _load_next(self, file: Checkpoint) -> None:
        if not self.ready:
            self._ready_bytes = 0
        while self._order and self._ready_bytes < _READY_BYTES:
            number, key = self._order[0]
            if number in self._unfinished:
                return
            if number not in self._failures:
                data = file.load_saved(number, key)
                self.ready.append(self._manager.decode(data))
                self._ready_bytes += len(data)
            elif self._return_exceptions:
                self.ready.append(self._failures.pop(number))
            elif self.ready:
                return  # The earlier results must be yielded first.
            else:
                raise self._failures.pop(number)
            self._order.popleft()

    def close(self) -> None:
        with self._lock:
            open_checkpoints.pop(self, None)
            if self._deadly_rows is not None:
                self._deadly_rows.close()
            self.jobs.close()
            if self._file is not None:
                with closing(self._file):
                    with suppress(BunqueueError):  # The manager may have closed.
                        self._save_ended(self._file)
                    self._save_results(self._file)

    # -- waiting -------------------------------------------------------------------------------

    def next_wait(self, time_left: float | None) -> tuple[Job, float | None] | None:
        """Returns the oldest job and how long to wait for it, or `None` if the map need not wait.
        The wait is split into short slices, between which `work` refills the window."""
        if not self._is_blocked() or (self._inputs and self.room() and time_left != 0):
            return None
        job = self.jobs.added[self.jobs.oldest()]
        # Each timeout costs a search for its cause, so the slices grow while no job ends.
        slice_s = min(0.01 + self._idle_s / 4, 0.5)
        is_nearly_over = time_left is not None and time_left <= slice_s
        self._is_last_wait = is_nearly_over or not self._manager.backend.runs_threads
        if time_left is None and self._idle_s < WARN_AFTER_MS / 1000 <= self._idle_s + slice_s:
            self._manager._missing_worker.check_soon(job)
        self._idle_s += slice_s
        return job, time_left if self._is_last_wait else slice_s

    def note_result(self, result: Any) -> None:
        self._keep_result(self.jobs.oldest(), result)

    def note_error(self, error: BunqueueError) -> None:
        # A short wait fails at once during a storage outage. So pass the job on to `_read_outcome`,
        # which waits for the storage like any other call.
        is_outage = isinstance(error, StorageError) and not self._is_last_wait
        if is_outage or isinstance(error, _NO_RESULT):
            self.jobs.note_end(self.jobs.oldest())
        elif self._is_last_wait or not isinstance(error, WaitTimeoutError):
            raise error


def _test_path(owner: object, path: str) -> str:
    """A temporary file in place of `path`, which is deleted together with `owner`."""
    if owner not in _test_folders:
        _test_folders[owner] = mkdtemp()
        finalize(owner, rmtree, _test_folders[owner], ignore_errors=True)
    return os.path.join(_test_folders[owner], sha256(os.fsencode(path)).hexdigest())
