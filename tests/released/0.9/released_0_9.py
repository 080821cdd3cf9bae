"""A program written against version 0.9, and the data that it left.

Run with that version, Django 6, pydantic and PostgreSQL installed, it writes the files beside this
one and what it then finds in them. The suite opens copies with today's package and must find the
same.

    started_pipelines.sqlite*      jobs that have started a pipeline, left by a killed process
    stories.json                   what the program found in that file
    postgres.sql, postgres.json    a dump of PostgreSQL schema 2 at revision 9, with the same jobs
                                   and those of the earlier programs; needs pydantic
    public.pickle                  every public class and function
"""

import importlib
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
sys.path.insert(0, str(FOLDER.with_name("0.8")))
import released_0_8 as eighth  # Its jobs and values serve this release too.

sys.path.pop(0)

seventh = eighth.seventh
fourth = eighth.fourth
third = eighth.third
first = eighth.first
START = first.START
LATER = first.LATER

calls = []
"""The functions that were called. A completed step or input must not appear here again."""


# -- jobs that start a pipeline --------------------------------------------------------------------

books = bq.Tasks(queue="books", attempts=1)
PAUSE = timedelta(hours=2)


def is_writing():
    return bq.current_job().started_at < LATER


def find_pages(book):
    calls.append(f"find {book}")
    return [f"{book} 1", f"{book} 2"]


@books.task(queue="scans")
def scan(page: str, fails: bool = False) -> str:
    calls.append(f"scan {page}")
    if fails and is_writing():
        raise OSError("the scanner is jammed")
    return page.upper()


@books.task(queue="scans")
def bind(pages: list) -> str:
    calls.append(f"bind {pages}")
    return " + ".join(pages)


@books.task
def digitize(book: str) -> str:
    """The book's name says in which state the writer leaves the job."""
    cover, page = steps.run("find", find_pages, book)
    second_scan = scan.using(delay=PAUSE) if book in ("half done", "cancelled") else scan
    pages = [scan.result_of(cover), second_scan.result_of(page, fails=book == "failed")]
    started = steps.start("all", bind.result_of(pages))
    if book == "active" and is_writing():
        books.manager.flush()
        os._exit(0)
    bound = started.result()
    if book == "sleeping":
        steps.sleep("dry", PAUSE)
    return bound


@books.task
def print_editions(book: str) -> list:
    """Two pipelines share an input. The writer starts one, and the reader starts the other."""
    cover = scan.result_of(book)
    steps.start("cover", cover)
    early = steps.start("early", bind.result_of([cover, "early"]))
    steps.sleep("sell", PAUSE)
    late = steps.start("late", bind.result_of([cover, bind.result_of([cover, "late"])]))
    return [early.result(), late.result()]


def start_pipelines_and_die(h):
    with books.on(h.manager), books.workers():
        jobs = {
            book: digitize.using(custom_id=book).delay(book)
            for book in ("completed", "half done", "failed", "cancelled", "sleeping")
        }
        print_editions.using(custom_id="shared input").delay("shared input")
        h.run_until_idle()
        jobs["cancelled"].flow().cancel("not needed")
        backoff = bq.Backoff.fixed(1, jitter=0)  # Every reader must compute the same due time.
        digitize.using(custom_id="active", attempts=2, backoff=backoff).delay("active")
        h.run_until_idle()
    raise AssertionError("the last job ends the process")


def book_states(h):
    return {
        job.custom_id: {
            "state": job.state,
            "outcome": job.result(timeout=0) if job.state == "completed" else job.failed_reason,
            "counts": first.told(job.flow().counts(), "completed failed total"),
            "steps": [step.name for step in h.manager.job_steps(job.id)],
        }
        for job in h.manager.iter_jobs("books")
    }


def run_books(h):
    """Runs what can run, and then repairs the other jobs. No pipeline may be added twice."""
    with books.on(h.manager), books.workers():
        calls.clear()
        h.advance(hours=3)
        found = {"calls": sorted(calls), "states": book_states(h)}
        calls.clear()
        found["retried"] = {
            job.custom_id: job.flow().retry(include_cancelled=True)
            for job in list(h.manager.iter_jobs("books"))
            if job.state != "completed"
        }
        h.run_until_idle()
        found["calls after a retry"] = sorted(calls)
        found["states after a retry"] = book_states(h)
    return found


# -- writing ---------------------------------------------------------------------------------------


def write_started_pipelines(path):
    with Harness(path) as h:
        start_pipelines_and_die(h)


def write_new_jobs(address):
    with Harness(bq.PostgresStorage(address), start=START + timedelta(minutes=34), seed=9) as h:
        start_pipelines_and_die(h)


def write_postgres(address):
    eighth.write_postgres(address)
    subprocess.run([sys.executable, __file__, "--write-postgres", address], check=True)


WRITERS = {"started_pipelines.sqlite": write_started_pipelines}


# -- reading ---------------------------------------------------------------------------------------


def story(path):
    """Returns what this program finds in a file, and what becomes of its jobs."""
    with Harness(path, start=LATER, seed=10) as h:
        found = {"problems": h.manager.verify().problems, "opened": third.look(h.manager)}
        found["ran"] = run_books(h)
    return seventh.as_stored(found)


def postgres_story(address):
    """Returns the same for a database into which the dump was loaded."""
    found = eighth.postgres_story(address)
    with Harness(bq.PostgresStorage(address), start=LATER + timedelta(days=5), seed=10) as h:
        found["started pipelines"] = run_books(h)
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
    elif sys.argv[1:2] == ["--write-postgres"]:
        program.write_new_jobs(sys.argv[2])
    else:
        program.write_all(os.environ["BUNQUEUE_TEST_POSTGRES"])
