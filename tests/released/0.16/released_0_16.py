"""A program written against version 0.16, and the data that it left.

Run with that version, Django 6, pydantic, pendulum and PostgreSQL installed, it writes the files
beside this one and what it then finds in them. The suite opens copies with today's package and must
find the same.

    interrupted.sqlite             a group whose only job was running at the close, a job that was
                                   retried after it had lost its lock, a parent that continues after
                                   a failed child, and a rate limit that is used up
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
sys.path.insert(0, str(FOLDER.with_name("0.15")))
import released_0_15 as fifteenth  # noqa: E402  Its jobs and values serve this release too.

sys.path.pop(0)

fourteenth = fifteenth.fourteenth
seventh = fifteenth.seventh
fourth = fifteenth.fourth
third = fifteenth.third
first = fifteenth.first
START = first.START
LATER = first.LATER

#: The earlier programs have written their part of the dump by this time.
WRITTEN = fifteenth.WRITTEN + timedelta(seconds=1)
#: This time is before the earlier programs read their part of the dump.
READ = WRITTEN + timedelta(milliseconds=500)
QUEUES = ("lost_lock", "continued", "continued_parts", "hourly", "only_in_group")


# -- writing ---------------------------------------------------------------------------------------


def retry_a_lost_job(h):
    job = h.queue("lost_lock").add("retried", attempts=1)
    h.expire_lock(h.manager.pull("lost_lock"))
    job.retry()


def continue_a_parent(h):
    children = [
        bq.FlowNode("continued_parts", "payment", on_failure="continue_parent", attempts=1),
        bq.FlowNode("continued_parts", "shipment"),
    ]
    bq.FlowProducer(h.manager).add(bq.FlowNode("continued", "order", children=children))
    h.manager.fail(h.manager.pull("continued_parts"), "declined")


def use_up_a_rate_limit(h):
    queue = h.queue("hourly")
    queue.limits.set_rate_limit(2, per=3600)
    for name in ("first", "second", "third"):
        queue.add(name)
    while job := h.manager.pull(queue):
        h.manager.ack(job)


def write_interrupted(storage):
    with Harness(storage, start=WRITTEN, seed=20) as h:
        retry_a_lost_job(h)
        continue_a_parent(h)
        use_up_a_rate_limit(h)
        h.queue("only_in_group").add("running", group="acme", attempts=1)
        h.manager.pull("only_in_group")


def write_postgres(address):
    fifteenth.write_postgres(address)
    write_interrupted(bq.PostgresStorage(address))


WRITERS = {"interrupted.sqlite": write_interrupted}


# -- reading ---------------------------------------------------------------------------------------


def run_ready_jobs(h, queue):
    """Returns the queue's stored jobs, and the failed children of each job that can start."""
    found = {"stored": fourteenth.describe(h.queue(queue)), "started": {}}
    while job := h.manager.pull(queue):
        found["started"][job.name] = sorted(job.failed_children().values())
        h.manager.ack(job)
    return found


def read_interrupted(h):
    return {queue: run_ready_jobs(h, queue) for queue in QUEUES}


def story(path):
    """Returns what this program finds in a file, and what becomes of its jobs."""
    with Harness(path, start=READ, seed=21) as h:
        found = {"problems": h.manager.verify().problems, "opened": third.look(h.manager)}
        found |= read_interrupted(h)
    return seventh.as_stored(found)


def postgres_story(address):
    """Returns the same for a database into which the dump was loaded."""
    # Read these jobs first. The earlier programs let weeks pass, in which finished jobs expire.
    with Harness(bq.PostgresStorage(address), start=READ, seed=21) as h:
        found = read_interrupted(h)
    return seventh.as_stored(found) | fifteenth.postgres_story(address)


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
