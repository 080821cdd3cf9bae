"""A connected worker closes soon although its file has lost its owner."""

import threading

import pytest

from bunqueue_py import QueueManager, Worker
from bunqueue_py.core.workers import failure_calls
from tests.support.waiting import TIMEOUT, until


@pytest.mark.threads
def test_a_close_waits_for_no_call_of_on_failure_without_an_owner(path, monkeypatch):
    monkeypatch.setattr(failure_calls, "PATIENCE_S", 0.3)
    with QueueManager(path, share=True) as owner, QueueManager(path, share="join") as guest:
        worker = Worker("q", print, manager=guest, on_failure=print, close_timeout=None).start()
        owner.close()
        until(lambda: not guest.backend.is_connected, "the owner is gone")
        asked = []
        monkeypatch.setattr(guest.backend, "is_paused", asked.append)
        closer = threading.Thread(target=worker.close)
        closer.start()
        closer.join(TIMEOUT)
        assert (closer.is_alive(), asked) == (False, [])
