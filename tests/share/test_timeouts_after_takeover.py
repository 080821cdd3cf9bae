"""Handlers that hang while the owner of their file is killed time out on every executor."""

import subprocess
import sys
from contextlib import ExitStack

import pytest

from bunqueue_py import BatchOptions, JobFailedError, Queue, QueueManager, Worker
from tests.support import ROOT, hanging_handlers
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.threads, pytest.mark.slow]

OWNER = """
import sys
from bunqueue_py import QueueManager

with QueueManager(sys.argv[1], share=True):
    print("open", flush=True)
    sys.stdin.read()
"""
BATCH = BatchOptions(2, 0)
EXECUTORS = {
    "thread": (hanging_handlers.plain, {}),
    "coroutine": (hanging_handlers.awaiting, {}),
    "batch": (hanging_handlers.batch, {"batch": BATCH}),
    "process": (hanging_handlers.plain, {"executor": "process"}),
    "process-batch": (hanging_handlers.batch, {"executor": "process", "batch": BATCH}),
}


@pytest.mark.parametrize("share", [True, "join"], ids=["becomes the owner", "stays connected"])
def test_hanging_handlers_time_out_under_the_next_owner(path, tmp_path, share):
    reply = tmp_path / "reply"
    with ExitStack() as stack:
        command = [sys.executable, "-c", OWNER, path]
        owner = subprocess.Popen(command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        stack.enter_context(owner).stdout.readline()
        if share == "join":
            stack.enter_context(QueueManager(path, share=True))
        manager = stack.enter_context(QueueManager(path, share=share))
        queues = {name: Queue(name, manager) for name in EXECUTORS}
        for name, (handler, options) in EXECUTORS.items():
            stack.enter_context(Worker(queues[name], handler, **options))
        stack.callback(reply.touch)
        for queue in queues.values():
            queue.add("starts the process").result(TIMEOUT)

        jobs = [queue.add("hangs", str(reply), timeout=2, attempts=1) for queue in queues.values()]
        until(lambda: all(job.refresh().progress or job.refresh().error for job in jobs), "all run")
        owner.kill()

        for job in jobs:
            with pytest.raises(JobFailedError, match="timeout"):
                job.result(TIMEOUT)
        # These executors stop the handler, so their queues continue.
        for name in ("coroutine", "process", "process-batch"):
            queues[name].add("next").result(TIMEOUT)
