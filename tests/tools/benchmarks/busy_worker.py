"""How long a web process waits for an add while the handlers of the worker process are busy.

Unit: milliseconds. The worker has four threads, each of which stays in one handler during the
measurement. On both sides, an add survives a kill of its process, but not a power cut.
"""

from __future__ import annotations

import json
import statistics
from importlib.util import find_spec

from harness import Row, Settings, rounds, turned
from services import Command, application, bunqueue_run, run_script, worker

THREADS = 4
FLOOR_MS = 5
HANDLERS = ("sleep", "compute", "keep the GIL")

COMMON = """
import json, pathlib, threading, time

DOCUMENT = json.dumps([{"id": 12345, "name": "ada"}] * 400_000)
STEPS = {
    "sleep": lambda: time.sleep(0.05),
    "compute": lambda: sum(n % 7 for n in range(1_000_000)),
    "keep the GIL": lambda: json.loads(DOCUMENT),
}

def occupy(handler):
    pathlib.Path(f"thread-{threading.get_ident()}").touch()
    while not pathlib.Path("measured").exists():
        STEPS[handler]()

def send(to):
    pass
"""
OUR_APP = f"""{COMMON}
from bunqueue_py import Tasks
tasks = Tasks("jobs.db")
add_occupying = tasks.task(occupy).delay
add = tasks.task(send).delay
LOCKED = ()
"""
HUEY_APP = f"""{COMMON}
import sqlite3
from huey import SqliteHuey
tasks = SqliteHuey(filename="jobs.db", fsync=False)
add_occupying = tasks.task()(occupy)
add = tasks.task()(send)
# An add gives up after 5 s if the worker holds SQLite's lock while it waits for the GIL.
LOCKED = sqlite3.OperationalError
"""
WEB = """
import contextlib, json, pathlib, sys, time
import app

handler, threads, seconds = sys.argv[1:]
# One job at a time, or one thread could prefetch all of them.
for number in range(int(threads)):
    app.add_occupying(handler)
    while len(list(pathlib.Path().glob("thread-*"))) <= number:
        time.sleep(0.01)
waits = []
deadline = time.monotonic() + float(seconds)
while time.monotonic() < deadline:
    began = time.perf_counter()
    with contextlib.suppress(app.LOCKED):
        app.add("ada@example.com")
    waits.append(time.perf_counter() - began)
    time.sleep(0.01)
pathlib.Path("measured").touch()
print(json.dumps(waits))
"""

HUEY_CONSUMER = Command(f"huey.bin.huey_consumer app.tasks -w {THREADS}", "consumer started")
SIDES = {
    "keeper": (OUR_APP, bunqueue_run(THREADS)),
    "no keeper": (OUR_APP, bunqueue_run(THREADS, keeper="0")),
    "huey": (HUEY_APP, HUEY_CONSUMER),
}


def waits_ms(side: str, handler: str, seconds: int) -> list[float]:
    """The duration of each add, with new processes and a new file."""
    source, command = SIDES[side]
    with application(source) as folder, worker(folder, command):
        printed = run_script(folder, WEB, handler, THREADS, seconds)
    return [wait * 1000 for wait in json.loads(printed)]


def measure(settings: Settings) -> list[Row]:
    """The median and the slowest add, for each kind of handler and each side."""
    sides = list(SIDES)
    if find_spec("huey") is None:
        print("huey not installed: skipped")
        sides.remove("huey")
    seconds = settings.size(quick=2, full=4)
    medians = {}
    slowest = {}
    for handler in HANDLERS:
        for side in sides:
            name = f"add beside handlers that {handler}, {side}"
            floor = FLOOR_MS if side == "keeper" else None
            medians[handler, side] = Row(f"{name}, median", "ms", [], floor=floor)
            slowest[handler, side] = Row(f"{name}, slowest", "ms", [])
    for number in rounds(settings, "busy worker"):
        for key in turned(list(medians), number):
            handler, side = key
            waits = waits_ms(side, handler, seconds)
            medians[key].values.append(statistics.median(waits))
            slowest[key].values.append(max(waits))
    return [*medians.values(), *slowest.values()]
