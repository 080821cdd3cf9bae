"""Pipelines in each state, and jobs that have started one. A killed process has left them."""

from datetime import timedelta

import bunqueue_py as bq
from bunqueue_py import steps
from tests.released.stories.by_id import told, values

media = bq.Tasks(queue="media", attempts=1)
books = bq.Tasks(queue="books", attempts=1)
PAUSE = timedelta(hours=2)
calls = []
"""The functions that were called. A completed step or input must not appear here again."""


@media.task(queue="downloads")
def download(name: str, outcome: str = "returns") -> str:
    """The other outcomes applied while the data was written."""
    calls.append(name)
    return values.LONG if outcome == "is long" else name.upper()


@media.task
def convert(file: str, to: str) -> str:
    return f"{file}.{to}"


@media.task
def publish(text=None, image=None, **named) -> str:
    shown = ["failed" if isinstance(part, bq.JobFailedError) else part for part in (text, image)]
    return repr([shown, named])


def find_pages(book):
    calls.append(f"find {book}")
    return [f"{book} 1", f"{book} 2"]


@books.task(queue="scans")
def scan(page: str, fails: bool = False) -> str:
    """`fails` applied while the data was written."""
    calls.append(f"scan {page}")
    return page.upper()


@books.task(queue="scans")
def bind(pages: list) -> str:
    calls.append(f"bind {pages}")
    return " + ".join(pages)


@books.task
def digitize(book: str) -> str:
    """The book's name says in which state the job was stored."""
    cover, page = steps.run("find", find_pages, book)
    second_scan = scan.using(delay=PAUSE) if book in ("half done", "cancelled") else scan
    pages = [scan.result_of(cover), second_scan.result_of(page, fails=book == "failed")]
    started = steps.start("all", bind.result_of(pages))
    bound = started.result()
    if book == "sleeping":
        steps.sleep("dry", PAUSE)
    return bound


@books.task
def print_editions(book: str) -> list:
    """Two pipelines share an input. One had started when the job was stored."""
    cover = scan.result_of(book)
    steps.start("cover", cover)
    early = steps.start("early", bind.result_of([cover, "early"]))
    steps.sleep("sell", PAUSE)
    late = steps.start("late", bind.result_of([cover, bind.result_of([cover, "late"])]))
    return [early.result(), late.result()]


def describe(job):
    return {
        "state": job.state,
        "outcome": job.result(timeout=0) if job.state == "completed" else job.failed_reason,
        "counts": told(job.flow().counts(), "completed failed total"),
    }


def describe_with_steps(job):
    return describe(job) | {"steps": [step.name for step in job.steps()]}


def run_and_repair(h, tasks, list_jobs, describe):
    """Runs what can run, and then retries the other pipelines. None may be added twice."""
    with tasks.on(h.manager), tasks.workers():
        calls.clear()
        h.advance(hours=3)
        found = {"calls": sorted(calls)}
        found["states"] = {job.custom_id: describe(job) for job in list_jobs()}
        calls.clear()
        found["retried"] = {
            job.custom_id: job.flow().retry(include_cancelled=True)
            for job in list_jobs()
            if job.state != "completed"
        }
        h.run_until_idle()
        found["calls after a retry"] = sorted(calls)
        found["states after a retry"] = {job.custom_id: describe(job) for job in list_jobs()}
    return found


def run_pipelines(h):
    def last_jobs():
        return [job for job in h.manager.iter_jobs("media") if job.custom_id]

    return run_and_repair(h, media, last_jobs, describe)


def run_books(h):
    return run_and_repair(h, books, lambda: list(h.manager.iter_jobs("books")), describe_with_steps)
