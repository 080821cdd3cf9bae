"""A program written against version 0.14, and the data that it left.

Run with that version, Django 6, pydantic and PostgreSQL installed, it writes the files beside this
one and what it then finds in them. The suite opens copies with today's package and must find the
same.

    pulled.sqlite                  jobs that a consumer has pulled and reported with their tokens,
                                   their dependents, and jobs with exact times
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
sys.path.insert(0, str(FOLDER.with_name("0.13")))
import released_0_13 as thirteenth  # noqa: E402  Its jobs and values serve this release too.

sys.path.pop(0)

seventh = thirteenth.seventh
fourth = thirteenth.fourth
third = thirteenth.third
first = thirteenth.first
START = first.START
LATER = first.LATER

#: The earlier programs have written their part of the dump by this time.
WRITTEN = thirteenth.WRITTEN + timedelta(seconds=80)
PERIOD = thirteenth.PERIOD


# -- writing ---------------------------------------------------------------------------------------


def write_pulled(storage):
    with Harness(storage, start=WRITTEN, seed=16) as h:
        queue, later = h.queue("pulled"), h.queue("after_pulled")
        deleted = queue.add("deleted when done", remove_on_complete=True)
        later.add("needs a deleted job", depends_on=[deleted])
        h.manager.ack(deleted.id, {"pages": 3}, h.manager.pull(queue).token)
        for name, attempts in (("dead letter", 1), ("retrying", 2)):
            job = queue.add(name, attempts=attempts, backoff=bq.Backoff.fixed(3000))
            h.manager.fail(job.id, "out of paper", h.manager.pull(queue).token)
        overdue = queue.add("overdue", run_at=START + timedelta(milliseconds=123))
        later.add("needs a drained job", depends_on=[overdue])
        start = WRITTEN + PERIOD + timedelta(milliseconds=456)
        queue.add("repeated", repeat=bq.Repeat(every=PERIOD, start=start, end=start + PERIOD))


def write_postgres(address):
    thirteenth.write_postgres(address)
    write_pulled(bq.PostgresStorage(address))


WRITERS = {"pulled.sqlite": write_pulled}


# -- reading ---------------------------------------------------------------------------------------


def describe(queue):
    return sorted(
        f"{job.name}, {job.state}, {job.attempts_made} attempts, planned at {job.planned_at}"
        for job in queue.get_jobs()
    )


def change_pulled(h):
    """Makes the bulk calls on the stored jobs."""
    queue, later = h.queue("pulled"), h.queue("after_pulled")
    found = {"stored": describe(queue) + describe(later)}
    found["drained"] = queue.drain()
    found["promoted"] = queue.promote_all()
    found["retried"] = queue.retry_all()
    found["afterwards"] = describe(queue) + describe(later)
    return {"pulled": found}


def story(path):
    """Returns what this program finds in a file, and what becomes of its jobs."""
    with Harness(path, start=WRITTEN + timedelta(seconds=10), seed=17) as h:
        found = {"problems": h.manager.verify().problems, "opened": third.look(h.manager)}
        found |= change_pulled(h)
    return seventh.as_stored(found)


def postgres_story(address):
    """Returns the same for a database into which the dump was loaded."""
    # Read these jobs first. The earlier programs let weeks pass, in which finished jobs expire.
    with Harness(bq.PostgresStorage(address), start=WRITTEN + timedelta(seconds=10), seed=17) as h:
        found = change_pulled(h)
    return seventh.as_stored(found) | thirteenth.postgres_story(address)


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
