"""A program with type annotations passes `mypy --strict`."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import ROOT

PROGRAM = """
from datetime import timedelta
from typing import Any

from typing_extensions import assert_type

from bunqueue_py import (
    Backoff,
    BatchOptions,
    Job,
    JobEvent,
    JobSpec,
    JobState,
    Queue,
    QueueEvents,
    QueueManager,
    Worker,
)


def send(job: Job) -> dict[str, Any]:
    return {"to": job.data["to"]}


async def crawl(job: Job) -> int:
    return job.attempt


def many(jobs: list[Job]) -> list[int]:
    return [job.attempt for job in jobs]


manager = QueueManager()
queue = Queue("mail", manager, defaults={"attempts": 5})
worker = Worker(queue, {"send": send, "crawl": crawl})
Worker(queue, many, batch=BatchOptions(10))


@worker.on("failed")
def failed(job: Job, error: Exception, will_retry: bool) -> None: ...


@worker.once("drained")
def drained() -> None: ...


worker.on("completed", lambda job, result: print(result))
events = QueueEvents(queue)


@events.on("completed")
@events.once("*")
def on_event(event: JobEvent) -> str:
    return event.type


def decorators_keep_the_types(event: JobEvent) -> None:
    assert_type(on_event(event), str)


def with_names_in_variables(event: JobEvent, job: Job, state: str, states: list[JobState]) -> None:
    events.on(event.type)(print)
    events.off(event.type, print)
    queue.get_jobs(JobState(state))
    queue.get_jobs(states)
    list(queue.iter_jobs(["failed", JobState.ACTIVE, job.state]))
    manager.events.subscribe(print, queue, types=[event.type, "failed"])
    queue.dlq.entries(reason=job.failed_reason)
    for entry in queue.dlq.entries():
        queue.dlq.retry_all(reason=entry.reason)


def is_missing(error: OSError) -> bool:
    return error.errno == 2


Worker(queue, print, retry_on=lambda error: error.code > 499, no_retry_on=[KeyError, is_missing])
job = queue.add("send", priority=5, delay=timedelta(1), backoff=Backoff.fixed(1))
queue.add_bulk([("send", 1), JobSpec("crawl", 2)])
if job.state == "completed" or job.state is JobState.FAILED:
    print([step.state for step in job.timeline])
"""


@pytest.mark.slow
def test_a_program_with_listeners_and_names_in_variables_passes_type_checks(tmp_path: Path) -> None:
    pytest.importorskip("mypy")
    program = tmp_path / "program.py"
    program.write_text(PROGRAM, encoding="utf-8")
    checked = subprocess.run(
        [sys.executable, "-m", "mypy", "--strict", str(program)],
        cwd=ROOT,
        capture_output=True,
        text=True,
    )
    assert checked.returncode == 0, checked.stdout + checked.stderr
