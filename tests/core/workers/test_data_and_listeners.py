"""A handler and the worker's listeners share one `Job`, and so its data."""

import threading

import pytest

from bunqueue_py import JsonSerializer, ManagerConfig, Queue, QueueManager, Worker
from tests.support.waiting import TIMEOUT


def test_a_listener_that_reads_the_data_does_not_undo_the_handlers_change():
    is_listener_decoding, is_changed, has_listener_read = (threading.Event() for _ in range(3))

    class SlowForTheListener(JsonSerializer):
        def loads(self, data):
            if not is_listener_decoding.is_set():
                is_listener_decoding.set()
                is_changed.wait(TIMEOUT)
            return super().loads(data)

    def listen(job):
        job.data
        has_listener_read.set()

    def check(job):
        assert is_listener_decoding.wait(TIMEOUT)
        job.data["checked"] = True
        is_changed.set()
        assert has_listener_read.wait(TIMEOUT)
        return job.data

    with QueueManager(config=ManagerConfig(serializer=SlowForTheListener())) as manager:
        imports = Queue("imports", manager)
        worker = Worker(imports, check)
        worker.on("active", listen)
        with worker:
            job = imports.add("check", {"user": "ada"}, attempts=1)
            assert job.result(TIMEOUT) == {"user": "ada", "checked": True}


def test_a_read_that_is_overtaken_by_a_refresh_does_not_keep_the_old_data():
    class Overtaken(JsonSerializer):
        def loads(self, data):
            if updates:
                job.update_data(updates.pop())
                job.refresh()
            return super().loads(data)

    updates = []
    with QueueManager(config=ManagerConfig(serializer=Overtaken())) as manager:
        manager.push("imports", "old")
        job = manager.pull("imports")
        updates.append("new")
        assert (job.data, job.data) == ("old", "new")
        manager.ack(job)


@pytest.mark.slow
def test_a_read_that_is_overtaken_by_a_refresh_of_equal_data_keeps_its_object(tmp_path):
    """In a connected process, each refresh brings a new copy of the encoded data."""

    class Overtaken(JsonSerializer):
        def loads(self, data):
            if readers:
                readers.pop().refresh()
            return super().loads(data)

    readers = []
    path, config = tmp_path / "jobs.db", ManagerConfig(serializer=Overtaken())
    with (
        QueueManager(path, config=config, share=True),
        QueueManager(path, config=config, share="join") as manager,
    ):
        manager.push("imports", {"user": "ada"})
        job = manager.pull("imports")
        readers.append(job)
        assert job.data is job.data
        assert not readers
        manager.ack(job)
