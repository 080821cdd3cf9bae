"""Workers whose handlers are both plain functions and coroutine functions."""

from __future__ import annotations

import asyncio
import contextvars
import logging
import threading
from typing import Any

import pytest

from bunqueue_py import Job, JobFailedError, JobLogFilter, Queue, QueueManager, Worker
from tests.support.clocks import StandingClock
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.threads


class Plain:
    """A plain handler that signals its start, then waits until it may return."""

    def __init__(self) -> None:
        self.begun = threading.Semaphore(0)
        self.gate = threading.Event()
        self.reasons: list[str | None] = []

    def __call__(self, job: Job) -> str:
        self.begun.release()
        assert self.gate.wait(TIMEOUT)
        self.reasons.append(job.cancelled.reason)
        return threading.current_thread().name


async def quick(job: Job) -> str:
    await asyncio.sleep(0)
    return threading.current_thread().name


def test_plain_functions_run_on_threads_and_do_not_block_coroutines(queue: Queue) -> None:
    plain = Plain()
    with Worker(queue, {"plain": plain, "*": quick}, concurrency=3, name="both"):
        slow = queue.add_bulk([("plain", None)] * 2)
        for _ in slow:
            assert plain.begun.acquire(timeout=TIMEOUT)
        assert queue.add("quick").result(timeout=TIMEOUT) == "bunqueue-both-loop"
        plain.gate.set()
        names = {job.result(timeout=TIMEOUT) for job in slow}
    assert names == {"bunqueue-both-hand-1", "bunqueue-both-hand-2"}
    assert not any("both" in thread.name for thread in threading.enumerate())


def test_concurrency_counts_plain_functions_and_coroutines_together(queue: Queue) -> None:
    plain = Plain()
    with Worker(queue, {"plain": plain, "*": quick}, concurrency=1):
        queue.add("plain")
        assert plain.begun.acquire(timeout=TIMEOUT)
        other = queue.add("quick")
        assert queue.counts().active == 1
        plain.gate.set()
        other.result(timeout=TIMEOUT)


def test_an_exception_in_a_plain_function_fails_its_job(queue: Queue) -> None:
    def plain(job: Job) -> None:
        raise KeyError(job.name)

    with Worker(queue, {"plain": plain, "*": quick}):
        with pytest.raises(JobFailedError, match="KeyError: 'plain'") as caught:
            queue.add("plain", attempts=1).result(timeout=TIMEOUT)
        assert any("in plain" in line for line in caught.value.stacktrace)
        assert queue.add("quick").result(timeout=TIMEOUT)


def test_a_plain_function_past_its_timeout_occupies_its_slot_until_it_returns(
    queue: Queue, standing_clock: StandingClock
) -> None:
    plain = Plain()
    with Worker(queue, {"plain": plain, "*": quick}, concurrency=1):
        job = queue.add("plain", timeout=0.02, attempts=1)
        assert plain.begun.acquire(timeout=TIMEOUT)
        standing_clock.advance(seconds=0.02)
        with pytest.raises(JobFailedError):
            job.result(timeout=TIMEOUT)
        other = queue.add("quick")
        assert not threading.Event().wait(0.02)
        assert other.refresh().state == "waiting"
        plain.gate.set()
        other.result(timeout=TIMEOUT)
    assert plain.reasons == ["timeout"]
    assert job.refresh().failed_reason == "timeout"


@pytest.mark.slow
def test_close_releases_the_job_of_a_plain_function_that_does_not_return(queue: Queue) -> None:
    plain = Plain()
    worker = Worker(queue, {"plain": plain, "*": quick}, name="both").start()
    job = queue.add("plain", attempts=1)
    assert plain.begun.acquire(timeout=TIMEOUT)
    assert not worker.close(force=True)
    assert worker.unfinished == [job.id]
    assert (job.refresh().state, job.attempts_made) == ("waiting", 0)
    plain.gate.set()
    until(
        lambda: not any("both" in thread.name for thread in threading.enumerate()),
        "its threads end with it",
    )
    assert job.refresh().state == "waiting"


@pytest.mark.parametrize("whole", [False, True])
def test_a_plain_function_may_close_its_own_worker_and_manager(whole: bool) -> None:
    closed: list[bool] = []
    manager = QueueManager()
    queue = Queue("q", manager)

    def plain(job: Job) -> str:
        closed.append(worker.close())
        if whole:
            manager.close()
        return "done"

    worker = Worker(queue, {"plain": plain, "*": quick}, name="both").start()
    job = queue.add("plain")
    until(
        lambda: not any("both" in thread.name for thread in threading.enumerate()),
        "its threads end",
    )
    assert closed == [False]
    if not whole:
        assert job.result(timeout=0) == "done"
    manager.close()


def test_handlers_under_async_with_see_the_context_variables_of_the_caller(queue: Queue) -> None:
    mine = contextvars.ContextVar("mine", default="nothing")
    seen: list[str] = []

    def plain(job: Job) -> None:
        seen.append(mine.get())
        mine.set("the job's")

    async def main() -> None:
        mine.set("the app's")
        async with Worker(queue, {"plain": plain, "*": quick}):
            mine.set("the adder's")
            await queue.add("plain")
            await queue.add("plain")

    asyncio.run(asyncio.wait_for(main(), TIMEOUT))
    assert seen == ["the app's"] * 2


def test_shutting_down_a_loop_does_not_wait_for_plain_functions(queue: Queue) -> None:
    plain = Plain()

    async def main() -> None:
        serving = asyncio.create_task(Worker(queue, {"plain": plain, "*": quick}).serve())
        queue.add("plain")
        while not plain.begun.acquire(blocking=False):
            await asyncio.sleep(0.001)
        del serving

    asyncio.run(asyncio.wait_for(main(), TIMEOUT))
    (job,) = queue.get_jobs()
    assert (job.state, job.attempts_made) == ("waiting", 0)
    plain.gate.set()


def test_log_records_of_a_plain_function_have_its_job(queue: Queue) -> None:
    records: list[Any] = []

    class Keep(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            records.append(record)

    log = logging.getLogger("test.mixed")
    log.setLevel(logging.INFO)
    keeper = Keep()
    keeper.addFilter(JobLogFilter())
    log.addHandler(keeper)
    try:
        with Worker(queue, {"plain": lambda job: log.info("here"), "*": quick}):
            job = queue.add("plain")
            job.result(timeout=TIMEOUT)
    finally:
        log.removeHandler(keeper)
    assert [record.job_id for record in records] == [job.id]


# -- contexts of plain handlers ------------------------------------------------------------------


@pytest.mark.parametrize("batch", [False, True])
def test_a_context_variable_reaches_neither_a_handler_on_a_thread_nor_the_next_job(
    queue: Queue, batch: bool
) -> None:
    """Context variables of the caller that adds jobs reach no handler."""
    from bunqueue_py import BatchOptions

    mine = contextvars.ContextVar("mine", default="nothing")
    seen: list[str] = []

    def handler(given: Any) -> None:
        seen.append(mine.get())
        mine.set("the job's")
        if len(seen) == 2:
            raise ValueError

    mine.set("the adder's")
    options: dict[str, Any] = {"batch": BatchOptions(2)} if batch else {}
    with Worker(queue, handler, **options):
        for _ in range(3):
            with pytest.raises(JobFailedError) if len(seen) == 1 else _nothing():
                queue.add("n", attempts=1).result(timeout=TIMEOUT)
    assert seen == ["nothing"] * 3


def _nothing() -> Any:
    import contextlib

    return contextlib.nullcontext()
