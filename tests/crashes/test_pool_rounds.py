"""The workers of a pool are paused and closed at random, while the file's owner is killed."""

import random
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack

import pytest

from bunqueue_py import Queue, QueueManager, WorkerPool
from tests.support.pools import KINDS, Meter, pooled_worker
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.slow, pytest.mark.threads]

OWNER = """import sys, bunqueue_py
with bunqueue_py.QueueManager(sys.argv[1], share=True):
    print(flush=True)
    sys.stdin.read()
"""
SIZE = 3


def test_a_pool_keeps_its_bound_and_runs_each_job_once(tmp_path, slow_rounds):
    chance, path = random.Random(1), str(tmp_path / "jobs.db")
    pool, meter, ids = WorkerPool(SIZE), Meter(), []
    with ExitStack() as stack:

        def start_owner():
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
            process = subprocess.Popen([sys.executable, "-c", OWNER, path], **pipes)
            stack.enter_context(process).stdout.readline()
            return process

        def start_worker(kind):
            options = {"pool": pool, "weight": chance.randint(1, 9)}
            return pooled_worker(Queue(kind, manager), kind, meter, **options).start()

        owner = start_owner()
        with QueueManager(path, share="join") as manager:
            workers = {kind: start_worker(kind) for kind in KINDS}
            for step in range(1, 15 * slow_rounds(3, 40) + 1):
                for kind in KINDS:
                    ids += [job.id for job in Queue(kind, manager).add_bulk([("n", step)] * 4)]
                kind = chance.choice(KINDS)
                if step % 15 == 0:
                    owner.kill()
                    owner.wait()
                    owner = start_owner()
                elif chance.random() < 0.3:
                    assert workers[kind].close(timeout=TIMEOUT)
                    workers[kind] = start_worker(kind)
                else:
                    (workers[kind].resume if workers[kind].is_paused else workers[kind].pause)()
            for worker in workers.values():
                worker.resume()
            until(lambda: not any(len(Queue(kind, manager)) for kind in KINDS), "all have started")
            for kind in KINDS:
                Queue(kind, manager).wait_until_empty(TIMEOUT)
    assert meter.peak == SIZE
    assert Counter(meter.ids) == Counter(ids)
