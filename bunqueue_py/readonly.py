"""`ReadonlyManager`: reads the file of a manager that runs in another process, or has ended."""

from __future__ import annotations

import json
import logging
import os
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from functools import partial
from itertools import islice
from typing import Any, NoReturn, TypeVar

from typing_extensions import Self

from bunqueue_py.client.calls import ManagerCalls
from bunqueue_py.client.job import Job
from bunqueue_py.clock import Clock, SystemClock
from bunqueue_py.config import ManagerConfig
from bunqueue_py.durations import ms_to_moment, shown
from bunqueue_py.errors import (
    ManagerClosedError,
    ResultExpiredError,
    SerializationError,
    StorageError,
    ValidationError,
)
from bunqueue_py.model.checks import check_clock
from bunqueue_py.model.codec import LIMIT, is_int
from bunqueue_py.model.failure import Failure
from bunqueue_py.model.figures import MinuteCount, QueueOverview, queue_overview
from bunqueue_py.model.job import (
    ACTIVE,
    COMPLETED,
    FAILED,
    GATED,
    PENDING,
    DeadLetterInfo,
    JobRecord,
)
from bunqueue_py.model.links import put_edges, read_chunk
from bunqueue_py.model.options import Options, checked_queue_name
from bunqueue_py.model.rows import (
    DATA,
    QUEUE,
    RESULT,
    RESULT_SIZE,
    SEQ,
    STATE,
    JobRow,
    record_from,
    row_of,
)
from bunqueue_py.model.schedule import (
    HISTORY_KIND,
    PROGRESS_KIND,
    SCHEDULE_KIND,
    Definition,
    Progress,
    ScheduledJob,
    Scheduler,
    definition_from,
    history_from,
    history_view,
    planned_moments,
    progress_from,
    schedule_name,
    scheduler_view,
)
from bunqueue_py.model.search import (
    ALL_JOBS,
    SEARCHED_BYTES,
    CauseCount,
    JobFilter,
    count_causes,
    flow_roots,
)
from bunqueue_py.model.settings import DeadLetterFilter
from bunqueue_py.observe import metrics
from bunqueue_py.ops import dead_letters, query, schedule, search, workers
from bunqueue_py.ops.dead_letters import LetterStats
from bunqueue_py.ops.dependents import EDGES_KIND, links_of
from bunqueue_py.ops.effects import LOG_KIND, read_log_line
from bunqueue_py.ops.tally import MINUTES_KIND, read_hour
from bunqueue_py.postgres.storage import PostgresStorage, is_postgres_address
from bunqueue_py.serializers import JsonSerializer, Serializer
from bunqueue_py.shard.dirty import minutes_name
from bunqueue_py.shard.finished import dead_letter_info
from bunqueue_py.shard.tally import last_hour, last_two_hours, unpacked
from bunqueue_py.storage.sqlite.connection import Connection
from bunqueue_py.storage.sqlite.database import read_meta
from bunqueue_py.storage.sqlite.paths import PathInput, absolute
from bunqueue_py.storage.sqlite.reader import (
    Reader,
    StoredRow,
    count_jobs,
    count_priorities,
    failed_jobs,
    find_job,
    find_rest,
    jobs_after,
    jobs_with_text,
    linked_jobs,
    list_jobs,
    list_rest,
    list_rest_of,
    oldest_ready,
    start_of_payload,
)
from bunqueue_py.storage.sqlite.rows import RowDecoder, UndecodableRowError, text_of
from bunqueue_py.stores.results import LogLine
from bunqueue_py.types import Duration, FailureReason, JobCounts, JobState

T = TypeVar("T")

_log = logging.getLogger("bunqueue_py.storage")

_PAGE = 200
"""How many jobs `iter_jobs` reads at a time."""

# the longest timeline that any manager can have written
_OPTIONS = Options(max_timeline=1_000)

_STATES = {
    GATED: JobState.WAITING_CHILDREN,
    ACTIVE: JobState.ACTIVE,
    COMPLETED: JobState.COMPLETED,
    FAILED: JobState.FAILED,
}


def open_readonly(
    path: PathInput, serializer: Serializer | None = None, *, clock: Clock | None = None
) -> ReadonlyManager:
    """See `QueueManager.open_readonly`. If the file was written with a serializer other than
    `JsonSerializer` and none is given, everything but data and results can be read."""
    if serializer is not None:
        ManagerConfig(serializer=serializer)  # checks the serializer
    check_clock(clock)
    if isinstance(path, PostgresStorage) or is_postgres_address(path):
        raise ValidationError(
            "open_readonly() takes a file, not an address (postgresql://...): "
            "use QueueManager(PostgresStorage(address, duties=False))"
        )
    reader = Reader(os.path.realpath(absolute(path, "path")))
    written = reader.read(lambda connection: read_meta(connection, "serializer"))
    if serializer is None:
        serializer = JsonSerializer()
        if written not in (None, serializer.name):
            return ReadonlyManager(reader, _unknown_serializer(written), clock)
    elif written not in (None, serializer.name):
        raise StorageError(
            f"{shown(reader.path)} was written with the serializer {written!r}, and "
            f"{serializer.name!r} cannot read what it wrote: pass the original serializer"
        )
    return ReadonlyManager(reader, serializer.loads, clock)


def _unknown_serializer(written: object) -> Callable[[bytes], Any]:
    def loads(data: bytes) -> NoReturn:
        raise SerializationError(
            f"the file was written with the serializer {written!r}: give it to "
            "open_readonly(serializer=...) to see data and results"
        )

    return loads


class _QueueStub:
    """Stands for the queue of a record, of which only the name is needed here."""

    __slots__ = ("name",)

    def __init__(self, name: str) -> None:
        self.name = name


class ReadonlyManager(ManagerCalls):
    """Reads the file of a manager without changing it; returned by `QueueManager.open_readonly`.

    Each call reads the file as it is at the time of the call. The manager's latest changes, up to
    `max_lag` old, may not be in the file yet. `Queue("emails", view)` works too.

    Calls that would change something, wait or run jobs raise `StorageError`, including such calls
    on the returned jobs. So do calls about limits, groups, deduplication keys and `stats()`, which
    are not in the file.

    A job whose row is damaged is skipped and logged; `get_job` with its id raises `StorageError`.
    Which delayed jobs are due is decided by the clock of this process.
    """

    _engine: _FileEngine  # type: ignore[assignment]

    def __init__(
        self, reader: Reader, loads: Callable[[bytes], Any], clock: Clock | None = None
    ) -> None:
        super().__init__(
            _FileEngine(self, reader, loads, clock or SystemClock())  # type: ignore[arg-type]
        )

    def __repr__(self) -> str:
        state = "closed" if self._engine.closed else "open"
        return f"<ReadonlyManager of {shown(self._engine.reader.path)}, {state}>"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    def close(self, timeout: Duration | None = None) -> bool:
        """Closes the view. Every later call raises `ManagerClosedError`. Always returns True."""
        self._engine.closed = True
        return True


READS = frozenset(
    """
    close counts counts_per_priority cron decode dlq_causes dlq_entries dlq_len dlq_stats find_jobs
    get_job get_jobs get_result get_state is_paused iter_jobs job_logs known_queue minute_counts now
    overview queues recent_flows scheduler_get scheduler_history scheduler_list scheduler_preview
    schedulers
    """.split()
)
"""The calls that a view answers. All others raise `StorageError`."""

_CALLS_OF_QUEUE_MANAGER = ("backup", "health", "joining", "next_due", "run_pending", "verify")


def _refusing_method(name: str) -> Callable[..., NoReturn]:
    def refuse(self: ReadonlyManager, *args: object, **options: object) -> NoReturn:
        self._engine.check_open()
        raise StorageError(
            f"{name} is not possible here: this is a read-only view of "
            f"{shown(self._engine.reader.path)}. Use the QueueManager that has the file open, in "
            "its own process"
        )

    refuse.__name__ = name
    refuse.__doc__ = "Raises `StorageError`: this manager only reads."
    return refuse


for _name in {*dir(ManagerCalls), *_CALLS_OF_QUEUE_MANAGER} - READS:
    if not _name.startswith("_"):
        setattr(ReadonlyManager, _name, _refusing_method(_name))
ReadonlyManager.backend = property(  # type: ignore[assignment]
    _refusing_method("run workers or listen to events")
)
for _name in ("events", "webhooks"):
    setattr(ReadonlyManager, _name, property(_refusing_method(_name)))


class _FileEngine:
    """An engine that answers the reading verbs of `ops` from the file; see `_ANSWERS`."""

    is_inert = False

    def __init__(
        self, manager: ReadonlyManager, reader: Reader, loads: Callable[[bytes], Any], clock: Clock
    ) -> None:
        self.manager = manager
        self.reader = reader
        self.decode = loads
        self.clock = clock
        self.closed = False

    def do(self, verb: Callable[..., Any], /, *args: Any, **options: Any) -> Any:
        self.check_open()
        return _ANSWERS[verb](self, *args, **options)

    def check_open(self) -> None:
        if self.closed:
            raise ManagerClosedError("this read-only view is closed; open another")

    # -- jobs --------------------------------------------------------------------------------

    def queue_names(self) -> list[str]:
        counts, settings = self._counts_and_settings(None)
        return sorted(filter(_names_a_queue, counts.keys() | settings.keys()))

    def make_queue(self, name: str) -> None:
        """Does nothing. `Queue(name, view)` also works for a queue that does not exist."""

    def counts(self, queue: str | None = None) -> JobCounts:
        counts, settings = self._counts_and_settings(queue)
        sums: Counter[str] = Counter()
        for name, found in counts.items():
            sums.update(vars(_with_pause(found, settings.get(name, {}))))
        return JobCounts(**sums)

    def overview(self) -> list[QueueOverview]:
        now = self.clock.timeline_ms()

        def minutes_of(connection: Connection, name: str) -> list[int]:
            hours = {}
            for hour in last_two_hours(now):
                rows = find_rest(connection, MINUTES_KIND, minutes_name(name, hour))
                hours[hour] = next(self._parsed(rows, lambda _, body: unpacked(str(body))), [])
            return last_hour(hours, now)

        def read(connection: Connection) -> list[QueueOverview]:
            counts, oldest = count_jobs(connection, now), oldest_ready(connection, now)
            settings, queues = _settings(connection), []
            for name in sorted(filter(_names_a_queue, counts.keys() | settings.keys())):
                own = settings.get(name, {})
                queues.append(
                    queue_overview(
                        name,
                        _with_pause(counts.get(name, JobCounts()), own),
                        now - oldest[name] if name in oldest else None,
                        bool(own.get("paused")),
                        own["paused_at"] if is_int(own.get("paused_at"), 0, LIMIT) else None,
                        None,
                        minutes_of(connection, name),
                    )
                )
            return queues

        return self.reader.read(read)

    def counts_per_priority(self, queue: str) -> dict[int, int]:
        return self.reader.read(lambda connection: count_priorities(connection, queue))

    def is_paused(self, queue: str) -> bool:
        return bool(self.reader.read(_settings).get(queue, {}).get("paused"))

    def get_job(self, job_id: str) -> Job | None:
        row = self._row(job_id)
        return None if row is None else self._job(row, self.clock.timeline_ms())

    def get_by_custom_id(self, queue: str, custom_id: str) -> Job | None:
        def find(connection: Connection) -> StoredRow | None:
            for record in _records(jobs_with_text(connection, queue, custom_id)):
                if record.custom_id == custom_id:
                    return find_job(connection, record.id)
            return None

        raw, now = self.reader.read(find), self.clock.timeline_ms()
        return (
            None
            if raw is None
            else self._job(RowDecoder(_OPTIONS).row(raw, with_payload=True), now)
        )

    def get_state(self, job_id: str) -> JobState:
        job = self.get_job(job_id)
        return JobState.UNKNOWN if job is None else job.state

    def get_result(self, job_id: str) -> Any:
        row = self._row(job_id)
        if row is None or row[STATE] != COMPLETED or row[RESULT_SIZE] < 0:
            return None
        data, what = row[RESULT], f"the result of job {row[0]}"
        if data is None:
            raise ResultExpiredError(f"{what} was evicted by newer results")
        try:
            return self.decode(data)
        except (SerializationError, MemoryError):
            raise
        except Exception as error:  # the application's own serializer may raise anything
            raise SerializationError(f"{what} cannot be decoded: {error!r}") from error

    def get_jobs(
        self,
        queue: str,
        states: Sequence[JobState],
        offset: int,
        limit: int,
        *,
        newest_first: bool,
        with_data: bool,
    ) -> list[Job]:
        now = self.clock.timeline_ms()
        rows = self.reader.read(
            lambda connection: list_jobs(
                connection,
                queue,
                states,
                now,
                offset=offset,
                limit=limit,
                newest_first=newest_first,
                with_data=with_data,
            )
        )
        return self._jobs(rows, now, with_data=with_data)

    def iter_jobs(self, queue: str, states: Sequence[JobState]) -> Iterator[Job]:
        after = ""
        while True:
            self.check_open()
            now, last = self.clock.timeline_ms(), after

            def page(connection: Connection, now: int = now, last: str = last) -> list[StoredRow]:
                return jobs_after(connection, queue, states, now, after=last, limit=_PAGE)

            rows = self.reader.read(page)
            yield from self._jobs(rows, now)
            # the id of a damaged row may not be text. Such ids come last
            after = next((row[0] for row in reversed(rows) if isinstance(row[0], str)), "")
            if len(rows) < _PAGE or not after:
                return

    def find_jobs(
        self,
        queue: str,
        states: Sequence[JobState],
        wanted: JobFilter,
        offset: int,
        limit: int,
        look_at: int,
    ) -> search.Found:
        now = self.clock.timeline_ms()

        def read(connection: Connection) -> search.Found:
            counts = count_jobs(connection, now, queue).get(queue, JobCounts())
            total = sum(getattr(counts, state.name.lower()) for state in states)
            rows = list_jobs(
                connection, queue, states, now, limit=look_at, newest_first=True, with_data=False
            )
            matches = rows
            if wanted != ALL_JOBS:
                ids = {record.id for record in _matching(connection, rows, wanted)}
                matches = [row for row in rows if row[0] in ids]
            page = self._jobs(matches[offset : offset + limit], now, with_data=False)
            return [*page], len(matches), len(rows), total

        return self.reader.read(read)

    def recent_flows(self, limit: int, look_at: int) -> search.Found:
        def read(connection: Connection) -> tuple[list[JobRecord], int]:
            rows, total = linked_jobs(connection, look_at)
            records = {record.id: record for record in _records(rows)}
            chunks = list_rest(connection, EDGES_KIND)
            for key, edges in self._parsed(chunks, lambda key, body: (key, read_chunk(body))):
                record = records.get(key.partition("\0")[0])
                links = None if record is None else links_of(record)
                if links is not None:
                    put_edges(links, edges)
            return flow_roots(records.values()), total

        roots, total = self.reader.read(read)
        now = self.clock.timeline_ms()
        page = [self._job(row_of(root, 0), now, with_data=False) for root in roots[:limit]]
        return [*page], len(roots), min(total, look_at), total

    # -- dead letters ------------------------------------------------------------------------

    def dlq_entries(
        self, queue: str, wanted: DeadLetterFilter, offset: int, limit: int
    ) -> list[Job]:
        def page(connection: Connection) -> list[StoredRow]:
            records = _dead_letters(connection, queue, wanted)
            found = [record.id for record in islice(records, offset, offset + limit)]
            rows = [find_job(connection, job_id) for job_id in found]
            return [row for row in rows if row is not None]

        return self._jobs(self.reader.read(page), self.clock.timeline_ms())

    def dlq_causes(self, queue: str, wanted: DeadLetterFilter) -> list[CauseCount]:
        return self.reader.read(
            lambda connection: count_causes(_dead_letters(connection, queue, wanted))
        )

    def dlq_len(self, queue: str) -> int:
        return self.counts(queue).failed

    def dlq_stats(self, queue: str) -> LetterStats:
        def look(connection: Connection) -> list[tuple[str, bool, bool, int]]:
            return [_figures(record) for record in _records(failed_jobs(connection, queue))]

        found = self.reader.read(look)
        moments = [since_ms for _, _, _, since_ms in found]
        return LetterStats(
            Counter(reason for reason, _, _, _ in found),
            sum(retriable for _, retriable, _, _ in found),
            sum(retried for _, _, retried, _ in found),
            min(moments, default=None),
            max(moments, default=None),
        )

    # -- schedulers, logs, minutes -----------------------------------------------------------

    def scheduler_get(self, queue: str, schedule_id: str) -> Scheduler | None:
        found = self._schedules(queue, schedule_id)
        return scheduler_view(*found[0], self.decode) if found else None

    def scheduler_list(self, queue: str | None, with_data: bool) -> list[Scheduler]:
        loads = self.decode if with_data else None
        return [scheduler_view(*found, loads) for found in self._schedules(queue)]

    def scheduler_preview(self, queue: str, schedule_id: str, n: int) -> list[datetime] | None:
        found = self._schedules(queue, schedule_id)
        return planned_moments(found[0][2], found[0][3], n) if found else None

    def scheduler_history(self, queue: str, schedule_id: str) -> list[ScheduledJob] | None:
        name = schedule_name(queue, schedule_id)
        rows = self.reader.read(lambda connection: find_rest(connection, HISTORY_KIND, name))
        for history in self._parsed(rows, lambda _, body: history_from(body)):
            return history_view(history, self.get_state)
        return [] if self._schedules(queue, schedule_id) else None

    def _schedules(
        self, queue: str | None, schedule_id: str | None = None
    ) -> list[tuple[str, str, Definition, Progress]]:
        """Queue, id, definition and progress of one scheduler, or of all."""

        def look(connection: Connection) -> tuple[list[Any], dict[Any, Any]]:
            progress = dict(list_rest(connection, PROGRESS_KIND))
            return list_rest(connection, SCHEDULE_KIND), progress

        schedules, progress = self.reader.read(look)
        found = []
        for key, body in schedules:
            try:
                name, _, known = text_of(key).partition("\0")
                if (queue not in (None, name)) or (schedule_id not in (None, known)):
                    continue
                definition = definition_from(json.loads(text_of(body)))
                runs = progress_from(json.loads(text_of(progress[key])))[0]
            except (ValueError, TypeError, LookupError, RecursionError) as error:
                _log.warning("scheduler %s is skipped: %r", shown(key), error)
            else:
                found.append((name, known, definition, runs))
        return found

    def job_logs(self, job_id: str, offset: int, limit: int) -> tuple[list[LogLine], int]:
        found = self.reader.read(lambda connection: list_rest_of(connection, LOG_KIND, job_id))
        lines = sorted(line for _, line in self._parsed(found, read_log_line))
        # the newest lines without a gap, like a manager that opens the file
        first = max(0, len(lines) - 1)
        while first and lines[first - 1].number == lines[first].number - 1:
            first -= 1
        return lines[first:][offset : offset + limit], lines[-1].number + 1 if lines else 0

    def minute_counts(self, queue: str, which: int) -> list[MinuteCount]:
        found = self.reader.read(lambda connection: list_rest_of(connection, MINUTES_KIND, queue))
        points: list[tuple[int, int]] = []
        for part in self._parsed(found, partial(read_hour, which)):
            points += part
        return [MinuteCount(ms_to_moment(at), n) for at, n in sorted(points)]

    def _parsed(
        self, rows: list[tuple[Any, Any]], parse: Callable[[str, object], T]
    ) -> Iterator[T]:
        for key, body in rows:
            try:
                yield parse(text_of(key), json.loads(text_of(body)))
            except (ValueError, TypeError, RecursionError) as error:
                _log.warning("%s is skipped: %r", shown(key), error)

    def _counts_and_settings(
        self, queue: str | None
    ) -> tuple[dict[str, JobCounts], dict[str, Any]]:
        now = self.clock.timeline_ms()
        return self.reader.read(
            lambda connection: (count_jobs(connection, now, queue), _settings(connection))
        )

    def _row(self, job_id: str) -> JobRow | None:
        raw = self.reader.read(lambda connection: find_job(connection, job_id))
        return None if raw is None else RowDecoder(_OPTIONS).row(raw, with_payload=True)

    def _jobs(self, rows: list[StoredRow], now: int, *, with_data: bool = True) -> list[Job]:
        decoder = RowDecoder(_OPTIONS)
        jobs = []
        for raw in rows:
            try:
                row = decoder.row(raw, with_payload=with_data)
            except UndecodableRowError as error:
                _log_left_out(error)
            else:
                jobs.append(self._job(row, now, with_data=with_data))
        return jobs

    def _job(self, row: JobRow, now: int, *, with_data: bool = True) -> Job:
        record = _record_of(row)
        if record.state == PENDING:
            high = JobState.PRIORITIZED if record.priority > 0 else JobState.WAITING
            state = JobState.DELAYED if record.run_at_ms > now else high
        else:
            state = _STATES[record.state]
        return Job.of(self.manager, row_of(record, row[SEQ]), state).detach(with_data=with_data)


_ANSWERS: dict[Callable[..., Any], Callable[..., Any]] = {
    dead_letters.count_dead_letters: _FileEngine.dlq_len,
    dead_letters.list_dead_letters: _FileEngine.dlq_entries,
    dead_letters.dead_letter_stats: _FileEngine.dlq_stats,
    dead_letters.dead_letter_causes: _FileEngine.dlq_causes,
    search.overview: _FileEngine.overview,
    search.find_jobs: _FileEngine.find_jobs,
    search.recent_flows: _FileEngine.recent_flows,
    schedule.schedule_history: _FileEngine.scheduler_history,
    workers.log_page: _FileEngine.job_logs,
    metrics.minute_counts: _FileEngine.minute_counts,
    query.counts: _FileEngine.counts,
    query.counts_per_priority: _FileEngine.counts_per_priority,
    query.get_by_custom_id: _FileEngine.get_by_custom_id,
    query.get_job: _FileEngine.get_job,
    query.get_jobs: _FileEngine.get_jobs,
    query.get_result: _FileEngine.get_result,
    query.get_state: _FileEngine.get_state,
    query.is_paused: _FileEngine.is_paused,
    query.iter_jobs: _FileEngine.iter_jobs,
    query.make_queue: _FileEngine.make_queue,
    query.queue_names: _FileEngine.queue_names,
    query.total_counts: _FileEngine.counts,
    schedule.list_schedules: _FileEngine.scheduler_list,
    schedule.get_schedule: _FileEngine.scheduler_get,
    schedule.preview_schedule: _FileEngine.scheduler_preview,
}


# -- rows ------------------------------------------------------------------------------------------


def _record_of(row: JobRow) -> JobRecord:
    record = record_from(row, _QueueStub(row[QUEUE]), row[DATA] or b"")
    if record.state == FAILED:
        extras = record.need_extras()
        if extras.failure is None:
            extras.failure = Failure(FailureReason.UNKNOWN, "")
        if extras.dead_letter is None:
            extras.dead_letter = DeadLetterInfo(record.entered_ms)
    return record


def _records(rows: Iterable[StoredRow]) -> Iterator[JobRecord]:
    """Decodes rows that were read without data. Leaves out damaged ones."""
    decoder = RowDecoder(_OPTIONS)
    for raw in rows:
        try:
            yield _record_of(decoder.row(raw))
        except UndecodableRowError as error:
            _log_left_out(error)


def _matching(
    connection: Connection, rows: Iterable[StoredRow], wanted: JobFilter
) -> Iterator[JobRecord]:
    for record in _records(rows):
        if wanted.text is not None:
            record.data = start_of_payload(connection, record.id, SEARCHED_BYTES)
        if wanted.matches(record):
            yield record


def _dead_letters(
    connection: Connection, queue: str, wanted: DeadLetterFilter
) -> Iterator[JobRecord]:
    return filter(
        wanted.matches_entry, _matching(connection, failed_jobs(connection, queue), wanted.search)
    )


def _with_pause(counts: JobCounts, settings: dict[str, Any]) -> JobCounts:
    if not settings.get("paused"):
        return counts
    return replace(counts, waiting=0, prioritized=0, paused=counts.waiting + counts.prioritized)


def _log_left_out(error: UndecodableRowError) -> None:
    _log.warning("%s; it is skipped", error)


def _figures(record: JobRecord) -> tuple[str, bool, bool, int]:
    """Of a dead letter: the reason, whether it will be retried, whether it was retried, and since
    when it is one."""
    dead_letter, extras = dead_letter_info(record), record.extras
    assert extras is not None and extras.failure is not None
    retriable = dead_letter.next_retry_ms is not None
    return str(extras.failure.reason), retriable, extras.dlq_retries > 0, dead_letter.since_ms


def _settings(connection: Connection) -> dict[str, Any]:
    """The settings of each queue that has any."""
    found = {}
    for key, body in list_rest(connection, "queue"):
        try:
            settings = json.loads(text_of(body))
        except (ValueError, RecursionError):
            continue  # damaged; a manager that opens the file reports it
        if isinstance(settings, dict):
            found[key] = settings
    return found


def _names_a_queue(name: object) -> bool:
    """False for the name in a damaged row."""
    try:
        checked_queue_name(name)
    except ValidationError:
        return False
    return True
