"""How many rows per second the writer stores beside one busy pure-Python thread.

A busy thread releases the GIL only every 5 ms, which starves a writer that works in many small
steps. Each flush has as many rows as collect in about 50 ms. New jobs and completed jobs alternate,
as in a queue with a worker. Only the flushes are timed."""

from __future__ import annotations

import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from time import perf_counter

from harness import PAYLOAD, RESULT, Row, Settings, each_round

from bunqueue_py import Ack, JobSpec, QueueManager, SqliteStorage

CUT_ROWS = 1000
HOUR = 3600


def measure(settings: Settings) -> list[Row]:
    """Rows a second, beside a busy thread and alone."""
    cuts = settings.size(quick=10, full=40)

    def work() -> dict[str, float]:
        alone = _rows_per_second(cuts)
        with _busy_thread():
            beside = _rows_per_second(cuts)
        return {"alone": alone, "beside": beside}

    taken = each_round("writer", settings, work)
    return [
        Row(
            "writer beside a busy thread",
            "rows/s",
            taken["beside"],
            better="higher",
            floor=30_000,
            aim=60_000,
            note=f"cuts of {CUT_ROWS:,} rows, fsync included",
        ),
        Row("writer alone", "rows/s", taken["alone"], better="higher"),
    ]


def _rows_per_second(cuts: int) -> float:
    specs = [JobSpec("welcome", PAYLOAD)] * CUT_ROWS
    taken = 0.0
    with tempfile.TemporaryDirectory() as folder:
        storage = SqliteStorage(Path(folder) / "writer.db", flush_interval=HOUR, max_lag=HOUR)
        with QueueManager(storage) as manager:
            for cut in range(cuts):
                if cut % 2:
                    held = manager.pull_batch("emails", CUT_ROWS)
                    manager.ack_batch([Ack(job, RESULT) for job in held])
                else:
                    manager.push_batch("emails", specs)
                began = perf_counter()
                manager.flush()
                taken += perf_counter() - began
    return cuts * CUT_ROWS / taken


@contextmanager
def _busy_thread() -> Iterator[None]:
    stop = threading.Event()

    def spin() -> None:
        count = 0
        while not stop.is_set():
            for _ in range(1000):
                count += 1

    thread = threading.Thread(target=spin)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
