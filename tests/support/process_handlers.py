"""Handlers for worker processes to import."""

import asyncio
import builtins
import contextvars
import os
import sys
import threading
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from bunqueue_py import (
    DelayJob,
    ForkedManagerError,
    Job,
    JobInterrupted,
    Queue,
    QueueManager,
    UnrecoverableError,
    WaitForChildren,
    Worker,
)
from tests.support.processes import SIGKILL
from tests.support.waiting import TIMEOUT, await_stop


class Peculiar(Exception):
    """A custom exception that cannot be pickled."""

    def __init__(self, a: int, b: int) -> None:
        super().__init__(f"{a} and {b}")

    def __reduce__(self) -> Any:
        raise TypeError("never")


def double(job: Job) -> Any:
    return job.data * 2


def process_id(job: Job) -> int:
    return os.getpid()


def about(job: Job) -> list[Any]:
    return [job.name, job.data, job.attempt, job.group, list(job.tags), job.max_attempts]


def span_under_way(job: Job) -> list[int]:
    from opentelemetry import trace

    context = trace.get_current_span().get_span_context()
    return [context.trace_id, context.span_id]


def write_lines(job: Job) -> str:
    for n in range(job.data):
        job.log(f"line {n}", "warning" if n % 2 else "info")
    try:
        job.log("x", "loud")
    except ValueError as error:
        return str(error)
    return ""


def progress(job: Job) -> bool:
    for n in range(10_000):
        job.update_progress(n / 100, str(n))
    job.update_data({"seen": job.data})
    return job.extend_lock(60)


def raise_it(job: Job) -> Any:
    if job.data == "peculiar":
        raise Peculiar(1, 2)
    if job.data == "unrecoverable":
        raise UnrecoverableError("the account is closed")
    if job.data == "delay" and not job.stall_count:
        raise DelayJob(3600)
    if job.data == "exit":
        sys.exit(3)
    raise ConnectionError("no route")


def die(job: Job) -> Any:
    if job.attempt == 1:
        os.kill(os.getpid(), SIGKILL)
    return "second life"


def spin(job: Job) -> None:
    while True:
        pass


def until_cancelled(job: Job) -> str:
    with open(job.data, "a", encoding="utf-8") as file:
        file.write("begun\n")
        file.flush()
        job.cancelled.wait(30)
        file.write(f"{job.cancelled.reason}\n")
    return "returned"


def forbidden(job: Job) -> str:
    try:
        job.refresh()
    except Exception as error:
        return str(error)
    return "allowed"


def unencodable(job: Job) -> object:
    return {"a": object()}


async def coroutine(job: Job) -> int:
    await asyncio.sleep(0)
    return int(job.data) + 1


def slowly(job: Job) -> str:
    threading.Event().wait(job.data)
    return "done"


def fork(job: Job) -> Any:
    """Forks, and returns the child's exit code. The child exits, raises or returns as `job.data`
    says."""
    if job.name != "forks":
        return job.data
    child = os.fork()
    if child:
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    if job.data == "exits":
        sys.exit(3)
    if job.data == "raises":
        raise ValueError("in the child")
    if job.data == "asks":
        try:
            job.extend_lock(5)
        except ForkedManagerError:
            sys.exit(4)
    return "of the child"


async def fork_later(job: Job) -> Any:
    await asyncio.sleep(0)
    return fork(job)


def fork_in_batch(jobs: list[Job]) -> list[Any]:
    return [fork(job) for job in jobs]


def die_and_leave_a_child(job: Job) -> str:
    """Dies on the first attempt, and leaves a forked child that keeps the pipe open."""
    if job.attempt > 1:
        return "second life"
    child = os.fork()
    if child == 0:
        threading.Event().wait(60)
        os._exit(0)
    # Move the child to its own process group, because the worker kills the group of a dead process.
    os.setpgid(child, child)
    with open(job.data, "w", encoding="utf-8") as file:
        file.write(str(child))
    os.kill(os.getpid(), SIGKILL)
    return "never"


def batch(jobs: list[Job]) -> list[Any]:
    """One result for each job, as its data say."""
    if any(job.data == "die" for job in jobs):
        os.kill(os.getpid(), SIGKILL)
    if any(job.data == "raise" for job in jobs):
        raise ConnectionError("all of them")
    if any(job.data == "nonsense" for job in jobs):
        return [1]
    for job in jobs:
        job.log(f"one of {len(jobs)}")
        job.update_progress(50, str(job.data))
        if job.data == "wait":
            await_stop(job)
    ends = {"bad": ValueError("bad"), "object": object(), "wait": None}
    return [
        str(job.cancelled.reason)
        if job.data == "wait"
        else ends.get(str(job.data), [job.data, len(jobs), os.getpid()])
        for job in jobs
    ]


async def batch_of_coroutines(jobs: list[Job]) -> list[Any]:
    await asyncio.sleep(0)
    return [job.data * 2 for job in jobs]


def family(job: Job) -> Any:
    """The results that a parent reads of its children, and the parent that they see."""
    if job.name == "child":
        if job.data == "fails":
            raise ValueError("lost")
        return [job.parent_id is not None, (job.data, {1, 2})]
    return {
        "children": list(job.children_ids) == sorted(job.children_values(), key=str)
        or len(job.children_ids),
        "values": list(job.children_values().values()),
        "page": len(job.children_values(1, 1)),
        "failed": list(job.failed_children().values()),
        "ignored": list(job.ignored_failures().values()),
        "left": job.unprocessed_children(),
    }


def park(job: Job) -> Any:
    """A parent that waits for the child which it was given while it ran."""
    if job.name == "child":
        return "grown"
    values = job.children_values()
    if not values:
        with open(job.data, "w", encoding="utf-8") as file:
            file.write("begun")
        while not job.unprocessed_children():
            threading.Event().wait(0.005)
        raise WaitForChildren
    return list(values.values())


VARIABLE: contextvars.ContextVar[str] = contextvars.ContextVar("VARIABLE", default="nothing")


def leaky(job: Job) -> str:
    before = VARIABLE.get()
    VARIABLE.set(job.id)
    return before


async def leaky_coroutine(job: Job) -> str:
    return leaky(job)


def trace_id(job: Job) -> str:
    from opentelemetry import trace

    return format(trace.get_current_span().get_span_context().trace_id, "x")


async def trace_id_later(job: Job) -> str:
    await asyncio.sleep(0)
    return trace_id(job)


class Mute(Exception):
    def __str__(self) -> str:
        raise RuntimeError("no words")


class Delegates(Exception):
    """Looks up missing attributes in a dict, as some wrappers do, and so raises `KeyError`."""

    def __getattr__(self, name: str) -> Any:
        return {}[name]


class Masked(Exception):
    @property
    def __class__(self) -> Any:
        raise RuntimeError("who am I?")

    @__class__.setter
    def __class__(self, value: Any) -> None: ...


@dataclass(frozen=True)
class Frozen(Exception):
    reason: str


class Later(DelayJob):
    """A `DelayJob` without a delay, because it does not call the base constructor."""

    def __init__(self) -> None: ...


ODD = {
    "Mute": Mute(),
    "Delegates": Delegates("from a dict"),
    "Masked": Masked("behind a mask"),
    "Frozen": Frozen("in ice"),
    "Later": Later(),
    "closing": JobInterrupted("closing"),
}


def deep(frames: int) -> None:
    if frames:
        return deep(frames - 1)
    raise ValueError("the bottom")


def end_badly(job: Job) -> Any:
    """Misbehaves in the way that `job.data` names."""
    kind = job.data
    if kind in ("SystemExit", "KeyboardInterrupt", "GeneratorExit", "StopIteration"):
        raise getattr(builtins, kind)
    if kind == "CancelledError":
        raise asyncio.CancelledError
    if kind in ODD:
        raise ODD[kind]
    if kind == "group":
        group: Any = getattr(builtins, "ExceptionGroup", None)
        if group is None:
            raise ValueError("many sub-exceptions")
        raise group("many", [ValueError(n) for n in range(1_000)])
    if kind == "deep":
        limit = sys.getrecursionlimit()
        sys.setrecursionlimit(20_000)
        try:
            deep(10_000)
        finally:
            sys.setrecursionlimit(limit)
    if kind == "unencodable":
        return {"a": threading.Lock()}
    if kind == "coroutine":
        return asyncio.sleep(0)
    return "well"


async def end_badly_later(job: Job) -> Any:
    await asyncio.sleep(0)
    return end_badly(job)


def serve_file(path: Any, jobs: int) -> None:
    """Opens the file, and runs `jobs` jobs that complete and one that fails."""

    def handler(job: Job) -> float:
        return 1 / int(job.data)

    with QueueManager(path) as manager:
        queue = Queue("q", manager)
        with Worker(queue, handler):
            for n in range(jobs + 1):
                queue.add("n", n, attempts=1)
            queue.wait_until_empty(timeout=20)


def raise_from(job: Job) -> None:
    try:
        deep(20)
    except ValueError as cause:
        error = RuntimeError("sync failed")
        error.__notes__ = ["order 17"]  # type: ignore[attr-defined]
        if job.data != "group":
            raise error from cause
        raise builtins.ExceptionGroup("several", [cause, KeyError("second")]) from None


async def raise_from_later(job: Job) -> None:
    raise_from(job)


SEES_THE_FLAG = {
    "is_set": lambda flag: flag.is_set(),
    "waits": lambda flag: flag.wait(TIMEOUT),
    "truth value": bool,
    "sees it and raises": bool,
}


def react_to_shutdown(job: Job) -> str:
    """Waits for the shutdown, and reacts to it as the job's name says."""
    job.update_progress(100)
    await_stop(job)
    if job.name == "reads the reason":
        return "done"
    if job.name in SEES_THE_FLAG:
        assert SEES_THE_FLAG[job.name](job.cancelled)
        if job.name == "sees it and raises":
            raise UnrecoverableError("the import must not be repeated")
        return "half done"
    try:
        job.cancelled.raise_if_set()
    except Exception as error:
        if job.name == "raises":
            raise UnrecoverableError("the import has failed") from error
        if job.name == "delays":
            raise DelayJob(3600) from error
    return "half done"


async def react_to_shutdown_later(job: Job) -> str:
    return await asyncio.to_thread(react_to_shutdown, job)


def react_in_batch(jobs: list[Job]) -> list[Any]:
    """Reads only the flag of the second job."""
    result = react_to_shutdown(jobs[1])
    if jobs[1].name == "names the unfinished":
        return ["done", result, JobInterrupted("closing")]
    return [result] * len(jobs)


async def react_in_batch_later(jobs: list[Job]) -> list[Any]:
    return await asyncio.to_thread(react_in_batch, jobs)


def data_of_batch(jobs):
    return [[job.data for job in jobs]] * len(jobs)


def sum_children_when_told(job):
    """Writes the sum, or the name of the error, into the folder that is the job's data."""
    folder = Path(job.data)
    (folder / "started").touch()
    while not (folder / "go").exists():
        time.sleep(0.01)
    try:
        answer = str(sum(job.children_values().values()))
    except Exception as error:
        answer = type(error).__name__
    (folder / f"read {answer}").touch()


def planned_time(job):
    return job.planned_at.isoformat()


def empty_the_batch(jobs: list[Job]) -> list[Any]:
    results = []
    while jobs:
        results.append(jobs.pop(0).data)
    return results


async def empty_the_batch_async(jobs: list[Job]) -> list[Any]:
    return empty_the_batch(jobs)


def unstorable_batch(jobs):
    return {job: object() if job.name == "unstorable" else job.name for job in jobs}


def unstorable(job):
    return unstorable_batch([job])[job]


async def unstorable_later(job):
    return unstorable(job)


def wait_for_own_queue(job):
    if job.name == "ask":
        with QueueManager(job.data, share="join") as manager:
            manager.push(job.queue).result()
