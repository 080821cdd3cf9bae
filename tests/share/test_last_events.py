"""Listeners that close while the owner of their file exits, is frozen or is far ahead."""

import asyncio
import threading
import time
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from bunqueue_py import ManagerClosedError, QueueEvents, QueueManager, Worker
from bunqueue_py.core.api import closing as closing_module
from bunqueue_py.core.api import last_events
from bunqueue_py.share import links
from bunqueue_py.share import waits as waits_module
from tests.share.programs import OWNER, impatient, program
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.slow


@pytest.fixture
def owner(path):
    with program(path, OWNER) as started:
        assert started.read() == "open"
        yield started


def test_a_listeners_call_does_not_make_a_close_wait_for_the_next_owner(owner, path, monkeypatch):
    has_no_owner, was_refused = threading.Event(), threading.Event()
    wait = last_events.wait_for_listeners

    def kill_the_owner_and_wait(inboxes, seconds):
        owner.kill()
        until(lambda: manager.backend.owner_pid is None, "the owner's exit")
        has_no_owner.set()
        wait(inboxes, 0.2)

    def add_receipt(event):
        has_no_owner.wait(TIMEOUT)
        try:
            manager.push("receipts")
        except ManagerClosedError:
            was_refused.set()

    monkeypatch.setattr(closing_module, "wait_for_listeners", kill_the_owner_and_wait)
    with QueueManager(path, share="join") as manager:
        manager.events.subscribe(add_receipt, "mail", "pushed")
        manager.push("mail")
    assert was_refused.wait(TIMEOUT)


@pytest.mark.posix
def test_unsubscribing_waits_only_once_for_a_frozen_owner(owner, path, monkeypatch):
    callers = []
    call = links.SocketLink.call

    def note_caller(link, message, *, waits):
        callers.append(threading.current_thread())
        return call(link, message, waits=waits)

    monkeypatch.setattr(links, "WARN_AFTER_S", 0.1)
    monkeypatch.setattr(waits_module, "NOTICES_S", 0.1)
    with QueueManager(path, share="join") as manager:
        unsubscribe = manager.events.subscribe(id)
        monkeypatch.setattr(links.SocketLink, "call", note_caller)
        with owner.frozen(), impatient(manager):
            unsubscribe()
        assert callers.count(threading.current_thread()) == 1


def test_unsubscribing_waits_as_long_as_events_keep_arriving(owner, path, monkeypatch):
    events = []
    with QueueManager(path, share="join") as manager:
        listeners = manager.backend._listeners
        receive = listeners.event_emitted

        def receive_slowly(notice):
            time.sleep(0.01)
            receive(notice)

        # For the wait, each event takes half a second.
        clock = SimpleNamespace(monotonic=lambda: listeners._events_received / 2)
        monkeypatch.setattr(waits_module, "elapsed", clock)
        monkeypatch.setattr(listeners, "event_emitted", receive_slowly)
        unsubscribe = manager.events.subscribe(events.append, "mail", "pushed")
        manager.push_batch("mail", [("send", number) for number in range(25)])
        unsubscribe()
    assert len(events) == 25


def test_closing_the_listeners_keeps_its_timeout_while_events_are_late(owner, path, monkeypatch):
    has_closed = threading.Event()
    in_time = []
    monkeypatch.setattr(waits_module, "NOTICES_S", 2 * TIMEOUT)
    monkeypatch.setattr(waits_module, "MAX_NOTICES_S", 2 * TIMEOUT)
    with QueueManager(path, share="join") as manager:
        manager.backend._listeners.event_emitted = lambda _: in_time.append(
            has_closed.wait(TIMEOUT)
        )
        manager.events.subscribe(id, "mail", "pushed")
        manager.push("mail")
        manager.events.close(0.1)
        has_closed.set()
        until(lambda: in_time, "the event's arrival")
    assert in_time == [True]


def test_a_process_that_takes_over_during_its_close_keeps_its_listeners(owner, path):
    began = threading.Event()
    events = []

    def outlive_the_owner(job):
        began.set()
        until(lambda: manager._sharing._is_closing, "the close")
        owner.kill()
        job.refresh()  # This waits for the takeover.

    with QueueManager(path, share=True) as manager:
        manager.events.subscribe(events.append, "mail", "completed")
        job = manager.push("mail")
        Worker("mail", outlive_the_owner, manager=manager).start()
        assert began.wait(TIMEOUT)
    assert [event.job_id for event in events] == [job.id]


@pytest.mark.posix
def test_a_close_succeeds_if_the_owner_freezes_while_the_listeners_finish(owner, path, monkeypatch):
    manager = QueueManager(path, share="join")
    manager.events.subscribe(id)
    manager.push("mail")
    frozen = []
    with ExitStack() as stack:

        def freeze_the_owner(inboxes, seconds):
            stack.enter_context(owner.frozen())
            stack.enter_context(impatient(manager))
            frozen.append(owner)

        monkeypatch.setattr(waits_module, "NOTICES_S", TIMEOUT)
        monkeypatch.setattr(closing_module, "wait_for_listeners", freeze_the_owner)
        assert manager.close(TIMEOUT)
    assert frozen == [owner]


@pytest.mark.posix
def test_a_forked_child_unsubscribes_without_waiting_for_its_parents_events(owner, path):
    code = """
    from unittest.mock import patch
    from bunqueue_py.share import waits as waits_module

    with QueueManager(path, share="join") as manager:
        unsubscribe = manager.events.subscribe(id)
        if os.fork() == 0:
            with patch.object(waits_module, "wait_for_event") as wait:
                unsubscribe()
            say("waits:", wait.call_count)
            os._exit(0)
        os.wait()
    """
    with program(path, code) as parent:
        assert parent.read() == "waits: 0"


@pytest.mark.parametrize("then", ["reads", "closes the manager", "loses the owner"])
def test_an_iterator_closes_on_an_event_loop_before_its_last_events_arrive(
    owner, path, monkeypatch, then
):
    has_closed = threading.Event()
    in_time = []

    def receive_after_the_close(notice):
        in_time.append(has_closed.wait(TIMEOUT))
        has_closed.set()
        receive(notice)

    async def read(reader):
        return [event.job_id async for event in reader if event.type == "pushed"]

    async def main():
        with QueueEvents("mail", manager) as events:
            reader = aiter(events)
            ids = [manager.push("mail").id for _ in range(3)]
        manager.push("mail", "too late")
        if then == "loses the owner":
            owner.kill()
        has_closed.set()
        if then == "closes the manager":
            assert manager.close()
        seen = await asyncio.wait_for(read(reader), TIMEOUT)
        assert seen == (ids[: len(seen)] if then == "loses the owner" else ids)

    monkeypatch.setattr(waits_module, "NOTICES_S", 2 * TIMEOUT)
    monkeypatch.setattr(waits_module, "MAX_NOTICES_S", 2 * TIMEOUT)
    with QueueManager(path, share=True) as manager:
        receive = manager.backend._listeners.event_emitted
        manager.backend._listeners.event_emitted = receive_after_the_close
        asyncio.run(main())
    assert all(in_time)


def test_an_iterator_gets_its_last_events_if_the_system_refuses_a_thread(owner, path, monkeypatch):
    def refuse(thread):
        raise RuntimeError("can't start new thread")

    async def main():
        events = QueueEvents("mail", manager)
        reader = aiter(events)
        manager.push("mail")
        with monkeypatch.context() as patch:
            patch.setattr(threading.Thread, "start", refuse)
            events.close()
        return [event.type async for event in reader]

    monkeypatch.setattr(waits_module, "NOTICES_S", TIMEOUT)
    with QueueManager(path, share="join") as manager:
        assert "pushed" in asyncio.run(asyncio.wait_for(main(), TIMEOUT))


def test_the_keeper_closes_before_the_last_wait_for_listeners(owner, path, monkeypatch):
    steps = []
    with QueueManager(path, share="join") as manager:
        manager.events.subscribe(id)
        [mailbox] = manager.backend._listeners.inboxes()
        close = mailbox.close
        monkeypatch.setattr(mailbox, "close", lambda _: steps.append("listener") or close(TIMEOUT))
        monkeypatch.setattr(
            manager._sharing, "_close_keeper", lambda _: steps.append("keeper") or (True, None)
        )
    assert steps == ["keeper", "listener"]
