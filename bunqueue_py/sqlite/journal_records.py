"""The format of the journal's records.

A record begins with a checksum, the length of its body, its number, and the number of the last
record that the database had at that time. The body has three parts, separated by line breaks:

1. A JSON list of the entries that `unflushed` also uses, with `null` in the place of bytes. One
   entry of the kind "jobs" has the values of many rows.
2. A JSON list with the lengths of those bytes.
3. The bytes.

Most records have only the row of one job. Such a body is binary, because that is faster to make:
a zero byte and the numbers of the row (`_ROW`), then its texts, separated by NUL, then its
payload and its result if they are stored in the row.
"""

from __future__ import annotations

import json
import re
import struct
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple
from zlib import crc32

from bunqueue_py.core.model.job_record import PendingCopy
from bunqueue_py.core.model.rows import INLINE_BYTES, JobRow, Marks
from bunqueue_py.core.util import cpython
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
