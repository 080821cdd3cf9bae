"""Two processes share a file whose long payloads stay on disk, and are killed with SIGKILL.

    python -m tests.crashes.payload_rounds ROUNDS [SEED]

Each round kills one process, and every third round kills both. Each handler and each `on_failure`
must get an intact payload of its own job, which is no older than the last one that was stored.
"""

import os
import random
import sys
import tempfile
import time
from collections import Counter, defaultdict
from pathlib import Path

from bunqueue_py import Queue, QueueManager
from tests.crashes.failure_rounds import Processes
from tests.support.waiting import until


def run_rounds(rounds, seed):
    """Returns the totals, or raises `AssertionError`."""
    chance = random.Random(seed)
    with tempfile.TemporaryDirectory() as folder:
        storage = os.path.join(folder, "jobs.db")
        ledger = Path(folder, "ledger")
        ledger.touch()
        with QueueManager(storage) as manager:
            Queue("default", manager).dlq.configure(max_entries=1_000_000)
        processes = Processes(storage, ledger, "tests.crashes.payload_child")
        try:
            for number in range(rounds):
                while len(processes.running) < 2:
                    processes.start("adds")
                time.sleep(chance.uniform(0.1, 0.6))
                processes.kill(chance.sample(processes.running, 2 if number % 3 == 2 else 1))
            processes.kill(processes.running)
            processes.start("only works")
            dead_letters = wait_for_dead_letters(storage)
        finally:
            processes.kill(processes.running)
        return check(dead_letters, ledger.read_text())


def wait_for_dead_letters(storage):
    """Returns the checksum of each dead letter by its id."""
    with QueueManager(storage, share="join") as manager:

        def is_done():
            time.sleep(0.1)
            manager.promote_all("default")
            counts = manager.counts()
            return counts.total == counts.completed + counts.failed + counts.cancelled

        until(is_done, "all jobs have finished")
        assert manager.verify().ok
        checksums = {}
        for job in manager.iter_jobs("default", ["failed", "cancelled"]):
            assert job.name == "work", job
            assert job.failed_reason != "undecodable", job
            checksums[job.id] = str(job.data["checksum"])
        return checksums


def check(dead_letters, ledger):
    lines = [line[:-1].split() for line in ledger.split("\n") if line.endswith(";")]
    lines = [line for line in lines if line[0] not in ("ready", "doubt")]
    written = defaultdict(set)
    for event, job_id, version, checksum in lines:
        if event in ("offered", "stored"):
            written[job_id, version].add(checksum)
    newest = {}
    ran = set()
    reported = set()
    for event, job_id, version, checksum in lines:
        assert event != "damaged", job_id
        # Accept a version that the ledger lacks, because a kill may come between an add and its
        # line in the ledger.
        assert checksum in written.get((job_id, version), [checksum]), f"{job_id} has other data"
        if event == "stored":
            newest[job_id] = max(int(version), newest.get(job_id, 0))
        elif event != "offered":
            assert int(version) >= newest.get(job_id, 0), f"{job_id} has lost an update"
            ran.add(job_id)
        if event == "reported":
            reported.add((job_id, checksum))
    assert newest.keys() <= ran, f"lost jobs: {newest.keys() - ran}"
    assert reported == dead_letters.items(), reported ^ dead_letters.items()
    events = Counter(line[0] for line in lines)
    return {
        "jobs": len(ran),
        "runs": events["ran"],
        "updates": events["offered"],
        "dead letters": len(dead_letters),
        "calls in doubt": ledger.count("doubt;"),
    }


if __name__ == "__main__":
    chosen = int(sys.argv[2]) if sys.argv[2:] else random.randrange(10_000)
    print("seed", chosen)
    for label, total in run_rounds(int(sys.argv[1]), chosen).items():
        print(f"{total:>8,} {label}")
