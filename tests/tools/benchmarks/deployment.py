"""Four web processes beside `bunqueue-py run`, and the same beside huey's consumer command.

Each library has one SQLite file, and huey has `fsync=False`. So on both sides an add that has
returned survives a kill of its process, but not a power cut. Neither worker logs each job.
Each trial has new processes and a new file.
"""

from __future__ import annotations

import json
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path
from statistics import median
from time import monotonic

from harness import Row, Settings, rounds, turned
from services import (
    TIMEOUT_S,
    Command,
    application,
    bunqueue_run,
    environment,
    run_script,
    wait_until,
    worker,
)

WEB_PROCESSES = 4
THREADS = 4

# An idle huey consumer polls less and less often, so it is in a long pause by the time the web
# processes have started. The warm-up lasts longer than that pause.
WARM_UP_S = 0.6

HANDLERS = """
import atexit, json, pathlib, sys, time

DOCUMENT = "[" + ",".join(['{"id": 12345, "name": "ada"}'] * 400_000) + "]"
runs = []

def compute():
    until = time.thread_time() + 0.005
    while time.thread_time() < until:
        sum(range(2000))

WORK = {
    "wait": lambda: time.sleep(0.005),
    "compute": compute,
    "keep the GIL": lambda: json.loads(DOCUMENT),
}

def handle(work, end):
    started = time.monotonic()
    runs.append(started)
    if started < end:
        WORK[work]()

def count(jobs):
    runs.append(time.monotonic())
    if len(runs) == jobs:
        pathlib.Path("finished").touch()

@atexit.register
def save_runs():
    if runs:
        pathlib.Path("runs.json").write_text(json.dumps(runs))
"""
OUR_APP = f"""{HANDLERS}
from bunqueue_py import Tasks
tasks = Tasks("jobs.db")
add = tasks.task(handle).delay
add_counted = tasks.task(count).delay
LOCKED = ()
"""
HUEY_APP = f"""{HANDLERS}
import sqlite3
from huey import SqliteHuey
tasks = SqliteHuey(filename="jobs.db", fsync=False)
add = tasks.task()(handle)
add_counted = tasks.task()(count)
# An add gives up after waiting 5 s for SQLite's lock. It counts with the time that it waited.
LOCKED = sqlite3.OperationalError

@tasks.on_startup()
def announce():
    print("consumer started", file=sys.stderr, flush=True)
"""
WEB = """
import contextlib, json, random, sys, time
import app

work = sys.argv[1]
pace = int(sys.argv[2])
pauses = random.Random(sys.argv[3])
app.add(work, 0)
print(flush=True)
begin, end = json.loads(input())
durations = []
while (before := time.monotonic()) < end:
    with contextlib.suppress(app.LOCKED):
        app.add(work, end)
    after = time.monotonic()
    if after >= begin:
        durations.append(after - before)
    if pace:
        time.sleep(pauses.expovariate(pace))
print(json.dumps(durations))
"""
ADD_BACKLOG = """
import sys, app
jobs = int(sys.argv[1])
for _ in range(jobs):
    app.add_counted(jobs)
"""


@dataclass(frozen=True)
class Traffic:
    """What the web processes and the handlers do."""

    work: str
    pace: int
    """The adds per second of each web process, at random times. 0 means full speed."""


GIL_TRAFFIC = Traffic("keep the GIL", 25)
TRAFFIC = {
    "keeping the GIL": GIL_TRAFFIC,
    "full speed, waiting": Traffic("wait", 0),
    "full speed, computing": Traffic("compute", 0),
}
UNITS = {
    "median add": "ms",
    "worst add": "ms",
    "added": "jobs/s",
    "run": "jobs/s",
}


def huey_consumer(threads: int) -> Command:
    module = f"huey.bin.huey_consumer app.tasks --quiet --workers {threads}"
    return Command(module, "consumer started")


@contextmanager
def web_process(folder: Path, traffic: Traffic, seed: int) -> Iterator[subprocess.Popen[str]]:
    """The process prints a line when it has connected, and then reads when to add jobs."""
    with subprocess.Popen(
        [sys.executable, "-c", WEB, traffic.work, str(traffic.pace), str(seed)],
        cwd=folder,
        env=environment(),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def add_jobs(folder: Path, traffic: Traffic, seconds: int) -> tuple[float, list[float]]:
    """Runs the web processes. Returns when the warm-up ended, and the duration of each add."""
    with ExitStack() as stack:
        processes = [
            stack.enter_context(web_process(folder, traffic, seed)) for seed in range(WEB_PROCESSES)
        ]
        for process in processes:
            process.stdout.readline()
        begin = monotonic() + WARM_UP_S
        for process in processes:
            print(json.dumps([begin, begin + seconds]), file=process.stdin, flush=True)
        durations = []
        for process in processes:
            durations += json.loads(process.communicate(timeout=TIMEOUT_S)[0])
    return begin, durations


def saved_runs(folder: Path) -> list[float]:
    """When each job started. The worker saves the list as it exits."""
    return json.loads((folder / "runs.json").read_text())


def traffic_trial(app: str, command: Command, traffic: Traffic, seconds: int) -> dict[str, float]:
    """The results of one trial, by their names in `UNITS`."""
    with application(app) as folder:
        with worker(folder, command):
            begin, durations = add_jobs(folder, traffic, seconds)
        starts = saved_runs(folder)
    return {
        "median add": median(durations) * 1000,
        "worst add": max(durations) * 1000,
        "added": len(durations) / seconds,
        "run": sum(begin <= started < begin + seconds for started in starts) / seconds,
    }


def backlog_trial(app: str, command: Command, jobs: int) -> float:
    """The seconds for one empty job, when all jobs are in the file before the worker starts."""
    with application(app) as folder:
        run_script(folder, ADD_BACKLOG, jobs)
        with worker(folder, command) as process:
            wait_until((folder / "finished").exists, process)
        starts = saved_runs(folder)
    return (max(starts) - min(starts)) / (jobs - 1)


def traffic_rows(name: str, traffic: Traffic, settings: Settings) -> list[Row]:
    """A row for each result and library."""
    seconds = settings.size(quick=2, full=5)
    libraries = [
        ("bunqueue_py", OUR_APP, bunqueue_run(THREADS)),
        ("huey", HUEY_APP, huey_consumer(THREADS)),
    ]
    values = defaultdict(list)
    for number in rounds(settings, f"deployment, {name}"):
        for library, app, command in turned(libraries, number):
            for result, value in traffic_trial(app, command, traffic, seconds).items():
                values[result, library].append(value)
    return [
        Row(f"{name}: {result}, {library}", unit, values[result, library])
        for result, unit in UNITS.items()
        for library, _, _ in libraries
    ]


def measure(settings: Settings) -> list[Row]:
    """The rows of each kind of traffic."""
    if find_spec("huey") is None:
        print("huey not installed: skipped")
        return []
    rows = []
    for name, traffic in TRAFFIC.items():
        rows += traffic_rows(name, traffic, settings)
    return rows
