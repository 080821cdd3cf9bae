"""On the real clock no delayed job starts early."""

from __future__ import annotations

import threading
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path
from random import Random

import pytest

from bunqueue_py import Job, JobSpec, Queue, QueueManager, Worker

pytestmark = pytest.mark.slow
PATIENCE = 60


@pytest.mark.parametrize("on", ["memory", "sqlite"])
def test_a_delayed_job_never_starts_early(
    tmp_path: Path, slow_rounds: Callable[[int, int], int], on: str
) -> None:
    """An idle worker gets jobs with random delays of up to 2 s. Jobs that are due at the same time
    must start in the order in which they were added."""
    n, longest = slow_rounds(300, 2_000), slow_rounds(1, 2)
    dice = Random(58)
    with QueueManager(None if on == "memory" else tmp_path / "jobs.db") as manager:
        queue = Queue("q", manager)
        started: list[Job] = []
        done = threading.Semaphore(0)

        def handler(job: Job) -> None:
            started.append(job)
            done.release()

        with Worker(queue, handler):
            # Fifty jobs share each delay, so that many are due at the same time.
            delays = [dice.random() * longest for _ in range(n // 50)]
            specs = [JobSpec("n", i, delay=delays[i % len(delays)]) for i in range(n)]
            dice.shuffle(specs)
            jobs = {job.id: job for job in queue.add_bulk(specs)}
            place = {job_id: i for i, job_id in enumerate(jobs)}
            for _ in range(n):
                assert done.acquire(timeout=PATIENCE)
    for run in started:
        assert run.started_at is not None
        assert run.started_at >= jobs[run.id].run_at, "a job started early"
    assert sorted(place) == sorted(run.id for run in started)
    for before, after in pairwise(started):
        if before.run_at == after.run_at:
            assert place[before.id] < place[after.id]
