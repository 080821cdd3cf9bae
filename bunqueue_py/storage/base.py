"""What the memory engine needs of a storage, and `MemoryStorage`, which stores nothing.

A storage knows rows, but no shards or queues.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, NamedTuple, Protocol

from bunqueue_py.clock import Clock
from bunqueue_py.errors import StorageError
from bunqueue_py.model.options import Options
from bunqueue_py.model.rows import JobRow, Marks

BeginCommit = Callable[[], list[Marks]]
"""Begins a commit: later changes are in the next one. Returns the list to which this commit's
changes are added."""

Collect = Callable[[BeginCommit], None]
"""Collects all changes for one commit. Locks all shards, calls `BeginCommit`, and adds the changes
of each shard to the returned list."""

Count = Callable[[], int]
"""Returns about how many changes wait to be collected. Takes no lock."""

Changed = Callable[[StorageError | None], None]
"""Called when writing begins to fail, with the error, and with `None` when it works again."""


class Recovered(NamedTuple):
    """Content of a storage that was opened. `clean`: it is new, or was closed properly.

    `jobs` can be iterated once, before `start`, without holding a lock. Each row has its payload. A
    row that cannot be decoded is replaced by an `UndecodableRowError`. `metadata` has (kind, key,
    body) of everything but jobs.
    """

    clean: bool
    jobs: Iterable[JobRow | StorageError]
    metadata: Iterable[tuple[str, str, Any]]


class StorageHealth(NamedTuple):
    """The metrics of a storage.

    `rows_waiting`: changes that are not on disk. `lag_ms`: age of the oldest of them.
    `failing_since_ms` and `error`: `None` while writing works. `commits` and `rows_written`: since
    the start. `log_bytes`: estimated length of SQLite's write-ahead log.
    """

    rows_waiting: int
    lag_ms: float
    failing_since_ms: int | None
    error: StorageError | None
    commits: int
    rows_written: int
    log_bytes: int


class CommitWait:
    """A wait for the commit with the number `commit`.

    `callback` is called when it is over, without holding a lock. If the commit failed, `error` is
    set before that. Attempts to write before number `first_attempt` do not end the wait.
    """

    __slots__ = ("callback", "commit", "error", "first_attempt")

    def __init__(self, commit: int, callback: Callable[[], object], first_attempt: int = 0) -> None:
        self.commit = commit
        self.callback = callback
        self.first_attempt = first_attempt
        self.error: StorageError | None = None


def longest_value(storage: Storage) -> int:
    """Returns the maximum length of a payload or result that is stored in a row with the job's
    id."""
    return storage.max_value_bytes - 1_000


def longest_in_json(storage: Storage) -> int:
    """Returns the maximum length of a payload or result that is stored as base64 in a JSON text."""
    return storage.max_value_bytes * 7 // 10


class Storage(Protocol):
    """Stores the state of one manager. All methods may be called from any thread."""

    persistent: bool
    max_value_bytes: int
    """Maximum length of a row."""

    def open(self, serializer_name: str, default: Options, clock: Clock) -> Recovered:
        """Makes this manager the owner of the storage, and returns the content. `default`: the
        options of jobs that were added without any. After a `StorageError` nothing has changed."""
        ...

    def start(
        self, collect: Collect, count: Count, *, threaded: bool, changed: Changed | None = None
    ) -> None:
        """Begins to write changes: in a thread, or only in `step` if not `threaded`. `changed` is
        called from the thread that writes, without holding a lock."""
        ...

    @property
    def next_commit(self) -> int:
        """The number of the commit that changes made now will be in. Read it under the shard's
        lock."""
        ...

    @property
    def troubled(self) -> bool:
        """Whether `refuse` might raise."""
        ...

    def marked(self) -> None:
        """Tells the writer of the first change after a commit has begun. Called under a shard's
        lock, so it does not wait for the disk."""
        ...

    def refuse(self, *, durable: bool) -> None:
        """Raises `StorageError` if no job may be added now, because writing fails. To be called
        before anything changes."""
        ...

    def wait_for_writer(self) -> None:
        """Waits until the writer has caught up, if it is too far behind. To be called after a
        change, without holding a lock."""
        ...

    def wait_committed(self, commit: int, job_id: str | None = None) -> None:
        """Waits until that commit is on disk. If writing fails, raises `StorageError` with
        `accepted` set: the change stays in memory, and is written later."""
        ...

    def on_committed(self, commit: int, callback: Callable[[], object]) -> CommitWait | None:
        """Calls `callback` when that commit is on disk or has failed: from any thread, without
        holding a lock. Returns `None` if the commit is on disk already, and a wait with an `error`
        if writing is failing. In these two cases `callback` is not called."""
        ...

    def flush(self, timeout_ms: int | None = None) -> None:
        """Waits until all changes made so far are on disk. Raises `StorageError` or
        `WaitTimeoutError`."""
        ...

    def step(self) -> bool:
        """Writes all changes now, if no thread does. Returns `False` if that failed."""
        ...

    def unwritten(self) -> list[Marks]:
        """Returns changes that were collected and may not be on disk yet, newest first. To find the
        latest version of a job, look at its shard's changes first, then at these, then on disk."""
        ...

    def read_job(self, job_id: str) -> JobRow | None:
        """Returns the latest version of the job that was collected, with its payload, or `None`.
        Raises `StorageError`, also if its row cannot be decoded.

        Reads from disk, so call it without holding a lock, after looking at the shard's changes.
        """
        ...

    def read_result(self, job_id: str) -> bytes | None:
        """Returns the job's encoded result, `None` if it has none. See `read_job`."""
        ...

    def completed_ids(
        self, queue: str, until_ms: int, after: tuple[int, int], limit: int
    ) -> list[tuple[int, int, str]]:
        """Returns (time of completion, admission number, id) of jobs on disk that were completed by
        `until_ms`, in that order, beginning after `after`. Leaves out unwritten changes. See
        `read_job`."""
        ...

    def read_metadata(self, kind: str, owner: str) -> list[tuple[Any, ...]]:
        """Returns the key and JSON text of each row on disk of that kind whose key begins with
        `owner` and a NUL. Leaves out unwritten changes. See `read_job`."""
        ...

    def health(self) -> StorageHealth: ...

    def close(self, timeout_ms: int | None = None) -> None:
        """Writes all changes and closes the storage. A second call does nothing. Raises
        `StorageError` if changes could not be written; it says where they are."""
        ...

    def disown(self) -> None:
        """In a forked child: leaves the storage to the parent, without changing any file."""
        ...


class MemoryStorage:
    """Keeps everything in memory, so all jobs are lost when the process exits. The default of
    `QueueManager`.

    >>> MemoryStorage().persistent
    False
    """

    persistent = False

    def __repr__(self) -> str:
        return "MemoryStorage()"
