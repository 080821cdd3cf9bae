"""`SqliteStorage`: one SQLite file as the storage of a manager."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple, NoReturn

from bunqueue_py._arguments import shown, timeout_to_ms, to_ms
from bunqueue_py.core.clock import Clock, SystemClock
from bunqueue_py.core.model.checks import checked_bool
from bunqueue_py.core.model.options import Options
from bunqueue_py.core.session import Session
from bunqueue_py.core.storage import (
    MAX_VALUE_BYTES,
    RESULT_KIND,
    Recovered,
    StorageChanges,
    StorageRow,
    StorageScan,
    encoded_metadata,
    json_of,
    rows_of_job,
)
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.locks import LEAF, delaying_forks, make_forks_wait, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import StorageError, StorageLockedError
from bunqueue_py.managers.file_paths import absolute
from bunqueue_py.sqlite import maintenance, presence
from bunqueue_py.sqlite.commits import Committer
from bunqueue_py.sqlite.connection import SQLITE_ERRORS, connect_writable, explained, sqlite3
from bunqueue_py.sqlite.database import (
    VERSION,
    check_serializer,
    ensure_identity,
    mark_as_closed,
    mark_as_used,
    open_database,
    read_meta,
    write_meta,
)
from bunqueue_py.sqlite.fork_safety import inherit
from bunqueue_py.sqlite.journal import POSITION, Journal
from bunqueue_py.sqlite.migration import backup_path, is_outdated, migrate
from bunqueue_py.sqlite.ownership import Ownership
from bunqueue_py.sqlite.paths import usable_path
from bunqueue_py.sqlite.reader import OwnerReader
from bunqueue_py.sqlite.recovery import UnsavedChanges, apply_unsaved_changes
from bunqueue_py.sqlite.rows import RowDecoder, stored_jobs, stored_metadata, to_json
from bunqueue_py.sqlite.tail import OpeningTails
from bunqueue_py.types import Duration, PathInput, Report

_log = get_logger("bunqueue_py.storage")


class StorageSettings(NamedTuple):
    """The options of a `SqliteStorage`, with durations in milliseconds."""

    flush_interval_ms: int
    max_lag_ms: int
    lock_timeout_ms: int | None
    answer_timeout_ms: int
    shared: bool = False
    creates: bool = True


class SqliteStorage:
    """Stores everything in the SQLite file at `path`, for one manager at a time.

    The file is opened when a `QueueManager` gets this storage. After that manager is closed,
    another one can use it. A relative path is resolved now. Durations are seconds or a `timedelta`.

    - `flush_interval`: time between two commits. A power cut loses about the changes of one
      interval.
    - `max_lag` (at least 1 ms): calls that make changes wait while the oldest change that is not on
      disk is older than this.
    - `lock_timeout`: how long to wait while another manager has the file (`None`: forever).
    - `answer_timeout`: with `share`, how long a call waits for the process that owns the file.
    - `secure_delete`: whether the data of deleted jobs is overwritten in the file, which makes
      deleting cost as much as adding. The file stores this setting. `None` leaves the stored
      setting as it is; in a new file, it is off.

    >>> SqliteStorage("jobs.db", max_lag=0.5)
    SqliteStorage('...jobs.db')
    """

    __slots__ = (
        "__weakref__",
        "_given_path",
        "_is_for_command",
        "_lock",
        "_path",
        "_secure_delete",
        "_session",
        "_settings",
        "_in_use",
    )

    persistent = True
    max_value_bytes = MAX_VALUE_BYTES  # This is SQLite's default limit for a BLOB.

    def __init__(
        self,
        path: PathInput,
        *,
        flush_interval: Duration = 0.01,
        max_lag: Duration = 0.1,
        lock_timeout: Duration | None = 0,
        answer_timeout: Duration = 30,
        secure_delete: bool | None = None,
    ) -> None:
        self._path = absolute(path, "path")
        self._given_path = os.fsdecode(path)
        self._settings = StorageSettings(
            flush_interval_ms=to_ms(flush_interval, "flush_interval"),
            max_lag_ms=to_ms(max_lag, "max_lag", zero=False),
            lock_timeout_ms=timeout_to_ms(lock_timeout, "lock_timeout"),
            answer_timeout_ms=to_ms(answer_timeout, "answer_timeout", zero=False),
        )
        if secure_delete is not None:
            checked_bool(secure_delete, "secure_delete")
        self._secure_delete = secure_delete
        # This lock protects `_in_use` and `_session`. It is not held while the file is opened or
        # closed.
        self._lock = make_lock("storage", LEAF)
        #: Whether a CLI command such as `add` opens the file, rather than the application. A
        #: command starts no keeper (a background process that owns a shared file), and leaves
        #: schedules and undelivered log records to the application.
        self._is_for_command = False
        self._in_use = False
        self._session: StorageSession | None = None

    def __repr__(self) -> str:
        return f"SqliteStorage({self._path!r})"

    def __reduce_ex__(self, protocol: Any) -> NoReturn:
        raise TypeError(
            f"{self!r} cannot be copied or pickled: it represents one open file. Pass the path "
            "instead, and create a SqliteStorage where the file is opened"
        )

    # -- the protocol `Storage` ---------------------------------------------------------------

    def open(self, serializer: str, clock: Clock) -> Iterable[StorageRow]:
        """Makes the calling manager the owner of the file, and returns its content.

        Raises `StorageLockedError` if another manager uses this object, or still owns the file
        after `lock_timeout`. After any `StorageError` the stored data is unchanged, but the schema
        may have been upgraded.
        """
        with self._lock:
            if self._in_use:
                raise StorageLockedError(
                    f"{self!r} serves a manager of this process already, and serves one at a "
                    "time: close that manager first, or make another SqliteStorage for another "
                    "file",
                    pid=os.getpid(),
                )
            self._in_use = True
        try:
            session, metadata = open_session(self, serializer, clock)
            self._session = session
            session.recovered = Recovered(session.clean, session.jobs, metadata, session.tails)
            return session
        except BaseException:
            opened, self._session = self._session, None
            if opened is not None:
                opened.close()
            self._in_use = False
            raise

    def record(self, changes: StorageChanges) -> bool:
        """Appends the changes to the journal. Returns `False` if it is full or missing."""
        session = self._session
        return session is not None and session.journal.record(changes)

    def commit(self, changes: StorageChanges) -> None:
        """Writes the changes in one transaction."""
        self._open_session().commit(changes)

    def read(self, kind: str, keys: Sequence[str]) -> Iterable[StorageRow]:
        """Returns the committed rows of that kind that have one of the keys."""
        return self._open_session().reader.read(kind, keys)

    def scan(self, scan: StorageScan) -> Iterable[StorageRow]:
        """Returns the committed rows that `scan` selects."""
        return self._open_session().reader.scan(scan)

    def close(self) -> None:
        """Gives up the file, after a commit that is under way. Raises `StorageError` if the file
        was deleted or replaced meanwhile."""
        with self._lock:
            session, self._session = self._session, None
        if session is None:
            return
        try:
            session.close()
        finally:
            if session.ended:
                self._in_use = False
            else:
                self._session = session

    def _open_session(self) -> StorageSession:
        session = self._session
        if session is None:
            raise StorageError(
                f"{shown(self._path)} is not open: give the storage to a QueueManager"
            )
        return session

    # -- what only a file has ----------------------------------------------------------------

    def share(self, *, creates: bool) -> None:
        """Makes the next `open` mark the file as shared, and fail at once if it has an owner.
        `creates`: whether it may create the file."""
        self._settings = self._settings._replace(shared=True, lock_timeout_ms=0, creates=creates)

    def count_peers(self, peers: int) -> None:
        """Records in the lock file how many processes are connected to this one. The process that
        next takes over the database reads the number as `peers_before`."""
        session = self._session
        if session is not None:
            session._ownership.count_peers(peers)

    @property
    def peers_before(self) -> int:
        """How many processes were connected to the previous owner when it exited."""
        session = self._session
        return 0 if session is None else session._ownership.peers_before

    @property
    def answer_timeout_s(self) -> float:
        """How long a connected process waits for the owner's reply."""
        return self._settings.answer_timeout_ms / 1000

    @property
    def lock_timeout_ms(self) -> int | None:
        """How long `open` waits for another manager to release the file. `None` means forever."""
        return self._settings.lock_timeout_ms

    def _skip_syncing(self) -> None:
        """Makes commits faster, for `testing`. They no longer survive a power cut."""
        if self._session is not None:
            self._session.skip_syncing()

    def disown(self) -> None:
        """Called in a forked child: leaves the file to the parent, without changing it. The child
        can open the storage after the parent has closed it."""
        # Do not take the old lock: the thread that held it may not exist in this process.
        session, self._session = self._session, None
        self._lock = make_lock("storage", LEAF)
        self._in_use = False
        if session is not None:
            session.leave_files()

    @delaying_forks()
    def backup(self, path: PathInput) -> None:
        """Copies the database to `path`, with every change made before the call. The manager can be
        used meanwhile. Returns when the copy is on disk.

        `path` is a new file, or an older backup of this file that no manager has ever opened. The
        finished copy replaces it in one step; after an error, `path` is unchanged. A damaged copy
        replaces no backup, and raises `StorageCorruptError` instead. This also works without a
        manager: it then copies the file, with the changes that a crash has left in its journal.
        """
        session = self._session
        if session is not None and session.writer is not None:
            try:
                session.writer.flush()
            except StorageError as error:
                raise StorageError(
                    f"{shown(self._path)} is not copied, because the copy would lack the changes "
                    f"that are not written yet: {error}"
                ) from error
        maintenance.backup(self.real_path, path, SystemClock())

    @delaying_forks()
    def verify(self, path: PathInput | None = None) -> Report:
        """Reads the whole database, or the one at `path`, and reports any problems.

        This or another process may use the file meanwhile, but cannot truncate its write-ahead log.
        Raises `StorageError` if there is no such file, or if it is not a bunqueue_py database.
        """
        real = self.real_path if path is None else os.path.realpath(absolute(path, "path"))
        return maintenance.verify(real, SystemClock().timeline_ms(), RowDecoder(Options()).row)

    @property
    def real_path(self) -> str:
        """The path without symbolic links."""
        session = self._session
        return os.path.realpath(self._path) if session is None else session.path


# -- one opening of the file -----------------------------------------------------------------------


def open_session(
    storage: SqliteStorage, serializer_name: str, clock: Clock
) -> tuple[StorageSession, list[tuple[str, str, Any]]]:
    """Becomes the owner of the file, opens it, and applies changes that an earlier process could
    not write. Returns the session and the rows of the metadata table `rest`. After an error the
    stored data is unchanged, but the schema may have been upgraded."""
    settings = storage._settings
    real = usable_path(storage._path, "path")
    ownership = Ownership.take(
        real, settings.lock_timeout_ms, clock, shared=settings.shared, is_outdated=is_outdated
    )
    try:
        opened = open_database(real, create=settings.creates)
        try:
            check_serializer(opened.connection, serializer_name, real)
            if (version := migrate(opened.connection, real)) != VERSION:
                _log.warning(
                    "upgraded %s from schema version %d to %d; older releases need the backup %s",
                    real,
                    version,
                    VERSION,
                    backup_path(real, version),
                )
            ownership.remember_database()
            # `StorageSession.start` commits this transaction only after all jobs have been read, so
            # that a damaged file stays as it was.
            opened.connection.execute("BEGIN IMMEDIATE")
            mark_as_used(opened.connection)
            ensure_identity(opened.connection)
            write_meta(opened.connection, "serializer", serializer_name)
            if storage._secure_delete is not None:
                write_meta(opened.connection, "secure_delete", int(storage._secure_delete))
            _apply_secure_delete(opened.connection)
            unsaved = apply_unsaved_changes(opened.connection, real)
            clean = opened.clean or read_meta(opened.connection, "clean") == 1
            write_meta(opened.connection, "clean", 0)
            metadata = stored_metadata(opened.connection, real)
            committer = Committer(opened.connection, partial(_reconnect, ownership))
            session = StorageSession(storage, ownership, committer, clean=clean, unsaved=unsaved)
            return session, metadata
        except BaseException as error:
            _close_connection(opened.connection, ownership, mark_clean=False)
            if isinstance(error, (*SQLITE_ERRORS, OSError)):
                raise explained(error, real) from error
            raise
    except BaseException:
        ownership.release()
        raise


class StorageSession(Session):
    """An open database with its locks, journal and reader, until the database is closed.

    - `clean`: the file is new, or was closed properly before.
    - `jobs`: a generator of the stored jobs, which `start` closes.
    - `tails`: the jobs that `jobs` leaves out.
    """

    own_errors = (sqlite3.Error,)
    survives_interrupts = True

    def __init__(
        self,
        storage: SqliteStorage,
        ownership: Ownership,
        committer: Committer,
        *,
        clean: bool,
        unsaved: UnsavedChanges,
    ) -> None:
        super().__init__(ownership.path, committer)
        self.path = ownership.path
        self.flush_interval_ms = storage._settings.flush_interval_ms
        self.max_lag_ms = storage._settings.max_lag_ms
        self.is_for_command = storage._is_for_command
        self.guard = self._check_files
        self._storage = storage
        self._ownership = ownership
        self._committer = committer
        self.clean = clean
        self.opening = unsaved.opening
        self.journal = Journal(self.path, unsaved.opening, self.record_lock)
        self._decoder = RowDecoder(self.default)
        self.tails = OpeningTails(committer.connection, self._decoder, self.path)
        self.jobs = stored_jobs(
            committer.connection,
            self._decoder,
            self.path,
            leaves_payloads=True,
            outside_tails=self.tails.other_rowids(),
        )
        self.pager = self.reader = OwnerReader(self.path, self.default)
        self._unsaved = unsaved
        self._started = False
        self._is_disconnected = False
        make_forks_wait(self, self.write_lock, self.reader.query_lock)
        forks.pause_for(self, StorageSession._disconnect, StorageSession._reconnect)
        forks.on_fork(self._leave_connections)

    def __iter__(self) -> Iterator[StorageRow]:
        """Yields all readable rows, for a caller that knows only the protocol `Storage`."""
        connection = self._committer.connection
        for job in stored_jobs(connection, self._decoder, self.path):
            if isinstance(job, StorageError):
                _log.error("%s", job)
            else:
                yield from rows_of_job(job)
        for job_id, result in connection.execute("SELECT id, data FROM results"):
            yield StorageRow(RESULT_KIND, job_id, body=result)
        for kind, key, body in self.recovered.metadata:
            if (kind, key) != POSITION:
                yield encoded_metadata(kind, key, json_of(body))

    def prepare_loading(self, default: Options, metadata: list[tuple[str, str, Any]]) -> None:
        self.default = default
        self._decoder.use_default(default)
        self.reader._decoder.use_default(default)
        try:
            self._committer.connection.executemany(
                "INSERT OR REPLACE INTO rest (kind, key, body) VALUES (?, ?, ?)",
                [(kind, key, to_json(body)) for kind, key, body in metadata],
            )
        except SQLITE_ERRORS as error:
            raise explained(error, self.path) from error

    def start(self, *, records: bool) -> None:
        """Commits the transaction that `open_session` began, and creates the journal."""
        # End the query that loads the jobs. While it is open, SQLite cannot empty its write-ahead
        # log.
        self.jobs.close()
        try:
            if records:
                self.journal.register(self._committer.connection)
            self._committer.connection.execute("COMMIT")
            self._started = True
            self._unsaved.discard_files()
        except (*SQLITE_ERRORS, OSError) as error:
            raise explained(error, self.path) from error
        with self.reader.query_lock:
            self.reader.connect()
        if records:
            self.journal.create()

    def commit(self, changes: StorageChanges) -> None:
        if not self._started:  # The caller knows only the protocol `Storage`.
            self.start(records=False)
        (marks,) = changes._parts
        if self.journal.awaits_commit:
            self._committer.commit(self.journal.with_position(changes.commit, marks))
            self.journal.committed(changes.commit)
        else:
            self._committer.commit(marks)

    def close(self) -> None:
        """Closes the connections and gives up the file."""
        with self.write_lock:
            pass  # A commit that hung at the manager's close may still be running.
        with delaying_forks():
            self.ended = True
            self.jobs.close()
            try:
                self.reader.close()
                problem = _ownership_error(self._ownership) if self.is_complete else None
                is_complete = self.is_complete and problem is None
                # Keep the journal after an error, since it may have the only copy of some changes.
                self.journal.close(remove=is_complete)
                self._committer.is_connected = False
                # If `start` has not run, nothing was written, and the file stays as it was.
                mark_clean = is_complete and self._started
                connection = self._committer.connection
                _close_connection(connection, self._ownership, mark_clean=mark_clean)
            finally:
                self._ownership.release()
        if problem is not None:
            raise problem

    def _check_files(self, commits_fail: bool) -> None:
        _check_ownership(self._ownership, self._committer.warn)
        if not commits_fail:
            self.journal.restore_file(self._committer.warn)

    def keeps_records(self) -> bool:
        return self.journal.is_in_place()

    def record_close(self, commit: int) -> bool:
        return self.journal.record_close(commit)

    def explained(self, error: Exception) -> StorageError:
        if isinstance(error, (sqlite3.Error, OSError)):
            return explained(error, self.path)
        return super().explained(error)

    def problems(self, *, commits_fail: bool) -> list[str]:
        problem = self.journal.problem(disk_fails=commits_fail)
        return [] if problem is None else [problem]

    def is_present(self, process: int) -> bool:
        return presence.is_present(self.path, process)

    def backup(self, path: PathInput) -> None:
        self._storage.backup(path)

    def verify(self) -> Report:
        return self._storage.verify()

    def skip_syncing(self) -> None:
        """Makes commits return before they are on disk. They survive a kill, but no power cut."""
        self._committer.skip_syncing()

    def disown(self) -> None:
        if self._storage._session is self:
            self._storage.disown()

    def leave_files(self) -> None:
        """In a forked child: gives up the lock file and the journal, without changing them."""
        self.ended = True
        self._ownership.disown()
        self.journal.disown()

    # -- forks; see `fork_safety.py` ---------------------------------------------------------

    def _disconnect(self) -> None:
        """Closes the connections before a fork. The lock file keeps other managers out."""
        # If a file was deleted or replaced, only these connections still reach its content.
        if self._started and not self.ended and self._ownership.has_files():
            self._is_disconnected = True
            self._ownership.forget_log()
            self.reader.disconnect()
            self._committer.disconnect()

    def _reconnect(self) -> None:
        if self._is_disconnected:
            self._is_disconnected = False
            try:
                self._committer.reconnect()
            except (StorageError, *SQLITE_ERRORS, OSError):
                if self.writer is not None:
                    self.writer.check_soon()
            self.reader.connect()

    def _leave_connections(self) -> None:
        """In a forked child: leaves alone the connections that the parent could not close."""
        self.reader.disown()
        if self._committer.is_connected:
            inherit(self.path, self._committer.connection)


def _apply_secure_delete(connection: sqlite3.Connection) -> None:
    """Turns on SQLite's `secure_delete` if that option is stored in the database."""
    if read_meta(connection, "secure_delete"):
        connection.execute("PRAGMA secure_delete = ON").fetchall()


def _reconnect(ownership: Ownership) -> sqlite3.Connection:
    connection = connect_writable(ownership.path)
    try:
        # This query makes SQLite open the write-ahead log. If no other connection was open, SQLite
        # creates a new log file, which `remember_log` must lock to keep other managers out.
        connection.execute("SELECT COUNT(*) FROM meta").fetchone()
        ownership.remember_log()
        _apply_secure_delete(connection)
    except BaseException:
        connection.close()
        raise
    return connection


def _ownership_error(ownership: Ownership) -> StorageError | None:
    try:
        _check_ownership(ownership, _log.warning)
    except StorageError as error:
        return error
    except OSError as error:
        return explained(error, ownership.path)
    return None


def _check_ownership(ownership: Ownership, warn: Callable[[str], object]) -> None:
    problem = ownership.find_problem(warn)
    if problem is not None:
        raise StorageError(problem)


def _close_connection(
    connection: sqlite3.Connection, ownership: Ownership, *, mark_clean: bool
) -> None:
    """Closes the connection. Raises no errors, because everything has been written before."""
    try:
        if mark_clean:
            mark_as_closed(connection, ownership.path)
    except StorageError as error:
        _log.warning(
            "the database could not be marked as closed cleanly, so it will be checked when it is "
            "opened the next time: %s",
            error,
        )
    finally:
        ownership.release_connection_locks()
        with suppress(sqlite3.Error):
            connection.close()
