"""Without threads, a caller makes the checkpoints and frees space. A kill then loses nothing."""

import random
import subprocess
import sys

import pytest

from bunqueue_py import QueueManager

pytestmark = pytest.mark.slow

PROGRAM = """
import itertools, sys
from bunqueue_py import QueueManager
from bunqueue_py.core import commit_coordinator, writer
from bunqueue_py.sqlite import commits

# Make the rare work frequent, so that kills fall into it.
commits.RARE_CHECKPOINT_BYTES = commits.FREE_BOUND_BYTES = 100_000
commit_coordinator.IDLE_AFTER = writer._SHRINK_EVERY = 0
with QueueManager(sys.argv[1], background=False) as manager:
    for number in itertools.count():
        manager.push_batch("large", [("scan", "x" * 100_000)] * 3)
        print(manager.push("kept", number).id, flush=True)
        manager.drain("large")
        manager.run_pending()
"""


def test_a_kill_loses_no_accepted_job(path, slow_rounds):
    dice = random.Random(7)
    accepted = set()
    for _ in range(slow_rounds(3, 60)):
        command = [sys.executable, "-c", PROGRAM, path]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as child:
            lines = [child.stdout.readline() for _ in range(dice.randint(1, 30))]
            sum(range(dice.randrange(300_000)))  # The child goes on for up to a few milliseconds.
            child.kill()
            lines += child.stdout.readlines()
        assert all(lines), "the program has ended by itself"
        accepted |= {line.strip() for line in lines if line.endswith("\n")}
        with QueueManager(path, background=False) as manager:
            assert accepted <= {job.id for job in manager.iter_jobs("kept")}
            assert manager.verify().ok
