"""Listeners get an event when the disk begins to fail, and one when it works again."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from bunqueue_py import JobEvent, QueueManager, StorageError
from bunqueue_py.testing import VirtualClock
from tests.support.faulty_disk import Disk


@pytest.fixture
def manager(tmp_path: Path, disk: Disk, clock: VirtualClock) -> Iterator[QueueManager]:
    with QueueManager(tmp_path / "jobs.db", clock=clock, background=False) as manager:
        yield manager
        disk.mend()


@pytest.fixture
def received(manager: QueueManager) -> list[JobEvent]:
    events: list[JobEvent] = []
    manager.events.subscribe(events.append, types="health")
    return events


def test_the_disk_sends_one_event_when_it_fails_and_one_when_it_recovers(
    manager: QueueManager, disk: Disk, clock: VirtualClock, received: list[JobEvent]
) -> None:
    disk.fail()
    for _ in range(3):
        with pytest.raises(StorageError):
            manager.push("q")
        manager.run_pending()
    (failing,) = received
    assert (failing.reason, failing.sequence) == ("storage_failing", 1)
    assert (failing.queue, failing.job_id, failing.timestamp) == ("", None, clock.now)
    assert failing.error is not None
    assert "disk I/O error" in failing.error
    clock.advance(seconds=60)
    disk.mend()
    manager.run_pending()
    manager.push("q")
    manager.run_pending()
    (well,) = received[1:]
    assert (well.reason, well.error, well.sequence) == ("storage_recovered", None, 2)
    assert well.timestamp == clock.now
    disk.fail()
    with pytest.raises(StorageError):
        manager.push("q", durable=True)
    manager.run_pending()
    assert [event.reason for event in received[2:]] == ["storage_failing"]


def test_health_events_belong_to_no_queue_and_leave_no_gap_in_its_sequence(
    manager: QueueManager, disk: Disk
) -> None:
    of_queue: list[JobEvent] = []
    of_all: list[JobEvent] = []
    manager.events.subscribe(of_queue.append, queue="q")
    manager.events.subscribe(of_all.append)
    manager.push("q")
    disk.fail()
    with pytest.raises(StorageError, match="only in memory"):
        manager.push("q")
    disk.mend()
    manager.push("q")
    manager.run_pending()
    assert [(e.type, e.sequence) for e in of_queue] == [
        ("queue_created", 1),
        *(("pushed", n) for n in (2, 3, 4)),
    ]
    assert [e.type for e in of_all].count("health") == 2
    assert [e for e in of_all if e.type != "health"] == of_queue


def test_a_listener_gets_the_health_event_while_the_disk_fails_and_may_use_the_manager(
    tmp_path: Path, disk: Disk
) -> None:
    reported = threading.Event()
    seen: list[tuple[str | None, int]] = []
    with QueueManager(tmp_path / "jobs.db") as manager:

        def listen(event: JobEvent) -> None:
            manager.push("alarms", {"why": event.error})
            seen.append((event.reason, manager.counts("alarms").waiting))
            reported.set()

        manager.events.subscribe(listen, types="health")
        disk.fail()
        manager.push("q")
        assert reported.wait(10)
        assert seen == [("storage_failing", 1)]
        reported.clear()
        disk.mend()
        manager.flush()
        assert reported.wait(10)
        assert seen[1:] == [("storage_recovered", 2)]
