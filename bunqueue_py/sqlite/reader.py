"""Reads jobs from the file while it is in use: for another process, which does not own the file,
and for the owner, who needs jobs that are no longer in memory.

Another process opens the file for each call, reads in one transaction, and closes it. An open
reader would make the owner's log grow, and would not notice that the file was replaced.

If there is a log, because the owner is running or has crashed, SQLite needs the right to read the
file, its -wal and its -shm. SQLite writes to the -shm only if it has permission. A file that was
closed properly has no log, and then nothing is created or written.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from itertools import chain
from typing import Any, TypeVar

from bunqueue_py._arguments import shown
from bunqueue_py.core.model.codec import LIMIT
from bunqueue_py.core.model.job_record import ACTIVE, BLOCKED, CANCELLED, COMPLETED, FAILED, PENDING
from bunqueue_py.core.model.options import Options
from bunqueue_py.core.model.rows import JobRow
from bunqueue_py.core.model.search import JobFilter
from bunqueue_py.core.model.selection import Order, Scope, Window
from bunqueue_py.core.model.states import FINISHED
from bunqueue_py.core.storage import (
    DATA_KIND,
    JOB_KIND,
    RESERVED,
    RESULT_KIND,
    DecodedJobs,
    StorageRow,
    StorageScan,
    encoded_metadata,
    unescaped,
)
from bunqueue_py.core.util.locks import CONNECTION, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import StorageError
from bunqueue_py.sqlite import database, tail
from bunqueue_py.sqlite.connection import (
    SQLITE_ERRORS,
    Connection,
    connect_readonly,
    explained,
    read_header,
    read_transaction,
)
from bunqueue_py.sqlite.fork_safety import inherit
from bunqueue_py.sqlite.journal_overlay import overlay
from bunqueue_py.sqlite.recovery import Leftover, leftover_in, read_abandoned, stored_position
from bunqueue_py.sqlite.rows import (
    IN_TAIL,
    JOB_QUERY,
    RowDecoder,
    bindable,
    text_of,
    text_or_bytes,
    to_json,
)
from bunqueue_py.types import JobCounts, JobState

T = TypeVar("T")

_log = get_logger("bunqueue_py.storage")

StoredRow = tuple[Any, ...]
"""A job's undecoded row, in the order of `rows.COLUMNS`. If a query reads the payload and result,
it includes those that are stored in the tables `payloads` and `results`."""

# -- for another process ---------------------------------------------------------------------------

_COLUMNS = "id, queue, seq, state, priority, run_at, entered, meta"
_IS_DUE = "run_at <= MAX(:now, entered)"
"""A job that was stored as ready is ready, even if the date is earlier now."""
_SELECT_WITH_VALUES = f"""SELECT {_COLUMNS},
    CASE WHEN data = 0 OR data IS NULL
        THEN (SELECT p.data FROM payloads p WHERE p.id = jobs.id) ELSE data END,
    CASE WHEN result = 0 OR result IS NULL
        THEN (SELECT r.data FROM results r WHERE r.id = jobs.id) ELSE result END
    FROM jobs"""
_SELECT = f"SELECT {_COLUMNS}, NULL, NULL FROM jobs"
"""Selects jobs without their payloads and results."""

# The states are literals, not parameters, so that SQLite can use the indexes of finished jobs.
_CONDITIONS = {
    JobState.WAITING: f"state = {PENDING} AND priority <= 0 AND {_IS_DUE}",
    JobState.PRIORITIZED: f"state = {PENDING} AND priority > 0 AND {_IS_DUE}",
    JobState.DELAYED: f"state = {PENDING} AND NOT {_IS_DUE}",
    JobState.WAITING_CHILDREN: f"state = {BLOCKED}",
    JobState.ACTIVE: f"state = {ACTIVE}",
    JobState.COMPLETED: f"state = {COMPLETED}",
    JobState.FAILED: f"state = {FAILED}",
    JobState.CANCELLED: f"state = {CANCELLED}",
}

# SQL for the time at which a job entered its current state. A delayed job becomes `waiting` at
# `run_at` without any write to its row, so the column `entered` alone would be out of date.
_ENTERED = f"CASE WHEN state = {PENDING} AND {_IS_DUE} THEN MAX(entered, run_at) ELSE entered END"


class Reader:
    """Reads a file that another process may own, with the changes that a dead owner has left in the
    journal. Any number of threads may use it."""

    __slots__ = ("_decoded", "path")

    def __init__(self, path: str) -> None:
        """Raises `StorageError` if there is no bunqueue_py database at the real path `path`."""
        self.path = path
        #: The journal and the stored position that were last decoded, and the result.
        self._decoded: tuple[object, Leftover] = None, Leftover()
        read_transaction(path, lambda connection: check_database(connection, path))

    def read(self, action: Callable[[Connection], T]) -> T:
        """Returns what `action(connection)` returns, called in one read transaction. May call it
        several times. Text that is not valid UTF-8 is read as bytes."""
        journal = read_abandoned(self.path)

        def checked(connection: Connection) -> T:
            check_database(connection, self.path)
            connection.text_factory = text_or_bytes
            if journal:
                overlay(connection, self._leftover_in(journal, connection).entries, self.path)
            return action(connection)

        return read_transaction(self.path, checked)

    def _leftover_in(self, journal: bytes, connection: Connection) -> Leftover:
        """Decodes each journal only once, because that takes far longer than most reads."""
        source = journal, stored_position(connection)
        last_source, leftover = self._decoded
        if source != last_source:
            leftover = leftover_in(journal, connection, self.path)
            self._decoded = source, leftover
            if leftover.loss is not None:
                _log.error("%s", leftover.loss)
        return leftover


def check_database(connection: Connection, path: str) -> int:
    """Returns the version of the database. Raises `StorageError` if its rows cannot be read."""
    header = read_header(connection)
    if header.blank:
        raise StorageError(f"{shown(path)} is empty: no manager has opened it yet")
    database.check_header(header, path)
    if header.version not in database.READABLE:
        raise StorageError(
            f"{shown(path)} has schema version {header.version}, and this release reads version "
            f"{database.VERSION}: open it with a QueueManager once, which migrates it"
        )
    return header.version


def count_jobs(
    connection: Connection, now_ms: int, queue: str | None = None
) -> dict[str, JobCounts]:
    """Returns the counts of `queue`, or of each queue that has jobs. Reads the whole table.

    Jobs of a paused queue count as waiting: the queue's settings are not in this table.
    """
    columns = ", ".join(f"SUM({condition})" for condition in _CONDITIONS.values())
    names = [state.name.lower() for state in _CONDITIONS]
    rows = connection.execute(
        f"SELECT queue, {columns} FROM jobs WHERE {_in_queue(queue)} GROUP BY queue",
        {"now": now_ms, "queue": queue},
    )
    # `or 0` is needed because SUM returns NULL if damage has left NULLs in all rows of a queue.
    return {
        queue: JobCounts(**{name: n or 0 for name, n in zip(names, sums, strict=True)})
        for queue, *sums in rows
    }


_MAY_HAVE_SEQUENCE = """instr(meta, '"sequence":')"""

_BEHIND_HEADS = f"""SELECT id FROM (
    SELECT id, row_number() OVER (
        PARTITION BY queue, json_extract(extras, '$.sequence')
        ORDER BY json_extract(extras, '$.turn')
    ) AS place FROM (
        SELECT id, queue, json_extract(CAST(meta AS TEXT), '$[8]') AS extras FROM jobs
        WHERE {_MAY_HAVE_SEQUENCE} AND json_valid(CAST(meta AS TEXT)) AND (
            state <= {ACTIVE} OR state = {FAILED}
            AND NOT instr(json_extract(CAST(meta AS TEXT), '$[1]'), '"sequence_on_fail"')))
    WHERE json_extract(extras, '$.sequence') IS NOT NULL) WHERE place > 1"""
"""The ids of the members of sequences that are no heads."""


def oldest_ready(connection: Connection, now_ms: int) -> dict[str, int]:
    """Returns for each queue when its oldest ready job became ready. Reads the whole table."""
    rows = connection.execute(
        f"SELECT queue, MIN({_ENTERED}) FROM jobs WHERE state = {PENDING} AND {_IS_DUE} "
        f"AND typeof(entered) = 'integer' AND {_in_queue(None)} "
        f"AND (NOT {_MAY_HAVE_SEQUENCE} OR id NOT IN ({_BEHIND_HEADS})) GROUP BY queue",
        {"now": now_ms},
    )
    return dict(rows.fetchall())


def count_priorities(connection: Connection, queue: str) -> dict[int, int]:
    """Returns the number of the queue's pending jobs by priority, highest first."""
    rows = connection.execute(
        f"SELECT priority, COUNT(*) FROM jobs WHERE queue = ? AND state = {PENDING} "
        "GROUP BY priority ORDER BY priority DESC",
        (queue,),
    )
    return dict(rows.fetchall())


def find_job(connection: Connection, job_id: str, *, with_data: bool = True) -> StoredRow | None:
    row: StoredRow | None = connection.execute(
        f"{_SELECT_WITH_VALUES if with_data else _SELECT} WHERE id = ?", (bindable(job_id),)
    ).fetchone()
    return row


def jobs_with_text(connection: Connection, queue: str, text: str) -> Iterator[StoredRow]:
    """Finds jobs of the queue whose `meta` contains `text` as a JSON string, newest first, without
    payloads. Reads the table as far as the caller iterates."""
    return connection.execute(
        f"{_SELECT} WHERE queue = ? AND instr(meta, ?) ORDER BY id DESC", (queue, to_json(text))
    )


def linked_jobs(connection: Connection, look_at: int) -> tuple[list[StoredRow], int]:
    """Looks at the newest `look_at` jobs, and returns those that may be part of a flow, newest
    first and without payloads. Also returns the number of all jobs in the file."""
    rows = connection.execute(
        f"SELECT * FROM ({_SELECT} ORDER BY id DESC LIMIT ?) WHERE instr(meta, ?) ORDER BY id DESC",
        (look_at, '"links":'),
    ).fetchall()
    query = f"SELECT COUNT(*) FROM jobs WHERE substr(id, 1, 1) IS NOT '{RESERVED}'"
    return rows, connection.execute(query).fetchone()[0]


def uncompleted_linked_jobs(connection: Connection) -> Iterator[StoredRow]:
    """Finds the jobs that have not completed and may be part of a flow, without payloads."""
    query = f"{_SELECT} WHERE state != {COMPLETED} AND instr(meta, ?)"
    return connection.execute(query, ('"links":',))


def start_of_payload(connection: Connection, job_id: str, size: int) -> bytes:
    """Returns the first `size` bytes of a job's payload."""
    (data,) = connection.execute(
        "SELECT substr(COALESCE((SELECT data FROM payloads WHERE id = :id), "
        "(SELECT data FROM jobs WHERE id = :id)), 1, :size)",
        {"id": job_id, "size": size},
    ).fetchone()
    return data if isinstance(data, bytes) else b""


# The SQL form of `is_retrying`: the job has used an attempt (`$[4]`), and is not waiting in a step
# (`steps[1]`). `instr` comes first, because searching the JSON is faster than parsing it.
_RETRYING = """CASE WHEN instr(meta, '"attempts":[') AND json_valid(CAST(meta AS TEXT))
    THEN json_extract(CAST(meta AS TEXT), '$[4]') > 0
        AND json_extract(CAST(meta AS TEXT), '$[8].steps[1]') IS NULL END"""


def select_jobs(
    connection: Connection,
    scope: Scope,
    wanted: JobFilter,
    window: Window,
    now_ms: int,
    *,
    with_data: bool = False,
) -> Iterator[StoredRow]:
    """Returns a page of the jobs in the scope's queue and states, in the window's order and after
    its cursor. Leaves out most jobs that lack the filter's labels; the caller compares the others.

    O(offset + limit) for only completed or only failed jobs of one queue; else reads the whole
    table.
    """
    is_finished = len(scope.states) == 1 and scope.states[0] in FINISHED
    entered = "entered" if is_finished else _ENTERED
    time = "run_at" if window.order is Order.SOONEST else entered
    direction, sign = ("DESC", "<") if window.order is Order.NEWEST else ("ASC", ">")
    conditions = [_in_queue(scope.queue), _any_of(scope.states)]
    values: dict[str, Any] = {
        "queue": scope.queue,
        "now": now_ms,
        "limit": window.limit,
        "offset": window.offset,
    }
    labels = {"name": wanted.name, "tag": wanted.tag, "grp": wanted.group, "line": wanted.sequence}
    for term, label in labels.items():
        if label is not None:
            conditions.append(f"instr(meta, :{term})")
            values[term] = to_json(label)
    if wanted.id_suffix is not None:
        conditions.append("substr(id, -length(:suffix)) = :suffix")
        values["suffix"] = wanted.id_suffix
    if wanted.holding:
        conditions.append(_MAY_HAVE_SEQUENCE)
    if wanted.retrying:
        conditions.append(_RETRYING)
    if scope.until_ms is not None:
        conditions.append(f"{entered} <= :until")
        values["until"] = scope.until_ms
    if window.cursor is not None:
        # If the cursor's job has gone or moved, all jobs of its millisecond come after it.
        last = f"SELECT seq, id FROM jobs WHERE id = :last AND {time} = :at"
        conditions.append(f"{time} {sign}= :at")
        conditions.append(f"{time} != :at OR ((seq, id) {sign} ({last})) IS NOT FALSE")
        values["at"], values["last"] = window.cursor
    # Only jobs of different queues can have the same `seq`.
    keys = (time, "seq", "id") if scope.queue is None else (time, "seq")
    return connection.execute(
        f"{_SELECT_WITH_VALUES if with_data else _SELECT} WHERE ({') AND ('.join(conditions)}) "
        f"ORDER BY {', '.join(f'{key} {direction}' for key in keys)} LIMIT :limit OFFSET :offset",
        values,
    )


def count_in_states(
    connection: Connection, queue: str | None, states: Sequence[JobState], now_ms: int
) -> int:
    query = f"SELECT COUNT(*) FROM jobs WHERE {_in_queue(queue)} AND ({_any_of(states)})"
    return int(connection.execute(query, {"queue": queue, "now": now_ms}).fetchone()[0])


_IS_UNCHANGED = f"""{IN_TAIL} AND run_at = entered AND typeof(entered) = 'integer'
    AND entered BETWEEN 0 AND {LIMIT - 1}"""


def jobs_by_queue(
    connection: Connection, queue: str | None, state: JobState, now_ms: int
) -> Iterator[tuple[Any, ...]]:
    """Returns the jobs in that state, sorted by queue and without payloads. Within a queue,
    finished jobs come newest first, and the others oldest first.

    Each `StoredRow` has one more column. For a job in a tail that is its name, which together with
    `entered` is all that a count needs, since the job has never run or been delayed."""
    order = "queue DESC, entered DESC, seq DESC" if state in FINISHED else f"queue, {_ENTERED}"
    return connection.execute(
        f"SELECT {_COLUMNS}, NULL, NULL, CASE WHEN {_IS_UNCHANGED} THEN {tail.NAME} END FROM jobs "
        f"WHERE {_in_queue(queue)} AND {_CONDITIONS[state]} ORDER BY {order}",
        {"queue": queue, "now": now_ms},
    )


def jobs_after(
    connection: Connection,
    queue: str,
    states: Sequence[JobState],
    now_ms: int,
    *,
    after: str,
    limit: int,
    scans: bool,
) -> list[StoredRow]:
    """Returns up to `limit` jobs in those states whose id is greater than `after`, in the order in
    which they were added. With `scans`, SQLite reads the table by id, and never uses the indexes
    of finished jobs."""
    column = "+queue" if scans else "queue"  # The plus keeps SQLite from using those indexes.
    return connection.execute(
        f"{_SELECT_WITH_VALUES} WHERE id > :after AND {column} = :queue "
        f"AND ({_any_of(states)}) ORDER BY id LIMIT :limit",
        {"queue": queue, "now": now_ms, "limit": limit, "after": after},
    ).fetchall()


def is_scan_quicker(
    connection: Connection, queue: str, states: Sequence[JobState], page_size: int
) -> bool:
    """Whether all pages of `jobs_after` together read fewer rows with `scans`. The indexes of
    finished jobs skip all other jobs, but SQLite sorts every match again for each page."""
    if not set(states) <= set(FINISHED):
        return True
    matches = count_in_states(connection, queue, states, 0)
    sorted_rows = matches * matches // page_size
    return not connection.execute("SELECT 1 FROM jobs LIMIT 1 OFFSET ?", (sorted_rows,)).fetchall()


def iterate_rows(connection: Connection, batch: int) -> Iterator[StoredRow]:
    """Reads the row of every job, in the order of the ids, `batch` rows at a time."""
    cursor = connection.execute(f"{_SELECT_WITH_VALUES} ORDER BY id")
    while rows := cursor.fetchmany(batch):
        yield from rows


def list_metadata(connection: Connection, kind: str) -> list[tuple[Any, Any]]:
    """Returns (key, body) of all rows of that kind in the table `rest`, sorted by key."""
    return connection.execute(
        "SELECT key, body FROM rest WHERE kind = ? ORDER BY key", (kind,)
    ).fetchall()


def list_metadata_of(connection: Connection, kind: str, owner: str) -> list[tuple[Any, Any]]:
    """Returns (key, body) of the rows of that kind in the table `rest` whose keys begin with
    `owner` (a job id or queue) and a NUL, sorted by key."""
    return connection.execute(_METADATA_OF, (kind, *_key_range(owner))).fetchall()


_METADATA = "SELECT key, body FROM rest WHERE kind = ? AND key = ?"
_METADATA_OF = "SELECT key, body FROM rest WHERE kind = ? AND key > ? AND key < ? ORDER BY key"


def _key_range(owner: str) -> tuple[Any, Any]:
    return bindable(f"{owner}\0"), bindable(f"{owner}\1")


def find_metadata(connection: Connection, kind: str, key: str) -> list[tuple[Any, Any]]:
    """Returns a list with (key, body) of that row of the table `rest`, or an empty list."""
    return connection.execute(_METADATA, (kind, bindable(key))).fetchall()


def _in_queue(queue: str | None) -> str:
    """`None` stands for all queues of the application, and so not for those of webhooks."""
    return f"substr(queue, 1, 1) IS NOT '{RESERVED}'" if queue is None else "queue = :queue"


def _any_of(states: Sequence[JobState]) -> str:
    return " OR ".join(f"({_CONDITIONS[state]})" for state in states) or "FALSE"


# -- for the owner ---------------------------------------------------------------------------------

_JOB = f"{JOB_QUERY} FROM jobs WHERE id = ?"
_RESULT = """SELECT (SELECT CASE WHEN typeof(result) = 'blob'
        THEN result ELSE (SELECT r.data FROM results r WHERE r.id = jobs.id) END
    FROM jobs WHERE id = ?)"""
# SQLite uses the partial index of a state only if the query has that state as a literal.
_IN_STATE = """SELECT entered, seq, id FROM jobs
    WHERE queue = ? AND state = {state} AND entered <= ? AND (entered, seq) > (?, ?)
    ORDER BY entered, seq LIMIT ?"""


class OwnerReader:
    """Reads committed rows for the file's owner, and is the `Pager` of its session.

    The reader has its own read-only connection and its own lock, and must be called without a
    shard's lock. It leaves no transaction open, so checkpoints need not wait for it.
    """

    __slots__ = ("_closed", "_connection", "_decoder", "path", "query_lock")

    def __init__(self, path: str, default: Options) -> None:
        self.path = path
        self.query_lock = make_lock("storage reads", CONNECTION)
        self._decoder = RowDecoder(default)
        self._connection: Connection | None = None
        self._closed = False

    def connect(self) -> None:
        """Opens the connection now instead of at the first read. Later, the file may have been
        replaced, or the process may have no file descriptor left. Errors are ignored, since the
        first read tries again. The caller holds `query_lock`."""
        with suppress(StorageError):
            self._query("SELECT COUNT(*) FROM meta")

    def read(self, kind: str, keys: Sequence[str]) -> Iterable[StorageRow]:
        """See `Storage.read`."""
        if kind == DATA_KIND:
            # One query reads all keys, so a commit cannot move a payload from one to another.
            return _value_rows(kind, keys, self.read_payloads(keys, None))
        with self.query_lock:
            if kind == RESULT_KIND:
                results = [self._query(_RESULT, bindable(key))[0][0] for key in keys]
                return _value_rows(kind, keys, results)
            if kind == JOB_KIND:
                raws = [raw for key in keys for raw in self._query(_JOB, bindable(key))]
                return DecodedJobs([self._decoder.row(raw, with_payload=True) for raw in raws])
            found = [self._query(_METADATA, kind, bindable(unescaped(key))) for key in keys]
        return _metadata_rows(kind, chain.from_iterable(found))

    def scan(self, scan: StorageScan) -> list[StorageRow]:
        """See `Storage.scan`."""
        kind, queue, state, after_entered, after_seq, until, limit = scan
        with self.query_lock:
            if kind != JOB_KIND:
                return _metadata_rows(kind, self._query(_METADATA_OF, kind, *_key_range(queue)))
            values = bindable(queue), until, after_entered, after_seq, limit
            found = self._query(_IN_STATE.format(state=int(state)), *values)
        return [StorageRow(kind, key, queue, state, seq, entered) for entered, seq, key in found]

    def read_payloads(self, job_ids: Sequence[str], size: int | None) -> Sequence[bytes | None]:
        """See `Pager.read_payloads`. The query selects one column per job instead of one row,
        because `sqlite3` releases the GIL for each row."""
        if not job_ids:
            return ()
        value = "data" if size is None else f"substr(data, 1, {size})"
        with self.query_lock:
            return self._query(_payloads_query(len(job_ids), value), *job_ids)[0]

    def read_short_payloads(self, job_ids: Sequence[str], most: int) -> Sequence[bytes | None]:
        """See `Pager.read_short_payloads`."""
        if not job_ids:
            return ()
        query = _payloads_query(len(job_ids), f"CASE WHEN length(data) <= {most} THEN data END")
        with self.query_lock:
            return self._query(query, *job_ids)[0]

    def scan_tail(
        self, queue: str, after: int, before: int, limit: int, newest_first: bool
    ) -> list[JobRow]:
        """See `Pager.scan_tail`."""
        query = tail.NEWEST_FIRST if newest_first else tail.OLDEST_FIRST
        return self._read_page(query, queue, after, before, limit)

    def count_tail(
        self, queue: str, seqs: range, left_out: Sequence[int], limit: int, newest_first: bool
    ) -> tuple[int, int]:
        """See `Pager.count_tail`."""
        query = tail.COUNT_NEWEST if newest_first else tail.COUNT_OLDEST
        values = queue, seqs.start - 1, seqs.stop, json.dumps(left_out), limit
        with self.query_lock:
            ((counted, last_seq),) = self._query(query, *values)
        return counted, last_seq or 0

    def search_tail(
        self, queue: str, seqs: range, limit: int, newest_first: bool, wanted: JobFilter
    ) -> list[JobRow]:
        """See `Pager.search_tail`."""
        query, labels = tail.search_query(wanted, newest_first)
        return self._read_page(query, queue, seqs.start - 1, seqs.stop, *labels, limit)

    def read_tail_names(self, queue: str, seqs: range) -> Iterable[tuple[int, str, int]]:
        """See `Pager.read_tail_names`."""
        with self.query_lock:
            (columns,) = self._query(tail.NAMES, queue, seqs.start - 1, seqs.stop)
        return tail.decode_names(*columns)

    def read_tail_ids(self, queue: str, seqs: range) -> Iterable[tuple[int, str]]:
        """See `Pager.read_tail_ids`."""
        with self.query_lock:
            (columns,) = self._query(tail.IDS, queue, seqs.start - 1, seqs.stop)
        return tail.decode_ids(*columns)

    def read_tail(self, job_ids: Sequence[str]) -> list[JobRow]:
        """See `Pager.read_tail`."""
        return self._read_page(tail.BY_IDS, json.dumps(job_ids))

    def _read_page(self, query: str, *values: object) -> list[JobRow]:
        with self.query_lock:
            ((text,),) = self._query(query, *tail.page_values(*values))
            return tail.decode_page(text, self._decoder)

    def _query(self, query: str, *values: Any) -> list[tuple[Any, ...]]:
        if self._closed:
            raise StorageError(f"{shown(self.path)} is closed")
        try:
            if self._connection is None:
                self._connection = connect_readonly(self.path)
                self._connection.text_factory = text_or_bytes
            return self._connection.execute(query, values).fetchall()
        except SQLITE_ERRORS as error:
            # The connection may be to blame, so the next read opens another one.
            self.disconnect()
            raise explained(error, self.path) from error

    def disconnect(self) -> None:
        """Closes the connection until the next read. The caller holds `query_lock`."""
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.close()

    def close(self) -> None:
        """Waits for a read that is under way, and closes the connection."""
        with self.query_lock:
            self._closed = True
            self.disconnect()

    def disown(self) -> None:
        """In a forked child: leaves the connection alone, if the child has inherited it."""
        if self._connection is not None:
            inherit(self.path, self._connection)


def _value_rows(kind: str, keys: Sequence[str], values: Sequence[object]) -> list[StorageRow]:
    pairs = zip(keys, values, strict=True)
    return [StorageRow(kind, key, body=value) for key, value in pairs if isinstance(value, bytes)]


def _metadata_rows(kind: str, found: Iterable[tuple[Any, ...]]) -> list[StorageRow]:
    """Leaves out damaged rows, which `verify` reports."""
    rows = []
    for key, text in found:
        with suppress(ValueError):
            rows.append(encoded_metadata(kind, text_of(key), text_of(text)))
    return rows


@lru_cache(128)
def _payloads_query(count: int, value: str) -> str:
    """Returns a query that takes `count` job ids, and selects `value` of each job's payload."""
    long = f"SELECT {value} FROM payloads p WHERE p.id = jobs.id AND typeof(data) = 'blob'"
    one = f"SELECT CASE WHEN typeof(data) = 'blob' THEN {value} ELSE ({long}) END FROM jobs"
    return "SELECT " + ",".join([f"({one} WHERE id = ?)"] * count)
