"""The groups of a queue. Each has a ready queue of its own, and they are served round-robin.
Guarded by the shard's lock."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, OrderedDict
from collections.abc import Callable
from heapq import heappop, heappush
from itertools import count

from bunqueue_py.core.engine.explain import STARVED_AFTER_MS
from bunqueue_py.core.memory.shard.overruns import Overruns
from bunqueue_py.core.memory.shard.ready_order import ReadyOrder
from bunqueue_py.core.memory.shard.ready_queue import Arrivals, ReadyQueue, seq_of
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.model.limits import UNBOUNDED, Limits
from bunqueue_py.core.model.options import Options

_TIDY_AT = 64
"""`Groups.numbered` keeps the numbers of deleted groups until it is rebuilt. It is rebuilt when the
deleted groups outnumber the existing ones by more than this number."""


class Group:
    """One group: its ready jobs, the number of its running ones, and its settings.

    - `delayed`: by priority, the number of its jobs that are delayed or behind in a sequence.
    - `limits`: `None` until the group gets a limit.
    - `number`: higher than the numbers of all groups that were created earlier.
    """

    __slots__ = (
        "active",
        "arrivals",
        "delayed",
        "limits",
        "name",
        "number",
        "paused",
        "ready",
        "stored",
        "timer_ms",
    )

    def __init__(self, name: str, number: int, arrivals: Arrivals) -> None:
        self.name = name
        self.number = number
        self.arrivals = arrivals
        self.paused = False
        self.limits: Limits | None = None
        #: whether its settings have a row in the storage
        self.stored = False
        self.clear()

    def clear(self) -> None:
        """Resets the group's ready jobs, job counts and timer, which can be rebuilt from the job
        records. Keeps the group's settings."""
        self.ready = ReadyQueue(self.arrivals)
        self.active = 0
        self.delayed: dict[int, int] | None = None
        self.timer_ms: int | None = None

    @property
    def pending_total(self) -> int:
        """Number of its ready and delayed jobs."""
        return len(self.ready) + (sum(self.delayed.values()) if self.delayed else 0)

    def pending(self) -> dict[int, int]:
        """Returns the number of its ready and delayed jobs by priority. O(distinct priorities)."""
        counts = self.ready.counts_by_priority()
        if self.delayed:
            counts.update(self.delayed)
        return dict(counts)

    def is_limited(self, now: int) -> bool:
        """Whether it has a limit that has not expired."""
        return self.limits is not None and not self.limits.is_idle(now)

    def is_empty(self, now: int) -> bool:
        """Whether it has neither jobs nor settings."""
        return not (
            self.active or len(self.ready) or self.delayed or self.paused or self.is_limited(now)
        )

    def ensure_limits(self) -> Limits:
        """Returns its limits; creates them if there are none yet."""
        if self.limits is None:
            self.limits = Limits()
        return self.limits


class Groups:
    """All groups of one queue.

    - `line`: the groups that have a ready job and may start one, in round-robin order. A group that
      is held back by its limits is left out, so it does not slow down the others.
    - `timers`: a heap of the times at which limited groups may start a job again. It may have stale
      entries.
    - `expiring`: a heap of the groups that have no jobs, only settings that expire. Such a group is
      deleted when its settings expire.
    - `limited_groups`: the names of groups with a limit.
    - `ready`: the number of ready jobs of all groups.
    - `prioritized`: how many of these have a priority above 0.
    - `others`: the number of ready jobs by priority, without priority 0.
    - `numbered`: the numbers of the groups in order, for paged listings. Some of the groups may
      have been deleted.

    Listings and overviews use three indexes, so that they need not visit every group:

    - `order`: the ready jobs of all groups.
    - `held`: the names of the groups that have ready jobs and are not in `line`.
    - `paused`: the names of the paused groups.

    Adding, taking or removing a job is O(1) or O(log n) in jobs and groups.
    """

    def __init__(
        self,
        arrivals: Arrivals | None = None,
        on_delete: Callable[[str], None] | None = None,
        overruns: Overruns | None = None,
    ) -> None:
        self.arrivals = Arrivals() if arrivals is None else arrivals
        #: called with the name of a group before it is deleted, if its settings are stored
        self.on_delete = on_delete
        self.overruns = overruns or Overruns()
        self.by_name: dict[str, Group] = {}
        #: For each worker that sets one, its default limit on the running jobs of a group.
        self.defaults: dict[object, int] = {}
        self._numbers = count(1)
        #: since when only jobs without a group have started, although a group could have
        self.passed_over_ms: int | None = None
        self._last_pass_ms = 0
        self.clear_jobs()

    def clear_jobs(self) -> None:
        """Removes the jobs from all groups, and resets the counts and indexes, which can be rebuilt
        from the job records. Keeps the groups and their settings."""
        for group in self.by_name.values():
            group.clear()
        self.by_number = {group.number: group for group in self.by_name.values()}
        self.numbered = sorted(self.by_number)
        self.limited_groups = {
            g.name for g in self.by_name.values() if g.limits and g.limits.has_any_limit
        }
        self.paused = {group.name for group in self.by_name.values() if group.paused}
        self.held: set[str] = set()
        self.order = ReadyOrder()
        self.line: OrderedDict[str, Group] = OrderedDict()
        self.timers: list[tuple[int, int, Group]] = []
        self.expiring: list[tuple[int, int, Group]] = []
        self.ready = 0
        self.prioritized = 0
        self.others: dict[int, int] = {}

    @property
    def limited(self) -> bool:
        """Whether any group has a limit."""
        return bool(self.defaults or self.limited_groups)

    def get(self, name: str) -> Group:
        """Returns the group of that name; creates it if it is new."""
        group = self.by_name.get(name)
        if group is None:
            group = self.by_name[name] = Group(name, next(self._numbers), self.arrivals)
            self.by_number[group.number] = group
            self.numbered.append(group.number)
        return group

    def numbered_from(self, number: int, limit: int) -> list[int]:
        """Returns up to `limit` values of `Group.number` that are at least `number`, in ascending
        order. Some may belong to groups that have been deleted."""
        start = bisect_left(self.numbered, number)
        return self.numbered[start : start + limit]

    # -- jobs --------------------------------------------------------------------------------

    def count_in(self, record: JobRecord) -> None:
        """Counts a pending job that is not ready for its group."""
        group = self.of(record)
        if group.delayed is None:
            group.delayed = {}
        group.delayed[record.priority] = group.delayed.get(record.priority, 0) + 1

    def count_out(self, record: JobRecord) -> None:
        """Undoes `count_in`."""
        delayed = self.of(record).delayed
        assert delayed is not None
        _take_one(delayed, record.priority)

    def counts_by_priority(self) -> Counter[int]:
        """Returns the number of ready jobs of all groups, by priority."""
        counts = Counter(self.others)
        plain = self.ready - sum(self.others.values())
        if plain:
            counts[0] = plain
        return counts

    def of(self, record: JobRecord) -> Group:
        """Returns the group of a record that has one."""
        assert record.extras is not None and record.extras.group is not None
        group = self.by_name.get(record.extras.group)
        return self.get(record.extras.group) if group is None else group

    def add_new(self, record: JobRecord, seq: int, now: int) -> None:
        """Adds a new ready record to its group. Records must be added in order of `seq`, their
        admission number. Unless the record is LIFO, its `run_at_ms` must also be no earlier than
        that of any record added before."""
        if record.priority or record.options.lifo:
            self.push(record, seq, now)
            return
        group = self.of(record)
        group.ready.append(record, seq)
        if group.ready.lane is not self.order.long_lane:
            self.order.lane[record] = True
        self.ready += 1
        if group.limits is None and not group.paused and not self.defaults:
            self.line.setdefault(group.name, group)
        else:
            self.update(group, now)

    def push(self, record: JobRecord, seq: int, now: int, *, by_time: bool = False) -> None:
        """Adds a ready record to the heap of its group. `by_time` says that the job was delayed and
        has become due."""
        group = self.of(record)
        group.ready.push(record, seq, by_time=by_time)
        self.order.push(record, by_time=by_time)
        self._count_ready(record.priority)
        self.update(group, now)

    def put_back(self, record: JobRecord, seq: int, now: int, *, first: bool) -> None:
        """Puts back a popped record that did not start. With `first`, its group moves to the front
        of the round-robin order."""
        group = self.of(record)
        if record not in self.order:  # The record was popped from `order.long_lane`.
            self.order.push(record)
        group.ready.push(record, seq)
        self._count_ready(record.priority)
        self.update(group, now)
        if first and group.name in self.line:
            self.line.move_to_end(group.name, last=False)

    def keep_turn(self, skipped: JobRecord, now: int) -> None:
        """Lets the group of a popped record offer its next job in place of that record."""
        group = self.of(skipped)
        self.update(group, now)
        if group.name in self.line:
            self.line.move_to_end(group.name, last=False)

    def pop(self) -> JobRecord | None:
        """Removes and returns the next record of the group whose turn it is. Returns `None` if no
        group may start a job, or if that record must first be loaded from the tail.

        The group leaves the round-robin order (`line`) until `start` or `put_back` adds it again.
        The record stays in `order`, the index for listings, until `start`. So a record that is put
        back keeps its position in listings.
        """
        if not self.line:
            return None
        _, group = self.line.popitem(last=False)
        record = group.ready.pop()
        if record is None:
            self.line[group.name] = group
            self.line.move_to_end(group.name, last=False)
            return None
        self.ready -= 1
        if record.priority:
            self._uncount(record.priority)
        return record

    def pop_from(self, name: str) -> JobRecord | None:
        """Takes out the next record of that group, if the group may start one."""
        group = self.line.get(name)
        record = None if group is None else group.ready.pop()
        if record is not None:
            self._uncount_ready(record.priority)
        return record

    def pop_out_of_turn(self, record: JobRecord) -> bool:
        """Takes out a ready record if its group may start a job, and returns whether it has."""
        group = self.of(record)
        if group.name not in self.line:
            return False
        group.ready.remove(record)
        self._uncount_ready(record.priority)
        return True

    def _count_ready(self, priority: int) -> None:
        self.ready += 1
        if priority:
            self.prioritized += priority > 0
            self.others[priority] = self.others.get(priority, 0) + 1

    def _uncount_ready(self, priority: int) -> None:
        self.ready -= 1
        if priority:
            self._uncount(priority)

    def _uncount(self, priority: int) -> None:
        self.prioritized -= priority > 0
        _take_one(self.others, priority)

    def remove(self, record: JobRecord, now: int) -> None:
        """Takes out a ready record."""
        group = self.of(record)
        group.ready.remove(record)
        self.order.remove(record)
        self._uncount_ready(record.priority)
        self.update(group, now)

    def reprioritize(self, record: JobRecord, priority: int, options: Options, now: int) -> None:
        """Gives a ready record another priority. Its group keeps its place in the round-robin
        order."""
        group = self.of(record)
        seq = seq_of(record) or 0
        group.ready.remove(record)
        self.order.remove(record)
        self._uncount_ready(record.priority)
        record.priority = priority
        record.options = options
        group.ready.push(record, seq)
        self.order.push(record)
        self._count_ready(priority)
        self.update(group, now)

    def start(self, record: JobRecord, name: str, now: int) -> None:
        """Counts a record that was popped from the group `name` as running, and updates whether the
        group may start another job."""
        # Remove the record from `order`. Most are in `order.lane`, and trying that first is faster.
        if not self.order.lane.pop(record, False):
            self.order.remove(record)
        self.passed_over_ms = None
        group = self.by_name[name]
        group.active += 1
        if group.limits is not None:
            group.limits.started(now)
        elif not group.paused and not self.defaults:
            # Most groups have no limit, so `update` is inlined here for that case.
            ready = group.ready
            if ready.heaped or len(ready.lane.records) + ready.lane.in_file > ready.lane.stale:
                self.line[name] = group
            else:
                self.line.pop(name, None)
            return
        self.update(group, now)

    def pass_over(self, now: int) -> None:
        """Notes that a job without a group starts. After a long time without starts, as in a pause,
        it was not such jobs that kept the groups waiting."""
        if self.passed_over_ms is None or now - self._last_pass_ms > STARVED_AFTER_MS:
            self.passed_over_ms = now
        if not self.line:
            self.passed_over_ms = None
        self._last_pass_ms = now

    def ended(self, name: str, now: int) -> None:
        """Records that a job of the group `name` has stopped running. Deletes the group if it has
        neither jobs nor settings left."""
        group = self.by_name[name]
        group.active -= 1
        if group.limits is not None or self.defaults:
            self.update(group, now)
        # A group without a limit needs no `update`, because the number of its running jobs does not
        # affect whether it may start another job.
        if not group.active:
            self.delete_if_empty(group, now)

    # -- round-robin -------------------------------------------------------------------------

    @property
    def default_concurrency(self) -> int | None:
        """The default limit on the running jobs of each group. It is the smallest limit that any
        worker has set, or `None` if no worker has set one."""
        return min(self.defaults.values(), default=None)

    def may_start(self, group: Group, now: int) -> bool:
        """Whether the group may start a job now."""
        return not group.paused and self.room_of(group, now) > 0

    def room_of(self, group: Group, now: int) -> int:
        """Returns how many jobs the group's limits allow to start now."""
        running = group.active
        if self.overruns.by_token:
            running += self.overruns.groups[group.name]
        if group.limits is not None:
            return group.limits.room(running, now, self.default_concurrency)
        bound = self.default_concurrency
        return UNBOUNDED if bound is None else max(0, bound - running)

    def update(self, group: Group, now: int) -> None:
        """Puts the group into the round-robin order (`line`) if it may start a ready job, and
        otherwise takes it out."""
        if group.limits is not None and group.limits.is_idle(now):
            # all its limits have expired
            group.limits = None
            self.limited_groups.discard(group.name)
        if self.held:
            self.held.discard(group.name)
        if not len(group.ready):
            self.line.pop(group.name, None)
            return
        if self.may_start(group, now):
            self.line.setdefault(group.name, group)
            return
        self.line.pop(group.name, None)
        self.held.add(group.name)
        if group.paused or group.limits is None:
            return
        opens = group.limits.opens_ms(now)
        if opens is not None and (group.timer_ms is None or opens < group.timer_ms):
            group.timer_ms = opens
            heappush(self.timers, (opens, next(self._numbers), group))

    def update_all(self, now: int) -> None:
        """Checks again for every group whether it may start a job, and deletes the empty groups."""
        for group in list(self.by_name.values()):
            self.update(group, now)
            self.delete_if_empty(group, now)

    def settings_changed(self, group: Group, now: int) -> None:
        """Updates the group after a change of its limits or its pause."""
        if group.paused:
            self.paused.add(group.name)
        else:
            self.paused.discard(group.name)
        if group.limits is not None and group.limits.has_any_limit:
            self.limited_groups.add(group.name)
        else:
            self.limited_groups.discard(group.name)
        self.update(group, now)
        self.delete_if_empty(group, now)

    def open_due(self, now: int) -> int:
        """Puts groups back into the round-robin order (`line`) once their rate limit or cool-down
        allows a start. Returns how many jobs these groups may start. Also deletes the empty groups
        whose settings have expired."""
        timers = self.timers
        opened = 0
        while timers and timers[0][0] <= now:
            due, _, group = heappop(timers)
            if group.timer_ms == due:
                group.timer_ms = None
                self.update(group, now)
                if group.name in self.line:
                    opened += min(self.room_of(group, now), len(group.ready))
        expiring = self.expiring
        while expiring and expiring[0][0] <= now:
            self.delete_if_empty(heappop(expiring)[2], now)
        return opened

    def next_ms(self) -> int | None:
        """Returns the next time at which a group's rate limit or cool-down lets it start a job
        again, or `None` if no group waits for such a time."""
        timers = self.timers
        while timers and (timers[0][2].timer_ms != timers[0][0] or not len(timers[0][2].ready)):
            due, _, group = heappop(timers)
            if group.timer_ms == due:
                group.timer_ms = None
        return timers[0][0] if timers else None

    def delete_if_empty(self, group: Group, now: int) -> None:
        """Deletes the group if it has neither jobs nor settings.

        If the group has only limits that will expire, schedules its deletion for that time.
        """
        if self.by_name.get(group.name) is not group:
            return
        if group.is_empty(now):
            if group.stored and self.on_delete is not None:
                self.on_delete(group.name)
            # Invalidate the group's entry in `timers`, which could otherwise affect a new group of
            # the same name.
            group.timer_ms = None
            self.limited_groups.discard(group.name)
            del self.by_name[group.name], self.by_number[group.number]
            if len(self.numbered) > _TIDY_AT + 2 * len(self.by_number):
                self.numbered = list(self.by_number)
        elif group.limits is not None and not (group.paused or group.pending_total or group.active):
            ends = group.limits.ends_ms()
            if ends is not None:
                heappush(self.expiring, (ends, next(self._numbers), group))


def _take_one(counts: dict[int, int], priority: int) -> None:
    left = counts[priority] - 1
    if left:
        counts[priority] = left
    else:
        del counts[priority]
