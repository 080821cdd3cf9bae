"""Processes start with wrong dates, have their clocks set, and are killed. Every job that was
accepted under the right date keeps its times."""

import random
import subprocess
import sys
from datetime import datetime, timedelta, timezone

import pytest

from bunqueue_py import Queue, QueueManager

pytestmark = pytest.mark.slow

PROGRAM = """
import itertools, logging, random, sys, time
path, seed, days = sys.argv[1], *map(int, sys.argv[2:])
real_ns = time.time_ns
time.time_ns = lambda: real_ns() + days * 86_400 * 10**9
time.time = lambda: time.time_ns() / 1e9
from bunqueue_py import QueueManager

logging.disable()
dice = random.Random(seed)
with QueueManager(path) as manager:
    for number in itertools.count():
        if dice.random() < 0.3:
            days = dice.choice([-400, -1, 3, 30])
        print("ready", manager.push("ready", durable=number % 5 == 4).id, flush=True)
        days = 0
        print("delayed", manager.push("delayed", delay=3 * 86_400).id, flush=True)
        print("offers", manager.push("offers", ttl=86_400).id, flush=True)
        manager.push("dead", attempts=1)
        job = manager.pull("dead")
        manager.fail(job, "refused")
        print("dead", job.id, flush=True)
"""
STATES = {"ready": "waiting", "delayed": "delayed", "offers": "waiting", "dead": "failed"}


def test_kills_under_a_moving_clock_change_no_time(path, slow_rounds):
    dice = random.Random(11)
    began = datetime.now(timezone.utc) - timedelta(seconds=1)
    accepted = {queue: [] for queue in STATES}
    for seed in range(slow_rounds(4, 40)):
        # A start with a later date cannot be told from downtime, so the dates are old or right.
        command = [sys.executable, "-c", PROGRAM, path, str(seed), str([-400, 0, -10][seed % 3])]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as child:
            lines = [child.stdout.readline() for _ in range(dice.randint(8, 80))]
            child.kill()
            lines += child.stdout.readlines()
        assert all(lines), "the program has ended by itself"
        for queue, job_id in (line.split() for line in lines if line.endswith("\n")):
            accepted[queue].append(job_id)
        with QueueManager(path, background=False) as manager:
            manager.run_pending()
            assert manager.verify().ok
            for queue, ids in accepted.items():
                jobs = {job.id: job for job in Queue(queue, manager).iter_jobs()}
                assert {jobs[job_id].state for job_id in ids} == {STATES[queue]}
                for job in map(jobs.get, ids) if queue != "ready" else ():
                    assert began <= job.created_at <= manager.now
                    delay = timedelta(days=3 if queue == "delayed" else 0)
                    assert job.run_at == job.created_at + delay
    with QueueManager(path, background=False) as manager:
        pulled = [job.id for job in manager.pull_batch("ready", 100_000)]
    known = set(accepted["ready"])
    assert [job_id for job_id in pulled if job_id in known] == accepted["ready"]
