"""bunqueue_py against huey on SQLite, with decorated tasks and the same guarantee on both sides.

Unit: our rate in units of huey's. Durable calls face `fsync=True`. Plain adds
face `fsync=False`: on both sides, an add survives a kill of its process, but not a power cut.
"""

from __future__ import annotations

import compileall
import importlib
import resource
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from time import perf_counter
from typing import Any

from harness import PAYLOAD, ROOT, Row, Settings, Thing, child_environment, interleave, micros

from bunqueue_py import Queue, QueueManager, Tasks

FLOORS = {"durable run": 1.2}
CPU_OF_SCRIPT = "CPU of a script that adds one job"
AIMS = {
    "plain add": 2.5,
    "durable add, 1 thread": 0.9,
    "durable add, 16 threads": 3.7,
    CPU_OF_SCRIPT: 0.5,
}

OUR_SCRIPT = """
from bunqueue_py import Tasks
@Tasks("jobs.db").task
def send(to): pass
send.delay("ada")
"""
# huey imports every driver that it finds. The script hides the drivers, because users of huey on
# SQLite would not have them installed.
HUEY_SCRIPT = """
import sys
sys.modules.update(psycopg=None, redis=None, gevent=None)
from huey import SqliteHuey
@SqliteHuey(filename="jobs.db").task()
def send(to): pass
send("ada")
"""


def work(data: Any) -> int:
    return 1


@contextmanager
def new_file() -> Iterator[str]:
    with tempfile.TemporaryDirectory() as folder:
        yield str(Path(folder) / "jobs.db")


def each_call(call: Callable[[], object], calls: int, threads: int = 1) -> float:
    """Seconds for one call, when that many threads share the calls."""

    def repeat(_: int) -> None:
        for _ in range(calls // threads):
            call()

    call()
    with ThreadPoolExecutor(threads) as pool:
        began = perf_counter()
        list(pool.map(repeat, range(threads)))
        return (perf_counter() - began) / (calls // threads * threads)


@contextmanager
def huey_task(*, fsync: bool) -> Iterator[Any]:
    with new_file() as path:
        huey = importlib.import_module("huey").SqliteHuey(filename=path, fsync=fsync)
        yield huey.task(name="task")(work)
        huey.storage.close()


def huey_add(jobs: int, threads: int = 1, *, fsync: bool = True) -> float:
    with huey_task(fsync=fsync) as task:
        return each_call(partial(task, PAYLOAD), jobs, threads)


def huey_run(jobs: int) -> float:
    with huey_task(fsync=True) as task:
        for _ in range(jobs + 1):
            task(PAYLOAD)
        return each_call(lambda: task.huey.execute(task.huey.dequeue()), jobs)


def plain_add(jobs: int) -> float:
    with new_file() as path, QueueManager(path) as manager:
        return each_call(partial(Tasks(manager).task(work).delay, PAYLOAD), jobs)


def durable_add(jobs: int, threads: int = 1) -> float:
    with new_file() as path, QueueManager(path) as manager:
        add = partial(Tasks(manager, durable=True).task(work).delay, PAYLOAD)
        return each_call(add, jobs, threads)


def durable_run(jobs: int) -> float:
    with new_file() as path, QueueManager(path) as manager:
        tasks = Tasks(manager, durable=True)
        task = tasks.task(work)
        queue = Queue(task.queue, manager)
        queue.add_bulk(task.spec(PAYLOAD) for _ in range(jobs))
        began = perf_counter()
        with tasks.workers(prefetch=1):
            queue.wait_until_empty(timeout=120)
            return (perf_counter() - began) / jobs


def cpu_time(script: str) -> float:
    def used() -> float:
        return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])

    with tempfile.TemporaryDirectory() as folder:
        before = used()
        command = [sys.executable, "-c", script]
        subprocess.run(
            command, cwd=folder, env=child_environment(), check=True, capture_output=True
        )
        return used() - before


def measure(settings: Settings) -> list[Row]:
    if find_spec("huey") is None:
        print("huey not installed: skipped")
        return []
    # Compile the package to bytecode first, as an installer does.
    compileall.compile_dir(ROOT / "bunqueue_py", quiet=1)
    jobs = settings.size(quick=320, full=1_600)
    unsynced_add = partial(huey_add, fsync=False)
    pairs = [
        ("plain add", plain_add, unsynced_add, (10 * jobs,)),
        ("durable add, 1 thread", durable_add, huey_add, (jobs,)),
        ("durable add, 16 threads", durable_add, huey_add, (jobs, 16)),
        ("durable run", durable_run, huey_run, (jobs,)),
    ]
    things = [Thing(name, partial(a, *args), partial(b, *args)) for name, a, b, args in pairs]
    things.append(
        Thing(CPU_OF_SCRIPT, partial(cpu_time, OUR_SCRIPT), partial(cpu_time, HUEY_SCRIPT))
    )
    rows = []
    for name, found in interleave(things, settings, "equal guarantees").items():
        note = f"{micros(found.measured)}; huey {micros(found.baseline)}"
        floor = FLOORS.get(name)
        rows.append(Row(name, "x huey", found.speed(), "higher", floor, AIMS.get(name), note))
    return rows
