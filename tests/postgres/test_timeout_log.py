"""A worker's process logs a timeout once, whichever process applies it."""

import subprocess
import sys

import pytest

from bunqueue_py import PostgresStorage, Queue, QueueManager, Worker
from tests.support.waiting import TIMEOUT, until

APPLY_TIMEOUT = """
import sys, time
from bunqueue_py import PostgresStorage, Queue, QueueManager

with QueueManager(PostgresStorage(sys.argv[1], schema=sys.argv[2])) as manager:
    while not Queue("q", manager).counts().failed:
        manager.run_pending()
        time.sleep(0.02)
"""


@pytest.mark.slow
@pytest.mark.parametrize("is_elsewhere", [False, True])
def test_a_timeout_is_logged_once_in_the_workers_process(address, schema, caplog, is_elsewhere):
    with QueueManager(PostgresStorage(address, schema=schema)) as manager:
        queue = Queue("q", manager)
        with Worker(queue, lambda job: job.cancelled.wait(TIMEOUT)):
            if is_elsewhere:
                manager._engine.loop.stop(TIMEOUT)  # This process must not find the timeout first.
            job = queue.add("hangs", attempts=1, timeout=0.2)
            if is_elsewhere:
                command = [sys.executable, "-c", APPLY_TIMEOUT, address, schema]
                subprocess.run(command, check=True, timeout=TIMEOUT)
            until(lambda: "failed permanently" in caplog.text, "the timeout is logged")
    (line,) = [each for each in caplog.records if each.name == "bunqueue_py.jobs"]
    assert (line.job_id, line.is_worker_copy) == (job.id, is_elsewhere)
    assert line.getMessage().endswith("attempt 1 of 1: ran longer than its timeout of 0.2 s")
