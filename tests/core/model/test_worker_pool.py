"""How a pool shares its slots, simulated without threads."""

import heapq
import os
from collections import Counter
from itertools import count
from types import SimpleNamespace

import pytest

from bunqueue_py import ValidationError, WorkerPool
from bunqueue_py.core.model import worker_pool
from bunqueue_py.core.model.worker_pool import Member

RUN = SimpleNamespace(awaited=None)


@pytest.fixture(autouse=True)
def lasting_grants(monkeypatch):
    monkeypatch.setattr(worker_pool, "GRANT_S", 3_600)


def slots_held(size, *queues):
    """Returns the mean slots of busy queues, each given as its weight and its jobs' length."""
    pool, until, runners = WorkerPool(size), 4_000, count()
    members = [Member(pool, weight, lambda: None, lambda: size) for weight, _ in queues]
    now, ends, held = 0, [], Counter()
    while now < until:
        for number, member in enumerate(members):
            while member.take(1):
                member.begin({(runner := next(runners)): RUN}, expects_more=True)
                heapq.heappush(ends, (now + queues[number][1], runner, number))
                held[number] += min(queues[number][1], until - now)
        assert len(ends) == size
        now, runner, number = heapq.heappop(ends)
        members[number].leave(runner)
    return [held[number] / until for number in range(len(queues))]


@pytest.mark.parametrize("size", [1, 2, 6])
def test_jobs_of_equal_length_share_the_slots_by_weight(size):
    expected = [size * 5 / 6, size / 6]
    assert slots_held(size, (5, 10), (1, 10)) == pytest.approx(expected, rel=0.1)


def test_slow_jobs_do_not_crowd_out_quick_ones():
    quick, slow = slots_held(8, (5, 4), (1, 100))
    assert quick > 5.5
    assert slow >= 1


def test_the_lightest_queue_does_not_starve():
    assert slots_held(2, (1_000, 2), (1, 2))[1] > 0


@pytest.mark.parametrize("size", [0, 10_001, 1.5, "8"])
def test_a_wrong_size_is_refused(size):
    with pytest.raises(ValidationError, match="concurrency"):
        WorkerPool(size)


@pytest.mark.posix
def test_a_forked_child_has_all_slots():
    pool = WorkerPool(1)
    parents, childs = (Member(pool, 1, lambda: None, lambda: 0) for _ in range(2))
    parents.begin({"runner": RUN})
    if not (pid := os.fork()):
        os._exit(childs.take(1))
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 1
    assert not childs.take(1)
