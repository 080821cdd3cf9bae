"""What a keeper costs `bunqueue-py run`: throughput, memory, and the wait during a restart."""

from __future__ import annotations

import subprocess
import sys
from functools import partial
from time import sleep

import psutil
from harness import Row, Settings, Thing, each_round, interleave, rate
from services import (
    TIMEOUT_S,
    application,
    bunqueue_run,
    environment,
    run_script,
    wait_until,
    worker,
)

BACKLOG = 1_000

APP = """
import itertools, os, pathlib, time
from bunqueue_py import Tasks

tasks = Tasks("jobs.db")
numbers = itertools.count(1)
began = []

@tasks.task
def empty():
    pass

@tasks.task
def counted(jobs):
    number = next(numbers)
    if number == 1:
        began.append(time.perf_counter())
    if number == jobs:
        pathlib.Path("seconds.new").write_text(str(time.perf_counter() - began[0]))
        os.replace("seconds.new", "seconds")
"""
ADD_COUNTED = """
import sys, app
jobs = int(sys.argv[1])
for _ in range(jobs):
    app.counted.delay(jobs)
"""
ADD_DELAYED = """
import sys, app
for _ in range(int(sys.argv[1])):
    app.empty.after(3600)
"""
PRINT_OWNER = """
import app
app.empty.delay().result(timeout=60)
print(app.tasks.manager.health().owner)
"""
WEB = """
import pathlib, time, app
app.empty.delay()
pathlib.Path("connected").touch()
slowest = 0
while not pathlib.Path("restarted").exists():
    began = time.perf_counter()
    app.empty.delay()
    slowest = max(slowest, time.perf_counter() - began)
    time.sleep(0.01)
print(slowest)
"""


def seconds_per_job(jobs: int, concurrency: int, keeper: str | None) -> float:
    """The jobs are in the file before the worker starts."""
    with application(APP) as folder:
        run_script(folder, ADD_COUNTED, jobs)
        result = folder / "seconds"
        with worker(folder, bunqueue_run(concurrency, keeper)) as process:
            wait_until(result.exists, process)
        return float(result.read_text()) / jobs


def keeper_mib() -> float:
    """The resident set of a keeper that has served a worker and a web process."""
    with application(APP) as folder, worker(folder, bunqueue_run(4)) as process:
        owner = psutil.Process(int(run_script(folder, PRINT_OWNER)))
        if owner.ppid() != process.pid:
            raise RuntimeError(f"the owner is not the worker's keeper, but {owner}")
        return float(owner.memory_info().rss) / 2**20


def restart_wait() -> float:
    """The seconds of a web process's slowest add while the worker stops and starts again."""
    with application(APP) as folder:
        run_script(folder, ADD_DELAYED, BACKLOG)
        web = None
        try:
            with worker(folder, bunqueue_run(4)):
                web = subprocess.Popen(
                    [sys.executable, "-c", WEB],
                    cwd=folder,
                    env=environment(),
                    stdout=subprocess.PIPE,
                )
                wait_until((folder / "connected").exists, web)
            with worker(folder, bunqueue_run(4)):
                sleep(0.5)
                (folder / "restarted").touch()
                return float(web.communicate(timeout=TIMEOUT_S)[0])
        finally:
            if web is not None:
                web.kill()
                web.wait()


def measure(settings: Settings) -> list[Row]:
    """A row for each promise."""
    jobs = settings.size(quick=5_000, full=30_000)
    things = [
        Thing(
            f"keeper, empty jobs with concurrency {concurrency}",
            partial(seconds_per_job, jobs, concurrency, keeper=None),
            partial(seconds_per_job, jobs, concurrency, keeper="0"),
        )
        for concurrency in (1, 4)
    ]
    rows = []
    for name, found in interleave(things, settings, "keeper, empty jobs").items():
        note = f"{rate(found.measured)}; an owner {rate(found.baseline)}"
        rows.append(Row(name, "x an owner", found.speed(), "higher", floor=0.6, note=note))
    values = each_round("keeper", settings, lambda: {"MiB": keeper_mib(), "s": restart_wait()})
    rows.append(Row("keeper, memory", "MiB", values["MiB"], floor=35))
    rows.append(Row("keeper, slowest add during a restart", "s", values["s"], floor=0.5))
    return rows
