"""Today's code beside that of the first release, which had a copy of a job's way for each case.

Unit: our time, or memory, in units of the release's. Each side has a process of its own. The two
take turns in short pieces, so that a machine that changes its speed does so for both. Needs a clone
with its history.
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

COMMIT = "0965dc8"
JOBS = 5_000


@cache
def full_manager() -> QueueManager:
    """One that deletes a completed job for each new one."""
    manager = QueueManager()
    cycle.batches(manager, cycle.KEPT + cycle.BATCH)
    gc.collect()
    gc.freeze()  # or each collection between two pieces would take longer than they do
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
    """`floor`: the highest ratio allowed. `turns`: how often each side runs it in a round."""

    run: Callable[[], float]
    floor: float
    turns: int


def in_memory(work: cycle.Cycle) -> Work:
    return Work(partial(sqlite.flushed, work, False, JOBS), 1.25, 8)


def on_a_file(work: cycle.Cycle, jobs: int) -> Work:
    return Work(partial(sqlite.flushed, work, True, jobs), 1.3, max(2, 100_000 // jobs))


ON_A_FILE = {
    "plain cycle": cycle.plain,
    "push all, drain all": sqlite.push_all_drain_all,
    "batches": cycle.batches,
    "adding in bulk": adding_in_bulk,
}
QUICK = {
    "memory a job": Work(lambda: memory.child("plain", 50_000)["bytes"], 1.15, 1),
    "cycle, plain": in_memory(cycle.plain),
    "cycle, priority+attempts": in_memory(cycle.with_options),
    "cycle, dict result": in_memory(cycle.with_result),
    "cycle, batches": in_memory(cycle.batches),
    "cycle, steady": Work(lambda: cycle.plain(full_manager(), JOBS), 1.25, 8),
    # Short runs show the start-up costs: compiling statements, and the writer's first commits.
    **{f"file, 20,000, {name}": on_a_file(work, 20_000) for name, work in ON_A_FILE.items()},
}
FULL = {
    **QUICK,
    **{f"file, 100,000, {name}": on_a_file(work, 100_000) for name, work in ON_A_FILE.items()},
    "file, opening": Work(opening, 2 / 3, 1),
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


def ratio(name: str, release: str) -> float:
    """The median of some turns of two new processes."""
    with ExitStack() as stack:
        ours, theirs = start(stack, ROOT, name), start(stack, release, name)
        ratios = []
        for turn in range(FULL[name].turns):
            found = {side: side() for side in turned([ours, theirs], turn)}
            ratios.append(found[ours] / found[theirs])
        return statistics.median(ratios)


def measure(settings: Settings) -> list[Row]:
    """A row for each kind of work."""
    archive = subprocess.run(
        ["git", "archive", COMMIT, "bunqueue_py"], cwd=ROOT, capture_output=True, check=False
    )
    if archive.returncode:
        print(f"commit {COMMIT} is not in this clone: skipped")
        return []
    chosen = QUICK if settings.quick else FULL
    rows = [Row(name, f"x {COMMIT}", [], floor=work.floor) for name, work in chosen.items()]
    with tempfile.TemporaryDirectory() as release:
        subprocess.run(["tar", "-x", "-C", release], input=archive.stdout, check=True)
        for _ in rounds(settings, "first release"):
            for row in rows:
                row.values.append(ratio(row.name, release))
    return rows


if __name__ == "__main__":
    logging.disable(logging.WARNING)  # managers warn when they are closed with jobs in memory
    for _ in sys.stdin:
        print(FULL[sys.argv[1]].run(), flush=True)
