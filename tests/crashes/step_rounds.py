"""Three workers and a sender of signals run jobs with steps, and are killed with SIGKILL.

    python -m tests.crashes.step_rounds file|postgres ROUNDS [SEED]

Each round kills one process, on a file every third time the owner. Every tenth round kills all of
them, and crashes the PostgreSQL server too. Each process that starts has a new version of the
code, with other steps in another order. At the end, the ledger of effects must balance.
"""

import os
import random
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from contextlib import ExitStack
from itertools import count, cycle
from pathlib import Path

from bunqueue_py import JobCounts, Queue, QueueManager
from tests.crashes.share_rounds import owner_of
from tests.crashes.step_child import BANK, CONFIG, LEDGER, ROLES, TRANSFERS, VERSION, Ledger
from tests.support import ROOT
from tests.support.postgres_server import Server
from tests.support.waiting import until

QUEUES = ("parents", "children")


class Processes:
    """One process for each role, and what they have written to the ledger."""

    def __init__(self, folder, storage, server, seed):
        self.storage, self.server = storage, server
        self.ledger = Ledger(folder / "ledger")
        self.ledger.path.touch()
        self.versions = count(seed * 100_000)
        self.running, self.killed = {}, set()
        self.entries, self.by_process = [], defaultdict(Counter)

    def start(self, role):
        version, bank = str(next(self.versions)), self.storage if self.server else ""
        self.running[role] = subprocess.Popen(
            [sys.executable, "-m", "tests.crashes.step_child", self.storage, role],
            cwd=ROOT,
            env={**os.environ, LEDGER: str(self.ledger.path), VERSION: version, BANK: bank},
            start_new_session=True,
        )

    def kill(self, roles):
        """Handler processes die with their worker, as they do when a container is killed."""
        victims = [self.running.pop(role) for role in roles]
        for victim in victims:
            os.killpg(victim.pid, signal.SIGKILL)
        for victim in victims:
            victim.wait()
            self.killed.add(victim.pid)

    def close(self):
        for process in self.running.values():
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()

    def order(self, what):
        """Tells the sender to "add" jobs, to "pause" adding, or to "finish" adding."""
        with self.ledger.path.open("a") as file:
            file.write(f'\n[0, "order", null, null, "{what}"];')

    def owner(self):
        roles = {process.pid: role for role, process in self.running.items()}
        return roles.get(owner_of(self.storage))

    def have(self, what, *roles):
        return all(self.by_process[self.running[role].pid][what] for role in roles)

    def read_ledger(self):
        for entry in self.ledger.new_entries():
            process, what, *_ = entry
            assert what != "error", entry
            self.entries.append(entry)
            self.by_process[process][what] += 1

    def expire_locks(self):
        """PostgreSQL learns of a dead worker when its locks expire. Short locks would also expire
        in living workers on a busy machine, so they are long, and are ended here."""
        dead = ",".join(map(str, self.killed))
        self.server.sql(
            "update bunqueue.job set beat_ms = 0, due_ms = 0 where id in ("
            "select id from bunqueue.job where state = 'active' and due_ms > 0 "
            f"and owner = any('{{{dead}}}') for update skip locked)"
        )

    def wait(self, condition, what):
        def holds():
            time.sleep(0.04)
            self.read_ledger()
            assert all(each.poll() is None for each in self.running.values()), "a process has ended"
            if self.server:
                self.expire_locks()
            return condition()

        until(holds, what)


def run_rounds(engine, rounds, seed):
    """Returns the totals. Raises `AssertionError` if the ledger does not balance."""
    chance, totals = random.Random(seed), Counter(rounds=rounds)
    victims = cycle(chance.sample(ROLES, len(ROLES)))
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        server = stack.enter_context(Server(fsync="off")) if engine == "postgres" else None
        storage = server.address if server else str(folder / "jobs.db")
        with QueueManager(storage, config=CONFIG) as manager:
            for queue in QUEUES:
                Queue(queue, manager).stalls.configure(max_stalls=0)
        if server:
            server.sql(
                "create table account (name, balance) as values ('from', 0), ('to', 0);"
                "create table transfer (job text, step text)"
            )
        processes = Processes(folder, storage, server, seed)
        stack.callback(processes.close)

        roles = ROLES
        for n in range(rounds + 1):
            for role in roles:
                processes.start(role)
            processes.wait(lambda: processes.have("ready", *ROLES), "all processes are ready")
            processes.order("add")
            processes.wait(lambda: processes.have("effect", *ROLES[:3]), "all workers run steps")
            if n == rounds:
                break
            time.sleep(chance.uniform(0.05, 0.3))
            owner = None if server else processes.owner()
            roles = ROLES if n % 10 == 5 else [owner if owner and n % 3 == 0 else next(victims)]
            processes.kill(roles)
            # Pause the adds, because the next process would otherwise start slowly on a busy
            # machine.
            processes.order("pause")
            totals.update(f"kills: {role}" for role in roles)
            totals["kills"] += len(roles)
            if owner in roles:
                totals["kills: owner"] += 1
            if server and roles == ROLES:
                totals["server crashes"] += 1
                server.stop()
                server.start()
            elif not server and roles != ROLES:
                # A new process must not become the owner, because it would wait only a second for
                # the others to report their runs.
                processes.wait(processes.owner, "a surviving process owns the file")
        jobs = finish(processes)
        if server:
            totals.update(check_transfers(server, processes.entries, jobs))
    totals.update(check_effects(processes.entries, processes.killed, jobs))
    totals.update(check_children(processes.entries, jobs))
    totals.update(check_signals(processes.entries))
    return dict(sorted(totals.items()))


def finish(processes):
    """Lets all jobs complete, and returns them by id."""
    processes.order("finish")
    processes.wait(lambda: processes.have("finished", "sender"), "the sender adds no more jobs")
    options = {} if processes.server else {"share": "join"}
    with QueueManager(processes.storage, config=CONFIG, **options) as manager:

        def is_done():
            counts = manager.counts()
            assert not counts.failed, [job.error for q in QUEUES for job in manager.iter_jobs(q)]
            return counts == JobCounts(completed=counts.completed)

        try:
            processes.wait(is_done, "all jobs have completed")
        except AssertionError:
            print_unfinished(manager, processes)
            raise
        assert manager.verify().problems == ()
        jobs = {job.id: job for queue in QUEUES for job in manager.iter_jobs(queue)}
    processes.read_ledger()
    return jobs


def print_unfinished(manager, processes):
    print("running:", {role: process.pid for role, process in processes.running.items()})
    for job in (job for queue in QUEUES for job in manager.iter_jobs(queue)):
        if job.state != "completed":
            entries = [entry for entry in processes.entries if entry[2] == job.id]
            print(job, *job.timeline, *job.steps(), *entries, sep="\n    ")


def check_effects(entries, killed, jobs):
    """A step is repeated only if its process was killed before the call returned, and all runs
    get the result of its last execution."""
    last, finished, repeated = {}, set(), 0
    for entry in entries:
        process, what, job_id, name, value = entry
        key = job_id, name
        assert job_id is None or jobs[job_id].state == "completed", entry
        if what == "effect":
            assert key not in finished, f"a finished step ran again: {entry}"
            if key in last:
                assert last[key][0] in killed, f"a step ran again without a kill: {entry}"
                repeated += 1
            last[key] = process, value
        elif what in ("returned", "result"):
            assert value == last[key][1], f"not the result of the last execution: {entry}"
            finished.add(key)
    return {"jobs": len(jobs), "finished steps": len(finished), "interrupted steps": repeated}


def check_transfers(server, entries, jobs):
    """Each transfer has happened once, however often its transaction was begun."""
    parents = [job.id for job in jobs.values() if job.queue == "parents"]
    wanted = [(job_id, f"transfer {n}") for job_id in parents for n in range(TRANSFERS)]
    assert sorted(server.sql("table transfer")) == sorted(wanted)
    assert dict(server.sql("table account")) == {"from": -len(wanted), "to": len(wanted)}
    begun = sum(entry[1] == "transfers" for entry in entries)
    return {"transfers": len(wanted), "interrupted transfers": begun - len(wanted)}


def check_children(entries, jobs):
    """Parents, children and the storage all know of the same one child for each `start`."""
    children = defaultdict(set)
    for job in jobs.values():
        if job.queue == "children":
            children[tuple(job.data)].add(job.id)
    for _, what, job_id, name, child_id in entries:
        if what == "started":
            children[job_id, name].add(child_id)
    twice = {key: ids for key, ids in children.items() if len(ids) > 1}
    assert not twice, f"children were started twice: {twice}"
    return {"children": len(children)}


def check_signals(entries):
    """Each signal has reached its job with its value."""
    received = {(job, name): value for _, what, job, name, value in entries if what == "received"}
    assert all(value == f"{name} for {job}" for (job, name), value in received.items())
    sent = {(job, name) for _, what, job, name, _ in entries if what == "signalled"}
    assert sent <= received.keys(), f"signals were missed: {sent - received.keys()}"
    return {"signals": len(received)}


if __name__ == "__main__":
    chosen = int(sys.argv[3]) if sys.argv[3:] else random.randrange(10_000)
    print("seed", chosen)
    for label, total in run_rounds(sys.argv[1], int(sys.argv[2]), chosen).items():
        print(f"{total:>8,} {label}")
