"""How jobs are stored in the file: encoding and decoding of rows, the statements that write them,
and reading all of them when the file is opened.

| column of `jobs` | content |
| ---------------- | ------- |
| id, queue, seq, state, priority, run_at, entered | what can be searched for; times in ms |
| meta   | JSON array: name, options, created, started, attempts made, size of the result (-1 if |
|        | none), custom id, deduplication policy, extras. The last three are left out if the job |
|        | has none of them. If the job also has not changed since it was added, the array has |
|        | only name and options |
| data   | payload, or 0 if it is in the table `payloads`. Writing `KEEP` leaves it unchanged |
| result | result, or 0 if there is none, or if it is in the table `results`. Below -1 for a job |
|        | that was added to the tail of a long queue and has not changed since; see `tail_mark` |

The options are a JSON text inside the JSON, so that equal options are encoded and parsed only once.
Text that is not valid Unicode (lone surrogates) is stored as a BLOB.

A row of `jobs` never binds `None` or `bytes` as a parameter: Python's sqlite3 would look for an
adapter for each such value, which takes longer than everything else in the row. `bytearray` is used
for bytes, and 0 for `None`. NULL is read like 0.

CPython releases the GIL at each step of a statement. If another thread is busy, it takes 5 ms to
get it back. So one statement writes as many rows as its number of variables allows. The number of
rows is rounded up to a few sizes, by repeating the last row, so that SQLite compiles only a few
different statements.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Generator, Iterable, Iterator, Sequence
from json.encoder import encode_basestring
from operator import itemgetter
from typing import Any

from bunqueue_py._arguments import shown
from bunqueue_py.core.model.codec import (
    LIMIT,
    encode,
    extras_text,
    options_text,
    read_dedup,
    read_extras,
    read_options,
)
from bunqueue_py.core.model.job_record import CANCELLED, PENDING, STILL_BLOCKED, ExtrasRow, OnDisk
from bunqueue_py.core.model.options import MAX_PRIORITY, Options, with_planned_time
from bunqueue_py.core.model.rows import INLINE_BYTES, OPTIONS, DedupRow, JobRow, keeps_result
from bunqueue_py.core.storage import UndecodableRowError as UndecodableRowError
from bunqueue_py.core.util import cpython
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.values import consume
from bunqueue_py.errors import StorageError
from bunqueue_py.sqlite.connection import SQLITE_ERRORS, Connection, explained, sqlite3

COLUMNS = ("id", "queue", "seq", "state", "priority", "run_at", "entered", "meta", "data", "result")

ABSENT = 0
KEEP = 1
"""Value for the column `data` or `result` that leaves the stored value as it is."""

IN_TAIL = (
    f"result < -1 AND state = {PENDING} AND typeof(queue) = 'text' AND typeof(seq) = 'integer' "
    f"AND +seq BETWEEN 1 AND {LIMIT - 1}"
)
"""The condition of the index `tail`. Its last terms leave out damaged rows that could not be found
in order. SQLite uses the index only for queries that have these same terms."""
ALL_ROWIDS = (-(1 << 63), (1 << 63) - 1)

_NO_PAYLOAD = (ABSENT, None, KEEP)
_NO_RESULT = (ABSENT, None, KEEP)

_CACHE_SIZE = 1024

_COMMON_COLUMNS = slice(COLUMNS.index("state"), COLUMNS.index("data"))
_BAD_COLUMN = "a column is not of its kind, or out of its bounds"

# Rows are padded with spaces to the length that they will have later. SQLite writes a row of the
# same length over the old one. If all rows of a full page grow, it must split the page, which costs
# more than everything else in the update.
_PADDING = " " * 34
"""Spaces that reserve room in a new job's column `meta` for the values that are added when the job
starts and finishes."""
_NOT_STARTED = "null" + " " * 10
"""The JSON for the start time of a job that has not started, padded so that the row keeps its size
when the job starts. It is one byte longer than a timestamp, because the column `state` grows too:
SQLite needs no bytes for the values 0 and 1, and one byte for higher ones."""
_BLOCKED_PADDING = " " * 11
"""Spaces that reserve room in the column `meta` of a job that waits for other jobs. A timestamp
later replaces the shorter placeholder `STILL_BLOCKED` there."""


def bindable(text: str) -> str | bytearray:
    """Returns the text, or its bytes if it contains lone surrogates, which SQLite refuses."""
    if not text.isascii():
        try:
            text.encode()
        except UnicodeEncodeError:
            return bytearray(text.encode("utf-8", "surrogatepass"))
    return text


def text_of(stored: Any) -> str:
    """Returns the text of a value that was stored with `bindable`. Raises `ValueError` for other
    values."""
    if stored.__class__ is str:
        return stored
    if stored.__class__ is bytes:
        return stored.decode("utf-8", "surrogatepass")
    raise ValueError(f"{shown(stored)} stands where text is due")


def to_json(value: Any) -> str | bytearray:
    """Returns the value as compact JSON, ready to be bound."""
    return bindable("".join(encode(value, 0)))


class RowEncoder:
    """Encodes rows as SQL parameters. For one thread at a time."""

    __slots__ = ("_heads",)

    def __init__(self) -> None:
        self._heads: dict[tuple[str, Options], str] = {}

    def add(self, rows: Iterable[JobRow], into: list[Any]) -> None:
        """Appends the values of `COLUMNS` for each row."""
        last_name = last_options = last_fields = last_extras = meta = None
        head = ""
        for row in rows:
            # Unpacking all fields at once is faster than indexing and slicing.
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
            if options is not last_options or name != last_name:
                head = self.head(name, options)
                last_name = name
                last_options = options
                last_fields = None
            # Jobs that were added together mostly have the same column `meta`, so reuse that of the
            # previous row. Compare `extras` by identity, because 1 equals 1.0 but their JSON
            # differs.
            fields = entered, created, started, attempts, custom_id, dedup, size
            if extras is not last_extras or fields != last_fields:
                end = meta_end(custom_id, dedup, extras)
                meta = meta_of(head, entered, created, started, attempts, size, end)
                last_fields = fields
                last_extras = extras
            if result is not None and len(result) <= INLINE_BYTES:
                result_value: Any = bytearray(result)
            elif size < -1:
                result_value = size
            else:
                result_value = KEEP if size >= 0 and keeps_result(row) else ABSENT
            if data is None:
                payload: Any = KEEP
            else:
                payload = ABSENT if len(data) > INLINE_BYTES else bytearray(data)
            into += (
                job_id,
                queue,
                seq,
                state,
                priority,
                run_at,
                entered,
                meta,
                payload,
                result_value,
            )

    def head(self, name: str, options: Options) -> str:
        """Returns the start of the JSON array in the column `meta`: the job's name and options. The
        text is cached, because most jobs share it."""
        heads = self._heads
        head = heads.get((name, options))
        if head is None:
            if len(heads) >= _CACHE_SIZE:
                heads.clear()
            text = encode_basestring(options_text(options))
            head = heads[name, options] = f"[{encode_basestring(name)},{text}"
        return head


def meta_of(
    head: str, entered: int, created: int, started: int | None, attempts: int, size: int, end: str
) -> str | bytearray:
    """Returns the JSON array for a job's column `meta`. `head` and `end` are its first and last
    elements, already encoded. `size` is the length of the job's result, or negative for none."""
    if not end and started is None and not attempts and size < 0 and created == entered:
        # The job is unchanged since it was added, so omit its times and counters. Most waiting jobs
        # then have identical text, which is parsed only once when the database is loaded.
        text = f"{head}{_PADDING}]"
    else:
        start = _NOT_STARTED if started is None else started
        text = f"{head},{created},{start},{attempts},{size if size >= 0 else -1}{end}]"
    return text if text.isascii() else bindable(text)


def meta_end(custom_id: str | None, dedup: DedupRow | None, extras: ExtrasRow | None) -> str:
    """Encodes the arguments as the last three elements of the JSON array in the column `meta`, each
    preceded by a comma. Returns "" if all three are `None`."""
    if custom_id is None and dedup is None and extras is None:
        return ""
    text = "null,null"
    if dedup is not None:
        text = "".join(encode([custom_id, dedup], 0))[1:-1]
    elif custom_id is not None:
        text = f"{encode_basestring(custom_id)},null"
    if extras is None:
        return f",{text},null"
    padding = _BLOCKED_PADDING if extras.timeline == STILL_BLOCKED else ""
    return f",{text},{extras_text(extras)}{padding}"


class RowDecoder:
    """Decodes rows that were read from the table. For one thread at a time.

    `default` has the options of jobs that were added without any. Its `max_timeline` applies to all
    jobs.
    """

    __slots__ = ("_metas", "_options", "default")

    def __init__(self, default: Options) -> None:
        self.use_default(default)

    def use_default(self, default: Options) -> None:
        """Replaces the default options for the rows that are decoded from now on."""
        self.default = default
        self._options: dict[str, Options] = {"": default}
        #: Caches parsed values of the column `meta`, since many jobs have the same value.
        self._metas: dict[Any, tuple[Any, ...]] = {}

    def row(self, raw: tuple[Any, ...], *, with_payload: bool = False) -> JobRow:
        """Decodes the values of `COLUMNS`. Raises `UndecodableRowError`. If `with_payload`, a
        missing payload is an error too."""
        (row,) = self.rows((raw,), with_payload=with_payload)
        if isinstance(row, UndecodableRowError):
            raise row
        return row

    def rows(
        self, raws: Iterable[tuple[Any, ...]], *, with_payload: bool
    ) -> list[JobRow | UndecodableRowError]:
        """Decodes many rows as `row` does, but returns an error in place of each damaged row."""
        metas = self._metas
        checked = None
        rows: list[JobRow | UndecodableRowError] = []
        for raw in raws:
            job_id, queue, seq, _, _, _, _, meta, data, result = raw
            try:
                _check_identity_and_values(job_id, queue, seq, data, result)
                # Jobs that were added together often have equal columns from `state` to `meta`. If
                # these equal the previous row's, skip decoding and reuse that row's values.
                if (common := raw[_COMMON_COLUMNS]) != checked:
                    checked = None
                    state, priority, run_at, entered, _ = common
                    _check_state_and_times(state, priority, run_at, entered)
                    name, options, created, started, attempts, size, custom_id, dedup, extras = (
                        metas.get(meta) or self._read_meta(meta, state, entered)
                    )
                    if run_at == entered:
                        run_at = entered  # Sharing the int saves 32 MB for a million jobs.
                    # Let the next row reuse these values, unless the job has dependency links.
                    # Those are mutable, so jobs must not share them.
                    if extras is None or extras.links is None:
                        checked = common
            # A value of the wrong type can cause any of these errors.
            except (ValueError, TypeError, LookupError, AttributeError, RecursionError) as error:
                why = f"the row of job {shown(job_id)} cannot be parsed: {error}"
                rows.append(UndecodableRowError(why, raw))
                continue
            if data.__class__ is not bytes and data.__class__ is not OnDisk:
                if with_payload:
                    why = f"the payload of job {shown(job_id)} is missing"
                    rows.append(UndecodableRowError(why, raw))
                    continue
                data = None
            rows.append(
                (
                    job_id,
                    queue,
                    seq,
                    state,
                    priority,
                    run_at,
                    entered,
                    entered if created is None else created,
                    started,
                    attempts,
                    name,
                    options,
                    custom_id,
                    dedup,
                    extras,
                    data,
                    result if result.__class__ is bytes else None,
                    size,
                )
            )
        return rows

    def _read_meta(self, meta: Any, state: int, entered: int) -> tuple[Any, ...]:
        """Parses the column `meta`, with a cache for pending jobs.

        The cache key omits the job's creation time, because the texts often differ in nothing else,
        for example among jobs of one group or jobs that were added with `run_at`.
        """
        if state != PENDING:
            return self._parse_meta(meta)
        metas = self._metas
        if len(metas) >= _CACHE_SIZE:
            metas.clear()
        around_time = tuple(text_of(meta).split(f",{entered},"))
        parsed = metas.get(around_time)
        if parsed is None:
            parsed = self._parse_meta(meta)
            name, options, created, _, _, _, custom_id, dedup, extras = parsed
            if custom_id or dedup or (extras is not None and extras.links is not None):
                return parsed
            if created is None:
                metas[meta] = parsed
            elif created == entered and len(around_time) == 2:
                parsed = metas[around_time] = (name, options, None, *parsed[3:])
        return parsed

    def _parse_meta(self, meta: Any) -> tuple[Any, ...]:
        """Parses the column `meta` into (name, options, created, started, attempts, result size,
        custom id, deduplication, extras). `created` is `None` if the text omits it, which means
        that it equals the column `entered`."""
        name, text, *more = _parse_json(text_of(meta))
        created, started, attempts, size, *optional = more or (0, None, 0, -1)
        custom_id, dedup, extras = optional or (None, None, None)
        _check_meta(name, created, started, attempts, size, custom_id)
        return (
            sys.intern(name),  # All jobs of that name share one string.
            self._options_of(text),
            created if more else None,
            started,
            attempts,
            size,
            custom_id,
            None if dedup is None else read_dedup(dedup),
            None if extras is None else read_extras(extras),
        )

    def _options_of(self, text: Any) -> Options:
        options = self._options.get(text)
        if options is None:
            # The options of a scheduler's jobs differ only in their scheduled time. Cut that time
            # out, so that the rest is parsed only once.
            if planned := _PLANNED_TIME.search(text):
                rest = f"{text[: planned.start(1)]}null{text[planned.end(1) :]}"
                return with_planned_time(self._options_of(rest), int(planned[1]))
            options = read_options(text, self.default.max_timeline)
            if len(self._options) >= _CACHE_SIZE:
                self._options.clear()
                self._options[""] = self.default
            self._options[text] = options
        return options


_PLANNED_TIME = re.compile(r'"planned_ms":([0-9]{1,13})[,}]')
_scan = cpython.json_scanner(json.JSONDecoder())


def _parse_json(text: str) -> Any:
    try:
        value, end = _scan(text, 0)
    except StopIteration:
        raise ValueError("its meta is not valid JSON") from None
    if end != len(text):
        raise ValueError("its meta has more after its end")
    return value


def _check_identity_and_values(
    job_id: object, queue: object, seq: Any, data: object, result: object
) -> None:
    if not (
        job_id.__class__ is queue.__class__ is str
        and (data.__class__ is bytes or data in _NO_PAYLOAD or data.__class__ is OnDisk)
        and (result.__class__ is bytes or result in _NO_RESULT or _is_tail_mark(result))
        and seq.__class__ is int
        and 0 <= seq < LIMIT
    ):
        raise ValueError(_BAD_COLUMN)


def _is_tail_mark(result: Any) -> bool:
    return result.__class__ is int and result < -1


def _check_state_and_times(state: Any, priority: Any, run_at: Any, entered: Any) -> None:
    if not (
        state.__class__ is priority.__class__ is run_at.__class__ is entered.__class__ is int
        and 0 <= state <= CANCELLED
        and -MAX_PRIORITY <= priority <= MAX_PRIORITY
        and 0 <= run_at < LIMIT
        and 0 <= entered < LIMIT
    ):
        raise ValueError(_BAD_COLUMN)


def _check_meta(
    name: Any, created: Any, started: Any, attempts: Any, size: Any, custom_id: Any
) -> None:
    if not (
        name.__class__ is str
        and (custom_id is None or custom_id.__class__ is str)
        and created.__class__ is attempts.__class__ is size.__class__ is int
        and 0 <= created < LIMIT
        and 0 <= attempts < LIMIT
        and -1 <= size < LIMIT
        and (started is None or (started.__class__ is int and 0 <= started < LIMIT))
    ):
        raise ValueError("a part of its meta is not of its kind, or out of its bounds")


MAX_ROWS = 2048
"""The most rows in one statement. Longer statements are no faster, and SQLite needs more memory."""

_DEFAULT_VARIABLES = 32_766
"""SQLite's default limit on the variables of a statement, from version 3.32 on."""

_LIMIT_VARIABLE_NUMBER = 9


def variable_limit(connection: Connection) -> int:
    """Returns how many variables a statement may have."""
    if hasattr(connection, "getlimit"):  # from Python 3.11 on
        limit: int = connection.getlimit(_LIMIT_VARIABLE_NUMBER)
        return limit
    for (option,) in connection.execute("PRAGMA compile_options"):
        name, _, value = option.partition("=")
        if name == "MAX_VARIABLE_NUMBER":
            return int(value)
    return _DEFAULT_VARIABLES


class Statement:
    """An SQL statement for any number of rows. Its text is `before`, then `row` once for each row,
    then `after`. `variables` is the most variables that a statement may have."""

    __slots__ = ("_after", "_before", "_row", "_texts", "max_rows", "width")

    def __init__(self, before: str, row: str, after: str, variables: int) -> None:
        self._before = before
        self._row = row
        self._after = after
        self._texts: dict[int, str] = {}  # Caches the SQL text for each number of rows.
        self.width = width = row.count("?")
        self.max_rows = min(MAX_ROWS, variables // width)
        if self.max_rows < 1:
            raise ValueError(f"{variables} variables are too few for {width} columns")

    def with_expressions(self, expressions: Iterable[str]) -> str:
        """Returns the SQL text for one row that has these expressions instead of variables."""
        return f"{self._before}({','.join(expressions)}){self._after}"

    def filled(self, values: list[Any]) -> tuple[str, list[Any]]:
        """Returns the SQL text and the parameters for 1 to `max_rows` rows. Pads `values` in place
        with copies of the last row up to a standard row count, so that SQLite compiles only a few
        different statements."""
        rows = len(values) // self.width
        size = min(rounded_rows(rows), self.max_rows)
        values += values[-self.width :] * (size - rows)
        text = self._texts.get(size)
        if text is None:
            rows_text = ",".join([self._row] * size)
            text = self._texts[size] = f"{self._before}{rows_text}{self._after}"
        return text, values


def rounded_rows(rows: int) -> int:
    """Rounds a row count up to the next of 1, 2, 3, 4, 6, 8, 12, 16, ... The rows that are added as
    padding make up at most a third of the result."""
    size: int = 1 << (rows - 1).bit_length()
    return size * 3 // 4 if rows <= size * 3 // 4 else size


class Statements:
    """All statements that write rows, for one connection."""

    def __init__(self, variables: int) -> None:
        updates = [f"{c}=excluded.{c}" for c in COLUMNS[1:-2]]
        updates += [
            f"{c}=CASE excluded.{c} WHEN {KEEP} THEN {c} ELSE excluded.{c} END"
            for c in COLUMNS[-2:]
        ]
        self.put_jobs = Statement(
            f"INSERT INTO jobs({','.join(COLUMNS)})VALUES",
            f"({','.join('?' * len(COLUMNS))})",
            f"ON CONFLICT(id)DO UPDATE SET {','.join(updates)}",
            variables,
        )
        self.put_payloads = _put_blobs("payloads", variables)
        self.put_results = _put_blobs("results", variables)
        self.put_metadata = Statement(
            "INSERT INTO rest(kind,key,body)VALUES",
            "(?,?,?)",
            "ON CONFLICT(kind,key)DO UPDATE SET body=excluded.body",
            variables,
        )
        self.delete_jobs = _delete_by_id("jobs", variables)
        self.delete_payloads = _delete_by_id("payloads", variables)
        self.delete_results = _delete_by_id("results", variables)
        # Without the SELECT, older versions of SQLite read the whole table to delete several rows.
        self.delete_metadata = Statement(
            "DELETE FROM rest WHERE(kind,key)IN(SELECT * FROM(VALUES", "(?,?)", "))", variables
        )


def create_pair_view(connection: Connection, sql: Statements) -> str:
    """Returns SQL that writes one row of `jobs` and one row of the metadata table `rest` in a
    single statement. For this, creates a temporary view whose trigger writes both tables. The view
    exists only on this connection, not in the file."""
    metadata = ("kind", "key", "body")
    columns = (*COLUMNS, *metadata)
    put_job = sql.put_jobs.with_expressions(f"new.{column}" for column in COLUMNS)
    put_metadata = sql.put_metadata.with_expressions(f"new.{column}" for column in metadata)
    connection.execute(
        f"CREATE TEMP VIEW jobs_and_rest AS SELECT {','.join(columns)} FROM jobs, rest"
    )
    connection.execute(
        "CREATE TEMP TRIGGER put_pair INSTEAD OF INSERT ON jobs_and_rest "
        f"BEGIN {put_job}; {put_metadata}; END"
    )
    return f"INSERT INTO jobs_and_rest VALUES({','.join('?' * len(columns))})"


def _put_blobs(table: str, variables: int) -> Statement:
    return Statement(
        f"INSERT INTO {table}(id,data)VALUES",
        "(?,?)",
        "ON CONFLICT(id)DO UPDATE SET data=excluded.data",
        variables,
    )


def _delete_by_id(table: str, variables: int) -> Statement:
    return Statement(f"DELETE FROM {table} WHERE id IN(", "?", ")", variables)


_log = get_logger("bunqueue_py.storage")

JOB_QUERY = f"""SELECT {", ".join(COLUMNS[:-2])},
    CASE WHEN data = 0 OR data IS NULL
        THEN (SELECT p.data FROM payloads p WHERE p.id = jobs.id) ELSE data END,
    result"""
"""Selects the columns that `RowDecoder` needs, with the payload wherever it is stored. Leaves out
results in the table `results`: they may be long, and running the job does not need them."""

# Reads the jobs in their order on disk (rowid), which is roughly the order in which they were
# added. Unlike `JOB_QUERY`, this does not look into the table `payloads`: the CASE expression for
# that would make SQLite copy every payload once more.
_JOBS = f"SELECT {', '.join(COLUMNS)} FROM jobs WHERE rowid BETWEEN ? AND ?"
_ALL_JOBS = f"{_JOBS} ORDER BY rowid LIMIT -1 OFFSET ?"
_OUTSIDE_TAILS = f"{_JOBS} AND ({IN_TAIL}) IS NOT TRUE ORDER BY rowid LIMIT -1 OFFSET ?"
_DATA_COLUMN = COLUMNS.index("data")
_data_of = itemgetter(_DATA_COLUMN)

BATCH_ROWS = 100
"""Number of rows that are read and decoded together, which is faster than one by one."""

PROGRESS_EVERY = 100_000


def stored_jobs(
    connection: Connection,
    decoder: RowDecoder,
    path: str,
    *,
    leaves_payloads: bool = False,
    outside_tails: Sequence[tuple[int, int]] | None = None,
) -> Generator[JobRow | StorageError, None, None]:
    """Yields all jobs with their payloads, roughly in the order in which they were added, and logs
    the progress. Yields an `UndecodableRowError` in place of a row that cannot be decoded.

    With `leaves_payloads`, long payloads stay on disk, and their rows get an `OnDisk` placeholder.
    With `outside_tails`, reads only these ranges of rowids, and leaves out the jobs of tails.
    """
    done = total = 0
    query = _ALL_JOBS if outside_tails is None else _OUTSIDE_TAILS
    ranges = outside_tails or [ALL_ROWIDS]
    try:
        for raws in (raws for each in ranges for raws in _read_batches(connection, query, each)):
            # Fast path: usually all payloads of a batch are stored in the job rows themselves, so
            # the table `payloads` is not needed. `map` avoids a slower loop in Python.
            if set(map(type, map(_data_of, raws))) == {bytes}:
                yield from decoder.rows(raws, with_payload=True)
            elif leaves_payloads:
                yield from _rows_with_lengths(connection, decoder, raws)
            else:
                raws = [_with_payload(connection, raw) for raw in raws]
                yield from decoder.rows(raws, with_payload=True)
            done += len(raws)
            if done % PROGRESS_EVERY < len(raws):
                total = total or connection.execute("SELECT COUNT(*) FROM jobs").fetchone()[0]
                _log.info("%s: read %s of %s jobs", path, f"{done:,}", f"{total:,}")
    except SQLITE_ERRORS as error:
        raise explained(error, path) from error


def _read_batches(
    connection: Connection, query: str, rowids: tuple[int, int]
) -> Iterator[list[tuple[Any, ...]]]:
    """Reads `COLUMNS` of the jobs in a range of rowids. If a row has text that is not UTF-8, reads
    the remaining rows with the slower `text_or_bytes`."""
    done = 0
    try:
        for factory in (str, text_or_bytes):
            connection.text_factory = factory
            try:
                cursor = connection.execute(query, (*rowids, done))
                while raws := cursor.fetchmany(BATCH_ROWS):
                    done += len(raws)
                    yield raws
                return
            except sqlite3.OperationalError as error:
                # Retry only after invalid UTF-8. That error comes from Python's `sqlite3` and not
                # from SQLite, so only its message identifies it.
                if factory is not str or not str(error).startswith("Could not decode to UTF-8"):
                    raise
    finally:
        connection.text_factory = str


def _rows_with_lengths(
    connection: Connection, decoder: RowDecoder, raws: list[tuple[Any, ...]]
) -> Iterator[JobRow | StorageError]:
    """Decodes the rows without loading long payloads. Each such payload is replaced by an `OnDisk`
    placeholder that holds its length. The payload is still loaded for a repeating job, and for a
    row that cannot be decoded."""
    rows = decoder.rows([_with_length(connection, raw) for raw in raws], with_payload=True)
    for raw, row in zip(raws, rows, strict=True):
        if isinstance(row, tuple) and row[OPTIONS].repeat is None:
            yield row
        else:
            yield from decoder.rows([_with_payload(connection, raw)], with_payload=True)


def _with_length(connection: Connection, raw: tuple[Any, ...]) -> tuple[Any, ...]:
    data = raw[_DATA_COLUMN]
    if data.__class__ is bytes or data not in _NO_PAYLOAD:
        return raw
    # SQLite finds the length and type of a BLOB without reading it.
    query = "SELECT length(data) FROM payloads WHERE id = ? AND typeof(data) = 'blob'"
    (size,) = connection.execute(query, (raw[0],)).fetchone() or (0,)
    if size <= INLINE_BYTES:
        return raw
    return (*raw[:_DATA_COLUMN], OnDisk(size), *raw[_DATA_COLUMN + 1 :])


def _with_payload(connection: Connection, raw: tuple[Any, ...]) -> tuple[Any, ...]:
    """Adds the payload if it is in the table `payloads`."""
    data = raw[_DATA_COLUMN]
    if data.__class__ is bytes or (data is not None and data != ABSENT):
        return raw
    payload = connection.execute("SELECT data FROM payloads WHERE id = ?", (raw[0],)).fetchone()
    return raw if payload is None else (*raw[:_DATA_COLUMN], *payload, *raw[_DATA_COLUMN + 1 :])


def stored_metadata(connection: Connection, path: str) -> list[tuple[str, str, Any]]:
    """Reads (kind, key, body) of the table `rest`. Logs and skips rows that it cannot decode."""
    connection.text_factory = text_or_bytes
    try:
        rows = connection.execute("SELECT kind, key, body FROM rest").fetchall()
    finally:
        connection.text_factory = str
    metadata = []
    for kind, key, body in consume(rows):
        try:
            metadata.append((text_of(kind), text_of(key), json.loads(text_of(body))))
        except (ValueError, RecursionError) as error:
            _log.error(
                "%s: %s of %s cannot be parsed and is skipped: %s",
                path,
                shown(kind),
                shown(key),
                error,
            )
    return metadata


def text_or_bytes(stored: bytes) -> str | bytes:
    """A text factory that returns text that is not UTF-8 as bytes, so that one such value does not
    make the whole query fail."""
    try:
        return stored.decode()
    except UnicodeDecodeError:
        return stored
