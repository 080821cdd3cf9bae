"""Counts the words and links on each page of the manual: python examples/quickstart.py

Each file is one job. One job fails once and is retried. One file is a picture, so its job can never
succeed and becomes a dead letter.
"""

import logging
import time
from pathlib import Path

from bunqueue_py import QueueManager, Tasks, UnrecoverableError, as_completed, current_job

DOCS = Path(__file__).resolve().parents[1] / "docs"

tasks = Tasks(QueueManager())  # in memory; Tasks("jobs.db") keeps jobs across restarts


@tasks.task(attempts=3)  # retried with exponential back-off
def count(name: str) -> tuple[int, int]:
    time.sleep(0.2)  # stands for a slow network drive, which also fails once
    if name == "jobs.md" and current_job(required=True).attempt == 1:
        raise ConnectionError("the drive did not answer")
    try:
        text = (DOCS / name).read_text(encoding="utf-8")
    except UnicodeDecodeError:
        raise UnrecoverableError("not a text file") from None  # a retry would not help
    return len(text.split()), text.count("](")


if __name__ == "__main__":
    logging.disable(logging.ERROR)  # without this line, the failures are logged as they happen
    names = ["pictures/queues.png", *sorted(path.name for path in DOCS.glob("*.md"))]
    jobs = [count.delay(name) for name in names]  # enqueue a job for each file

    with tasks.workers(concurrency=4):
        for done, _ in enumerate(as_completed(jobs), start=1):
            bar = ("#" * done).ljust(len(jobs), ".")
            print(f"[{bar}] {done} of {len(jobs)} files", end="\r", flush=True)

    jobs = [job.refresh() for job in jobs]
    completed = [job for job in jobs if job.state == "completed"]
    completed.sort(key=lambda job: job.result(), reverse=True)
    print(f"\n\n{'longest pages':<20}  {'words':>6}  {'links':>5}  {'attempts':>8}")
    for job in completed[:8]:
        words, links = job.result()
        print(f"{job.data['name']:<20}  {words:>6,}  {links:>5}  {job.attempt:>8}")
    print(f"... and {len(completed) - 8} more\n")

    for job in jobs:
        outcome = "dead letter" if job.state == "failed" else "retried"
        for attempt in job.failed_attempts:
            print(f"{outcome}: {job.data['name']} ({attempt.error})")
