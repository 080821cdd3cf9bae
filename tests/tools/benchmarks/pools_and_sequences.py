"""What a `WorkerPool` and sequences cost, each as a ratio to the same work without them."""

from __future__ import annotations

import statistics
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from time import perf_counter
from typing import Any

from harness import Row, Settings, each_round

from bunqueue_py import JobSpec, Queue, QueueManager, Worker, WorkerPool
from tests.support.postgres_server import Server, find_programs

SLOTS = 8
SEQUENCES = 1_000


@contextmanager
def managers() -> Iterator[dict[str, QueueManager]]:
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        storages = {"memory": None, "file": str(folder / "jobs.db")}
        if find_programs():
            storages["PostgreSQL"] = stack.enter_context(Server()).address
        yield {name: stack.enter_context(QueueManager(at)) for name, at in storages.items()}


def run_s(queue: Queue, specs: list[JobSpec], work_s: float, **options: Any) -> float:
    queue.add_bulk(specs)
    queue.manager.flush()
    worker = Worker(queue, lambda job: work_s and time.sleep(work_s), concurrency=SLOTS, **options)
    began = perf_counter()
    with worker:
        queue.wait_until_empty(timeout=600)
        return perf_counter() - began


def start_delay_ms(queue: Queue, **options: Any) -> float:
    delays = []
    with Worker(queue, lambda job: perf_counter(), concurrency=SLOTS, **options):
        for _ in range(25):
            time.sleep(0.01)
            began = perf_counter()
            delays.append(queue.add("job").result(timeout=60) - began)
    return statistics.median(delays) * 1_000


def measure_on(manager: QueueManager, jobs: int) -> dict[str, float]:
    queue, pool = Queue("q", manager), WorkerPool(SLOTS)
    slow, plain = [JobSpec("job")] * (jobs // 25), [JobSpec("job", n) for n in range(jobs)]
    ordered = [JobSpec("job", n, sequence=str(n % SEQUENCES)) for n in range(jobs)]
    plain_s = run_s(queue, plain, 0)
    return {
        "pool, jobs of 20 ms": run_s(queue, slow, 0.02) / run_s(queue, slow, 0.02, pool=pool),
        "pool, empty jobs": plain_s / run_s(queue, plain, 0, pool=pool),
        "pool, later start": start_delay_ms(queue, pool=pool) - start_delay_ms(queue),
        "1,000 sequences, empty jobs": plain_s / run_s(queue, ordered, 0),
    }


def measure(settings: Settings) -> list[Row]:
    jobs = settings.size(quick=2_000, full=10_000)
    with managers() as opened:

        def one_round() -> dict[str, float]:
            return {
                f"{name}, {place}": value
                for place, manager in opened.items()
                for name, value in measure_on(manager, jobs).items()
            }

        found = each_round("pools and sequences", settings, one_round)
    return [
        Row(name, "ms", values) if "start" in name else Row(name, "times as fast", values, "higher")
        for name, values in found.items()
    ]
