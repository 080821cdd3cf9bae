"""A program written against version 0.18, and the data that it left.

Run with that version, Django 6, pydantic, pendulum and PostgreSQL installed, it writes the files
beside this one and what it then finds in them. The suite opens copies with today's package and must
find the same.

    outage.sqlite                  two totals that ignored the failures of their imports and then
                                   failed too, of which one was retried in bulk with its imports
    stories.json                   what the program found in that file
    postgres.sql, postgres.json    a dump of PostgreSQL schema 2 at revision 11, with the same jobs
                                   and those of the earlier programs; needs pydantic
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
sys.path.insert(0, str(FOLDER.with_name("0.17")))
import released_0_17 as seventeenth  # noqa: E402  Its jobs and values serve this release too.

sys.path.pop(0)

sixteenth = seventeenth.sixteenth
seventh = seventeenth.seventh
fourth = seventeenth.fourth
third = seventeenth.third
first = seventeenth.first
START = first.START
LATER = first.LATER

#: The earlier programs have written their part of the dump by this time.
WRITTEN = seventeenth.WRITTEN + timedelta(milliseconds=260)
#: This time is before the earlier programs read their part of the dump.
READ = WRITTEN + timedelta(milliseconds=20)
QUEUES = ("dead_sales", "retried_sales")


# -- writing ---------------------------------------------------------------------------------------


def fail_a_total(h, name):
    queue = h.queue(name)
    imports = [queue.add(f"import {amount}", amount) for amount in (10, 20)]
    queue.add("total", depends_on=imports, on_dependency_failure="ignore")
    while job := h.manager.pull(queue):
        h.manager.fail(job, "the database is down", unrecoverable=True)
    return queue


def write_outage(storage):
    with Harness(storage, start=WRITTEN, seed=24) as h:
        fail_a_total(h, "dead_sales")
        assert fail_a_total(h, "retried_sales").dlq.retry_all() == 3


def write_postgres(address):
    seventeenth.write_postgres(address)
    write_outage(bq.PostgresStorage(address))


WRITERS = {"outage.sqlite": write_outage}


# -- reading ---------------------------------------------------------------------------------------


def read_outage(h):
    (total,) = h.manager.iter_jobs("dead_sales", name="total")
    found = {"ignored": sorted(total.ignored_failures().values())}
    total.retry()
    return found | {queue: sixteenth.run_ready_jobs(h, queue) for queue in QUEUES}


def story(path):
    """Returns what this program finds in a file, and what becomes of its jobs."""
    with Harness(path, start=READ, seed=25) as h:
        found = {"problems": h.manager.verify().problems, "opened": third.look(h.manager)}
        found |= read_outage(h)
    return seventh.as_stored(found)


def postgres_story(address):
    """Returns the same for a database into which the dump was loaded."""
    # Read these jobs first. The earlier programs let weeks pass, in which finished jobs expire.
    with Harness(bq.PostgresStorage(address), start=READ, seed=25) as h:
        found = read_outage(h)
    return seventh.as_stored(found) | seventeenth.postgres_story(address)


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


if __name__ == "__main__":
    program = importlib.import_module(Path(__file__).stem)  # so that tasks and classes have names
    if sys.argv[1:2] == ["--write"]:
        program.WRITERS[sys.argv[2]](Path(sys.argv[2]))
    else:
        program.write_all(os.environ["BUNQUEUE_TEST_POSTGRES"])
