"""The protocol `Storage`, the values that a storage exchanges with the writer, and `MemoryStorage`.

Changes and rows are encoded only when they are iterated. So `SqliteStorage`, which has columns for
the engine's own values, implements the protocol without paying for its opaque bytes.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol, runtime_checkable
from zlib import crc32

from bunqueue_py._arguments import shown
from bunqueue_py.core.clock import Clock
from bunqueue_py.core.model.codec import encode, row_from_parts, row_parts
from bunqueue_py.core.model.job_record import PendingCopy
from bunqueue_py.core.model.options import Options
from bunqueue_py.core.model.rows import (
    CUSTOM_ID,
    DATA,
    ENTERED,
    ID,
    OPTIONS,
    QUEUE,
    RESULT,
    RESULT_SIZE,
    SEQ,
    STATE,
    JobRow,
    Marks,
)
from bunqueue_py.core.model.steps import STEP_KIND
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import StorageError

_log = get_logger("bunqueue_py.storage")

JOB_KIND = "job"
DATA_KIND = "data"
RESULT_KIND = "result"
"""The kinds of the three rows that have a job's id as their key. All other kinds are metadata."""

RESERVED = "/"
"""Begins the names and ids of an add-on's queues and jobs, and none of the application's."""

ROW_VERSION = 2
"""The first byte of the body of a job's row or a row of metadata. A checksum and JSON follow. The
body of data or a result is what the serializer has made. Rows of version 1 are read as they are,
except that their keys may be too long."""

MAX_KEY_LENGTH = 200
"""With a row's kind and queue, a key of this length still fits into the 511 bytes of LMDB."""
_HASHED = "\\#"
"""Begins the key that stands for a longer one, which the body then has. `escaped` writes no such
text."""

MAX_VALUE_BYTES = 1_000_000_000
"""The longest body, unless the storage has an attribute `max_value_bytes`."""


class StorageRow(NamedTuple):
    """One row of a `Storage`, which returns every field as it was given.

    - `kind` (`str`): up to 32 lowercase letters and underscores.
    - `key` (`str`): identifies the row among those of its kind. It has up to 200 printable ASCII
      characters, may be empty, and is case-sensitive.
    - `queue` (`str`): up to 256 printable ASCII characters, or none.
    - `state`, `seq`, `entered` (`int`): signed numbers of 64 bits. With `queue`, they are what
      `Storage.scan` searches for. For a job, they are its state, its admission number, and when it
      entered that state, in milliseconds.
    - `body` (`bytes`): opaque, and possibly empty. The bytes carry their own version, so a new
      format needs no migration from the author of a storage.
    """

    kind: str
    key: str
    queue: str = ""
    state: int = 0
    seq: int = 0
    entered: int = 0
    body: bytes = b""


class StorageScan(NamedTuple):
    """Selects a page of rows for `Storage.scan`.

    - `kind`, `queue`, `state`: the values that the rows have in these fields.
    - `after_entered`, `after_seq`: a row's `(entered, seq)` is greater than this pair.
    - `until`: a row's `entered` is at most this.
    - `limit`: the page has the first rows in the order of `(entered, seq)`, at most this many.
    """

    kind: str
    queue: str
    state: int = 0
    after_entered: int = -1
    after_seq: int = -1
    until: int = 1 << 62
    limit: int = 1 << 62


class StorageChanges:
    """Changes that a `Storage` saves completely or not at all.

    Iterating yields `(kind, key, row)` once for each changed row. The `StorageRow` replaces the
    stored one. `None` deletes the stored row, if there is one. The object is valid only during the
    call that gets it, so keep `list(changes)` instead.

    - `commit`: the number of the commit that has, or will have, these changes. The numbers grow
      until the storage is closed.
    """

    __slots__ = ("_job_row", "_obsolete", "_parts", "commit")

    def __init__(self, commit: int, _parts: Sequence[Marks]) -> None:
        self.commit = commit
        #: The engine's values, oldest first.
        self._parts = _parts
        #: Replaces `_parts` if only the row of one job has changed.
        self._job_row: JobRow | None = None
        #: The kinds and keys of further rows to delete.
        self._obsolete: Sequence[tuple[str, str]] = ()

    def __iter__(self) -> Iterator[tuple[str, str, StorageRow | None]]:
        parts = self._parts
        if self._job_row is not None:
            parts = [Marks({self._job_row[ID]: self._job_row}, {}, {}, {})]
        latest = {name: row for marks in parts for name, row in _changed_rows(marks)}
        latest.update(dict.fromkeys(self._obsolete))
        return ((kind, key, row) for (kind, key), row in latest.items())


@runtime_checkable
class Storage(Protocol):
    """Keeps a manager's rows, so that the next manager finds them. Any object with these methods
    can be the `storage` of a `QueueManager`. `bunqueue_py.testing.StorageContract` tests it.

    One manager at a time uses a storage. It calls `commit` from one thread at a time, and
    meanwhile `record`, `read` and `scan` from any thread. It reports their exceptions as a
    `StorageError`. An optional attribute `max_value_bytes` limits the length of a body.
    """

    def open(self, serializer: str, clock: Clock) -> Iterable[StorageRow]:
        """Takes the storage for one manager, and returns all rows in any order. First commits
        what `record` has accepted before a crash. Raises `StorageLockedError` while another
        manager, in any process, has the storage open.

        Most storages ignore the arguments, which are the name of the manager's serializer and the
        manager's clock. The manager itself refuses the rows of another serializer.
        """

    def record(self, changes: StorageChanges) -> bool:
        """Saves changes so that they survive a kill of the process, and returns `True`. Or returns
        `False`, and the call that made them waits for their commit. That is always correct.

        The caller holds a lock, so this must not wait for a disk or a network. A record is needed
        until a commit whose number is at least `changes.commit` has returned.
        """

    def commit(self, changes: StorageChanges) -> None:
        """Writes all changes or none, and returns when they would survive a power cut. After an
        exception, the manager passes them again with the next commit."""

    def read(self, kind: str, keys: Sequence[str]) -> Iterable[StorageRow]:
        """Returns the committed rows of that kind that have one of the keys, in any order."""

    def scan(self, scan: StorageScan) -> Iterable[StorageRow]:
        """Returns the committed rows that `scan` selects, in the order of `(entered, seq)`. The
        rows of the kind "job" may lack their body."""

    def close(self) -> None:
        """Gives up the storage, so that it can be opened again. Keeps the records that no commit
        has covered."""


# -- encoding --------------------------------------------------------------------------------------


class UndecodableRowError(StorageError):
    """A stored row could not be decoded. `raw` has its values as they were read: the id and the
    queue come first, and the payload is the ninth."""

    def __init__(self, message: str, raw: tuple[Any, ...]) -> None:
        super().__init__(message)
        self.raw = raw


class DecodedJobs:
    """What `Storage.read` returns if the storage has the engine's values already."""

    def __init__(self, jobs: list[JobRow]) -> None:
        self.jobs = jobs

    def __iter__(self) -> Iterator[StorageRow]:
        return map(encoded_job, self.jobs)


def _changed_rows(marks: Marks) -> Iterator[tuple[tuple[str, str], StorageRow | None]]:
    """Yields the rows by kind and key. A later row replaces an earlier one."""
    for kind, values in ((DATA_KIND, marks.payloads), (RESULT_KIND, marks.results)):
        for job_id, value in values.items():
            body = value.read(_log.error) if isinstance(value, PendingCopy) else value
            yield (kind, job_id), None if body is None else StorageRow(kind, job_id, body=body)
    for job_id, job in marks.jobs.items():
        if job is None:
            yield (JOB_KIND, job_id), None
            yield (DATA_KIND, job_id), None
        else:
            yield from (((row.kind, job_id), row) for row in rows_of_job(job))
        if job is None or job[RESULT_SIZE] < 0:
            yield (RESULT_KIND, job_id), None
    for (kind, key), value in marks.metadata.items():
        row = None if value is None else encoded_metadata(kind, key, json_of(value))
        yield (kind, row_key(key)), row


def rows_of_job(job: JobRow) -> Iterator[StorageRow]:
    """Yields the job's row, and those of its data and its result if `job` has them."""
    yield encoded_job(job)
    for kind, body in ((DATA_KIND, job[DATA]), (RESULT_KIND, job[RESULT])):
        if body is not None:
            yield StorageRow(kind, job[ID], body=body)


def encoded_job(job: JobRow) -> StorageRow:
    *parts, result_size = row_parts(job, every_edge=False)
    # A lower size marks a job in a tail, which means nothing outside the storage that has the tail.
    body = _packed(json_of([*parts, max(result_size, -1)]))
    return StorageRow(JOB_KIND, job[ID], job[QUEUE], job[STATE], job[SEQ], job[ENTERED], body)


def decoded_job(row: StorageRow, data: bytes | None, default: Options) -> JobRow:
    """Raises `UndecodableRowError`. `default` has the options of jobs that were added without
    any."""
    try:
        parts = _unpacked(row.body)
        job = row_from_parts(parts, data, default.max_timeline)
    except (ValueError, TypeError, LookupError, AttributeError, RecursionError) as error:
        raise undecodable(row, data, f"cannot be parsed: {error}") from error
    return job if parts[OPTIONS] else (*job[:OPTIONS], default, *job[CUSTOM_ID:])


def undecodable(row: StorageRow, data: bytes | None, why: str) -> UndecodableRowError:
    raw = (row.key, row.queue, row.seq, row.state, 0, 0, row.entered, row.body, data, None)
    return UndecodableRowError(f"the row of job {shown(row.key)} {why}", raw)


def encoded_metadata(kind: str, key: str, text: str) -> StorageRow:
    """Returns the row for a JSON text. A step has its job's id as its `queue`, so that `scan` finds
    the steps of a job."""
    owner = key.partition("\0")[0] if kind == STEP_KIND else ""
    stored_key = row_key(key)
    if stored_key.startswith(_HASHED):
        text = f"[{json_of(key)},{text}]"
    return StorageRow(kind, stored_key, owner, body=_packed(text))


def decoded_metadata(row: StorageRow) -> tuple[str, str, Any]:
    """Returns the kind, the key and the value. Raises `ValueError` for a damaged row."""
    if row.key.startswith(_HASHED):
        key, value = _unpacked(row.body)
        return row.kind, key, value
    return row.kind, unescaped(row.key), _unpacked(row.body)


def row_key(key: str) -> str:
    """Returns the key of a row of metadata, whose own key may be long and have any character."""
    text = escaped(key)
    if len(text) <= MAX_KEY_LENGTH:
        return text
    from hashlib import sha256  # `RowSession` has imported it, before any lock was taken.

    return _HASHED + sha256(text.encode()).hexdigest()


def escaped(key: str) -> str:
    """Returns the key in ASCII. Many databases refuse the NUL and the lone surrogates in keys."""
    return key.encode("unicode_escape").decode()


def unescaped(key: str) -> str:
    return key.encode().decode("unicode_escape")


def json_of(value: Any) -> str:
    return "".join(encode(value, 0))


def _packed(text: str) -> bytes:
    content = text.encode("utf-8", "surrogatepass")
    return bytes([ROW_VERSION]) + crc32(content).to_bytes(4, "big") + content


def _unpacked(body: bytes) -> Any:
    content = body[5:]
    if body[1:5] != crc32(content).to_bytes(4, "big") or not 1 <= body[0] <= ROW_VERSION:
        raise ValueError("its version or its checksum is wrong")
    return json.loads(content.decode("utf-8", "surrogatepass"))


# -- between the engine and the writer -------------------------------------------------------------

BeginCommit = Callable[[], list[Marks]]
"""A function that begins a commit, and returns the list to which the caller adds the commit's
changes. Changes made after the call belong to the next commit."""

Collect = Callable[[BeginCommit], None]
"""Collects all changes for one commit. Locks all shards, calls `BeginCommit`, and adds the changes
of each shard to the returned list."""

Count = Callable[[], int]
"""A function that estimates how many changes are waiting for the next commit. It takes no lock."""

Changed = Callable[[StorageError | None], None]
"""Called when writing begins to fail, with the error, and with `None` when it works again."""


@dataclass(slots=True)
class StoredTail:
    """The ready jobs of one queue that stay in the storage when it is opened.

    - `first_seq`, `last_seq`: the bounds of their admission numbers.
    - `count`, `size`: their number, and their bytes in the backlog.
    - `taken`: the admission numbers of the jobs that `StoredTails.take` has taken out.
    - `group`: the group that all of them belong to, if any.
    """

    first_seq: int
    last_seq: int
    count: int = 0
    size: int = 0
    taken: set[int] = field(default_factory=set)
    group: str | None = None


class StoredTails(Protocol):
    """The tails of all queues, until the storage is started."""

    by_queue: dict[str, StoredTail]

    def take(self, job_ids: Iterable[str]) -> Iterable[JobRow | StorageError]:
        """Yields those of the jobs that are in a tail, and no longer counts them as part of it."""


class Recovered(NamedTuple):
    """The content of a storage that was opened.

    - `clean`: the storage is new, or was closed properly.
    - `jobs`: can be iterated once, before `start`, without holding a lock. Each row has its
      payload, or an `OnDisk` in place of a long one. A row that cannot be decoded is replaced by an
      `UndecodableRowError`.
    - `metadata`: (kind, key, body) of everything but jobs. The engine empties this list while it
      restores the rows.
    - `tails`: the jobs that `jobs` leaves out, if the storage can read them later.
    """

    clean: bool
    jobs: Iterable[JobRow | StorageError]
    metadata: list[tuple[str, str, Any]]
    tails: StoredTails | None = None


class StorageHealth(NamedTuple):
    """The metrics of a storage.

    - `rows_waiting`: changes that are not on disk.
    - `lag_ms`: age of the oldest of them.
    - `failing_since_ms` and `error`: `None` while writing works.
    - `commits` and `rows_written`: since the start.
    - `log_bytes`: estimated length of SQLite's write-ahead log.
    """

    rows_waiting: int
    lag_ms: float
    failing_since_ms: int | None
    error: StorageError | None
    commits: int
    rows_written: int
    log_bytes: int


class CommitWait:
    """A request to be notified when the commit with the number `commit` is on disk or has failed.

    - `callback`: called at that point, with no lock held.
    - `error`: set before `callback` is called, if the commit has failed.
    - `first_attempt`: the writer numbers its attempts to commit. The failure of an attempt with a
      lower number than this is ignored, and the wait continues.
    """

    __slots__ = ("callback", "commit", "error", "first_attempt")

    def __init__(self, commit: int, callback: Callable[[], object], first_attempt: int = 0) -> None:
        self.commit = commit
        self.callback = callback
        self.first_attempt = first_attempt
        self.error: StorageError | None = None


def longest_value(max_value_bytes: int) -> int:
    """Returns the maximum length of a payload or result, given the storage's limit
    `max_value_bytes`. Leaves room for the job's id, which is stored in the same row."""
    return max_value_bytes - 1_000


def longest_in_json(max_value_bytes: int) -> int:
    """Returns the maximum length of a payload or result that is stored as base64 in a JSON text."""
    return max_value_bytes * 7 // 10


class MemoryStorage:
    """Keeps everything in memory, so all jobs are lost when the process exits. The default of
    `QueueManager`.

    >>> MemoryStorage().persistent
    False
    """

    persistent = False

    def __repr__(self) -> str:
        return "MemoryStorage()"

    def open(self, serializer: str, clock: Clock) -> Iterable[StorageRow]:
        """Returns no rows. Any number of managers can use this storage."""
        return ()

    def record(self, changes: StorageChanges) -> bool:
        """Saves nothing, and lets no call wait."""
        return True

    def commit(self, changes: StorageChanges) -> None:
        """Saves nothing."""

    def read(self, kind: str, keys: Sequence[str]) -> Iterable[StorageRow]:
        """Returns no rows."""
        return ()

    def scan(self, scan: StorageScan) -> Iterable[StorageRow]:
        """Returns no rows."""
        return ()

    def close(self) -> None:
        """Does nothing."""
