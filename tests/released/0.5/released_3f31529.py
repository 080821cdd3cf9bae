"""A program written against version 0.5, and the data that it left.

Run with that version, Django 6, pydantic and PostgreSQL installed, it writes the files beside this
one and what it then finds in them. The suite opens copies with today's package and must find the
same.

    journal.sqlite*                a file whose journal has binary records, long payloads and
                                   pending `on_failure` calls
    failure_calls.sqlite           a closed file with the same payloads and calls in its tables
    stories.json                   what the program found in those files
    postgres.sql, postgres.json    a dump of PostgreSQL schema 2 at revision 6; needs pydantic
    public.pickle                  every public class and function
"""

import hashlib
import importlib
import json
import os
import sqlite3
import sys
from datetime import timedelta
from pathlib import Path
from unittest import mock

import bunqueue_py as bq
from bunqueue_py.testing import Harness

FOLDER = Path(__file__).resolve().parent
sys.path.insert(0, str(FOLDER.with_name("0.4")))
import released_dc4b5b0 as fourth  # Its jobs and values serve this release too.

sys.path.pop(0)

third = fourth.third
first = fourth.first
START = first.START
LATER = first.LATER


# -- long payloads and pending on_failure calls ----------------------------------------------------

TEXTS = {"short": "na\u00efve", "long": first.LONG, "longer": first.LONG * 3}

tasks = bq.Tasks(attempts=1)
failures = []
"""What the `on_failure` function was called with."""


def record_failure(job):
    is_intact = job.data == {"text": TEXTS[job.custom_id]}
    failures.append([first.told(job, "id name custom_id state failed_reason error"), is_intact])


@tasks.task(queue="exports", on_failure=record_failure)
def export(text: str) -> None:
    raise AssertionError("a dead letter must not run")


def add_failure_calls(manager):
    with tasks.on(manager):
        jobs = [export.using(custom_id=name).delay(text) for name, text in TEXTS.items()]
    # Both jobs are pulled before either fails. Otherwise the second pull would return a call.
    for job in [manager.pull("exports", owner="somebody") for _ in range(2)]:
        manager.fail(job, "no space")
    manager.cancel(jobs[-1])
    for name, text in TEXTS.items():
        manager.push("texts", text, name=name)
        manager.ack(manager.pull("texts", owner="somebody"), text)


def run_failure_calls(h):
    failures.clear()
    with tasks.on(h.manager), tasks.workers():
        h.run_until_idle()
    return list(failures)


# -- writing ---------------------------------------------------------------------------------------


def write_journal(path):
    """Commits some jobs. Then another connection locks the database, so that later calls reach
    only the journal, and the process dies."""
    storage = bq.SqliteStorage(path, flush_interval=600, max_lag=3600)
    # Only a manager with threads has a journal, and such a manager refuses a virtual clock.
    with mock.patch("time.time_ns", return_value=int(START.timestamp()) * 10**9):
        manager = bq.QueueManager(storage, config=first.config(path))
    for name in ("completes", "is removed", "is changed"):
        manager.push("early", 0, name=name, custom_id=name)
    manager.flush()

    other = sqlite3.connect(path, isolation_level=None)
    other.execute("BEGIN IMMEDIATE")
    fourth.change_committed_jobs(manager)
    fourth.add_jobs(manager)
    fourth.run_jobs(manager)
    fourth.change_settings(manager)
    add_failure_calls(manager)
    fourth.begin_steps(manager)
    manager.push("waiting", name="the last call")
    os._exit(0)


def write_failure_calls(path):
    with Harness(path) as h:
        add_failure_calls(h.manager)


def write_postgres(address, write_earlier_jobs=third.write_postgres):
    write_earlier_jobs(address)
    with Harness(bq.PostgresStorage(address), start=START + timedelta(minutes=33), seed=3) as h:
        add_failure_calls(h.manager)


WRITERS = {"journal.sqlite": write_journal, "failure_calls.sqlite": write_failure_calls}


# -- reading ---------------------------------------------------------------------------------------


def shortened(value):
    """Replaces long texts with their checksums, to keep the stored results small."""
    if isinstance(value, dict):
        return {key: shortened(part) for key, part in value.items()}
    if isinstance(value, str) and len(value) > 1000:
        return f"sha256:{hashlib.sha256(value.encode()).hexdigest()}"
    return value


def story(path):
    """Returns what this program finds in a file, and what becomes of its jobs."""
    with Harness(path, start=LATER, config=first.config(path), seed=4) as h:
        found = {
            "problems": h.manager.verify().problems,
            "opened": third.look(h.manager),
            "failures": run_failure_calls(h),
        }
    if path.name == "journal.sqlite":
        found = fourth.journal_story(path) | found
    return shortened(json.loads(json.dumps(found, default=str)))


def postgres_story(address):
    """Returns the same for a database into which the dump was loaded."""
    found = third.postgres_story(address)
    with Harness(bq.PostgresStorage(address), start=LATER + timedelta(days=2), seed=4) as h:
        found["failures"] = run_failure_calls(h)
    return shortened(json.loads(json.dumps(found, default=str)))


# -- all of it -------------------------------------------------------------------------------------


def write_all(address):
    """Runs the previous release's functions with this program's folder, writers and readers."""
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
