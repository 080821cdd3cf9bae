"""A manager that closes while its listeners' last events cannot be read."""

import threading

import pytest

from bunqueue_py import QueueManager, StorageError
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow


def test_a_close_tries_only_once_to_read_the_last_events(storage, monkeypatch):
    closing_thread = threading.current_thread()
    errors = []

    def time_out():
        if threading.current_thread() is not closing_thread:
            return 0
        errors.append(StorageError("the table of events is locked"))
        raise errors[-1]

    manager = QueueManager(storage)
    manager.events.subscribe(id)
    manager.push("mail")
    monkeypatch.setattr(manager.backend.feed, "read", time_out)
    assert manager.close(TIMEOUT)
    assert len(errors) == 1
