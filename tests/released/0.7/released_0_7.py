"""A program written against version 0.7, and the data that it left.

Run with that version, Django 6, pydantic and PostgreSQL installed, it writes the files beside this
one and what it then finds in them. The suite opens copies with today's package and must find the
same.

    results.sqlite                 results and step values with integer keys, NaN and infinity
    at_most_once.sqlite*           `at_most_once` jobs in each state, left by a killed process
    stories.json                   what the program found in those files
    postgres.sql, postgres.json    a dump of PostgreSQL schema 2 at revision 7, with the same jobs
                                   and those of the earlier programs; needs pydantic
    public.pickle                  every public class and function
"""

import importlib
import json
import math
import os
import subprocess
import sys
from datetime import timedelta
from pathlib import Path
from unittest import mock

import bunqueue_py as bq
from bunqueue_py import steps
from bunqueue_py.testing import Harness

FOLDER = Path(__file__).resolve().parent
sys.path.insert(0, str(FOLDER.with_name("0.5")))
import released_3f31529 as fifth  # Its jobs and values serve this release too.

sys.path.pop(0)

fourth = fifth.fourth
third = fifth.third
first = fifth.first
START = first.START
LATER = first.LATER

calls = []
"""The functions that were called. A stored step or a started job must not appear here again."""


# -- results and step values that JSON lacks -------------------------------------------------------

VALUES = {
    "integer keys": {2030: 2, "2030": 1, -1: {0: ()}, 1 << 70: None},
    "nan": math.nan,
    "infinity": math.inf,
    "negative infinity": -math.inf,
    "nested": {"rows": [{7: math.nan}], "range": (-math.inf, math.inf), "set": {math.inf}},
    "long": {1: first.LONG, 2: math.nan},
}

reports = bq.Tasks(queue="statistics", attempts=1)


def compute(name):
    calls.append(name)
    return VALUES[name]


@reports.task
def report(name: str):
    return compute(name)


@reports.task
def report_in_steps():
    values = [steps.run(name, compute, name) for name in VALUES]
    child = steps.start("child", report.node("nested")).result()
    steps.sleep("overnight", timedelta(hours=5))
    return [*values, child]


def add_results(h):
    with reports.on(h.manager), reports.workers():
        for name in VALUES:
            report.using(custom_id=name).delay(name)
        report_in_steps.using(custom_id="in steps").delay()
        h.run_until_idle()


def run_results(h):
    calls.clear()
    with reports.on(h.manager), reports.workers():
        h.advance(hours=6)
    # NaN equals nothing, so the stories hold the `repr`, which also shows types and order.
    jobs = h.manager.iter_jobs("statistics")
    results = {job.custom_id or "child": repr(job.result(timeout=0)) for job in jobs}
    return {"results": results, "calls": list(calls)}


# -- at_most_once jobs -----------------------------------------------------------------------------

payments = bq.Tasks(queue="payments")


@payments.task(at_most_once=True)
def pay(outcome: str) -> str:
    """`outcome` applies while the data is written. Afterwards, each call succeeds."""
    job = bq.current_job()
    calls.append(job.custom_id)
    if job.started_at < LATER:
        if outcome == "raises":
            raise ConnectionError("the bank did not answer")
        if outcome == "is requeued":  # as by a forced stop of its worker
            payments.manager.pause("payments")
            payments.manager.release(job)
        if outcome == "is killed":
            add_unstarted_payments()
            payments.manager.flush()
            os._exit(0)
    return "paid"


def add_payment(name, outcome="returns", **options):
    return pay.using(custom_id=name, **options).delay(outcome)


def add_unstarted_payments():
    add_payment("active before its start", priority=9)
    payments.manager.pull("payments", owner="somebody")
    waiting = add_payment("waiting")
    add_payment("prioritized", priority=5)
    add_payment("delayed", delay=timedelta(hours=2))
    add_payment("waiting for another job", depends_on=[waiting])


def add_payments_and_die(h):
    with payments.on(h.manager), payments.workers():
        add_payment("completed")
        add_payment("cancelled").cancel()
        add_payment("failed", "raises")
        failed_twice = add_payment("failed twice", "raises")
        retried = add_payment("retried", "raises")
        h.run_until_idle()
        failed_twice.retry()
        h.run_until_idle()
        add_payment("requeued after its start", "is requeued")
        h.run_until_idle()
        retried.retry()
        add_payment("active after its start", "is killed", priority=9)
        h.manager.resume("payments")
        h.run_until_idle()
    raise AssertionError("the last job ends the process")


def payment_states(h):
    return {
        job.custom_id: [job.state, job.failed_reason, [step.name for step in job.steps()]]
        for job in h.manager.iter_jobs("payments")
    }


def run_payments(h):
    """Runs what can run, and then retries the dead letters by hand."""
    with payments.on(h.manager), payments.workers():
        calls.clear()
        h.advance(hours=2, raise_errors=False)
        found = {"calls": sorted(calls), "states": payment_states(h)}
        calls.clear()
        for job in h.manager.get_jobs("payments", "failed"):
            job.retry()
        h.run_until_idle()
    return found | {"calls after a retry": sorted(calls), "states after a retry": payment_states(h)}


# -- writing ---------------------------------------------------------------------------------------


def write_results(path):
    with Harness(path) as h:
        add_results(h)


def write_payments(path):
    with Harness(path) as h:
        add_payments_and_die(h)


def write_new_jobs(address):
    with Harness(bq.PostgresStorage(address), start=START + timedelta(minutes=34), seed=5) as h:
        add_results(h)
        add_payments_and_die(h)


def write_postgres(address):
    fifth.write_postgres(address)
    subprocess.run([sys.executable, __file__, "--write-postgres", address], check=True)


WRITERS = {"results.sqlite": write_results, "at_most_once.sqlite": write_payments}


# -- reading ---------------------------------------------------------------------------------------


def as_stored(found):
    return fifth.shortened(json.loads(json.dumps(found, default=str)))


def story(path):
    """Returns what this program finds in a file, and what becomes of its jobs."""
    run = run_results if path.name == "results.sqlite" else run_payments
    with Harness(path, start=LATER, seed=6) as h:
        found = {"problems": h.manager.verify().problems, "opened": third.look(h.manager)}
        found["ran"] = run(h)
    return as_stored(found)


def postgres_story(address):
    """Returns the same for a database into which the dump was loaded."""
    found = fifth.postgres_story(address)
    with Harness(bq.PostgresStorage(address), start=LATER + timedelta(days=3), seed=6) as h:
        found["results"] = run_results(h)
        found["payments"] = run_payments(h)
    return as_stored(found)


# -- all of it -------------------------------------------------------------------------------------


def write_all(address):
    """Runs an earlier release's functions with this program's folder, writers and readers."""
    own = {"FOLDER": FOLDER, "WRITERS": WRITERS, "story": story, "postgres_story": postgres_story}
    with (
        mock.patch.multiple(fourth, __file__=__file__, **own),
        mock.patch.object(third, "write_postgres", write_postgres),
    ):
        fourth.write_files()
        fourth.write_dump(address)
        fourth.write_public_objects()


if __name__ == "__main__":
    program = importlib.import_module(Path(__file__).stem)  # so that tasks and classes have names
    if sys.argv[1:2] == ["--write"]:
        program.WRITERS[sys.argv[2]](Path(sys.argv[2]))
    elif sys.argv[1:2] == ["--write-postgres"]:
        program.write_new_jobs(sys.argv[2])
    else:
        program.write_all(os.environ["BUNQUEUE_TEST_POSTGRES"])
