"""No time window ever has more starts than its rate limit allows."""

from __future__ import annotations

from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bunqueue_py import Queue, QueueManager
from bunqueue_py.core.model.limits import Limits, RateWindow
from bunqueue_py.testing import VirtualClock
from tests.support.checks import check
from tests.support.invariants import check_structure

STEPS = st.lists(st.integers(0, 40), min_size=1, max_size=120)


def most_in_a_window(starts: Sequence[int], per: int) -> int:
    """The most starts in any half-open window of length `per`, by brute force."""
    return max(
        (sum(1 for other in starts if start <= other < start + per) for start in starts), default=0
    )


@given(most=st.integers(1, 6), per=st.integers(1, 60), steps=STEPS)
def test_a_rate_limit_allows_at_most_its_maximum_and_no_start_waits_too_long(
    most: int, per: int, steps: list[int]
) -> None:
    window, starts, now = RateWindow(most, per), [], 0
    for step in steps:
        now += step
        recent = [start for start in starts if start > now - per]
        assert window.room(now) == most - len(recent)
        if window.room(now) > 0:
            window.take(now)
            starts.append(now)
        else:
            # `next_ms` is the earliest time at which another start is allowed.
            assert window.next_ms() == recent[0] + per > now
        check_structure(window)
    assert most_in_a_window(starts, per) <= most


SETTINGS = st.tuples(st.integers(1, 5), st.integers(1, 50), st.none() | st.integers(1, 80))
ACTS = st.lists(
    st.one_of(
        st.tuples(st.just("set"), SETTINGS),
        st.tuples(st.just("wait"), st.integers(0, 30)),
        st.tuples(st.just("start"), st.integers(1, 4)),
        st.tuples(st.just("clear"), st.none()),
    ),
    max_size=80,
)


@given(acts=ACTS)
def test_no_time_window_exceeds_the_limit_when_settings_change(acts: list[tuple]) -> None:
    """A new limit with the same or a shorter window also counts the starts under the previous
    limit."""
    limits, now = Limits(), 0
    setting: tuple[int, int, int | None] | None = None
    starts: list[int] = []
    for act, value in acts:
        if setting is not None and setting[2] is not None and setting[2] <= now:
            setting, starts = None, []
        if act == "set":
            most, per, ttl = value
            inherits = setting is not None and per <= setting[1]
            limits.set_window(most, per, None if ttl is None else now + ttl, now)
            # The new window may hold more starts than it allows. No job starts until enough of them
            # have expired.
            starts = starts[-most:] if inherits else []
            setting = (most, per, None if ttl is None else now + ttl)
        elif act == "clear":
            limits.clear_window()
            setting, starts = None, []
        elif act == "wait":
            now += value
        else:
            for _ in range(value):
                opens = limits.opens_ms(now)
                if limits.room(0, now) <= 0:
                    assert opens is not None
                    assert opens > now
                    break
                assert opens is None
                limits.started(now)
                starts.append(now)
        if setting is not None:
            assert most_in_a_window(starts, setting[1]) <= setting[0]
        limits.live_window(now)
        check_structure(limits)


@pytest.mark.slow
@given(
    most=st.integers(1, 4),
    per=st.integers(1, 20),
    pattern=st.lists(st.tuples(st.integers(0, 12), st.integers(1, 6)), max_size=25),
    grouped=st.booleans(),
)
def test_pulls_respect_every_time_window_and_start_as_soon_as_possible(
    most: int, per: int, pattern: list[tuple[int, int]], grouped: bool
) -> None:
    """Uses the public interface, with single pulls and batches. The queue always has enough
    jobs."""
    clock = VirtualClock()
    with QueueManager(clock=clock, background=False) as manager:
        group = "g" if grouped else None
        queue = Queue("q", manager)
        limits = queue.limits if group is None else queue.groups[group]
        limits.set_rate_limit(most, per / 1000)
        manager.push_batch("q", [])
        starts: list[int] = []
        for step, wanted in pattern:
            clock.advance(milliseconds=step)
            now = clock.timeline_ms()
            for _ in range(wanted):
                manager.push("q", group=group)
            room = most - sum(1 for start in starts if start > now - per)
            if wanted % 2:
                jobs = manager.pull_batch("q", wanted)
            else:
                jobs = [job for _ in range(wanted) if (job := manager.pull("q")) is not None]
            assert len(jobs) == min(wanted, room)
            starts += [now] * len(jobs)
            check(manager)
        assert most_in_a_window(starts, per) <= most
