"""Replaces a database file by a backup, and keeps what it replaces under another name.

SQLite would apply the old write-ahead log to the restored file, and no system call replaces both
files at once. So the log is first merged into the old database and deleted. One rename then puts
the backup in place. The old files are copied aside rather than renamed, because a manager that
found no file after a kill would begin with an empty queue.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from itertools import count
from typing import NamedTuple

from bunqueue_py._arguments import shown
from bunqueue_py.core.clock import Clock
from bunqueue_py.core.model.options import Options
from bunqueue_py.errors import StorageCorruptError, StorageError, ValidationError
from bunqueue_py.sqlite import database, journal, recovery, unflushed
from bunqueue_py.sqlite.connection import (
    SQLITE_ERRORS,
    connect_immutable,
    connect_writable,
    explained,
    has_log,
    read_header,
)
from bunqueue_py.sqlite.maintenance import remove_log, verify
from bunqueue_py.sqlite.ownership import Ownership, open_like
from bunqueue_py.sqlite.paths import (
    log_files,
    remove_database,
    remove_file,
    replace_file,
    sync_file,
    sync_folder,
)
from bunqueue_py.sqlite.rows import RowDecoder
from bunqueue_py.types import Report

_PLACEHOLDER = b"This database was damaged, and its restore was interrupted. Restore it again.\n"


class Restored(NamedTuple):
    """The result of a restore.

    - `report`: the result of verifying the backup.
    - `set_aside`: the new name of the replaced file, or `None` if there was nothing to set aside.
    """

    report: Report
    set_aside: str | None


def restore(
    backup: str, path: str, clock: Clock, agrees: Callable[[Report], bool]
) -> Restored | None:
    """Replaces the database at `path` by a copy of `backup`, without migrating it. Both paths
    must have no symbolic links.

    After verifying the backup, calls `agrees` with the report to ask for confirmation. If `agrees`
    returns false, changes nothing and returns `None`. After an error or a kill, the database has
    either its old state or that of the backup.
    """
    if backup == path:
        raise ValidationError(f"the backup must not be {shown(path)} itself")
    ownership = Ownership.take_offline(path, clock)
    try:
        _refuse_other_application(path)
        report = verify(backup, clock.timeline_ms(), RowDecoder(Options()).row)
        if not report.ok:
            raise StorageCorruptError(
                f"the backup {shown(backup)} is damaged, and nothing was changed: "
                + "; ".join(report.problems[:3])
            )
        return Restored(report, _replace(backup, path, clock)) if agrees(report) else None
    except (*SQLITE_ERRORS, OSError) as error:
        raise explained(error, path) from error
    finally:
        ownership.release()


def _refuse_other_application(path: str) -> None:
    """Refuses to replace the database of another application. A missing or unreadable file may be
    replaced, since that is why people restore."""
    with suppress(*SQLITE_ERRORS), closing(connect_immutable(path)) as connection:
        header = read_header(connection)
        if header.application_id != database.APPLICATION_ID and not header.blank:
            database.check_header(header, path)


def _replace(backup: str, path: str, clock: Clock) -> str | None:
    staged = path + ".restoring"
    aside = next(name for n in count(1) if not _files_of(name := f"{path}.replaced-{n}"))
    try:
        _stage(backup, staged, clock, like=path if os.path.exists(path) else backup)
        _copy_aside(path, aside)
        _detach_log(path, aside)
        replace_file(staged, path)
        sync_folder(os.path.dirname(path))
    finally:
        # A failed cleanup must not hide an error from above. The next restore deletes the leftover
        # file.
        with suppress(OSError):
            remove_database(staged)
    # Clear away the old database's journal and its files of unwritten changes. If a kill prevents
    # this, no harm is done: `_stage` has marked the restored database so that they are never
    # applied to it.
    remove_file(path + journal.SUFFIX)
    unflushed.set_aside(path, aside)
    return aside if _files_of(aside) else None


def _files_of(path: str) -> list[str]:
    names = (*log_files(path), path + journal.SUFFIX, path + unflushed.SUFFIX, path)
    return [name for name in names if os.path.lexists(name)]


def _stage(backup: str, staged: str, clock: Clock, like: str) -> None:
    remove_database(staged)
    database.copy_database(backup, staged, like)
    with closing(connect_writable(staged)) as connection:
        connection.execute("BEGIN")
        # Apply the backup's own journal, if there is one. The backup may be a crashed database that
        # an earlier restore has saved together with its journal.
        recovery.replay(connection, backup, unflushed.last_opening(connection))
        unflushed.outdate_unflushed(connection, clock.wall_ms())
        database.mark_as_used(connection)
        connection.execute("COMMIT")
    remove_log(staged)


def _copy_aside(path: str, aside: str) -> None:
    """Copies the database at `path`, with its log files and journal, to the name `aside`.

    Copies raw bytes, because SQLite may be unable to read a damaged database. Closing a file
    releases this process's SQLite locks on it, which is harmless here because no connection is
    open.
    """
    try:
        # Copy the main file last, so that an interruption never leaves a copied database without
        # its write-ahead log.
        for name in filter(os.path.exists, (*log_files(path), path + journal.SUFFIX, path)):
            copy = aside + name.removeprefix(path)
            with open(name, "rb") as old, open(copy, "xb", opener=partial(open_like, name)) as new:
                shutil.copyfileobj(old, new)
            sync_file(copy)
        sync_folder(os.path.dirname(path))
    except BaseException:
        _remove_copy(aside)
        raise


def _remove_copy(aside: str) -> None:
    for name in _files_of(aside):
        remove_file(name)


def _detach_log(path: str, aside: str) -> None:
    """Deletes the write-ahead log of the database that is about to be replaced.

    The restore may be interrupted afterwards, so a healthy database first gets the log's changes,
    and a damaged database is left in a state that managers still refuse to open.
    """
    # Let SQLite merge the log only if the file has content. An empty file with a log is damaged,
    # but SQLite would discard the log, and the file would then pass for a new database.
    if os.path.exists(path) and os.path.getsize(path) > 1:
        try:
            remove_log(path)
            return
        except SQLITE_ERRORS as error:
            if not isinstance(explained(error, path), StorageCorruptError):
                raise
        except StorageError as error:
            _remove_copy(aside)
            raise StorageError(f"{shown(path)} was not replaced: {error}") from error
    if os.path.exists(path) and has_log(path):
        # The database is damaged. Overwrite its header, so that no manager can open it. Without its
        # log, the file might otherwise open and show a state that never existed.
        with open(path, "r+b") as file:
            file.write(_PLACEHOLDER)
        sync_file(path)
    for name in log_files(path):
        remove_file(name)
    sync_folder(os.path.dirname(path))
