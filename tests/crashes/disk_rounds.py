"""Rounds in which a process is killed while its disk fills up and it forks.

`python -m tests.crashes.disk_rounds FIRST_SEED ROUNDS` prints the totals.
"""

import os
import random
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from bunqueue_py import QueueManager, SqliteStorage
from tests.support import ROOT

CHILD = Path(__file__).with_name("disk_child.py")
KILLS = 2


def run_and_kill(path, seed, mode):
    """Returns the lines that the process and its forked children have written."""
    dice = random.Random(seed)
    command = [sys.executable, CHILD, path, str(seed), mode]
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "BUNQUEUE_KEEPER": "0"}
    with (
        subprocess.Popen(
            command, stdout=subprocess.PIPE, text=True, env=environment, start_new_session=True
        ) as process,
        ThreadPoolExecutor(1) as reader,
    ):
        try:
            lines = [process.stdout.readline()]
            while lines[-1] not in ("ready \n", ""):
                lines.append(process.stdout.readline())
            rest = reader.submit(process.stdout.readlines)
            time.sleep(dice.uniform(0.3, 1))
            assert process.poll() is None, "the process has ended by itself"
            process.kill()
            time.sleep(dice.uniform(0, 0.2))  # A forked child may take the file over.
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
        return lines + rest.result()


def states_in(path):
    with QueueManager.open_readonly(path) as view:
        return {job.name: job.state for job in view.iter_jobs("jobs")}


def play(folder, seed):
    """Plays one round, and returns what the processes have reported, by kind. Fails if a reader or
    the next owner lacks an accepted job or a result, or has a refused job."""
    path, copy = folder / "jobs.db", folder / "copy.db"
    books = defaultdict(list)
    for number in range(KILLS):
        for line in run_and_kill(path, seed * KILLS + number, "share" if seed % 2 else "own"):
            what, _, text = line.strip().partition(" ")
            books[what].append(text)
        assert not books["problem"], books["problem"][:3]
        states = states_in(path)
        assert not set(books["accepted"]) - states.keys(), "accepted jobs are lost"
        assert not set(books["refused"]) & states.keys(), "refused jobs were added"
        assert {states[name] for name in books["done"]} <= {"completed"}, "results are lost"
        SqliteStorage(path).backup(copy)
        assert states_in(copy) == states
    with QueueManager(path) as manager:
        assert manager.verify().problems == ()
    assert states_in(path).keys() == states.keys()
    assert not [*folder.glob("*.damaged*")], "a kill has looked like damage"
    return Counter({what: len(texts) for what, texts in books.items()})


def run_rounds(rounds, seed):
    """Returns how often each kind of line was reported in all rounds."""
    totals = Counter()
    for number in range(seed, seed + rounds):
        with tempfile.TemporaryDirectory() as folder:
            try:
                totals += play(Path(folder), number)
            except AssertionError as error:
                raise AssertionError(f"seed {number}: {error}") from error
    return totals


if __name__ == "__main__":
    print(dict(run_rounds(int(sys.argv[2]), int(sys.argv[1]))))
