"""Counts the words and links on the first pages of the manual: python examples/quickstart.py

Each file is one job. One job fails once and is retried. One file is a picture, so its job can never
succeed and becomes a dead letter.
"""

import logging
import sys
import time
from pathlib import Path

from bunqueue_py import Job, Queue, QueueManager, UnrecoverableError, Worker, as_completed

DOCS = Path(__file__).resolve().parents[1] / "docs"


def count(job: Job) -> tuple[int, int]:
    time.sleep(0.2)  # stands for a slow network drive, which also fails once
    if job.data == "core/queues.md" and job.attempt == 1:
        raise ConnectionError("the drive did not answer")
    try:
        text = (DOCS / job.data).read_text(encoding="utf-8")
    except UnicodeDecodeError:
        raise UnrecoverableError("not a text file") from None  # a retry would not help
    return len(text.split()), text.count("](")


if __name__ == "__main__":
    logging.disable(logging.ERROR)  # without this line, the failures are logged as they happen
    paths = [*DOCS.glob("*.md"), *DOCS.glob("core/*.md")]
    names = ["pictures/queues.png", *sorted(path.relative_to(DOCS).as_posix() for path in paths)]

    manager = QueueManager()  # in memory; QueueManager("jobs.db") keeps jobs across restarts
    pages = Queue("pages", manager, defaults={"attempts": 3})  # retried with exponential back-off
    enqueued = (pages.add("count", name) for name in names)  # a job for each file

    rows = []
    problems = []
    with manager, Worker(pages, count, concurrency=4):
        # Read each job as it finishes, because the queue keeps only the newest results.
        for done, job in enumerate(as_completed(enqueued), start=1):
            name = job.data
            if job.refresh().state == "completed":
                rows.append((*job.result(), name, job.attempt))
            outcome = "dead letter" if job.state == "failed" else "retried"
            problems += [f"{outcome}: {name} ({attempt.error})" for attempt in job.failed_attempts]
            if sys.stdout.isatty() or done == len(names):
                bar = ("#" * (40 * done // len(names))).ljust(40, ".")
                print(f"[{bar}] {done} of {len(names)} files", end="\r", flush=True)

    print(f"\n\n{'longest pages':<24}  {'words':>6}  {'links':>5}  {'attempts':>8}")
    for words, links, name, attempts in sorted(rows, reverse=True)[:8]:
        print(f"{name:<24}  {words:>6,}  {links:>5}  {attempts:>8}")
    print(f"... and {len(rows[8:])} more\n")
    print("\n".join(problems))
