"""`QueueState`: the jobs, waiters, settings and counters of one queue, and the stored form of its
settings. Guarded by its shard's lock."""

from __future__ import annotations

from collections import OrderedDict, defaultdict
from datetime import timedelta
from functools import partial
from itertools import chain, islice
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from bunqueue_py._arguments import MAX_DURATION_MS
from bunqueue_py.core.engine.explain import STARVED_AFTER_MS
from bunqueue_py.core.engine.waiters import Waiter, Waiters
from bunqueue_py.core.memory.shard.counters import MinuteCounters
from bunqueue_py.core.memory.shard.delayed_jobs import DelayedIndex
from bunqueue_py.core.memory.shard.dirty import group_name, held_key_name
from bunqueue_py.core.memory.shard.finished import DeadLetters, Finished
from bunqueue_py.core.memory.shard.groups import Group, Groups
from bunqueue_py.core.memory.shard.overruns import OVERRUN_KIND, Overruns, overrun_key
from bunqueue_py.core.memory.shard.ready_queue import (
    LIMIT,
    Arrivals,
    ReadyQueue,
    Stamped,
    merged,
    seq_of,
    stamped,
    unqueued_key,
)
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.sequences import Sequences
from bunqueue_py.core.memory.shard.stored_times import GROUP_KIND, HELD_KEY_KIND
from bunqueue_py.core.memory.shard.tail import Tail
from bunqueue_py.core.memory.shard.unique_keys import UniqueKeys
from bunqueue_py.core.model.checks import checked_bool, checked_int, checked_name
from bunqueue_py.core.model.job_record import ACTIVE, BLOCKED, CANCELLED, COMPLETED, FAILED, PENDING
from bunqueue_py.core.model.limits import MAX_PER_WINDOW, UNBOUNDED, Limits, RateWindow
from bunqueue_py.core.model.queue_settings import (
    DlqSettings,
    StallSettings,
    dlq_settings,
    settings_for_cancelled,
    stall_settings,
)
from bunqueue_py.types import ANY, GroupChoice, JobCounts, JobState

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

    from bunqueue_py.core.engine.interface import ClaimSpec
    from bunqueue_py.core.job import Job
    from bunqueue_py.core.memory.shard.shard import Shard
    from bunqueue_py.core.model.options import Options

MAX_PROMOTED = 512
"""Maximum number of due jobs that one pull moves to the ready queue."""
_BYTES_PER_FAILURE = 1000
"""The objects of a dead letter take about this much for its failure, and for each attempt."""
_NO_JOBS: Mapping[str, JobRecord] = {}
_STATES = {
    BLOCKED: JobState.WAITING_CHILDREN,
    ACTIVE: JobState.ACTIVE,
    COMPLETED: JobState.COMPLETED,
    FAILED: JobState.FAILED,
    CANCELLED: JobState.CANCELLED,
}


# As methods of `QueueState`, these two callbacks would keep a deleted queue in a reference cycle.
def _key_freed(shard: Shard, queue: str, key: str) -> None:
    """Marks a deduplication key for deletion from the file. Called when a key that has outlived its
    job is released."""
    if shard.dirty is not None:
        shard.dirty.mark_metadata(HELD_KEY_KIND, held_key_name(queue, key), None)


def _group_deleted(shard: Shard, queue: str, group: str) -> None:
    """Deletes the stored settings of a group."""
    if shard.dirty is not None:
        shard.dirty.mark_metadata(GROUP_KIND, group_name(queue, group), None)


class QueueState:
    """The state of one queue.

    - `delayed`: the jobs that wait for a time on the engine's clock (the timeline).
    - `by_wall_clock`: the jobs that were given a `run_at`, and wait for that time on the wall
      clock.
    - `blocked`: the jobs that wait for other jobs.
    - `sequences`: `None` until the queue gets a job with a sequence.
    - `admitted`, `departed`: counters whose difference is always the number of records in the
      queue, including those in its tail.
    - `tail`: the ready jobs that are only in the file. Counts include them, but iterators over
      records do not.
    - `tail_group`: the group whose lane has the tail or had it last; `None` for the queue's own
      lane. The file has marked rows of no other lane.
    """

    __slots__ = (
        "active",
        "admitted",
        "admitted_shift",
        "by_wall_clock",
        "arrivals",
        "cancelled",
        "completed",
        "completed_total",
        "counted",
        "custom_ids",
        "dead",
        "delayed",
        "deleted",
        "departed",
        "empty_since_ms",
        "empty_waiters",
        "event_seq",
        "failed_total",
        "filling_since_ms",
        "blocked",
        "groups",
        "has_prefetched",
        "last_pull",
        "limits",
        "name",
        "overruns",
        "paused",
        "paused_ms",
        "ready",
        "seq",
        "sequences",
        "shard",
        "stalls",
        "started_ms",
        "takes_failure_calls",
        "tail",
        "tail_group",
        "counters",
        "counters_due_ms",
        "unique_keys",
        "waiters",
    )

    def __init__(self, name: str, shard: Shard) -> None:
        self.name = name
        self.shard = shard
        #: whether the clean-up has deleted the queue; nothing may be added to it then
        self.deleted = False
        self.paused = False
        #: When the queue was paused. `None` if it is not paused, or if the stored settings lack the
        #: time.
        self.paused_ms: int | None = None
        #: Whether workers of this process may hold prefetched jobs that have not started. While
        #: this is false, a change to the queue need not look for such jobs to requeue.
        self.has_prefetched = False
        #: Since when a worker has waited for more jobs than may start; see `ClaimSpec.fill_ms`.
        self.filling_since_ms: int | None = None
        #: The terms of the latest `pull`, its claim, and the change that starts its jobs.
        self.last_pull: tuple[object, ClaimSpec, Callable[[int], list[Job]]] | None = None
        self.seq = 0
        #: Gives a rising number to each job that enters a heap of ready jobs. `clear` keeps this
        #: counter, because paged listings (`pages.py`) use the numbers to remember their position.
        self.arrivals = Arrivals()
        self.event_seq = 0
        #: when a job was last handed out
        self.started_ms = 0
        #: since when the queue has been empty, if it is
        self.empty_since_ms = 0
        self.admitted = 0
        self.departed = 0
        #: An offset: `admitted + admitted_shift` is the number of jobs added since the queue was
        #: created or loaded from the file.
        self.admitted_shift = 0
        self.completed_total = 0
        self.failed_total = 0
        #: The numbers of completed and failed jobs per minute, normally set by `begin_counting`
        #: when the queue is created. They need no update until a job ends at or after
        #: `counters_due_ms`.
        self.counters: MinuteCounters | None = None
        self.counters_due_ms = 0
        #: `groups` and `limits` are created at their first use, because most queues need neither.
        self.groups: Groups | None = None
        self.limits: Limits | None = None
        self.waiters = Waiters()
        self.empty_waiters: list[Waiter] = []
        # The deduplication keys are set here so that `clear` does not reset them. Some keys outlive
        # their jobs, and so cannot be rebuilt from the job records.
        key_freed = None if shard.dirty is None else partial(_key_freed, shard, name)
        self.unique_keys = UniqueKeys(key_freed)
        self.overruns = Overruns()
        self.stalls = StallSettings()
        self.takes_failure_calls = False
        self.dead = DeadLetters()
        self.tail: Tail | None = None
        self.tail_group: str | None = None
        self.clear()

    def clear(self) -> None:
        """Empties the queue's collections and indexes of jobs, which can be rebuilt from the job
        records. Keeps the settings, totals, deduplication keys and tail."""
        self.ready = ReadyQueue(self.arrivals)
        self.delayed = DelayedIndex()
        self.by_wall_clock = DelayedIndex()
        self.active: dict[str, JobRecord] = {}
        self.blocked: dict[str, JobRecord] = {}
        self.sequences: Sequences | None = None
        self.completed = Finished()
        #: For each state, the finished jobs that have a `KeepJobs(count=...)`, oldest first.
        self.counted: defaultdict[int, OrderedDict[str, JobRecord]] = defaultdict(OrderedDict)
        self.dead = DeadLetters(self.dead.settings)
        self.cancelled = DeadLetters(settings_for_cancelled(self.dead.settings))
        self.custom_ids: dict[str, JobRecord] = {}
        self.overruns.recount()
        if self.groups is not None:
            self.groups.clear_jobs()
        if self.tail is not None:
            self.tail.join_lane()

    def ready_of(self, group: str | None) -> ReadyQueue | None:
        """Returns the ready jobs of a group if it exists, or with `None` those without a group."""
        if group is None:
            return self.ready
        found = None if self.groups is None else self.groups.by_name.get(group)
        return None if found is None else found.ready

    def lacks(self, count: int) -> bool:
        """Whether any of the next `count` jobs of the tail's lane may have yet to be loaded."""
        return self.tail is not None and self.tail.lane.lacks(count)

    def begin_tail(self, tails: dict[str, Tail], tail: Tail) -> None:
        """Gives the queue a tail, and registers it in `tails` for the look-up of jobs."""
        self.shard.last_tail_seq = max(self.shard.last_tail_seq, tail.after + 1)
        tails[self.name] = tail
        self.tail = tail
        tail.join_lane()

    def end_tail(self, tails: dict[str, Tail]) -> None:
        """Drops the queue's tail, which is used up."""
        if self.tail is not None:
            self.shard.last_tail_seq = max(self.shard.last_tail_seq, self.tail.totals.last_seq)
        self.tail = None
        tails.pop(self.name, None)

    def set_dlq_settings(self, settings: DlqSettings) -> None:
        self.dead.settings = settings
        self.cancelled.settings = settings_for_cancelled(settings)

    def unsuccessful(self, job_state: JobState | int) -> DeadLetters:
        """The queue's failed or cancelled jobs, given that state of a job or of a record."""
        return self.dead if job_state in (FAILED, JobState.FAILED) else self.cancelled

    def current(self) -> QueueState:
        """Returns the queue that now has this name. That is `self`, unless this queue was deleted
        and then created again."""
        return self.shard.queues.get(self.name, self)

    # -- pending jobs ------------------------------------------------------------------------

    def place(
        self, record: JobRecord, now: int, seq: int | None = None, *, in_order: bool = False
    ) -> bool:
        """Puts a pending record among the ready or delayed jobs, or behind the head of its
        sequence; returns whether it is ready.

        - `seq`: the admission (sequence) number that the record had before, which restores its
          position in the queue. With `None`, the record gets the next number.
        - `in_order`: the caller promises that no other ready record has a later admission number or
          time, and that `ready.lane` has no stale entry of this record. The record can then usually
          be appended without sorting.
        """
        if seq is None:
            self.seq += 1
            seq = self.seq
        if self.sequences is not None and self.put_behind(record, seq):
            return False
        extras = record.extras
        grouped = extras is not None and extras.group is not None
        by_wall_clock = extras is not None and extras.by_wall_clock
        if by_wall_clock or record.run_at_ms > now:
            if grouped:
                self.ensure_groups().count_in(record)
            (self.by_wall_clock if by_wall_clock else self.delayed).push(record, seq)
            return False
        if not in_order:
            self.put_ready(record, seq, now)
        elif grouped:
            self.ensure_groups().add_new(record, seq, now)
        else:
            self.ready.add_new(record, seq)
        return True

    def put_ready(self, record: JobRecord, seq: int, now: int, *, by_time: bool = False) -> None:
        """Adds a record to the ready jobs of the queue or its group. `by_time` says that the job
        was delayed and has become due."""
        if record.extras is not None and record.extras.group is not None:
            self.ensure_groups().push(record, seq, now, by_time=by_time)
        else:
            self.ready.push(record, seq, by_time=by_time)

    def put_behind(self, record: JobRecord, seq: int) -> bool:
        """Puts a pending record behind the head of its sequence, if it has one and is not the head
        itself. Returns whether it has."""
        if self.sequences is None or self.sequences.head_before(record) is None:
            return False
        record.key = unqueued_key(seq)
        self.sequences.behind[record.id] = record
        if record.extras is not None and record.extras.group is not None:
            self.ensure_groups().count_in(record)
        return True

    def take_from_behind(self, record: JobRecord) -> None:
        """Undoes `put_behind`. Keeps the record's group, even if that is empty now."""
        assert self.sequences is not None
        del self.sequences.behind[record.id]
        if record.extras is not None and record.extras.group is not None:
            self.ensure_groups().count_out(record)

    @property
    def behind(self) -> Mapping[str, JobRecord]:
        """The pending jobs that are behind the heads of their sequences, by id."""
        return _NO_JOBS if self.sequences is None else self.sequences.behind

    def block(self, record: JobRecord) -> None:
        """Adds a record that waits for other jobs, with a new admission number."""
        self.seq += 1
        record.key = unqueued_key(self.seq)
        self.blocked[record.id] = record

    def unplace(self, record: JobRecord, now: int) -> None:
        """Takes a pending record out of the place that `place` has given it."""
        groups = None
        if record.extras is not None and record.extras.group is not None:
            groups = self.ensure_groups()
        for index in (self.delayed, self.by_wall_clock):
            if index.holds(record):
                index.remove(record)
                if groups is not None:
                    groups.count_out(record)
                break
        else:
            if self.sequences is not None and record.id in self.sequences.behind:
                self.take_from_behind(record)
            elif groups is None:
                self.ready.remove(record)
            else:
                groups.remove(record, now)
        if groups is not None:
            groups.delete_if_empty(groups.of(record), now)

    def ensure_groups(self) -> Groups:
        """Returns the groups; creates them if there are none yet."""
        if self.groups is None:
            shard = self.shard
            deleted = None if shard.dirty is None else partial(_group_deleted, shard, self.name)
            self.groups = Groups(self.arrivals, deleted, self.overruns)
        return self.groups

    # -- what may start ----------------------------------------------------------------------

    def next_record(self, group: GroupChoice) -> JobRecord | None:
        """Removes and returns the next ready record that matches `group` and that its group's
        limits allow to start, or `None`. The caller must start the job or pass it to `put_back`.

        The caller checks the limits of the queue itself. It also calls `Groups.open_due` first, so
        that groups whose rate limit allows a start again are considered.
        """
        if group is ANY or group is None:
            record = self.ready.pop()
            if record is not None or group is None or self.groups is None:
                return record
            # Jobs without a group go first, even if they have yet to be loaded.
            return None if self.ready.lane.in_file else self.groups.pop()
        assert isinstance(group, str)
        return None if self.groups is None else self.groups.pop_from(group)

    def next_startable(self, group: GroupChoice, now: int) -> JobRecord | None:
        """Like `next_record`, but passes over the jobs that must wait for a running handler."""
        skipped = []
        while (record := self.next_record(group)) is not None and self.awaits_handler(record):
            skipped.append(record)
            if record.extras is not None and record.extras.group is not None:
                self.ensure_groups().keep_turn(record, now)
        for waiting in skipped:
            self.put_back(waiting, None, now)
        return record

    def awaits_handler(self, record: JobRecord) -> bool:
        """Whether the pending job may not start yet, because a handler with its id, its custom id,
        its deduplication key or its sequence is running."""
        return self.unique_keys.has_running_rival(record) or self.overruns.hold_back(record)

    def end_overruns(self, tokens: Iterable[str], now: int) -> int:
        """Frees what these overruns have kept, and returns how many there were."""
        ended = {token: each for token in tokens if (each := self.overruns.pop(token))}
        for token, overrun in ended.items():
            if overrun.process and self.shard.dirty is not None:
                self.shard.dirty.mark_metadata(OVERRUN_KIND, overrun_key(self.name, token), None)
            groups = self.ensure_groups()
            if overrun.group in groups.by_name:
                groups.update(groups.by_name[overrun.group], now)
        return len(ended)

    def passed_over_ms(self, now: int) -> int | None:
        """See `QueueFacts.passed_over_ms`. A queue that starts nothing at all is only idle."""
        groups = self.groups
        if groups is None or not (groups.line and len(self.ready)) or self.paused:
            return None
        is_working = self.active or now - self.started_ms < STARVED_AFTER_MS
        return groups.passed_over_ms if is_working else None

    def watch_handlers(self) -> None:
        """Makes pulls check `awaits_handler` from now on, and makes the end of a run wake them.
        Both happen only in a queue that has `groups`, so that other queues pay nothing."""
        self.ensure_groups()

    def _has_startable(self, ready: ReadyQueue) -> bool:
        """Whether one of these ready jobs waits for no handler."""
        if ready.lane.in_file:
            return True
        streams = ready.entered(prioritized=False) + ready.entered(prioritized=True)
        return not all(map(self.awaits_handler, chain(*streams)))

    def put_back(self, record: JobRecord, group: GroupChoice, now: int) -> None:
        """Puts back a record that `next_record(group)` returned and that did not start. The
        record's group does not lose its turn in the round-robin order."""
        seq = seq_of(record) or 0
        if record.extras is not None and record.extras.group is not None:
            self.ensure_groups().put_back(record, seq, now, first=group is ANY)
        else:
            self.ready.push(record, seq)

    def room(self, now: int) -> int:
        """Returns how many jobs may start now by the limits of the queue."""
        overruns = self.overruns.by_token
        if overruns:
            self.end_overruns(self.overruns.expired(now), now)
        if self.paused:
            return 0
        if self.limits is None:
            return UNBOUNDED
        if self.limits.is_idle(now):
            # all limits have expired
            self.limits = None
            return UNBOUNDED
        return self.limits.room(len(self.active) + len(overruns), now)

    def count_startable(self, most: int, now: int) -> int:
        """Returns how many ready jobs the limits of their groups allow to start, up to `most`. Also
        returns `most` if a group's rate limit allows only some of its jobs: while a batch waited
        for more, that group would lose its pace."""
        found = len(self.ready)
        if self.groups is not None:
            for group in self.groups.line.values():
                if found >= most:
                    break
                found += min(len(group.ready), self.groups.room_of(group, now))
                window = None if group.limits is None else group.limits.live_window(now)
                if window is not None and window.room(now) < len(group.ready):
                    return most
        return min(found, most)

    def can_serve(self, group: GroupChoice) -> bool:
        """Whether there is a ready job of the group that the group's limits allow to start."""
        if self.unique_keys.replaced or self.overruns.by_token:
            if group in (ANY, None) and self._has_startable(self.ready):
                return True
            line = self.ensure_groups().line.values()
            return any(group in (ANY, g.name) and self._has_startable(g.ready) for g in line)
        if group is ANY:
            return bool(len(self.ready) or (self.groups is not None and self.groups.line))
        if group is None:
            return bool(len(self.ready))
        return self.groups is not None and group in self.groups.line

    def wake(self, n: int, now: int, *, timer: bool = True) -> None:
        """Wakes up to `n` callers that wait to pull a job, because `n` jobs have become available.

        If a rate limit or cool-down holds all jobs back, the first waiter is told to wake up when
        the limit allows a start. `timer=False` skips this.
        """
        waiters = self.waiters
        if not waiters.line or self.paused:
            return
        if self.limits is None and self.groups is None and not waiters.any_for_group:
            waiters.wake(n)
            return
        if self.groups is not None:
            n += self.groups.open_due(now)
        n = min(n, self.room(now))
        before = len(waiters)
        if n > 0:
            waiters.wake_eligible(n, self.can_serve)
        if timer and len(waiters) == before:
            opens = self.opens_ms(now)
            if opens is not None:
                waiters.due(opens)

    def opens_ms(self, now: int) -> int | None:
        """Returns the next time at which a rate limit or cool-down of the queue or a group lets a
        ready job start, or an overrun expires. Returns `None` if no job waits for such a time."""
        times_ms: list[int | None] = []
        if self.overruns.by_token and self.pending:
            times_ms.append(self.overruns.next_ms)
        if self.groups is not None and self.groups.ready:
            times_ms.append(self.groups.next_ms())
        if self.limits is not None and self.ready_count:
            times_ms.append(self.limits.opens_ms(now))
        return min((m for m in times_ms if m is not None), default=None)

    def leave_active(self, record: JobRecord, now: int) -> None:
        """Removes a record from the active jobs, so that it no longer counts against concurrency
        limits, and cancels the deadlines of its run.

        Called at the end of every run, before `record.delivery` is cleared.
        """
        del self.active[record.id]
        self.shard.deadlines.delete_run(record.delivery)
        if record.extras is not None and record.extras.group is not None:
            self.ensure_groups().ended(record.extras.group, now)

    def update_timer(self, now: int, wall: int) -> None:
        """Tells the first caller that waits to pull a job when the next job is due, so that it
        wakes up in time. Needed when that time may have become earlier."""
        due_ms = self.next_due(now, wall)
        if due_ms is not None:
            self.waiters.due(due_ms)

    def freed(self, now: int) -> None:
        """Wakes one caller that waits to pull a job, if the queue has limits or groups. Called when
        a run has ended, because a concurrency limit may now let another job start."""
        if self.limits is not None or self.groups is not None:
            self.wake(1, now)

    def promote_due(self, now: int, wall: int, wall_lead_ms: Callable[[], int]) -> int:
        """Moves due jobs to the ready queue, at most 512; returns how many."""
        due = self.delayed.take_due(now, MAX_PROMOTED) if self.delayed.members else []
        if self.by_wall_clock.members and len(due) < MAX_PROMOTED:
            records = self.by_wall_clock.take_due(wall, MAX_PROMOTED - len(due))
            lead_ms = wall_lead_ms() if records else 0
            for record in records:
                # Convert `run_at_ms` from the wall clock to the engine's clock, so that it still
                # shows how long the job has been due.
                record.run_at_ms = max(0, min(now, record.run_at_ms - lead_ms))
                record.ensure_own_extras().by_wall_clock = False
                due.append(record)
        # Add the jobs in the order in which they became due, because listings show that order.
        for record in sorted(due, key=attrgetter("run_at_ms")):
            record.entered_ms = record.run_at_ms
            if record.extras is not None and record.extras.group is not None:
                self.ensure_groups().count_out(record)
            self.put_ready(record, seq_of(record) or 0, now, by_time=True)
        return len(due)

    def next_due(self, now: int, wall: int) -> int | None:
        """Returns when the next delayed job is due, or a timed limit lets a ready job start, on the
        engine's clock. Returns `None` if no job waits for a time."""
        times_ms = []
        if self.delayed.members:
            times_ms.append(self.delayed.next_ms())
        if self.by_wall_clock.members:
            due = self.by_wall_clock.next_ms()
            times_ms.append(None if due is None else now + max(0, due - wall))
        if self.groups is not None or self.limits is not None:
            times_ms.append(self.opens_ms(now))
        return min((m for m in times_ms if m is not None), default=None)

    @property
    def ready_count(self) -> int:
        """Number of ready jobs, including those in groups. Delayed jobs that have become due are
        not counted until `promote_due` moves them."""
        return len(self.ready) + (0 if self.groups is None else self.groups.ready)

    @property
    def pending(self) -> int:
        """Number of ready and delayed jobs, without those that are `behind`."""
        ready = self.ready
        groups = self.groups
        # This computes `len(ready)` without a method call, because it may run whenever a job ends.
        size = len(ready.lane.records) - ready.lane.stale + ready.lane.in_file + ready.heaped
        if groups is not None:
            size += groups.ready
        return size + len(self.delayed.members) + len(self.by_wall_clock.members)

    @property
    def is_idle(self) -> bool:
        """Whether nothing is pending, blocked or active, apart from jobs that dead letters hold."""
        return not self.active and not self.blocked and not self.pending

    def wake_if_idle(self) -> None:
        """Wakes the threads that wait for the queue to be idle, if it is."""
        if self.empty_waiters and self.is_idle:
            for waiter in self.empty_waiters:
                waiter.wake()
            self.empty_waiters.clear()

    def move_to(self, record: JobRecord, run_at_ms: int, now: int, step: str) -> bool:
        """Reschedules a pending job for `run_at_ms`, behind other jobs with the same time. Returns
        whether the job is ready. `step` names this change in the job's history (its timeline)."""
        self.unplace(record, now)
        record.reschedule(run_at_ms, now, step)
        return self.place(record, now)

    def reprioritize(self, record: JobRecord, priority: int, options: Options, now: int) -> None:
        """Sets the priority and options of a pending record. `options` may differ from the record's
        current options only in `lifo`.

        A ready record counts as having become ready at `now`. Its group keeps its place in the
        round-robin order.
        """
        grouped = record.extras is not None and record.extras.group is not None
        for index in (self.delayed, self.by_wall_clock):
            if index.holds(record):
                if grouped:
                    self.ensure_groups().count_out(record)
                index.reprioritize(record, priority)
                record.options = options
                if grouped:
                    self.ensure_groups().count_in(record)
                return
        record.entered_ms = now
        if grouped:
            self.ensure_groups().reprioritize(record, priority, options, now)
            return
        seq = seq_of(record) or 0
        self.ready.remove(record)
        record.priority = priority
        record.options = options
        self.ready.push(record, seq)

    # -- counts and listings -----------------------------------------------------------------

    def counts_per_priority(self) -> dict[int, int]:
        """Returns the number of ready and delayed jobs by priority, highest first.
        O(distinct priorities)."""
        sums = self.ready.counts_by_priority()
        for part in (self.delayed.by_priority, self.by_wall_clock.by_priority):
            sums.update(part)
        if self.groups is not None:
            sums.update(self.groups.counts_by_priority())
        if self.behind:
            sums[0] += len(self.behind)
        return dict(sorted(sums.items(), reverse=True))

    def state_of(self, record: JobRecord, now: int, wall: int) -> JobState:
        """Returns the state that users see."""
        if record.state == PENDING:
            by_wall_clock = record.extras is not None and record.extras.by_wall_clock
            if record.run_at_ms > (wall if by_wall_clock else now) and record.id not in self.behind:
                return JobState.DELAYED
            return JobState.PRIORITIZED if record.priority > 0 else JobState.WAITING
        return _STATES.get(record.state, JobState.UNKNOWN)

    def counts(self, now: int, wall: int) -> JobCounts:
        """Counts the jobs by the states that users see. O(log n). Delayed jobs that are due count
        as ready, but are not moved to the ready queue."""
        return JobCounts(*self.by_state(now, wall))

    def count_listed(self, state: JobState, now: int, wall: int) -> int:
        """Returns how many jobs are in that state. Unlike in `counts`, the ready jobs of a paused
        queue count as waiting or prioritized."""
        counts = JobCounts(*self.by_state(now, wall, as_listed=True))
        return int(getattr(counts, state.name.lower()))

    def by_state(self, now: int, wall: int, as_listed: bool = False) -> tuple[int, ...]:
        """Counts the jobs by state, as a plain tuple in the order of the fields of `JobCounts`.
        With `as_listed`, the ready jobs of a paused queue count as waiting or prioritized instead
        of paused."""
        ready = self.ready
        groups = self.groups
        waiting = len(ready)
        prioritized = ready.heap_high
        if self.sequences is not None:
            waiting += len(self.sequences.behind)
        if groups is not None:
            waiting += groups.ready
            prioritized += groups.prioritized
        waiting -= prioritized
        delayed = 0
        for index, time_ms in ((self.delayed, now), (self.by_wall_clock, wall)):
            if index.members:
                plain, high = index.count_due(time_ms)
                waiting += plain
                prioritized += high
                delayed += len(index.members) - plain - high
        paused = 0
        if self.paused and not as_listed:
            paused = waiting + prioritized
            waiting = prioritized = 0
        return (
            waiting,
            prioritized,
            delayed,
            len(self.blocked),
            len(self.active),
            self.completed.size,
            len(self.dead.records),
            paused,
            len(self.cancelled.records),
        )

    def streams(
        self, state: JobState, now: int, wall: int, *, newest_first: bool, copy: int | None = None
    ) -> list[Iterator[Stamped]]:
        """Returns iterators that together yield the jobs in `state`, as (time, admission number,
        record). Each iterator is ordered by when its jobs entered the state.

        If `copy` is given, each iterator runs over a copy of its first `copy` items, so it can be
        used after the shard's lock is released.
        """

        def taken(items: Iterator[Any]) -> Iterator[Any]:
            return items if copy is None else iter(list(islice(items, copy)))

        if state in (JobState.WAITING, JobState.PRIORITIZED):
            high = state is JobState.PRIORITIZED
            waiting = self.ready_streams(high, newest_first=newest_first)
            if self.sequences is not None and not high:
                waiting.append(self.sequences.jobs_behind(newest_first=newest_first))
            return [
                *(map(stamped, taken(s)) for s in waiting),
                taken(self.delayed.due(now, 0, prioritized=high, newest_first=newest_first)),
                taken(
                    self.by_wall_clock.due(
                        wall, now - wall, prioritized=high, newest_first=newest_first
                    )
                ),
            ]
        if state is JobState.DELAYED:
            return [
                taken(self.delayed.waiting(now, newest_first=newest_first)),
                taken(self.by_wall_clock.waiting(wall, newest_first=newest_first)),
            ]
        if state is JobState.COMPLETED:
            return [map(stamped, taken(self.completed.values(newest_first=newest_first)))]
        kept: dict[str, JobRecord] = {
            JobState.WAITING_CHILDREN: self.blocked,
            JobState.ACTIVE: self.active,
            JobState.FAILED: self.dead.records,
            JobState.CANCELLED: self.cancelled.records,
        }.get(state, {})
        records = reversed(kept.values()) if newest_first else iter(kept.values())
        return [map(stamped, taken(records))]

    def ready_streams(self, high: bool, *, newest_first: bool = False) -> list[Iterator[JobRecord]]:
        """Returns iterators over the ready records, each in the order in which they became ready.

        `high` selects the records with a priority above 0, or else the others.
        """
        streams = self.ready.entered(prioritized=high, newest_first=newest_first)
        if self.groups is not None:
            streams += self.groups.order.entered(prioritized=high, newest_first=newest_first)
        return streams

    def listing(
        self, states: Sequence[JobState], now: int, wall: int, *, newest_first: bool = False
    ) -> Iterator[JobRecord]:
        """Iterates over the records in those states, in the order in which they entered them."""
        streams: list[Iterator[Stamped]] = []
        for state in states:
            streams += self.streams(state, now, wall, newest_first=newest_first)
        return merged(streams, newest_first=newest_first)

    def records(self) -> Iterator[JobRecord]:
        """Iterates over all records of the queue that are in memory, in no particular order."""
        for pending in (*self.ready_streams(True), *self.ready_streams(False)):
            yield from pending
        for kept in (
            self.delayed.members,
            self.by_wall_clock.members,
            self.behind,
            self.blocked,
            self.active,
            self.dead.records,
            self.cancelled.records,
        ):
            yield from kept.values()
        yield from self.completed.values()


def unfinished_size(record: JobRecord) -> int:
    """How many bytes an unfinished job adds to the backlog."""
    extras = record.extras
    if extras is None:
        return len(record.data)
    steps_size = 0 if extras.steps is None else extras.steps.size
    return len(record.data) + steps_size + sum(map(len, extras.tags))


def dead_letter_size(record: JobRecord) -> int:
    """About how many bytes a dead letter holds, apart from its log."""
    extras = record.ensure_own_extras()
    failures = [extras.failure, *(attempt.failure for attempt in extras.attempts)]
    return unfinished_size(record) + sum(
        _BYTES_PER_FAILURE + len(each.error) + sum(map(len, each.stack))
        for each in failures
        if each is not None
    )


def finished_size(record: JobRecord) -> int:
    """How many bytes a finished job counts against `max_completed_bytes`."""
    size = record.result_size
    extras = record.extras
    steps_size = 0 if extras is None or extras.steps is None else extras.steps.size
    return len(record.data) + (size if size > 0 else 0) + steps_size


# -- settings as they are stored -------------------------------------------------------------------


_Parts = dict[str, Any]


def settings_body(queue: QueueState) -> _Parts | None:
    """Returns the settings of the queue, without its groups, as data for JSON. Times are
    milliseconds on the engine's clock. Returns `None` if all settings are the defaults."""
    body: _Parts = {}
    if queue.paused:
        body["paused"] = True
        if queue.paused_ms is not None:
            body["paused_at"] = queue.paused_ms
    if queue.limits is not None:
        body["limits"] = _limits_parts(queue.limits)
    if queue.stalls != StallSettings():
        body["stalls"] = list(queue.stalls)
    if queue.dead.settings != DlqSettings():
        body["dlq"] = list(queue.dead.settings)
    if queue.takes_failure_calls:
        body["failure_calls"] = True
    return body or None


def group_body(group: Group) -> _Parts | None:
    """Returns the settings of a group as data for JSON, or `None` if it has no pause or limit."""
    limits = {} if group.limits is None else _limits_parts(group.limits)
    return {"paused": group.paused, "limits": limits} if group.paused or limits else None


def restore_settings(queue: QueueState, body: _Parts) -> None:
    """Gives a queue without jobs the settings that `settings_body` returned.

    Raises `ValueError` or another exception, and changes nothing, if a value is out of bounds. The
    file may be damaged, and a wrong value would break the engine elsewhere.
    """
    paused = checked_bool(body.get("paused", False), "paused")
    limits = _limits(body["limits"]) if "limits" in body else None
    stalls = _stalls(*body["stalls"]) if "stalls" in body else queue.stalls
    dlq = _dlq(*body["dlq"]) if "dlq" in body else queue.dead.settings
    paused_ms = _checked_time(body["paused_at"], "paused_at") if "paused_at" in body else None
    queue.takes_failure_calls = checked_bool(body.get("failure_calls", False), "failure_calls")
    queue.paused = paused
    queue.paused_ms = paused_ms
    queue.limits = limits
    queue.stalls = stalls
    queue.set_dlq_settings(dlq)


def restore_group(queue: QueueState, name: str, body: _Parts) -> None:
    """Gives a group without jobs the settings that `group_body` returned. Raises an exception and
    changes nothing if a value is invalid, as it may be in a damaged file."""
    checked_name(name, "group")
    paused = checked_bool(body["paused"], "paused")
    limits = _limits(body["limits"]) if body["limits"] else None
    groups = queue.ensure_groups()
    group = groups.get(name)
    group.paused = paused
    group.limits = limits
    group.stored = True
    if paused:
        groups.paused.add(name)
    if limits is not None and limits.has_any_limit:
        groups.limited_groups.add(name)


def _limits_parts(limits: Limits) -> _Parts:
    parts: _Parts = {}
    if limits.concurrency is not None:
        parts["concurrency"] = limits.concurrency
    if limits.cool_until_ms:
        parts["cool_from"] = limits.cool_from_ms
        parts["cool_until"] = limits.cool_until_ms
    if limits.window is not None:
        parts["max"] = limits.window.max
        parts["per"] = limits.window.per_ms
        parts["ends"] = limits.window_ends_ms
        if limits.window.set_ms is not None:
            parts["set_at"] = limits.window.set_ms
            parts["oldest"] = limits.window.oldest_ms
    return parts


def _limits(parts: _Parts) -> Limits:
    limits = Limits()
    concurrency = parts.get("concurrency")
    if concurrency is not None:
        limits.concurrency = checked_int(concurrency, "concurrency", 1, MAX_PER_WINDOW)
    limits.cool_from_ms = _checked_time(parts.get("cool_from", 0), "cool_from")
    limits.cool_until_ms = _checked_time(parts.get("cool_until", 0), "cool_until")
    if "max" in parts:
        limits.window = RateWindow(
            checked_int(parts["max"], "max", 1, MAX_PER_WINDOW),
            checked_int(parts["per"], "per", 1, MAX_DURATION_MS),
        )
        if parts["ends"] is not None:
            limits.window_ends_ms = _checked_time(parts["ends"], "ends")
        if "set_at" in parts:
            limits.window.set_ms = _checked_time(parts["set_at"], "set_at")
            limits.window.oldest_ms = _checked_time(parts["oldest"], "oldest")
    return limits


def _checked_time(value: object, option: str) -> int:
    return checked_int(value, option, 0, LIMIT - 1)


def _stalls(enabled: Any, interval: Any, max_stalls: Any, grace: Any) -> StallSettings:
    return stall_settings(enabled, _from_ms(interval), max_stalls, _from_ms(grace))


def _dlq(
    auto_retry: Any,
    interval: Any,
    max_retries: Any,
    age: Any,
    max_entries: Any,
    keeps_cancelled: Any = False,
) -> DlqSettings:
    max_age = None if age is None else _from_ms(age)
    return dlq_settings(
        auto_retry, _from_ms(interval), max_retries, max_age, max_entries, keeps_cancelled
    )


def _from_ms(ms: Any) -> timedelta:
    return timedelta(milliseconds=ms)
