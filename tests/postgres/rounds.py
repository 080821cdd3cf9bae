"""Four processes add and run jobs with all features at once. Each round kills one with SIGKILL, and
every third also stops the server hard. At the end the books must balance.

    python -m tests.postgres.rounds ROUNDS [SEED]

The books are what the processes have written to a file, the events that a listener has heard, and
the jobs in the database.
"""

import asyncio
import json
import logging
import os
import random
import re
import subprocess
import sys
import time
from collections import Counter, defaultdict
from contextlib import ExitStack
from datetime import timedelta
from itertools import count, pairwise
from pathlib import Path

from bunqueue_py import (
    BatchOptions,
    Deduplication,
    FlowNode,
    FlowProducer,
    JobSpec,
    ManagerConfig,
    PostgresStorage,
    Queue,
    QueueEvents,
    QueueManager,
    Repeat,
    UnrecoverableError,
    Worker,
)
from tests.support import ROOT
from tests.support.postgres_server import Server
from tests.support.waiting import until

CONFIG = ManagerConfig(keep_completed=None, cleanup_interval=1)
QUEUES = ("plain", "grouped", "limited", "batched")
#: A job gets more attempts than the kills can use up.
STURDY = {"attempts": 100, "backoff": 0.01}
AT_ONCE, IN_A_GROUP, STARTS, WINDOW_S = 3, 1, 5, 0.1
EVERY_S, REPEATS, BACKLOG = 0.25, 3, 100
#: A job's valid sequences of events, by their first two letters: the job is pushed, may be
#: unblocked, may have unsuccessful runs, and then completes, becomes a dead letter, is cancelled
#: by its replacement, or is removed.
LIFE = re.compile(r"pu (un )?((ac )?re |ac (st )?fa )*((ac )?co |(ac )?fa dl |(ac (st )?)?ca |re )")


# -- a process -------------------------------------------------------------------------------------


def add_some(manager, chance, label):
    """Makes one call, and returns its jobs. Each new one has the label as its data."""

    def node(name, *children, **options):
        queue = chance.choice(QUEUES)
        group = f"g{chance.randrange(4)}" if queue == "grouped" else None
        return FlowNode(queue, name, label, children, group=group, **STURDY, **options)

    def bulk(queue, *options):
        names = ("ok", "ok", "flaky")
        specs = [JobSpec(chance.choice(names), label, **STURDY, **each) for each in options]
        return manager.push_batch(queue, specs)

    def tree(root):
        return [each.job for each in flows.add(root).walk()]

    flows, keys = FlowProducer(manager), [f"k{i}" for i in chance.sample(range(6), 4)]
    mode, policy = (
        chance.choice(["skip", "replace"]),
        chance.choice(["fail_parent", "ignore_dependency"]),
    )
    repeat = Repeat(every=0.05, limit=REPEATS)
    calls = [
        lambda: [manager.push("plain", label, **STURDY)],
        lambda: [manager.push("plain", label, name="repeat", repeat=repeat, **STURDY)],
        lambda: bulk("limited", {}, {}, {"priority": 1}, {"delay": 0.1}, {"lifo": True}),
        lambda: bulk("grouped", *({"group": key} for key in keys * 2)),
        lambda: bulk("batched", *({"custom_id": key} for key in keys)),
        lambda: bulk("batched", *({"deduplication": Deduplication(k, mode=mode)} for k in keys)),
        lambda: flows.chain([node("ok"), node("flaky"), node("ok")]),
        lambda: tree(node("ok", node("ok", node("ok"), node("flaky")), node("ok"), node("ok"))),
        lambda: tree(node(policy, node("doomed", on_failure=policy), node("ok"))),
    ]
    return chance.choice(calls)()


def work(address, folder, seed):
    book = os.open(Path(folder, "book"), os.O_WRONLY | os.O_APPEND)

    def write(*entry):
        os.write(book, f"\n{json.dumps(entry)};".encode())

    def run(job):
        write("ran", job.id, job.token)
        if job.name == "doomed":
            raise UnrecoverableError("doomed")
        if job.name == "flaky" and job.attempt == 1:
            raise ValueError("flaky")
        return job.token

    async def run_on_loop(job):
        await asyncio.sleep(0.01)
        return run(job)

    def outcome(job):
        try:
            return run(job)
        except Exception as error:
            return error

    logging.disable()
    manager, chance, parent = (
        QueueManager(address, config=CONFIG),
        random.Random(seed),
        os.getppid(),
    )
    for queue, handler, batch in (
        ("plain", run, None),
        ("grouped", lambda job: time.sleep(0.01) or run(job), None),
        ("limited", run_on_loop, None),
        ("batched", lambda jobs: list(map(outcome, jobs)), BatchOptions(8, max_wait=0.02)),
    ):
        worker = Worker(
            queue, handler, manager=manager, batch=batch, concurrency=2, lock_duration=2
        )
        worker.on("error", lambda error: write("error", repr(error)))
        worker.start()
    job = JobSpec("tick", **STURDY)
    manager.schedulers.upsert("plain", "tick", every=EVERY_S, prevent_overlap=False, job=job)
    Path(folder, f"{os.getpid()}.runs").touch()
    for n in count():
        if os.getppid() != parent:
            os._exit(1)
        if "leader" in repr(manager):
            Path(folder, f"{os.getpid()}.leads").touch()
        if Path(folder, "enough").exists():
            Path(folder, f"{os.getpid()}.rests").touch()
        elif Path(folder, "adding").exists() and manager.counts().waiting < BACKLOG:
            jobs = add_some(manager, chance, f"{seed}/{n}")
            new = [
                (job.id, job.custom_id, job.deduplication_key) for job in jobs if not job.duplicate
            ]
            write("added", f"{seed}/{n}", new)
            continue
        time.sleep(0.05)


# -- the rounds ------------------------------------------------------------------------------------


def run_rounds(rounds, seed, *, stops_server=True):
    """Returns the totals. Raises `AssertionError` if the books do not balance."""
    chance, events, figures, seeds = random.Random(seed), [], Counter(), count(seed * 100_000)
    with ExitStack() as stack:
        server = stack.enter_context(Server(fsync="off"))
        folder = server.folder
        (folder / "book").touch()
        storage = PostgresStorage(server.address, duties=False)
        manager = stack.enter_context(QueueManager(storage, config=CONFIG))
        QueueEvents(None, manager).on("*", events.append)
        for queue in QUEUES:
            Queue(queue, manager).stalls.configure(max_stalls=0)
        Queue("limited", manager).limits.set_concurrency(AT_ONCE)
        Queue("limited", manager).limits.set_rate_limit(STARTS, WINDOW_S)
        for group in (f"{letter}{i}" for letter in "gk" for i in range(6)):
            Queue("grouped", manager).groups[group].set_concurrency(IN_A_GROUP)

        def start():
            text = "import sys, tests.postgres.rounds as r; r.work(*sys.argv[1:])"
            command = [sys.executable, "-c", text, server.address, folder, str(next(seeds))]
            process = stack.enter_context(subprocess.Popen(command, cwd=ROOT))
            stack.callback(process.kill)
            return process

        def which(does):
            assert all(each.poll() is None for each in processes), "a process has ended by itself"
            return [each for each in processes if (folder / f"{each.pid}.{does}").exists()]

        def wait(condition, what):
            until(lambda: time.sleep(0.04) or condition(), what)

        def is_done():
            left = manager.counts()
            return left.total == left.completed + left.failed + left.cancelled

        processes = [start() for _ in range(4)]
        for n in range(rounds):
            wait(lambda: len(which("runs")) == 4, "all processes run")
            if n % 10 == 0:
                wait(lambda: which("leads"), "there is a leader")
            (folder / "adding").touch()
            time.sleep(chance.uniform(0.5, 1.5))
            victim = chance.choice(processes if n % 10 else which("leads"))
            figures.update(kills=1, leaders_killed=int(victim in which("leads")))
            victim.kill()
            if stops_server and n % 3 == 0:
                figures["server_stops"] += 1
                server.stop()
                server.start()
                # Leases get extra time after an outage. Without this pause, none would expire until
                # the last round.
                if n % 2:
                    time.sleep(6)
            # Pause the adds, because the next process would otherwise start slowly on a busy
            # machine.
            (folder / "adding").unlink()
            processes[processes.index(victim)] = start()
        (folder / "enough").touch()
        wait(lambda: len(which("rests")) == 4 and which("leads"), "adds end, and one process leads")
        manager.schedulers.pause("plain", "tick")
        wait(is_done, "all jobs have ended")

        assert manager.verify().problems == ()
        jobs = {job.id: job for queue in QUEUES for job in manager.iter_jobs(queue)}
        results = {i: job.return_value for i, job in jobs.items() if job.state == "completed"}
        totals, ticks = manager.stats().totals, manager.schedulers.get("plain", "tick").runs
        manager.close()  # delivers the last events
        book = defaultdict(list)
        for line in (folder / "book").read_text().splitlines():
            if line.endswith(";"):  # A kill may have left a partial line.
                kind, *entry = json.loads(line[:-1])
                book[kind].append(entry)
        deadlocks = re.findall(r"deadlock detected.*?STATEMENT", server.log.read_text(), re.S)
        print(*deadlocks[:5], sep="\n\n")

    assert not book["error"], book["error"][:5]
    types = Counter(event.type for event in events)
    assert totals == (types["pushed"], types["completed"], types["dlq_added"]), (totals, types)
    check_events(events, jobs)
    check_adds(book["added"], events, jobs)
    check_limits(events, jobs)
    check_schedule(events, jobs, ticks)
    check_runs(book["ran"], events, results, exact=not stops_server)
    figures.update(jobs=totals.added, runs=len(book["ran"]), events=len(events), ticks=ticks)
    figures.update(cancelled=types["cancelled"])
    return {**figures, "stalled": types["stalled"], "deadlocks": len(deadlocks)}


def check_events(events, jobs):
    """Asserts that the events have no gaps, and that each job was added once, started after its
    dependencies, and ended as expected."""
    numbers, lives, ended = Counter(), defaultdict(str), set()
    for event in events:
        numbers[event.queue] += 1
        assert event.sequence == numbers[event.queue], event
        if event.job_id and event.type not in ("duplicated", "cron_fired"):
            lives[event.job_id] += event.type[:2] + " "
        if event.type in ("completed", "dlq_added", "cancelled"):
            ended.add(event.job_id)
        elif event.type == "active" and (job := jobs.get(event.job_id)):
            assert ended >= {*job.depends_on, *job.children_ids}, job
    for job_id, life in lives.items():
        assert LIFE.fullmatch(life), (job_id, life)
    for job in jobs.values():
        assert job.id in ended, job
        assert job.state != "cancelled" or "replaced" in job.error, (job, job.error)
        assert (job.state == "failed") == (job.name in ("doomed", "fail_parent")), (job, job.error)
        assert job.attempts_made <= job.stall_count + (job.name in ("flaky", "doomed")), job


def check_adds(added, events, jobs):
    """No add that has returned is lost or doubled, and a custom id has one live job at a time."""
    pushed = {event.job_id for event in events if event.type == "pushed"}
    stored, repeats, custom_ids, holders = defaultdict(set), Counter(), {}, {}
    for job in jobs.values():
        if job.name == "repeat":
            repeats[job.data] += 1
        else:
            stored[job.data].add(job.id)
    assert set(repeats.values()) <= {REPEATS}, repeats
    for label, new in added:
        assert stored[label] <= {job_id for job_id, _, _ in new} <= pushed, label
        for job_id, custom_id, key in new:
            # A job may be missing only if it has a custom id or a key, since another job can then
            # replace it.
            assert job_id in jobs or custom_id or key, job_id
            custom_ids[job_id] = custom_id
    for event in events:
        if custom_id := custom_ids.get(event.job_id):
            if event.type == "pushed":
                assert holders.setdefault(custom_id, event.job_id) == event.job_id, event
            elif event.type == "completed":
                del holders[custom_id]


def check_limits(events, jobs):
    running, starts = defaultdict(set), []
    for event in events:
        if event.queue in ("limited", "grouped") and event.job_id:
            group = jobs[event.job_id].group
            if event.type != "active":
                running[group].discard(event.job_id)
                continue
            running[group].add(event.job_id)
            assert len(running[group]) <= (IN_A_GROUP if group else AT_ONCE), event
            starts += [] if group else [event.timestamp]
    for first, beyond in zip(starts, starts[STARTS:], strict=False):
        assert beyond - first >= timedelta(seconds=WINDOW_S), first


def check_schedule(events, jobs, ticks):
    fired = [event for event in events if event.type == "cron_fired"]
    assert len(fired) == ticks > 0
    assert {e.job_id for e in fired} == {job.id for job in jobs.values() if job.name == "tick"}
    for before, after in pairwise(fired):
        assert after.planned_at - before.planned_at >= timedelta(seconds=EVERY_S), after


def check_runs(ran, events, results, *, exact):
    """Each result is that of a run of its job. `exact`: a job has run again only after its run was
    ended, which does not hold for claims and acks that a crash of the server has lost."""
    job_of = {token: job_id for job_id, token in ran}
    assert all(job_of[token] == job_id for job_id, token in results.items())
    assert len(job_of) == len(ran), "one claim was run twice"
    if exact:
        kinds = "completed", "failed", "released", "cancelled"
        ends = Counter(event.job_id for event in events if event.type in kinds)
        assert not Counter(job_of.values()) - ends


if __name__ == "__main__":
    logging.disable()
    chosen = int(sys.argv[2]) if sys.argv[2:] else random.randrange(10_000)
    print("seed", chosen)
    print(run_rounds(int(sys.argv[1]), chosen))
