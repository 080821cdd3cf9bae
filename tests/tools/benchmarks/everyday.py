"""The shop's task beside the same task of huey, each under its own worker command.

The task has retries, a timeout, a failure hook and a result. Each library has one SQLite file, and
huey has `fsync=False`, so on both sides an add survives a kill but not a power cut. Both workers
log only warnings. Each trial has new processes and a new file.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from importlib.util import find_spec
from statistics import median

from deployment import huey_consumer
from harness import Row, Settings, rounds, turned
from services import Command, application, run_script, wait_until, worker

HANDLER = """
import pathlib, sys, time

def send(to, seconds=0, mark=None):
    if mark:
        pathlib.Path(mark).write_text(repr(time.monotonic()))
    if seconds:
        time.sleep(seconds)
    return "sent"

def report(*arguments): ...
"""
OUR_APP = f"""{HANDLER}
from bunqueue_py import Tasks
tasks = Tasks("jobs.db")
add = tasks.task(attempts=10, backoff=5, timeout=20, on_failure=report)(send).delay
"""
HUEY_APP = f"""{HANDLER}
from huey import SqliteHuey
tasks = SqliteHuey(filename="jobs.db", fsync=False)
add = tasks.task(retries=9, retry_delay=5, timeout=20)(send)
tasks.signal("error")(report)

@tasks.on_startup()
def announce():
    print("consumer started", file=sys.stderr, flush=True)
"""
ADD_BACKLOG = """
import sys, app
jobs, warm_up, seconds = int(sys.argv[1]), int(sys.argv[2]), float(sys.argv[3])
marks = {warm_up: "first", warm_up + jobs: "last"}
for number in range(warm_up + jobs + 1):
    app.add("ada@example.com", seconds, marks.get(number))
"""
TIME_ADDS = """
import statistics, sys, time, app
app.add("ada@example.com")
durations = []
for _ in range(150):
    time.sleep(0.01)
    before = time.perf_counter()
    app.add("ada@example.com", 0.005)
    durations.append(time.perf_counter() - before)
print(statistics.median(durations))
"""

Trial = Callable[[str, Command], float]


def our_worker(threads: int) -> Command:
    module = f"bunqueue_py run app:tasks --log-level warning --concurrency {threads}"
    return Command(module, "runs until")


def time_of_run(app: str, command: Command, *, jobs: int, seconds: float) -> float:
    """The seconds between the starts of two jobs, when all jobs are in the file already."""
    with application(app) as folder:
        run_script(folder, ADD_BACKLOG, jobs, jobs // 5, seconds)
        with worker(folder, command) as process:
            wait_until((folder / "last").exists, process)
        first, last = (float((folder / name).read_text()) for name in ("first", "last"))
    return (last - first) / jobs


def time_of_add(app: str, command: Command) -> float:
    """The median seconds of an add in a process that pauses between adds, beside a worker."""
    with application(app) as folder, worker(folder, command):
        return float(run_script(folder, TIME_ADDS))


def compare(
    name: str, trial: Trial, threads: int, show: Callable[[float], str], settings: Settings
) -> Row:
    ours: list[float] = []
    hueys: list[float] = []
    sides = [(ours, OUR_APP, our_worker(threads)), (hueys, HUEY_APP, huey_consumer(threads))]
    for number in rounds(settings, f"everyday, {name}"):
        for times, app, command in turned(sides, number):
            times.append(trial(app, command))
    ratios = [huey / our for our, huey in zip(ours, hueys, strict=True)]
    note = f"{show(median(ours))}; huey {show(median(hueys))}"
    return Row(f"shop's task: {name}", "x huey", ratios, "higher", note=note)


def measure(settings: Settings) -> list[Row]:
    """A row for each duration of the handler and number of threads, and one for adding."""
    if find_spec("huey") is None:
        print("huey not installed: skipped")
        return []
    rows = []
    for ms, threads, jobs in [(0, 1, 2000), (0, 8, 2000), (10, 1, 60), (10, 8, 480)]:
        size = settings.size(quick=jobs, full=4 * jobs)
        trial = partial(time_of_run, jobs=size, seconds=ms / 1000)
        name = f"{ms} ms, concurrency {threads}"
        rows.append(compare(name, trial, threads, lambda each: f"{1 / each:,.0f}/s", settings))
    rows.append(compare("add", time_of_add, 4, lambda each: f"{each * 1000:.2f} ms", settings))
    return rows
