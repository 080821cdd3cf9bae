"""Reads the tails of long queues: the ready jobs that are only in the file.

The row of such a job is an ordinary row with a mark in its column `result` (see `tail_mark`). The
index `tail` has these rows only, so other jobs do not pay for it.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from operator import itemgetter
from typing import Any

from bunqueue_py.core.model import job_record
from bunqueue_py.core.model.codec import LIMIT
from bunqueue_py.core.model.failure import Failure, bounded
from bunqueue_py.core.model.job_record import PENDING, ExtrasRow, OnDisk
from bunqueue_py.core.model.rows import EXTRAS, RESULT_SIZE, JobRow, size_in_mark
from bunqueue_py.core.model.search import JobFilter
from bunqueue_py.core.storage import StoredTail
from bunqueue_py.errors import StorageError
from bunqueue_py.sqlite.connection import SQLITE_ERRORS, Connection, explained
from bunqueue_py.sqlite.rows import (
    ALL_ROWIDS,
    IN_TAIL,
    JOB_QUERY,
    RowDecoder,
    UndecodableRowError,
    bindable,
    text_or_bytes,
    to_json,
)
from bunqueue_py.types import FailureReason

# -- while the file is in use ----------------------------------------------------------------------

_RANGE = f"FROM jobs WHERE queue = ? AND seq > ? AND seq < ? AND {IN_TAIL}"
_NUMBERS = f"SELECT seq {_RANGE} AND seq NOT IN (SELECT value FROM json_each(?))"
COUNT_OLDEST = f"SELECT COUNT(*), MAX(seq) FROM ({_NUMBERS} ORDER BY seq LIMIT ?)"
COUNT_NEWEST = f"SELECT COUNT(*), MIN(seq) FROM ({_NUMBERS} ORDER BY seq DESC LIMIT ?)"

# A page is a single result row, because `sqlite3` releases the GIL for each row, and a busy thread
# then keeps it for 5 ms. The casts keep a damaged value from failing the whole page.
_ENTERED = f"MAX(0, MIN(CAST(entered AS INTEGER), {LIMIT - 1}))"
_META = "CAST(meta AS TEXT)"
_PAGE = f"""SELECT json_group_array(json_array(
        CAST(id AS TEXT), queue, {_META}, seq, {_ENTERED}, CAST(result AS INTEGER),
        CASE WHEN typeof(data) != 'blob'
            THEN COALESCE((SELECT length(p.data) FROM payloads p WHERE p.id = jobs.id), 0)
            WHEN length(data) > ? THEN length(data) ELSE hex(data) END
    )) FROM jobs WHERE rowid IN"""
OLDEST_FIRST = f"{_PAGE} (SELECT rowid {_RANGE} ORDER BY seq LIMIT ?)"
NEWEST_FIRST = f"{_PAGE} (SELECT rowid {_RANGE} ORDER BY seq DESC LIMIT ?)"
# `IS TRUE` keeps SQLite from searching the whole index `tail` for the ids.
BY_IDS = f"""{_PAGE} (SELECT rowid FROM jobs
    WHERE id IN (SELECT value FROM json_each(?)) AND ({IN_TAIL}) IS TRUE)"""
IDS = f"SELECT json_group_array(seq), json_group_array(CAST(id AS TEXT)) {_RANGE}"
NAME = f"CASE WHEN json_valid({_META}) THEN json_extract({_META}, '$[0]') END"
NAMES = f"""SELECT json_group_array(seq), json_group_array({NAME}), json_group_array({_ENTERED})
    {_RANGE}"""

_UNDECODABLE = "undecodable"
"""The name of a job whose row is damaged."""
_FROM_TAGS = f"""substr({_META}, NULLIF(instr({_META}, '"tags":['), 0) + 7)"""


def search_query(wanted: JobFilter, newest_first: bool) -> tuple[str, list[object]]:
    """Returns a query of a page that leaves out jobs without the filter's name, tag or end of the
    id, and the parameters that come between those of the range and the limit. It looks for the
    labels as they are encoded, which is several times faster than parsing the JSON."""
    terms: dict[str, object] = {}
    if wanted.name not in (None, _UNDECODABLE):
        terms[f"instr({_META}, ?) = 2"] = to_json(wanted.name)
    if wanted.tag is not None:
        terms[f"instr({_FROM_TAGS}, ?)"] = to_json(wanted.tag)
    if wanted.id_suffix is not None:
        terms["instr(id, ?)"] = bindable(wanted.id_suffix)
    rows = " AND ".join([_RANGE, *terms])
    order = "DESC" if newest_first else "ASC"
    return f"{_PAGE} (SELECT rowid {rows} ORDER BY seq {order} LIMIT ?)", [*terms.values()]


def decode_ids(seqs: str, ids: str | bytes) -> Iterable[tuple[int, str]]:
    """Decodes the result of `IDS`."""
    return zip(json.loads(seqs), _parse_column(ids), strict=True)


def decode_names(seqs: str, names: str | bytes, times: str) -> Iterable[tuple[int, str, int]]:
    """Decodes the result of `NAMES`."""
    checked = [name if isinstance(name, str) else _UNDECODABLE for name in _parse_column(names)]
    return zip(json.loads(seqs), checked, json.loads(times), strict=True)


def _parse_column(text: str | bytes) -> Any:
    return json.loads(text if isinstance(text, str) else text.decode(errors="replace"))


def page_values(*values: object) -> tuple[object, ...]:
    """Returns the parameters for a query of a page, given those of its condition."""
    return job_record.TINY_BYTES, *values


def decode_page(text: str | bytes, decoder: RowDecoder) -> list[JobRow]:
    """Decodes the result of a query of a page, in the order of the admission numbers.

    Each row has its mark as RESULT_SIZE, and an `OnDisk` in place of all but a tiny payload. A job
    that cannot be decoded gets the default options and a `failure`, which says why.
    """
    raws = [
        (
            job_id,
            queue,
            seq,
            PENDING,
            0,
            entered,
            entered,
            meta,
            bytes.fromhex(data) if isinstance(data, str) else OnDisk(data),
            mark,
        )
        for job_id, queue, meta, seq, entered, mark, data in _parse_page(text)
    ]
    raws.sort(key=itemgetter(2))
    return [
        (*row[:RESULT_SIZE], raw[-1]) if isinstance(row, tuple) else _substitute(row, decoder)
        for raw, row in zip(raws, decoder.rows(raws, with_payload=True), strict=True)
    ]


def _parse_page(text: str | bytes) -> Any:
    """Parses a page. It comes as bytes if any row has text that is not UTF-8, and `meta` then keeps
    its stored bytes for the decoder."""
    if isinstance(text, str):
        return json.loads(text)
    jobs = json.loads(text.decode(errors="surrogateescape"))
    for job in jobs:
        job_id, queue, meta = (each.encode(errors="surrogateescape") for each in job[:3])
        job[:3] = job_id.decode(errors="replace"), queue.decode(errors="replace"), meta
    return jobs


def _substitute(error: UndecodableRowError, decoder: RowDecoder) -> JobRow:
    job_id, queue, seq, _, _, _, entered, _, data, mark = error.raw
    extras = ExtrasRow(failure=Failure(FailureReason.UNDECODABLE, bounded(str(error))))
    return (
        *(job_id, queue, seq, PENDING, 0, entered, entered, entered, None, 0),
        *(_UNDECODABLE, decoder.default, None, None, extras, data, None, mark),
    )


# -- while the file is opened ----------------------------------------------------------------------

_CHUNK = 4096
_OF_QUEUE = f"FROM jobs WHERE queue = CAST(:queue AS TEXT) AND {IN_TAIL}"
_NEXT_QUEUE = f"""SELECT CAST(queue AS BLOB) FROM jobs
    WHERE queue > CAST(:queue AS TEXT) AND {IN_TAIL} ORDER BY queue LIMIT 1"""
_NEXT_SEQ = f"SELECT seq {_OF_QUEUE} AND seq > :after ORDER BY seq LIMIT 1"
_LAST_SEQ = f"SELECT seq {_OF_QUEUE} ORDER BY seq DESC LIMIT 1"
_SUMS = f"""SELECT COUNT(*), TOTAL(result), MIN(rowid), MAX(rowid) {_OF_QUEUE}
    AND seq >= :first AND seq < :first + {_CHUNK}"""
_ALL_JOBS = f"{JOB_QUERY} {_OF_QUEUE} ORDER BY seq"
_ONE_JOB = f"{JOB_QUERY} FROM jobs WHERE id = ? AND ({IN_TAIL}) IS TRUE"


class OpeningTails:
    """The tails of a file that is being opened. Counts their jobs from the index alone."""

    def __init__(self, connection: Connection, decoder: RowDecoder, path: str) -> None:
        self._connection = connection
        self._decoder = decoder
        self._path = path
        #: The ranges of rowids in which every row belongs to a tail.
        self._skipped: list[tuple[int, int]] = []
        self.by_queue: dict[str, StoredTail] = {}
        name = b""
        while found := connection.execute(_NEXT_QUEUE, {"queue": name}).fetchall():
            name = found[0][0]
            self.by_queue[name.decode(errors="replace")] = self._count(name)

    def _count(self, queue: bytes) -> StoredTail:
        def first_row(query: str, **values: int) -> Any:
            rows = self._connection.execute(query, {"queue": queue, **values}).fetchall()
            return rows[0] if rows else None

        found = first_row(_NEXT_SEQ, after=0)
        tail = StoredTail(first_seq=found[0], last_seq=first_row(_LAST_SEQ)[0])
        tail.group = self._group_of(queue)
        while found is not None:
            count, marks, low, high = first_row(_SUMS, first=found[0])
            tail.count += count
            tail.size += size_in_mark(int(marks), count)
            if high - low + 1 == count:
                self._skipped.append((low, high))
            found = first_row(_NEXT_SEQ, after=found[0] + _CHUNK - 1)
        return tail

    def _group_of(self, queue: bytes) -> str | None:
        """Returns the group of the tail's first job that can be decoded."""
        with self._reading(_ALL_JOBS, {"queue": queue}) as raws:
            for raw in raws:
                with suppress(UndecodableRowError):
                    extras = self._decoder.row(raw)[EXTRAS]
                    return None if extras is None else extras.group
        return None

    def other_rowids(self) -> Sequence[tuple[int, int]]:
        """Returns the ranges of rowids that may have rows outside the tails, in order."""
        start, end = ALL_ROWIDS
        ranges = []
        for low, high in sorted(self._skipped):
            if start < low:
                ranges.append((start, low - 1))
            start = high + 1
        return [*ranges, (start, end)]

    def take(self, job_ids: Iterable[str]) -> Iterator[JobRow | StorageError]:
        """See `StoredTails.take`."""
        for job_id in job_ids:
            with self._reading(_ONE_JOB, (bindable(job_id),)) as cursor:
                raws = list(cursor)
            for _, queue, seq, *_, mark in raws:
                if tail := self.by_queue.get(queue):
                    tail.count -= 1
                    tail.size -= size_in_mark(int(mark))
                    tail.taken.add(seq)
            yield from self._decoder.rows(raws, with_payload=True)

    @contextmanager
    def _reading(self, query: str, values: Any) -> Iterator[Iterable[tuple[Any, ...]]]:
        self._connection.text_factory = text_or_bytes
        try:
            with closing(self._connection.execute(query, values)) as cursor:
                yield cursor
        except SQLITE_ERRORS as error:
            raise explained(error, self._path) from error
        finally:
            self._connection.text_factory = str
