"""The counts by minute of a queue against a dictionary."""

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bunqueue_py import Totals
from bunqueue_py.core.memory.shard.counters import COMPLETED, FAILED, TICK_MS, MinuteCounters
from bunqueue_py.core.model.minute_counts import MINUTE_MS, packed, unpacked
from tests.support.invariants import check_structure

HOUR_MS = 60 * MINUTE_MS
STEPS = st.lists(
    st.tuples(
        st.sampled_from([0, 1, 999, 1000, 1001, 59_999, 60_000, HOUR_MS - 1, HOUR_MS, 9 * HOUR_MS]),
        st.sampled_from([COMPLETED, FAILED]),
        st.integers(1, 3),
    ),
    max_size=40,
)


@pytest.mark.slow
@given(start=st.integers(0, 2 * HOUR_MS), steps=STEPS)
def test_every_finished_job_is_counted_once_in_its_minute(
    start: int, steps: list[tuple[int, int, int]]
) -> None:
    now, counters_due_ms, ended = start, 0, [0, 0]
    tally = MinuteCounters(Totals(), now)
    expected: tuple[Counter[int], Counter[int]] = Counter(), Counter()
    for wait, kind, n in steps:
        now += wait
        for _ in range(n):
            # Update the tally as the engine's `record_minute` does.
            if now >= counters_due_ms:
                counters_due_ms = (now // TICK_MS + 1) * TICK_MS
                if now >= tally.next_ms:
                    tally.update(Totals(0, *ended), now)
            ended[kind] += 1
            expected[kind][now // MINUTE_MS * MINUTE_MS] += 1
        check_structure(tally)
    for kind in (COMPLETED, FAILED):
        found = tally.open_points(kind, Totals(0, *ended))
        for hour, text in tally.closed.items():
            found += tally.points_of(kind, hour, text)
        assert dict(found) == expected[kind]
        assert len(found) == len(dict(found)), "a minute comes twice"


@given(start=st.integers(0, HOUR_MS), waits=st.lists(st.integers(0, 5000), max_size=30))
def test_throughput_is_never_negative_and_falls_to_zero(start: int, waits: list[int]) -> None:
    now = start
    tally = MinuteCounters(Totals(), now)
    done = 0
    for wait in waits:
        now += wait
        if now >= tally.next_ms:
            tally.update(Totals(done, done, 0), now)
        done += 1
        rates = tally.rates_at(Totals(done, done, 0), now)
        assert all(rate >= 0 for rate in rates)
        assert rates.completed <= done
    assert tally.rates_at(Totals(done, done, 0), now + 3_600_000).completed < 0.01


def test_an_hour_of_counters_round_trips_and_corruption_is_detected() -> None:
    hour = [*range(60), *[0] * 59, 4_000_000_000]
    assert unpacked(packed(hour)) == hour
    for damaged in ("", "x", "####", packed(hour)[:-8], "AAAA"):
        with pytest.raises(ValueError):  # noqa: PT011 - the messages vary
            unpacked(damaged)


def test_counters_of_old_hours_are_deleted() -> None:
    tally = MinuteCounters(Totals(), 0)
    tally.update(Totals(1, 1, 0), HOUR_MS)
    tally.update(Totals(2, 2, 0), 2 * HOUR_MS)
    assert tally.delete_before(1) == [0]
    assert list(tally.closed) == [1]
    check_structure(tally)
