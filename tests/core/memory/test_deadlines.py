"""`Deadlines` against a list; and stale deadlines never pile up."""

from __future__ import annotations

import os
from collections import Counter
from datetime import timedelta
from typing import Any, ClassVar

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from bunqueue_py import FailureReason, KeepJobs, QueueManager
from bunqueue_py.core.memory.shard import deadlines as deadlines_module
from bunqueue_py.core.memory.shard.deadlines import (
    LEASE,
    RETENTION,
    TIMEOUT,
    TTL,
    Deadlines,
    is_stale,
)
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.model.job_record import JobRecord, new_delivery
from bunqueue_py.core.model.options import Options
from bunqueue_py.testing import VirtualClock
from tests.support.checks import check
from tests.support.internals import memory_engine
from tests.support.invariants import check_structure

SHORT = os.environ.get("BUNQUEUE_SLOW") == "short"

OPTIONS = Options()
NO = Failure(FailureReason.UNKNOWN, "no")


class Subject:
    """A job that moves through its states, and the deadlines that matter while it does."""

    def __init__(self, number: int, now: int) -> None:
        self.record = JobRecord(f"job{number}", None, "job", OPTIONS, 0, b"")
        self.record.created_ms = self.record.run_at_ms = self.record.entered_ms = now
        self.number = number


class DeadlinesMachine(RuleBasedStateMachine):
    """Jobs wait with a ttl, run with a lease and a timeout, finish, and are kept for a while. Like
    the real operations, each rule drops the deadlines that no longer apply."""

    @initialize()
    def start(self) -> None:
        self.deadlines = Deadlines()
        self.now = 1_000
        self.numbers = 0
        self.waiting: list[Subject] = []
        self.running: list[Subject] = []
        self.ended: list[Subject] = []
        self.live: list[tuple[int, int, Any]] = []  # (due, kind, subject)
        # The number of live deadlines after the last `disarm`. It bounds the number of stale
        # entries, because `Deadlines` considers a sweep only when an entry becomes stale.
        self.room = 0

    def arm(self, due: int, kind: int, subject: Any) -> None:
        self.deadlines.push(due, kind, subject)
        self.live.append((due, kind, subject))

    def disarm(self, *subjects: Any) -> None:
        lost = [entry for entry in self.live if entry[2] in subjects]
        self.live = [entry for entry in self.live if entry[2] not in subjects]
        if lost:
            for _ in lost:
                self.deadlines.count_stale()
            self.room = len(self.live)

    @rule(step=st.integers(0, 50))
    def pass_time(self, step: int) -> None:
        self.now += step

    @rule(ttls=st.lists(st.integers(1, 200), min_size=1, max_size=40))
    def add(self, ttls: list[int]) -> None:
        for ttl in ttls:
            self.numbers += 1
            subject = Subject(self.numbers, self.now)
            self.waiting.append(subject)
            self.arm(self.now + ttl, TTL, subject.record)

    @precondition(lambda self: self.waiting)
    @rule(lease=st.integers(1, 100), timeout=st.none() | st.integers(1, 100), n=st.integers(1, 30))
    def run(self, lease: int, timeout: int | None, n: int) -> None:
        for _ in range(min(n, len(self.waiting))):
            subject = self.waiting.pop(0)
            record = subject.record
            delivery = new_delivery(record, f"t{self.now}", None, lease, self.now + lease, True)
            record.start(delivery, self.now)
            self.disarm(record)
            self.running.append(subject)
            self.arm(self.now + lease, LEASE, delivery)
            if timeout is not None:
                self.arm(self.now + timeout, TIMEOUT, delivery)

    @precondition(lambda self: self.running)
    @rule(keep=st.none() | st.integers(1, 100), n=st.integers(1, 30), well=st.booleans())
    def end(self, keep: int | None, n: int, well: bool) -> None:
        for _ in range(min(n, len(self.running))):
            subject = self.running.pop(0)
            delivery = subject.record.delivery
            if well:
                subject.record.complete(self.now, -1)
            else:
                subject.record.fail(NO, self.now)
            self.disarm(delivery)
            self.ended.append(subject)
            if keep is not None:
                self.arm(self.now + keep, RETENTION, subject.record)

    @precondition(lambda self: self.ended or self.waiting)
    @rule(n=st.integers(1, 40))
    def remove(self, n: int) -> None:
        for _ in range(n):
            if self.ended or self.waiting:
                subject = (self.ended or self.waiting).pop()
                subject.record.remove()
                self.disarm(subject.record)

    @rule(limit=st.integers(1, 20))
    def judge(self, limit: int) -> None:
        for _ in range(limit):
            due = [entry for entry in self.live if entry[0] <= self.now]
            taken, _ = self.deadlines.take_due(self.now, 1)
            if not due:
                assert taken == []
                return
            popped = taken[0]
            entry = (popped[0], popped[2], popped[3])
            assert entry[0] == min(due, key=lambda known: known[0])[0]
            self.live.remove(entry)

    @invariant()
    def agrees(self) -> None:
        if not hasattr(self, "deadlines"):
            return
        check_structure(self.deadlines)
        expected = min((entry[0] for entry in self.live), default=None)
        assert self.deadlines.next_ms() == expected
        stale = len(self.deadlines) - len(self.live)
        assert 0 <= stale <= max(64, self.room) + 1


TestDeadlines = DeadlinesMachine.TestCase
TestDeadlines.settings = settings(max_examples=6, stateful_step_count=20)


class BitesMachine(DeadlinesMachine):
    """Sweeps in chunks so small that many steps happen during a sweep.

    As with the real sizes, a sweep checks more than two entries for each entry that is dropped. It
    begins when half of the entries are stale, and must end before the other half are."""

    SIZES: ClassVar[dict[str, int]] = {
        "SWEEP_AT": 4,
        "AT_ONCE": 8,
        "SWEEP_STEP": 6,
        "SWEEP_EVERY": 1,
    }

    def __init__(self) -> None:
        super().__init__()
        self.kept = {name: getattr(deadlines_module, name) for name in self.SIZES}
        for name, size in self.SIZES.items():
            setattr(deadlines_module, name, size)

    def teardown(self) -> None:
        for name, size in self.kept.items():
            setattr(deadlines_module, name, size)

    @rule(limit=st.integers(1, 9))
    def clean_up(self, limit: int) -> None:
        if not self.deadlines.old:
            self.deadlines.begin_sweep()
        self.deadlines.sweep_some(limit)

    @rule(limit=st.integers(1, 20))
    def judge(self, limit: int) -> None:
        for _ in range(limit):
            due = sorted(entry[0] for entry in self.live if entry[0] <= self.now)
            taken, more = self.deadlines.take_due(self.now, 2)
            assert len(taken) <= 2
            assert more or len(taken) == len(due), "due deadlines are left, but `more` is false"
            assert [entry[0] for entry in taken] == due[: len(taken)], "the earliest come first"
            for popped in taken:
                self.live.remove((popped[0], popped[2], popped[3]))

    @invariant()
    def agrees(self) -> None:
        if not hasattr(self, "deadlines"):
            return
        check_structure(self.deadlines)
        expected = min((entry[0] for entry in self.live), default=None)
        found = self.deadlines.next_ms()
        if expected is None:
            # Each call skips only a limited number of stale entries.
            assert found is None or len(self.deadlines) > 0
        else:
            assert found is not None
            assert found <= expected
        left = Counter((due, kind, id(what)) for due, _, kind, what in self.deadlines.entries())
        assert not Counter((d, kind, id(what)) for d, kind, what in self.live) - left, (
            "a deadline is lost"
        )
        uncounted = sum(map(is_stale, self.deadlines.heap)) - self.deadlines.stale
        assert uncounted <= 0, "the next sweep would begin too late"
        assert len(self.deadlines) - len(self.live) <= 3 * max(4, self.room) + 8


TestDeadlinesInBites = BitesMachine.TestCase
TestDeadlinesInBites.settings = settings(max_examples=6, stateful_step_count=20)


@pytest.mark.slow
class TestDeadlinesInBitesAtLength(BitesMachine.TestCase):  # type: ignore[misc, name-defined]
    settings = settings(max_examples=20 if SHORT else 300, stateful_step_count=50)


def test_each_removal_of_stale_deadlines_is_bounded() -> None:
    deadlines, deliveries = Deadlines(), []
    for n in range(6_000):
        record = Subject(n, n).record
        deliveries.append(new_delivery(record, "t", None, 30_000, n + 30_000, True))
        record.start(deliveries[-1], n)
        deadlines.push(n + 30_000, LEASE, deliveries[-1])
    most = sweeps = 0
    for ended, delivery in enumerate(deliveries, 1):
        delivery.record.complete(ended, -1)
        before, all_of_them = len(deadlines.old), len(deadlines)
        deadlines.count_stale()
        if deadlines.old and not before:
            sweeps += 1
        most = max(most, (before or all_of_them) - len(deadlines.old) if deadlines.old else before)
        assert len(deadlines) - (len(deliveries) - ended) <= 6_000 * 5 // 8
    assert 0 < most <= 512
    assert sweeps >= 2
    assert len(deadlines) < 600
    check_structure(deadlines)


@pytest.mark.slow
class TestDeadlinesAtLength(DeadlinesMachine.TestCase):  # type: ignore[misc, name-defined]
    settings = settings(max_examples=20 if SHORT else 200, stateful_step_count=50)


def test_ten_thousand_deliveries_that_end_leave_no_memory_behind() -> None:
    deadlines = Deadlines()
    for n in range(10_000):
        record = Subject(n, n).record
        delivery = new_delivery(record, "t", None, 30_000, n + 30_000, True)
        record.start(delivery, n)
        deadlines.push(n + 30_000, LEASE, delivery)
        deadlines.push(n + 60_000, TIMEOUT, delivery)
        record.complete(n, -1)
        deadlines.count_stale(2)
    assert len(deadlines) <= 130
    check_structure(deadlines)
    assert deadlines.next_ms() is None
    assert len(deadlines) == 0


# -- and through the operations
# -----------------------------------------------------------------------

CYCLES = 2_000
ROOM = 300


def pending_entries(manager: QueueManager) -> int:
    return sum(len(shard.deadlines) for shard in memory_engine(manager).state.shards.shards)


def run_once(manager: QueueManager, **options: Any) -> Any:
    manager.push("mail", **options)
    job = manager.pull("mail")
    assert job is not None
    return job


def removed_with_ttl(manager: QueueManager) -> None:
    manager.remove(manager.push("mail", ttl=86_400))


def drained_with_ttl(manager: QueueManager) -> None:
    manager.push("mail", ttl=86_400)
    manager.drain("mail")


def acked(manager: QueueManager) -> None:
    manager.ack(run_once(manager, timeout=86_400, ttl=86_400, remove_on_complete=True))


def released_and_removed(manager: QueueManager) -> None:
    job = run_once(manager, timeout=86_400)
    manager.release(job)
    manager.remove(job)


def failed(manager: QueueManager) -> None:
    job = run_once(manager, timeout=86_400, remove_on_fail=True)
    manager.fail(job, "no", unrecoverable=True)


def obliterated(manager: QueueManager) -> None:
    run_once(manager, timeout=86_400, ttl=86_400)
    manager.obliterate("mail", force=True)


def kept_then_removed(manager: QueueManager) -> None:
    job = run_once(manager, remove_on_complete=KeepJobs(age=86_400))
    manager.ack(job)
    manager.remove(job)


def kept_then_pushed_out_by_the_count(manager: QueueManager) -> None:
    manager.ack(run_once(manager, remove_on_complete=KeepJobs(count=1, age=86_400)))


def kept_then_replaced_by_its_custom_id(manager: QueueManager) -> None:
    options: dict[str, Any] = {"custom_id": "x", "remove_on_complete": KeepJobs(age=86_400)}
    manager.ack(run_once(manager, **options))


def kept_dead_then_removed(manager: QueueManager) -> None:
    job = run_once(manager, remove_on_fail=KeepJobs(age=86_400))
    manager.fail(job, "no", unrecoverable=True)
    manager.remove(job)


@pytest.mark.parametrize(
    "cycle",
    [
        removed_with_ttl,
        drained_with_ttl,
        acked,
        released_and_removed,
        failed,
        obliterated,
        kept_then_removed,
        kept_then_pushed_out_by_the_count,
        kept_then_replaced_by_its_custom_id,
        kept_dead_then_removed,
    ],
)
@pytest.mark.slow
def test_deleted_jobs_leave_no_deadlines(cycle: Any) -> None:
    with QueueManager(clock=VirtualClock(), background=False) as manager:
        for _ in range(CYCLES):
            cycle(manager)
        assert pending_entries(manager) <= ROOM
        check(manager)


@pytest.mark.parametrize(
    "options",
    [{"remove_on_complete": KeepJobs(age=86_400)}, {"ttl": 86_400}],
    ids=["kept for a day", "with a ttl"],
)
def test_a_job_retried_many_times_has_few_deadlines(
    options: dict[str, Any],
) -> None:
    with QueueManager(clock=VirtualClock(), background=False) as manager:
        manager.push("mail", **options)
        for _ in range(CYCLES):
            job = manager.pull("mail")
            manager.ack(job)
            manager.retry(job)
        assert pending_entries(manager) <= ROOM
        check(manager)


def test_runs_that_end_in_order_leave_no_deadlines() -> None:
    with QueueManager(clock=VirtualClock(), background=False) as manager:
        for _ in range(10):
            manager.push("mail")
        for job in [manager.pull("mail") for _ in range(10)]:
            before = pending_entries(manager)
            manager.ack(job)
            assert pending_entries(manager) == before - 1
        assert pending_entries(manager) == 0
        check(manager)


def test_runs_that_end_in_reverse_order_keep_the_deadlines_of_running_ones() -> None:
    clock = VirtualClock()
    with QueueManager(clock=clock, background=False) as manager:
        for _ in range(10):
            manager.push("mail")
        jobs = [manager.pull("mail") for _ in range(10)]
        for job in jobs[:4:-1]:
            manager.ack(job)
        check(manager)
        clock.advance(seconds=31)
        manager.run_pending()
        assert [manager.get_state(job) for job in jobs] == ["delayed"] * 5 + ["completed"] * 5


def test_the_next_deadline_is_found_after_many_stale_deadlines() -> None:
    clock = VirtualClock()
    with QueueManager(clock=clock, background=False) as manager:
        start = manager.now
        manager.push_batch("mail", [("send", None)] * 1_000)
        jobs = []
        for _ in range(1_000):
            jobs.append(manager.pull("mail"))
            clock.advance(seconds=0.001)
        # The oldest run ends last. Its lease is first in the heap, so the stale leases of the other
        # runs pile up behind it until a sweep.
        for ended in (*range(1, 561), 0):
            manager.ack(jobs[ended])
        assert manager.next_due() == start + timedelta(seconds=30.561)


def test_a_job_with_a_ttl_released_many_times_has_few_deadlines() -> None:
    with QueueManager(clock=VirtualClock(), background=False) as manager:
        manager.push("mail", ttl=86_400)
        for _ in range(CYCLES):
            job = manager.pull("mail")
            assert job is not None
            manager.backend.release_unstarted([(job.id, job.token)])
        assert pending_entries(manager) <= ROOM
        check(manager)


def test_a_lock_extended_and_shortened_many_times_has_few_deadlines() -> None:
    with QueueManager(clock=VirtualClock(), background=False) as manager:
        job = run_once(manager)
        for _ in range(CYCLES):
            assert manager.extend_lock(job, 3600)
            assert manager.extend_lock(job, 60)
        assert pending_entries(manager) <= ROOM
        check(manager)


def test_a_lock_renewed_many_times_has_one_deadline() -> None:
    clock = VirtualClock()
    with QueueManager(clock=clock, background=False) as manager:
        job = run_once(manager)
        for _ in range(500):
            clock.advance(seconds=20)
            manager.run_pending()
            assert manager.heartbeat(job)
        assert pending_entries(manager) == 1
        assert manager.get_state(job) == "active"


@pytest.mark.parametrize("stale_every", [1, 2, 7, 1000])
@pytest.mark.parametrize("bite", [1, 3, 100])
def test_a_stepwise_sweep_deletes_exactly_the_stale_deadlines(stale_every: int, bite: int) -> None:
    deadlines = Deadlines()
    records = [Subject(number, 0).record for number in range(97)]
    for i, record in enumerate(records):
        deadlines.push(i * 37 % 50, TTL, record)
    gone = records[::stale_every]
    for record in gone:
        record.remove()
    deadlines.begin_sweep()
    swept = 0
    while deadlines.old:
        swept += deadlines.sweep_some(bite)
        check_structure(deadlines)
    left = {entry[3].id for entry in deadlines.entries()}  # type: ignore[union-attr]
    assert left == {record.id for record in records} - {record.id for record in gone}
    assert swept == len(gone)
