"""Compares with huey in memory: add N jobs and run them all.

The unit is our rate relative to huey's. All jobs are added before the consumer starts, except in
the "live" rows of the full form. Both sides encode the small payload, call a handler that only
counts, and optionally store a small result. Timing stops at huey's last handler call, and at our
last ack.
"""

from __future__ import annotations

import importlib
import signal
import threading
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from itertools import count
from time import perf_counter
from typing import Any

from harness import PAYLOAD, RESULT, Row, Settings, Thing, interleave, rate

from bunqueue_py import Job, Queue, QueueManager, Worker

PATIENCE_S = 60
POLL_S = 0.001  # huey's consumer looks into an empty queue this often
SIGNALS = [
    getattr(signal, name) for name in ("SIGINT", "SIGTERM", "SIGHUP") if hasattr(signal, name)
]
FLOOR, AIM = 2, 3


@dataclass(frozen=True)
class Case:
    """How the work is done, the same way on both sides."""

    workers: int
    results: bool
    live: bool = False

    @property
    def name(self) -> str:
        threads = "1 thread" if self.workers == 1 else f"{self.workers} threads"
        kept = "results" if self.results else "no results"
        return f"against huey, {threads}, {kept}" + (", live" if self.live else "")


QUEUED = [
    Case(1, results=False),
    Case(1, results=True),
    Case(4, results=False),
    Case(4, results=True),
]
LIVE = [Case(1, results=True, live=True), Case(4, results=True, live=True)]


class Countdown:
    """Counts calls from any thread and says when the last one came."""

    def __init__(self, calls: int) -> None:
        self.ended = threading.Event()
        self.last = calls
        self.count = count(1)

    def tick(self) -> None:
        if next(self.count) == self.last:
            self.ended.set()

    def wait(self) -> None:
        """Block until the last call, or raise."""
        if not self.ended.wait(PATIENCE_S):
            raise TimeoutError("the jobs were not all run")


def run_phases(live: bool, add: Callable[[], None], start: Callable[[], object]) -> float:
    """Adds the jobs and starts the consumer, which comes first if `live`. Returns when timing
    began."""
    if live:
        start()
        began = perf_counter()
        add()
    else:
        began = perf_counter()
        add()
        start()
    return began


def with_huey(case: Case, jobs: int) -> float:
    """Seconds per job that huey adds and runs in memory."""
    huey: Any = importlib.import_module("huey").MemoryHuey(results=case.results)
    return drained_by_huey(huey, case, jobs)


def drained_by_huey(huey: Any, case: Case, jobs: int) -> float:
    """Seconds per job that the given huey instance adds and runs."""
    countdown = Countdown(jobs)
    answer = RESULT if case.results else None

    def handler(data: dict[str, Any]) -> dict[str, Any] | None:
        countdown.tick()
        return answer

    task = huey.task()(handler)

    def add() -> None:
        for _ in range(jobs):
            task(PAYLOAD)

    consumer = huey.create_consumer(
        workers=case.workers, periodic=False, initial_delay=POLL_S, max_delay=POLL_S, backoff=1
    )
    # Save the signal handlers, because huey's consumer replaces them.
    before = [(number, signal.getsignal(number)) for number in SIGNALS]
    try:
        began = run_phases(case.live, add, consumer.start)
        countdown.wait()
        elapsed = perf_counter() - began
        consumer.stop(graceful=True)
    finally:
        for number, action in before:
            signal.signal(number, action)
    return elapsed / jobs


def with_ours(case: Case, jobs: int) -> float:
    """Seconds per job that bunqueue_py adds and runs in memory."""
    with QueueManager() as manager:
        return drained_by_ours(manager, case, jobs)


def drained_by_ours(manager: QueueManager, case: Case, jobs: int) -> float:
    """Seconds per job that `manager` adds and runs, including the final flush."""
    countdown = Countdown(jobs)
    answer = RESULT if case.results else None

    def handler(job: Job) -> dict[str, Any] | None:
        assert job.data  # Reading `job.data` decodes the payload, as huey does for its handler.
        countdown.tick()
        return answer

    queue = Queue("q", manager)

    def add() -> None:
        for _ in range(jobs):
            queue.add("task", PAYLOAD)

    worker = Worker(queue, handler, concurrency=case.workers)
    try:
        began = run_phases(case.live, add, worker.start)
        countdown.wait()
        queue.wait_until_empty(timeout=PATIENCE_S)
        manager.flush()
        elapsed = perf_counter() - began
    finally:
        worker.close()
    return elapsed / jobs


def measure(settings: Settings) -> list[Row]:
    """Four rows: 1 and 4 threads, with and without results; two more, live, in the full form."""
    try:
        importlib.import_module("huey")
    except ImportError:
        print("huey not installed: skipped")
        return []
    jobs = settings.size(quick=3_000, full=10_000)
    # Use many short rounds, because huey's polling consumer makes single rounds vary widely.
    often = replace(settings, rounds=settings.rounds * settings.size(quick=3, full=2))
    things = [
        Thing(case.name, partial(with_ours, case, jobs), partial(with_huey, case, jobs))
        for case in (QUEUED if settings.quick else QUEUED + LIVE)
    ]
    samples = interleave(things, often, "huey")
    return [
        Row(
            name,
            "x huey",
            found.speed(),
            "higher",
            floor=FLOOR,
            aim=AIM,
            note=f"{rate(found.measured)}; huey {rate(found.baseline)}",
        )
        for name, found in samples.items()
    ]
