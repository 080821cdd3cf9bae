"""A job without a handler fails at once only if the process that added it is alone on the file."""

import subprocess
import sys

import pytest

from bunqueue_py import JobFailedError, QueueManager, Worker
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.slow, pytest.mark.posix]

IDLE = """
import sys
from bunqueue_py import QueueManager
with QueueManager(sys.argv[1], share="join"):
    print("open", flush=True)
    sys.stdin.read()
"""


@pytest.mark.parametrize("keeper", ["0", "1"])
def test_only_another_process_makes_an_own_job_wait(path, keeper, monkeypatch):
    monkeypatch.setenv("BUNQUEUE_KEEPER", keeper)
    with QueueManager(path, share=True) as manager, Worker("q", {"old": repr}, manager=manager):
        with pytest.raises(JobFailedError, match="no handler"):
            manager.push("q", name="new").result(TIMEOUT)
        command = [sys.executable, "-c", IDLE, str(path)]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as other:
            other.stdout.readline()
            job = manager.push("q", name="new")
            until(lambda: job.refresh().state == "delayed", "the job is refused")
            assert job.attempts_made == 0
