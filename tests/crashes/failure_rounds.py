"""Two processes run tasks that fail in many ways, and are killed with SIGKILL.

    python -m tests.crashes.failure_rounds file|postgres ROUNDS [SEED]

Each round kills one process, and every third round kills both. At the end, `on_failure` must have
been called for every dead letter, and for no other job.
"""

import os
import random
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from bunqueue_py import Queue, QueueManager
from tests.crashes.failure_child import LEDGER, QUEUES, STORAGE
from tests.support import ROOT
from tests.support.postgres_server import Server
from tests.support.waiting import until


class Processes:
    def __init__(self, storage, ledger, module="tests.crashes.failure_child"):
        self.module = module
        self.environment = {**os.environ, STORAGE: storage, LEDGER: str(ledger)}
        self.ledger = ledger
        self.running = []
        self.logs = {}

    def start(self, role):
        with tempfile.NamedTemporaryFile(dir=self.ledger.parent, delete=False) as log:
            process = subprocess.Popen(
                [sys.executable, "-m", self.module, role],
                cwd=ROOT,
                env=self.environment,
                stderr=log,
                start_new_session=True,
            )
        self.logs[process] = Path(log.name)
        self.running.append(process)
        until(lambda: f"ready {process.pid};" in self.ledger.read_text(), "the process is ready")

    def kill(self, victims):
        for victim in list(victims):
            self.running.remove(victim)
            log = self.logs[victim]
            assert victim.poll() is None, f"{victim} has ended by itself: {log.read_text()[-4000:]}"
            os.killpg(victim.pid, signal.SIGKILL)
            victim.wait()


def run_rounds(engine, rounds, seed):
    """Returns the totals. Raises `AssertionError` if a failure was not reported."""
    chance = random.Random(seed)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        storage = str(folder / "jobs.db")
        if engine == "postgres":
            storage = stack.enter_context(Server(fsync="off")).address
        ledger = folder / "ledger"
        ledger.touch()
        processes = Processes(storage, ledger)
        stack.callback(processes.kill, processes.running)
        with QueueManager(storage) as manager:
            for queue in QUEUES:
                Queue(queue, manager).dlq.configure(max_entries=1_000_000)
        for number in range(rounds):
            while len(processes.running) < 2:
                processes.start("adds")
            time.sleep(chance.uniform(0.1, 0.6))
            processes.kill(chance.sample(processes.running, 2 if number % 3 == 2 else 1))
        processes.kill(processes.running)
        processes.start("only works")
        dead_letters = wait_for_dead_letters(storage, engine)
        return check(dead_letters, ledger.read_text())


def wait_for_dead_letters(storage, engine):
    with QueueManager(storage, **({"share": "join"} if engine == "file" else {})) as manager:

        def is_done():
            # A kill between an add and its cancellation leaves a delayed job, so promote all jobs.
            time.sleep(0.1)
            for queue in QUEUES:
                manager.promote_all(queue)
            counts = manager.counts()
            return counts.total == counts.completed + counts.failed + counts.cancelled

        until(is_done, "all jobs have finished")
        states = ["failed", "cancelled"]
        return [job for queue in QUEUES for job in manager.iter_jobs(queue, states)]


def check(dead_letters, ledger):
    lines = [line[:-1] for line in ledger.split("\n") if line.endswith(";")]
    reports = Counter(line for line in lines if line.startswith("reported"))
    expected = {f"reported {job.id} {job.failed_reason} {job.data['how']}" for job in dead_letters}
    assert reports.keys() == expected, reports.keys() ^ expected
    totals = Counter(f"dead letters: {job.failed_reason}" for job in dead_letters)
    totals["dead letters"] = len(dead_letters)
    totals["reported more than once"] = sum(count > 1 for count in reports.values())
    totals["calls in doubt"] = lines.count("doubt")
    return dict(sorted(totals.items()))


if __name__ == "__main__":
    chosen = int(sys.argv[3]) if sys.argv[3:] else random.randrange(10_000)
    print("seed", chosen)
    for label, total in run_rounds(sys.argv[1], int(sys.argv[2]), chosen).items():
        print(f"{total:>8,} {label}")
