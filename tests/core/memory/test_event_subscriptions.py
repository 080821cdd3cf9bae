"""Only events that have a listener are created."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

import pytest

from bunqueue_py import (
    JobEvent,
    ManagerClosedError,
    ManagerConfig,
    Queue,
    QueueEvents,
    QueueManager,
    ValidationError,
    Worker,
)
from bunqueue_py.testing import VirtualClock
from tests.support.checks import next_wake
from tests.support.internals import memory_engine


def listened_types(manager: QueueManager) -> set[str]:
    return set(memory_engine(manager).state.events.publishers)


def every_type() -> set[str]:
    """All types that a listener without `types` gets."""
    with QueueManager(background=False) as manager:
        manager.events.subscribe(lambda event: None)
        return listened_types(manager)


def ends_badly(manager: QueueManager) -> None:
    manager.push("q")
    job = manager.pull("q")
    assert job is not None
    manager.fail(job, "no", unrecoverable=True)


def test_only_event_types_with_a_callback_are_created() -> None:
    got: list[str] = []

    def note(event: JobEvent) -> None:
        got.append(event.type)

    with QueueManager(background=False) as manager:
        events = QueueEvents("q", manager)
        assert listened_types(manager) == set()
        events.on("failed", note)
        assert listened_types(manager) == {"failed"}
        ends_badly(manager)
        manager.run_pending()
        assert got == ["failed"]
        assert memory_engine(manager).state.queues["q"].event_seq == 1, (
            "events without a listener are not counted"
        )
        events.on("completed")(note)
        assert listened_types(manager) == {"failed", "completed"}
        assert events.off("failed", note)
        assert listened_types(manager) == {"completed"}
        events.once("pushed", note)
        assert listened_types(manager) == {"completed", "pushed"}
        manager.push("q")
        manager.push("q")
        manager.run_pending()
        assert got == ["failed", "pushed"]
        assert listened_types(manager) == {"completed"}, "the listener of `once` is gone"
        events.on("*", note)
        assert listened_types(manager) == every_type()
        assert events.off("*", note)
        assert events.off("completed", note)
        assert listened_types(manager) == set()
        assert not memory_engine(manager).state.events.any
        events.on("removed", note)
        manager.push("q").remove()
        manager.run_pending()
        assert got == ["failed", "pushed", "removed"]
        reader = iter(events)
        assert listened_types(manager) == every_type(), "an iterator reads all types"
        events.close()
        assert listened_types(manager) == set()
        assert list(reader) == []


def test_a_listener_added_within_a_callback_gets_the_next_event() -> None:
    got: list[tuple[str, int]] = []
    with QueueManager(background=False) as manager:
        events = QueueEvents("q", manager)

        def second(event: JobEvent) -> None:
            got.append(("second", event.sequence))
            if event.sequence == 3:
                events.on("active", lambda e: got.append(("active", e.sequence)))

        events.on("pushed", second)
        for n in range(5):
            manager.push("q", n)
        manager.run_pending()
        manager.pull("q")
        manager.push("q")
        manager.run_pending()
        assert got == [*(("second", n) for n in (1, 2, 3, 4, 5)), ("active", 6), ("second", 7)]


def test_once_removes_only_its_own_registration_of_a_function() -> None:
    got: list[JobEvent] = []
    with QueueManager(background=False) as manager:
        events = QueueEvents("q", manager)
        events.on("pushed", got.append)
        events.once("pushed", got.append)
        events.once("pushed", got.append)
        for n in (3, 4, 5):
            manager.push("q")
            manager.run_pending()
            assert len(got) == n
        assert events.off("pushed", got.append)
        assert not events.off("pushed", got.append)


def test_two_queue_events_objects_each_get_their_own_events() -> None:
    one: list[str] = []
    other: list[str] = []
    with QueueManager(background=False) as manager:
        QueueEvents("q", manager).on("pushed", lambda e: one.append(e.queue))
        QueueEvents(None, manager).on("pushed", lambda e: other.append(e.queue))
        manager.push("q")
        manager.push("r")
        manager.run_pending()
    assert (one, other) == (["q"], ["q", "r"])


Begin = Callable[[QueueManager, "list[JobEvent]"], Callable[[], Any]]


def by_callback(manager: QueueManager, got: list[JobEvent]) -> Callable[[], Any]:
    events = QueueEvents(None, manager)
    events.on("health", got.append)

    def end() -> None:
        assert events.off("health", got.append), "off() must recognize an equal bound method"
        assert not events.off("health", [].append)

    return end


def by_all(manager: QueueManager, got: list[JobEvent]) -> Callable[[], Any]:
    events = QueueEvents(None, manager)

    def note(event: JobEvent) -> None:
        if event.type == "health":
            got.append(event)

    events.on("*", note)
    return events.close


def by_iterator(manager: QueueManager, got: list[JobEvent]) -> Callable[[], Any]:
    events = QueueEvents(None, manager)
    reader = iter(events)

    def end() -> None:
        events.close()
        got.extend(event for event in reader if event.type == "health")

    return end


@pytest.mark.parametrize("begin", [by_callback, by_all, by_iterator])
def test_queue_events_of_all_queues_get_health_events(begin: Begin) -> None:
    """Health checks run only while they have a listener, and `QueueEvents` must count as one."""
    clock, got = VirtualClock(), []  # type: ignore[var-annotated]
    config = ManagerConfig(queue_size_alarm=3)
    with QueueManager(clock=clock, background=False, config=config) as manager:
        end = begin(manager, got)
        for n in range(9):
            manager.push("q", n)
        clock.advance(minutes=1)
        manager.run_pending()
        (finding,) = manager.health().findings
        assert finding.reason == "queue_large"
        end()
        assert [(event.reason, event.subject) for event in got] == [("queue_large", "q")]
        assert not memory_engine(manager).state.events.has_health_listener
        assert manager.health().findings == (finding,)
        # later listeners get a new event
        again: list[JobEvent] = []
        manager.events.subscribe(again.append, types="health")
        clock.advance(minutes=1)
        manager.run_pending()
        assert [event.reason for event in again] == ["queue_large"]


def test_queue_events_of_one_queue_do_not_start_health_checks() -> None:
    clock = VirtualClock()
    with QueueManager(clock=clock, background=False) as manager:
        QueueEvents("q", manager).on("*", lambda event: None)
        assert not memory_engine(manager).state.events.has_health_listener
        manager.push("q")
        manager.run_pending()
        assert next_wake(manager) is None


def test_closing_without_threads_calls_the_listeners_of_buffered_events() -> None:
    got: list[str] = []
    with QueueManager(background=False) as manager:
        events = QueueEvents("q", manager)
        events.on("pushed", lambda event: got.append(event.type))
        manager.push("q")
        events.close()
        assert got == ["pushed"]
        manager.push("q")
        manager.run_pending()
        assert got == ["pushed"]


def test_ctrl_c_in_a_listener_is_raised_by_run_pending_but_not_by_close() -> None:
    calls: list[str] = []

    def interrupted(event: JobEvent) -> None:
        calls.append(event.type)
        raise KeyboardInterrupt

    manager = QueueManager(background=False)
    manager.events.subscribe(interrupted, types="pushed")
    manager.push("q")
    manager.push("q")
    with pytest.raises(KeyboardInterrupt):
        manager.run_pending()
    assert manager.close()
    assert calls == ["pushed", "pushed"]


class Asynchronous:
    async def __call__(self, event: JobEvent) -> None:
        """Never awaited."""


async def coroutine(event: JobEvent) -> None:
    """Never awaited."""


@pytest.mark.parametrize("fn", [coroutine, Asynchronous()])
def test_a_coroutine_function_is_refused_as_a_listener(fn: Any) -> None:
    with QueueManager() as manager:
        queue = Queue("q", manager)
        worker = Worker(queue, lambda job: None)
        for register in (
            QueueEvents(queue).on,
            QueueEvents(queue).once,
            worker.on,
            lambda event, fn: manager.events.subscribe(fn, types=event),
        ):
            with pytest.raises(ValidationError, match="coroutine function"):
                register("completed", fn)
        assert listened_types(manager) == set()


def test_a_mock_with_a_function_spec_is_accepted_as_a_listener() -> None:
    with QueueManager(background=False) as manager:
        listener = Mock(spec=lambda event: None)
        manager.events.subscribe(listener)
        QueueEvents("q", manager).on("completed", Mock(spec=lambda event: None))
        manager.push("q")
        manager.run_pending()
        assert "pushed" in [call.args[0].type for call in listener.call_args_list]


def test_a_listener_of_a_closed_manager_is_refused_and_leaves_no_thread() -> None:
    manager = QueueManager()
    events = QueueEvents("q", manager)
    manager.close()
    with pytest.raises(ManagerClosedError):
        events.on("pushed", print)
    assert events._listeners.mailbox is None
