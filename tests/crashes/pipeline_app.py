"""The application of `pipeline_rounds.py`. The caller runs `add_pipelines`.

It runs in the folder of the rounds, where it writes the file `ledger`.
"""

import asyncio
import os
import random
import time
from contextlib import suppress
from itertools import count

from bunqueue_py import ManagerConfig, StorageError, Tasks

STORAGE = "PIPELINE_ROUNDS_STORAGE"
QUEUES = ("downloads", "conversions")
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
    return f"file of {pipeline}"


@tasks.task(queue="conversions")
async def convert(pipeline, file, number):
    await asyncio.sleep(random.choice([0, 0, 0.01]))
    return f"{file} as {number}"


@tasks.task(queue="downloads")
def merge(pipeline, file, parts):
    write("merged", pipeline)
    return [file, *parts]


def add_pipeline(pipeline):
    width = random.randint(2, 30)
    file = download.result_of(pipeline)
    parts = [convert.result_of(pipeline, file, number) for number in range(width)]
    write("adding", tasks.manager.health().owner, pipeline, width)
    job = merge.delay(pipeline, file, parts)
    write("added", pipeline, job.id)


def add_pipelines():
    # Only a crash of the PostgreSQL server may fail a call. A file's next owner must answer it.
    tolerated = [StorageError] if os.environ[STORAGE].startswith("postgresql:") else []
    for number in count():
        with suppress(*tolerated):
            counts = tasks.manager.counts()
            if counts.total - counts.completed - counts.active < MAX_UNFINISHED:
                add_pipeline(f"{os.getpid()}-{number}")
        time.sleep(0.02)
