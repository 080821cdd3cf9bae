"""What a keeper costs `bunqueue-py run`, and how long an add takes without a keeper."""

from __future__ import annotations

import subprocess
import sys
from functools import partial
from time import sleep

import psutil
from deployment import GIL_TRAFFIC, OUR_APP, THREADS, backlog_trial, traffic_trial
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
from bunqueue_py import Tasks

tasks = Tasks("jobs.db")

@tasks.task
def empty():
    pass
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
    jobs = settings.size(quick=5_000, full=30_000)
    things = [
        Thing(
            f"keeper, empty jobs with concurrency {concurrency}",
            partial(backlog_trial, OUR_APP, bunqueue_run(concurrency), jobs),
            partial(backlog_trial, OUR_APP, bunqueue_run(concurrency, keeper="0"), jobs),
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
    seconds = settings.size(quick=2, full=5)
    trial = partial(traffic_trial, OUR_APP, bunqueue_run(THREADS, keeper="0"), GIL_TRAFFIC, seconds)
    values = each_round("no keeper", settings, trial)
    for result in ("median add", "worst add"):
        rows.append(Row(f"no keeper, keeping the GIL: {result}", "ms", values[result]))
    return rows
