"""The option `at_most_once` with real workers: executors, shutdowns and outages."""

import asyncio
import os
import threading
from concurrent.futures import BrokenExecutor
from contextlib import suppress

import pytest

from bunqueue_py import DelayJob, JobInterrupted, QueueManager, StorageError, Tasks, current_job
from tests.support.waiting import TIMEOUT, await_stop, until

tasks = Tasks()
test_has_ended = threading.Event()


@tasks.task(queue="plain", at_most_once=True)
def plain(how):
    job = current_job()
    job.log("called")
    if how == "returns":
        return
    if how == "delays":
        raise DelayJob(0)
    if how == "dies":
        os._exit(1)
    await_stop(job)
    if how == "stops early":
        assert job.cancelled.is_set()
    elif how == "outlasts":
        test_has_ended.wait(TIMEOUT)
    elif how == "loses its pool":
        raise BrokenExecutor
    elif how == "swallows":
        with suppress(JobInterrupted):
            job.cancelled.raise_if_set()
    elif how == "is interrupted":
        job.cancelled.raise_if_set()


@tasks.task(queue="awaiting", at_most_once=True)
async def awaiting(how):
    await asyncio.to_thread(plain, how)


on_each_executor = pytest.mark.parametrize(
    ("task", "executor"),
    [
        (plain, "thread"),
        (awaiting, "thread"),
        pytest.param(plain, "process", marks=pytest.mark.slow),
        pytest.param(awaiting, "process", marks=pytest.mark.slow),
    ],
)


@pytest.fixture(autouse=True)
def real_manager(engine):
    test_has_ended.clear()
    with QueueManager() as manager, tasks.on(manager):
        yield manager
        test_has_ended.set()


def error_of(job):
    until(lambda: job.refresh().state == "failed", "the job to fail")
    return job.refresh().error


@on_each_executor
def test_a_graceful_stop_fails_the_jobs_that_it_interrupts(task, executor):
    reactions = ["finishes", "is interrupted", "swallows", "loses its pool", "stops early"]
    jobs = list(map(task.delay, reactions))
    with tasks.workers(task.queue, executor=executor, concurrency=5):
        until(lambda: all(job.logs().total for job in jobs), "the calls")
    assert jobs[0].refresh().state == "completed"
    for job in jobs[1:]:
        assert "interrupted by a shutdown. " in error_of(job)


@on_each_executor
def test_a_job_that_outlasts_a_stop_is_not_called_again(task, executor):
    job = task.delay("outlasts")
    with tasks.workers(task.queue, executor=executor, close_timeout=0):
        until(lambda: job.logs().total, "the call")
    with tasks.workers(task.queue, executor=executor):
        assert "interrupted by a shutdown" in error_of(job)
        assert "cannot be postponed" in error_of(task.delay("delays"))
        test_has_ended.set()
    assert job.logs().total == 1


@pytest.mark.slow
def test_a_job_that_kills_its_process_runs_again_only_after_a_manual_retry(real_manager):
    job = real_manager.push("plain", {"how": "dies"}, name="plain", attempts=3, backoff=0)
    with tasks.workers("plain", executor="process"):
        assert "only a manual retry" in error_of(job)
        job.retry()
        assert "only a manual retry" in error_of(job)
    assert job.logs().total == 2


def test_a_stop_just_before_the_call_leaves_the_job_waiting():
    is_taken = threading.Event()

    def wait_for_the_stop(job):
        is_taken.set()
        job.cancelled.wait(TIMEOUT)
        yield

    job = plain.delay("returns")
    with tasks.workers("plain", around=[wait_for_the_stop]):
        assert is_taken.wait(TIMEOUT)
    assert (job.refresh().state, job.logs().total) == ("waiting", 0)
    with tasks.workers("plain"):
        job.result(TIMEOUT)


@pytest.mark.parametrize("task", [plain, awaiting])
def test_a_start_whose_reply_was_lost_is_recognized(real_manager, monkeypatch, task):
    save = type(real_manager)._save_step
    errors = [StorageError("the connection was lost")]

    def save_and_lose_the_reply(*args):
        existing = save(*args)
        if errors:
            raise errors.pop()
        return existing

    monkeypatch.setattr(type(real_manager), "_save_step", save_and_lose_the_reply)
    job = task.delay("returns")
    with tasks.workers(task.queue):
        job.result(TIMEOUT)
    assert (errors, job.logs().total) == ([], 1)
