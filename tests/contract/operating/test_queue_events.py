"""`QueueEvents`: callbacks and iteration."""

from __future__ import annotations

import asyncio
import gc
import threading
from contextlib import ExitStack
from unittest.mock import PropertyMock, patch

import pytest

from bunqueue_py import (
    BunqueueError,
    JobEvent,
    ManagerClosedError,
    ManagerConfig,
    Queue,
    QueueEvents,
    QueueManager,
    ValidationError,
    Worker,
)
from bunqueue_py.core.api.queue_events import _IteratorInbox
from bunqueue_py.testing import VirtualClock
from tests.support.internals import memory_engine
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.threads


@pytest.fixture
def config():
    return ManagerConfig(shards=1)


def test_an_iterator_reads_the_events_of_its_queue_in_order(
    manager: QueueManager, queue: Queue
) -> None:
    with QueueEvents(queue) as events:
        reader = iter(events)
        manager.push("other")
        job = queue.add("n", 5)
        manager.ack(manager.pull("q"), "done")  # type: ignore[arg-type]
        seen = [next(reader) for _ in range(4)]
    assert [e.type for e in seen] == ["pushed", "active", "completed", "empty"]
    assert {e.job_id for e in seen[:3]} == {job.id}
    assert seen[2].result == "done"
    numbers = [e.sequence for e in seen]
    assert numbers == list(range(numbers[0], numbers[0] + 4))


def test_iteration_blocks_until_the_next_event_and_ends_with_close(queue: Queue) -> None:
    events, seen = QueueEvents(queue), []
    reader = iter(events)

    def read() -> None:
        seen.extend(e.type for e in reader)

    thread = threading.Thread(target=read)
    thread.start()
    queue.add("n")
    until(lambda: seen == ["pushed"], "it was read")
    assert thread.is_alive()
    events.close()
    thread.join(TIMEOUT)
    assert seen == ["pushed"]
    with pytest.raises(StopIteration):
        next(reader)


def test_closing_the_manager_ends_iteration_after_the_buffered_events() -> None:
    manager = QueueManager()
    reader = iter(QueueEvents("q", manager))
    manager.push("q")
    manager.close()
    assert [e.type for e in reader] == ["queue_created", "pushed"]
    with pytest.raises(ManagerClosedError):
        QueueEvents("q", manager)


def test_two_iterators_each_yield_every_event(queue: Queue) -> None:
    with QueueEvents(queue) as events:
        first, second = iter(events), iter(events)
        queue.add("n")
        assert next(first) == next(second)


def test_callbacks_get_events_of_their_type_and_a_wildcard_gets_all_events(queue: Queue) -> None:
    received: list[str] = []
    with QueueEvents(queue) as events:
        events.on("completed", lambda e: received.append("one"))
        events.once("*", lambda e: received.append(f"first {e.type}"))

        @events.on("*")
        def every(event: JobEvent) -> None:
            received.append(event.type)

        with Worker(queue, lambda job: None):
            queue.add("n").result(timeout=TIMEOUT)
            until(lambda: "empty" in received, "all events have arrived")
        assert events.off("*", every)
        assert not events.off("*", every)
    joined = ["first worker_joined", "worker_joined"]
    assert received[:7] == [*joined, "pushed", "active", "one", "completed", "empty"]


def test_a_listener_that_raises_or_blocks_does_not_affect_others(
    queue: Queue, caplog: pytest.LogCaptureFixture
) -> None:
    gate, received = threading.Event(), []

    def block(event: JobEvent) -> None:
        assert gate.wait(TIMEOUT)

    def bad(event: JobEvent) -> None:
        raise SystemExit(3)

    slow, other = QueueEvents(queue), QueueEvents(queue)
    slow.on("*", block)
    other.on("*", bad)
    other.on("*", lambda e: received.append(e.type))
    with Worker(queue, lambda job: job.data):
        assert queue.add("n", 1).result(timeout=TIMEOUT) == 1
        until(lambda: received[-1:] == ["empty"], "the other hears everything")
    gate.set()
    slow.close()
    other.close()
    assert "SystemExit" in caplog.text


def test_a_listener_may_close_its_own_events_the_worker_and_the_manager() -> None:
    manager = QueueManager()
    queue, over = Queue("q", manager), threading.Event()
    events = QueueEvents(queue)
    worker = Worker(queue, lambda job: None).start()

    def close(event: JobEvent) -> None:
        events.close()
        worker.close()
        manager.close()
        over.set()

    events.on("completed", close)
    queue.add("n")
    assert over.wait(TIMEOUT)
    manager.close()


@pytest.mark.differs_on("shared", "Events", reason="they arrive after the call has returned")
@pytest.mark.differs_on("postgres", "Events", reason="they arrive after the call")
def test_a_slow_reader_loses_the_oldest_events_and_sees_a_gap_in_the_sequence(
    queue: Queue, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bunqueue_py.core.api.queue_events.BUFFER_SIZE", 10)
    with QueueEvents(queue) as events:
        reader = iter(events)
        queue.add("n")
        first = next(reader)
        queue.add_bulk([("n", n) for n in range(25)])
        assert events.lost == 15
        second = next(reader)
    assert second.sequence - first.sequence == 16
    assert events.lost == 15


@pytest.mark.slow
def test_an_unreferenced_iterator_is_unsubscribed(queue: Queue) -> None:
    with QueueEvents(queue) as events:
        reader = iter(events)
        queue.add("n")
        del reader
        gc.collect()
        queue.add("n")
        (inbox,) = events._inboxes
        assert not inbox._items
        iter(events)
        assert inbox not in events._inboxes


@pytest.mark.slow
@pytest.mark.not_on("shared", reason="it counts the subscriptions of the owner")
@pytest.mark.not_on("postgres", reason="it looks into the memory engine")
@pytest.mark.extra
def test_abandoned_iterators_take_no_memory_and_their_lost_events_stay_counted(
    queue: Queue, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bunqueue_py.core.api.queue_events.BUFFER_SIZE", 3)
    subscriptions = memory_engine(queue.manager).state.events  # type: ignore[attr-defined]

    def half_read() -> None:
        reader = iter(QueueEvents(queue))
        queue.add_bulk([("n", n) for n in range(8)])
        next(reader)

    async def half_read_by_a_coroutine() -> None:
        reader = QueueEvents(queue).__aiter__()
        queue.add("n")
        await reader.__anext__()

    for _ in range(4):
        iter(QueueEvents(queue))
        assert len(subscriptions.registrations) <= 1, "abandoned iterators pile up in an idle queue"
    for _ in range(4):
        half_read()
        assert len(subscriptions.registrations) <= 1, "a new iterator must remove abandoned ones"
    asyncio.run(half_read_by_a_coroutine())
    gc.collect()
    queue.add("n")
    assert not subscriptions.registrations, "an event must remove abandoned iterators"
    assert not subscriptions.any
    assert queue.manager.stats().listeners.lost >= 4 * 5  # type: ignore[attr-defined]


def test_without_threads_run_pending_calls_the_callbacks() -> None:
    received: list[str] = []
    with QueueManager(clock=VirtualClock(), background=False) as manager:
        events = QueueEvents("q", manager)
        events.on("pushed", lambda e: received.append(e.type))
        manager.push("q")
        assert received == []
        manager.run_pending()
        assert received == ["pushed"]
        reader = iter(events)
        with pytest.raises(BunqueueError, match="never end"):
            next(reader)


@pytest.mark.engine_independent
def test_invalid_arguments_are_refused_at_once(queue: Queue) -> None:
    events = QueueEvents(queue)
    with pytest.raises(ValidationError, match="event must be among"):
        events.on("nonsense", print)
    with pytest.raises(ValidationError, match="callable"):
        events.on("pushed", 5)  # type: ignore[arg-type]
    with pytest.raises(ValidationError):
        QueueEvents("no spaces", queue.manager)
    events.close()
    events.close()
    for use in (lambda: events.on("pushed", print), lambda: iter(events)):
        with pytest.raises(BunqueueError, match="closed"):
            use()


@pytest.mark.not_on("postgres", reason="it looks into the memory engine")
def test_without_a_listener_no_events_are_created(manager: QueueManager, queue: Queue) -> None:
    events = QueueEvents(queue)
    assert not memory_engine(manager).state.events.any
    events.on("pushed", print)
    assert memory_engine(manager).state.events.any
    events.close()
    assert not memory_engine(manager).state.events.any


@pytest.mark.not_on("shared postgres", reason="counts the calls of the memory engine")
def test_one_more_loop_does_not_build_the_receivers_of_the_others_anew(queue: Queue) -> None:
    with ExitStack() as stack:
        readers = [iter(stack.enter_context(QueueEvents(queue))) for _ in range(20)]
        offer = PropertyMock()
        with patch.object(_IteratorInbox, "offer", offer), QueueEvents(queue) as events:
            iter(events)
        assert offer.call_count == 1
        job = queue.add("n")
        assert all(any(event.job_id == job.id for event in reader) for reader in readers)
