"""A process for `payload_rounds.py`: adds, changes and runs jobs with long payloads."""

import os
import random
import sys
import time
from zlib import crc32

from bunqueue_py import QueueManager, Tasks, current_job
from bunqueue_py.core.engine import drafts
from bunqueue_py.core.memory.registries import payloads
from tests.crashes.in_doubt import noting_doubt

STORAGE, LEDGER = "FAILURE_ROUNDS_STORAGE", "FAILURE_ROUNDS_LEDGER"


def write(line):
    with open(os.environ[LEDGER], "a") as file:
        file.write(f"\n{line};")


def new_data(how, version):
    # A short payload is stored in the job's row, and a long one in a row of its own. Both sizes
    # occur here, so that some updates move a payload between the two.
    text = random.randbytes(random.choice([100, 3000, 3000, 50_000])).hex()
    return {"how": how, "version": version, "text": text, "checksum": crc32(text.encode())}


def note(event, job_id, data):
    is_intact = crc32(data["text"].encode()) == data["checksum"]
    write(f"{event if is_intact else 'damaged'} {job_id} {data['version']} {data['checksum']}")


def update(job):
    data = new_data(job.data["how"], job.data["version"] + 1)
    note("offered", job.id, data)
    job.update_data(data)
    note("stored", job.id, data)


def work(how, version, text, checksum):
    job = current_job()
    note("ran", job.id, job.data)
    if how == "retries" and job.attempt == 1:
        update(job)
        raise OSError("try again")
    if how == "fails":
        raise OSError("no space")


def report(job):
    note("reported", job.id, job.data)


def add_jobs_for_ever(task, manager):
    # Allow a ttl below the delay, so that no worker can start a job before it expires.
    drafts.check_ttl = lambda *arguments: None
    while True:
        how = random.choice(["completes", "retries", "fails", "updated", "cancelled", "expires"])
        options = {"delay": 3600 if how in ("updated", "cancelled", "expires") else 0.05}
        if how == "expires":
            options["ttl"] = 0.1
        data = new_data(how, 0)
        job = task.using(**options).delay(**data)
        note("stored", job.id, data)
        time.sleep(random.uniform(0, 0.02))
        if how == "updated":
            update(job)
            with noting_doubt(write):
                job.promote()
        elif how == "cancelled":
            with noting_doubt(write):
                manager.cancel(job)


def main(role):
    payloads.RECENT_BYTES = 0
    # A keeper would not have the setting above, so this process owns the file itself.
    os.environ["BUNQUEUE_KEEPER"] = "0"
    manager = QueueManager(os.environ[STORAGE], share=True)
    tasks = Tasks(manager)
    task = tasks.task(name="work", attempts=3, backoff=0.03, on_failure=report)(work)
    tasks.workers().start()
    write(f"ready {os.getpid()}")
    if role == "adds":
        add_jobs_for_ever(task, manager)
    time.sleep(600)


if __name__ == "__main__":
    main(sys.argv[1])
