"""Handlers with steps, which a worker process can import. Each effect is a line in the file that
the job's data names."""

import asyncio
import builtins
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from contextvars import copy_context
from datetime import date
from pathlib import Path

from bunqueue_py import DelayJob, FlowNode, RateLimited, UnrecoverableError, current_job, steps
from tests.support.waiting import await_stop, until


def effect(name, result=None):
    with open(current_job().data, "a", encoding="utf-8") as file:
        print(name, file=file)
    return result


def effects(path):
    return path.read_text().split() if path.exists() else []


def node(job):
    part = FlowNode(job.queue, "part", date(2030, 1, 2), priority=1)
    return FlowNode(job.queue, "part", b"bytes", children=[part])


def journey(job):
    if job.name == "part":
        return [job.data, *job.children_values().values()]
    first = steps.run("first", effect, "first", (1, b"2"))
    last = steps.loop("count", lambda n: effect("turn", n + 1 if n < 1 else None), 0)
    with suppress(BaseException):
        steps.sleep("nap", 0.01)
    part = steps.start("part", node(job)).result()
    with suppress(BaseException):
        return [first, last, part, steps.wait("go", 600), len(job.steps())]
    return "swallowed"


async def async_journey(job):
    if job.name == "part":
        return journey(job)
    first, last = await asyncio.gather(
        steps.aio.run("first", effect, "first", (1, b"2")),
        steps.aio.loop("count", lambda n: effect("turn", n + 1 if n < 1 else None), 0),
    )
    with suppress(BaseException):
        await steps.aio.sleep("nap", 0.01)
    part = await (await steps.aio.start("part", node(job)))
    with suppress(BaseException):
        return [first, last, part, await steps.aio.wait("go", 600), len(job.steps())]
    return "swallowed"


def fails_once(job):
    def ship():
        if effects(Path(job.data)).count("ship") == 1:
            raise UnrecoverableError("no stock")
        return "shipped"

    steps.run("charge", effect, "charge")
    return steps.run("ship", lambda: effect("ship") or ship())


def until_closing(job):
    steps.run("first", lambda: effect("first") or await_stop(job))
    steps.run("second", effect, "second")


def batch(jobs):
    steps.run("x", int)


async def async_batch(jobs):
    await steps.aio.run("x", int)


def charge_when_open():
    effect("charge")
    until(Path(current_job().data).with_suffix(".open").exists, "the test lets the step end")


def gated(job):
    effect("run")
    steps.run("charge", charge_when_open)
    steps.run("ship", effect, "ship")


async def async_gated(job):
    effect("run")
    await steps.aio.run("charge", charge_when_open)
    await steps.aio.run("ship", effect, "ship")


def on_another_thread(job):
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(copy_context().run, steps.run, "id", lambda: current_job().id).result()


def counts_attempts(job):
    if job.attempt == 1:
        raise OSError
    if job.name == "start":
        steps.start("part", FlowNode("parts", "part"))
    else:
        steps.run("first", int)
    return job.attempt, job.max_attempts


GROUPS = {
    "delay": lambda: [DelayJob(0), builtins.ExceptionGroup("inner", [DelayJob(0.001)])],
    "rate": lambda: [RateLimited(0.001), DelayJob(0)],
    "hopeless": lambda: [UnrecoverableError("a"), UnrecoverableError("b")],
    "mixed": lambda: [UnrecoverableError("a"), DelayJob(0), OSError()],
    "network": lambda: [ConnectionResetError(), TimeoutError()],
}


async def raises_group_once(job):
    effect("run")
    if len(effects(Path(job.data))) == 1:
        raise builtins.ExceptionGroup("tasks", GROUPS[job.name]())


async def races(job):
    async def race():
        waits = [asyncio.ensure_future(steps.aio.wait(name, 600)) for name in ("yes", "no")]
        await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        effect("decided")

    await (asyncio.gather(race()) if job.name == "nested" else race())


def races_on_its_own_loop(job):
    asyncio.run(races(job))
