"""The worker's messages about mistakes also hold for tasks that run in processes."""

import pytest

from bunqueue_py import QueueManager
from tests.share.keepers import service, write_app
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.posix]

APP = """
tasks = Tasks("jobs.db")

@tasks.around
def hook(job):
    yield

@tasks.task(executor="process")
def poll(): ...
"""


def test_an_unknown_task_is_left_to_other_workers(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_app(APP)
    with service() as worker, QueueManager("jobs.db", share="join") as manager:
        unknown = manager.push("default", {}, name="send_mail")
        until(lambda: "Import the task's module" in worker.log, "the worker has named the remedy")
        assert unknown.refresh().attempts_made == 0
