"""A process of `sequence_rounds.py`: it adds numbered jobs to sequences of its own, runs the jobs
of all processes, and retries dead letters. Its arguments are the storage, the ledger and a name."""

import logging
import os
import random
import sys
import time
from contextlib import suppress
from itertools import count

from bunqueue_py import JobSpec, Queue, QueueManager, StorageError, UnrecoverableError, Worker

SEQUENCES = 4
BACKLOG = 100
OPTIONS = {"attempts": 1000, "backoff": 0, "remove_on_complete": True}


def main(storage, ledger_path, name):
    logging.disable()
    ledger = os.open(ledger_path, os.O_WRONLY | os.O_APPEND)

    def write(what, sequence, number):
        os.write(ledger, f"\n{what} {sequence} {number} {name};".encode())

    def apply(job):
        write("started", job.sequence, job.data)
        time.sleep(random.choice([0, 0, 0, 0.005]))
        chance = random.random()
        write("failed" if chance < 0.1 else "ended", job.sequence, job.data)
        if chance < 0.1:
            raise UnrecoverableError("held") if chance < 0.02 else OSError("retried")

    queue = Queue("events", QueueManager(storage, share=True))
    # The short lock lets PostgreSQL notice a killed worker soon.
    Worker(queue, apply, concurrency=3, lock_duration=4).start()
    sequences = [f"{name}-{n}" for n in range(SEQUENCES)]
    numbers = count()
    while True:
        with suppress(StorageError):
            queue.dlq.retry_all()
        if os.path.exists(f"{ledger_path}.finish") or len(queue) > BACKLOG * len(sequences):
            time.sleep(0.02)
            continue
        number = next(numbers)
        queue.add_bulk([JobSpec("apply", number, sequence=each, **OPTIONS) for each in sequences])
        for sequence in sequences:
            write("accepted", sequence, number)


if __name__ == "__main__":
    main(*sys.argv[1:])
