"""A program written against version 0.13, and the data that it left.

Run with that version, Django 6, pydantic and PostgreSQL installed, it writes the files beside this
one and what it then finds in them. The suite opens copies with today's package and must find the
same.

    planned.sqlite                 jobs of schedulers, which store the option `planned_ms`, and
                                   jobs with `repeat`
    stories.json                   what the program found in that file
    postgres.sql, postgres.json    a dump of PostgreSQL schema 2 at revision 10, with the same jobs
                                   and those of the earlier programs; needs pydantic
    public.pickle                  every public class and function
"""

import importlib
import os
import sys
from datetime import timedelta
from pathlib import Path
from unittest import mock

import bunqueue_py as bq
from bunqueue_py.testing import Harness

FOLDER = Path(__file__).resolve().parent
sys.path.insert(0, str(FOLDER.with_name("0.12")))
import released_0_12 as twelfth  # noqa: E402  Its jobs and values serve this release too.

sys.path.pop(0)

seventh = twelfth.seventh
fourth = twelfth.fourth
third = twelfth.third
first = twelfth.first
START = first.START
LATER = first.LATER

#: The earlier programs have written their part of the dump by this time.
WRITTEN = START + timedelta(minutes=35)
#: With this period, nothing becomes due while the earlier programs read their part of the dump.
PERIOD = timedelta(days=60)
#: The jobs of each queue are stored in the state that its name gives.
QUEUES = ("planned_waiting", "planned_delayed", "planned_completed", "planned_failed")


# -- writing ---------------------------------------------------------------------------------------


def add_schedules(h):
    for name in QUEUES:
        queue = h.queue(name)
        options = {"attempts": 1 if name == "planned_failed" else 2}
        # Both schedulers use one template, so their jobs' options differ only in the time.
        spec = bq.JobSpec("scheduled", **options)
        queue.schedulers.upsert("every", every=40, limit=1, catch_up=True, job=spec)
        queue.schedulers.upsert("cron", cron="36 0 1 1 *", catch_up=True, job=spec)
        repeat = bq.Repeat(every=PERIOD, start=WRITTEN + timedelta(seconds=45))
        queue.add("repeated", repeat=repeat, **options)
        queue.add("unscheduled", **options)


def write_planned(storage):
    with Harness(storage, start=WRITTEN, seed=13) as h:
        add_schedules(h)
    # The schedulers enqueue their jobs late, so that `planned_at` differs from `created_at`.
    with Harness(storage, start=WRITTEN + timedelta(seconds=70), seed=14) as h:
        h.advance(seconds=1)
        for job in h.queue("planned_delayed").get_jobs():
            job.change_delay(PERIOD)
        while job := h.manager.pull("planned_completed"):
            h.manager.ack(job)
        while job := h.manager.pull("planned_failed"):
            h.manager.fail(job, "the database is down")


def write_postgres(address):
    twelfth.write_postgres(address)
    write_planned(bq.PostgresStorage(address))


WRITERS = {"planned.sqlite": write_planned}


# -- reading ---------------------------------------------------------------------------------------


def planned_times(jobs):
    return sorted(f"{job.name}, {job.state}, planned at {job.planned_at}" for job in jobs)


def run_queue(h, queue):
    """Runs each stored job. A promotion or a retry must not change its scheduled time."""
    stored = queue.get_jobs()
    found = {"stored": planned_times(stored)}
    for job in stored:
        if job.state == "delayed":
            job.promote()
        elif job.state in ("completed", "failed"):
            queue.retry(job.id)
    pulled = [h.manager.pull(queue) for _ in stored]
    found["pulled"] = planned_times(pulled)
    for job in pulled:
        h.manager.ack(job)
    found["afterwards"] = planned_times(queue.get_jobs())
    return found


def run_planned(h):
    return {name: run_queue(h, h.queue(name)) for name in QUEUES}


def story(path):
    """Returns what this program finds in a file, and what becomes of its jobs."""
    with Harness(path, start=LATER, seed=15) as h:
        found = {"problems": h.manager.verify().problems, "opened": third.look(h.manager)}
        found |= run_planned(h)
    return seventh.as_stored(found)


def postgres_story(address):
    """Returns the same for a database into which the dump was loaded."""
    # Read these jobs first. The earlier programs let weeks pass, in which finished jobs expire.
    with Harness(bq.PostgresStorage(address), start=WRITTEN + timedelta(minutes=2), seed=15) as h:
        found = run_planned(h)
    return seventh.as_stored(found) | twelfth.postgres_story(address)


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
