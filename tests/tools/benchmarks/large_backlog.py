"""What a large backlog in one SQLite file costs, beside huey: opening it, and a web process's adds.

The backlog is in a queue that no worker serves. Each file is filled once and used in all rounds.
huey has `fsync=False`. It has no groups, batches or status command, so it gets plain jobs, adds
them one by one, and counts and lists them in a script.
"""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from time import sleep
from typing import NamedTuple

from deployment import huey_consumer
from harness import Row, Settings, each_round
from services import TIMEOUT_S, Command, application, bunqueue_run, environment, run_script, worker

KEEP = Command("bunqueue_py keep app:tasks", "runs until")
MAX_ADD_MS = 100

# The adds are measured for this long after each event too, because an event can delay them later,
# for example in a commit or a garbage collection.
AFTERMATH_S = 0.5

OUR_APP = """
import datetime, logging, subprocess, sys
from bunqueue_py import JobSpec, Queue, QueueManager, Tasks

tasks = Tasks("jobs.db", share=True)
LOCKED = ()
NOW = datetime.datetime.now(datetime.timezone.utc)
OPTIONS = {
    "ready": lambda n: {},
    "delay": lambda n: {"delay": scattered(n)},
    "run_at": lambda n: {"run_at": NOW + datetime.timedelta(seconds=scattered(n))},
    "group": lambda n: {"group": f"customer-{n // 10}"},
}

def scattered(n):
    return 100_000 + n * 4999 % 100_000

@tasks.task
def nothing():
    pass

add = nothing.delay

def add_many(kind, jobs, size, manager=None):
    queue = Queue("backlog", manager or tasks.manager)
    for start in range(0, jobs, 1000):
        numbers = range(start, min(jobs, start + 1000))
        queue.add_bulk([JobSpec("job", "x" * size, **OPTIONS[kind](n)) for n in numbers])

def fill(kind, jobs, size):
    with open_file("jobs.db") as manager:
        add_many(kind, jobs, size, manager)

def open_file(path):
    logging.disable(logging.WARNING)
    manager = QueueManager(path)
    Queue("backlog", manager).get_jobs(limit=1)
    return manager

def watch():
    command = [sys.executable, "-m", "bunqueue_py", "--at", "jobs.db"]
    subprocess.run([*command, "status"], check=True)
    subprocess.run([*command, "jobs", "backlog"], check=True)
"""
HUEY_APP = """
import sqlite3, sys
from huey import SqliteHuey

tasks = SqliteHuey(filename="jobs.db", fsync=False)
backlog = SqliteHuey("backlog", filename="jobs.db", fsync=False)
# An add gives up after waiting 5 s for SQLite's lock. It counts with the time that it waited.
LOCKED = sqlite3.OperationalError

@tasks.task()
def add():
    pass

@backlog.task()
def job(text):
    pass

@tasks.on_startup()
def announce():
    print("consumer started", file=sys.stderr, flush=True)

def add_many(kind, jobs, size):
    for _ in range(jobs):
        job("x" * size)

def fill(kind, jobs, size):
    # Adding a million jobs one by one would take minutes, so the row of the first is copied.
    add_many(kind, 1, size)
    with backlog.storage.db(commit=True) as cursor:
        row = cursor.execute("SELECT queue, data, priority FROM task").fetchone()
        insert = "INSERT INTO task (queue, data, priority) VALUES (?, ?, ?)"
        cursor.executemany(insert, [row] * (jobs - 1))

def open_file(path):
    storage = SqliteHuey("backlog", filename=path, fsync=False).storage
    storage.enqueued_items(1)
    return storage

def watch():
    print(backlog.pending_count(), backlog.pending(20))
"""
OPEN = """
import json, time, psutil, app

app.open_file("empty.db").close()  # This does the imports, which are not measured.
before = time.process_time()
opened = app.open_file("jobs.db")
seconds = time.process_time() - before
print(json.dumps({"seconds": seconds, "MiB": psutil.Process().memory_info().rss / 2**20}))
opened.close()
"""
WEB = """
import contextlib, sys, threading, time
import app

app.add()
until_input_ends = threading.Thread(target=sys.stdin.read, daemon=True)
until_input_ends.start()
print(flush=True)
longest = 0
while until_input_ends.is_alive():
    before = time.monotonic()
    with contextlib.suppress(app.LOCKED):
        app.add()
    longest = max(longest, time.monotonic() - before)
    time.sleep(0.005)
print(longest * 1000)
"""


class Library(NamedTuple):
    name: str
    app: str
    command: Command

    def row(self, name: str, unit: str, values: list[float], target: float | None = None) -> Row:
        return Row(f"{name}, {self.name}", unit, values, floor=target if self is OURS else None)


OURS = Library("bunqueue_py", OUR_APP, bunqueue_run(4))
HUEY = Library("huey", HUEY_APP, huey_consumer(4))


def call_app(folder: Path, function: str, *arguments: object) -> None:
    run_script(folder, f"import app; app.{function}(*{arguments!r})")


@contextmanager
def filled(library: Library, kind: str, jobs: int, size: int = 50) -> Iterator[Path]:
    """An application whose file has that many jobs, with payloads of `size` bytes."""
    with application(library.app) as folder:
        call_app(folder, "fill", kind, jobs, size)
        yield folder


def openings(folder: Path, settings: Settings) -> dict[str, list[float]]:
    """The CPU seconds that a new process needs to open the file, and its MiB afterwards."""
    return each_round("backlog, opening", settings, lambda: json.loads(run_script(folder, OPEN)))


def memory_rows(library: Library, settings: Settings) -> list[Row]:
    jobs = settings.size(quick=200, full=10_000)
    with filled(library, "ready", jobs, 100_000) as folder:
        memory = openings(folder, settings)["MiB"]
    return [library.row(f"memory after opening {jobs:,} jobs of 100 kB", "MiB", memory, 150)]


def opening_rows(library: Library, settings: Settings) -> list[Row]:
    """huey loads no jobs when it opens a file, so only one kind of job is measured for it."""
    jobs = settings.size(quick=5_000, full=100_000)
    with filled(library, "ready", jobs) as folder:
        ready = openings(folder, settings)["seconds"]
    rows = [library.row(f"opening {jobs:,} ready jobs", "CPU s", ready)]
    for kind in ("delay", "run_at", "group") if library is OURS else ():
        with filled(library, kind, jobs) as folder:
            seconds = openings(folder, settings)["seconds"]
        ratios = [each / baseline for each, baseline in zip(seconds, ready, strict=True)]
        rows.append(library.row(f"opening jobs with {kind}", "x ready", ratios, 2))
    return rows


def longest_add(folder: Path, event: Callable[[], object]) -> float:
    """The milliseconds of the longest add during the event, at about 200 adds a second."""
    with subprocess.Popen(
        [sys.executable, "-c", WEB],
        cwd=folder,
        env=environment(),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as web:
        try:
            web.stdout.readline()
            event()
            sleep(AFTERMATH_S)
            return float(web.communicate(timeout=TIMEOUT_S)[0])
        finally:
            web.kill()


def deployment_trial(folder: Path, command: Command, more_jobs: int = 0) -> dict[str, float]:
    """The longest add while another process adds `more_jobs`, and while the worker restarts."""
    results = {}
    with ExitStack() as running:

        def restart() -> None:
            running.close()
            running.enter_context(worker(folder, command))

        restart()
        if more_jobs:
            add_more = partial(call_app, folder, "add_many", "delay", more_jobs, 50)
            results["batches"] = longest_add(folder, add_more)
        results["restart"] = longest_add(folder, restart)
    return results


def restarts_with_keep(folder: Path, settings: Settings) -> list[float]:
    joining = OUR_APP.replace("share=True", 'share="join"')
    (folder / "app.py").write_text(joining, encoding="utf-8")
    with worker(folder, KEEP):
        trial = partial(deployment_trial, folder, OURS.command)
        return each_round("backlog, keep", settings, trial)["restart"]


def deployment_rows(library: Library, settings: Settings) -> list[Row]:
    jobs = settings.size(quick=10_000, full=1_000_000)
    name = f"longest add, {jobs:,} jobs"
    with filled(library, "delay", jobs) as folder:
        more_jobs = settings.size(quick=2_000, full=50_000)
        trial = partial(deployment_trial, folder, library.command, more_jobs)
        longest = each_round("backlog, deployment", settings, trial)
        rows = [
            library.row(f"{name}: beside batches", "ms", longest["batches"], MAX_ADD_MS),
            library.row(f"{name}: restart", "ms", longest["restart"]),
        ]
        if library is OURS:
            kept = restarts_with_keep(folder, settings)
            rows.append(library.row(f"{name}: restart with keep", "ms", kept, MAX_ADD_MS))
    return rows


def watching_rows(library: Library, settings: Settings) -> list[Row]:
    groups = settings.size(quick=500, full=50_000)
    with filled(library, "group", 10 * groups) as folder, worker(folder, library.command):
        watch = partial(call_app, folder, "watch")
        longest = [longest_add(folder, watch) for _ in range(settings.rounds)]
    name = f"longest add, {groups:,} groups: status and jobs"
    return [library.row(name, "ms", longest, MAX_ADD_MS)]


def measure(settings: Settings) -> list[Row]:
    """The rows of each measurement, first ours and then huey's."""
    if find_spec("huey") is None:
        print("huey not installed: skipped")
        return []
    rows = []
    for rows_of in (memory_rows, opening_rows, deployment_rows, watching_rows):
        rows += rows_of(OURS, settings) + rows_of(HUEY, settings)
    return rows
