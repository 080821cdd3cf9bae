"""A wait that a sequence would make endless raises instead."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from bunqueue_py import (
    BatchOptions,
    JobFailedError,
    JobStateError,
    Queue,
    SequenceHeldError,
    Tasks,
    UnrecoverableError,
    WaitTimeoutError,
    Worker,
    as_completed,
)
from tests.support.sequences import add_numbers, complete_all, kill_head
from tests.support.waiting import TIMEOUT, until

WAITS = {
    "result": lambda queue, job: job.result(TIMEOUT),
    "await": lambda queue, job: asyncio.run(queue.manager.wait_for_async(job, TIMEOUT)),
    "as_completed": lambda queue, job: list(as_completed([job], TIMEOUT)),
    "step_result": lambda queue, job: job.step_result("step", TIMEOUT),
    "wait_until_empty": lambda queue, job: queue.wait_until_empty(TIMEOUT),
    "async wait_until_empty": lambda queue, job: asyncio.run(queue.aio.wait_until_empty(TIMEOUT)),
}


@pytest.mark.parametrize("wait", WAITS)
def test_a_wait_for_a_held_job_names_the_dead_letter(h, wait):
    queue = h.queue("events")
    jobs = add_numbers(queue, 3)
    dead = kill_head(queue)
    with pytest.raises(SequenceHeldError, match=f"'a'.*{dead.id}") as caught:
        WAITS[wait](queue, jobs[2])
    assert isinstance(caught.value, JobStateError)
    assert caught.value.job_id == dead.id


@pytest.mark.parametrize("wait", WAITS)
@pytest.mark.threads
def test_a_wait_ends_when_the_head_becomes_a_dead_letter(queue, wait):
    jobs = add_numbers(queue, 3)
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(WAITS[wait], queue, jobs[2])
        threading.Event().wait(0.05)
        kill_head(queue)
        assert isinstance(waiting.exception(TIMEOUT), SequenceHeldError)


def test_wait_until_empty_first_waits_for_all_other_jobs(manager, queue):
    add_numbers(queue, 2)
    kill_head(queue)
    queue.add("apply", sequence="b")
    with pytest.raises(WaitTimeoutError):
        queue.wait_until_empty(0)
    running = manager.pull(queue)
    with pytest.raises(WaitTimeoutError):
        queue.wait_until_empty(0)
    manager.ack(running)
    queue.add("apply", sequence="a")
    with pytest.raises(SequenceHeldError):
        queue.wait_until_empty(0)


def test_a_queue_with_held_jobs_sends_no_empty_event(h):
    queue = h.queue("events")
    add_numbers(queue, 2)
    dead = kill_head(queue)
    assert not [event for event in h.events if event.type == "empty"]
    dead.remove()
    complete_all(queue)
    assert len([event for event in h.events if event.type == "empty"]) == 1


@pytest.mark.threads
def test_result_waits_as_long_as_an_automatic_retry_is_planned(manager, queue):
    queue.dlq.configure(auto_retry=True)
    jobs = add_numbers(queue, 2, attempts=1)
    manager.fail(manager.pull(queue), OSError())
    with pytest.raises(WaitTimeoutError, match=jobs[0].id):
        jobs[1].result(0)
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(jobs[1].result, TIMEOUT)
        threading.Event().wait(0.05)
        queue.dlq.configure(auto_retry=False)
        assert isinstance(waiting.exception(TIMEOUT), SequenceHeldError)


@pytest.mark.parametrize("kind", ["for", "async for"])
@pytest.mark.threads
def test_a_watcher_outlasts_a_hold(queue, kind):
    job = add_numbers(queue, 2)[1]
    dead, states = kill_head(queue), []

    def watch():
        for seen in job.watch(interval=0.01):
            states.append(seen.state)

    async def watch_async():
        async for seen in job.watch(interval=0.01):
            states.append(seen.state)

    with ThreadPoolExecutor() as pool:
        watching = pool.submit(watch if kind == "for" else lambda: asyncio.run(watch_async()))
        until(lambda: states, "the first snapshot")
        threading.Event().wait(0.05)
        dead.remove()
        until(lambda: complete_all(queue), "the end of the hold")
        watching.result(TIMEOUT)
    assert (states[0], states[-1]) == ("waiting", "completed")


def test_on_a_harness_a_watcher_raises_only_if_nothing_can_end_the_hold(h):
    queue = h.queue("events")
    job = add_numbers(queue, 2)[1]
    dead = kill_head(queue)

    async def watch():
        return [seen.state async for seen in job.watch()]

    async def repair_meanwhile():
        watching = asyncio.create_task(watch())
        for _ in range(3):
            await asyncio.sleep(0)
        dead.remove()
        complete_all(queue)
        return await watching

    with pytest.raises(SequenceHeldError):
        list(job.watch())
    with pytest.raises(SequenceHeldError):
        asyncio.run(watch())
    assert asyncio.run(repair_meanwhile())[-1] == "completed"


@pytest.mark.parametrize("checkpoint", [None, "answers.db"])
@pytest.mark.parametrize("return_exceptions", [False, True])
@pytest.mark.threads
def test_a_map_ends_when_its_rows_are_held(manager, tmp_path, return_exceptions, checkpoint):
    tasks = Tasks(manager)
    options = {"checkpoint": checkpoint and tmp_path / checkpoint}

    @tasks.task(sequence_by="account")
    def apply(account: str, number: int) -> int:
        if number == 1:
            raise UnrecoverableError("unknown plan")
        return number

    with tasks.workers():
        results = apply.map(["a"] * 4, range(4), return_exceptions=return_exceptions, **options)
        assert next(results) == 0
        with pytest.raises(SequenceHeldError if return_exceptions else JobFailedError):
            list(results)


OWN_WAITS = {
    **{name: WAITS[name] for name in ("result", "await", "as_completed", "step_result")},
    "dependent": lambda queue, job: (
        Queue("other", queue.manager).add("thank", depends_on=[job]).result(TIMEOUT)
    ),
}


@pytest.mark.parametrize("wait", OWN_WAITS)
@pytest.mark.threads
def test_a_handler_cannot_wait_for_a_later_job_of_its_sequence(queue, wait):
    head, later = add_numbers(queue, 2, attempts=1)
    worker = Worker(queue, lambda job: OWN_WAITS[wait](queue, later), concurrency=4)
    with worker, pytest.raises(JobFailedError, match=f"JobStateError.*never end.*{later.id}"):
        head.result(TIMEOUT)


@pytest.mark.parametrize("wait", OWN_WAITS)
def test_nor_can_it_on_a_harness(h, wait):
    queue = h.queue("events")
    head, later = add_numbers(queue, 2, attempts=1)
    h.worker(queue, lambda job: OWN_WAITS[wait](queue, later), concurrency=4)
    h.drain(raise_errors=False)
    assert "runs only after" in head.refresh().error


def test_a_batch_cannot_wait_for_a_later_job_of_any_of_its_sequences(h):
    queue = h.queue("events")
    first = queue.add("apply", attempts=1)
    _, later = add_numbers(queue, 2, attempts=1)
    h.worker(queue, lambda jobs: later.result(), batch=BatchOptions(size=10))
    h.drain(raise_errors=False)
    assert "runs only after" in first.refresh().error


@pytest.mark.threads
def test_a_handler_may_wait_for_the_jobs_of_other_sequences(queue):
    def ask(job):
        return add_numbers(queue, 2, "b")[1].result()

    with Worker(queue, {"ask": ask, "apply": lambda job: job.data}, concurrency=2):
        assert queue.add("ask", sequence="a").result(TIMEOUT) == 1
