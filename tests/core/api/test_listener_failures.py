"""Listeners that raise, block, call the manager, or are too slow."""

import logging
import socket
import threading
from typing import Any

import pytest

from bunqueue_py import (
    JobEvent,
    ManagerConfig,
    Queue,
    QueueEvents,
    QueueManager,
    UnrecoverableError,
    Worker,
)
from tests.support.waiting import until


def live(manager: QueueManager, queue: Queue) -> None:
    """Causes nearly every type of event, and waits until the jobs have finished."""

    def handler(job: Any) -> int:
        job.update_progress(10)
        if job.name == "bad":
            raise UnrecoverableError("no")
        return 1

    good, bad = queue.add("good", custom_id="g"), queue.add("bad")
    queue.add("good", custom_id="g")
    queue.pause()
    queue.resume()
    with Worker(queue, handler):
        assert good.result(10) == 1
        with pytest.raises(Exception, match="no"):
            bad.result(10)
    queue.retry(bad)
    queue.drain()
    queue.clean(0, state="completed")
    queue.obliterate()


@pytest.mark.parametrize("error", [ValueError("mine"), SystemExit(3), KeyboardInterrupt()])
def test_a_listener_that_raises_affects_no_job_and_no_other_listener(
    error: BaseException, caplog: pytest.LogCaptureFixture
) -> None:
    """The listener raises at every event, but its error is logged only once."""
    received: list[JobEvent] = []

    def broken(event: JobEvent) -> None:
        raise error

    with caplog.at_level(logging.ERROR, "bunqueue_py"), QueueManager() as manager:
        manager.events.subscribe(broken)
        manager.events.subscribe(received.append)
        live(manager, Queue("q", manager))
    assert {event.type for event in received} >= {"pushed", "completed", "failed", "obliterated"}
    numbers = [event.sequence for event in received]
    assert numbers == list(range(1, len(numbers) + 1)), "the other listener lost events"
    assert len([r for r in caplog.records if "a listener of" in r.getMessage()]) == 1


def test_a_listener_that_blocks_delays_neither_jobs_nor_other_listeners() -> None:
    release, received = threading.Event(), list[str]()
    with QueueManager() as manager:
        manager.events.subscribe(lambda event: release.wait())
        manager.events.subscribe(lambda event: received.append(event.type))
        live(manager, Queue("q", manager))
        until(lambda: "obliterated" in received, "the other listener hears the end")
        release.set()


def test_a_listener_may_unsubscribe_push_and_close_a_worker() -> None:
    done: list[str] = []
    with QueueManager() as manager:
        queue = Queue("q", manager)
        worker = Worker(queue, lambda job: None).start()
        stop: list[Any] = []

        def listener(event: JobEvent) -> None:
            done.append(event.type)
            stop[0]()
            queue.add("from the listener")
            worker.close()

        stop.append(manager.events.subscribe(listener, types="completed"))
        queue.add("first")
        until(lambda: worker.is_closed, "the listener closed it")
    assert done == ["completed"]


def test_events_lost_by_a_listener_that_never_returns_are_counted_and_logged(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """The listener cannot log it itself, so the thread that adds the event does."""
    monkeypatch.setattr("bunqueue_py.core.model.mailbox.BUFFER_SIZE", 10)
    release, began = threading.Event(), threading.Event()

    def stuck(event: JobEvent) -> None:
        began.set()
        release.wait()

    with QueueManager() as manager:
        manager.events.subscribe(stuck)
        manager.push("q")
        assert began.wait(10)
        for _ in range(50):
            manager.push("q")
        stats = manager.stats().listeners
        assert stats.backlog == 10
        assert stats.lost >= 40
        assert "is too slow" in caplog.text
        release.set()


def test_a_listener_that_got_every_event_ends_without_a_warning(
    caplog: pytest.LogCaptureFixture,
) -> None:
    with caplog.at_level(logging.WARNING, "bunqueue_py"), QueueManager() as manager:
        queue, received = Queue("q", manager), threading.Semaphore(0)
        unsubscribe = manager.events.subscribe(lambda event: received.release(), types="completed")
        with Worker(queue, lambda job: None) as worker:
            worker.on("completed", lambda job, result: received.release())
            queue.add("n")
            assert received.acquire(timeout=10)
            assert received.acquire(timeout=10)
            unsubscribe()
            worker.close(force=True)
    assert caplog.text == ""


def test_a_close_does_not_wait_for_a_listener_that_never_returns_and_warns(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("bunqueue_py.core.model.mailbox.CLOSE_TIMEOUT", 0.05)
    release, began = threading.Event(), threading.Event()

    def stuck(event: JobEvent) -> None:
        began.set()
        release.wait()

    manager = QueueManager()
    manager.events.subscribe(stuck)
    manager.push("q")
    assert began.wait(10)
    assert manager.close() is False
    assert "is stuck in a call that has not returned" in caplog.text
    release.set()
    until(lambda: not any("events-1" in t.name for t in threading.enumerate()), "its end")


@pytest.mark.slow
def test_very_frequent_progress_reports_cause_few_events_and_keep_the_last_value() -> None:
    """Runs first without a listener, and then with a slow listener."""
    received: list[JobEvent] = []
    release = threading.Event()
    for listener in (None, received):
        with QueueManager() as manager:
            if listener is not None:
                manager.events.subscribe(lambda e: (received.append(e), release.wait(10)))
            queue = Queue("q", manager)

            def handler(job: Any) -> None:
                for n in range(20_000):
                    job.update_progress(n % 2 * 50)
                job.update_progress(0)

            with Worker(queue, handler):
                job = queue.add("x")
                job.result(30)
            assert job.refresh().progress == 0
            until(lambda: manager.stats().listeners.backlog < 5_000, "few events")
            release.set()
    assert len([e for e in received if e.type == "progress"]) < 2_000


def test_a_worker_with_failing_pulls_backs_off_and_logs_once(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    waits: list[int] = []
    with QueueManager() as manager:
        queue = Queue("q", manager)
        worker = Worker(queue, lambda job: "done")
        monkeypatch.setattr(worker._executor, "_sleep", waits.append)
        claim = manager.backend.claim

        def broken(*arguments: Any) -> Any:
            if len(waits) < 12:
                raise OSError("the store is away")
            return claim(*arguments)

        monkeypatch.setattr(manager.backend, "claim", broken)
        with worker:
            assert queue.add("x").result(10) == "done", "the worker did not recover"
    assert waits == [*(100 << n for n in range(9)), 30_000, 30_000, 30_000]
    assert len([r for r in caplog.records if "the store is away" in str(r.exc_info)]) == 1


def test_events_of_a_type_without_a_listener_are_not_created() -> None:
    """An event without a listener is not created."""
    with QueueManager(background=False) as manager:
        received: list[JobEvent] = []
        stop = manager.events.subscribe(received.append, types="failed")
        manager.push("q")
        job = manager.pull("q")
        assert job is not None
        manager.fail(job, "no", unrecoverable=True)
        manager.run_pending()
        assert [(e.type, e.sequence) for e in received] == [("failed", 1)]
        manager.events.subscribe(received.append)
        stop()
        manager.push("q")
        manager.run_pending()
        assert [(e.type, e.sequence) for e in received[1:]] == [("pushed", 2)]


def test_stats_have_the_backlog_and_lost_events_of_each_listener(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("bunqueue_py.core.model.mailbox.BUFFER_SIZE", 5)
    monkeypatch.setattr("bunqueue_py.core.api.queue_events.BUFFER_SIZE", 5)
    config = ManagerConfig(allow_private_webhooks=True, listener_backlog_alarm=4)
    with (
        socket.socket() as silent,  # bound, so that no other program listens there
        QueueManager(background=False, config=config) as manager,
    ):
        silent.bind(("127.0.0.1", 0))
        port = silent.getsockname()[1]
        queue = Queue("q", manager)
        stop = manager.events.subscribe(lambda event: None)
        with QueueEvents(queue) as events:
            events.on("pushed", lambda event: None)
            reader = iter(events)
            for path in ("/a", "/b"):
                manager.webhooks.add(f"http://127.0.0.1:{port}{path}", "job.pushed")
            for n in range(7):
                queue.add("x", n)
            found = manager.stats().listeners
            names = [one.name.partition(" ")[0] for one in found.each]
            assert names == ["events-1", "events", "iterator"], "webhooks have no buffer"
            assert [(one.backlog, one.lost) for one in found.each] == [(5, 2)] * 3
            assert (found.count, found.backlog, found.lost) == (3, 15, 6)
            problems = manager.health().problems
            assert len(problems) == 3, problems
            assert next(reader).type == "pushed"
        stop()
        gone = manager.stats().listeners
        assert gone.count == 0
        assert gone.lost == 6, "removing a listener must not lower the count of lost events"
        for hook in manager.webhooks.list():
            manager.webhooks.disable(hook)


@pytest.mark.parametrize("in_time", [True, False])
def test_close_waits_for_events_that_were_buffered_before_an_unsubscribe(in_time: bool) -> None:
    received, go_on = [], threading.Event()
    types = ["paused", "resumed"]
    manager = QueueManager()
    unsubscribe = manager.events.subscribe(lambda event: received.append(go_on.wait()), types=types)
    manager.pause("q")
    manager.resume("q")
    unsubscribe()
    try:
        if in_time:
            go_on.set()
        assert manager.close(None if in_time else 0.01) is in_time
        assert len(received) == (2 if in_time else 0)
    finally:
        go_on.set()


def test_without_threads_ctrl_c_in_a_listener_reaches_the_caller_but_spoils_no_close(queue):
    def interrupted(event):
        raise KeyboardInterrupt

    events, heard = QueueEvents(queue), []
    events.on("pushed", interrupted)
    events.on("pushed", heard.append)
    queue.add_bulk([("mail", n) for n in range(3)])
    with pytest.raises(KeyboardInterrupt):
        queue.manager.run_pending()
    events.close()
    assert len(heard) == 2
