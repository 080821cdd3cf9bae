"""Applies the changes that a release up to 0.19 could not write before its manager closed.

They are in a file of JSON lines. The first line is a header. Each other line is one change: its SQL
parameters, with bytes as {"base64": ...}.
"""

from __future__ import annotations

import json
import os
import stat
import sys
import zlib
from base64 import b64decode
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import IO, Any, NamedTuple

from bunqueue_py._arguments import shown
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import StorageCorruptError, StorageError
from bunqueue_py.sqlite import database
from bunqueue_py.sqlite.connection import Connection, sqlite3
from bunqueue_py.sqlite.ownership import give_access_like
from bunqueue_py.sqlite.paths import replace_file
from bunqueue_py.sqlite.rows import Statements, variable_limit

_log = get_logger("bunqueue_py.storage")

SUFFIX = ".unflushed.jsonl"
_APPLIED_SUFFIX = ".taken"
STALE_SUFFIX = ".stale"
_OPENINGS = "openings"

Entry = list[Any]
"""One change: its kind, and its SQL parameters."""


def _possible_paths(database_path: str) -> Iterator[str]:
    """Yields the paths where changes may have been saved: beside the database, and in the system's
    temporary folder."""
    yield database_path + SUFFIX
    checksum = zlib.crc32(os.fsencode(database_path))
    name = f"{os.path.basename(database_path)}-{checksum:08x}{SUFFIX}"
    import tempfile

    try:
        yield os.path.join(tempfile.gettempdir(), name)
    except FileNotFoundError:
        # No temporary folder is writable. One may have filled up after changes were saved in it,
        # and opening the database without those changes would lose them.
        folders = [*map(os.getenv, ("TMPDIR", "TEMP", "TMP")), "/tmp", "/var/tmp", os.curdir]
        paths = [os.path.join(folder, name) for folder in folders if folder]
        if saved := next(filter(os.path.exists, paths), None):
            yield saved


class UnflushedFile(NamedTuple):
    """A file of saved changes. `applied` is false if the changes are out of date, because the
    database has been opened without them since they were saved."""

    path: str
    changes: int
    applied: bool


def apply_unflushed(connection: Connection, database_path: str) -> list[UnflushedFile]:
    """Applies the changes that an earlier manager saved in a separate file after a failed commit.
    Runs in the caller's transaction. Raises `StorageError` if a file cannot be read or is damaged.
    After the commit, call `rename_files` with the returned files.

    Also increments the stored count of how often the database was opened. So call it every time the
    database is opened, before anything is read.
    """
    opening = last_opening(connection)
    paths = _possible_paths(database_path)
    saved = [(path, *parts) for path in paths if (parts := _read_file(path, database_path))]
    files = []
    for path, head, lines in saved:
        current = head["opening"] == opening
        if current:
            apply_entries(connection, lines, path, database_path)
        files.append(UnflushedFile(path, len(lines), current))
    database.write_meta(connection, _OPENINGS, opening + 1)
    return files


def last_opening(connection: Connection) -> int:
    """How often the database has been opened."""
    last = database.read_meta(connection, _OPENINGS)
    return last if isinstance(last, int) else 0


def rename_files(files: Iterable[UnflushedFile]) -> None:
    """Renames the files, so that they are not applied again."""
    for path, changes, applied in files:
        keep_as(path, _APPLIED_SUFFIX if applied else STALE_SUFFIX)
        if applied:
            _log.warning("applied %s changes that were in %s", f"{changes:,}", path)
        else:
            _log.error(
                "%s holds %s changes from before the last opening of the database: they are not "
                "applied, because the database already has later changes; the file was set aside",
                path,
                f"{changes:,}",
            )


def outdate_unflushed(connection: Connection, now_ms: int) -> None:
    """Prevents all existing files of unwritten changes from being applied to this restored
    database.

    Such a file records how often the database had been opened, and is applied only if that count
    still matches. This sets the database's count to `now_ms`, which matches no file.
    """
    database.write_meta(connection, _OPENINGS, now_ms)


def set_aside(database_path: str, old_database: str) -> None:
    """After a restore, moves the files of unwritten changes next to `old_database`, the copy of the
    replaced database. Ignores a file that cannot be moved: `outdate_unflushed` has made sure that
    it is never applied to the restored database."""
    import shutil

    for path in _possible_paths(database_path):
        with suppress(OSError):
            if _is_trusted(os.lstat(path), database_path):
                moved = shutil.move(path, _unused_name(old_database + SUFFIX))
                give_access_like(database_path, moved)


def _open_file(path: str, database_path: str) -> IO[str] | None:
    """Opens the file, if there is one that can be trusted.

    Any user can put a file into the temporary folder. So the file must belong to this user or to
    the owner of the database. O_NONBLOCK keeps a pipe at that path from blocking the call.
    """
    flags = os.O_RDONLY | getattr(os, "O_NOFOLLOW", 0) | getattr(os, "O_NONBLOCK", 0)
    try:
        status = os.lstat(path)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise unreadable_error(path, error) from error
    if stat.S_ISLNK(status.st_mode):
        _log.warning("%s is a symbolic link; it is left alone", path)
        return None
    if not _is_trusted(status, database_path):
        _log.warning("%s is not a file owned by this user; it is left alone", path)
        return None
    try:
        descriptor = os.open(path, flags)
    except OSError as error:
        raise unreadable_error(path, error) from error
    if _is_trusted(os.fstat(descriptor), database_path):
        return open(descriptor, encoding="ascii")
    os.close(descriptor)
    raise unreadable_error(path, OSError(0, "it was replaced meanwhile"))


def _is_trusted(status: os.stat_result, database_path: str) -> bool:
    if not stat.S_ISREG(status.st_mode):
        return False
    if sys.platform == "win32":
        return True
    return status.st_uid in (os.geteuid(), os.stat(database_path).st_uid)


def unreadable_error(path: str, error: OSError) -> StorageError:
    """The error for a file of changes that exists and cannot be read."""
    return StorageError(
        f"{shown(path)} may hold changes that could not be written to the database, and "
        f"cannot be read: {error.strerror}. Nothing has been changed"
    )


def _read_file(path: str, database_path: str) -> tuple[dict[str, Any], list[list[Any]]] | None:
    """Returns the header and the changes, or `None` if there is no such file or if the file belongs
    to another database."""
    file = _open_file(path, database_path)
    if file is None:
        return None
    try:
        with file:
            head, *lines = (json.loads(line, object_hook=_from_base64) for line in file)
        if head["bunqueue_py"] != "unflushed" or head["changes"] != len(lines):
            raise ValueError("it is truncated")
        is_other = head["database"] != database_path
        version = head["schema"]
        _ = head["opening"]
    except (OSError, *MALFORMED) as error:
        raise _damaged_error(path, database_path, error) from error
    # A file beside the database belongs to it, even if both were moved here from another folder.
    if is_other and path != database_path + SUFFIX:
        return None
    check_version(path, version)
    return head, lines


def check_version(path: str, version: object) -> None:
    """Raises `StorageError` if this release cannot apply changes for that schema version."""
    if version not in database.READABLE:
        raise StorageError(
            f"{shown(path)} holds changes for schema version {shown(version)}: open the database "
            "once with the release that wrote them. Nothing has been changed"
        )


MALFORMED = (ValueError, LookupError, TypeError, RecursionError)
_UNBINDABLE = (
    OverflowError,
    sqlite3.IntegrityError,
    sqlite3.InterfaceError,
    sqlite3.ProgrammingError,
)
"""Errors of Python's sqlite3 and of SQLite for values of the wrong type."""


def _damaged_error(path: str, database_path: str, error: Exception) -> StorageCorruptError:
    return StorageCorruptError(
        f"{shown(path)} should hold changes that could not be written to {shown(database_path)}, "
        f"and is damaged ({type(error).__name__}: {error}). Repair it, or move it away to "
        "continue without them. Nothing has been changed"
    )


def _from_base64(parts: dict[str, Any]) -> Any:
    return bytearray(b64decode(parts["base64"])) if parts.keys() == {"base64"} else parts


def apply_entries(
    connection: Connection, entries: Iterable[Entry], path: str, database_path: str
) -> None:
    """Applies the changes in `entries` to the database. If an entry is damaged, raises a
    `StorageCorruptError` that names `path`, the file that they were read from."""
    with reporting_damage(path, database_path):
        _apply(connection, entries)


@contextmanager
def reporting_damage(path: str, database_path: str) -> Iterator[None]:
    """Turns the errors that a damaged entry of the file at `path` can cause into a
    `StorageCorruptError`."""
    try:
        yield
    except (*MALFORMED, *_UNBINDABLE, AttributeError) as error:
        raise _damaged_error(path, database_path, error) from error


def _apply(connection: Connection, lines: Iterable[list[Any]]) -> None:
    sql = Statements(variable_limit(connection))
    put = {
        "job": sql.put_jobs,
        "payload": sql.put_payloads,
        "result": sql.put_results,
        "rest": sql.put_metadata,
    }
    delete = {
        "job": sql.delete_jobs,
        "payload": sql.delete_payloads,
        "result": sql.delete_results,
        "rest": sql.delete_metadata,
    }
    for kind, *values in lines:
        statement = put[kind] if len(values) == put[kind].width else delete[kind]
        if len(values) != statement.width:
            raise ValueError(f"a line has {len(values)} values for a {kind}")
        connection.execute(*statement.filled(values))


def keep_as(path: str, suffix: str) -> str:
    """Adds `suffix` to the file's name, and a number if that name is taken. Returns the new
    path."""
    target = _unused_name(path + suffix)
    replace_file(path, target)
    return target


def _unused_name(name: str) -> str:
    target = name
    number = 1
    while os.path.lexists(target):
        number += 1
        target = f"{name}.{number}"
    return target
