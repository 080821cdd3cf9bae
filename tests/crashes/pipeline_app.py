"""The application of `pipeline_rounds.py`. The caller runs `add_pipelines`.

It runs in the folder of the rounds, where it writes the file `ledger`.
"""

import asyncio
import os
import random
import time
from contextlib import suppress
from itertools import count

from bunqueue_py import ManagerConfig, StorageError, Tasks, current_job, steps

STORAGE = "PIPELINE_ROUNDS_STORAGE"
ADDED_BY = "PIPELINE_ROUNDS_ADDED_BY"
QUEUES = ("downloads", "conversions")
PARENTS = "parents"
CONFIG = ManagerConfig(keep_completed=1_000_000, keep_results=1_000_000)
MAX_UNFINISHED = 150

tasks = Tasks(os.environ.get(STORAGE) or "jobs.db", config=CONFIG, attempts=100, backoff=0)
# The short lock lets PostgreSQL notice a killed worker soon.
tasks.worker_options(concurrency=4, lock_duration=3)


def write(*words):
    with open("ledger", "a") as file:
        file.write(f"\n{' '.join(map(str, words))};")


@tasks.task(queue="downloads")
def download(pipeline):
    write("downloaded", pipeline, current_job().id)
    return f"file of {pipeline}"


@tasks.task(queue="conversions")
async def convert(pipeline, file, number):
    await asyncio.sleep(random.choice([0, 0, 0.01]))
    return f"{file} as {number}"


@tasks.task(queue="downloads")
def merge(pipeline, file, parts):
    write("merged", pipeline)
    return [file, *parts]


def inputs(pipeline, width):
    file = download.result_of(pipeline)
    return file, [convert.result_of(pipeline, file, number) for number in range(width)]


@tasks.task(queue=PARENTS)
def start_pipeline(pipeline, width):
    last = merge.result_of(pipeline, *inputs(pipeline, width))
    # The rounds kill a process as soon as they see "adding". Do not write that line in a replay,
    # which adds nothing.
    if not current_job().steps():
        write("adding", tasks.manager.health().owner, pipeline, width)
    child = steps.start("all", last)
    write("added", pipeline, child.id)
    return child.result()


def add_pipeline(pipeline):
    width = random.randint(2, 30)
    if os.environ[ADDED_BY] == "steps":
        start_pipeline.delay(pipeline, width)
        return
    file, parts = inputs(pipeline, width)
    write("adding", tasks.manager.health().owner, pipeline, width)
    job = merge.delay(pipeline, file, parts)
    write("added", pipeline, job.id)


def add_pipelines():
    # With PostgreSQL, a call may fail when the server crashes. With a shared file, no call may
    # fail: if the owner dies, the process that takes over must answer.
    tolerated = [StorageError] if os.environ[STORAGE].startswith("postgresql:") else []
    for number in count():
        with suppress(*tolerated):
            counts = tasks.manager.counts()
            unfinished = counts.total - counts.completed - counts.active
            if unfinished < MAX_UNFINISHED and tasks.manager.counts(PARENTS).waiting < 2:
                add_pipeline(f"{os.getpid()}-{number}")
        time.sleep(0.02)
