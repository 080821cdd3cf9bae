"""A handler of a connected process that outlasts its run keeps its job until the process dies."""

import subprocess
import sys

from bunqueue_py import QueueManager

HANGS = """
import sys, time
from bunqueue_py import QueueManager, Worker

def hang(job):
    print("begun", flush=True)
    time.sleep(60)

Worker("q", hang, manager=QueueManager(sys.argv[1], share="join"), lock_duration=600).run()
"""


def test_the_retry_of_a_cancelled_job_starts_when_the_old_handlers_process_is_killed(path):
    with QueueManager(path, share=True) as owner:
        job = owner.push("q")
        with subprocess.Popen([sys.executable, "-c", HANGS, path], stdout=subprocess.PIPE) as guest:
            try:
                assert guest.stdout.readline().strip() == b"begun"
                job.cancel()
                job.retry()
                assert owner.pull("q") is None
            finally:
                guest.kill()
        assert owner.pull("q", timeout=30) == job
