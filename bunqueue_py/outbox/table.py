"""The outbox table in an application's SQLite database: written through the application's own
connection, read and emptied through connections of the relay."""

from __future__ import annotations

import os
import sys
from collections.abc import Collection, Iterator, Sequence
from contextlib import closing, contextmanager, nullcontext
from typing import Any, NamedTuple

from .. import forks
from ..errors import StorageError, ValidationError
from ..storage.sqlite.connection import BUSY, code_of, open_connection, sqlite3

# Without a rowid, an add leaves the application's last_insert_rowid() as it is.
_CREATE = """CREATE TABLE IF NOT EXISTS bunqueue_outbox (
    number INTEGER PRIMARY KEY,
    id TEXT NOT NULL UNIQUE,
    target TEXT NOT NULL,
    body TEXT NOT NULL
) WITHOUT ROWID"""
# The time in microseconds keeps the numbers rising after the table was emptied.
_INSERT = """INSERT INTO bunqueue_outbox (number, id, target, body) VALUES (
    max(
        coalesce((SELECT max(number) FROM bunqueue_outbox), 0) + 1,
        CAST(julianday('now') * 86400e6 AS INTEGER)
    ), ?, ?, ?
)"""
_PAGE_BYTES = 2**20


class Row(NamedTuple):
    """A row of the table. SQLite has one writer at a time, so `number` rises with the commits."""

    number: int
    id: str
    target: str
    body: str


class DatabaseLocked(Exception):
    """Another connection has a lock that the relay needs."""


# -- through the application's connection ----------------------------------------------------------


def database_of(given: Any) -> str:
    """The path of the connection's database. Raises `ValidationError` unless jobs can be written
    in a transaction of it."""
    with _cursor_of(given) as cursor:
        path = cursor.execute("PRAGMA database_list").fetchall()[0][2]
    if not path:
        raise ValidationError(
            "the connection's database is in memory, where the queue cannot read it: use a file "
            '(for Django\'s tests, set DATABASES["default"]["TEST"]["NAME"])'
        )
    return os.path.realpath(os.fsdecode(path))


def begin_for_sqlalchemy(given: Any) -> None:
    """SQLAlchemy leaves BEGIN to the driver, which sends none before a SAVEPOINT. The end of a
    `begin_nested()` would then commit its jobs, whatever becomes of the outer transaction."""
    if hasattr(given, "begin_nested"):
        with _cursor_of(given) as cursor:
            _begin(cursor)


def _begin(cursor: sqlite3.Cursor) -> None:
    if not cursor.connection.in_transaction:
        cursor.execute("BEGIN IMMEDIATE")


def insert_rows(given: Any, rows: Sequence[tuple[str, str, str]]) -> None:
    """Writes all rows of (id, target, body) or none, in the connection's transaction."""
    with _cursor_of(given) as cursor:
        _begin(cursor)
        # no savepoint can begin while the application reads from an UPDATE ... RETURNING
        with _savepoint(cursor) if len(rows) > 1 else nullcontext():
            # no look for the table first: a transaction that has read does not wait for the lock
            try:
                cursor.executemany(_INSERT, rows)
            except sqlite3.OperationalError as error:
                if not str(error).startswith("no such table"):
                    raise
                cursor.execute(_CREATE)
                cursor.executemany(_INSERT, rows)


@contextmanager
def _savepoint(cursor: sqlite3.Cursor) -> Iterator[None]:
    cursor.execute("SAVEPOINT bunqueue_outbox")
    try:
        yield
    except BaseException:
        if cursor.connection.in_transaction:  # a full disk may have ended it
            cursor.execute("ROLLBACK TO bunqueue_outbox")
            cursor.execute("RELEASE bunqueue_outbox")
        raise
    cursor.execute("RELEASE bunqueue_outbox")


@contextmanager
def _cursor_of(given: Any) -> Iterator[sqlite3.Cursor]:
    connection = _sqlite_connection(given)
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


def driver_connection(given: Any) -> Any:
    """The connection behind that of SQLAlchemy or Django. Asked anew for each write, since a
    session takes another one after a commit."""
    found = given
    try:
        if _is_instance(found, "sqlalchemy.orm", "Session", "scoped_session"):
            found = found.connection()
        if _is_instance(found, "sqlalchemy.engine", "Connection"):
            if not found.in_transaction():
                found.begin()  # or its commit() would do nothing
            found = found.connection.dbapi_connection
        elif hasattr(found, "validate_thread_sharing"):  # Django's, or its proxy
            found.validate_thread_sharing()
            found.ensure_connection()
            found = found.connection
    except Exception as error:
        raise ValidationError(f"the connection cannot be used: {error}") from error
    return found


def _sqlite_connection(given: Any) -> sqlite3.Connection:
    found = driver_connection(given)
    if not isinstance(found, sqlite3.Connection):
        raise ValidationError(
            "connection must be an sqlite3.Connection, an SQLAlchemy Session or Connection, or "
            f"Django's connection, on SQLite; not {type(found).__module__}.{type(found).__name__}"
        )
    return found


def _is_instance(value: Any, module: str, *classes: str) -> bool:
    loaded = sys.modules.get(module)
    return any(isinstance(value, getattr(loaded, name, ())) for name in classes)


# -- through connections of the relay --------------------------------------------------------------


@contextmanager
def _connect(database: str, patience_s: float) -> Iterator[sqlite3.Connection]:
    # A child that inherits an open connection would find the database locked for ever. So the
    # relay's connections live for a few statements, and a fork waits for them.
    try:
        with forks.barrier, closing(open_connection(database, "mode=rw", patience_s)) as connection:
            yield connection
    except sqlite3.Error as error:
        if code_of(error) == BUSY:
            raise DatabaseLocked(str(error)) from error
        raise StorageError(str(error)) from error


def _has_table(connection: sqlite3.Connection) -> bool:
    query = "SELECT 1 FROM sqlite_master WHERE name = 'bunqueue_outbox'"
    return bool(connection.execute(query).fetchall())


def read_rows(database: str, after: int, patience_s: float) -> list[Row]:
    """About a megabyte of the committed rows whose number is above `after`."""
    query = "SELECT number, id, target, body FROM bunqueue_outbox WHERE number > ? ORDER BY number"
    rows: list[Row] = []
    size = 0
    with _connect(database, patience_s) as connection, closing(connection.cursor()) as cursor:
        for row in cursor.execute(query, [after]) if _has_table(connection) else ():
            rows.append(Row(*row))
            size += len(rows[-1].body)
            if size > _PAGE_BYTES:
                break
    return rows


def lock_and_delete(database: str, row_ids: Collection[str]) -> None:
    """Deletes those rows. Takes the write lock even for none: getting it shows that every
    transaction that had written before has ended."""
    with _connect(database, 0) as connection:
        # a row that came back after a power cut would have no receipt any more
        connection.execute("PRAGMA synchronous = EXTRA")
        connection.execute("PRAGMA fullfsync = ON")
        connection.execute("BEGIN IMMEDIATE")
        if row_ids and _has_table(connection):
            connection.executemany("DELETE FROM bunqueue_outbox WHERE id = ?", zip(row_ids))
            connection.execute("COMMIT")
