"""The tasks of `test_scenarios.py`. Worker processes import them, so they report through files."""

import asyncio
import threading
from pathlib import Path

from bunqueue_py import Tasks, current_job
from bunqueue_py.testing import hang

tasks = Tasks()
#: ends the real threads that hang
release = threading.Event()


def note(job, text):
    with Path(job.data["log"]).open("a", encoding="utf-8") as file:
        file.write(f"{text}\n")


def hook(job):
    note(job, f"before {job.attempt}")
    try:
        result = yield
    except ValueError as error:
        note(job, f"raised {error}")
        raise
    # Only the harness runs the rest of a hook after a hang, as the manual says.
    if action_of(job) not in ("hang", "block"):
        note(job, f"returned {result}")


def on_failure(job):
    note(job, f"on_failure {job.failed_reason}")


def action_of(job):
    return job.data["actions"][job.attempt - 1]


def work():
    """Does one of the job's `actions` in each attempt."""
    action = action_of(current_job())
    if action == "raise":
        raise ValueError("no")
    if action == "block":
        release.wait()
    return hang() if action == "hang" else "done"


OPTIONS = {"backoff": 0, "on_failure": on_failure}


@tasks.task(queue="threads", **OPTIONS)
def threads(log, actions, child=None):
    return work()


@tasks.task(queue="coroutines", **OPTIONS)
async def coroutines(log, actions, child=None):
    if action_of(current_job()) == "block":
        await asyncio.Event().wait()
    return work()


@tasks.task(queue="processes", executor="process", **OPTIONS)
def processes(log, actions, child=None):
    return work()
