"""A child of `steps.start` must not act before it is on disk, or a crash would start it twice."""

import asyncio

import pytest

from bunqueue_py import FlowNode, QueueManager, SqliteStorage
from bunqueue_py.core.writer import Writer


@pytest.mark.parametrize("is_async", [False, True], ids=["thread", "coroutine"])
def test_a_child_is_on_disk_when_a_worker_gets_it(tmp_path, monkeypatch, is_async):
    storage = SqliteStorage(tmp_path / "jobs.db")
    with QueueManager(storage) as manager:
        manager.push("parents", 1, durable=True)
        parent = manager.pull("parents")
        commits = []
        # as if the worker were faster than the parent, which waits for this commit
        with monkeypatch.context() as patch:
            patch.setattr(Writer, "wait_committed", lambda _, commit, __: commits.append(commit))
            child_id = manager._start_step(parent, "child", FlowNode("children", "child"))
        child = asyncio.run(manager.aio.pull("children")) if is_async else manager.pull("children")
        assert storage._session.writer._coordinator.last_committed >= commits[0]
        assert child.id == child_id
