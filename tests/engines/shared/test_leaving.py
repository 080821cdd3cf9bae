"""A manager that has closed no longer counts as a user of its shared file."""

import time
from contextlib import closing

from bunqueue_py import Queue, QueueManager, Tasks
from bunqueue_py.engines.shared import links
from bunqueue_py.engines.shared.ipc.channel import Connection
from tests.support.waiting import TIMEOUT


def test_the_rows_of_a_map_are_removed_after_two_managers_have_closed(tmp_path, monkeypatch):
    receive = Connection.receive

    def receive_goodbye_late(connection):
        values, blobs = receive(connection)
        if values == ["bye"]:
            time.sleep(0.1)
        return values, blobs

    def ask(row):
        return row

    monkeypatch.setattr(Connection, "receive", receive_goodbye_late)
    monkeypatch.setattr(links, "LEAVING_S", TIMEOUT)
    path = tmp_path / "jobs.db"
    with QueueManager(path, share=True), QueueManager(path, share=True) as guest:
        tasks = Tasks(guest)
        # The limit keeps four rows waiting.
        Queue("default", guest).limits.set_rate_limit(1, per=3600)
        answers = tasks.task(ask).map(range(5), checkpoint=tmp_path / "answers.db")
        with tasks.workers():
            assert next(answers) == 0

    with closing(answers), QueueManager(path, share=True) as manager:
        tasks = Tasks(manager)
        tasks.task(ask)
        assert manager.counts("default").waiting == 4
        with tasks.workers():
            assert manager.counts("default").waiting == 0
