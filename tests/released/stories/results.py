"""Results and values of steps that JSON lacks: integer keys, NaN and infinity."""

import math
from datetime import timedelta

import bunqueue_py as bq
from bunqueue_py import steps
from tests.released.stories.by_id import values

VALUES = {
    "integer keys": {2030: 2, "2030": 1, -1: {0: ()}, 1 << 70: None},
    "nan": math.nan,
    "infinity": math.inf,
    "negative infinity": -math.inf,
    "nested": {"rows": [{7: math.nan}], "range": (-math.inf, math.inf), "set": {math.inf}},
    "long": {1: values.LONG, 2: math.nan},
}

reports = bq.Tasks(queue="statistics", attempts=1)
calls = []
"""The functions that were called. A stored step must not appear here again."""


def compute(name):
    calls.append(name)
    return VALUES[name]


@reports.task
def report(name: str):
    return compute(name)


@reports.task
def report_in_steps():
    computed = [steps.run(name, compute, name) for name in VALUES]
    child = steps.start("child", report.node("nested")).result()
    steps.sleep("overnight", timedelta(hours=5))
    return [*computed, child]


def run_results(h):
    calls.clear()
    with reports.on(h.manager), reports.workers():
        h.advance(hours=6)
    # NaN equals nothing, so the stories hold the `repr`, which also shows types and order.
    jobs = h.manager.iter_jobs("statistics")
    results = {job.custom_id or "child": repr(job.result(timeout=0)) for job in jobs}
    return {"results": results, "calls": list(calls)}
