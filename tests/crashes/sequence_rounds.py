"""Kills processes that add and run the jobs of sequences, and checks the order in their ledger.

A job may run again after a kill. But no job may start before its predecessor has ended, after its
successor has started, or while a living process runs a job of its sequence.
"""

import os
import random
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import ExitStack
from itertools import count
from pathlib import Path

from bunqueue_py import Queue, QueueManager
from tests.support import ROOT
from tests.support.keeper_processes import keepers_in, kill_all
from tests.support.postgres_server import Server
from tests.support.waiting import until


class Processes:
    def __init__(self, folder, storage):
        self.folder = folder
        self.storage = storage
        self.ledger = folder / "ledger"
        self.ledger.touch()
        self.names = (f"p{number}" for number in count())
        self.running = {}

    def start(self):
        name = next(self.names)
        command = ["-m", "tests.crashes.sequence_app", self.storage, self.ledger, name]
        with (self.folder / f"log {name}").open("w") as log:
            self.running[name] = subprocess.Popen(
                [sys.executable, *command],
                cwd=self.folder,
                env={**os.environ, "PYTHONPATH": str(ROOT)},
                stderr=log,
            )

    def wait(self, condition, what):
        def holds():
            time.sleep(0.04)
            for name, process in self.running.items():
                assert process.poll() is None, (self.folder / f"log {name}").read_text()[-4000:]
            return condition()

        until(holds, what)

    def wait_for_work_of(self, name):
        def has_worked():
            lines = (line for line in lines_of(self.ledger) if line[3] == name)
            return Counter(what for what, *_ in lines)["ended"] >= 20

        self.wait(has_worked, f"{name} has completed jobs")

    def kill(self, name):
        with self.ledger.open("a") as ledger:
            ledger.write(f"\nkilled - 0 {name};")
        process = self.running.pop(name)
        process.kill()
        process.wait()

    def kill_all(self):
        """Also kills the keepers, one of which may own the file."""
        kill_all(keepers_in(self.folder))
        for name in list(self.running):
            self.kill(name)


def lines_of(ledger):
    return [line[:-1].split() for line in ledger.read_text().split("\n") if line.endswith(";")]


def run_rounds(engine, rounds, seed):
    """Returns how often the ledger has each kind of line. `engine` is "file" or "postgres"."""
    chance = random.Random(seed)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        storage = str(folder / "jobs.db")
        if engine == "postgres":
            storage = stack.enter_context(Server(fsync="off")).address
        with QueueManager(storage) as manager:
            Queue("events", manager).stalls.configure(max_stalls=0)
        processes = Processes(folder, storage)
        stack.callback(processes.kill_all)
        for number in range(rounds):
            # A process that has the file to itself takes another way through the engine.
            while len(processes.running) < (1 if engine == "file" and number % 3 == 2 else 3):
                processes.start()
            victim = chance.choice(list(processes.running))
            processes.wait_for_work_of(victim)
            time.sleep(chance.uniform(0, 0.2))
            processes.kill(victim)
            if number % 3:
                processes.kill_all()
        finish(processes)
        return check(lines_of(processes.ledger))


def finish(processes):
    processes.kill_all()
    Path(f"{processes.ledger}.finish").touch()
    with QueueManager(processes.storage, share=True) as manager:
        processes.start()
        processes.wait(lambda: not manager.counts().total, "all jobs have completed")
        assert manager.verify().problems == ()


def check(lines):
    latest, ended, accepted, runners, killed = {}, {}, {}, {}, set()
    for what, sequence, text, process in lines:
        number = int(text)
        if what == "killed":
            killed.add(process)
        elif what == "accepted":
            accepted[sequence] = number
        elif what == "started":
            assert number >= latest.get(sequence, 0), f"{sequence}: {number} ran too late"
            assert number <= ended.get(sequence, -1) + 1, f"{sequence}: {number} ran too early"
            assert runners.get(sequence) in (None, *killed), f"{sequence}: {number} overlaps"
            latest[sequence], runners[sequence] = number, process
        else:
            runners[sequence] = None
            if what == "ended":
                ended[sequence] = number
    for sequence, number in accepted.items():
        assert ended.get(sequence, -1) >= number, f"{sequence} has lost jobs"
    return Counter(what for what, *_ in lines)
