"""A worker process that one job kills: `python poison_child.py STORAGE KIND`."""

import asyncio
import os
import sys
import time

from bunqueue_py import BatchOptions, Queue, QueueManager, Worker

RUN_S = {"quick": 0, "quick poison": 0, "slow poison": 0.1, "slow": 0.2}


def die_if_poison(job):
    if "poison" in job.name:
        os.kill(os.getpid(), 9)


def handle(job):
    if RUN_S[job.name]:
        time.sleep(RUN_S[job.name])
    die_if_poison(job)


async def handle_async(job):
    await asyncio.sleep(RUN_S[job.name])
    die_if_poison(job)


def handle_batch(jobs):
    for job in jobs:
        die_if_poison(job)


OPTIONS = {
    "threads": (handle, {"concurrency": 3}),
    "prefetch": (handle, {"prefetch": 50}),
    "async": (handle_async, {"concurrency": 3}),
    "process batch": (
        handle_batch,
        {"executor": "process", "batch": BatchOptions(size=8, max_wait=0)},
    ),
}


def main(storage, kind):
    handler, options = OPTIONS[kind]
    with QueueManager(storage, share="://" not in storage) as manager:
        queues = [Queue(name, manager) for name in ("a", "b")]
        for queue in queues:
            Worker(queue, handler, **options).start()
        for queue in queues:
            queue.wait_until_empty(60)


if __name__ == "__main__":
    main(*sys.argv[1:])
