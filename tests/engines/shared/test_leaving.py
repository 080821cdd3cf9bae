"""A manager that has closed no longer counts as a user of its shared file."""

import time

from bunqueue_py import QueueManager
from bunqueue_py.engines.shared import links
from bunqueue_py.engines.shared.ipc.channel import Connection
from tests.support.waiting import TIMEOUT


def test_the_next_owner_expects_no_manager_that_has_closed(tmp_path, monkeypatch):
    receive = Connection.receive

    def receive_goodbye_late(connection):
        values, blobs = receive(connection)
        if values == ["bye"]:
            time.sleep(0.1)
        return values, blobs

    monkeypatch.setattr(Connection, "receive", receive_goodbye_late)
    monkeypatch.setattr(links, "LEAVING_S", TIMEOUT)
    path = tmp_path / "jobs.db"
    with QueueManager(path, share=True), QueueManager(path, share=True) as guest:
        guest.push("q")

    with QueueManager(path, share=True) as manager:
        assert not manager.backend.has_other_processes()
