"""The engine that answers queries from a file which another process may have open."""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from functools import partial
from itertools import chain, groupby, islice
from operator import itemgetter
from typing import Any, Concatenate, NoReturn, ParamSpec, TypeVar

from bunqueue_py._arguments import ms_to_datetime, shown
from bunqueue_py.core.clock import Clock
from bunqueue_py.core.engine import explain
from bunqueue_py.core.engine import task_overview as task_overview_module
from bunqueue_py.core.engine.job_calls import JobCalls
from bunqueue_py.core.engine.operation_values import (
    DeadLetterStats,
    Found,
    Page,
    dead_letter_stats_of,
)
from bunqueue_py.core.engine.operations import REPLAY, Queries
from bunqueue_py.core.job import Job, JobManager, not_found_error
from bunqueue_py.core.model.checks import checked_queue_name
from bunqueue_py.core.model.codec import LIMIT, is_int
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.model.figures import MinuteCount, QueueOverview, TaskOverview, queue_overview
from bunqueue_py.core.model.job_logs import LOG_KIND, LogLine, read_log_line
from bunqueue_py.core.model.job_record import (
    ACTIVE,
    BLOCKED,
    CANCELLED,
    COMPLETED,
    FAILED,
    PENDING,
    UNSUCCESSFUL,
    DeadLetterInfo,
    JobRecord,
    links_of,
    named_queue,
)
from bunqueue_py.core.model.links import (
    EDGES_KIND,
    TOMBSTONE_KIND,
    UNLINKED,
    put_edges,
    read_chunk,
    status_of,
    walk_up,
)
from bunqueue_py.core.model.minute_counts import (
    MINUTES_KIND,
    last_hour,
    last_two_hours,
    minutes_name,
    parse_hour,
    read_hour,
    sum_by_hour,
    unpacked,
)
from bunqueue_py.core.model.options import Options
from bunqueue_py.core.model.results import decode
from bunqueue_py.core.model.rows import (
    DATA,
    ENTERED,
    EXTRAS,
    QUEUE,
    RESULT,
    RESULT_SIZE,
    SEQ,
    STATE,
    JobRow,
    record_from,
    row_of,
)
from bunqueue_py.core.model.schedule import (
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
    progress_from,
    schedule_name,
    scheduled_times,
    scheduler_view,
    timeline_gap_ms,
)
from bunqueue_py.core.model.search import (
    ALL_JOBS,
    SEARCHED_BYTES,
    CauseCount,
    JobFilter,
    cannot_match,
    count_causes,
    flow_roots,
)
from bunqueue_py.core.model.selection import (
    NO_LIMIT,
    Cursor,
    Load,
    Order,
    Scope,
    Window,
    linked_among,
    take,
)
from bunqueue_py.core.model.sequences import is_open
from bunqueue_py.core.model.states import PENDING_STATES, UNFINISHED
from bunqueue_py.core.model.steps import STEP_KIND, JobSteps, StepRow, read_step
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import ManagerClosedError, ResultExpiredError, StorageError, ValidationError
from bunqueue_py.sqlite.connection import Connection
from bunqueue_py.sqlite.reader import (
    Reader,
    StoredRow,
    count_in_states,
    count_jobs,
    count_priorities,
    find_job,
    find_metadata,
    is_scan_quicker,
    jobs_after,
    jobs_by_queue,
    jobs_with_text,
    linked_jobs,
    list_metadata,
    list_metadata_of,
    oldest_ready,
    select_jobs,
    start_of_payload,
    uncompleted_linked_jobs,
)
from bunqueue_py.sqlite.rows import RowDecoder, UndecodableRowError, text_of
from bunqueue_py.types import FailureReason, JobCounts, JobState

P = ParamSpec("P")
T = TypeVar("T")

_log = get_logger("bunqueue_py.storage")

_PAGE = 200
"""How many jobs `iter_jobs` reads at a time."""

# the longest timeline that any manager can have written
_OPTIONS = Options(max_timeline=1_000)

_STATES = {
    BLOCKED: JobState.WAITING_CHILDREN,
    ACTIVE: JobState.ACTIVE,
    COMPLETED: JobState.COMPLETED,
    FAILED: JobState.FAILED,
    CANCELLED: JobState.CANCELLED,
}


class ReadonlyEngine(Queries):
    """Answers the `Queries` from the file, and refuses all other `Operations`."""

    may_block = runs_threads = False

    def __init__(
        self, manager: JobManager, reader: Reader, loads: Callable[[bytes], Any], clock: Clock
    ) -> None:
        self.manager = manager
        self.reader = reader
        self.decode = loads
        self.clock = clock
        self.closed = False

    def check_open(self) -> None:
        if self.closed:
            raise ManagerClosedError("this read-only view is closed; open another")

    def refuse(self, call: str) -> NoReturn:
        """Raises the error for a call that a read-only view cannot answer."""
        self.check_open()
        raise StorageError(
            f"{call} is not possible here: this is a read-only view of {shown(self.reader.path)}. "
            "Use the QueueManager that has the file open, in its own process"
        )

    def set_paused(self, queue: str, paused: bool) -> NoReturn:
        self.refuse("pause" if paused else "resume")

    def is_empty(self, queue: str) -> NoReturn:
        self.refuse("wait_until_empty")

    def _read(
        self, read: Callable[Concatenate[Connection, P], T], /, *args: P.args, **options: P.kwargs
    ) -> T:
        self.check_open()
        return self.reader.read(lambda connection: read(connection, *args, **options))

    # -- jobs --------------------------------------------------------------------------------

    def queue_names(self) -> list[str]:
        counts, settings = self._counts_and_settings(None)
        return sorted(filter(_names_a_queue, counts.keys() | settings.keys()))

    def make_queue(self, name: str) -> None:
        """Does nothing. `Queue(name, view)` also works for a queue that does not exist."""
        self.check_open()

    def total_counts(self) -> JobCounts:
        return self.counts()

    def counts(self, queue: str | None = None) -> JobCounts:
        counts, settings = self._counts_and_settings(queue)
        sums: Counter[str] = Counter()
        for name, job_counts in counts.items():
            sums.update(vars(_with_pause(job_counts, settings.get(name, {}))))
        return JobCounts(**sums)

    def overview(self) -> list[QueueOverview]:
        now = self.clock.timeline_ms()

        def minutes_of(connection: Connection, name: str) -> list[int]:
            hours = {}
            for hour in last_two_hours(now):
                rows = find_metadata(connection, MINUTES_KIND, minutes_name(name, hour))
                hours[hour] = next(_parsed(rows, lambda _, body: unpacked(str(body))), [])
            return last_hour(hours, now)

        def read(connection: Connection) -> list[QueueOverview]:
            counts = count_jobs(connection, now)
            oldest = oldest_ready(connection, now)
            settings = _settings(connection)
            paused_groups = _paused_groups(connection)
            queues = []
            for name in sorted(filter(_names_a_queue, counts.keys() | settings.keys())):
                queue_settings = settings.get(name, {})
                facts = explain.QueueFacts(name, now, bool(queue_settings.get("paused")))
                paused_at: Any = queue_settings.get("paused_at")
                held_groups = _with_ready_jobs(connection, name, paused_groups[name], now)
                queues.append(
                    queue_overview(
                        name,
                        _with_pause(counts.get(name, JobCounts()), queue_settings),
                        now - oldest[name] if name in oldest else None,
                        facts.paused,
                        paused_at if is_int(paused_at, 0, LIMIT) else None,
                        None,
                        minutes_of(connection, name),
                        obstacles=explain.queue_obstacles(facts, held_groups),
                        paused_groups=paused_groups[name],
                    )
                )
            return queues

        return self._read(read)

    def task_overview(self, queue: str | None) -> list[TaskOverview]:
        return self._read(_task_overview, queue, self.clock.timeline_ms())

    def counts_per_priority(self, queue: str) -> dict[int, int]:
        return self._read(count_priorities, queue)

    def is_paused(self, queue: str) -> bool:
        return bool(self._read(_settings).get(queue, {}).get("paused"))

    def get_job(self, job_id: str, all_edges: bool = True) -> Job | None:
        row = _decoded(self._read(find_job, job_id))
        return None if row is None else self._job(row, self.clock.timeline_ms())

    def get_many(self, job_ids: Sequence[str], with_data: bool = True) -> list[Job]:
        rows = self._read(lambda connection: [find_job(connection, each) for each in job_ids])
        return self._jobs([row for row in rows if row is not None], self.clock.timeline_ms())

    def ids_below(self, job_id: str) -> list[str]:
        return []  # Reading the jobs level by level is no slower here.

    def completed_before_deletion(self, job_ids: Sequence[str]) -> list[str]:
        def has_completed(key: str, body: Any) -> tuple[str, bool]:
            _, _, _, failure, *_ = body
            return key, failure is None

        def read(connection: Connection) -> list[tuple[Any, Any]]:
            return [row for i in job_ids for row in find_metadata(connection, TOMBSTONE_KIND, i)]

        return [key for key, completed in _parsed(self._read(read), has_completed) if completed]

    def get_by_custom_id(self, queue: str, custom_id: str) -> Job | None:
        def find(connection: Connection) -> StoredRow | None:
            for record in _records(jobs_with_text(connection, queue, custom_id)):
                if record.custom_id == custom_id:
                    return find_job(connection, record.id)
            return None

        row = _decoded(self._read(find))
        return None if row is None else self._job(row, self.clock.timeline_ms())

    def get_state(self, job_id: str) -> JobState:
        job = self.get_job(job_id)
        return JobState.UNKNOWN if job is None else job.state

    def head_before(self, job_id: str) -> Job | None:
        job = self.get_job(job_id)
        if job is None or job.sequence is None or not is_open(_record_of(job._row)):
            return None
        scope = Scope(job.queue, [*UNFINISHED, JobState.FAILED])
        wanted = JobFilter(sequence=job.sequence)
        now = self.clock.timeline_ms()

        def find(connection: Connection) -> str:
            records = _candidates(connection, scope, wanted, Window(Order.OLDEST, Load.IDS), now)
            turns = ((each.ensure_own_extras().turn, each.id) for each in records if is_open(each))
            return min(turns, default=(0, job_id))[1]

        head_id = self._read(find)
        return None if head_id == job_id else self.get_job(head_id)

    def why_waiting(self, job_id: str) -> str | None:
        job = self.get_job(job_id)
        if job is None:
            raise not_found_error(job_id)
        obstacles = partial(self._obstacles, job)
        return explain.why_waiting(_record_of(job._row), job.state, self._describe(job), obstacles)

    def _describe(self, job: Job) -> str:
        def place_of(other_id: str) -> tuple[JobState, str] | None:
            other = self.get_job(other_id)
            return None if other is None else (other.state, other.queue)

        now = self.clock.timeline_ms()
        return explain.describe_job(_record_of(job._row), job.state, now, now, place_of)

    def _obstacles(self, job: Job) -> list[str]:
        if job.state not in PENDING_STATES:
            return []
        if job.sequence is not None and (head := self.head_before(job.id)) is not None:
            about_head = [self._describe(head), *self._obstacles(head)]
            return [explain.behind_head(_record_of(head._row), about_head)]
        paused = [name for name in self._read(_paused_groups)[job.queue] if name == job.group]
        group = explain.GroupFacts(paused[0], True, explain.NO_LIMIT) if paused else None
        facts = explain.QueueFacts(job.queue, self.clock.timeline_ms(), self.is_paused(job.queue))
        return explain.job_obstacles(job.state, facts, group)

    def dependents_above(self, job_id: str) -> dict[str, list[str]]:
        dependents = self._read(_dependents)
        return walk_up(job_id, lambda other: dependents.get(other, ()))

    def get_result(self, job_id: str) -> Any:
        row = _decoded(self._read(find_job, job_id))
        if row is None or row[STATE] != COMPLETED or row[RESULT_SIZE] < 0:
            return None
        data = row[RESULT]
        what = f"the result of job {row[0]}"
        if data is None:
            raise ResultExpiredError(f"{what} was evicted by newer results")
        return decode(self.decode, data, what)

    def select(self, scope: Scope, wanted: JobFilter, window: Window) -> Page:
        now = self.clock.timeline_ms()
        with_data = window.load is Load.DATA
        if window.order is Order.ANY:
            return self._read(self._next_page, scope, window.cursor, now)
        if not window.is_plain_page(scope, wanted):
            return self._read(self._search, scope, wanted, window, now)
        rows = self._read(
            lambda c: list(select_jobs(c, scope, wanted, window, now, with_data=with_data))
        )
        return Page(self._jobs(rows, now, with_data=with_data))

    def _next_page(
        self, connection: Connection, scope: Scope, cursor: Cursor | None, now: int
    ) -> Page:
        queue, states = scope.queue, scope.states
        assert queue is not None
        after, scans = cursor or ("", is_scan_quicker(connection, queue, states, _PAGE))
        rows = jobs_after(connection, queue, states, now, after=after, limit=_PAGE, scans=scans)
        # The id of a damaged row may not be text. Such ids come last.
        after = next((row[0] for row in reversed(rows) if isinstance(row[0], str)), "")
        is_last = len(rows) < _PAGE or not after
        return Page(self._jobs(rows, now), cursor=None if is_last else (after, scans))

    def _search(
        self, connection: Connection, scope: Scope, wanted: JobFilter, window: Window, now: int
    ) -> Page:
        candidates = _candidates(connection, scope, wanted, window, now)
        records, matches, is_cut_short, last = take(
            window, candidates, lambda some: _matching(connection, some, wanted)
        )
        cursor = None
        if last is not None:
            is_due = last.state == PENDING and last.run_at_ms <= max(now, last.entered_ms)
            entered_ms = max(last.entered_ms, last.run_at_ms) if is_due else last.entered_ms
            cursor = last.run_at_ms if window.order is Order.SOONEST else entered_ms, last.id
        ids = [record.id for record in records]
        if window.load is Load.IDS:
            for record in records:
                # The edges are in rows of their own if they are too many for the job's row.
                if (links := links_of(record)) is not None and not links.edges:
                    _add_edges(connection, record)
            return Page((), ids, linked_among(records), matches, is_cut_short, cursor)
        with_data = window.load is Load.DATA
        rows = [row for each in ids if (row := find_job(connection, each, with_data=with_data))]
        return Page(
            self._jobs(rows, now, with_data=with_data), (), {}, matches, is_cut_short, cursor
        )

    def count(self, queue: str | None, states: Sequence[JobState]) -> int:
        return self._read(count_in_states, queue, states, self.clock.timeline_ms())

    def recent_flows(self, limit: int, look_at: int) -> Found:
        def read(connection: Connection) -> tuple[list[JobRecord], int]:
            rows, total = linked_jobs(connection, look_at)
            records = {record.id: record for record in _records(rows)}
            chunks = list_metadata(connection, EDGES_KIND)
            for key, edges in _parsed(chunks, lambda key, body: (key, read_chunk(body))):
                record = records.get(key.partition("\0")[0])
                links = None if record is None else links_of(record)
                if links is not None:
                    put_edges(links, edges)
            return flow_roots(records.values()), total

        roots, total = self._read(read)
        now = self.clock.timeline_ms()
        page = [self._job(row_of(root, 0), now, with_data=False) for root in roots[:limit]]
        return [*page], len(roots), min(total, look_at), total

    # -- dead letters ------------------------------------------------------------------------

    def dead_letter_causes(self, scope: Scope, wanted: JobFilter) -> list[CauseCount]:
        return self._read(lambda connection: count_causes(_dead_letters(connection, scope, wanted)))

    def dead_letter_stats(self, queue: str) -> DeadLetterStats:
        return self._read(
            lambda c: dead_letter_stats_of(
                _dead_letters(c, Scope(queue, [JobState.FAILED]), ALL_JOBS)
            )
        )

    # -- schedulers, logs, minutes -----------------------------------------------------------

    def get_schedule(self, queue: str, schedule_id: str) -> Scheduler | None:
        schedules = self._schedules(queue, schedule_id)
        return scheduler_view(*schedules[0], self.decode) if schedules else None

    def list_schedules(self, queue: str | None, with_data: bool) -> list[Scheduler]:
        loads = self.decode if with_data else None
        return [scheduler_view(*schedule, loads) for schedule in self._schedules(queue)]

    def preview_schedule(self, queue: str, schedule_id: str, n: int) -> list[datetime] | None:
        schedules = self._schedules(queue, schedule_id)
        return scheduled_times(schedules[0][2], schedules[0][3], n) if schedules else None

    def schedule_histories(
        self, keys: Sequence[tuple[str, str]]
    ) -> list[list[ScheduledJob] | None]:
        return [self._history(*key) for key in keys]

    def _history(self, queue: str, schedule_id: str) -> list[ScheduledJob] | None:
        name = schedule_name(queue, schedule_id)
        rows = self._read(find_metadata, HISTORY_KIND, name)
        for history in _parsed(rows, lambda _, body: history_from(body)):
            return history_view(history, self.get_state)
        return [] if self._schedules(queue, schedule_id) else None

    def _schedules(
        self, queue: str | None, schedule_id: str | None = None
    ) -> list[tuple[str, str, Definition, Progress]]:
        """Queue, id, definition and progress of one scheduler, or of all."""

        def read(connection: Connection) -> tuple[list[Any], dict[Any, Any]]:
            if queue is not None and schedule_id is not None:
                key = schedule_name(queue, schedule_id)
                progress = dict(find_metadata(connection, PROGRESS_KIND, key))
                return find_metadata(connection, SCHEDULE_KIND, key), progress
            progress = dict(list_metadata(connection, PROGRESS_KIND))
            return list_metadata(connection, SCHEDULE_KIND), progress

        schedules, progress = self._read(read)
        matches = []
        for key, body in schedules:
            try:
                name, _, stored_id = text_of(key).partition("\0")
                if queue not in (None, name):
                    continue
                definition = definition_from(json.loads(text_of(body)))
                runs, *written = progress_from(json.loads(text_of(progress[key])))
                runs = runs.moved(timeline_gap_ms(*written), definition.timing)
            except (ValueError, TypeError, LookupError, RecursionError) as error:
                _log.warning("scheduler %s is skipped: %r", shown(key), error)
            else:
                matches.append((name, stored_id, definition, runs))
        return matches

    def read_steps(self, job_id: str) -> list[StepRow]:
        def read(connection: Connection) -> list[tuple[Any, Any]]:
            if find_job(connection, job_id) is None:
                raise not_found_error(job_id)
            return list_metadata_of(connection, STEP_KIND, job_id)

        return JobSteps(_parsed(self._read(read), read_step)).all()

    def log_page(self, job_id: str, offset: int, limit: int) -> tuple[list[LogLine], int]:
        rows = self._read(list_metadata_of, LOG_KIND, job_id)
        lines = sorted(line for _, line in _parsed(rows, read_log_line))
        # Keep only the newest consecutive lines, as a manager does when it opens the file.
        first = max(0, len(lines) - 1)
        while first and lines[first - 1].number == lines[first].number - 1:
            first -= 1
        return lines[first:][offset : offset + limit], lines[-1].number + 1 if lines else 0

    def minute_counts(self, queue: str, which: int) -> list[MinuteCount]:
        rows = self._read(list_metadata_of, MINUTES_KIND, queue)
        points = chain.from_iterable(_parsed(rows, partial(read_hour, which)))
        return [MinuteCount(ms_to_datetime(at), n) for at, n in sorted(points)]

    def hour_counts(self, first: int, hours: int) -> list[list[int]]:
        rows = self._read(list_metadata, MINUTES_KIND)
        counts = _parsed(
            rows, lambda key, body: (parse_hour(key.partition("\0")[2]), unpacked(str(body)))
        )
        return sum_by_hour(counts, first, hours)

    def _counts_and_settings(
        self, queue: str | None
    ) -> tuple[dict[str, JobCounts], dict[str, Any]]:
        now = self.clock.timeline_ms()
        return self._read(
            lambda connection: (count_jobs(connection, now, queue), _settings(connection))
        )

    def _jobs(self, rows: list[StoredRow], now: int, *, with_data: bool = True) -> list[Job]:
        return [self._job(row, now, with_data=with_data) for row in _intact(rows, with_data)]

    def _job(self, row: JobRow, now: int, *, with_data: bool = True) -> Job:
        record = _record_of(row)
        if _has_rows_of_edges(row):
            self._read(_add_edges, record)
        if record.state == PENDING:
            high = JobState.PRIORITIZED if record.priority > 0 else JobState.WAITING
            state = JobState.DELAYED if record.run_at_ms > max(now, record.entered_ms) else high
        else:
            state = _STATES[record.state]
        return Job.of(self.manager, row_of(record, row[SEQ]), state).detach(with_data=with_data)


# -- refusals --------------------------------------------------------------------------------------

_PUBLIC_NAMES = {
    "remove_job": "remove",
    "retry_job": "retry",
    "retry_completed": "retry_all",
    "cancel_job": "cancel",
    "cancel_matching": "cancel",
    "discard_job": "discard",
    "promote_job": "promote",
    "set_group_paused": "pause or resume",
    "set_rate": "set_rate_limit",
    "clear_rate": "clear_rate_limit",
    "limits_of": "limits.status",
    "key_owner": "deduplication.owner",
    "release_key": "deduplication.release",
    "configure_stalls": "stalls.configure",
    "get_stall_settings": "stalls.config",
    "configure_dead_letters": "dlq.configure",
    "get_dlq_settings": "dlq.config",
    "retry_dead_letters": "retry_all",
    "purge_dead_letters": "dlq.purge",
    "upsert_schedule": "schedulers.upsert",
    "remove_schedule": "schedulers.remove",
    "set_schedule_paused": "schedulers.pause or resume",
    "run_schedule_now": "schedulers.run_now",
}
"""If the public call for an operation has another name, a refusal uses that name."""


def _refusing_method(call: str) -> Callable[..., NoReturn]:
    return lambda engine, *args, **options: ReadonlyEngine.refuse(engine, call)


for _name in JobCalls.__abstractmethods__.union(REPLAY).difference(dir(ReadonlyEngine)):
    setattr(ReadonlyEngine, _name, _refusing_method(_PUBLIC_NAMES.get(_name, _name)))


# -- rows ------------------------------------------------------------------------------------------


def _record_of(row: JobRow) -> JobRecord:
    record = record_from(row, named_queue(row[QUEUE]), row[DATA] or b"")
    if record.state in UNSUCCESSFUL:
        extras = record.ensure_own_extras()
        if extras.failure is None:
            extras.failure = Failure(FailureReason.UNKNOWN, "")
        if extras.dead_letter is None:
            extras.dead_letter = DeadLetterInfo(record.entered_ms)
    return record


def _has_rows_of_edges(row: JobRow) -> bool:
    links = None if row[EXTRAS] is None else row[EXTRAS].links
    return links is not None and isinstance(links.edges, int)


def _add_edges(connection: Connection, record: JobRecord) -> None:
    """Loads the job's links to its dependencies and children into the record. They are stored
    separately if they are too many for the job's own row."""
    if (links := links_of(record)) is not None:
        chunks = list_metadata_of(connection, EDGES_KIND, record.id)
        for edges in _parsed(chunks, lambda _, body: read_chunk(body)):
            put_edges(links, edges)


def _dependents(connection: Connection) -> dict[str, list[str]]:
    """The dependents of every job. The file has no index for them, so one pass reads them all."""
    dependents = defaultdict(list)
    for row in _intact(uncompleted_linked_jobs(connection), with_payload=False):
        record = _record_of(row)
        if _has_rows_of_edges(row):
            _add_edges(connection, record)
        links = links_of(record)
        for other, code in () if links is None else links.edges.items():
            if status_of(code) != UNLINKED:
                dependents[other].append(record.id)
    return dependents


def _decoded(raw: StoredRow | None) -> JobRow | None:
    return None if raw is None else RowDecoder(_OPTIONS).row(raw, with_payload=True)


def _intact(rows: Iterable[StoredRow], with_payload: bool) -> Iterator[JobRow]:
    """Decodes the rows, and leaves out damaged ones."""
    decoder = RowDecoder(_OPTIONS)
    for raw in rows:
        try:
            yield decoder.row(raw, with_payload=with_payload)
        except UndecodableRowError as error:
            _log.warning("%s; it is skipped", error)


def _records(rows: Iterable[StoredRow]) -> Iterator[JobRecord]:
    return map(_record_of, _intact(rows, with_payload=False))


def _candidates(
    connection: Connection, scope: Scope, wanted: JobFilter, window: Window, now: int
) -> Iterator[JobRecord]:
    """The jobs in the scope that have the filter's labels, in order."""
    if cannot_match(wanted):
        return
    # With a limit, SQLite keeps only that many rows while it sorts. It needs some more than the
    # caller, for the damaged ones.
    is_exact = wanted.labels() == ALL_JOBS and not scope.skips
    limit = window.needed(wanted) + _PAGE if is_exact else NO_LIMIT
    rows = select_jobs(connection, scope, wanted, window._replace(offset=0, limit=limit), now)
    records = (r for r in _records(rows) if wanted.has_labels(r) and not scope.is_skipped(r))
    yield from islice(records, window.needed(wanted))


def _matching(
    connection: Connection, records: Iterable[JobRecord], wanted: JobFilter
) -> Iterator[JobRecord]:
    for record in records:
        has_text = wanted.text is not None
        payload = start_of_payload(connection, record.id, SEARCHED_BYTES) if has_text else None
        if wanted.matches(record, payload):
            yield record


def _dead_letters(connection: Connection, scope: Scope, wanted: JobFilter) -> Iterator[JobRecord]:
    records = _candidates(connection, scope, wanted, Window(Order.OLDEST, Load.IDS), 0)
    return _matching(connection, records, wanted)


def _task_overview(connection: Connection, queue: str | None, now: int) -> list[TaskOverview]:
    tallies: dict[str, task_overview_module.TaskTally] = {}
    for state in task_overview_module.COLUMNS:
        for name, rows in groupby(jobs_by_queue(connection, queue, state, now), itemgetter(QUEUE)):
            _count_rows(rows, state, tallies.setdefault(name, task_overview_module.TaskTally(name)))
    names = sorted(filter(_names_a_queue, tallies))
    return [row for name in names for row in tallies[name].rows(now)]


def _count_rows(
    rows: Iterator[tuple[Any, ...]], state: JobState, tally: task_overview_module.TaskTally
) -> None:
    """Counts rows of `jobs_by_queue`, and decodes only those that come without their name."""

    def unnamed() -> Iterator[StoredRow]:
        for row in islice(rows, task_overview_module.MAX_JOBS):
            if isinstance(name := row[-1], str):
                tally.add(state, name, row[ENTERED], None)
            else:
                yield row[:-1]

    for record in _records(unnamed()):
        entered_ms = record.entered_ms
        if record.state == PENDING:
            entered_ms = max(entered_ms, record.run_at_ms)  # A job begins to wait when it is due.
        tally.add_record(state, record, entered_ms)
    tally.partial |= next(rows, None) is not None


def _with_pause(counts: JobCounts, settings: dict[str, Any]) -> JobCounts:
    if not settings.get("paused"):
        return counts
    return replace(counts, waiting=0, prioritized=0, paused=counts.waiting + counts.prioritized)


def _parsed(rows: list[tuple[Any, Any]], parse: Callable[[str, object], T]) -> Iterator[T]:
    for key, body in rows:
        try:
            yield parse(text_of(key), json.loads(text_of(body)))
        except (ValueError, TypeError, RecursionError) as error:
            _log.warning("%s is skipped: %r", shown(key), error)


def _paused_groups(connection: Connection) -> dict[str, list[str]]:
    """The names of the paused groups, by queue."""
    by_queue = defaultdict(list)
    for key, settings in _settings(connection, "group").items():
        if settings.get("paused") and isinstance(key, str):
            queue, _, group = key.partition("\0")
            by_queue[queue].append(group)
    return by_queue


def _with_ready_jobs(
    connection: Connection, queue: str, paused_groups: list[str], now: int
) -> list[explain.GroupFacts]:
    """Returns the paused groups that have a ready job. Checks only the first ten, since each needs
    a search."""
    return [
        explain.GroupFacts(name, True, explain.NO_LIMIT)
        for name in paused_groups[:10]
        if any(
            record.state == PENDING
            and record.run_at_ms <= max(now, record.entered_ms)
            and record.ensure_own_extras().group == name
            for record in _records(jobs_with_text(connection, queue, name))
        )
    ]


def _settings(connection: Connection, kind: str = "queue") -> dict[str, Any]:
    """The settings of each queue or group that has any."""
    by_queue = {}
    for key, body in list_metadata(connection, kind):
        try:
            settings = json.loads(text_of(body))
        except (ValueError, RecursionError):
            continue  # damaged; a manager that opens the file reports it
        if isinstance(settings, dict):
            by_queue[key] = settings
    return by_queue


def _names_a_queue(name: object) -> bool:
    """Whether this is a valid queue name. The name in a damaged row may not be."""
    try:
        checked_queue_name(name)
    except ValidationError:
        return False
    return True
