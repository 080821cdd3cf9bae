"""Today's code beside that of the first release, which had a copy of a job's way for each case.

Unit: our time, or memory, in units of the release's. Each side has a process of its own. The two
take turns in short pieces, so that a machine that changes its speed does so for both. Needs a clone
with its history.
"""

from __future__ import annotations

import gc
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

import cycle
import memory
import sqlite
from harness import PAYLOAD, ROOT, Row, Settings, rounds, turned

from bunqueue_py import JobSpec, QueueManager

COMMIT = "0965dc8"
JOBS, JOBS_ON_A_FILE = 5_000, 20_000
TURNS = 8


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


def in_memory(work: cycle.Cycle) -> Callable[[], float]:
    return partial(sqlite.flushed, work, False, JOBS)


def on_a_file(work: cycle.Cycle) -> Callable[[], float]:
    return partial(sqlite.flushed, work, True, JOBS_ON_A_FILE)


WORK: dict[str, tuple[Callable[[], float], float]] = {
    "memory a job": (lambda: memory.child("plain", 50_000)["bytes"], 1.15),
    "cycle, plain": (in_memory(cycle.plain), 1.25),
    "cycle, priority+attempts": (in_memory(cycle.with_options), 1.25),
    "cycle, dict result": (in_memory(cycle.with_result), 1.25),
    "cycle, batches": (in_memory(cycle.batches), 1.25),
    "cycle, steady": (lambda: cycle.plain(full_manager(), JOBS), 1.25),
    "file, plain cycle": (on_a_file(cycle.plain), 1.3),
    "file, push all, drain all": (on_a_file(sqlite.push_all_drain_all), 1.3),
    "file, batches": (on_a_file(cycle.batches), 1.3),
    "file, adding in bulk": (on_a_file(adding_in_bulk), 1.3),
    "file, opening": (opening, 2 / 3),
}
"""The work, and the most that it may cost."""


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
        for turn in range(1 if name in ("memory a job", "file, opening") else TURNS):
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
    rows = [Row(name, f"x {COMMIT}", [], floor=floor) for name, (_, floor) in WORK.items()]
    with tempfile.TemporaryDirectory() as release:
        subprocess.run(["tar", "-x", "-C", release], input=archive.stdout, check=True)
        for _ in rounds(settings, "first release"):
            for row in rows:
                row.values.append(ratio(row.name, release))
    return rows


if __name__ == "__main__":
    for _ in sys.stdin:
        print(WORK[sys.argv[1]][0](), flush=True)
