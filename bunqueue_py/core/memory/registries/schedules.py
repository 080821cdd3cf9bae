"""The schedulers of all queues, ordered by when they fire next."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from heapq import heapify, heappop, heappush
from operator import itemgetter
from typing import NamedTuple

from bunqueue_py.core.engine.schedules import Template
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.model.options import PerJobOptions
from bunqueue_py.core.model.schedule import MAX_HISTORY, Definition, History, Progress
from bunqueue_py.core.model.timing import CORRECTION_MS
from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.types import JobState

SWEEP_AT = 64
"""The heap of an `_Index` is compacted only if it has more obsolete entries than this."""


_UNPLANNED = Progress(None)


@dataclass(eq=False, slots=True, repr=False)
class Schedule:
    """One scheduler. It is guarded by the lock of its queue's shard.

    - `definition`, `progress`: immutable objects, which an update replaces.
    - `armed_ms`: when the scheduler fires next, or `None` if it is not set to fire.
    - `armed_by_wall`: whether `armed_ms` is on the wall clock rather than the monotonic clock.
    - `staged`: by id, its jobs that are being saved and are not in the queue yet.
    - `error`: the error that its last firing raised, if any.
    """

    queue: QueueState
    id: str
    definition: Definition
    template: Template
    progress: Progress = _UNPLANNED
    number: int = 0
    armed_ms: int | None = None
    armed_by_wall: bool = False
    gone: bool = False
    staged: dict[str, JobRecord] = field(default_factory=dict)
    history: History = field(default_factory=dict)
    error: str | None = None


class Staged(NamedTuple):
    """A scheduler's job that is enqueued only when the commit with the number `commit` is on disk.
    `planned_ms` is its scheduled time, on the scheduler's clock."""

    commit: int
    schedule: Schedule
    record: JobRecord
    per_job: PerJobOptions
    planned_ms: int


_log = get_logger("bunqueue_py.schedules")
_DOUBT_MS = 86_400_000
_OLD_DATE = (
    "the date is %d days earlier than when the file was last used. Cron schedulers wait until it "
    "is corrected, or follow it once this process has run for a day"
)


class _Index:
    """A heap of (next firing time, number, scheduler), for either the wall clock or the engine's
    monotonic clock.

    When a scheduler is rescheduled or removed, its old entry stays in the heap and is called stale.
    A stale entry is dropped when it reaches the head, or when half of the heap is stale.

    A `SortedList` would need no stale entries, but Ctrl-C inside one of its methods can corrupt it.
    All shards share this index, and the others may use it before it is repaired.
    """

    __slots__ = ("_by_wall", "heap", "stale")

    def __init__(self, *, by_wall: bool) -> None:
        self._by_wall = by_wall
        self.stale = 0
        self.heap: list[tuple[int, int, Schedule]] = []

    def _counts(self, entry: tuple[int, int, Schedule]) -> bool:
        schedule = entry[2]
        return schedule.armed_ms == entry[0] and schedule.armed_by_wall is self._by_wall

    def leave(self) -> None:
        """Counts one more stale heap entry, after a scheduler was rescheduled or removed. Compacts
        the heap if it has too many stale entries."""
        heap = self.heap
        self.stale += 1
        if self.stale > SWEEP_AT and self.stale * 2 > len(heap):
            # A scheduler whose time was changed and changed back has two equal entries. Keep one.
            kept = list({entry[:2]: entry for entry in heap if self._counts(entry)}.values())
            heapify(kept)
            self.heap = kept
            self.stale = 0
        self.tidy()

    def tidy(self) -> None:
        """Removes stale entries from the head."""
        while self.heap and not self._counts(self.heap[0]):
            heappop(self.heap)
            self.stale -= 1

    def due(self, clock: int, limit: int) -> list[tuple[int, Schedule]]:
        """Up to `limit` schedulers that are due at that time, in order, each with how late it is.

        This walks the heap instead of popping the entries and pushing them back, since Ctrl-C in
        between would lose them.
        """
        self.tidy()  # An interrupted call may have left a stale entry at the head.
        heap = self.heap
        if not heap or heap[0][0] > clock:
            return []
        # The dictionary removes duplicates: a scheduler whose time was changed and changed back has
        # two entries in the heap.
        late_ms: dict[Schedule, int] = {}
        candidates = [(heap[0], 0)]
        while candidates and len(late_ms) < limit:
            entry, position = heappop(candidates)
            time_ms, _, schedule = entry
            if self._counts(entry):
                late_ms[schedule] = clock - time_ms
            for child in (2 * position + 1, 2 * position + 2):
                if child < len(heap) and heap[child][0] <= clock:
                    heappush(candidates, (heap[child], child))
        return [(late, schedule) for schedule, late in late_ms.items()]

    def standing(self) -> list[tuple[int, Schedule]]:
        """All schedulers in order, each with its time."""
        entries = {entry[:2]: entry for entry in self.heap if self._counts(entry)}
        return [(time_ms, entries[time_ms, number][2]) for time_ms, number in sorted(entries)]


def _namespace(schedule_id: str) -> str:
    """The id up to and including its first colon; empty if it has none."""
    return schedule_id[: schedule_id.find(":") + 1]


class Schedules:
    """All schedulers by queue and id, and in two indexes by their next firing time: one for the
    engine's monotonic clock, one for the wall clock. Setting a firing time takes O(log n).

    - `opened_ms`: when the manager was opened.
    - `offset_ms`: how far the wall clock was ahead of the monotonic clock at the last check.
    - `staged`: the fired jobs that enter their queues once they are on disk, oldest first.
    - `asked`: whether the storage will call back after the commit of the first job in `staged`.
    - `late_ms`: how late the latest firing was.
    - `missed_by_time`, `missed_by_wall`: a cut-off time on each clock. A run that was scheduled
      before that time and has not fired counts as missed: no process ran, the process was frozen,
      or the clock jumped.
    """

    def __init__(self, opened_ms: int, offset_ms: int) -> None:
        self._lock = make_lock("schedules", LEAF)
        self._by_time = _Index(by_wall=False)
        self._by_wall = _Index(by_wall=True)
        self._members: dict[int, Schedule] = {}
        self._by_namespace: dict[str, dict[int, Schedule]] = {}
        self._next_number = 0
        self.of_queue: dict[str, dict[str, Schedule]] = {}
        #: Maps the id of each job in a scheduler's `history` to that scheduler.
        self.of_job: dict[str, Schedule] = {}
        self.opened_ms = opened_ms
        self.offset_ms = offset_ms
        self.staged: deque[Staged] = deque()
        self.asked = False
        #: whether all schedulers are suspended until a worker starts or a scheduler is defined
        self.is_dormant = False
        self.fired = 0
        self.late_ms = 0
        self.missed_by_time = self.missed_by_wall = 0
        #: After a start with an old date: when on the timeline that date is accepted, and the
        #: latest system time at which a cron scheduler was stored.
        self._doubt: tuple[int, int] | None = None

    def note_stored(self, written_ms: int, now: int, wall: int) -> None:
        """Notes when a cron scheduler that is being loaded was stored. If that is far ahead, the
        schedulers wait for the date to be corrected, because they would otherwise repeat runs."""
        if wall < written_ms - CORRECTION_MS:
            if self._doubt is None:
                _log.warning(_OLD_DATE, (written_ms - wall) // _DOUBT_MS)
            self._doubt = now + _DOUBT_MS, max(written_ms, self._doubt[1] if self._doubt else 0)

    @property
    def doubts_date(self) -> bool:
        """Whether `accepts_old_date` has yet to decide."""
        return self._doubt is not None

    def accepts_old_date(self, now: int, wall: int) -> bool:
        """Returns True once if an old date has lasted for a day. The stored one was wrong then."""
        if self._doubt is None or now < self._doubt[0]:
            return False
        written_ms = self._doubt[1]
        self._doubt = None
        return wall < written_ms - CORRECTION_MS

    def __len__(self) -> int:
        return len(self._members)

    def find(self, queue: str, schedule_id: str) -> Schedule | None:
        """The scheduler of that queue and id."""
        return self.of_queue.get(queue, {}).get(schedule_id)

    def refer_to(self, queue: str) -> bool:
        """Whether schedulers still need the queue: it has a scheduler, or a removed scheduler's
        last job is still being saved and has yet to enter the queue."""
        if queue in self.of_queue:
            return True
        return any(item.record.queue.name == queue for item in self.staged.copy())

    def of(self, queue: str | None) -> list[Schedule]:
        """The schedulers of the queue, or of all queues, sorted by queue and id."""
        with self._lock:
            names = [queue] if queue is not None else sorted(self.of_queue)
            parts = [self.of_queue.get(name, {}) for name in names]
            return [part[schedule_id] for part in parts for schedule_id in sorted(part)]

    def with_prefix(self, prefix: str) -> list[Schedule]:
        """The schedulers whose ids begin with the prefix, which contains a colon."""
        with self._lock:
            similar = list(self._by_namespace.get(_namespace(prefix), {}).values())
        found = [each for each in similar if each.id.startswith(prefix)]
        # Ctrl-C in `add` or `remove` can leave a scheduler in `_by_namespace` that does not exist
        # otherwise, so check each match.
        return [each for each in found if self.find(each.queue.name, each.id) is each]

    def add(self, schedule: Schedule) -> None:
        """Adds a new scheduler. It does not fire until `arm` gives it a time."""
        with self._lock:
            self._next_number += 1
            schedule.number = self._next_number
            self._members[schedule.number] = schedule
            self._by_namespace.setdefault(_namespace(schedule.id), {})[schedule.number] = schedule
            self.of_queue.setdefault(schedule.queue.name, {})[schedule.id] = schedule

    def remove(self, schedule: Schedule) -> None:
        """Removes the scheduler from all indexes, and sets its `gone` flag."""
        with self._lock:
            self._move(schedule, None, schedule.armed_by_wall)
            name = schedule.queue.name
            # Unlist the scheduler before it is marked as gone. Otherwise Ctrl-C in between would
            # leave a scheduler that is listed and never fires.
            del self.of_queue[name][schedule.id]
            schedule.gone = True
            del self._members[schedule.number]
            if not self.of_queue[name]:
                del self.of_queue[name]
            namespace = _namespace(schedule.id)
            del self._by_namespace[namespace][schedule.number]
            if not self._by_namespace[namespace]:
                del self._by_namespace[namespace]
        for job_id in schedule.history:
            self.of_job.pop(job_id, None)

    def rebuild(self) -> None:
        """Makes the other indexes agree with `of_queue`, after an interrupted change."""
        with self._lock:
            self._index_again()

    def _index_again(self) -> None:
        self.of_queue = {name: part for name, part in self.of_queue.items() if part}
        members = {each.number: each for part in self.of_queue.values() for each in part.values()}
        by_namespace: dict[str, dict[int, Schedule]] = {}
        by_time = _Index(by_wall=False)
        by_wall = _Index(by_wall=True)
        for number, schedule in members.items():
            by_namespace.setdefault(_namespace(schedule.id), {})[number] = schedule
            if schedule.armed_ms is not None:
                index = by_wall if schedule.armed_by_wall else by_time
                heappush(index.heap, (schedule.armed_ms, number, schedule))
        self._members = members
        self._by_namespace = by_namespace
        self._by_time = by_time
        self._by_wall = by_wall

    def note_job(
        self, schedule: Schedule, job_id: str, at_ms: int, end: JobState = JobState.UNKNOWN
    ) -> None:
        """Adds a job to the scheduler's history, under the lock of its shard."""
        history = schedule.history
        history[job_id] = at_ms, end
        self.of_job[job_id] = schedule
        if len(history) > MAX_HISTORY:
            oldest = next(iter(history))
            self.of_job.pop(oldest, None)
            del history[oldest]

    def arm(self, schedule: Schedule, at_ms: int | None) -> int | None:
        """Sets when the scheduler fires next (`None`: never). `at_ms` is on the clock that the
        scheduler follows, which may be the wall clock. Returns the same time on the engine's
        monotonic clock."""
        by_wall = schedule.definition.timing.by_wall
        with self._lock:
            if schedule.armed_ms != at_ms or schedule.armed_by_wall is not by_wall:
                if at_ms is not None:
                    index = self._by_wall if by_wall else self._by_time
                    heappush(index.heap, (at_ms, schedule.number, schedule))
                self._move(schedule, at_ms, by_wall)
            if at_ms is None:
                return None
            return at_ms - self.offset_ms if by_wall else at_ms

    def _move(self, schedule: Schedule, at_ms: int | None, by_wall: bool) -> None:
        """Sets the scheduler's firing time and clock, which makes its old heap entry stale."""
        left = None
        if schedule.armed_ms is not None:
            left = self._by_wall if schedule.armed_by_wall else self._by_time
        schedule.armed_ms = at_ms
        schedule.armed_by_wall = by_wall
        if left is not None:
            left.leave()

    def due(self, now: int, wall: int, limit: int) -> list[Schedule]:
        """Up to `limit` schedulers that are due, the most overdue first. They stay in the indexes.
        The caller checks under the shard's lock that they are still due."""
        with self._lock:
            late = self._by_time.due(now, limit) + self._by_wall.due(wall, limit)
        late.sort(key=itemgetter(0), reverse=True)
        return [schedule for _, schedule in late[:limit]]

    def note_firing(self, late_ms: int) -> None:
        """Counts one firing of a scheduler, and records that it came `late_ms` after its scheduled
        time."""
        self.fired += 1
        self.late_ms = late_ms

    def by_wall(self) -> list[Schedule]:
        """The schedulers that follow the wall clock and have a next firing time."""
        with self._lock:
            return [schedule for _, schedule in self._by_wall.standing()]

    def problems(self) -> list[tuple[Schedule, str]]:
        """Returns (scheduler, error text) for each scheduler whose last firing failed, or whose
        next time cannot be computed on this machine, as when its time zone is missing."""
        with self._lock:
            armed = list(each for each in self._members.values() if each.armed_ms is not None)
        checked = ((each, each.definition.timing.problem() or each.error) for each in armed)
        return [(each, problem) for each, problem in checked if problem is not None]

    def next_ms(self, now: int, wall: int) -> int | None:
        """Returns when the next scheduler is due, on the engine's monotonic clock, or `None` if no
        scheduler has a next firing time."""
        times_ms = []
        with self._lock:
            if self._by_time.heap:
                times_ms.append(self._by_time.heap[0][0])
            if self._by_wall.heap:
                times_ms.append(self._by_wall.heap[0][0] - (wall - now))
        return min(times_ms) if times_ms else None

    def moved(self, now: int, wall: int) -> bool:
        """Whether the wall clock was changed since the last check in a way that matters: by a
        second or more, or so that a scheduler is due."""
        jump = wall - now - self.offset_ms
        with self._lock:
            if not self._by_wall.heap:
                return False
            return abs(jump) >= 1000 or (jump > 0 and self._by_wall.heap[0][0] <= wall)
