"""What the layers above the queue cost: a task's `delay`, `joining`, the command, the dashboard."""

from __future__ import annotations

import sqlite3
import statistics
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing
from functools import partial
from time import perf_counter

from harness import PAYLOAD, Row, Settings, Thing, child_environment, each_round, interleave
from shared import new_file

from bunqueue_py import Queue, QueueManager, Tasks
from bunqueue_py.testing import VirtualClock
from bunqueue_py.web import Dashboard

JOBS = 10_000
POLL_MS = 5_000


def median_ms(work: Callable[[], object], times: int) -> float:
    found = []
    for _ in range(times):
        begun = perf_counter()
        work()
        found.append(perf_counter() - begun)
    return statistics.median(found) * 1000


def adding(by_task: bool) -> float:
    def send(to: str, n: int) -> None: ...

    with QueueManager() as manager:
        queue, task = Queue("default", manager), Tasks(manager).task(send)
        took = median_ms(
            partial(task.delay, *PAYLOAD.values())
            if by_task
            else partial(queue.add, "send", PAYLOAD),
            JOBS,
        )
        queue.drain()
    return took


def after_commit() -> dict[str, float]:
    """Milliseconds from the end of the application's commit until a pull has the job."""
    found = []
    with (
        new_file() as path,
        QueueManager(path) as manager,
        closing(sqlite3.connect(f"{path}.shop")) as shop,
    ):
        for _ in range(100):
            with shop, manager.joining(shop):
                manager.push("q", PAYLOAD)
            found.append(median_ms(lambda: manager.ack(manager.pull("q", timeout=30)), 1))
    return {"median": statistics.median(found), "slow": sorted(found)[98]}


def status() -> dict[str, float]:
    """The milliseconds of an import, and of `status` on a file that has an owner. Both exclude
    Python's own start."""

    def python(*arguments: str) -> float:
        command = [sys.executable, *arguments]
        return median_ms(lambda: subprocess.check_output(command, env=child_environment()), 3)

    with new_file() as path, QueueManager(path, share=True) as manager:
        manager.push_batch("q", [("job", PAYLOAD)] * JOBS)
        bare = python("-c", "")
        return {
            "import": python("-c", "import bunqueue_py") - bare,
            "status": python("-m", "bunqueue_py", "status", "--at", path) - bare,
        }


def pages(settings: Settings) -> dict[str, list[float]]:
    """Milliseconds for each page, with 200 queues that have worked for an hour."""
    clock = VirtualClock()
    with QueueManager(clock=clock, background=False) as manager:
        for _ in range(20):
            clock.advance(minutes=4)
            for n in range(200):
                manager.push_batch(f"queue-{n}", [("job", PAYLOAD)] * 2)
                manager.ack(manager.pull(f"queue-{n}"))
        application = Dashboard(manager, may=lambda request: "change").wsgi

        def page(name: str) -> float:
            request = {"REQUEST_METHOD": "GET", "QUERY_STRING": f"page={name}"}
            return median_ms(lambda: application(request, lambda *reply: None), 9)

        names = ("queues", "jobs", "dead-letters", "flows", "schedules", "workers")
        found = each_round("pages", settings, lambda: {name: page(name) for name in names})
        for name in manager.queues():
            manager.drain(name)
    return found


def measure(settings: Settings) -> list[Row]:
    thing = Thing("delay", partial(adding, True), partial(adding, False))
    delay = interleave([thing], settings, "tasks")["delay"].cost()
    command, page = each_round("command", settings, status), pages(settings)
    commit = each_round("joining", settings, after_commit)
    # Rendering a page holds the GIL, so a busy worker loses this share of its time.
    share = [100 * max(times) / POLL_MS for times in zip(*page.values(), strict=True)]
    return [
        Row("a task's delay", "x Queue.add", delay, floor=3),
        Row("from a commit into the queue, median", "ms", commit["median"], floor=50),
        Row("from a commit into the queue, 99 in 100", "ms", commit["slow"], floor=50),
        Row("import bunqueue_py", "ms", command["import"], aim=150),
        Row("bunqueue-py status", "ms", command["status"], floor=300),
        Row("dashboard, page of 200 queues", "ms", page["queues"], floor=20),
        Row("dashboard, polling the slowest page", "% of the time", share, floor=1),
    ]
