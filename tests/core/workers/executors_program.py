"""Runs the same cases on every executor, and writes what a user sees to `seen.json`.

Its standard output must be the file `output.txt`. It is a script, because the classes of a main
module have another name in a worker process. `test_executors.py` compares the results.
"""

import asyncio
import json
import logging
import os
import re
import sys
import traceback
from contextlib import ExitStack, suppress
from contextvars import ContextVar
from pathlib import Path

from bunqueue_py import (
    BunqueueError,
    DelayJob,
    JobFailedError,
    QueueManager,
    ResultNotStoredError,
    Tasks,
    UnrecoverableError,
    current_job,
)
from bunqueue_py.testing import Harness

WAIT_S = 30

tasks = Tasks(attempts=2, backoff=0)
tenant = ContextVar("tenant", default=None)
state = {"harness": None, "set by": "the import"}
CASES = {}


class Busy(Exception):
    pass


class VeryBusy(Busy):
    pass


class Declined(Exception):
    def __init__(self, code):
        super().__init__(f"code {code}")
        self.code = code


class Closed(UnrecoverableError):
    pass


def case(fn):
    """At most ten cases may fail permanently, because the log leaves out further failures."""
    CASES[fn.__name__] = fn
    return fn


@case
def result():
    return [current_job().attempt, tenant.get()]


@case
def retry_on():
    raise VeryBusy("later")


@case
def no_retry_on():
    raise KeyError("account")


@case
def unrecoverable():
    raise Closed("for ever")


@case
def missing_file():
    Path("missing.txt").read_text()


@case
def cause():
    try:
        retry_on()
    except Busy as error:
        raise ValueError("no answer") from error


@case
def hook_raises():
    raise LookupError("replaced by the hook")


@case
def system_exit():
    sys.exit(3)


@case
def bad_result():
    return object()


@case
def postponed():
    job = current_job()
    if job.data["name"] == "postponed":
        job.update_data({"name": "result"})
        raise DelayJob(0)


@case
def output():
    print("to stdout")
    print("to stderr", file=sys.stderr)
    print("without a line break", end="")


@case
def job_log():
    current_job().log("a line", level="warning")
    current_job().update_progress(40, "nearly half")


@case
def attributes():
    raise Declined(51)


@case
def global_variable():
    return state["set by"]


@case
def late_logging():
    return logging.getLogger("shop").isEnabledFor(logging.INFO)


@case
def refresh():
    try:
        return current_job().refresh().state.value
    except BunqueueError:
        return "refused"


@case
def cancel():
    current_job().update_progress(100)
    if state["harness"]:
        tasks.manager.cancel(current_job())


@case
def timeout():
    print("started")
    if state["harness"]:
        # Advance past the timeout of 1 s, but not to 2 s, when the handler would count as hung.
        state["harness"].advance(seconds=1.5)


INTERRUPTED = ("cancel", "timeout")


@tasks.around
def hook(job):
    tenant.set("acme")
    try:
        value = yield
    except BaseException as error:
        print("the hook sees", type(error).__name__)
        if type(error) is LookupError:
            raise Declined(7) from error
        raise
    if isinstance(value, list):
        print("the hook sees", value)


def define(executor):
    options = {"executor": executor, "retry_on": (Busy, LookupError), "no_retry_on": KeyError}
    return lambda fn: tasks.task(queue=fn.__name__, **options)(fn)


def call(name):
    return CASES[name]()


def wait_plainly(name):
    if name in INTERRUPTED:
        current_job().cancelled.wait(WAIT_S)
        current_job().cancelled.raise_if_set()


async def wait_on_loop(name):
    if name in INTERRUPTED:
        await asyncio.sleep(0 if state["harness"] else WAIT_S)
        current_job().cancelled.raise_if_set()


@define("thread")
def plain(name):
    value = call(name)
    wait_plainly(name)
    return value


@define("thread")
async def coroutine(name):
    value = call(name)
    await wait_on_loop(name)
    return value


@define("process")
def plain_apart(name):
    value = call(name)
    wait_plainly(name)
    return value


@define("process")
async def coroutine_apart(name):
    value = call(name)
    await wait_on_loop(name)
    return value


EXECUTORS = {
    "thread": plain,
    "loop": coroutine,
    "process": plain_apart,
    "async process": coroutine_apart,
    "harness": plain,
    "async harness": coroutine,
}


def neutral(text, task, job):
    """Removes what depends on the job, or on which of the four tasks has run it."""
    text = re.sub(rf"line \d+, in {task.name}\b", "in TASK", text)
    return text.replace(repr(task.name), "TASK").replace(job.id, "ID")


def exception_as_seen(error):
    if error is None:
        return None
    frames = traceback.extract_tb(error.__traceback__)  # The error of a timeout was never raised.
    return {
        "class": f"{type(error).__module__}.{type(error).__name__}",
        "message": str(error),
        "notes": getattr(error, "__notes__", []),
        "raised at": [frames[-1].name, frames[-1].line] if frames else None,
        "is unrecoverable": isinstance(error, UnrecoverableError),
        "cause": exception_as_seen(error.__cause__),
    }


def finish(job):
    if state["harness"]:
        state["harness"].run_until_idle()
    else:
        with suppress(JobFailedError, ResultNotStoredError):
            job.result(timeout=WAIT_S)


def result_of(job):
    try:
        return job.return_value
    except ResultNotStoredError:
        return "not stored"


def run_case(task, name, printed):
    """Returns the finished job, and what it has printed."""
    options = {"timeout": 1, "attempts": 1} if name == "timeout" else {}
    job = task.using(**options).delay(name)
    finish(job)
    # Run a second job to wait until the first handler has really ended. The worker has only one
    # slot, so the second job cannot start earlier.
    finish(task.delay("global_variable"))
    sys.stdout.flush()
    return job.refresh(), printed.read()


def run_cases(executor, task, printed):
    errors = {}
    records = []
    handler = logging.Handler()
    handler.emit = records.append
    logging.getLogger("bunqueue_py.jobs").handlers = [handler]
    # Hide the worker's warnings, and its error about a result that was not stored, because the
    # stacks in them differ between executors.
    logging.getLogger("bunqueue_py.worker").setLevel(logging.ERROR)
    logging.getLogger("bunqueue_py.worker").addFilter(lambda r: "storing" not in r.getMessage())

    def cancel_when_asked(job):
        if job.data == {"name": "cancel"} and not state["harness"]:
            tasks.manager.cancel(job)

    with ExitStack() as stack:
        state["harness"] = (
            stack.enter_context(Harness(raise_errors=False)) if "harness" in executor else None
        )
        harness = state["harness"]
        manager = harness.manager if harness else stack.enter_context(QueueManager())
        stack.enter_context(tasks.on(manager))
        workers = tasks.workers(task.queue)
        for worker in workers:
            worker.on("failed", lambda job, error, will_retry: errors.update({job.id: error}))
            worker.on("progress", cancel_when_asked)
        with workers:
            runs = {name: run_case(task, name, printed) for name in CASES}
        seen = {
            name: {
                "outcome": [job.state, job.failed_reason, job.attempts_made],
                "result": result_of(job),
                "error": job.error,
                "error types": [attempt.error_type for attempt in job.failed_attempts],
                "traceback": neutral("\n".join(job.stacktrace), task, job),
                "exception": exception_as_seen(errors.get(job.id)),
                "attribute": name == "attributes" and getattr(errors[job.id], "code", None),
                "job log": [[line.level, line.text] for line in job.logs().entries],
                "progress": job.progress_message,
                "printed": text,
            }
            for name, (job, text) in runs.items()
        }
    # Read the log after the manager has closed, because its own thread logs a timeout.
    for name, (job, _) in runs.items():
        own = [record for record in records if getattr(record, "job_id", None) == job.id]
        seen[name]["log"] = [neutral(record.getMessage(), task, job) for record in own]
    return seen


if __name__ == "__main__":
    state["set by"] = "the main block"
    logging.getLogger("shop").setLevel(logging.INFO)
    sys.stdout.reconfigure(line_buffering=True)
    os.environ.pop("PYTHONUNBUFFERED", None)
    with Path("output.txt").open(encoding="utf-8") as file:
        seen = {name: run_cases(name, task, file) for name, task in EXECUTORS.items()}
    Path("seen.json").write_text(json.dumps(seen), encoding="utf-8")
