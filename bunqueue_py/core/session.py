"""One opening of a storage, as the writer and the engine see it.

`RowSession` serves any `Storage` with the protocol's methods alone. A storage of this package that
can do more, such as paging the tails of queues, returns a `Session` of its own from `open`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from importlib import import_module
from operator import attrgetter
from typing import Any, NoReturn, Protocol

from bunqueue_py._arguments import shown
from bunqueue_py.core.model.options import Options
from bunqueue_py.core.model.rows import JobRow, Marks, no_marks
from bunqueue_py.core.model.search import JobFilter
from bunqueue_py.core.storage import (
    DATA_KIND,
    JOB_KIND,
    MAX_KEY_LENGTH,
    RESULT_KIND,
    ROW_VERSION,
    Recovered,
    Storage,
    StorageChanges,
    StorageRow,
    UndecodableRowError,
    decoded_job,
    decoded_metadata,
    undecodable,
)
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.locks import LEAF, STORAGE, make_forks_wait, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.values import consume
from bunqueue_py.errors import StorageCorruptError, StorageError, ValidationError
from bunqueue_py.types import PathInput, Report

_log = get_logger("bunqueue_py.storage")

OPENING_KIND = "opening"
"""The kind of the one row that has the serializer's name, the number of openings, and whether the
last manager has closed the storage. Its version is that of the newest release that wrote rows."""


class Pager(Protocol):
    """Reads the waiting jobs and the payloads that memory has left to the storage. Its methods see
    only committed changes, and are called without a lock."""

    def scan_tail(
        self, queue: str, after: int, before: int, limit: int, newest_first: bool
    ) -> list[JobRow]:
        """Returns the first, or with `newest_first` the last, `limit` rows of the queue that have a
        `tail_mark` and an admission number between `after` and `before`. The rows are in ascending
        order, and lack all but tiny payloads."""

    def count_tail(
        self, queue: str, seqs: range, left_out: Sequence[int], limit: int, newest_first: bool
    ) -> tuple[int, int]:
        """Like `scan_tail`, but only counts the rows whose admission numbers are in `seqs` and not
        in `left_out`. Returns the count, and the number at which it has stopped."""

    def search_tail(
        self, queue: str, seqs: range, limit: int, newest_first: bool, wanted: JobFilter
    ) -> list[JobRow]:
        """Like `scan_tail`, but leaves out rows that lack the filter's name, tag or end of the id,
        without decoding them. The caller compares the others."""

    def read_tail_names(self, queue: str, seqs: range) -> Iterable[tuple[int, str, int]]:
        """Returns the admission number, the name and the stored time of each marked row whose
        admission number is in `seqs`, in any order."""

    def read_tail_ids(self, queue: str, seqs: range) -> Iterable[tuple[int, str]]:
        """Like `read_tail_names`, but returns admission numbers and ids."""

    def read_tail(self, job_ids: Sequence[str]) -> list[JobRow]:
        """Like `scan_tail`, but returns the marked rows among the jobs with these ids."""

    def read_payloads(self, job_ids: Sequence[str], size: int | None) -> Sequence[bytes | None]:
        """Returns the payloads of a few jobs, `None` for a job that has none. `size` limits the
        bytes read per payload."""

    def read_short_payloads(self, job_ids: Sequence[str], most: int) -> Sequence[bytes | None]:
        """Like `read_payloads`, but returns `None` for a payload of more than `most` bytes."""


class Upkeep:
    """The work that a storage needs between commits; none by default. The writer calls the methods
    under its lock.

    - `is_connected`: false while the storage needs `reconnect` before anything else.
    - `checkpoints_rarely`: set if there is no writer thread, so that callers wait for the upkeep.
    - `log_bytes`: estimated length of the storage's write-ahead log.
    - `warnings`, `errors`: the writer logs these after it has released its lock. A log handler may
      add a job, and committing that job needs the lock.
    """

    def __init__(self) -> None:
        self.is_connected = True
        self.checkpoints_rarely = False
        self.log_bytes = 0
        self.warnings: list[str] = []
        self.errors: list[str] = []

    @property
    def needs_checkpoint(self) -> bool:
        """Whether `after_commit` has something to do."""
        return False

    def reconnect(self) -> None:
        """Opens a new connection, if the last one is closed or broken."""

    def after_commit(self) -> None:
        """Makes a checkpoint if one is due."""

    def tidy(self, has_time: Callable[[], bool]) -> bool:
        """Frees unused space while there is nothing to write. Returns whether there is more."""
        return False

    def shrink(self, has_time: Callable[[], bool]) -> None:
        """Frees a little unused space between two commits, for a storage that is never idle."""


class SessionWriter(Protocol):
    """What a session needs of its `Writer`."""

    def flush(self) -> None: ...
    def check_soon(self) -> None: ...


class Session:
    """An open storage that has no rows and no features, as `MemoryStorage` is.

    - `name`: stands for the storage in messages.
    - `opening`: how many times the storage has been opened, including this time.
    - `default`: the options of jobs that were added without any.
    - `pager`: without one, all waiting jobs and their payloads stay in memory.
    - `guard`: raises if the manager no longer owns the storage. Its argument says whether commits
      are failing.
    - `own_errors`: the exceptions that come from the storage, and never from a signal handler.
    - `survives_interrupts`: whether `commit` may run on a thread that gets Ctrl-C.
    - `is_for_command`: whether a CLI command such as `add` has opened the storage.
    - `is_complete`: false from the writer's start until it has committed its last change.
    - `ended`: the storage is closed, and another manager may have opened it.
    """

    opening = 1
    pager: Pager | None = None
    guard: Callable[[bool], None] | None = None
    own_errors: tuple[type[Exception], ...] = (Exception,)
    survives_interrupts = False
    is_for_command = False
    flush_interval_ms = 10
    max_lag_ms = 100

    def __init__(self, name: str, upkeep: Upkeep) -> None:
        self.name = name
        self.upkeep = upkeep
        self.default = Options()
        self.recovered = Recovered(True, (), [])
        #: The thread that commits or does the upkeep holds this lock.
        self.write_lock = make_lock("storage writer", STORAGE)
        #: The thread that calls `Storage.record` holds this lock.
        self.record_lock = make_lock("journal", LEAF)
        self.writer: SessionWriter | None = None
        self.is_complete = True
        self.ended = False

    def prepare_loading(self, default: Options, metadata: list[tuple[str, str, Any]]) -> None:
        """Sets `default`, and has `start` commit these rows of metadata. Called before the jobs are
        read."""
        self.default = default

    def start(self, *, records: bool) -> None:
        """Makes the first change to the storage, after all jobs have been read. `records`: whether
        the writer is going to call `Storage.record`."""

    def last_changes(self) -> list[Marks]:
        """Returns what the last commit adds to the engine's changes."""
        return []

    def keeps_records(self) -> bool:
        """Whether the next opening would find what `Storage.record` has accepted."""
        return False

    def record_close(self, commit: int) -> bool:
        """Called after the last record of a manager whose last commit has failed. Returns whether
        the next opening will find all records."""
        return self.keeps_records()

    def explained(self, error: Exception) -> StorageError:
        """Returns the error that reports a failed write to the application."""
        name = type(error).__name__
        return StorageError(f"{shown(self.name)}: writing failed with {name}: {error}")

    def problems(self, *, commits_fail: bool) -> list[str]:
        """Returns what is wrong with the storage, apart from a failed commit."""
        return []

    def is_present(self, process: int) -> bool:
        """Whether the process with that number, which has shared the storage, still lives."""
        return False

    def disown(self) -> None:
        """In a forked child: leaves the storage to the parent, without changing it."""

    def backup(self, path: PathInput) -> None:
        self.refuse("backup()")

    def verify(self) -> Report:
        self.refuse("verify()")

    def refuse(self, feature: str) -> NoReturn:
        """Raises the error for a feature that the storage lacks."""
        raise ValidationError(
            f"{feature} requires a file, but this manager has none: open it as "
            'QueueManager("jobs.db")'
        )


def file_of(storage: Storage) -> str | None:
    """Returns the path of a `SqliteStorage`, and `None` for any other storage."""
    return getattr(storage, "real_path", None)


def unsupported(feature: str, storage_name: str) -> ValidationError:
    """Returns the error for a feature that a storage of the application's own lacks."""
    return ValidationError(
        f"{feature} is not available on {storage_name}: sharing, backups, verify, read-only views "
        'and transactions are features of SQLite and PostgreSQL, as in QueueManager("jobs.db")'
    )


class RowSession(Session):
    """Decodes the rows that `Storage.open` has returned. Raises `StorageError` if they come from
    another serializer or a newer release."""

    def __init__(self, storage: Storage, rows: Iterable[StorageRow], serializer: str) -> None:
        super().__init__(type(storage).__name__, Upkeep())
        self._storage = storage
        self._serializer = serializer
        self._first_changes = no_marks()
        #: the rows of version 1 whose keys are too long. The first commit gives them new keys
        self._long_keys: list[tuple[str, str]] = []
        with forks.barrier:
            import_module("hashlib")  # `row_key` needs it under a shard's lock.
        self._is_started = False
        self._records = False
        jobs: list[StorageRow] = []
        data: dict[str, bytes] = {}
        metadata: list[tuple[str, str, Any]] = []
        clean = True
        for row in rows:
            if row.kind == JOB_KIND:
                jobs.append(row)
            elif row.kind == DATA_KIND:
                data[row.key] = row.body
            elif row.kind == OPENING_KIND:
                clean = self._read_opening(row)
            elif row.kind != RESULT_KIND:
                metadata += self._readable(row)
        jobs.sort(key=attrgetter("queue", "seq"))
        self.recovered = Recovered(clean, self._decoded(jobs, data), metadata)
        # A forked child must not inherit a commit that is half written.
        make_forks_wait(self, self.write_lock)

    def _read_opening(self, row: StorageRow) -> bool:
        """Checks the row of the last opening, and returns whether that manager has closed."""
        if row.body[:1] > bytes([ROW_VERSION]):
            raise StorageError(
                f"{self.name} was written by a newer release of bunqueue_py: upgrade the package. "
                "Nothing has been changed"
            )
        try:
            _, _, (serializer, opening, is_closed) = decoded_metadata(row)
        except ValueError as error:
            text = f"{self.name} has not returned its row {OPENING_KIND!r} as it was given: {error}"
            raise StorageCorruptError(text) from error
        if serializer != self._serializer:
            raise other_serializer_error(self.name, serializer, self._serializer)
        self.opening = opening + 1
        return bool(is_closed)

    def _readable(self, row: StorageRow) -> Iterator[tuple[str, str, Any]]:
        try:
            kind, key, value = decoded_metadata(row)
        except (ValueError, RecursionError) as error:
            text = "%s: %s of %s cannot be parsed and is skipped: %s"
            _log.error(text, self.name, shown(row.kind), shown(row.key), error)
            return
        if len(row.key) > MAX_KEY_LENGTH:
            self._long_keys.append((kind, row.key))
            # Decode the value again, since the engine may change the one that it gets.
            self._first_changes.metadata[kind, key] = decoded_metadata(row)[2]
        yield kind, key, value

    def _decoded(
        self, jobs: list[StorageRow], data: dict[str, bytes]
    ) -> Iterator[JobRow | StorageError]:
        for row in consume(jobs):
            if row.key not in data:
                yield undecodable(row, None, "has no payload")
                continue
            try:
                yield decoded_job(row, data.pop(row.key), self.default)
            except UndecodableRowError as error:
                yield error

    def prepare_loading(self, default: Options, metadata: list[tuple[str, str, Any]]) -> None:
        self.default = default
        self._first_changes.metadata.update({(kind, key): body for kind, key, body in metadata})

    def start(self, *, records: bool) -> None:
        self._opening_row(is_closed=False).merge_into(self._first_changes)
        changes = StorageChanges(0, [self._first_changes])
        changes._obsolete = self._long_keys
        try:
            self._storage.commit(changes)
        except StorageError:
            raise
        except Exception as error:
            raise self.explained(error) from error
        self._is_started = True
        self._records = records

    def keeps_records(self) -> bool:
        return self._records

    def last_changes(self) -> list[Marks]:
        return [self._opening_row(is_closed=True)] if self._is_started else []

    def _opening_row(self, *, is_closed: bool) -> Marks:
        return Marks({}, {}, {}, {(OPENING_KIND, ""): [self._serializer, self.opening, is_closed]})

    def refuse(self, feature: str) -> NoReturn:
        raise unsupported(feature, self.name)


def other_serializer_error(where: str, stored: object, name: str) -> StorageError:
    return StorageError(
        f"{where} was written with the serializer {stored!r}, and {name!r} cannot read "
        "what it wrote: open it with that one, or finish its jobs with it first. "
        "Nothing has been changed"
    )
