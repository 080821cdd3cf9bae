"""A program written against version 0.17, and the data that it left.

Run with that version, Django 6, pydantic, pendulum and PostgreSQL installed, it writes the files
beside this one and what it then finds in them. The suite opens copies with today's package and must
find the same.

    skipped.sqlite                 two parents that continue after a failed child, of which one has
                                   removed its other child, and a rate limit with an expired start
    stories.json                   what the program found in that file
    postgres.sql, postgres.json    a dump of PostgreSQL schema 2 at revision 11, with the same jobs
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
sys.path.insert(0, str(FOLDER.with_name("0.16")))
import released_0_16 as sixteenth  # noqa: E402  Its jobs and values serve this release too.

sys.path.pop(0)

seventh = sixteenth.seventh
fourth = sixteenth.fourth
third = sixteenth.third
first = sixteenth.first
START = first.START
LATER = first.LATER

#: The earlier programs have written their part of the dump by this time.
WRITTEN = sixteenth.WRITTEN + timedelta(milliseconds=100)
#: This time is before the earlier programs read their part of the dump.
READ = WRITTEN + timedelta(milliseconds=300)
QUEUES = ("pruned", "pruned_parts", "unpruned", "unpruned_parts", "windowed")


# -- writing ---------------------------------------------------------------------------------------


def continue_a_parent(h, queue):
    children = [
        bq.FlowNode(f"{queue}_parts", "payment", on_failure="continue_parent", attempts=1),
        bq.FlowNode(f"{queue}_parts", "shipment"),
    ]
    parent = bq.FlowProducer(h.manager).add(bq.FlowNode(queue, "order", children=children)).job
    h.manager.fail(h.manager.pull(f"{queue}_parts"), "declined")
    return parent


def let_a_start_expire(h):
    queue = h.queue("windowed")
    queue.limits.set_rate_limit(1, per=0.2)
    for name in ("first", "second", "third", "fourth"):
        queue.add(name)
    h.manager.ack(h.manager.pull(queue))
    h.advance(seconds=0.25)
    h.manager.ack(h.manager.pull(queue))


def write_skipped(storage):
    with Harness(storage, start=WRITTEN, seed=22) as h:
        assert len(continue_a_parent(h, "pruned").remove_unprocessed_children()) == 1
        continue_a_parent(h, "unpruned")
        let_a_start_expire(h)


def write_postgres(address):
    sixteenth.write_postgres(address)
    write_skipped(bq.PostgresStorage(address))


WRITERS = {"skipped.sqlite": write_skipped}


# -- reading ---------------------------------------------------------------------------------------


def read_skipped(h):
    (parent,) = h.manager.iter_jobs("unpruned")
    found = {"removed": len(parent.remove_unprocessed_children())}
    return found | {queue: sixteenth.run_ready_jobs(h, queue) for queue in QUEUES}


def story(path):
    """Returns what this program finds in a file, and what becomes of its jobs."""
    with Harness(path, start=READ, seed=23) as h:
        found = {"problems": h.manager.verify().problems, "opened": third.look(h.manager)}
        found |= read_skipped(h)
    return seventh.as_stored(found)


def postgres_story(address):
    """Returns the same for a database into which the dump was loaded."""
    # Read these jobs first. The earlier programs let weeks pass, in which finished jobs expire.
    with Harness(bq.PostgresStorage(address), start=READ, seed=23) as h:
        found = read_skipped(h)
    return seventh.as_stored(found) | sixteenth.postgres_story(address)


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
