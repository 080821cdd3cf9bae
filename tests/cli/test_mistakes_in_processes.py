"""The worker's messages about mistakes also hold for tasks that run in processes."""

from contextlib import suppress

import pytest

from bunqueue_py import JobStateError, QueueManager
from tests.engines.shared.keepers import service, write_app
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.posix]

APP = """
from bunqueue_py import DelayJob

tasks = Tasks("jobs.db")

@tasks.around
def hook(job):
    yield

@tasks.task(executor="process")
def poll():
    raise DelayJob(-5)
"""


def test_an_unknown_task_and_a_negative_delay(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_app(APP)
    with service() as worker, QueueManager("jobs.db", share="join") as manager:
        unknown = manager.push("default", {}, name="send_mail")
        until(lambda: "Import the task's module" in worker.log, "the worker has named the remedy")
        assert unknown.refresh().attempts_made == 0
        job = manager.push("default", {}, name="poll")

        def has_warned():
            with suppress(JobStateError):  # `promote` raises while the job is running.
                job.promote()  # This skips the wait of a second before each run.
            return "DelayJob with a negative delay 10 times" in worker.log

        until(has_warned, "the worker has warned")
