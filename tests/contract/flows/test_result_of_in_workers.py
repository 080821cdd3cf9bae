"""Results as arguments with real workers, on each executor."""

import asyncio
import math
from dataclasses import dataclass

import pytest

from bunqueue_py import JobFailedError, QueueManager, Tasks
from tests.support.waiting import TIMEOUT, until

tasks = Tasks(attempts=1)


@dataclass
class Part:
    sizes: dict


@tasks.task(queue="parts")
def measure(n: int) -> Part:
    return Part({n: 1 / n, 0: math.inf})


@tasks.task(queue="plain", on_dependency_failure="ignore")
def plain(parts: list[Part]):
    return [part.error if isinstance(part, JobFailedError) else part for part in parts]


@tasks.task(queue="awaiting", on_dependency_failure="ignore")
async def awaiting(parts: list[Part]):
    return await asyncio.to_thread(plain, parts)


@pytest.mark.parametrize("task", [plain, awaiting])
@pytest.mark.parametrize("executor", ["thread", pytest.param("process", marks=pytest.mark.slow)])
def test_the_function_gets_results_and_errors(task, executor):
    with QueueManager() as manager, tasks.on(manager):
        job = task.delay([measure.result_of(n) for n in range(40)])
        with tasks.workers("parts"), tasks.workers(task.queue, executor=executor):
            error, *parts = job.result(TIMEOUT)
    assert error.startswith("ZeroDivisionError")
    assert parts == [measure(n) for n in range(1, 40)]


@pytest.mark.slow
@pytest.mark.parametrize(
    "task, executor", [(plain, "thread"), (awaiting, "thread"), (plain, "process")]
)
def test_the_job_waits_for_an_input_that_runs_again(task, executor):
    with QueueManager() as manager, tasks.on(manager):
        job = task.delay([measure.result_of(1)])
        part = job.flow().jobs()[1]
        with tasks.workers("parts"):
            part.result(TIMEOUT)
        until(lambda: manager.get_job(job.id).state == "waiting", "the job is ready")
        part.retry()
        with tasks.workers(task.queue, executor=executor):
            assert manager.get_job(job.id).state == "waiting-children"
            with tasks.workers("parts"):
                assert job.result(TIMEOUT) == [measure(1)]
