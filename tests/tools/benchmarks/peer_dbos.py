"""One step on a file, beside DBOS on SQLite; and the thousandth step of a job against its tenth.

Both sides make the same promise: a step returns after its result is committed to a write-ahead log
with `synchronous=FULL`, so neither a kill nor a power cut repeats it. DBOS sets neither pragma. Its
file is switched to WAL here, which is faster than its default, and both pragmas are checked on a
connection of its own. The clock runs inside the handler, around steps that do nothing.
"""

from __future__ import annotations

import importlib
import sqlite3
import statistics
import tempfile
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from time import perf_counter
from typing import Any

from durable import raw
from harness import RESULT, Row, Settings, Thing, interleave, micros, rounds

from bunqueue_py import Queue, QueueManager, Worker, steps

PATIENCE_S = 120
SYNCHRONOUS_FULL = 2
NEIGHBOURS = 5
"""A single step is too noisy, so its time is the median with this many steps on each side."""


def nothing() -> dict[str, Any]:
    return RESULT


def time_steps(step: Callable[[int], object], count: int) -> list[float]:
    """Seconds for each step."""
    times = []
    for n in range(count):
        start = perf_counter()
        step(n)
        times.append(perf_counter() - start)
    return times


def with_ours(count: int) -> list[float]:
    """Seconds for each step of one job, on a new file."""

    def handler(job: object) -> list[float]:
        return time_steps(lambda n: steps.run(f"step {n}", nothing), count)

    with tempfile.TemporaryDirectory() as folder, QueueManager(Path(folder) / "jobs.db") as manager:
        queue = Queue("q", manager)
        with Worker(queue, handler):
            return queue.add("job").result(timeout=PATIENCE_S)


@contextmanager
def dbos_workflow() -> Iterator[Callable[[int], list[float]]]:
    """A workflow that returns the seconds for each of its steps."""
    from dbos import DBOS

    step = DBOS.step()(nothing)

    @DBOS.workflow()
    def workflow(count: int) -> list[float]:
        return time_steps(lambda n: step(), count)

    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "dbos.db"
        with closing(sqlite3.connect(path)) as connection:
            connection.execute("PRAGMA journal_mode = WAL")
        url = f"sqlite:///{path}"
        dbos = DBOS(config={"name": "benchmark", "system_database_url": url, "log_level": "ERROR"})
        DBOS.launch()
        try:
            with dbos._sys_db.engine.connect() as theirs:
                assert theirs.exec_driver_sql("PRAGMA journal_mode").scalar() == "wal"
                assert theirs.exec_driver_sql("PRAGMA synchronous").scalar() == SYNCHRONOUS_FULL
            yield workflow
        finally:
            DBOS.destroy(destroy_registry=True)


def compared(name: str, peer: Callable[[], float], count: int, settings: Settings) -> Row:
    """The mean time of our steps, in units of the peer's time."""
    thing = Thing(name, lambda: statistics.fmean(with_ours(count)), peer)
    found = interleave([thing], settings, f"steps against {name}")[name]
    note = f"{micros(found.measured)}; {name} {micros(found.baseline)}"
    return Row(f"step on a file, against {name}", f"x {name}", found.cost(), note=note)


def late_against_early(settings: Settings) -> Row:
    """Whether a step becomes slower as its job collects steps."""
    early, late = [], []
    for _ in rounds(settings, "steps of a long job"):
        # Measure several jobs, because the time that a disk sync takes drifts during a single job.
        jobs = [with_ours(1_000 + NEIGHBOURS) for _ in range(settings.size(quick=2, full=5))]
        for found, number in ((early, 10), (late, 1_000)):
            around = slice(number - 1 - NEIGHBOURS, number + NEIGHBOURS)
            found.append(statistics.median(time for job in jobs for time in job[around]))
    ratios = [last / first for first, last in zip(early, late, strict=True)]
    note = f"{micros(late)}; the 10th {micros(early)}"
    return Row("1,000th step of a job", "x the 10th", ratios, floor=1.2, aim=1, note=note)


def measure(settings: Settings) -> list[Row]:
    """Three rows, or two without DBOS."""
    count = settings.size(quick=200, full=500)
    rows = [compared("raw", partial(raw, count), count, settings), late_against_early(settings)]
    try:
        importlib.import_module("dbos")
    except ImportError:
        print("dbos not installed: skipped")
        return rows
    with dbos_workflow() as workflow:
        row = compared("DBOS", lambda: statistics.fmean(workflow(count)), count, settings)
    row.floor = 1 / 3
    return [*rows, row]
