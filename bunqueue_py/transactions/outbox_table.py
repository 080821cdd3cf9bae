"""The outbox table in an SQLite database of the application.

Jobs are written to the table through the application's own connection. The relay, which moves
committed jobs to their queues, reads and empties the table through connections of its own.
"""

from __future__ import annotations

import errno
import os
import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager, nullcontext, suppress
from typing import Any, NamedTuple, TypeVar, cast

from bunqueue_py.core.util import forks
from bunqueue_py.errors import StorageError, ValidationError
from bunqueue_py.sqlite.connection import BUSY, code_of, open_connection, sqlite3
from bunqueue_py.sqlite.paths import sync_file, sync_folder
from bunqueue_py.transactions.connections import AdaptedSqlite, is_instance

# Without "main.", SQLite would also look for the table in attached and temporary databases.
# Without a rowid, an add leaves the application's last_insert_rowid() as it is.
_CREATE = """CREATE TABLE IF NOT EXISTS main.bunqueue_outbox (
    number INTEGER PRIMARY KEY,
    id TEXT NOT NULL UNIQUE,
    target TEXT NOT NULL,
    body TEXT NOT NULL
) WITHOUT ROWID"""
# A new row's `number` is at least the current time in microseconds. So the numbers keep rising even
# after the table was emptied.
_INSERT = """INSERT INTO main.bunqueue_outbox (number, id, target, body) VALUES (
    max(
        coalesce((SELECT max(number) FROM main.bunqueue_outbox), 0) + 1,
        CAST(julianday('now') * 86400e6 AS INTEGER)
    ), ?, ?, ?
)"""
_DELETE = "DELETE FROM main.bunqueue_outbox WHERE id = ?"
_PAGE_BYTES = 2**20
#: These errors mean that the file system or the process's permissions allow no sync at all.
_SYNC_UNAVAILABLE = (
    errno.EACCES,
    errno.EPERM,
    errno.EROFS,
    errno.EINVAL,
    errno.ENOTSUP,
    errno.EBADF,
)

_T = TypeVar("_T")
_WAL = ("wal", b"wal")  # The application's `text_factory` may be `bytes`.


class Row(NamedTuple):
    """A row of the outbox table. A row that was committed later has a higher `number`, since SQLite
    has one writer at a time."""

    number: int
    id: str
    target: str
    body: str


class DatabaseLocked(Exception):
    """The outbox table cannot be read or emptied now: another connection has locked its
    database."""


# -- through the application's connection ----------------------------------------------------------


def probe(app_connection: object, check: Callable[[Any], _T]) -> _T:
    """Returns `check(connection)`. If SQLAlchemy needs a new transaction for the check, that
    transaction is ended afterwards. Otherwise the application's own `begin()` would fail."""
    target = _sqlalchemy_object(app_connection)
    if target is None or target.in_transaction():
        return check(app_connection)
    if is_instance(getattr(target, "bind", None), "sqlalchemy.engine", "Connection"):
        # The session is bound to a connection that may already be in a transaction, although the
        # session is not. So probe that connection instead.
        return probe(target.bind, check)
    with _refusing_errors():
        transaction = target.begin()
    # End the transaction with `close`. A commit or a rollback would expire the ORM objects that the
    # application has loaded in its session.
    with closing(transaction):
        return check(target)


def _sqlalchemy_object(app_connection: Any) -> Any:
    """The synchronous `Session` or `Connection`, or `None` for another library's connection."""
    target = app_connection
    if is_instance(target, "sqlalchemy.orm", "scoped_session") or is_instance(
        target, "sqlalchemy.ext.asyncio", "async_scoped_session"
    ):
        with _refusing_errors():
            target = target()
    target = getattr(target, "sync_session", getattr(target, "sync_connection", target))
    is_session = is_instance(target, "sqlalchemy.orm", "Session")
    return target if is_session or is_instance(target, "sqlalchemy.engine", "Connection") else None


def database_of(app_connection: object) -> str:
    """Returns the path of the connection's database file. Raises `ValidationError` if jobs cannot
    be added in a transaction on this connection, as in autocommit mode or with a database in
    memory."""
    with _cursor_of(_outside_savepoints(app_connection)) as cursor:
        path = cursor.execute("PRAGMA database_list").fetchall()[0][2]
        can_deadlock = (3, 51) <= sqlite3.sqlite_version_info < (3, 51, 2) and os.name == "posix"
        if can_deadlock and cursor.execute("PRAGMA journal_mode").fetchall()[0][0] in _WAL:
            raise ValidationError(
                "with SQLite 3.51.0 and 3.51.1, joining a database in WAL mode can deadlock the "
                "process: install SQLite 3.51.3 or later"
            )
    if not path:
        raise ValidationError(
            "the connection's database is in memory, where the queue cannot read it: use a file "
            '(for Django\'s tests, set DATABASES["default"]["TEST"]["NAME"])'
        )
    return os.path.realpath(os.fsdecode(path))


def keeps_snapshots(app_connection: object) -> bool:
    """Whether the connection has sqlite3's `autocommit=False`. It is then always in a deferred
    transaction, and after a read it cannot write if another connection has committed since."""
    return (
        getattr(_sqlite_connection(_outside_savepoints(app_connection)), "autocommit", None)
        is False
    )


def begin_for_sqlalchemy(app_connection: object) -> None:
    """Sends BEGIN if SQLAlchemy has begun a transaction and the driver has not.

    SQLAlchemy leaves BEGIN to the driver, which sends none before a SAVEPOINT. The end of a
    `begin_nested()` would then commit its jobs, whatever becomes of the outer transaction.
    """
    target = _sqlalchemy_object(app_connection)
    if target is not None and target.in_transaction():
        with _cursor_of(_outside_savepoints(target)) as cursor:
            _begin(cursor)


@contextmanager
def beginning_before_savepoints(app_connection: object) -> Iterator[None]:
    """Inside the block, makes sure that BEGIN precedes each SAVEPOINT that SQLAlchemy sends to
    SQLite through this connection. Without BEGIN, releasing the savepoint would commit its jobs,
    even if the application then rolls back the outer transaction."""
    target = _sqlalchemy_object(app_connection)
    if target is None:
        yield
        return
    is_session = hasattr(target, "get_bind")

    def begin(_: Any, savepoint: Any) -> None:
        if is_session and not savepoint.nested:
            return
        if (target.get_bind() if is_session else target).dialect.name == "sqlite":
            connection = target.get_transaction().connection(None) if is_session else target
            # Ignore an unusable connection here. Adding a job through it will raise the error.
            with suppress(ValidationError):
                begin_for_sqlalchemy(connection)

    event = sys.modules["sqlalchemy.event"]
    listener = target, "after_transaction_create" if is_session else "savepoint", begin
    event.listen(*listener)
    try:
        yield
    finally:
        event.remove(*listener)


def _outside_savepoints(app_connection: Any) -> Any:
    """Returns the connection in a form whose use does not send a pending SAVEPOINT.

    An SQLAlchemy session in a nested transaction sends its SAVEPOINT when it is first asked for its
    connection. Its outermost transaction has the same connection, and sends none.
    """
    with _refusing_errors():
        if is_instance(app_connection, "sqlalchemy.orm", "scoped_session"):
            session = app_connection()
        else:
            session = app_connection
        if is_instance(session, "sqlalchemy.orm", "Session") and session.in_nested_transaction():
            return session.get_transaction().connection(None)
    return app_connection


def _begin(cursor: sqlite3.Cursor) -> None:
    if not cursor.connection.in_transaction:
        cursor.execute("BEGIN IMMEDIATE")


def insert_rows(app_connection: object, rows: Sequence[tuple[str, str, str]]) -> None:
    """Writes all rows of (id, target, body) or none, in the connection's transaction."""
    begin_for_sqlalchemy(app_connection)
    with _cursor_of(app_connection) as cursor:
        _begin(cursor)
        # A single row needs no savepoint. Avoid one, because SQLite refuses it while the
        # application reads from an UPDATE ... RETURNING.
        with _savepoint(cursor) if len(rows) > 1 else nullcontext():
            # Do not check for the table first. Once a transaction has read, SQLite fails at once
            # instead of waiting for the write lock.
            try:
                cursor.executemany(_INSERT, rows)
            except sqlite3.OperationalError as error:
                if not str(error).startswith("no such table"):
                    raise
                cursor.execute(_CREATE)
                cursor.executemany(_INSERT, rows)


def delete_rows(app_connection: object, row_ids: Collection[str]) -> None:
    """Deletes outbox rows whose jobs have reached their queues, in the application's transaction.
    An SQLite error is raised only if it has ended that transaction. Other errors are ignored, and
    the rows are deleted when the application adds another job."""
    with _cursor_of(app_connection) as cursor:
        try:
            cursor.executemany(_DELETE, zip(row_ids))
        except sqlite3.Error:
            if not cursor.connection.in_transaction:
                raise


@contextmanager
def _savepoint(cursor: sqlite3.Cursor) -> Iterator[None]:
    cursor.execute("SAVEPOINT bunqueue_outbox")
    try:
        yield
    except BaseException:
        if cursor.connection.in_transaction:  # A full disk may have ended the transaction.
            cursor.execute("ROLLBACK TO bunqueue_outbox")
            cursor.execute("RELEASE bunqueue_outbox")
        raise
    cursor.execute("RELEASE bunqueue_outbox")


@contextmanager
def _cursor_of(app_connection: object) -> Iterator[sqlite3.Cursor]:
    connection = _sqlite_connection(app_connection)
    try:
        with closing(connection.cursor()) as cursor:
            cursor.row_factory = None
            autocommit = getattr(connection, "autocommit", None) is True  # since Python 3.12
            if not connection.in_transaction and (autocommit or connection.isolation_level is None):
                raise ValidationError(
                    "the connection is in autocommit mode, so there is no transaction to join: "
                    "begin one first (BEGIN, or transaction.atomic() in Django)"
                )
            yield cursor
    except sqlite3.ProgrammingError as error:
        raise ValidationError(f"the connection cannot be used: {error}") from error
    except sqlite3.Error as error:
        raise StorageError(f"jobs cannot be written through the connection: {error}") from error


def driver_connection(app_connection: Any) -> Any:
    """Returns the database driver's connection that an SQLAlchemy or Django connection wraps. Call
    this for each write, since an SQLAlchemy session may use another connection after a commit."""
    connection = app_connection
    with _refusing_errors():
        if is_instance(connection, "sqlalchemy.orm", "Session", "scoped_session"):
            connection = connection.connection()
        if is_instance(connection, "sqlalchemy.engine", "Connection"):
            if not connection.in_transaction():
                # Without this `begin`, the application's `commit()` would do nothing.
                connection.begin()
            connection = connection.connection.dbapi_connection
        elif hasattr(connection, "validate_thread_sharing"):
            # This is Django's connection, or the proxy `django.db.connection`.
            connection.validate_thread_sharing()
            connection.ensure_connection()
            connection = connection.connection
    return connection


@contextmanager
def _refusing_errors() -> Iterator[None]:
    try:
        yield
    except Exception as error:  # each library has error classes of its own
        raise ValidationError(f"the connection cannot be used: {error}") from error


def _sqlite_connection(app_connection: object) -> sqlite3.Connection:
    connection = driver_connection(app_connection)
    if is_instance(getattr(connection, "driver_connection", None), "aiosqlite", "Connection"):
        return cast(sqlite3.Connection, AdaptedSqlite(connection))
    if not isinstance(connection, sqlite3.Connection):
        kind = type(connection)
        raise ValidationError(
            "connection must be an sqlite3.Connection, an SQLAlchemy Session or Connection, or "
            f"Django's connection, on SQLite; not {kind.__module__}.{kind.__name__}"
        )
    return connection


# -- through connections of the relay --------------------------------------------------------------


@contextmanager
def _connect(database: str, timeout_s: float) -> Iterator[sqlite3.Connection]:
    # A forked child that inherits an open connection would find the database locked forever. So
    # this connection stays open for only a few statements, and `forks.barrier` delays any fork
    # until it is closed.
    try:
        with forks.barrier, closing(open_connection(database, "mode=rw", timeout_s)) as connection:
            yield connection
    except sqlite3.Error as error:
        if code_of(error) == BUSY:
            raise DatabaseLocked(str(error)) from error
        raise StorageError(str(error)) from error


def _has_table(connection: sqlite3.Connection) -> bool:
    query = "SELECT 1 FROM sqlite_master WHERE name = 'bunqueue_outbox'"
    return bool(connection.execute(query).fetchall())


def read_rows(database: str, after: int, timeout_s: float, *, sync: bool = True) -> Iterator[Row]:
    """Yields the committed outbox rows whose number is above `after`. With `sync`, each row is on
    disk before it is yielded. Otherwise a power cut could undo the application's transaction, while
    the job that it added stays in the queue."""
    # Stop after the first page that is not full. A busy application commits more rows during each
    # sync, so an empty page might never come.
    is_full = True
    while is_full:
        rows, is_full = _read_page(database, after, timeout_s)
        if not rows:
            return
        if sync:
            _sync_if_possible(database)
        yield from rows
        after = rows[-1].number


def _read_page(database: str, after: int, timeout_s: float) -> tuple[list[Row], bool]:
    """Up to about a megabyte of rows, and whether they have reached that limit."""
    query = "SELECT number, id, target, body FROM bunqueue_outbox WHERE number > ? ORDER BY number"
    rows: list[Row] = []
    size = 0
    with _connect(database, timeout_s) as connection, closing(connection.cursor()) as cursor:
        for row in cursor.execute(query, [after]) if _has_table(connection) else ():
            rows.append(Row(*row))
            size += len(rows[-1].body)
            if size > _PAGE_BYTES:
                break
    return rows, size > _PAGE_BYTES


def _sync_if_possible(database: str) -> None:
    try:
        _sync_commits(database)
    except OSError as error:
        if error.errno not in _SYNC_UNAVAILABLE:
            raise StorageError(f"its commits cannot be synced to disk: {error}") from error


def _sync_commits(database: str) -> None:
    """Forces the application's commits to disk, by syncing the write-ahead log or the rollback
    journal. Depending on its settings, SQLite may not have done so.

    Never open the database itself or its `-shm` file here. On POSIX, closing the descriptor would
    release the locks of all connections in this process. The log and the journal have no locks.
    """
    try:
        sync_file(f"{database}-wal")
    except FileNotFoundError:
        # Without a write-ahead log, SQLite commits by truncating or deleting the journal. Sync the
        # journal for the first case, and its folder for the second.
        with suppress(FileNotFoundError):
            sync_file(f"{database}-journal")
        sync_folder(os.path.dirname(database))


def deleted_rows(database: str, row_ids: set[str]) -> set[str]:
    """Returns the ids in `row_ids` that are no longer in the outbox table. Syncs the deletions to
    disk first, so that a power cut cannot bring those rows back."""
    with _connect(database, 0) as connection:
        rows: Iterable[tuple[str]] = ()
        if _has_table(connection):
            rows = connection.execute("SELECT id FROM bunqueue_outbox")
        deleted = row_ids.difference(row_id for (row_id,) in rows)
    if deleted:
        _sync_if_possible(database)
    return deleted


def lock_and_delete(database: str, row_ids: Collection[str], *, alone: bool = False) -> None:
    """Deletes the rows `row_ids` from the outbox table, or raises `DatabaseLocked`.

    Takes the write lock even if `row_ids` is empty, so a return tells the caller that all earlier
    write transactions have ended. With `alone`, also raises `DatabaseLocked` if another connection
    may be reading.
    """
    with _connect(database, 0) as connection:
        if alone:
            connection.execute("PRAGMA locking_mode = EXCLUSIVE")
        # Sync the deletion, because the queue then forgets that it has relayed these rows. A row
        # that came back after a power cut would add its job again.
        connection.execute("PRAGMA synchronous = EXTRA")
        connection.execute("PRAGMA fullfsync = ON")
        connection.execute("BEGIN EXCLUSIVE" if alone else "BEGIN IMMEDIATE")
        if row_ids and _has_table(connection):
            connection.executemany(_DELETE, zip(row_ids))
            connection.execute("COMMIT")
