"""Watching a queue costs the same however many groups the queue has."""

from __future__ import annotations

import pytest

from bunqueue_py import JobSpec, JobState
from tests.support.checks import peak_bytes, steps, watch_lock

READY = [JobState.WAITING, JobState.PRIORITIZED]
WATCHES = {
    "overview": lambda manager, queue: manager.backend.overview(),
    "search": lambda manager, queue: manager.find_jobs(None, READY, limit=20, look_at=100),
    "get_jobs": lambda manager, queue: queue.get_jobs("waiting", limit=20),
    "health": lambda manager, queue: manager.health(),
    "scrape": lambda manager, queue: manager.metrics.render_prometheus(),
}


def add_groups(queue, numbers):
    queue.add_bulk([JobSpec("job", n, group=f"{n:04}", priority=n % 2) for n in numbers])
    return [queue.groups[f"{n:04}"] for n in numbers]


@pytest.mark.parametrize("watch", WATCHES.values(), ids=WATCHES)
def test_watching_does_not_visit_every_group(manager, queue, watch):
    add_groups(queue, range(100))
    watch(manager, queue)
    with_few = steps(lambda: watch(manager, queue))
    bytes_with_few = peak_bytes(lambda: watch(manager, queue))
    add_groups(queue, range(100, 1000))
    assert steps(lambda: watch(manager, queue)) < with_few + 900
    assert peak_bytes(lambda: watch(manager, queue)) < bytes_with_few + 900 * 4


def test_an_overview_reads_only_the_first_of_many_held_groups(manager, queue):
    groups = add_groups(queue, range(2000))
    for group in groups[:1000]:
        group.cool_down(60)
    for group in groups[1000:]:
        group.pause()
    holds = watch_lock(manager, queue.name)
    (overview,) = manager.backend.overview()
    assert sum(holds) < 1000
    assert "the group '1000' is paused" in overview.why_waiting
    assert "other groups are paused or limited too" in overview.why_waiting


def test_a_held_group_is_found_behind_many_whose_limits_have_ended(manager, queue, clock):
    *others, last = add_groups(queue, range(100))
    for group in others:
        group.cool_down(1)
    last.cool_down(5)
    clock.advance(seconds=2)
    (overview,) = manager.backend.overview()
    assert overview.why_waiting.split("; ")[1:] == [
        "the group '0099' is limited and starts nothing for 3 s"
    ]


def test_jobs_of_different_groups_are_listed_as_they_became_ready(manager, queue, clock):
    queue.add("taken", group="a")
    queue.add("first", group="b", delay=1)
    clock.advance(seconds=2)
    queue.add("second", group="c", lifo=True)
    clock.advance(seconds=1)
    queue.add("third", group="a")
    assert manager.pull(queue.name).name == "taken"
    assert [job.name for job in queue.get_jobs("waiting")] == ["first", "second", "third"]
    assert manager.backend.overview()[0].oldest_ready_age == 2
