"""What a script would use instead: concurrent.futures, joblib, persist-queue and litequeue.

`python in_process.py batch checkpoint FOLDER ROWS [FAILURES]` runs one large batch, or resumes it.
"""

from __future__ import annotations

import json
import logging
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory
from time import perf_counter, process_time, sleep

from harness import Row, Settings, each_round, in_child, peak_mib

from bunqueue_py import QueueManager, Tasks

THREADS = 50


def shorten(row: str) -> str:
    if row.startswith("bad"):
        raise ValueError(row[:40])
    return row[:40]


def shorten_slowly(row: str) -> str:
    sleep(0.05)
    return shorten(row)


def batch(side: str, count: int, failures: int = 0, fn=shorten):
    """Like `cycle`, it yields once after its imports, which are not measured."""
    rows = (f"{'bad' * (n < failures)}{n}".ljust(500) for n in range(count))
    if side == "futures":
        yield
        with ThreadPoolExecutor(THREADS) as pool:
            assert sum(1 for _ in pool.map(fn, rows)) == count
    elif side == "joblib":
        from joblib import Memory, Parallel, delayed

        yield
        cached = delayed(Memory("cache", verbose=0).cache(fn))
        assert len(Parallel(THREADS, prefer="threads")(map(cached, rows))) == count
    else:
        tasks = Tasks("jobs.db")
        task = tasks.task(attempts=1)(fn)
        workers = tasks.workers(concurrency=THREADS)
        yield
        with tasks.manager, workers:
            results = task.map(rows, checkpoint="results.db", return_exceptions=True)
            assert sum(isinstance(result, str) for result in results) == count - failures


def cycle(side: str, count: int):
    item = {"to": "ada@example.com", "n": 1}
    if side == "persistqueue":
        from persistqueue import SQLiteAckQueue

        queue = SQLiteAckQueue("queue")
        # Do not sync each call to disk, since the other queues in this comparison do not either.
        queue._putter.execute("PRAGMA synchronous=NORMAL")
        yield
        for _ in range(count):
            queue.put(item)
        for _ in range(count):
            queue.ack(queue.get())
    elif side == "litequeue":
        from litequeue import LiteQueue

        queue = LiteQueue("queue")
        yield
        for _ in range(count):
            queue.put(json.dumps(item))
        while message := queue.pop():
            assert json.loads(message.data) == item
            queue.done(message.message_id)
    else:
        with QueueManager("jobs.db") as manager:
            yield
            for _ in range(count):
                manager.push("q", item)
            while job := manager.pull("q"):
                assert job.data == item
                manager.ack(job)


SCENES = {"batch": batch, "slow": partial(batch, fn=shorten_slowly), "cycle": cycle}


def timed(scene: str, side: str, count: int, *more: int) -> dict[str, float]:
    steps = SCENES[scene](side, count, *more)
    next(steps)
    began, cpu_began = perf_counter(), process_time()
    next(steps, None)
    return {
        "per second": count / (perf_counter() - began),
        "µs of CPU": (process_time() - cpu_began) / count * 1e6,
        "MiB": peak_mib(os.getpid()) if sys.platform == "linux" else 0,
    }


def one_round(count: int) -> dict[str, float]:
    found = {}

    def run(scene: str, side: str, count: int, titles: list[str]) -> None:
        with TemporaryDirectory() as folder:
            for title in titles:
                values = in_child(Path(__file__).name, scene, side, folder, count)
                found.update({f"{title}, {side}: {unit}": values[unit] for unit in values})

    for side in ("checkpoint", "joblib", "futures"):
        run("batch", side, count, ["first run", "second run"])
        run("slow", side, count // 5, ["calls of 50 ms"])
    for side in filter(find_spec, ("bunqueue_py", "persistqueue", "litequeue")):
        run("cycle", side, count // 5, ["add, pull and ack"])
    return found


def measure(settings: Settings) -> list[Row]:
    count = settings.size(quick=2_000, full=20_000)
    found = each_round("in a script", settings, partial(one_round, count))
    return [Row(*name.split(": "), values) for name, values in found.items()]


if __name__ == "__main__":
    # Some jobs of a batch fail on purpose, so hide the errors that they log.
    logging.disable(logging.ERROR)
    scene, side, folder, *numbers = sys.argv[1:]
    os.chdir(folder)
    print(json.dumps(timed(scene, side, *map(int, numbers))))
