"""`DelayedIndex` and its `AdmissionOrder`, each against a list."""

from __future__ import annotations

import os

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from bunqueue_py.core.memory.shard.delayed_jobs import AdmissionOrder, DelayedIndex
from bunqueue_py.core.memory.shard.ready_queue import SEQ_BITS
from bunqueue_py.core.model.job_record import JobRecord
from bunqueue_py.core.model.options import Options
from tests.support.invariants import check_structure

SHORT = os.environ.get("BUNQUEUE_SLOW") == "short"

OPTIONS = Options()


def record_of(number: int, priority: int, run_at_ms: int, now: int) -> JobRecord:
    record = JobRecord(f"job{number}", None, "job", OPTIONS, priority, b"")
    record.created_ms = record.entered_ms = now
    record.run_at_ms = run_at_ms
    return record


class DelayedMachine(RuleBasedStateMachine):
    @initialize(now=st.integers(1, 2_000_000_000_000))
    def start(self, now: int) -> None:
        self.index = DelayedIndex()
        self.model: list[tuple[int, JobRecord]] = []  # (number, record), as they came in
        self.gone: list[JobRecord] = []
        self.now = now
        self.seq = 0

    @rule(step=st.integers(0, 40))
    def pass_time(self, step: int) -> None:
        self.now += step

    @rule(step=st.integers(1, 40))
    def set_the_clock_back(self, step: int) -> None:
        """A wall clock can go back. Jobs that were already taken as due must not be returned
        again."""
        self.now = max(1, self.now - step)

    @rule(
        delays=st.lists(
            st.tuples(st.sampled_from([-2, 0, 0, 1, 7]), st.integers(1, 60)), min_size=1, max_size=9
        )
    )
    def push(self, delays: list[tuple[int, int]]) -> None:
        for priority, delay in delays:
            self.seq += 1
            record = record_of(self.seq, priority, self.now + delay, self.now)
            self.index.push(record, self.seq)
            self.model.append((self.seq, record))

    @precondition(lambda self: self.model)
    @rule(data=st.data())
    def remove(self, data: st.DataObject) -> None:
        _, record = self.model.pop(data.draw(st.integers(0, len(self.model) - 1)))
        self.index.remove(record)
        self.gone.append(record)

    @rule(limit=st.integers(0, 6))
    def take_due(self, limit: int) -> None:
        due = sorted(
            (entry for entry in self.model if entry[1].run_at_ms <= self.now),
            key=lambda entry: (entry[1].priority <= 0, entry[1].run_at_ms, entry[0]),
        )
        expected = [record for _, record in due[:limit]]
        assert self.index.take_due(self.now, limit) == expected
        self.gone += expected
        self.model = [entry for entry in self.model if entry[1] not in expected]

    @invariant()
    def agrees(self) -> None:
        if not hasattr(self, "index"):
            return
        index, now = self.index, self.now
        check_structure(index)
        records = [record for _, record in self.model]
        assert len(index) == len(records)
        assert index.next_ms() == min((r.run_at_ms for r in records), default=None)
        due = [(number, r) for number, r in self.model if r.run_at_ms <= now]
        high = sum(r.priority > 0 for _, r in due)
        assert index.count_due(now) == (len(due) - high, high)
        for prioritized in (False, True):
            expected = [
                (r.run_at_ms + 5, number, r)
                for number, r in sorted(due, key=lambda entry: (entry[1].run_at_ms, entry[0]))
                if (r.priority > 0) is prioritized
            ]
            assert list(index.due(now, 5, prioritized=prioritized)) == expected
            backwards = index.due(now, 5, prioritized=prioritized, newest_first=True)
            assert list(backwards) == expected[::-1]
        waiting = [(r.entered_ms, number, r) for number, r in self.model if r.run_at_ms > now]
        assert list(index.waiting(now)) == waiting
        assert list(index.waiting(now, newest_first=True)) == waiting[::-1]
        assert all(index.holds(record) for record in records)
        assert not any(index.holds(record) for record in self.gone)


TestDelayedIndex = DelayedMachine.TestCase
TestDelayedIndex.settings = settings(max_examples=6, stateful_step_count=20)


@pytest.mark.slow
class TestDelayedIndexAtLength(DelayedMachine.TestCase):  # type: ignore[misc, name-defined]
    settings = settings(max_examples=20 if SHORT else 200, stateful_step_count=50)


def test_ten_thousand_removals_leave_no_memory_behind() -> None:
    index = DelayedIndex()
    kept = record_of(1, 0, 5, 1)
    index.push(kept, 1)
    for seq in range(2, 10_002):
        record = record_of(seq, seq % 2, seq + 10, seq)
        index.push(record, seq)
        index.remove(record)
    check_structure(index)
    assert (len(index), len(index.plain), len(index.prioritized)) == (1, 1, 0)
    assert index.next_ms() == 5


def test_a_job_is_due_exactly_from_its_millisecond_on() -> None:
    index = DelayedIndex()
    first, second = record_of(1, 0, 100, 1), record_of(2, 0, 101, 1)
    index.push(second, 2**44 - 1)
    index.push(first, 2**44 - 2)
    assert index.count_due(99) == (0, 0)
    assert index.count_due(100) == (1, 0)
    assert index.take_due(100, 10) == [first]
    assert index.take_due(101, 10) == [second]


# -- the order of admission ------------------------------------------------------------------------

MASK = (1 << SEQ_BITS) - 1


def bound_of(moment: int) -> int:
    return moment << SEQ_BITS | MASK


def agree(entries: AdmissionOrder, model: list[int], moment: int) -> None:
    check_structure(entries)
    expected = [key for key in model if key >> SEQ_BITS > moment]
    assert list(entries.above(bound_of(moment))) == expected
    assert list(entries.above(bound_of(moment), newest_first=True)) == expected[::-1]


@given(
    # Each pair is (number of entries, their timestamp). Entries share a timestamp, as the jobs of
    # a batch do.
    st.lists(st.tuples(st.integers(1, 60), st.integers(1, 9)), max_size=60),
    st.lists(st.integers(0, 10**6), max_size=40),
    st.integers(0, 10),
    st.booleans(),
)
def test_entries_after_a_given_time_come_in_order(
    runs: list[tuple[int, int]], gone: list[int], moment: int, at_once: bool
) -> None:
    moments = [at for n, at in runs for _ in range(n)]
    model = [at << SEQ_BITS | seq for seq, at in enumerate(moments, 1)]
    entries = AdmissionOrder(model if at_once else ())
    if not at_once:
        for key in model:
            entries.append(key)
    for pick in gone:
        if model:
            entries.discard(model.pop(pick % len(model)))
    agree(entries, model, moment)
    model.append(5 << SEQ_BITS | 10**6)
    entries.append(model[-1])
    agree(entries, model, moment)


@pytest.mark.parametrize("n", [0, 1, 15, 16, 17, 255, 256, 257, 4095, 4096, 4097])
def test_entries_are_found_at_every_index_size(n: int) -> None:
    entries, model = AdmissionOrder(), []
    for seq in range(1, n + 1):
        model.append((seq * 7919 % 99 + 1) << SEQ_BITS | seq)
        entries.append(model[-1])
    for moment in (0, 50, 97, 98, 99, 100):
        agree(entries, model, moment)
    for key in model[n // 3 :: 2]:
        entries.discard(key)
    del model[n // 3 :: 2]
    for moment in (0, 98):
        agree(entries, model, moment)
