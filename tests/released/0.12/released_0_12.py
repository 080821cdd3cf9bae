"""A program written against version 0.12, and the data that it left.

Run with that version, Python 3.11 or later, Django 6, pydantic and PostgreSQL installed, it writes
the files beside this one and what it then finds in them. The suite opens copies with today's
package and must find the same.

    series.sqlite                  later runs of jobs with `repeat`, which store the option `series`
    enum_scheduler.sqlite          a scheduler whose id was given as a member of a `(str, Enum)`
    stories.json                   what the program found in those files
    postgres.sql, postgres.json    a dump of PostgreSQL schema 2 at revision 10, with the same jobs
                                   and scheduler, and those of the earlier programs; needs pydantic
    public.pickle                  every public class and function
"""

import importlib
import os
import sys
from datetime import timedelta
from enum import Enum
from pathlib import Path
from unittest import mock

import bunqueue_py as bq
from bunqueue_py.testing import Harness

FOLDER = Path(__file__).resolve().parent
sys.path.insert(0, str(FOLDER.with_name("0.9")))
import released_0_9 as ninth  # noqa: E402  Its jobs and values serve this release too.

sys.path.pop(0)

seventh = ninth.seventh
fourth = ninth.fourth
third = ninth.third
first = ninth.first
START = first.START
LATER = first.LATER

#: With this period, nothing becomes due while the earlier programs read their part of the dump.
PERIOD = timedelta(days=30)


# -- jobs with `repeat` ----------------------------------------------------------------------------


def add_series(h):
    """Completes two runs of each series. The third run of "ended" is cancelled."""
    polls = h.queue("series")
    for name, limit in (("endless", None), ("limited", 4), ("ended", None)):
        run = polls.add(name, repeat=bq.Repeat(every=PERIOD, limit=limit))
        for _ in range(2):
            run.promote()
            h.manager.ack(h.manager.pull(polls))
            (run,) = [job for job in polls.get_jobs("delayed") if job.name == name]
        if name == "ended":
            run.cancel()


def delayed_runs(polls):
    return sorted([job.name, job.run_at] for job in polls.get_jobs("delayed"))


def run_series(h):
    """A retry of a completed run must revive the series that has ended, and double no other. Only
    the stored option `series` tells which runs belong together."""
    polls = h.queue("series")
    found = {"delayed": delayed_runs(polls)}
    second_runs = {job.name: job for job in sorted(polls.get_jobs("completed"), key=lambda j: j.id)}
    for name in sorted(second_runs):
        polls.retry(second_runs[name].id)
        h.manager.ack(h.manager.pull(polls))
    found["delayed after the retries"] = delayed_runs(polls)
    found["rounds"] = []
    for _ in range(3):
        runs = polls.get_jobs("delayed")
        found["rounds"].append(sorted(job.name for job in runs))
        for job in runs:
            job.promote()
            h.manager.ack(h.manager.pull(polls))
    return found


# -- a scheduler whose id is an enum's member ------------------------------------------------------


class Ids(str, Enum):
    REPORT = "monthly-report"


def upsert_report(h):
    return h.queue("enum_reports").schedulers.upsert(Ids.REPORT, every=PERIOD)


def run_reports(h):
    """The scheduler keeps the id under which it was stored, as long as no program upserts it."""
    reports = h.queue("enum_reports")
    found = {"ids": [scheduler.id for scheduler in reports.schedulers.list()]}
    h.advance(seconds=PERIOD.total_seconds())
    found["jobs"] = [[job.name, job.state] for job in reports.get_jobs()]
    return found


# -- writing ---------------------------------------------------------------------------------------


def write_series(path):
    with Harness(path) as h:
        add_series(h)


def write_enum_scheduler(path):
    assert f"{Ids.REPORT}" == "Ids.REPORT", "Python 3.10 formats a member as its value"
    with Harness(path) as h:
        upsert_report(h)
        h.queue("mail").add("welcome")  # The test that moves each file to PostgreSQL needs a job.


def write_postgres(address):
    ninth.write_postgres(address)
    with Harness(bq.PostgresStorage(address), start=START + timedelta(minutes=34), seed=11) as h:
        add_series(h)
        upsert_report(h)


WRITERS = {"series.sqlite": write_series, "enum_scheduler.sqlite": write_enum_scheduler}


# -- reading ---------------------------------------------------------------------------------------


def story(path):
    """Returns what this program finds in a file, and what becomes of its jobs."""
    run = run_series if path.name == "series.sqlite" else run_reports
    with Harness(path, start=LATER, seed=12) as h:
        found = {"problems": h.manager.verify().problems, "opened": third.look(h.manager)}
        found["ran"] = run(h)
    return seventh.as_stored(found)


def postgres_story(address):
    """Returns the same for a database into which the dump was loaded."""
    found = ninth.postgres_story(address)
    with Harness(bq.PostgresStorage(address), start=LATER + timedelta(days=6), seed=12) as h:
        found["series"] = run_series(h)
        found["enum scheduler"] = run_reports(h)
    return seventh.as_stored(found)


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
    else:
        program.write_all(os.environ["BUNQUEUE_TEST_POSTGRES"])
