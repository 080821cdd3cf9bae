"""A process adds and runs the jobs of a queue with a long tail, and is killed with SIGKILL.

    python -m tests.crashes.tail_rounds ROUNDS [SEED [GROUP]]

The jobs are numbered, and the process reports each call that has returned. After each kill, the
waiting jobs must be exactly those that were added and have not started, in order.
"""

import logging
import random
import subprocess
import sys
import tempfile
from pathlib import Path

from bunqueue_py import JobSpec, Queue, QueueManager
from bunqueue_py.core.memory.shard import tail

BATCH = 40


def spec_of(number, group=None):
    """Most jobs may wait in the tail. Those with a custom id stay in memory between them."""
    options = {0: {"custom_id": str(number)}, 1: {"tags": ["t"]}}.get(number % 29, {})
    text = "x" * (10, 1000, 10, 5000)[number % 4]
    return JobSpec("n", [number, text], group=group, attempts=1, remove_on_complete=True, **options)


def work(path, first, seed, group=None):
    """Runs in the child until it is killed."""
    tail.SHARED_BYTES = 100_000
    chance = random.Random(seed)
    manager = QueueManager(path)
    queue = Queue("q", manager)
    while True:
        size = chance.choice([1, BATCH]) if len(queue) > 2000 else BATCH
        jobs = queue.add_bulk(spec_of(number, group) for number in range(first, first + size))
        first += size
        print("added", first, flush=True)
        if chance.random() < 0.2:
            jobs[0].why_waiting()  # This loads the job out of turn.
        for job in manager.pull_batch(queue, chance.randrange(1, BATCH)) if first > 2000 else ():
            print("started", job.data[0], flush=True)
            manager.ack(job)


def reports_until_kill(path, first, chance, group):
    arguments = ["work", str(path), str(first), str(chance.randrange(10_000))]
    arguments += [group] if group else []
    command = [sys.executable, "-m", "tests.crashes.tail_rounds", *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as child:
        lines = [child.stdout.readline() for _ in range(chance.randrange(100, 2000))]
        child.kill()
        assert lines[-1], "the child has ended by itself"
        lines += child.stdout.readlines()
    return [(line.split()[0], int(line.split()[1])) for line in lines if line.endswith("\n")]


def run_rounds(rounds, seed, group=None):
    """Returns the number of jobs that have started, or raises `AssertionError`."""
    chance = random.Random(seed)
    front = end = 0
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "jobs.db")
        for _ in range(rounds):
            reports = reports_until_kill(path, end, chance, group)
            started = [number for what, number in reports if what == "started"]
            assert started == list(range(front, front + len(started))), "out of order"
            front += len(started)
            end = max(number for what, number in reports if what == "added")
            with QueueManager(path) as manager:
                waiting = [job.data for job in manager.iter_jobs("q", "waiting")]
                assert manager.counts().waiting == len(waiting)
                assert manager.verify().ok
            # One pull or one add may have been saved, and not have been reported.
            assert front <= waiting[0][0] < front + BATCH, "jobs were lost or run twice"
            assert waiting[-1][0] + 1 - end in (0, 1, BATCH), "the last jobs were lost"
            front, end = waiting[0][0], waiting[-1][0] + 1
            assert waiting == [spec_of(number).data for number in range(front, end)]
    return front


if __name__ == "__main__":
    logging.disable()
    if sys.argv[1] == "work":
        work(sys.argv[2], int(sys.argv[3]), int(sys.argv[4]), *sys.argv[5:])
    chosen = int(sys.argv[2]) if sys.argv[2:] else random.randrange(10_000)
    print("seed", chosen)
    print(f"{run_rounds(int(sys.argv[1]), chosen, *sys.argv[3:]):,} jobs have started")
