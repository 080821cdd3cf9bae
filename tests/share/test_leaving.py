"""A manager that has closed no longer counts as a user of its shared file."""

import time

from bunqueue_py import QueueManager
from bunqueue_py.share import links
from bunqueue_py.share.channel import Connection
from tests.support.waiting import TIMEOUT, until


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


def test_a_takeover_during_the_close_is_no_warning(tmp_path, caplog):
    caplog.set_level("INFO", "bunqueue_py")
    path = tmp_path / "jobs.db"
    with QueueManager(path, share=True) as owner, QueueManager(path, share=True) as guest:
        guest._sharing.begin_to_close()
        owner.close()
        until(lambda: "now owns the file" in caplog.text, "the guest has taken over")
    assert {each.levelname for each in caplog.records if "now owns" in each.message} == {"INFO"}
