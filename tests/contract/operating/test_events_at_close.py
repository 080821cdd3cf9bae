"""The events that are still on their way when a listener or its manager closes."""

import threading
import time
from contextlib import suppress
from types import SimpleNamespace

import pytest

from bunqueue_py import ManagerClosedError, QueueEvents, QueueManager, StorageError, Worker
from bunqueue_py.core.api import last_events
from tests.support.waiting import TIMEOUT, until


@pytest.fixture(autouse=True)
def long_waits(monkeypatch):
    """On a busy machine, the real limits could decide a test."""
    monkeypatch.setattr(last_events, "CLOSE_TIMEOUT", 2 * TIMEOUT)
    monkeypatch.setattr("bunqueue_py.share.waits.NOTICES_S", TIMEOUT)


@pytest.fixture(autouse=True)
def no_comparison_with_the_file(monkeypatch):
    """The comparison runs before the close, while these tests' listeners still add jobs."""
    monkeypatch.setattr("tests.support.engines.check_storage", lambda manager, path: None)


def subscribe(manager, listener):
    return manager.events.subscribe(listener, "mail", "pushed")


def subscribe_until_all_close(manager, listener):
    subscribe(manager, listener)
    return manager.events.close


def listen_to_queue(manager, listener):
    events = QueueEvents("mail", manager)
    events.on("pushed", listener)
    return events.close


def iterate(manager, listener):
    events = QueueEvents("mail", manager)
    reader = iter(events)

    def stop():
        events.close()
        for event in reader:
            if event.type == "pushed":
                listener(event)

    return stop


def add_mail(manager, count):
    manager.push_batch("mail", [("send", number) for number in range(count)])


@pytest.mark.parametrize(
    ("listen", "stops"), [(subscribe, False), (subscribe, True), (listen_to_queue, False)]
)
def test_a_closing_manager_answers_its_listeners(listen, stops):
    history = []

    def record(event):
        time.sleep(0.005)
        history.append(manager.push("history", manager.get_job(event.job_id).data).data)

    with QueueManager() as manager:
        stop = listen(manager, record)
        add_mail(manager, 20)
        if stops:
            stop()
    assert history == list(range(20))


@pytest.mark.parametrize("listen", [subscribe, subscribe_until_all_close, listen_to_queue, iterate])
def test_a_listener_that_stops_gets_the_events_so_far_and_no_later_one(listen):
    events = []
    with QueueManager() as manager:
        stop = listen(manager, events.append)
        add_mail(manager, 500)
        stop()
        add_mail(manager, 1)
    assert len(events) == 500


@pytest.mark.parametrize("listen", [subscribe, listen_to_queue])
def test_a_listener_that_outlasts_the_wait_is_told_what_to_close_first(listen, monkeypatch, caplog):
    monkeypatch.setattr(last_events, "CLOSE_TIMEOUT", 0.01)
    with QueueManager() as manager:
        listen(manager, lambda event: manager.wait_for(event.job_id, TIMEOUT))
        add_mail(manager, 1)
    until(lambda: "Close the listeners before the manager" in caplog.text, "the advice")


@pytest.mark.parametrize("stalled_read", [None, 1, 2, 3])
def test_the_wait_lasts_for_as_long_as_a_listener_makes_progress(monkeypatch, stalled_read):
    seconds, history, reads = [0], [], []

    def read_clock():
        reads.append(seconds[0])
        if len(reads) == stalled_read:  # Twelve events take longer than `CLOSE_TIMEOUT`.
            goal = min(len(history) + 12, 30)
            until(lambda: len(history) >= goal, "the closing thread continues")
        return reads[-1]

    monkeypatch.setattr(last_events, "elapsed", SimpleNamespace(monotonic=read_clock))

    def record(event):
        until(lambda: manager._closer.has_begun, "the manager begins to close")
        time.sleep(0.01)
        seconds[0] += last_events.CLOSE_TIMEOUT / 10
        history.append(manager.get_job(event.job_id).data)

    with QueueManager() as manager:
        subscribe(manager, record)
        add_mail(manager, 30)
    assert history == list(range(30))


def test_the_wait_ends_when_a_listeners_backlog_grows():
    was_refused = threading.Event()

    def flood(event):
        try:
            for _ in range(1_000):
                add_mail(manager, 10)
                time.sleep(0.005)
        except ManagerClosedError:
            was_refused.set()

    with QueueManager() as manager:
        events = QueueEvents("mail", manager)
        events.once("pushed", flood)
        events.on("pushed", id)
        add_mail(manager, 1)
    assert was_refused.wait(TIMEOUT)


def test_the_wait_ends_although_a_listener_causes_its_next_event():
    remaining = iter(range(5_000))

    def add_next(event):
        time.sleep(0.002)
        with suppress(ManagerClosedError):
            manager.push("mail", next(remaining))

    with QueueManager() as manager:
        subscribe(manager, add_next)
        add_mail(manager, 1)
    assert next(remaining, None) is not None


def test_a_worker_that_a_listener_starts_during_the_close_is_closed(monkeypatch):
    workers_closed, began = threading.Event(), threading.Event()
    finished = []

    def wait_for_listeners(inboxes, seconds):
        workers_closed.set()
        last_events.wait_for_listeners(inboxes, seconds)

    monkeypatch.setattr("bunqueue_py.core.api.closing.wait_for_listeners", wait_for_listeners)

    def send(job):
        began.set()
        time.sleep(0.05)
        finished.append(job.refresh().state)

    def start_worker(event):
        # A worker that starts earlier is closed with the others, perhaps before it takes the job.
        workers_closed.wait(TIMEOUT)
        Worker("mail", send, manager=manager).start()
        began.wait(TIMEOUT)

    with QueueManager() as manager:
        subscribe(manager, start_worker)
        add_mail(manager, 1)
    assert finished == ["active"]


def test_a_listener_that_runs_out_of_time_is_not_called_stuck(caplog):
    began, release = threading.Event(), threading.Event()
    threads = []

    def slow(event):
        threads.append(threading.current_thread())
        began.set()
        release.wait(TIMEOUT)

    manager = QueueManager()
    subscribe(manager, slow)
    add_mail(manager, 2)
    assert began.wait(TIMEOUT)
    manager.flush()
    with suppress(StorageError):  # A busy machine may need longer to close a file.
        manager.close(0.2)
    release.set()
    threads[0].join(TIMEOUT)
    manager.close()
    assert "has run out of time" in caplog.text
    assert "stuck" not in caplog.text
