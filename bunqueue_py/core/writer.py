"""The writer thread, which commits all changes to the storage.

Each commit has a number, counted from 1. The changes of a failed commit are written with the
next. Times are seconds of the real monotonic clock.

Usually the writer thread commits. Passing a commit to that thread and back takes nearly as long
as a fast disk does, so a *lone caller*, the only thread that waits for a commit, writes the
commit itself. Ctrl-C can interrupt a lone caller at any line. It therefore leaves the ownership
check and the callbacks of other waits to the writer thread, and the writer thread repeats a
commit that a lone caller has begun and not finished.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from time import monotonic  # noqa: TID251 - the lag is real, whatever clock the engine was given

from bunqueue_py._arguments import shown
from bunqueue_py.core.clock import Clock
from bunqueue_py.core.commit_coordinator import COMMIT_ROWS, TIDY, WRITE, CommitCoordinator
from bunqueue_py.core.model.rows import (
    ID,
    RESULT,
    RESULT_SIZE,
    JobRow,
    Marks,
    no_marks,
    with_older_result,
)
from bunqueue_py.core.session import RowSession, Session, Upkeep
from bunqueue_py.core.storage import (
    Changed,
    Collect,
    CommitWait,
    Count,
    Storage,
    StorageChanges,
    StorageHealth,
)
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.cpython import running_loop
from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.threads import library_thread, on_main_thread, spawn, wait_for_event
from bunqueue_py.errors import StorageCorruptError, StorageError, StorageFullError, WaitTimeoutError

_log = get_logger("bunqueue_py.storage")

MAX_UNWRITTEN = 100_000
"""With this many unwritten rows, even the thread of a handler waits for the writer."""

_THROTTLE_EVERY = 0.001
_GUARD_EVERY = 1.0
_GUARD_IDLE = 60.0
_SHRINK_EVERY = 0.25
_SHRINK_FOR = 0.015
_SHRINK_SHARE = 0.1
"""A busy writer spends at most this share of its time on freeing unused space."""


class Recorder:
    """Passes changes to `Storage.record`, in an order in which a commit could have written them.
    A caller that journals a shard's changes must hold that shard's lock.

    - `behind`: the indexes of the shards that have changes which are not journaled yet.
    - `journaled`: the changes that were journaled since the last commit began. Journaling moves
      changes here from their shard.
    - `owed`: the changes that a commit took from the shards before they were journaled. The next
      record includes them unless the commit is on disk by then. Otherwise a kill could lose a
      change and keep a later one.
    """

    def __init__(self, storage: Storage, session: Session) -> None:
        self._storage = storage
        self._own_errors = session.own_errors
        self._lock = session.record_lock
        self._is_disowned = False
        #: `write_row` reuses this object, whose number is that of the next commit.
        self._one_row = StorageChanges(1, ())
        self.behind: set[int] = set()
        self.journaled = no_marks()
        self.owed: list[Marks] = []

    def write(self, changes: Sequence[Marks]) -> bool:
        """Journals `owed` and `changes` as one record, and keeps `changes` in `journaled` for the
        next commit. Returns `False` if the storage has not taken the record."""
        forks.notice()
        with self._lock:
            parts = [*self.owed, *changes]
            try:
                if any(map(Marks.size, parts)) and (
                    self._is_disowned
                    or not self._storage.record(StorageChanges(self._one_row.commit, parts))
                ):
                    return False
            except self._own_errors:
                return False  # The commit saves the changes, or reports why it cannot.
            self.owed = []
            for marks in changes:
                marks.merge_into(self.journaled)
            return True

    def write_row(self, row: JobRow) -> bool:
        """Journals the row of one job, faster than `write` would. Also returns `False` if `owed`
        has changes. Only for `transact`, which has already looked for a fork."""
        with self._lock:
            changes = self._one_row
            changes._job_row = row
            try:
                if self.owed or not self._storage.record(changes):
                    return False
            except self._own_errors:
                return False
            jobs = self.journaled.jobs
            if row[RESULT_SIZE] >= 0 and row[RESULT] is None:
                row = with_older_result(row, jobs.get(row[ID]))
            jobs[row[ID]] = row
            return True

    def begin_commit(self, next_commit: int, into: list[Marks]) -> None:
        """Appends the journaled changes to `into`, the changes of the commit that is beginning.
        `next_commit` is the number of the following commit. The caller has locked all shards."""
        self._one_row.commit = next_commit
        if any(self.journaled):
            into.append(self.journaled)
            self.journaled = no_marks()

    def add_to_next_record(self, marks: Marks) -> None:
        """Remembers changes that the current commit has collected before they were journaled."""
        with self._lock:
            self.owed.append(marks)

    def committed(self) -> None:
        """Forgets `owed`, since its commit is on disk and no later commit has begun."""
        with self._lock:
            self.owed = []
            self._one_row._job_row = None

    def disown(self) -> None:
        """Stops journaling in a forked child."""
        # The thread that held the old lock may not exist in this process.
        self._lock = make_lock("journal", LEAF)
        self._is_disowned = True


class Writer:
    """Opens a storage, collects the changes from the shards, and commits them.

    Usually the writer thread commits. If only one thread waits for a commit, that thread may write
    it itself. Without a writer thread, callers commit through `step`. The writer of a
    `MemoryStorage` is never opened and gets no changes, so all its waits end at once.

    - `session`: the opening of the storage. Its `guard` is called about once a second while there
      are commits, once a minute otherwise, and before each retry of a failed commit.
    - `is_open`: true from `open` until the storage is closed.
    - `troubled`: writing may be failing, so a change must call `refuse_unless` first.
    - `hung`: a commit was still running when `close` timed out.
    """

    def __init__(
        self, storage: Storage, clock: Clock, *, now: Callable[[], float] = monotonic
    ) -> None:
        self.storage = storage
        self._clock = clock
        self._on_status_change: Changed | None = None
        self._now = now
        self._use(Session(type(storage).__name__, Upkeep()))
        self.is_open = False
        #: Changes that were collected from the shards, and not merged into `_merged` yet.
        self._collected: list[Marks] = []
        #: The changes of the commit that is being written, or that has failed.
        self._merged = no_marks()
        self._collect: Collect = _nothing_to_collect
        self._count: Count = lambda: 0
        self._thread: threading.Thread | None = None
        self._threaded = False
        self._ended = threading.Event()
        self._throttle_at = 0.0
        self._guard_at = 0.0
        #: Whether the last call of `guard` has failed.
        self._has_lost_file = False
        self._shrink_at = now() + _SHRINK_EVERY
        self._failing_since_ms: int | None = None
        #: The error of each maintenance function whose last call failed, by the function's name.
        self._maintenance_errors: dict[str, str] = {}
        #: Called after a successful commit with its changes, so that the engine can drop from
        #: memory what the file now has.
        self.after_commit: Callable[[Marks], None] = lambda marks: None
        self.troubled = False
        self.hung = False
        self._closed = False
        self.commits = 0
        self.rows_written = 0

    def _use(self, session: Session) -> None:
        self.session = session
        self._upkeep = session.upkeep
        self._guard = session.guard
        self._write_lock = session.write_lock
        self._coordinator = CommitCoordinator(
            session.flush_interval_ms / 1000, session.max_lag_ms / 1000
        )
        self.journal = Recorder(self.storage, session)
        session.writer = self

    def open(self, serializer: str) -> Session:
        """Opens the storage. After an error, the storage is closed and unchanged."""
        rows = self.storage.open(serializer, self._clock)
        try:
            if isinstance(rows, Session):
                self._use(rows)
            else:
                self._use(RowSession(self.storage, rows, serializer))
            self.is_open = True
        except BaseException:
            self.storage.close()
            raise
        return self.session

    def start(
        self, collect: Collect, count: Count, *, threaded: bool, changed: Changed | None = None
    ) -> None:
        """Starts committing changes.

        - `collect`: gathers the changes for one commit.
        - `count`: returns about how many changes wait to be collected.
        - `threaded`: whether a background thread commits. Otherwise calls such as `step` do.
        - `changed`: called with the error when writing starts to fail, and with `None` when it
          recovers. It runs on the writing thread, with no lock held.
        """
        self.session.is_complete = False
        self._on_status_change = changed
        self._collect = collect
        self._count = count
        self._threaded = threaded
        self._upkeep.checkpoints_rarely = not threaded
        if threaded:
            # Check now that this manager still owns the file. If the check were still due, the new
            # writer thread would start a commit just to make the check, without waiting for
            # `flush_interval`. If the check fails, the thread repeats it and reports the error.
            with suppress(StorageError, OSError):
                self._call_guard(self._now())
            for text in self._upkeep.warnings:
                _log.warning("%s", text)
            self._thread = spawn("storage", self._run, never_waits=True)

    # -- for threads that change jobs --------------------------------------------------------

    @property
    def next_commit(self) -> int:
        """The number of the commit that changes made now will be in. Read it under the shard's
        lock."""
        return self._coordinator.next_commit

    def marked(self) -> None:
        """Records that there is a change for the next commit. One call per shard and commit is
        enough. The caller holds the shard's lock, so this never waits for the disk."""
        if self._coordinator.marked_since is None:
            self._coordinator.marked(self._now())

    def shard_marked(self, index: int) -> None:
        """Records that shard number `index` has new changes, which must be journaled and
        committed."""
        self.journal.behind.add(index)
        if self._coordinator.marked_since is None:
            self._coordinator.marked(self._now())

    def refuse_durable(self) -> None:
        """Raises `StorageError` if commits fail."""
        failing = self._last_failure()
        if failing is not None:
            raise _with_message(
                failing, f"a durable job cannot be accepted while writing fails: {failing}"
            )

    def refuse_unless(self, is_journaled: bool) -> None:
        """Raises `StorageError` if commits fail and the journal cannot save a change either.
        `is_journaled`: whether the journal has all changes so far."""
        if self._last_failure() is None:
            return
        # A journal saves nothing if it is deleted, or if its database is no longer in place.
        if self._has_lost_file or not (is_journaled and self.session.keeps_records()):
            raise self.unsaved_error(accepted=False)

    def _last_failure(self) -> StorageError | None:
        if not self._threaded and self._coordinator.failing is not None:
            self.step_and_maintain()  # No thread retries the failed commit.
        # Reset the flag before the check, so that a commit which fails meanwhile sets it again.
        if self._coordinator.failing is None:
            self.troubled = False
        failing = self._coordinator.failing
        if failing is not None:
            self.troubled = True
        return failing

    def unsaved_error(self, *, accepted: bool) -> StorageError:
        """The error for a change that neither a commit nor the journal can save. `accepted`:
        whether the change has been made."""
        cause = self._coordinator.failing or StorageError("the last commit has failed")
        outcome = "took effect only in memory" if accepted else "was refused"
        return _with_message(
            cause,
            f"the call {outcome}, because writing fails and the journal cannot save it: {cause}",
            accepted=accepted,
        )

    def wait_for_writer(self) -> None:
        """Delays the calling thread while the writer is too far behind, unless writing fails.
        Without a writer thread, commits the changes. Call it after a change, without a lock."""
        now = self._now()
        if now >= self._throttle_at:
            self._throttle(now)

    def _throttle(self, now: float) -> None:
        coordinator = self._coordinator
        if not self._threaded:
            if coordinator.marked_since is not None and coordinator.may_write(now):
                self.step_and_maintain()
            return
        self._throttle_at = now + _THROTTLE_EVERY
        marked = self._count() + self.journal.journaled.size()
        rows = marked + self._merged.size()
        if marked >= COMMIT_ROWS:
            coordinator.commit_now()
        while _may_wait(full=rows >= MAX_UNWRITTEN):
            lock = coordinator.throttle(rows, self._now())
            if lock is None:
                return
            self._clock.wait(lock, None)
            rows = self._unwritten_rows()

    def wait_committed(
        self, commit: int, job_id: str | None = None, timeout_ms: int | None = None
    ) -> None:
        """Waits until that commit is on disk, and raises `WaitTimeoutError` after `timeout_ms`. If
        writing fails, raises `StorageError` with `accepted` set: the change stays in memory, and is
        written later."""
        error = self._wait(commit, timeout_ms, force=False)
        if error is not None:
            raise _not_on_disk(error, job_id)

    def commit_changes(self) -> bool:
        """Waits until all changes so far are on disk. Returns `False` if writing fails. Unlike
        `flush`, this does not make the writer thread retry a failed commit at once."""
        coordinator = self._coordinator
        if not self._threaded:
            is_saved = coordinator.marked_since is None and coordinator.failing is None
            return is_saved or self.step_and_maintain()
        return self._wait(coordinator.last_marked_commit(), None, force=False) is None

    def last_marked_commit(self) -> int:
        """Returns the number of the commit that has, or will have, the latest change."""
        return self._coordinator.last_marked_commit()

    def call_when_committed(
        self, commit: int, job_id: str, callback: Callable[[StorageError | None], None]
    ) -> None:
        """Calls `callback` once, with `None` or with the error that `wait_committed` would raise.
        The callback runs at once or on the writing thread, with no lock held."""
        first_call = threading.Lock()

        def report() -> None:
            if first_call.acquire(blocking=False):
                failing = self._coordinator.failing
                if failing is None or self._coordinator.last_committed >= commit:
                    callback(None)
                else:
                    callback(_not_on_disk(failing, job_id))

        wait = self.on_committed(commit, report)
        if wait is None or wait.error is not None:
            report()

    def on_committed(self, commit: int, callback: Callable[[], object]) -> CommitWait | None:
        """See `CommitCoordinator.wait_for`. `callback` runs on any thread, with no lock held."""
        return self._coordinator.wait_for(commit, callback, force=False)

    def flush(self, timeout_ms: int | None = None) -> None:
        """Waits until all changes so far are on disk. Retries a failed commit at once. Raises
        `StorageError` or `WaitTimeoutError`."""
        error = self._wait(self._coordinator.last_marked_commit(), timeout_ms, force=True)
        if error is not None:
            raise _with_message(error, f"not everything is on disk: {error}", accepted=True)

    def _wait(self, commit: int, timeout_ms: int | None, *, force: bool) -> StorageError | None:
        """Waits until the commit is on disk. Returns the error if it failed."""
        if timeout_ms is None and self._reserve_for_lone_caller(commit):
            if self.step(by_caller=True):
                if self._upkeep.needs_checkpoint:
                    self._maintain(self._upkeep.after_commit)
                return None
            force = False  # The commit has just failed, so do not try it again at once.
        finished = threading.Lock()
        finished.acquire()
        force = force or not self._threaded
        wait = self._coordinator.wait_for(commit, finished.release, force=force)
        if wait is None:
            return None
        if wait.error is not None:
            return wait.error
        if self._threaded:
            self._sleep_until_released(finished, timeout_ms)
        else:
            self.step_and_maintain()
        return wait.error

    def _reserve_for_lone_caller(self, commit: int) -> bool:
        now = self._now()
        # Leave the commit to the writer thread if it is time to check that this manager still owns
        # the file. The caller must not make that check: on the main thread, a `TimeoutError` from a
        # signal handler could be mistaken for an error of the disk.
        is_guard_due = self._guard is not None and now >= self._guard_at
        may_commit = self._threaded and self.session.survives_interrupts and not is_guard_due
        return may_commit and self._coordinator.take_if_alone(commit, now)

    def _sleep_until_released(self, finished: threading.Lock, timeout_ms: int | None) -> None:
        left_ms = timeout_ms
        until = self._now() + (timeout_ms or 0) / 1000
        while not self._clock.wait(finished, left_ms):
            if timeout_ms is not None:
                left_ms = round((until - self._now()) * 1000)
                if left_ms <= 0:
                    raise WaitTimeoutError(
                        f"not everything was on disk after {timeout_ms / 1000:g} s; it is still "
                        "being written"
                    )

    def unwritten(self) -> list[Marks]:
        """Returns the changes that have left their shards and may not be on disk yet, newest first.
        To find the latest version of a job, look at its shard's changes first, then at these, then
        on disk."""
        # Changes move from the journal to `_collected` to `_merged`, and enter each place before
        # they leave the previous one. Reading in the same order therefore misses none.
        return [self.journal.journaled, *reversed(self._collected), self._merged]

    def health(self) -> StorageHealth:
        """Returns how far the writer is behind, and whether writing fails."""
        coordinator = self._coordinator
        return StorageHealth(
            self._unwritten_rows(),
            coordinator.lag(self._now()) * 1000,
            self._failing_since_ms,
            coordinator.failing,
            self.commits,
            self.rows_written,
            self._upkeep.log_bytes,
        )

    def problems(self) -> list[str]:
        """Returns what is wrong with the open storage, apart from a failed commit."""
        if not self.is_open:
            return []
        problems = self.session.problems(commits_fail=self._coordinator.failing is not None)
        return [*problems, *self._maintenance_errors.values()]

    def _unwritten_rows(self) -> int:
        return self._count() + self.journal.journaled.size() + self._merged.size()

    # -- writing -----------------------------------------------------------------------------

    def step(self, *, by_caller: bool = False) -> bool:
        """Commits all changes made so far, and returns whether they are on disk. `by_caller` is
        true if the thread that waits for the commit writes it in place of the writer thread."""
        began = self._now()
        coordinator = self._coordinator
        before = coordinator.failing
        problem = None
        with self._write_lock:
            if by_caller and (coordinator.closing or coordinator.failing is not None):
                return False  # The connection may be closed or broken by now.
            # Collect this commit's error messages in a new list, and log them after the lock is
            # released.
            errors = self._upkeep.errors = list[str]()
            warnings = self._upkeep.warnings = list[str]()
            coordinator.begin_attempt()
            try:
                self._collect(self._begin_commit)
                self._merge()
                commit = coordinator.next_commit - 1
                rows = self._merged.size()
                if not by_caller:
                    self._call_guard(began)
                if not self._upkeep.is_connected:
                    self._upkeep.reconnect()
                if rows:
                    self.storage.commit(StorageChanges(commit, (self._merged,)))
                    self.after_commit(self._merged)
                    self._merged = no_marks()
                    self.commits += 1
                    self.rows_written += rows
            except Exception as error:  # Catch everything: the writer thread must survive.
                if not coordinator.closing and self._may_be_from_signal_handler(error):
                    raise
                problem = self._explained(error)
                self.troubled = True
                if before is None:
                    self._failing_since_ms = self._clock.timeline_ms()
                waits = coordinator.failed(problem, self._now())
                self.troubled = True  # `_last_failure` may have reset the flag meanwhile.
            else:
                self._failing_since_ms = None
                self.journal.committed()
                waits = coordinator.succeeded(commit, rows, began, self._now(), by_caller=by_caller)
        for wait in waits:
            _call(wait.callback)
        self._report(before, problem)
        # Log only after releasing `_write_lock`. A log handler may add a job, and committing that
        # job needs the lock.
        for text in warnings:
            _log.warning("%s", text)
        for text in errors:
            _log.error("%s", text)
        return problem is None

    def check_soon(self) -> None:
        """Makes the writer call the guard and attempt a commit, which reports any failure."""
        self._guard_at = 0.0
        self.marked()

    def step_and_maintain(self) -> bool:
        """Writes all changes made so far, and returns whether they are on disk. Without a writer
        thread, also makes a checkpoint and frees unused space if that is due."""
        if not self.is_open:
            return True
        is_written = self.step()
        if is_written and not self._threaded:
            self._maintain(self._upkeep.after_commit)
            self._shrink_if_due()
            if self._coordinator.next_action(self._now()) == (TIDY, 0):
                self._tidy()
        return is_written

    def _begin_commit(self) -> list[Marks]:
        self._coordinator.begin_commit()
        self.journal.begin_commit(self._coordinator.next_commit, self._collected)
        return self._collected

    def _merge(self) -> None:
        for marks in self._collected:
            # Copy the changes without adding or removing keys in `marks`, because another thread
            # may be writing `marks` to the journal now.
            marks.merge_into(self._merged)
        self._collected = []

    def _call_guard(self, now: float) -> None:
        if self._guard is not None and (
            now >= self._guard_at or self._coordinator.failing is not None
        ):
            try:
                self._guard(self._coordinator.failing is not None)
            except StorageError:
                self._has_lost_file = True
                raise
            self._has_lost_file = False
            self._guard_at = now + _GUARD_EVERY

    def _explained(self, error: Exception) -> StorageError:
        if isinstance(error, StorageError):
            return error
        problem = self.session.explained(error)
        problem.__cause__ = error
        return problem

    def _may_be_from_signal_handler(self, error: Exception) -> bool:
        """Whether the error may come from the application's signal handler rather than from the
        storage. Signal handlers run on the main thread, and their `OSError` has no `errno`."""
        if isinstance(error, OSError) and error.errno is not None:
            return False
        own_errors = (*self.session.own_errors, StorageError, MemoryError)
        return on_main_thread() and not isinstance(error, own_errors)

    def _report(self, before: StorageError | None, problem: StorageError | None) -> None:
        if problem is not None and (before is None or str(before) != str(problem)):
            _log.error(
                "%s. %s changes wait in memory; they are written as soon as that is possible",
                problem,
                f"{self._unwritten_rows():,}",
                exc_info=problem.__cause__,
            )
        if problem is None and before is not None:
            _log.warning("%s is writable again", self.session.name)
        if self._on_status_change is not None and (problem is None) is not (before is None):
            _call(partial(self._on_status_change, problem))

    def _run(self) -> None:
        coordinator = self._coordinator
        commits = 0
        try:
            while not coordinator.closing:
                # Free unused space after any commit. `self.commits` also counts the commits that
                # other threads have written themselves.
                if commits != self.commits:
                    commits = self.commits
                    self._shrink_if_due()
                action, delay = coordinator.next_action(self._now())
                if delay is None and self._guard is not None:
                    action = WRITE
                    delay = self._guard_at + _GUARD_IDLE - self._now()
                if delay is None or delay > 0:
                    coordinator.sleep(self._clock, delay)
                elif action == TIDY:
                    self._tidy()
                elif self.step():
                    self._maintain(self._upkeep.after_commit)
            if not self.hung:
                self._last_step()
        finally:
            self._ended.set()

    def _last_step(self) -> None:
        self._collected.extend(self.session.last_changes())
        self.step()

    def _tidy(self) -> None:
        more = self._maintain(self._upkeep.tidy, self._is_idle)
        self._coordinator.tidied(self._now(), more=bool(more))

    def _is_idle(self) -> bool:
        return self._coordinator.marked_since is None

    def _shrink_if_due(self) -> None:
        began = self._now()
        if began >= self._shrink_at and self._coordinator.failing is None:
            self._maintain(self._upkeep.shrink, lambda: self._now() < began + _SHRINK_FOR)
            took = self._now() - began
            self._shrink_at = began + max(_SHRINK_EVERY, took / _SHRINK_SHARE)

    def _maintain(self, task: Callable[..., object], *arguments: object) -> object:
        result = None
        with self._write_lock:
            is_over = self._ended.is_set() or self._coordinator.closing
            if is_over or not self._upkeep.is_connected:
                return None
            warnings = self._upkeep.warnings = list[str]()
            try:
                result = task(*arguments)
            except Exception as error:  # Failed maintenance loses no data, and is retried later.
                if self._may_be_from_signal_handler(error):
                    raise
                text = f"{task.__name__}: {self._explained(error)}"
                if task.__name__ not in self._maintenance_errors:
                    warnings.append(text)
                self._maintenance_errors[task.__name__] = text
            else:
                self._maintenance_errors.pop(task.__name__, None)
        # Log only after releasing `_write_lock`. A log handler may add a job, and committing that
        # job needs the lock.
        for text in warnings:
            _log.warning("%s", text)
        return result

    # -- closing -----------------------------------------------------------------------------

    def close_storage(self, timeout_ms: int | None = None) -> None:
        """Writes the remaining changes and closes the storage. Raises `StorageError` if not all of
        them could be written. If a commit is still running after the timeout, the storage stays
        open, and another call tries again."""
        if not self.is_open:
            return
        problem = None
        try:
            self.close(timeout_ms)
        except StorageError as error:
            problem = error
        if not self.join(timeout_ms if problem is None else 0):
            # No other manager may open the storage while the writer thread may still write.
            raise problem or StorageError(
                f"{shown(self.session.name)}: a commit that was under way when the storage was "
                "closed has not ended yet"
            )
        self.session.is_complete = not self.hung and not any(map(Marks.size, self.unwritten()))
        late_problem = self._release()
        if problem := problem or late_problem:
            raise problem

    def abandon(self) -> None:
        """Leaves the storage as a kill of the process would. The writer must not have a thread."""
        self._release()

    def _release(self) -> StorageError | None:
        problem = None
        try:
            if self.is_open and not self.session.ended:
                self.storage.close()
        except Exception as error:
            if self._may_be_from_signal_handler(error):
                raise
            problem = self._explained(error)
        self.session.ended = True
        self.is_open = False
        return problem

    def disown(self) -> None:
        """In a forked child: leaves the storage to the parent."""
        self.journal.disown()
        if self.is_open:
            self.is_open = False
            self.session.ended = True
            self.session.disown()

    def close(self, timeout_ms: int | None = None) -> None:
        """Writes all changes and ends the thread; the storage stays open. The caller has made
        sure that no more changes follow. A second call does nothing, unless the first was
        interrupted.

        Raises `StorageError` if not all can be written in time. If a commit is still running then,
        `hung` is true: the storage must not be closed yet.
        """
        coordinator = self._coordinator
        thread = self._thread
        if not coordinator.close() and self._closed:
            return
        if thread is None or thread is threading.current_thread():
            self._last_step()
        else:
            self.hung = not self.join(timeout_ms)
        if self.hung:
            # The hung thread still holds `_write_lock`. Collecting without that lock is safe,
            # because the thread collects no more changes.
            self._collect(self._begin_commit)
            late = StorageError(f"{shown(self.session.name)}: a commit did not end in time")
            for wait in coordinator.failed(late, self._now(), last=True):
                _call(wait.callback)
        problem = self._error_of_unwritten()
        # Set this last, so that another call can finish the work after Ctrl-C.
        self._closed = True
        if problem is not None:
            raise problem

    def _error_of_unwritten(self) -> StorageError | None:
        """Returns the error for changes that the last commit has left unwritten, if there are any.
        First tries to journal those that the journal lacks."""
        failing = self._coordinator.failing
        if failing is None or not any(map(Marks.size, self.unwritten())):
            return None
        if self.journal.write(()) and self.session.record_close(self.next_commit):
            outcome = "They are in its journal, which the next opening applies"
        else:
            outcome = (
                "Those that its journal could not take are lost: changes whose calls have raised, "
                "and the outcomes of the last runs"
            )
        return _with_message(
            failing,
            f"the last changes could not be written to {shown(self.session.name)}. {outcome}. "
            f"The reason: {failing}",
            accepted=True,
        )

    def join(self, timeout_ms: int | None = None) -> bool:
        """Waits for the thread to end, after `close`. Returns whether it has."""
        thread = self._thread
        if thread is None or thread is threading.current_thread():
            return True
        # `Thread.join` alone is not enough: after Ctrl-C, some versions of Python believe that the
        # thread has ended.
        ended = wait_for_event(self._ended, None if timeout_ms is None else timeout_ms / 1000)
        if ended:
            thread.join()
        return ended


def _nothing_to_collect(begin: Callable[[], list[Marks]]) -> None:
    begin()


def _may_wait(*, full: bool) -> bool:
    """Whether the current thread may be delayed until the writer has caught up.

    A thread that runs an event loop is never delayed, and neither are most threads of this package.
    But if `full` is true (`MAX_UNWRITTEN` rows are unwritten), a worker's thread is delayed,
    because its handler may be adding jobs endlessly.
    """
    thread = library_thread()
    if thread is not None and not (thread.serves_application or (full and thread.slot is not None)):
        return False
    return running_loop() is None


def _not_on_disk(error: StorageError, job_id: str | None) -> StorageError:
    return _with_message(
        error,
        f"the change took effect in memory, but is not on disk: {error}. It is written as soon as "
        "that is possible again",
        accepted=True,
        job_id=job_id,
    )


def _with_message(
    error: StorageError, message: str, *, accepted: bool = False, job_id: str | None = None
) -> StorageError:
    """Returns an error of the same class with another message, and `error` as its cause."""
    kind = next(
        (k for k in (StorageFullError, StorageCorruptError) if isinstance(error, k)), StorageError
    )
    new_error = kind(message, accepted=accepted, job_id=job_id)
    new_error.__cause__ = error
    return new_error


def _call(callback: Callable[[], object]) -> None:
    try:
        callback()
    except Exception:  # An event loop may be closed, and the other callbacks must still run.
        _log.exception("the callback that reports the write status failed")
