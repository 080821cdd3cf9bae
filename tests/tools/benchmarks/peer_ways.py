"""The task of `peers.py` in the other ways to run a job, in each place where a worker can be."""

from __future__ import annotations

from harness import Row, Settings, rounds, turned
from peer_apps import ON_A_FILE, ON_POSTGRES, OURS, WITH_ARQ, WITH_HUEY, WITH_PGQUEUER, Side
from peers import (
    ADD_BACKLOG,
    EMPTY,
    backlog_rate,
    cell,
    deployed,
    is_installed,
    killed_worker,
    markdown,
)
from services import run_script

from tests.support.postgres_server import Server

BATCHES = """
from bunqueue_py import BatchOptions, Queue, QueueManager, Worker

queue = Queue("default", QueueManager(ADDRESS, share=True))
tasks = Worker(
    queue, lambda jobs: [send(*job.data) for job in jobs], batch=BatchOptions(8), concurrency=8
)

def add(*arguments):
    queue.add("send", arguments, attempts=10, backoff=5, timeout=20)
"""
PROCESSES = """
from bunqueue_py import Tasks

tasks = Tasks(ADDRESS)
send = tasks.task(attempts=10, backoff=5, timeout=20, on_failure=report, executor="process")(send)
add = send.delay
"""
GROUPS = """
import itertools
numbers, task = itertools.count(), add.__self__

def add(*arguments):
    task.using(group=str(next(numbers) % 1000)).delay(*arguments)
"""
WAYS = {
    "threads": OURS,
    "async handlers": OURS.replace("(send)", "(async_send)"),
    "batches of 8": BATCHES,
    "worker processes": PROCESSES,
    "a queue with a limit": OURS + "tasks.limits('default', concurrency=8)",
    "1,000 groups": OURS + GROUPS,
}
PLACES = {
    "In the owner": ON_A_FILE._replace(keeper="0"),
    "Connected": ON_A_FILE,
    "PostgreSQL": ON_POSTGRES,
}
PEERS = {
    "huey, threads": WITH_HUEY,
    "huey, processes": WITH_HUEY._replace(command=f"{WITH_HUEY.command} --worker-type process"),
    "arq": WITH_ARQ,
    "pgqueuer": WITH_PGQUEUER,
}


def our_side(way: str, place: Side) -> Side:
    side = place._replace(source=WAYS[way])
    if side.source is BATCHES:  # A `Worker` has its options already.
        return side._replace(command=side.command.partition(" --concurrency")[0])
    return side


def rate(side: Side, server: Server, settings: Settings) -> float:
    jobs = round((0.2 if settings.quick else 1) * side.backlog)
    with deployed(side, server) as folder:
        run_script(folder, ADD_BACKLOG, jobs, 0)
        with killed_worker(side, folder) as process:
            return backlog_rate(folder, process, jobs)


def measure(settings: Settings) -> list[Row]:
    """Prints the medians as Markdown, and returns a row with the spread of each."""
    peers = {name: side for name, side in PEERS.items() if is_installed(side)}
    sides = {f"{way}, {at}": our_side(way, PLACES[at]) for way in WAYS for at in PLACES} | peers
    rates: dict[str, list[float]] = {name: [] for name in sides}
    with Server() as server:
        for number in rounds(settings, "ways"):
            for name in turned(list(sides), number):
                rates[name].append(rate(sides[name], server, settings))
    rows = [[way, *(cell(EMPTY, rates[f"{way}, {at}"]) for at in PLACES)] for way in WAYS]
    print(f"\n{markdown([EMPTY, *PLACES], rows)}\n")
    print("; ".join(f"{name}: {cell(EMPTY, rates[name])}" for name in peers), end="\n\n")
    return [Row(name, "jobs/s", values, "higher") for name, values in rates.items()]
