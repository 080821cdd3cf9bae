"""Decides which records behind a damaged one can still be applied.

A record has whole rows, so it rarely needs the records before it. It is applied completely or not
at all. It is left out if one of its unfinished jobs would lack its data or its parent, or could
start although a dependency is unknown or has not finished.
"""

from __future__ import annotations

import json
from collections import ChainMap
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from bunqueue_py.core.model.job_record import BLOCKED, ENDED
from bunqueue_py.core.model.links import (
    EDGES_A_ROW,
    EDGES_KIND,
    MET,
    TOMBSTONE_KIND,
    UNMET,
    edges_name,
    read_chunk,
    status_of,
)
from bunqueue_py.sqlite.connection import Connection
from bunqueue_py.sqlite.rows import ABSENT, COLUMNS, KEEP, bindable, text_of
from bunqueue_py.sqlite.unflushed import Entry

_Key = tuple[Any, ...]
"""The kind of an entry, and the primary key of its row."""

_STATE, _META, _DATA = (1 + COLUMNS.index(name) for name in ("state", "meta", "data"))
_QUERIES = {
    "job": "SELECT state FROM jobs WHERE id = ?",
    "payload": "SELECT 1 FROM payloads WHERE id = ?",
    "rest": "SELECT body FROM rest WHERE kind = ? AND key = ?",
}


class Salvaged(NamedTuple):
    """The `entries` of those `records` that are safe, and the jobs in the other records."""

    entries: list[Entry]
    records: int
    skipped_jobs: list[str]


def salvage(
    connection: Connection, earlier: Iterable[Entry], records: Iterable[Sequence[Entry]]
) -> Salvaged:
    """Chooses from the `records` behind a gap. `earlier` are the changes before the gap, which the
    database lacks too. Changes nothing."""
    applied = _rows_of(earlier)
    entries: list[Entry] = []
    count = 0
    skipped: dict[str, None] = {}
    for record in records:
        changed = _rows_of(record)
        rows = _Rows(connection, ChainMap(changed, applied))
        jobs = [entry for entry in record if entry[0] == "job"]
        if all(rows.is_sound(job) for job in jobs if len(job) > _DATA):
            applied |= changed
            entries += record
            count += 1
        else:
            skipped |= dict.fromkeys(str(job[1]) for job in jobs)
    return Salvaged(entries, count, list(skipped))


def _rows_of(entries: Iterable[Entry]) -> dict[_Key, Any]:
    """Returns what `_QUERIES` would find after these changes, or `None` for a deleted row."""
    rows: dict[_Key, Any] = {}
    for entry in entries:
        match entry:
            case ["rest", kind, key, *body]:
                rows["rest", kind, _hashable(key)] = body[0] if body else None
            case [kind, job_id]:
                rows[kind, _hashable(job_id)] = None
            case [kind, job_id, *_]:
                rows[kind, _hashable(job_id)] = entry[_STATE] if kind == "job" else 1
    return rows


def _hashable(key: Any) -> Any:
    return bytes(key) if isinstance(key, bytearray) else key


class _Rows:
    """The database as it would be with some changes."""

    def __init__(self, connection: Connection, changes: ChainMap[_Key, Any]) -> None:
        self._connection = connection
        self._changes = changes

    def is_sound(self, job: Entry) -> bool:
        """Whether everything that the job needs is there."""
        job_id, state, meta = text_of(job[1]), job[_STATE], text_of(job[_META])
        if job[_DATA] == ABSENT and self._find("payload", job_id) is None:
            return False
        if job[_DATA] == KEEP:
            before = _Rows(self._connection, self._changes.parents)
            if before._find("job", job_id) is None:
                return False
        if state in ENDED or '"links":' not in meta:
            return True
        links = next((part.get("links") for part in json.loads(meta)[8:]), None)
        if links is None:
            return True
        parent_id, _, edges = links
        if parent_id is not None and self._find("job", parent_id) is None:
            return False
        if isinstance(edges, int):
            count, edges = edges, list(self._edges_in_rows(job_id, edges))
            if len(edges) < count:
                return False
        return all(self._is_met(other, code, waits=state == BLOCKED) for other, code in edges)

    def _edges_in_rows(self, job_id: str, count: int) -> Iterator[tuple[str, int]]:
        for number in range(-(-count // EDGES_A_ROW)):
            body = self._find("rest", EDGES_KIND, edges_name(job_id, number))
            if body is not None:
                yield from read_chunk(json.loads(text_of(body)))

    def _is_met(self, other: str, code: int, *, waits: bool) -> bool:
        """Whether the dependency `other` is in a state that agrees with the edge. `waits`: the job
        that has this edge still waits for its dependencies."""
        status = status_of(code)
        if status not in (UNMET, MET):
            return True
        state = self._find("job", other)
        if state is None:
            return status == MET or self._find("rest", TOMBSTONE_KIND, other) is not None
        return state in ENDED or (waits and status == UNMET)

    def _find(self, kind: str, *key: str) -> Any:
        values = [_hashable(bindable(part)) for part in key]
        row_key = (kind, *values)
        if row_key in self._changes:
            return self._changes[row_key]
        row = self._connection.execute(_QUERIES[kind], values).fetchone()
        return None if row is None else row[0]
