"""Handlers that do what data work does. Worker processes import them from here."""

import gc
import math
import weakref
from collections import Counter
from datetime import timedelta
from pathlib import Path

from bunqueue_py import DelayJob, RateLimited, SerializationError, steps
from tests.support.waiting import until

#: NaN equals nothing, so tests compare the `repr`, which also shows types and order.
REPORT = "{'years': {2030: 2, '2030': 1}, 'mean': nan, 'range': (-inf, inf)}"


def report(job=None):
    years = Counter([2030, 2030, "2030"])
    return {"years": years, "mean": math.nan, "range": (-math.inf, math.inf)}


def reports(jobs):
    return [report() for _ in jobs]


def report_in_steps(job):
    if job.name == "child":
        return report()
    value = steps.run("report", report)
    if job.attempt == 1:
        raise ConnectionError("the next attempt reads the stored step")
    return [value, *job.children_values().values()]


async def report_in_steps_async(job):
    async def compute():
        return report()

    if job.name == "child":
        return report()
    value = await steps.aio.run("report", compute)
    if job.attempt == 1:
        raise ConnectionError("the next attempt reads the stored step")
    return [value, *job.children_values().values()]


def harmless_arguments(job):
    job.update_progress(100 / 11 * 11)
    job.log(KeyError("price"), level="WARNING")
    try:
        job.update_data(math.nan)
    except SerializationError:
        return "data stays strict"


def postpones_into_the_past(job):
    job.log("called")
    raise DelayJob(timedelta(seconds=-3)) if job.name == "delay" else RateLimited(job.data)


def reports_two_stages(job):
    for stage in ("training", "testing"):
        job.update_progress(5, "preparing")
        job.update_progress(10, stage)
        until(Path(job.data, stage).exists, "the test has seen the stage")


tables = weakref.WeakSet()


class Table: ...


def load_table(job):
    if job.name == "count":
        return len(tables)
    gc.disable()
    table = Table()
    tables.add(table)
    try:
        raise KeyError("price")
    except KeyError as error:
        if job.name == "raise":
            raise ValueError("no such column") from error
    return table


async def load_table_async(job):
    return load_table(job)


def load_table_in_step(job):
    return steps.run("load", load_table, job)
