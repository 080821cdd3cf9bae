"""Handlers with steps, which a worker process can import. Each effect is a line in the file that
the job's data names."""

import asyncio
from contextlib import suppress
from datetime import date
from pathlib import Path

from bunqueue_py import FlowNode, UnrecoverableError, current_job, steps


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
    steps.run("first", lambda: effect("first") or job.cancelled.wait(60))
    steps.run("second", effect, "second")


def batch(jobs):
    steps.run("x", int)


async def async_batch(jobs):
    await steps.aio.run("x", int)
