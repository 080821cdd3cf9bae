"""A caller adds pipelines with a shared input, a worker runs them, and processes are killed.

    python -m tests.crashes.pipeline_rounds file|postgres KILLS [SEED [delay|steps]]

The rounds kill the caller, the worker and the owner in turn, each just after a `delay` has begun.
With `steps`, the caller adds parents, and each parent adds a pipeline. The rounds then kill the
parents' worker and the owner in turn, each just after a `steps.start` has begun.
On PostgreSQL, a crash of the server replaces the kill of the owner.
"""

import logging
import os
import random
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from contextlib import ExitStack
from itertools import cycle, islice
from pathlib import Path

from bunqueue_py import Queue, QueueManager, Tasks
from tests.crashes.pipeline_app import ADDED_BY, CONFIG, PARENTS, QUEUES, STORAGE
from tests.support import ROOT
from tests.support.keeper_processes import keepers_in, kill_all
from tests.support.postgres_server import Server
from tests.support.waiting import until

COMMANDS = {
    "caller": ["-c", "from tests.crashes.pipeline_app import add_pipelines; add_pipelines()"],
    "worker": ["-m", "bunqueue_py", "run", "tests.crashes.pipeline_app:tasks"],
}
VICTIMS = {"delay": ("owner", "caller", "worker"), "steps": ("owner", "worker")}


class Processes:
    """The caller and the worker, by role."""

    def __init__(self, folder, storage, added_by):
        self.folder = folder
        self.environment = {
            **os.environ,
            STORAGE: storage,
            ADDED_BY: added_by,
            "PYTHONPATH": str(ROOT),
        }
        self.ledger = folder / "ledger"
        self.ledger.touch()
        self.running = {}

    def start(self, role):
        with (self.folder / f"{role}.log").open("w") as log:
            self.running[role] = subprocess.Popen(
                [sys.executable, *COMMANDS[role]],
                cwd=self.folder,
                env=self.environment,
                stdout=log,
                stderr=log,
            )

    def wait(self, condition, what, pause=0.04):
        def holds():
            time.sleep(pause)
            for role, process in self.running.items():
                assert process.poll() is None, (self.folder / f"{role}.log").read_text()[-4000:]
            return condition()

        until(holds, what)

    def written(self, what):
        """The remaining words of each whole line of the ledger that begins with `what`."""
        lines = self.ledger.read_text().split("\n")
        return [line[:-1].split()[1:] for line in lines if line.startswith(what) and ";" in line]

    def wait_for_next(self, what, pause=0.04):
        known = len(self.written(what))
        self.wait(lambda: len(self.written(what)) > known, f"a new line {what!r}", pause)
        return self.written(what)[-1]

    def kill(self, role):
        process = self.running.pop(role)
        process.kill()
        process.wait()

    def kill_owner(self, pid):
        """The owner is the caller, the worker or a keeper."""
        for role, process in self.running.items():
            if process.pid == pid:
                return self.kill(role)
        return kill_all([each for each in keepers_in(self.folder) if each.pid == pid])

    def kill_all(self):
        for role in list(self.running):
            self.kill(role)
        kill_all(keepers_in(self.folder))


def run_rounds(engine, kills, seed, added_by="delay"):
    """Returns the totals. Raises `AssertionError` if a pipeline is partial, lost or wrong."""
    chance = random.Random(seed)
    totals = Counter()
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        server = None
        if engine == "postgres":
            # With the long `wal_writer_delay`, a crash of the server loses the commits for which no
            # client has waited.
            server = stack.enter_context(Server(fsync="off", wal_writer_delay="10s"))
        storage = server.address if server else str(folder / "jobs.db")
        with QueueManager(storage, config=CONFIG) as manager:
            for queue in (*QUEUES, PARENTS):
                # Many kills may hit the same job.
                Queue(queue, manager).stalls.configure(max_stalls=0)
        processes = Processes(folder, storage, added_by)
        stack.callback(processes.kill_all)
        for victim in islice(cycle(VICTIMS[added_by]), kills):
            play_round(victim, processes, server, chance)
            totals[f"kills: {victim}"] += 1
        processes.kill_all()
        with Tasks(storage, config=CONFIG).manager as manager:
            finish(processes, manager)
            if added_by == "steps":
                check_parents(manager, processes, totals)
            return check(manager, processes, totals)


def play_round(victim, processes, server, chance):
    # The worker starts first, so that its keeper owns the file and the caller outlives the owner.
    if "worker" not in processes.running:
        processes.start("worker")
        log = processes.folder / "worker.log"
        processes.wait(lambda: "runs until" in log.read_text(), "the worker has started")
    if "caller" not in processes.running:
        processes.start("caller")
    processes.wait_for_next("added")
    processes.wait_for_next("merged")
    owner, _, _ = processes.wait_for_next("adding", pause=0)
    time.sleep(chance.choice([0, chance.uniform(0, 0.005)]))
    if victim != "owner":
        processes.kill(victim)
    elif server:
        server.stop()
        server.start()
    else:
        processes.kill_owner(int(owner))


def finish(processes, manager):
    def is_done():
        counts = manager.counts()
        return counts.total == counts.completed + counts.failed

    processes.start("worker")
    processes.wait(is_done, "all jobs have ended")


def check_parents(manager, processes, totals):
    # Check the ids in the ledger, because the queue would not show a job that was lost in a crash
    # and added again under another id.
    for what in ("added", "downloaded"):
        first_ids = {}
        for pipeline, job_id in processes.written(what):
            assert first_ids.setdefault(pipeline, job_id) == job_id, f"{pipeline} was {what} twice"

    children = dict(processes.written("added"))
    for parent in manager.iter_jobs(PARENTS):
        assert parent.state == "completed", (parent, parent.error)
        assert parent.result() == manager.get_job(children.pop(parent.data["pipeline"])).result()
        assert parent.flow().counts().total == parent.data["width"] + 3
        totals["parents interrupted"] += parent.attempts_made > 0
    assert not children, f"these pipelines have no parent: {children}"

    tries = Counter(pipeline for _, pipeline, _ in processes.written("adding"))
    totals["interrupted starts: repeated"] = tries.total() - len(tries)


def check(manager, processes, totals):
    widths = {pipeline: int(width) for _, pipeline, width in processes.written("adding")}
    accepted = dict(processes.written("added"))
    stored = defaultdict(list)
    for queue in QUEUES:
        for job in manager.iter_jobs(queue):
            assert job.state == "completed", (job, job.error)
            stored[job.data["pipeline"]].append(job)

    lost = accepted.keys() - stored.keys()
    assert not lost, f"the call returned, but there are no jobs: {lost}"
    for pipeline, jobs in stored.items():
        width = widths[pipeline]
        assert len(jobs) == width + 2, f"pipeline {pipeline} of width {width} has {jobs}"
        (last,) = (job for job in jobs if "parts" in job.data)
        assert accepted.get(pipeline, last.id) == last.id
        file = f"file of {pipeline}"
        assert last.result() == [file, *(f"{file} as {number}" for number in range(width))]

    totals["pipelines"] = len(stored)
    for jobs in stored.values():
        totals["jobs"] += len(jobs)
        totals["jobs interrupted"] += sum(job.attempts_made > 0 for job in jobs)
    totals["interrupted adds: whole"] = len(stored.keys() - accepted.keys())
    totals["interrupted adds: absent"] = len(widths.keys() - stored.keys())
    return dict(sorted(totals.items()))


if __name__ == "__main__":
    # This process owns the file at the end, and would log each job whose worker was killed.
    logging.disable()
    chosen = int(sys.argv[3]) if sys.argv[3:] else random.randrange(10_000)
    print("seed", chosen)
    for label, total in run_rounds(sys.argv[1], int(sys.argv[2]), chosen, *sys.argv[4:]).items():
        print(f"{total:>8,} {label}")
