"""The journal: the changes since the last commit, in a mapped file that survives a kill."""

from __future__ import annotations

import json
import mmap
import os
import re
import struct
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from typing import NamedTuple
from zlib import crc32

from bunqueue_py._arguments import shown
from bunqueue_py.core.clock import new_secret
from bunqueue_py.core.model.job_record import PendingCopy
from bunqueue_py.core.model.rows import INLINE_BYTES, JobRow, Marks
from bunqueue_py.core.storage import StorageChanges
from bunqueue_py.core.util import cpython
from bunqueue_py.core.util.locks import LEAF, AnyLock, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.sqlite import database
from bunqueue_py.sqlite.connection import Connection, remove_file
from bunqueue_py.sqlite.ownership import open_like
from bunqueue_py.sqlite.rows import (
    ABSENT,
    COLUMNS,
    KEEP,
    RowEncoder,
    bindable,
    meta_end,
    meta_of,
    text_of,
    to_json,
)
from bunqueue_py.sqlite.unflushed import Entry

# -- journal records -------------------------------------------------------------------------------
# The format of the journal's records.
#
# A record begins with a checksum, the length of its body, its number, and the number of the last
# record that the database had at that time. The body has three parts, separated by line breaks:
#
# 1. A JSON list of the entries that `unflushed` also uses, with `null` in the place of bytes. One
#    entry of the kind "jobs" has the values of many rows.
# 2. A JSON list with the lengths of those bytes.
# 3. The bytes.
#
# Most records have only the row of one job. Such a body is binary, because that is faster to make:
# a zero byte and the numbers of the row (`_ROW`), then its texts, separated by NUL, then its
# payload and its result if they are stored in the row.


_CHECKSUM = struct.Struct("<I")
_HEAD = struct.Struct("<IQQ")
HEAD_BYTES = _CHECKSUM.size + _HEAD.size
_POSSIBLE_HEAD = re.compile(
    rb"""(?=
        .{4}                        # the checksum
        (?!\0{3}) ..[\0-\x0f]\0     # a length below 1 MiB
        (?!\0{6}) .{6}\0\0          # the record's number
        .{6}\0\0                    # the number of the last record in the database
        (?:\0|\[\[)                 # the beginning of a binary or a JSON body
    )""",
    re.DOTALL | re.VERBOSE,
)
_CHECKSUM_PIECE = 5 * 1024
"""Checksums are computed in pieces of this size. For longer input `crc32` releases the GIL, and if
another thread is busy, it takes 5 ms to get the GIL back."""
_ROW = struct.Struct("<x9qI2i")
_NONE = -1
"""Stands for `None` in the integer fields of `_ROW`: the start time, the length of the payload and
the length of the result."""
_KEPT = -2
"""In place of the length of the payload: the database has the payload, and keeps it."""


class Record(NamedTuple):
    """A record whose checksum is correct."""

    number: int
    last_in_database: int
    body: bytes


class BodyEncoder:
    """Encodes changes as the body of a record. For one thread at a time."""

    __slots__ = ("_blobs", "_rows", "_to_json")

    def __init__(self) -> None:
        self._rows = RowEncoder()
        self._blobs: list[bytes] = []
        self._to_json = _json_encoder(self._blobs.append)

    def changes(self, changes: Iterable[Marks], max_bytes: int) -> bytes | None:
        """Encodes `changes`, which are given oldest first, as the body of one journal record.
        Returns `None` if their payloads and results exceed `max_bytes`, or if a payload would first
        have to be read from disk."""
        entries: list[Entry] = []
        for marks in changes:
            if marks.payloads and PendingCopy in map(type, marks.payloads.values()):
                return None
            rows: Entry = ["jobs"]
            self._rows.add(filter(None, marks.jobs.values()), rows)
            entries.append(rows)
            has_deletions = len(rows) <= len(marks.jobs) * len(COLUMNS)
            if has_deletions or marks.payloads or marks.results or marks.metadata:
                entries += _entries_besides_rows(marks)
        blobs = self._blobs
        blobs.clear()
        text = "".join(self._to_json(entries, 0))
        lengths = list(map(len, blobs))
        body = None
        if sum(lengths) <= max_bytes:
            body = b"".join([f"{text}\n{lengths}\n".encode(), *blobs])
        blobs.clear()
        return body

    def one_row(self, row: JobRow) -> bytes:
        """Encodes the row of one job as the body of a journal record, in the faster binary
        format."""
        (
            job_id,
            queue,
            seq,
            state,
            priority,
            run_at,
            entered,
            created,
            started,
            attempts,
            name,
            options,
            custom_id,
            dedup,
            extras,
            data,
            result,
            size,
        ) = row
        data_length = _KEPT if data is None else len(data)
        if data_length > INLINE_BYTES:
            data = None
            data_length = _NONE
        head = self._rows.head(name, options)
        end = meta_end(custom_id, dedup, extras)
        text = f"{queue}\0{head}\0{end}\0{job_id}".encode("utf-8", "surrogatepass")
        numbers = _ROW.pack(
            seq,
            state,
            priority,
            run_at,
            entered,
            created,
            _NONE if started is None else started,
            attempts,
            size,
            len(text),
            data_length,
            _NONE if result is None else len(result),
        )
        return b"".join((numbers, text, data or b"", result or b""))


def _entries_besides_rows(marks: Marks) -> Iterator[Entry]:
    """Yields an entry for each change in `marks`, except for added or updated job rows. That leaves
    deletions of jobs, and all changes to payloads, results and metadata."""
    for job_id, row in marks.jobs.items():
        if row is None:
            yield ["job", job_id]
    for kind, blobs in (("payload", marks.payloads), ("result", marks.results)):
        for job_id, data in blobs.items():
            yield [kind, job_id] if data is None else [kind, job_id, data]
    for (kind, key), body in marks.metadata.items():
        entry = ["rest", kind, bindable(key)]
        yield entry if body is None else [*entry, to_json(body)]


def _entry_of_row(body: bytes) -> Entry:
    """Decodes the binary body that `BodyEncoder.one_row` has made."""
    *numbers, text_length, data_length, result_length = _ROW.unpack_from(body)
    seq, state, priority, run_at, entered, created, started, attempts, size = numbers
    data_at = _ROW.size + text_length
    result_at = data_at + max(data_length, 0)
    if result_at + max(result_length, 0) != len(body):
        raise ValueError("the lengths do not match the bytes")
    queue, head, end, job_id = text_of(body[_ROW.size : data_at]).split("\0", 3)
    if started == _NONE:
        started = None
    meta = meta_of(head, entered, created, started, attempts, size, end)
    data: bytes | int = body[data_at:result_at]
    if data_length < 0:
        data = KEEP if data_length == _KEPT else ABSENT
    result: bytes | int = body[result_at:]
    if result_length == _NONE:
        result = size if size < -1 else KEEP if 0 <= size <= INLINE_BYTES else ABSENT
    return ["job", job_id, queue, seq, state, priority, run_at, entered, meta, data, result]


def _json_encoder(on_bytes: Callable[[bytes], None]) -> Callable[[object, int], Iterable[str]]:
    """Returns a reusable JSON encoder function, implemented in C if possible. The encoder passes
    each bytes value to `on_bytes` and writes `null` in its place. A plain `JSONEncoder` would
    create a new C encoder at every call."""
    in_c = cpython.c_json_encoder(on_bytes, ensure_ascii=True, allow_nan=True)
    if in_c is None:  # pragma: no cover - a Python without the C encoder
        encoder = json.JSONEncoder(default=on_bytes)
        return lambda value, _: encoder.iterencode(value)
    return in_c


def entries_in(body: bytes) -> Iterator[Entry]:
    """Decodes the body of a record into its changes. Raises `ValueError` and the like for a
    malformed body."""
    if len(body) >= _ROW.size and body[0] == 0:
        yield _entry_of_row(body)
        return
    text, lengths, data = body.split(b"\n", 2)
    blobs = []
    at = 0
    for length in json.loads(lengths):
        blobs.append(data[at : at + length])
        at += length
    if at != len(data):
        raise ValueError("the lengths do not match the bytes")
    blobs.reverse()
    for kind, *values in json.loads(text):
        values = [blobs.pop() if value is None else value for value in values]
        if kind == "jobs":
            for first in range(0, len(values), len(COLUMNS)):
                yield ["job", *values[first : first + len(COLUMNS)]]
        else:
            yield [kind, *values]


def packed(number: int, last_in_database: int, body: bytes, salt: int) -> bytes:
    """Returns a complete journal record: checksum, header and `body`. `salt` is the initial value
    of the CRC."""
    checked = _HEAD.pack(len(body), number, last_in_database) + body
    if len(checked) <= _CHECKSUM_PIECE:
        return _CHECKSUM.pack(crc32(checked, salt)) + checked
    for at in range(0, len(checked), _CHECKSUM_PIECE):
        salt = crc32(checked[at : at + _CHECKSUM_PIECE], salt)
    return _CHECKSUM.pack(salt) + checked


def records_in(data: bytes, salt: int, highest: int) -> Iterator[Record]:
    """Yields every record in `data` whose checksum is correct. After bytes that are no record, it
    searches for the next record with a number up to `highest`."""
    used = len(data.rstrip(b"\0"))
    at = 0
    while at < used:
        record = _record_at(data, at, salt)
        if record is None:
            at = _next_candidate(data, at + 1, used, highest)
        else:
            yield record
            at += HEAD_BYTES + len(record.body)


def _record_at(data: bytes, at: int, salt: int) -> Record | None:
    body_at = at + HEAD_BYTES
    if body_at > len(data):
        return None
    size, number, last_in_database = _HEAD.unpack_from(data, at + _CHECKSUM.size)
    end = body_at + size
    if not size or end > len(data):
        return None
    if _CHECKSUM.unpack_from(data, at)[0] != crc32(data[at + _CHECKSUM.size : end], salt):
        return None
    return Record(number, last_in_database, data[body_at:end])


def _next_candidate(data: bytes, start: int, end: int, highest: int) -> int:
    """Returns the first offset from `start` on at which a record may begin, or else `end`."""
    for match in _POSSIBLE_HEAD.finditer(data, start, end + HEAD_BYTES):
        _, number, last_in_database = _HEAD.unpack_from(data, match.start() + _CHECKSUM.size)
        if last_in_database < number <= highest:
            return match.start()
    return end


# -- journal ---------------------------------------------------------------------------------------
# A record has all changes since the record before it. Records are numbered, and each commit stores
# the number of the last record that it contains. When the database is next opened, the records with
# higher numbers are applied to it; see `recovery.py`. The file is never synced, so it does not
# protect against a power cut.


if sys.platform != "win32":
    import fcntl

_log = get_logger("bunqueue_py.storage")

SUFFIX = ".recent"
POSITION = ("journal", "")
"""The (kind, key) of the row in the table `rest` that links the database to its journal.

The row holds four numbers: the schema version plus `BINARY_ROWS`, how often the database had been
opened, the salt of the checksums, and the number of the last journal record in the database.
"""

CLOSED = ("closed", "")
"""The last record of a closed manager deletes this row of the table `rest`, which never exists. It
tells the next opening that no run was lost in a crash."""

BINARY_ROWS = 1000
"""An offset that is added to the schema version in the row `POSITION`, to show that the journal may
have binary records. An older release that cannot read them then reports an unknown version.
Otherwise it would report the journal as damaged, and advise the user to move the file away."""

HALF = 1 << 20
"""Half the size of the journal file, in bytes. Records fill the two halves alternately, and a half
is overwritten only after all its records are committed to the database."""
_PIECE = 1 << 15
"""The number of zero bytes per write when the journal file is created. Linux may cache the bytes of
one write as a unit, so after a large write, each small change would rewrite the whole unit to
disk."""
MAX_ROWS = 2500
"""The maximum number of changed rows in one journal record. Larger changes are saved only by the
database commit, because journaling them would hold locks for too long."""


def try_to_lock(descriptor: int, *, shared: bool) -> bool:
    """Locks a journal file. Returns `False` only if another lock is known to be in the way."""
    if sys.platform != "win32":
        try:
            fcntl.flock(descriptor, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
        except OSError as error:
            return not isinstance(error, BlockingIOError)
    return True


class _JournalFile:
    """Creates and deletes the journal's file, and notices if another program has deleted it.

    `why_missing`: the reason why the last attempt to create the file failed, if it did.
    """

    def __init__(self, database_path: str) -> None:
        self._database = database_path
        self._status: os.stat_result | None = None
        self.path = database_path + SUFFIX
        self.why_missing: str | None = None

    def create(self) -> mmap.mmap:
        """Creates the file and maps it into memory. Raises `OSError`."""
        opener = partial(open_like, self._database)
        with open(self.path, "x+b", buffering=0, opener=opener) as file:
            self._status = os.lstat(self.path)
            # Fill the file with zeros to reserve its disk space. With a sparse file, a write
            # through the memory map would crash the process with SIGBUS if the disk were full.
            left = 2 * HALF
            while left:
                left -= file.write(bytes(min(left, _PIECE)))
            # The lock tells readers that this journal is in use. It lasts as long as the mapping,
            # which has a copy of the descriptor.
            try_to_lock(file.fileno(), shared=False)
            return mmap.mmap(file.fileno(), 2 * HALF)

    def is_in_place(self) -> bool:
        """Whether the path still names the file that `create` has made."""
        status = self._status
        if os.name == "nt":
            # Skip the comparison: Windows may not report a file's identity, and lets nobody delete
            # or replace a mapped file anyway.
            return status is not None
        try:
            return status is not None and os.path.samestat(os.lstat(self.path), status)
        except OSError:
            return False

    def close(self, *, remove: bool) -> None:
        """Forgets the file. `remove` also deletes it, unless another file has taken its place."""
        if remove and self.is_in_place():
            with suppress(OSError):
                remove_file(self.path)
        self._status = None


class Journal:
    """Writes uncommitted changes to a memory-mapped file, so that they survive a kill.

    A new `Journal` is created each time the database is opened. `lock` is the session's
    `record_lock`, under which no other lock is taken.
    """

    def __init__(self, database_path: str, opening: int, lock: AnyLock) -> None:
        self._file = _JournalFile(database_path)
        self._opening = opening
        # The salt of the checksums must differ between databases. So it does not come from the
        # generator of job ids, which can be seeded.
        self._salt = int(new_secret()[:8], 16)
        self._lock = lock
        self._encoder = BodyEncoder()
        self._map: mmap.mmap | None = None
        #: The offset at which the next record is written.
        self._offset = 0
        #: Sequence numbers of journal records:
        #: - `_last`: the newest record.
        #: - `_last_in_commit`: the newest record that the current database commit includes.
        #: - `_last_in_database`: the newest record that is committed.
        #: - `_last_in_other_half`: the newest record in the half of the file not being written.
        self._last = self._last_in_commit = self._last_in_database = self._last_in_other_half = 0
        #: The newest record of each database commit that is not on disk, by the commit's number.
        self._last_by_commit: dict[int, int] = {}
        #: While the journal is full, the number of the database commit after which it accepts
        #: records again. 0 if the journal is not full.
        self._full_until = 0

    # -- journaling --------------------------------------------------------------------------

    def record(self, changes: StorageChanges) -> bool:
        """Appends `changes` to the journal as one record. Returns `False` if there is no room. The
        caller holds the lock."""
        if self._full_until:
            return False
        mapped = self._map
        row = changes._job_row
        body = None
        if row is not None:
            body = self._encoder.one_row(row)
        elif mapped is not None and sum(map(Marks.size, changes._parts)) <= MAX_ROWS:
            body = self._encoder.changes(changes._parts, HALF)
        # Treat the journal as full until this record is complete. Ctrl-C could leave a gap in
        # the record numbers, which recovery would report as damage. So after an interruption,
        # the journal accepts no record until the next database commit has covered the gap.
        commit = self._full_until = changes.commit
        if body is None or mapped is None:
            return False
        record = packed(self._last + 1, self._last_in_database, body, self._salt)
        at = self._offset
        size = len(record)
        if at % HALF + size >= HALF:
            if size >= HALF or self._last_in_other_half > self._last_in_database:
                return False
            self._last_in_other_half = self._last
            at = self._offset = HALF if at < HALF else 0
        self._last_by_commit[commit] = self._last = self._last + 1
        mapped[at : at + size] = record
        self._offset = at + size
        self._full_until = 0
        return True

    def record_close(self, commit: int) -> bool:
        """See `Session.record_close`."""
        with self._lock:
            if self._full_until:
                return False
            self.record(StorageChanges(commit, [Marks({}, {}, {}, {CLOSED: None})]))
        return self.is_in_place()

    # -- commits -----------------------------------------------------------------------------

    @property
    def awaits_commit(self) -> bool:
        """Whether the journal has uncommitted records, or is full. Otherwise a commit needs neither
        `with_position` nor `committed`."""
        return bool(self._last_by_commit or self._full_until)

    def with_position(self, commit: int, marks: Marks) -> Marks:
        """Returns the changes to commit: `marks`, plus the row `POSITION`, which says up to which
        journal record the database is current.

        The row is left out if it has not changed, so that adding a durable job writes one database
        page less.
        """
        with self._lock:
            for number, last in self._last_by_commit.items():
                if number <= commit:
                    self._last_in_commit = last
                # This `continue` keeps the loop safe from Ctrl-C (see locking.md).
                continue
        if self._last_in_commit == self._last_in_database:
            return marks
        metadata = marks.metadata | {POSITION: self._position()}
        return Marks(marks.jobs, marks.payloads, marks.results, metadata)

    def committed(self, commit: int) -> None:
        """Tells the journal that the database commit number `commit` is on disk, so that the
        records which it includes may be overwritten."""
        with self._lock:
            self._last_in_database = self._last_in_commit
            for number in [*self._last_by_commit]:
                if number <= commit:
                    del self._last_by_commit[number]
                # This `continue` keeps the loop safe from Ctrl-C (see locking.md).
                continue
            if self._full_until <= commit:
                self._full_until = 0

    def _position(self) -> list[int]:
        return [BINARY_ROWS + database.VERSION, self._opening, self._salt, self._last_in_commit]

    # -- the file ----------------------------------------------------------------------------

    def register(self, connection: Connection) -> None:
        """Stores this journal's identity (the row `POSITION`) in the database, in the caller's
        transaction. After a kill, recovery needs this row to recognize the journal and apply it."""
        row = (*POSITION, to_json(self._position()))
        connection.execute("INSERT OR REPLACE INTO rest VALUES (?, ?, ?)", row)

    def create(self, warn: Callable[[str], object] = _log.warning) -> None:
        """Creates the journal file. If that fails, operations that change jobs wait for the
        database commit instead of journaling."""
        self.close(remove=False)
        file = self._file
        try:
            mapped = file.create()
        except OSError as error:
            file.close(remove=True)
            is_new, file.why_missing = file.why_missing is None, error.strerror or str(error)
            if is_new:
                warn(str(self.problem(disk_fails=False)))
            return
        with self._lock:
            if self._last > self._last_in_database:
                # The previous file had uncommitted records, which the new file lacks. Recovery
                # would find that gap, so accept no records until their commit is on disk.
                self._full_until = max(self._full_until, *self._last_by_commit, 1)
            self._offset = self._last_in_other_half = 0
            self._map = mapped
            file.why_missing = None

    def restore_file(self, warn: Callable[[str], object]) -> None:
        """Creates the file again if it was deleted, or could not be created."""
        if self._file.why_missing is not None or self._is_deleted():
            self.create(warn)

    def is_in_place(self) -> bool:
        """Whether there is a journal file, which the next opening would find."""
        return self._map is not None and self._file.is_in_place()

    def _is_deleted(self) -> bool:
        return self._map is not None and not self._file.is_in_place()

    def problem(self, *, disk_fails: bool) -> str | None:
        """Returns a warning if the journal is not working, or else `None`. `disk_fails`: whether
        commits to the database are failing."""
        with self._lock:
            why = self._file.why_missing
            is_full = self._full_until > 0
        name = f"the journal {shown(self._file.path)}"
        if self._is_deleted():
            return f"{name} was deleted: until it is created again, a kill loses recent changes"
        if disk_fails and (is_full or why is not None):
            state = "is full" if why is None else "is missing"
            return f"{name} {state} and writing fails, so calls that make changes are refused"
        if why is not None:
            return f"{name} cannot be created, so each call waits for its commit: {why}"
        return None

    def close(self, *, remove: bool) -> None:
        """Stops journaling. `remove`: deletes the file, unless another file has taken its place."""
        with self._lock:
            mapped, self._map = self._map, None
        # Unmap first, because Windows cannot delete a file that is mapped.
        if mapped is not None:
            mapped.close()
        self._file.close(remove=remove)

    def disown(self) -> None:
        """Stops journaling in a forked child, without deleting the file, which the parent uses."""
        # The thread that held the old lock may not exist in this process.
        self._lock = make_lock("journal", LEAF)
        self.close(remove=False)
