"""The application of `once_rounds.py`: tasks with `at_most_once`, and a thread that adds jobs.

It runs in the folder of the rounds, where it writes the file `ledger` and looks for orders.
"""

import asyncio
import os
import random
import threading
import time
from contextlib import suppress
from pathlib import Path

from bunqueue_py import ManagerClosedError, ManagerConfig, StorageError, Tasks, current_job

STORAGE, WORKER = "ONCE_ROUNDS_STORAGE", "ONCE_ROUNDS_WORKER"
QUEUES = ("threads", "coroutines", "processes")
CONCURRENCY = 2
PREFETCH = 10
CONFIG = ManagerConfig(keep_completed=1_000_000)

# `attempts=5` is deliberate: `at_most_once=True` on each task must override this default.
tasks = Tasks(os.environ.get(STORAGE) or "jobs.db", config=CONFIG, attempts=5, backoff=0)
# The short lock lets PostgreSQL notice a killed worker soon.
tasks.worker_options(concurrency=CONCURRENCY, lock_duration=3)
tasks.worker_options("threads", prefetch=PREFETCH)
tasks.worker_options("processes", prefetch=PREFETCH)


def write(what, job):
    with open("ledger", "a") as file:
        file.write(f"\n{job.id} {what} {os.environ[WORKER]} {job.queue};")


def report(job):
    write("reported", job)


def start():
    """Returns for how many seconds the job works."""
    write("started", current_job())
    if Path(f"hang {os.environ[WORKER]}").exists():
        write("hangs", current_job())
        return 600
    return random.choice([0, 0, 0.02])


def end(raises):
    write("ended", current_job())
    if raises:
        raise OSError("the card was declined")


@tasks.task(queue="threads", at_most_once=True, on_failure=report)
def on_thread(raises):
    time.sleep(start())
    end(raises)


@tasks.task(queue="coroutines", at_most_once=True, on_failure=report)
async def on_loop(raises):
    await asyncio.sleep(start())
    end(raises)


@tasks.task(queue="processes", executor="process", at_most_once=True, on_failure=report)
def in_process(raises):
    time.sleep(start())
    end(raises)


def refill(task):
    """Keeps so many jobs waiting that the workers can prefetch."""
    if tasks.manager.counts(task.queue).waiting < 4 * PREFETCH:
        specs = [task.spec(random.random() < 0.1) for _ in range(4 * PREFETCH)]
        for job in tasks.manager.push_batch(task.queue, specs):
            write("accepted", job)


def add_jobs():
    while not Path("finish").exists():
        for task in (on_thread, on_loop, in_process):
            with suppress(StorageError, ManagerClosedError):
                refill(task)
        time.sleep(0.05)


@tasks.lifespan
def start_adding_jobs():
    # The child processes run the lifespan too. Only the main process, which leads the process
    # group, adds jobs.
    if os.getpid() == os.getpgrp():
        threading.Thread(target=add_jobs, daemon=True).start()
    yield
