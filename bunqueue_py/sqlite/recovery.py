"""Finds and applies the changes that a dead process has left in the journal.

The last record may be incomplete after a kill, and its call has then not returned. So a missing
record proves a loss only if a valid record with a higher number follows; see `journal_salvage.py`.
"""

from __future__ import annotations

import json
import os
import stat
from collections.abc import Sequence
from contextlib import suppress
from typing import BinaryIO, NamedTuple

from bunqueue_py._arguments import shown
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.sqlite import database, journal, unflushed
from bunqueue_py.sqlite.connection import Connection
from bunqueue_py.sqlite.journal import BINARY_ROWS, CLOSED, POSITION, SUFFIX, try_to_lock
from bunqueue_py.sqlite.journal_records import HEAD_BYTES, Record, entries_in, records_in
from bunqueue_py.sqlite.journal_salvage import salvage
from bunqueue_py.sqlite.paths import remove_file
from bunqueue_py.sqlite.unflushed import Entry

_log = get_logger("bunqueue_py.storage")

_DAMAGED_SUFFIX = ".damaged"
_MAX_RECORDS = 2 * journal.HALF // HEAD_BYTES
_SHOWN = 10
"""How many numbers of records, or ids of jobs, an error lists."""


class Leftover(NamedTuple):
    """What an earlier process has left in the journal.

    - `entries`: the changes that the database lacks and that can be applied, in order.
    - `is_stale`: the file has content that does not belong to this state of the database.
    - `loss`: if the journal is damaged, a message that says what is lost.
    - `was_closed`: the process has closed its manager, and only the last commit has failed.
    """

    entries: Sequence[Entry] = ()
    is_stale: bool = False
    loss: str | None = None
    was_closed: bool = False


# -- reading ---------------------------------------------------------------------------------------


def read_abandoned(database_path: str) -> bytes:
    """Returns the journal's content for a process that does not own the database, or nothing if a
    manager is using the journal.

    Call this before reading the database. In the other order, a new owner could apply and delete
    the journal in between, and the reader would find its changes in neither place.
    """
    file = _open(database_path + SUFFIX)
    if file is None:
        return b""
    with file:
        if not try_to_lock(file.fileno(), shared=True):
            return b""
        content = _read(file)
        # Owners on Windows, and those of older releases, hold no lock. A journal that changes while
        # it is read could look damaged.
        return content if content == _read(file) else b""


def _open(path: str) -> BinaryIO | None:
    try:
        return open(path, "rb") if stat.S_ISREG(os.lstat(path).st_mode) else None
    except FileNotFoundError:
        return None
    except OSError as error:
        raise unflushed.unreadable_error(path, error) from error


def _read(file: BinaryIO) -> bytes:
    try:
        file.seek(0)
        return file.read(2 * journal.HALF)
    except OSError as error:
        raise unflushed.unreadable_error(file.name, error) from error


def leftover_in(
    content: bytes, connection: Connection, database_path: str, opening: int | None = None
) -> Leftover:
    """Finds the changes in a journal's `content` that the database lacks. `opening` is how often
    the database had been opened when the journal was written, by default the stored count.

    Raises `StorageCorruptError` if a record with a correct checksum cannot be decoded.
    """
    if content.count(0) == len(content):
        return Leftover()
    path = database_path + SUFFIX
    version, written_by, salt, position = stored_position(connection)
    halves = content[: journal.HALF], content[journal.HALF :]
    records = [each for half in halves for each in records_in(half, salt, position + _MAX_RECORDS)]
    if not records:
        return Leftover(is_stale=True)
    newer = sorted({record for record in records if record.number > position})
    if opening is None:
        opening = unflushed.last_opening(connection)
    # The journal is stale if an older release has opened the database since the journal was
    # written, or if the database was replaced by an earlier copy of itself.
    if newer and (written_by != opening or any(r.last_in_database > position for r in newer)):
        return Leftover(is_stale=True)
    if newer and version - BINARY_ROWS not in database.READABLE:
        unflushed.check_version(path, version)
    with unflushed.reporting_damage(path, database_path):
        entries, losses = _usable_entries(connection, newer, position)
    if len(content) < 2 * journal.HALF:
        losses.append("the end of the file is cut off, with any changes that were there")
    loss = f"the journal {shown(path)} is damaged: {'; '.join(losses)}" if losses else None
    was_closed = bool(entries) and entries[-1] == ["rest", *CLOSED]
    return Leftover(entries, loss=loss, was_closed=was_closed)


def _usable_entries(
    connection: Connection, records: Sequence[Record], position: int
) -> tuple[list[Entry], list[str]]:
    """Returns the changes of the sorted `records` that can be applied, and what is lost."""
    numbers = {record.number for record in records}
    changes = [list(entries_in(record.body)) for record in records]
    last = min(max(numbers, default=0), position + _MAX_RECORDS)
    missing = [number for number in range(position + 1, last) if number not in numbers]
    intact = sum(record.number < missing[0] for record in records) if missing else len(records)
    entries = [entry for record in changes[:intact] for entry in record]
    if not missing:
        return entries, []
    salvaged = salvage(connection, entries, changes[intact:])
    losses = [
        f"{len(missing):,} of its last {last - position:,} records cannot be read "
        f"({_listed([str(number) for number in missing])}). Each had the changes of about one "
        "call, such as a new job or an outcome, and those are lost",
        f"{salvaged.records:,} later records are used",
    ]
    if skipped := len(changes) - intact - salvaged.records:
        losses.append(
            f"{skipped:,} are left out because they need a lost change, with changes to the jobs "
            f"{_listed(salvaged.skipped_jobs)}"
        )
    return entries + salvaged.entries, losses


def _listed(names: Sequence[str]) -> str:
    more = f" and {len(names) - _SHOWN:,} more" if len(names) > _SHOWN else ""
    return ", ".join(names[:_SHOWN]) + more


def stored_position(connection: Connection) -> Sequence[int]:
    """Returns what the database has stored about its journal: [version, count of database openings,
    checksum salt, last committed record]. If that row is missing or damaged, returns numbers that
    match no journal."""
    query = "SELECT body FROM rest WHERE kind = ? AND key = ?"
    with suppress(*unflushed.MALFORMED):
        numbers = list(json.loads(connection.execute(query, POSITION).fetchone()[0]))
        if list(map(type, numbers)) == [int] * 4:
            return numbers
    return (-1, -1, 0, 0)


# -- applying --------------------------------------------------------------------------------------


class UnsavedChanges(NamedTuple):
    """The files in which an earlier process has left changes that the database lacked.

    - `opening`: how often the database has been opened, including this time.
    - `journal_is_stale`: the journal was skipped, because none of it can be read or it belongs to
      another state of the database.
    - `journal_is_damaged`: only a part of the journal was applied.
    """

    database_path: str
    opening: int
    unflushed_files: list[unflushed.UnflushedFile]
    journal_is_stale: bool = False
    journal_is_damaged: bool = False

    def discard_files(self) -> None:
        """Deletes the files after their changes have been committed. Renames those that were not
        applied completely."""
        unflushed.rename_files(self.unflushed_files)
        path = self.database_path + SUFFIX
        try:
            if self.journal_is_stale:
                _log.error(
                    "%s is damaged, or belongs to another state of the database: it is not "
                    "applied, and was renamed to %s. If a kill in the last start caused this, "
                    "nothing is lost",
                    path,
                    unflushed.keep_as(path, unflushed.STALE_SUFFIX),
                )
            elif self.journal_is_damaged:
                kept = unflushed.keep_as(path, _DAMAGED_SUFFIX)
                _log.warning("the damaged journal is kept as %s", kept)
            else:
                remove_file(path)
        except OSError as error:
            _log.warning("%s cannot be removed: %s", path, error)


def apply_unsaved_changes(connection: Connection, path: str) -> UnsavedChanges:
    """Applies the changes that an earlier process could not commit, in the caller's transaction,
    and counts an opening of the database. Raises the errors of `replay`."""
    files = unflushed.apply_unflushed(connection, path)
    opening = unflushed.last_opening(connection)
    if any(file.applied for file in files):
        # Only a close wrote such a file, which includes all changes of the journal.
        database.write_meta(connection, "clean", 1)
        return UnsavedChanges(path, opening, files)
    leftover = replay(connection, path, opening - 1)
    if leftover.was_closed:
        database.write_meta(connection, "clean", 1)
    return UnsavedChanges(path, opening, files, leftover.is_stale, leftover.loss is not None)


def replay(connection: Connection, database_path: str, opening: int) -> Leftover:
    """Applies a leftover journal to the database, in the caller's transaction. `opening` is how
    often the database has been opened before.

    Raises `StorageCorruptError` if a record cannot be applied, and `StorageError` if the journal
    cannot be read.
    """
    path = database_path + SUFFIX
    file = _open(path)
    if file is None:
        return Leftover(is_stale=os.path.lexists(path))
    with file:
        leftover = leftover_in(_read(file), connection, database_path, opening)
    apply_leftover(connection, leftover, database_path)
    return leftover


def apply_leftover(connection: Connection, leftover: Leftover, database_path: str) -> None:
    """Applies the changes in the caller's transaction, and logs an error if some are lost."""
    unflushed.apply_entries(connection, leftover.entries, database_path + SUFFIX, database_path)
    if leftover.loss is not None:
        _log.error("%s", leftover.loss)
