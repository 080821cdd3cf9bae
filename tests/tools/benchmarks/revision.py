"""This checkout beside another revision: `run.py --against REVISION`.

Unit: this checkout's time, or memory, divided by the revision's. Each side has a process of its
own. The two alternate in short pieces, so that a machine that changes its speed does so for both.
"""

from __future__ import annotations

import gc
import logging
import os
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from functools import cache, partial
from pathlib import Path
from time import perf_counter
from typing import NamedTuple

import cycle
import memory
import sqlite
from harness import PAYLOAD, ROOT, Row, Settings, rounds, turned

from bunqueue_py import JobSpec, QueueManager

JOBS = 5_000


@cache
def full_manager() -> QueueManager:
    """A manager at its retention limit, which deletes a completed job for each new one."""
    manager = QueueManager()
    cycle.batches(manager, cycle.KEPT + cycle.BATCH)
    gc.collect()
    # Freeze the manager's objects. Otherwise the garbage collections between measurements would
    # take longer than the measurements.
    gc.freeze()
    return manager


def fill(path: str) -> None:
    with QueueManager(path) as manager:
        for _ in range(100):
            manager.push_batch("q", [JobSpec("default", PAYLOAD)] * 10_000)


def opening() -> float:
    """Seconds for opening a file with a million waiting jobs, which another process has made."""
    with sqlite.new_file() as path:
        with ProcessPoolExecutor(1) as other:
            other.submit(fill, path).result()
        start = perf_counter()
        with QueueManager(path):
            return perf_counter() - start


def adding_in_bulk(manager: QueueManager, jobs: int) -> float:
    """Nothing but `push_batch`."""
    start = perf_counter()
    for _ in range(0, jobs, cycle.BATCH):
        manager.push_batch("q", [JobSpec("default", PAYLOAD) for _ in range(cycle.BATCH)])
    return (perf_counter() - start) / jobs


class Work(NamedTuple):
    """`turns`: how often each side runs it in a round."""

    run: Callable[[], float]
    turns: int


def in_memory(work: cycle.Cycle) -> Work:
    return Work(partial(sqlite.flushed, work, False, JOBS), 8)


def on_a_file(work: cycle.Cycle, jobs: int) -> Work:
    return Work(partial(sqlite.flushed, work, True, jobs), max(2, 100_000 // jobs))


ON_A_FILE = {
    "plain cycle": cycle.plain,
    "push all, drain all": sqlite.push_all_drain_all,
    "batches": cycle.batches,
    "adding in bulk": adding_in_bulk,
}
QUICK = {
    "memory a job": Work(lambda: memory.child("plain", 50_000)["bytes"], 1),
    "cycle, plain": in_memory(cycle.plain),
    "cycle, priority+attempts": in_memory(cycle.with_options),
    "cycle, dict result": in_memory(cycle.with_result),
    "cycle, batches": in_memory(cycle.batches),
    "cycle, steady": Work(lambda: cycle.plain(full_manager(), JOBS), 8),
    # Short runs show the start-up costs: compiling statements, and the writer's first commits.
    **{f"file, 20,000, {name}": on_a_file(work, 20_000) for name, work in ON_A_FILE.items()},
}
FULL = {
    **QUICK,
    **{f"file, 100,000, {name}": on_a_file(work, 100_000) for name, work in ON_A_FILE.items()},
    "file, opening": Work(opening, 1),
}


def start(stack: ExitStack, package_in: str | Path, name: str) -> Callable[[], float]:
    """Starts a process with the package in that folder. Returns a function that has it work."""
    process = subprocess.Popen(
        [sys.executable, __file__, name],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        env={**os.environ, "PYTHONPATH": str(package_in)},
    )
    stack.enter_context(process)

    def work() -> float:
        assert process.stdin is not None
        assert process.stdout is not None
        print(file=process.stdin, flush=True)
        return float(process.stdout.readline())

    return work


def ratio(name: str, other: str) -> float:
    """The median ratio of this checkout to the other revision, from two new processes that
    alternate."""
    with ExitStack() as stack:
        ours, theirs = start(stack, ROOT, name), start(stack, other, name)
        ratios = []
        for turn in range(FULL[name].turns):
            found = {side: side() for side in turned([ours, theirs], turn)}
            ratios.append(found[ours] / found[theirs])
        return statistics.median(ratios)


def measure(settings: Settings) -> list[Row]:
    """A row for each kind of work."""
    revision = settings.against
    command = ["git", "archive", "--end-of-options", revision, "bunqueue_py"]
    archive = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=True)
    chosen = QUICK if settings.quick else FULL
    rows = [Row(name, f"x {revision}", []) for name in chosen]
    with tempfile.TemporaryDirectory() as other:
        subprocess.run(["tar", "-x", "-C", other], input=archive.stdout, check=True)
        for _ in rounds(settings, f"against {revision}"):
            for row in rows:
                row.values.append(ratio(row.name, other))
    return rows


if __name__ == "__main__":
    logging.disable(logging.WARNING)  # managers warn when they are closed with jobs in memory
    for _ in sys.stdin:
        print(FULL[sys.argv[1]].run(), flush=True)
