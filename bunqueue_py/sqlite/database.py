"""The database file of a manager: its tables and their version; creating, opening, copying and
closing it.

`PRAGMA user_version` is the version, and `application_id` marks the file as ours. Both are in the
first page and change in the same transaction as the tables.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from typing import NamedTuple

from bunqueue_py._arguments import shown
from bunqueue_py.core.clock import new_secret
from bunqueue_py.core.session import other_serializer_error
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import (
    SchemaVersionError,
    StorageCorruptError,
    StorageError,
    StorageFullError,
)
from bunqueue_py.sqlite.connection import (
    CORRUPT,
    READONLY,
    SQLITE_ERRORS,
    Connection,
    Header,
    check_sqlite,
    code_of,
    connect_immutable,
    connect_readonly,
    connect_writable,
    enable_wal,
    explained,
    has_log,
    open_connection,
    read_header,
    read_transaction,
    sqlite3,
)
from bunqueue_py.sqlite.fork_safety import check_log_is_visible
from bunqueue_py.sqlite.integrity import find_damage
from bunqueue_py.sqlite.ownership import open_like
from bunqueue_py.sqlite.paths import remove_database, replace_file, sync_file, sync_folder
from bunqueue_py.sqlite.rows import IN_TAIL

_log = get_logger("bunqueue_py.storage")

# -- tables ----------------------------------------------------------------------------------------

APPLICATION_ID = 0x62717079
"""Marks an SQLite file as a bunqueue_py database. The bytes spell "bqpy"."""

VERSION = 7
READABLE = range(2, VERSION + 1)
"""The versions whose rows can be decoded without a migration."""

# A table has columns only for what is searched for or sorted by. Everything else about a job is one
# JSON text. The table `rest` holds all that is not a job, such as settings, schedulers and steps.
#
# Tables have a rowid although ids are text. In a table without one, SQLite moves the part of a row
# beyond about 1,000 bytes to other pages, and a payload of 1,500 bytes takes twice the time and
# space.
_TABLES = (
    "CREATE TABLE meta (key TEXT PRIMARY KEY NOT NULL, value)",
    # `state` is one of the constants in `model.job_record`, and `seq` numbers the jobs in the order
    # in which they entered their queue. The module `rows` describes the other columns.
    """CREATE TABLE jobs (
        id TEXT PRIMARY KEY NOT NULL,
        queue TEXT NOT NULL,
        seq INTEGER NOT NULL,
        state INTEGER NOT NULL,
        priority INTEGER NOT NULL,
        run_at INTEGER NOT NULL,
        entered INTEGER NOT NULL,
        meta TEXT NOT NULL,
        data BLOB,
        result BLOB
    )""",
    # Finished jobs may not all fit into memory, so they are read in pages through these indexes.
    # SQLite uses a partial index only for queries that contain exactly the same condition.
    "CREATE INDEX completed ON jobs (queue, entered, seq) WHERE state = 3",
    "CREATE INDEX failed ON jobs (queue, entered, seq) WHERE state = 4",
    f"CREATE INDEX tail ON jobs (queue, seq, result) WHERE {IN_TAIL}",
    "CREATE TABLE payloads (id TEXT PRIMARY KEY NOT NULL, data BLOB NOT NULL)",
    "CREATE TABLE results (id TEXT PRIMARY KEY NOT NULL, data BLOB NOT NULL)",
    """CREATE TABLE rest (
        kind TEXT NOT NULL, key TEXT NOT NULL, body TEXT NOT NULL, PRIMARY KEY (kind, key)
    ) WITHOUT ROWID""",
)

TABLES = ("meta", "jobs", "payloads", "results", "rest")

_IDENTITY = "id"
"""The key in `meta` of a random text that a file shares only with its copies."""
_ADDED_LATER = "later-"
"""The beginning of the id of a file that was created without one."""


def create_tables(connection: Connection) -> None:
    """Creates the write-ahead log and the tables in an empty database.

    One transaction creates all tables, so a kill leaves the file empty and the call can be retried.
    """
    # Auto-vacuum lets unused space be cut off the file without rewriting all of it. It must be set
    # before the first page is written, and setting the journal mode writes that page.
    connection.execute("PRAGMA auto_vacuum = INCREMENTAL")
    if _pragma(connection, "page_count") > 0 and _pragma(connection, "auto_vacuum") != 2:
        # Another program has already written the first page of this empty database, so auto-vacuum
        # only takes effect after a VACUUM.
        connection.execute("VACUUM")
    connection.execute("PRAGMA journal_mode = WAL")
    with transaction(connection):
        for statement in _TABLES:
            connection.execute(statement)
        write_meta(connection, _IDENTITY, new_secret())
        connection.execute(f"PRAGMA application_id = {APPLICATION_ID}")
        connection.execute(f"PRAGMA user_version = {VERSION}")


@contextmanager
def transaction(connection: Connection) -> Iterator[None]:
    """Commits the statements of the block together, or none of them."""
    connection.execute("BEGIN IMMEDIATE")
    try:
        yield
        connection.execute("COMMIT")
    except BaseException:
        # After some errors, such as a full disk, SQLite has already ended the transaction.
        if connection.in_transaction:
            connection.execute("ROLLBACK")
        raise


def missing_tables(connection: Connection) -> list[str]:
    """Returns the names in `TABLES` that the database lacks."""
    rows = connection.execute("SELECT name FROM sqlite_schema WHERE type = 'table'").fetchall()
    return [name for name in TABLES if (name,) not in rows]


def check_header(header: Header, path: str, newest: int | None = None) -> None:
    """Raises `StorageError` if the database belongs to another application, `SchemaVersionError`
    if its version is newer than `newest`, which by default is this release's."""
    newest = VERSION if newest is None else newest
    if header.application_id != APPLICATION_ID:
        raise StorageError(
            f"{shown(path)} is an SQLite database of another application (its application_id is "
            f"{header.application_id:#x} and not {APPLICATION_ID:#x}): name another file. It has "
            "not been touched"
        )
    if header.version > newest:
        raise SchemaVersionError(
            f"{shown(path)} has schema version {header.version}, and this release of bunqueue_py "
            f"knows versions up to {newest}: open it with the release that wrote it, or a newer "
            "one. The file has not been touched"
        )
    if header.version < 1:
        raise StorageCorruptError(
            f"{shown(path)} says that it is a bunqueue_py database of schema version "
            f"{header.version}, which never existed: the header is damaged. The file has not been "
            "touched"
        )


def read_meta(connection: Connection, key: str) -> str | int | None:
    """Returns the value of `key` in the table `meta`, `None` if it has none."""
    row = connection.execute("SELECT value FROM meta WHERE key = ?", (key,)).fetchone()
    value: str | int | None = None if row is None else row[0]
    return value


def write_meta(connection: Connection, key: str, value: str | int) -> None:
    """Sets the value of `key` in the table `meta`."""
    connection.execute(
        "INSERT INTO meta (key, value) VALUES (?, ?) "
        "ON CONFLICT (key) DO UPDATE SET value = excluded.value",
        (key, value),
    )


def _pragma(connection: Connection, name: str) -> int:
    value: int = connection.execute(f"PRAGMA {name}").fetchone()[0]
    return value


# -- opening and closing ---------------------------------------------------------------------------

_SHOWN_PROBLEMS = 5


class OpenedDatabase(NamedTuple):
    """The result of `open_database`. `clean`: the file is new, or was closed properly."""

    connection: Connection
    clean: bool


def open_database(path: str, *, create: bool = True) -> OpenedDatabase:
    """Opens the database at the real path `path`, and creates it if needed. The caller owns the
    file, migrates it, and marks it as open with its first commit.

    On an error the file is as it was: `StorageCorruptError` if it is damaged or no database,
    `SchemaVersionError` if a newer release wrote it, else `StorageError`. If the file was not
    closed properly, SQLite checks all of it first, which blocks for as long as reading it takes.
    """
    try:
        check_log_is_visible(path)
        closed_properly = _check_file(path)
        is_new = closed_properly is None
        if is_new and not create:
            raise StorageError(
                f"{shown(path)} was deleted, moved away or emptied while it was shared. Put it "
                "back, with its -wal file first; or restart the processes to begin with a new file"
            )
        if is_new:
            check_sqlite()
            _create_private(path)
        connection = connect_writable(path, create=create)
        try:
            if is_new:
                # Auto-vacuum must be set before `enable_wal` writes the first page.
                connection.execute("PRAGMA auto_vacuum = INCREMENTAL")
            enable_wal(connection, path)
            if is_new:
                create_tables(connection)
                # Move the schema version from the write-ahead log into the main file, where
                # `_check_file` reads it.
                checkpoint(connection)
        except BaseException:
            connection.close()
            raise
    except (*SQLITE_ERRORS, OSError) as error:
        raise explained(error, path) from error
    return OpenedDatabase(connection, closed_properly is not False)


def _create_private(path: str) -> None:
    """Creates the file for its user alone, unless it exists. The files beside it copy its mode."""
    with suppress(FileExistsError):
        os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600))


def mark_as_closed(connection: Connection, path: str) -> None:
    """Marks the database as closed properly, and empties its write-ahead log."""
    try:
        write_meta(connection, "clean", 1)
        checkpoint(connection)
    except SQLITE_ERRORS as error:
        raise explained(error, path) from error


def checkpoint(connection: Connection, timeout_ms: int = 500) -> bool:
    """Writes the content of the write-ahead log into the database file and empties the log. Returns
    `False`, with the log as it was, if a reader that began earlier is still reading after
    `timeout_ms`."""
    (before,) = connection.execute("PRAGMA busy_timeout").fetchone()
    connection.execute(f"PRAGMA busy_timeout = {timeout_ms}").fetchall()
    try:
        busy: int = connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()[0]
    finally:
        connection.execute(f"PRAGMA busy_timeout = {before}").fetchall()
    return not busy


def check_serializer(connection: Connection, name: str, path: str) -> None:
    """Raises `StorageError` if the file was written with another serializer."""
    stored = read_meta(connection, "serializer")
    if stored not in (None, name):
        raise other_serializer_error(shown(path), stored, name)


def _check_file(path: str) -> bool | None:
    """Returns whether the file was closed properly, or `None` if there is no database yet. Raises
    if it cannot be used.

    Reads through a connection that cannot write, so that a refused file stays as it was.
    """
    if not os.path.exists(path):
        return None
    _check_size(path)
    logged = has_log(path)
    try:
        with closing(connect_immutable(path)) as connection:
            header = read_header(connection)
            if not logged:
                return _check_content(connection, header, path)
            if not header.blank:
                check_header(header, path)
    except sqlite3.DatabaseError as error:
        # After a kill during a checkpoint, the main file can look corrupt, because its first page
        # refers to pages that are still only in the write-ahead log. In that case ignore the error,
        # and check again below with a connection that reads the log.
        if not logged or code_of(error) != CORRUPT:
            raise
    try:
        with closing(connect_readonly(path)) as connection:
            return _check_content(connection, read_header(connection), path)
    except sqlite3.OperationalError as error:
        if code_of(error) != READONLY:
            raise
    # An unfinished transaction has left SQLite's rollback journal behind. SQLite must roll the
    # transaction back before reading, which needs a writable connection.
    with closing(connect_writable(path)) as connection:
        return _check_content(connection, read_header(connection), path)


def _check_size(path: str) -> None:
    """Refuses the damaged files that SQLite would treat as a new, empty database."""
    log = path + "-wal"
    size = os.path.getsize(path)
    if size == 1:
        raise StorageCorruptError(f"{shown(path)} is not an SQLite database: name another file")
    if size == 0 and os.path.exists(log) and os.path.getsize(log) > 0:
        raise StorageCorruptError(
            f"{shown(path)} is empty and its log {shown(log)} is not: the file was truncated or "
            "replaced. Put the right file back; or, to start over, remove the log"
        )


def _check_content(connection: Connection, header: Header, path: str) -> bool | None:
    if header.blank:
        return None
    check_header(header, path)
    missing = missing_tables(connection)
    if missing and header.version in READABLE:
        raise StorageCorruptError(
            f"{shown(path)} is damaged: it has no table {', '.join(missing)}. Open a backup of it"
        )
    if read_meta(connection, "clean") == 1:
        return True
    _log.info("%s was not closed cleanly; checking it (%.1f MB)", path, os.path.getsize(path) / 1e6)
    if found := find_damage(connection, "quick_check", TABLES):
        problems = "; ".join(text.replace("\n", " ") for text in found[:_SHOWN_PROBLEMS])
        raise StorageCorruptError(
            f"{shown(path)} is damaged, and has not been touched: {problems}. Open a backup of it, "
            'or see "Salvaging jobs" in the manual'
        )
    return False


# -- copying ---------------------------------------------------------------------------------------

_PARTIAL = ".bunqueue-partial"
"""Ending of a copy's name until the copy is complete."""

_PAGES = 1000
"""Number of pages that are copied at a time. Ctrl-C takes effect in between."""


def is_unused_copy(connection: Connection) -> bool:
    """Whether the database is a backup that no manager has opened.

    `PRAGMA schema_version` counts schema changes. It is 1 in a file that SQLite's backup function
    has just written, and higher after `create_tables` or `mark_as_used`. Unlike a flag of our own,
    this count also identifies the backups of earlier releases.
    """
    return _pragma(connection, "schema_version") == 1


def mark_as_used(connection: Connection) -> None:
    """Marks a backup as opened, in the caller's transaction, so that no later backup replaces it.
    This increases the count of schema changes that `is_unused_copy` reads."""
    if is_unused_copy(connection):
        # Increase `PRAGMA schema_version` with two harmless schema changes. Setting the pragma
        # directly has no effect if SQLite runs in defensive mode.
        connection.execute("CREATE VIEW used AS SELECT 1")
        connection.execute("DROP VIEW used")


def ensure_identity(connection: Connection) -> None:
    """Gives the file of an earlier release an id, in the caller's transaction."""
    if read_identity(connection) is None:
        write_meta(connection, _IDENTITY, _ADDED_LATER + new_secret())


def read_identity(connection: Connection) -> str | None:
    """Returns the file's id, or `None` if it has none yet."""
    identity = read_meta(connection, _IDENTITY)
    return None if identity is None else str(identity)


def may_be_same_file(identity: str | None, of_backup: str | None) -> bool:
    """Whether a file and a backup with these ids may belong together. A backup without an id is
    older than all ids, and so cannot be that of a file which was created with one."""
    if of_backup is None:
        return identity is None or identity.startswith(_ADDED_LATER)
    return identity == of_backup


def copy_database(
    path: str, target: str, like: str | None = None, finish: Callable[[str], None] | None = None
) -> None:
    """Copies the database at `path`, and puts the finished copy at `target` in one step. The caller
    has checked that `target` may be replaced and has no log. The copy gets the permissions and
    the owner of the file `like`, by default those of the database. `finish` gets the path of the
    copy. It may change the copy, or raise to leave `target` as it is."""
    unfinished = target + _PARTIAL
    try:
        read_transaction(path, lambda source: _copy(source, path, unfinished, like or path))
        if finish is not None:
            finish(unfinished)
        sync_file(unfinished)
        replace_file(unfinished, target)
        sync_folder(os.path.dirname(target))
    except OSError as error:
        raise explained(error, target) from error
    finally:
        # A failed cleanup must not hide an error of the copying. The next call deletes the leftover
        # file.
        with suppress(OSError):
            remove_database(unfinished)


def _copy(source: Connection, path: str, unfinished: str, like: str) -> None:
    # Delete any partial copy that a killed process or an earlier attempt has left.
    remove_database(unfinished)
    # This read begins the transaction. So the copy is of one snapshot, and need not start again
    # when the owner commits.
    header = read_header(source)
    check_header(header, path, newest=header.version)  # Accept any schema version.
    open(unfinished, "xb", opener=partial(open_like, like)).close()
    with closing(open_connection(unfinished, "mode=rw")) as copy:
        try:
            # An unfinished copy is deleted, so it needs neither a journal nor syncing.
            copy.execute("PRAGMA journal_mode = OFF").fetchall()
            copy.execute("PRAGMA synchronous = OFF").fetchall()
            # A tracing agent wraps each connection in a proxy, which `backup` refuses as its
            # target. A cursor has the real connection.
            source.backup(copy.cursor().connection, pages=_PAGES, progress=lambda *_: None)
        except sqlite3.Error as error:
            failure = explained(error, unfinished)
            if isinstance(failure, StorageFullError):
                raise failure from error
            raise  # `read_transaction` reports other errors with the path of the source.
