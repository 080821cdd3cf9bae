"""A process for `failure_rounds.py`: runs tasks that fail, and adds and cancels their jobs."""

import asyncio
import os
import random
import sys
import time

from bunqueue_py import Tasks
from bunqueue_py.core.engine import drafts
from tests.crashes.in_doubt import noting_doubt

STORAGE, LEDGER = "FAILURE_ROUNDS_STORAGE", "FAILURE_ROUNDS_LEDGER"
QUEUES = ("threads", "coroutines", "processes")


def write(line):
    with open(os.environ[LEDGER], "a") as file:
        file.write(f"\n{line};")


def report(job):
    time.sleep(0.002)
    write(f"reported {job.id} {job.failed_reason} {job.data['how']}")


async def report_async(job):
    await asyncio.sleep(0.002)
    write(f"reported {job.id} {job.failed_reason} {job.data['how']}")


def work(how):
    time.sleep(0.01)
    if how == "raises":
        raise OSError("no space")


tasks = Tasks(os.environ.get(STORAGE), attempts=1)


@tasks.task(queue="threads", on_failure=report)
def on_thread(how):
    work(how)


@tasks.task(queue="coroutines", on_failure=report_async)
async def on_loop(how):
    await asyncio.to_thread(work, how)


@tasks.task(queue="processes", executor="process", on_failure=report_async)
def in_process(how):
    work(how)


def add_jobs_for_ever():
    while True:
        task = random.choice([on_thread, on_loop, in_process])
        how = random.choice(["raises", "completes", "cancelled", "expires"])
        if how == "expires":
            # Allow a ttl below the delay, so that no worker can start the job before it expires.
            drafts.check_ttl = lambda *arguments: None
            task.using(delay=60, ttl=0.05).delay(how)
        elif how == "cancelled":
            job = task.after(60, how)
            with noting_doubt(write):
                tasks.manager.cancel(job)
        else:
            task.delay(how)
        time.sleep(0.005)


if __name__ == "__main__":
    # The short lock lets PostgreSQL notice a killed worker soon.
    tasks.workers(lock_duration=2).start()
    write(f"ready {os.getpid()}")
    if sys.argv[1] == "adds":
        add_jobs_for_ever()
    time.sleep(600)
