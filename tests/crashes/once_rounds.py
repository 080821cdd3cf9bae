"""Two `bunqueue-py run` commands run tasks with `at_most_once`, and are killed or forced to stop.

    python -m tests.crashes.once_rounds file|postgres ROUNDS [SEED]

Each round ends one command, alternately with SIGKILL and with SIGTERM and no time to finish. Every
third round also kills the other command on a file, so that the owner dies, or crashes the
PostgreSQL server. In half of the rounds, handlers hang first, with prefetched jobs behind them.
"""

import logging
import os
import random
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from contextlib import ExitStack, suppress
from itertools import count
from pathlib import Path

from bunqueue_py import Queue, QueueManager, Tasks
from tests.crashes.once_app import CONCURRENCY, CONFIG, QUEUES, STORAGE, WORKER
from tests.support import ROOT
from tests.support.keeper_processes import keepers_in, kill_all
from tests.support.postgres_server import Server
from tests.support.waiting import TIMEOUT, until


class Commands:
    """The running commands, by a number that their child processes know too."""

    def __init__(self, folder, storage):
        self.folder = folder
        self.environment = {**os.environ, STORAGE: storage, "PYTHONPATH": str(ROOT)}
        self.ledger = folder / "ledger"
        self.ledger.touch()
        self.numbers = count()
        self.running = {}
        self.totals = Counter()

    def start(self):
        number = next(self.numbers)
        command = ["bunqueue_py", "run", "tests.crashes.once_app:tasks", "--close-timeout=0"]
        with (self.folder / f"log {number}").open("w") as log:
            self.running[number] = subprocess.Popen(
                [sys.executable, "-m", *command],
                cwd=self.folder,
                env={**self.environment, WORKER: str(number)},
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def wait(self, condition, what):
        def holds():
            time.sleep(0.04)
            for number, process in self.running.items():
                assert process.poll() is None, (self.folder / f"log {number}").read_text()[-4000:]
            return condition()

        until(holds, what)

    def wait_for_each_queue(self, number, what):
        def is_written():
            ledger = self.ledger.read_text()
            return all(f" {what} {number} {queue};" in ledger for queue in QUEUES)

        self.wait(is_written, f"command {number} has written {what!r} for each queue")

    def hang(self, number):
        (self.folder / f"hang {number}").touch()
        self.wait_for_each_queue(number, "hangs")

    def kill(self, number):
        process = self.running.pop(number)
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        self.totals["kills"] += 1

    def force_to_stop(self, number):
        self.running[number].terminate()
        self.running[number].wait(TIMEOUT)
        del self.running[number]
        self.totals["forced stops"] += 1

    def kill_all(self):
        """Also kills the keepers, one of which may own the file."""
        kill_all(keepers_in(self.folder))
        for number in list(self.running):
            self.kill(number)


def run_rounds(engine, rounds, seed):
    """Returns the totals. Raises `AssertionError` if a job started twice or was lost."""
    chance = random.Random(seed)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        server = None
        if engine == "postgres":
            # With the long `wal_writer_delay`, a crash of the server loses the commits for which no
            # client has waited.
            server = stack.enter_context(Server(fsync="off", wal_writer_delay="10s"))
        storage = server.address if server else str(folder / "jobs.db")
        with QueueManager(storage, config=CONFIG) as manager:
            for queue in QUEUES:
                Queue(queue, manager).dlq.configure(max_entries=1_000_000)
        commands = Commands(folder, storage)
        stack.callback(commands.kill_all)
        for number in range(rounds):
            play_round(number, commands, server, chance)
        commands.kill_all()
        jobs = finish(commands, storage)
        return check(jobs, commands.ledger.read_text(), commands.totals.copy())


def play_round(number, commands, server, chance):
    while len(commands.running) < 2:
        commands.start()
    victim = chance.choice(list(commands.running))
    commands.wait_for_each_queue(victim, "started")
    time.sleep(chance.uniform(0, 0.2))
    if number % 4 < 2:
        commands.hang(victim)
    if number % 3 == 0 and server:
        # Wait until every command runs jobs before stopping the server. A command that starts while
        # the server is down would exit.
        for each in commands.running:
            commands.wait_for_each_queue(each, "started")
        server.stop()
        server.start()
        commands.totals["server crashes"] += 1
    if number % 2:
        commands.kill(victim)
    else:
        commands.force_to_stop(victim)
    if number % 3 == 0 and not server:
        commands.kill_all()


def finish(commands, storage):
    """Runs the remaining jobs, and returns all jobs."""
    with Tasks(storage, config=CONFIG).manager as manager:
        (commands.folder / "finish").touch()
        commands.start()

        def is_done():
            counts = manager.counts()
            return counts.total == counts.completed + counts.failed

        commands.wait(is_done, "all jobs have ended")
        return [job for queue in QUEUES for job in manager.iter_jobs(queue)]


def check(jobs, ledger, totals):
    written = defaultdict(Counter)
    for line in ledger.split("\n"):
        if line.endswith(";"):
            job_id, what, _, _ = line.split()
            written[what][job_id] += 1
    started, ended = written["started"], written["ended"]
    dead_letters = {job.id: job for job in jobs if job.state == "failed"}
    completed = {job.id for job in jobs if job.state == "completed"}

    twice = [job_id for job_id, starts in started.items() if starts > 1]
    assert not twice, f"started twice: {twice}"
    lost = written["accepted"].keys() - (completed & ended.keys()) - dead_letters.keys()
    assert not lost, f"neither done nor a dead letter: {lost}"
    assert started.keys() - ended.keys() <= dead_letters.keys()
    assert written["reported"].keys() == dead_letters.keys()
    assert all(job.error for job in dead_letters.values())

    # Each slot may lose the job that it was about to start, but none that was prefetched behind it.
    # A slot whose handler hangs is not about to start a job. A server crash affects both commands.
    interruptions = totals["kills"] + totals["forced stops"] + 2 * totals["server crashes"]
    hanging = Counter(dead_letters[job_id].queue for job_id in written["hangs"])
    unstarted = Counter(job.queue for job in dead_letters.values() if job.id not in started)
    for queue in QUEUES:
        assert unstarted[queue] <= interruptions * CONCURRENCY - hanging[queue], unstarted

    totals["jobs started"] = len(started)
    totals["jobs interrupted"] = len(started.keys() - ended.keys())
    totals["dead letters whose function had returned"] = sum(
        job.id in ended and not job.data["raises"] for job in dead_letters.values()
    )
    totals.update({f"dead letters that never ran: {queue}": unstarted[queue] for queue in QUEUES})
    totals.update(f"dead letters: {job.failed_reason}" for job in dead_letters.values())
    return dict(sorted(totals.items()))


if __name__ == "__main__":
    logging.disable()  # This process owns the file at the end, and would log each failure.
    chosen = int(sys.argv[3]) if sys.argv[3:] else random.randrange(10_000)
    print("seed", chosen)
    for label, total in run_rounds(sys.argv[1], int(sys.argv[2]), chosen).items():
        print(f"{total:>8,} {label}")
