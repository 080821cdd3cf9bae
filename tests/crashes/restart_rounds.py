"""Rounds of restarts, failovers, freezes and shutdowns on a shared file, in which no worker is
killed. So no handler may start twice.

`python -m tests.crashes.restart_rounds FIRST_SEED ROUNDS` prints each round's books.
"""

import random
import sys
import tempfile
import time
from pathlib import Path

from bunqueue_py import Queue, QueueManager
from tests.crashes.share_child import LOCK_DURATION_S
from tests.crashes.share_rounds import TIMEOUT, Books, await_ready, balance, end, owner_of, start
from tests.support.freezing import frozen

EVENTS = "failover", "failover beside a frozen worker", "frozen worker", "frozen owner", "restart"
FREEZE_S = LOCK_DURATION_S + 0.5
"""Longer than a lease, and than a new owner waits for the other processes."""


class Round:
    def __init__(self, folder: Path, seed: int) -> None:
        self.dice = random.Random(seed)
        self.path, self.books = folder / f"{seed}.db", folder / f"books{seed}"
        self.books.mkdir()
        self.roles = {}

    def start(self, role):
        # Some handlers are short enough to be prefetched, and others outlast a takeover.
        child = start(self.path, self.books, role, self.dice.choice([0.001, 0.05, 0.5]))
        self.roles[child] = role
        await_ready(child)

    def owner(self):
        with QueueManager(self.path, share="join"):
            return next(child for child in self.roles if child.pid == owner_of(self.path))

    def worker_besides(self, other):
        workers = [child for child, role in self.roles.items() if role == "work"]
        return self.dice.choice([child for child in workers if child is not other])

    def end(self, child, *, may_kill):
        role = self.roles.pop(child)
        kills = may_kill and role != "work" and self.dice.random() < 0.7
        end(child, "kill" if kills else "close", self.books, set())
        return role

    def happen(self, event):
        owner = self.owner()
        if event == "failover":
            self.start(self.end(owner, may_kill=True))
        elif event == "failover beside a frozen worker":
            with frozen(self.worker_besides(owner)):
                role = self.end(owner, may_kill=True)
                time.sleep(FREEZE_S)
            self.start(role)
        elif event == "restart":
            self.start(self.end(self.worker_besides(owner), may_kill=False))
        else:
            with frozen(owner if event == "frozen owner" else self.worker_besides(owner)):
                time.sleep(FREEZE_S)


def play(folder: Path, seed: int) -> Books:
    """One round. Its first event follows from the seed's remainder, and two more are random."""
    round_ = Round(folder, seed)
    events = [EVENTS[seed % len(EVENTS)], *round_.dice.sample(EVENTS, 2)]
    try:
        for role in "idle", "work", "work", "add slowly":
            round_.start(role)
        for event in events:
            time.sleep(round_.dice.uniform(0.1, 0.4))
            round_.happen(event)
        adder = next(child for child, role in round_.roles.items() if role == "add slowly")
        round_.end(adder, may_kill=False)
        with QueueManager(round_.path, share=True) as manager:
            jobs = Queue("jobs", manager)
            jobs.schedulers.remove("tick")
            jobs.wait_until_empty(TIMEOUT)
            parked = {job.id: job.data for job in Queue("parked", manager).iter_jobs()}
            assert jobs.counts().failed == 0
        for child in list(round_.roles):
            round_.end(child, may_kill=False)
    finally:
        for child in round_.roles:
            child.kill()
            child.wait()
    found = balance(round_.books, set(), parked)
    found.ending = ", ".join(events)
    return found


if __name__ == "__main__":
    first, rounds = map(int, sys.argv[1:])
    has_failed = False
    with tempfile.TemporaryDirectory() as place:
        for number in range(first, first + rounds):
            result = play(Path(place), number)
            print(f"seed {number}: {result}", flush=True)
            has_failed |= bool(result.lost or result.twice or result.undone)
    sys.exit(has_failed)
