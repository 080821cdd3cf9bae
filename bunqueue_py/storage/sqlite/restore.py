"""Replaces a database file by a backup, and keeps what it replaces under another name.

SQLite applies a log to whichever file has the log's name, and no system call replaces several files
at once. So the old file is first made complete without its log, and one rename then switches from
the old state to the new one. The old files are copied aside rather than renamed, because a manager
that found no file after a kill would begin with an empty queue.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from itertools import count
from typing import NamedTuple

from bunqueue_py._util.reprs import shown
from bunqueue_py.clock import Clock
from bunqueue_py.errors import StorageCorruptError, StorageError, ValidationError
from bunqueue_py.model.options import Options
from bunqueue_py.storage.sqlite import database, journal, maintenance, unflushed
from bunqueue_py.storage.sqlite.connection import (
    SQLITE_ERRORS,
    connect_immutable,
    connect_writable,
    explained,
    has_log,
    read_header,
)
from bunqueue_py.storage.sqlite.ownership import Ownership, open_like
from bunqueue_py.storage.sqlite.paths import (
    log_files,
    remove_database,
    remove_file,
    replace_file,
    sync_file,
    sync_folder,
)
from bunqueue_py.storage.sqlite.rows import RowDecoder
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
    backup: str, paths: unflushed.UnflushedPaths, clock: Clock, agrees: Callable[[Report], bool]
) -> Restored | None:
    """Puts a copy of `backup` at `paths.path`, without migrating it. Both are real paths. Calls
    `agrees` once the backup is verified, and returns `None` if the answer is false. After an error
    or a kill, the database has either its old state or that of the backup."""
    path = paths.path
    if backup == path:
        raise ValidationError(f"the backup must not be {shown(path)} itself")
    ownership = Ownership.take_offline(path, clock)
    try:
        _refuse_other_application(path)
        report = maintenance.verify(backup, clock.timeline_ms(), RowDecoder(Options()).row)
        if not report.ok:
            raise StorageCorruptError(
                f"the backup {shown(backup)} is damaged, and nothing was changed: "
                + "; ".join(report.problems[:3])
            )
        return Restored(report, _replace(backup, paths, clock)) if agrees(report) else None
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


def _replace(backup: str, paths: unflushed.UnflushedPaths, clock: Clock) -> str | None:
    path = paths.path
    staged = paths.path + ".restoring"
    aside = next(name for n in count(1) if not _files_of(name := f"{path}.replaced-{n}"))
    try:
        _stage(backup, staged, clock, like=path if os.path.exists(path) else backup)
        _copy_aside(path, aside)
        _detach_log(path, aside)
        replace_file(staged, path)
        sync_folder(os.path.dirname(path))
    finally:
        with suppress(OSError):  # Do not hide the first error. The next restore deletes the file.
            remove_database(staged)
    # A kill here does no harm: `_stage` has made sure that no manager applies these old files.
    remove_file(path + journal.SUFFIX)
    unflushed.set_aside(paths, aside)
    return aside if _files_of(aside) else None


def _files_of(path: str) -> list[str]:
    names = (*log_files(path), path + journal.SUFFIX, path + unflushed.SUFFIX, path)
    return [name for name in names if os.path.lexists(name)]


def _stage(backup: str, staged: str, clock: Clock, like: str) -> None:
    remove_database(staged)
    database.copy_database(backup, staged, like)
    with closing(connect_writable(staged)) as connection:
        connection.execute("BEGIN")
        # The backup may be a crashed database that an earlier restore set aside with its journal.
        journal.replay(connection, backup, unflushed.last_opening(connection))
        unflushed.outdate_unflushed(connection, clock.wall_ms())
        database.mark_as_used(connection)
        connection.execute("COMMIT")
    maintenance.remove_log(staged)


def _copy_aside(path: str, aside: str) -> None:
    """Copies the old files byte by byte, because SQLite may be unable to read them. No connection
    of this process is open, so closing the files ends none of SQLite's locks."""
    try:
        # The database comes last, so that an interrupted copy never lacks its log.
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
    """Deletes the log without changing what a manager would find at `path`."""
    # A manager refuses an empty file with a log as damaged. Do not let SQLite open such a file: it
    # would discard the log, and the file would then pass for a new database.
    if os.path.exists(path) and os.path.getsize(path) > 1:
        try:
            maintenance.remove_log(path)
            return
        except SQLITE_ERRORS as error:
            if not isinstance(explained(error, path), StorageCorruptError):
                raise
        except StorageError as error:
            _remove_copy(aside)
            raise StorageError(f"{shown(path)} was not replaced: {error}") from error
    if os.path.exists(path) and has_log(path):
        # Overwrite the header, so that the file is still refused. Without its log, a damaged file
        # might open and show a state that never existed.
        with open(path, "r+b") as file:
            file.write(_PLACEHOLDER)
        sync_file(path)
    for name in log_files(path):
        remove_file(name)
    sync_folder(os.path.dirname(path))
