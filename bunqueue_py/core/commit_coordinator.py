"""`CommitCoordinator`: decides when the writer commits, and how much."""

from __future__ import annotations

import threading
from collections.abc import Callable
from math import ceil, inf

from bunqueue_py.core.clock import Clock
from bunqueue_py.core.storage import CommitWait
from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.errors import StorageError

COMMIT_ROWS = 1000
"""With this many changes, the writer commits before `flush_interval` is over."""

MIN_ROW_LIMIT = 250
"""Lower bound of `CommitCoordinator.row_limit`."""

FIRST_DISK_RETRY = 0.1
MAX_DISK_RETRY = 30.0
"""The longest pause, in seconds, before a failed commit is retried. The pause starts at
`FIRST_DISK_RETRY` and doubles with each failure."""
IDLE_AFTER = 1.0
"""After this many seconds with nothing to commit, the writer empties the write-ahead log and frees
unused space."""

GROUP_WAIT = 0.002
"""The longest time, in seconds, by which a commit is delayed so that several threads can share it.
The delay applies if several threads waited for the previous commit, since they will probably soon
wait again."""

WRITE, TIDY = range(2)

_MAX_GROWTH = 1.25
"""The largest factor by which `row_limit`, the allowed number of unwritten rows, grows after a fast
commit. After a slow commit, the limit falls at once. A limit based on the average speed would allow
too many rows for a writer that is only sometimes slow."""

_MIN_SAMPLE = 64
"""A commit with fewer rows says nothing about the disk's speed, so the row limit ignores it."""


class CommitCoordinator:
    """Decides when the writer commits, and which threads have to wait for it.

    The coordinator has its own lock, and takes no other lock while holding it. So `marked` may be
    called under a shard's lock.

    - `next_commit`: the number of the commit that changes made now will be in.
    - `last_committed`: the number of the last commit on disk.
    - `marked_since`: the time of the oldest change that waits for the next commit.
    - `writing_since`: the time of the oldest change in the commit that is being written.
    - `row_limit`: with more unwritten rows than this, threads that change jobs have to wait. The
      limit is adjusted to what the disk writes in half of `max_lag`.
    - `failing`: the error of the last commit, or `None` if that commit succeeded.
    """

    def __init__(self, interval: float, max_lag: float) -> None:
        self._lock = make_lock("storage coordinator", LEAF)
        #: The writer sleeps on this lock, and another thread releases it to wake the writer.
        self._wake_up = threading.Lock()
        self._wake_up.acquire()
        self._woken = False
        #: Whether the writer sleeps because there is nothing to write.
        self._idle = False
        self._interval = interval
        self._committed_at = -inf
        self._commit_pause = min(interval, max_lag / 4)
        self.max_lag = max_lag
        self.next_commit = 1
        self.last_committed = 0
        self.marked_since: float | None = None
        self.writing_since: float | None = None
        # Until the disk's speed is measured, allow the rows of two commits: the one being written
        # and the next.
        self.row_limit = 2.0 * COMMIT_ROWS
        self._urgent = False
        self._attempt = 0
        self._waits: list[CommitWait] = []
        #: The next commit is delayed until this many threads wait for it, but not beyond the time
        #: `_expected_until`.
        self._expected_waits = 0
        self._expected_until = 0.0
        #: Each thread that `throttle` has delayed sleeps on one of these locks.
        self._throttled: list[threading.Lock] = []
        self.failing: StorageError | None = None
        self._retry_pause = 0.0
        self._retry_at = 0.0
        self._retry_now = False
        self._tidy_at: float | None = None
        self.closing = False

    # -- for threads that change jobs --------------------------------------------------------

    def marked(self, now: float) -> None:
        """Records the time of the first change since the last commit began, and wakes the writer if
        it is idle."""
        with self._lock:
            if self.marked_since is None:
                # Wake the writer first. If Ctrl-C came after `marked_since` was set, later changes
                # would not wake it.
                if self._idle:
                    self._wake_writer()
                self.marked_since = now

    def lag(self, now: float) -> float:
        """Returns the age of the oldest unwritten change, 0 if there is none."""
        writing = self.writing_since
        marked = self.marked_since
        oldest = marked if writing is None else writing
        return 0.0 if oldest is None else max(0.0, now - oldest)

    def commit_now(self) -> None:
        """Makes the writer commit now, without waiting for the interval."""
        with self._lock:
            if not self._urgent:
                self._urgent = True
                self._wake_writer()

    def throttle(self, rows: int, now: float) -> threading.Lock | None:
        """Returns `None` if the calling thread may continue with this number of unwritten `rows`.
        Otherwise returns a lock to wait for, which is released after the next commit."""
        with self._lock:
            if rows <= self.row_limit and self.lag(now) <= self.max_lag:
                return None
            if self.failing is not None or self.closing:
                return None
            released_later = threading.Lock()
            released_later.acquire()
            self._throttled.append(released_later)
            self._urgent = True
            self._wake_writer()
            return released_later

    def wait_for(
        self, commit: int, callback: Callable[[], object], *, force: bool
    ) -> CommitWait | None:
        """Registers `callback` to be called when the commit with the number `commit` is on disk or
        has failed. Returns a `CommitWait`, or `None` if the commit is on disk already.

        If the last commit has failed, the returned `CommitWait` already has its `error`, and
        `callback` is never called. With `force`, the writer retries at once instead, and only the
        failure of an attempt that begins after this call counts.
        """
        with self._lock:
            if self.last_committed >= commit:
                return None
            wait = CommitWait(commit, callback, self._attempt + 1 if force else 0)
            if self.failing is not None and not force:
                wait.error = self.failing
                return wait
            self._waits.append(wait)
            self._retry_now = self._retry_now or force
            if self._idle or force or len(self._waits) >= self._expected_waits:
                self._wake_writer()
            return wait

    def take_if_alone(self, commit: int, now: float) -> bool:
        """Returns whether the calling thread may write the commit itself, instead of waiting for
        the writer thread. It may if no other thread writes, waits for a commit, or is expected to
        wait soon. The commit is then marked as being written."""
        with self._lock:
            is_busy = self._waits or self.writing_since is not None or self.failing is not None
            is_grouping = self._expected_waits and now < self._expected_until
            if is_busy or is_grouping or self.last_committed >= commit:
                return False
            self.writing_since = self.marked_since
            return True

    def last_marked_commit(self) -> int:
        """Returns the number of the commit that has, or will have, the latest change."""
        with self._lock:
            return self.next_commit - (self.marked_since is None)

    def close(self) -> bool:
        """Makes the writer commit once more and end, and releases the threads that `throttle` has
        delayed. Returns whether this was the first call."""
        with self._lock:
            first = not self.closing
            self.closing = True
            self._release_throttled()
            self._wake_writer()
            return first

    # -- for the writer ----------------------------------------------------------------------

    def next_action(self, now: float) -> tuple[int, float | None]:
        """Returns what the writer does next, WRITE or TIDY, and in how many seconds. With `None`
        seconds, the writer sleeps until it is woken."""
        with self._lock:
            self._idle = False
            if self._expected_waits and now >= self._expected_until:
                self._expected_waits = 0
            if self.failing is not None:
                return WRITE, 0.0 if self._retry_now else max(0.0, self._retry_at - now)
            if self._waits:
                if len(self._waits) >= self._expected_waits:
                    return WRITE, 0.0
                return WRITE, max(0.0, self._expected_until - now)
            if self.writing_since is not None:
                # A thread that needs the commit is writing it itself (see `take_if_alone`). Check
                # again after the interval, because the writer thread must take over if Ctrl-C has
                # interrupted that thread.
                return WRITE, max(0.0, self.writing_since + self._interval - now)
            if self.marked_since is not None:
                # Under load, pause after each commit. A job that is added and completed between
                # two commits is then written once instead of twice.
                at = max(
                    self.marked_since + self._interval, self._committed_at + self._commit_pause
                )
                if self._expected_waits:
                    # Sleep no longer than `_expected_until`. A thread may be about to wait for this
                    # commit, and `wait_for` does not wake the writer while more waiting threads are
                    # expected.
                    at = min(at, self._expected_until)
                return WRITE, 0.0 if self._urgent else max(0.0, at - now)
            self._idle = True
            return TIDY, None if self._tidy_at is None else max(0.0, self._tidy_at - now)

    def sleep(self, clock: Clock, seconds: float | None) -> None:
        """Blocks until the writer is woken, for `seconds` at most. A simulated clock may end the
        sleep earlier."""
        # Round first, so that a rounding error of the float does not add a millisecond.
        clock.wait(self._wake_up, None if seconds is None else ceil(round(seconds * 1000, 3)))
        with self._lock:
            self._idle = False
            if self._woken:
                # If the wake-up came just after the timeout, the lock is still released. Take it,
                # or the next sleep would end at once.
                self._wake_up.acquire(False)
                self._woken = False

    def begin_attempt(self) -> None:
        """Counts an attempt to commit. `failed` uses the count, so that a caller who forces a retry
        does not get the error of an attempt that had already begun."""
        with self._lock:
            self._attempt += 1

    def begin_commit(self) -> None:
        """Begins a commit, so that later changes are in the next one. The caller has locked all
        shards."""
        with self._lock:
            self.next_commit += 1
            if self.writing_since is None:
                self.writing_since = self.marked_since
            self.marked_since = None
            self._urgent = False

    def succeeded(
        self, commit: int, rows: int, began: float, now: float, *, by_caller: bool = False
    ) -> list[CommitWait]:
        """Records that a commit, begun at the time `began`, is on disk. Returns the `CommitWait`
        objects whose callbacks must now be called.

        `by_caller` means that the thread that needed the commit has written it itself. The list is
        then empty, and the writer thread calls the callbacks later.
        """
        with self._lock:
            self.last_committed = commit
            self.failing = None
            self._retry_pause = 0.0
            self._retry_now = False
            took = now - began
            is_slow = took > self.max_lag / 4
            # After a slow commit, skip the usual pause before the next one. Otherwise changes would
            # stay unwritten for even longer.
            self._committed_at = -inf if is_slow else now
            # The throttled threads are released below, so the next commit is not urgent.
            self._urgent = False
            self._adjust_row_limit(rows, took, is_slow=is_slow)
            if rows:
                self._tidy_at = now + IDLE_AFTER
            over = []
            if not by_caller:
                over = list(wait for wait in self._waits if wait.commit <= commit)
                self._waits = list(wait for wait in self._waits if wait.commit > commit)
            # If several threads waited for this commit, they will probably soon need another. Delay
            # the next commit briefly, so that they can share it.
            self._expected_waits = len(over) + len(self._waits) if len(over) > 1 else 0
            self._expected_until = now + GROUP_WAIT
            self._release_throttled()
            # Clear this last. If Ctrl-C stops the method earlier, the writer commits again.
            self.writing_since = None
            return over

    def _adjust_row_limit(self, rows: int, took: float, *, is_slow: bool) -> None:
        """Adapts `row_limit` to the speed of a commit that wrote `rows` in `took` seconds.

        Unwritten rows are spread over two commits, the current one and the next. Together they may
        take half of `max_lag`, so the limit aims at a quarter for each.
        """
        # Ignore a small commit unless it was slow. Its time is mostly a fixed wait for the disk and
        # the GIL, and says little about how many rows the writer can handle.
        if rows >= _MIN_SAMPLE and (is_slow or rows >= self.row_limit / 4):
            # `rows` can exceed the limit, because a single call may add any number of jobs.
            fitting = max(self.row_limit, rows) * (self.max_lag / 4) / max(took, 0.001)
            self.row_limit = max(MIN_ROW_LIMIT, min(self.row_limit * _MAX_GROWTH, fitting))

    def failed(self, error: StorageError, now: float, *, last: bool = False) -> list[CommitWait]:
        """Records a failed commit, and schedules the retry. Sets `error` on the `CommitWait`
        objects and returns them, so that the writer calls their callbacks. Those that asked for a
        later attempt keep waiting, unless this attempt was the `last`."""
        with self._lock:
            self.failing = error
            self._retry_pause = min(MAX_DISK_RETRY, self._retry_pause * 2 or FIRST_DISK_RETRY)
            self._retry_at = now + self._retry_pause
            attempt = self._attempt + last
            over = list(wait for wait in self._waits if wait.first_attempt <= attempt)
            self._waits = list(wait for wait in self._waits if wait.first_attempt > attempt)
            self._retry_now = bool(self._waits)
            for wait in over:
                wait.error = error
            self._release_throttled()
            return over

    def tidied(self, now: float, *, more: bool) -> None:
        """Called after the idle writer has emptied the write-ahead log and freed unused space. If
        there is `more` space to free, schedules another round."""
        with self._lock:
            self._tidy_at = now + IDLE_AFTER if more else None

    def may_write(self, now: float) -> bool:
        """Whether the last commit succeeded, or its retry is due."""
        return self.failing is None or now >= self._retry_at

    def _release_throttled(self) -> None:
        for lock in self._throttled:
            if lock.locked():
                lock.release()
        self._throttled.clear()

    def _wake_writer(self) -> None:
        if not self._woken:
            # Set `_woken` last, so that the next call repeats a wake-up that Ctrl-C interrupted.
            if self._wake_up.locked():
                self._wake_up.release()
            self._woken = True
