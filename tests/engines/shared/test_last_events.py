"""Listeners that close while the owner of their file exits, is frozen or is far ahead."""

import threading
import time

import pytest

from bunqueue_py import ManagerClosedError, QueueManager
from bunqueue_py.client import manager as manager_module
from bunqueue_py.engines.shared import links, waits
from tests.engines.shared.programs import OWNER, impatient, program
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.slow


@pytest.fixture
def owner(path):
    with program(path, OWNER) as started:
        assert started.read() == "open"
        yield started


def test_a_listeners_call_does_not_make_a_close_wait_for_the_next_owner(owner, path, monkeypatch):
    has_no_owner, was_refused = threading.Event(), threading.Event()
    wait = manager_module.wait_for_listeners

    def kill_the_owner_and_wait(inboxes, seconds):
        owner.kill()
        until(lambda: manager.backend.owner_pid is None, "the owner's exit")
        has_no_owner.set()
        return wait(inboxes, 0.2)

    def add_receipt(event):
        has_no_owner.wait(TIMEOUT)
        try:
            manager.push("receipts")
        except ManagerClosedError:
            was_refused.set()

    monkeypatch.setattr(manager_module, "wait_for_listeners", kill_the_owner_and_wait)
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
    monkeypatch.setattr(waits, "NOTICES_S", 0.1)
    with QueueManager(path, share="join") as manager:
        unsubscribe = manager.events.subscribe(id)
        monkeypatch.setattr(links.SocketLink, "call", note_caller)
        with owner.frozen(), impatient(manager):
            unsubscribe()
        assert callers.count(threading.current_thread()) == 1


def test_unsubscribing_waits_as_long_as_events_keep_arriving(owner, path, monkeypatch):
    events = []
    with QueueManager(path, share="join") as manager:
        receive = manager.backend._listeners.event_emitted

        def receive_slowly(notice):
            time.sleep(waits.NOTICES_S / 20)
            receive(notice)

        monkeypatch.setattr(manager.backend._listeners, "event_emitted", receive_slowly)
        unsubscribe = manager.events.subscribe(events.append, "mail", "pushed")
        manager.push_batch("mail", [("send", number) for number in range(25)])
        unsubscribe()
    assert len(events) == 25
