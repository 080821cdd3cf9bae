"""An earlier release keeps the scheduled time of a job, although it does not know that option."""

import os
import subprocess
import sys
from datetime import datetime, timezone

import pytest

from bunqueue_py import JobSpec, Queue, QueueManager, Worker
from bunqueue_py.testing import Harness
from tests.support.process_handlers import planned_time
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.slow, pytest.mark.posix]

FAIL_AND_RETRY = """
import bunqueue_py as bq

with bq.QueueManager("jobs.db") as manager:
    job = manager.pull("q")
    manager.fail(job, "the database is down")
    manager.retry(job.id)
"""


@pytest.mark.parametrize("release", ["0.5", "0.12"])
def test_a_worker_process_gets_the_time_after_an_older_release_has_retried_the_job(
    package_of, release, path
):
    with Harness(path, start=datetime(2020, 1, 1, tzinfo=timezone.utc)) as h:
        spec = JobSpec("report", attempts=1)
        h.queue("q").schedulers.upsert("nightly", cron="30 23 * * *", limit=1, job=spec)
        h.advance(days=1)
    environment = os.environ | {"PYTHONPATH": str(package_of(release))}
    subprocess.run(
        [sys.executable, "-c", FAIL_AND_RETRY], cwd=path.parent, env=environment, check=True
    )
    with QueueManager(path) as manager:
        queue = Queue("q", manager)
        [job] = queue.get_jobs()
        with Worker(queue, planned_time, executor="process"):
            assert job.result(TIMEOUT) == "2020-01-01T23:30:00+00:00"
