"""A job is requeued if its handler stops for a close, as `job.cancelled` asks it to."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from bunqueue_py import (
    BatchOptions,
    Job,
    JobInterrupted,
    Queue,
    QueueManager,
    UnrecoverableError,
    Worker,
    steps,
)
from bunqueue_py.testing import Harness
from tests.support import process_handlers as handlers
from tests.support.waiting import TIMEOUT, until

STATES = {
    "swallows": "waiting",
    "raises": "waiting",
    "delays": "delayed",
    "is_set": "waiting",
    "waits": "waiting",
    "truth value": "waiting",
    "sees it and raises": "failed",
    "reads the reason": "completed",
}
BATCH_STATES = {
    "swallows": ["waiting"] * 3,
    "raises": ["waiting"] * 3,
    "is_set": ["waiting"] * 3,
    "sees it and raises": ["failed"] * 3,
    "reads the reason": ["completed"] * 3,
    "names the unfinished": ["completed", "waiting", "waiting"],
}
IN_PROCESSES = [
    pytest.mark.slow,
    pytest.mark.engine_independent,
]
KINDS = ["thread", "async", pytest.param("process", marks=IN_PROCESSES)]


def executor_of(kind: str) -> dict[str, str]:
    return {"executor": "process"} if kind == "process" else {}


@pytest.mark.parametrize("reaction", STATES)
def test_the_testing_kit_requeues_an_interrupted_job(reaction: str) -> None:
    def handler(job: Job) -> str:
        worker.close()
        return handlers.react_to_shutdown(job)

    with Harness(raise_errors=False) as h:
        worker = h.worker("q", handler)
        job = h.queue("q").add(reaction, attempts=1)
        h.run_until_idle()
        assert job.refresh().state == STATES[reaction]


@pytest.mark.threads
@pytest.mark.parametrize("kind", KINDS)
def test_a_worker_requeues_an_interrupted_job(manager: QueueManager, kind: str) -> None:
    queue = Queue("q", manager)
    handler = handlers.react_to_shutdown_later if kind == "async" else handlers.react_to_shutdown
    with Worker(queue, handler, concurrency=8, prefetch=1, **executor_of(kind)) as worker:
        jobs = [queue.add(reaction, attempts=1) for reaction in STATES]
        until(lambda: all(job.refresh().progress for job in jobs), "all handlers have begun")
        assert worker.close(TIMEOUT)
    assert {job.name: job.refresh().state for job in jobs} == STATES
    assert [job.attempts_made for job in jobs[:6]] == [0] * 6


@pytest.mark.threads
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("reaction", BATCH_STATES)
def test_a_worker_requeues_an_interrupted_batch(
    manager: QueueManager, kind: str, reaction: str
) -> None:
    queue = Queue("q", manager)
    jobs = [queue.add(reaction, attempts=1) for _ in range(3)]
    handler = handlers.react_in_batch_later if kind == "async" else handlers.react_in_batch
    batch = BatchOptions(3, max_wait=TIMEOUT)
    with Worker(queue, handler, batch=batch, **executor_of(kind)) as worker:
        until(lambda: jobs[1].refresh().progress, "the handler has begun")
        assert worker.close(TIMEOUT)
    assert [job.refresh().state for job in jobs] == BATCH_STATES[reaction]


@pytest.mark.parametrize("is_async", [False, True])
def test_what_a_hook_or_listener_reads_does_not_count(is_async: bool) -> None:
    seen = []

    def hook(job: Job):
        worker.close()
        seen.append(job.cancelled.is_set())
        yield
        with suppress(JobInterrupted):
            job.cancelled.raise_if_set()

    def handler(job: Job) -> None:
        job.update_progress(50)
        h.advance(seconds=1)

    async def async_handler(job: Job) -> None:
        handler(job)

    with Harness() as h:
        worker = h.worker("q", async_handler if is_async else handler, around=[hook])
        worker.on("progress", lambda job: seen.append(job.cancelled.is_set()))
        job = h.queue("q").add("n")
        h.run_until_idle()
        assert (job.refresh().state, seen) == ("completed", [True, True])


@pytest.mark.parametrize("looks_again", [False, True])
def test_a_flag_counts_only_once_it_is_set(looks_again: bool) -> None:
    def hook(job: Job):
        yield

    def handler(job: Job) -> None:
        assert not job.cancelled.is_set()
        worker.close()
        for _ in range(100 * looks_again):
            assert job.cancelled.is_set()
        assert len(job.cancelled._sightings) == looks_again

    with Harness() as h:
        worker = h.worker("q", handler, around=[hook])
        job = h.queue("q").add("n")
        h.run_until_idle()
        assert job.refresh().state == ("waiting" if looks_again else "completed")
        assert worker.unfinished == [job.id] * looks_again


@pytest.mark.parametrize(
    "reaction", ["returns", "swallows", "swallows on a thread", "raises", "passes on"]
)
def test_an_interrupted_step_is_not_stored(reaction: str) -> None:
    def work(job: Job) -> None:
        worker.close()
        if reaction == "returns" and job.cancelled.is_set():
            return
        try:
            if reaction == "swallows on a thread":
                with ThreadPoolExecutor(1) as pool:
                    pool.submit(job.cancelled.raise_if_set).result()
            job.cancelled.raise_if_set()
        except JobInterrupted as error:
            if reaction == "raises":
                raise UnrecoverableError("the import has failed") from error
            if reaction == "passes on":
                raise

    def handler(job: Job) -> None:
        steps.run("before", int)
        with suppress(Exception):
            steps.run("work", work, job)
        steps.run("after", int)

    with Harness() as h:
        worker = h.worker("q", handler)
        job = h.queue("q").add("n", attempts=1)
        h.run_until_idle()
        assert job.refresh().state == "waiting"
        assert [step.name for step in job.steps()] == ["before"]


def test_a_step_beside_an_interrupted_step_is_stored() -> None:
    async def handler(job: Job) -> None:
        has_begun = asyncio.Event()
        has_raised = asyncio.Event()

        async def beside() -> None:
            has_begun.set()
            await has_raised.wait()

        async def interrupted() -> None:
            await has_begun.wait()
            worker.close()
            has_raised.set()
            job.cancelled.raise_if_set()

        await asyncio.gather(steps.aio.run("beside", beside), steps.aio.run("work", interrupted))

    with Harness() as h:
        worker = h.worker("q", handler)
        job = h.queue("q").add("n", attempts=1)
        h.run_until_idle()
        assert job.refresh().state == "waiting"
        assert [step.name for step in job.steps()] == ["beside"]
