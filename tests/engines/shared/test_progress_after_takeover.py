"""A report of progress that was held before a takeover never overwrites a later report."""

import subprocess
import sys

import pytest

from bunqueue_py import Queue, QueueManager, Worker
from tests.support import ROOT
from tests.support.waiting import TIMEOUT, Gate, until

pytestmark = [pytest.mark.threads, pytest.mark.slow]

OWNER = """
import sys
from bunqueue_py import QueueManager
from bunqueue_py.engines.memory.ops import workers

workers.PROGRESS_EVENT_MS = 3_600_000
with QueueManager(sys.argv[1], share=True):
    print("open", flush=True)
    sys.stdin.read()
"""


def test_a_report_to_the_new_owner_replaces_the_held_report(path, monkeypatch):
    monkeypatch.setattr("bunqueue_py.engines.held_progress.QUIET_MS", 3_600_000)
    gate = Gate()

    def handler(job):
        job.update_progress(1, "first")
        job.update_progress(2, "held")
        gate(job)
        job.update_progress(100, "newest")
        # Send what the old engine still holds, as its heartbeat thread would do later.
        held = connected.held_progress
        for token, report in held._held.copy().items():
            held._send(connected, token, report)
        return job.refresh().progress_message

    command = [sys.executable, "-c", OWNER, path]
    with subprocess.Popen(
        command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as owner:
        owner.stdout.readline()
        with QueueManager(path, share=True) as manager, Worker(Queue("q", manager), handler):
            connected = manager.backend
            manager.events.subscribe(lambda event: None, types="progress")
            job = Queue("q", manager).add("n", attempts=1)
            gate.await_begun()
            owner.kill()
            until(lambda: manager.backend is not connected, "this process owns the file")
            gate.open.set()
            assert job.result(TIMEOUT) == "newest"
