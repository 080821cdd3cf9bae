"""A closing manager sends its last events, whatever its latest pulse has said about webhooks."""

import threading

import pytest

from bunqueue_py import QueueManager
from bunqueue_py.postgres.session import Session
from tests.support.waiting import TIMEOUT
from tests.support.webhook_server import URL, FakeReceiver

pytestmark = pytest.mark.slow


@pytest.fixture
def receiver(monkeypatch):
    monkeypatch.setattr("bunqueue_py.webhooks.sender.CLOSE_S", TIMEOUT)
    return FakeReceiver(monkeypatch)


def test_a_late_pulse_does_not_hide_a_new_webhook(storage, receiver, monkeypatch):
    is_answered, is_added = threading.Event(), threading.Event()
    pulse = Session.pulse

    def late_pulse(session, term_ms):
        reply = pulse(session, term_ms)
        is_answered.set()
        is_added.wait(TIMEOUT)
        return reply

    monkeypatch.setattr(Session, "pulse", late_pulse)
    with QueueManager(storage) as manager:
        assert is_answered.wait(TIMEOUT)
        manager.webhooks.add(URL, "job.pushed")
        is_added.set()
        assert manager.backend.loop.stop(TIMEOUT)  # No later pulse corrects the late one.
        job = manager.push("q")
    assert receiver.job_ids() == [job.id]


def test_a_webhook_that_another_process_has_just_added_gets_the_events(storage, receiver):
    with QueueManager(storage, background=False) as manager:
        manager.run_pending()
        with QueueManager(storage, background=False) as other:
            other.webhooks.add(URL, "job.pushed")
        job = manager.push("q")
    assert receiver.job_ids() == [job.id]
