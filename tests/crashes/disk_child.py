"""A process of `disk_rounds.py`. It adds and runs jobs, fills its disk, and forks.

`disk_child.py PATH SEED SHARE`. It writes lines to stdout, each at once: `accepted KEY` or
`refused KEY` for an add, `done KEY` for a result, `ready`, `forked`, and `problem TEXT`.
"""

import logging
import os
import random
import resource
import sys
import threading
import time
from contextlib import suppress
from itertools import count

from bunqueue_py import ManagerConfig, QueueManager, StorageError, WaitTimeoutError, Worker
from bunqueue_py.core import commit_coordinator
from bunqueue_py.sqlite import journal

path, seed, shares = sys.argv[1], int(sys.argv[2]), sys.argv[3] == "share"


def note(what, text=""):
    os.write(1, f"{what} {text}\n".encode())


def add(manager, key, dice):
    data = "x" * dice.choice([10, 3000, 20_000, 100_000, 400_000])
    try:
        job = manager.push("jobs", data, name=key, durable=dice.random() < 0.2, attempts=1000)
    except StorageError as error:
        if not error.accepted and "may have taken effect" not in str(error):
            note("refused", key)
        return None
    note("accepted", key)
    return job


def keep_adding(manager, name):
    dice = random.Random(f"{seed} {name}")
    for number in count():
        job = add(manager, f"{seed}-{name}-{number}", dice)
        if job is not None and dice.random() < 0.2:
            with suppress(StorageError, WaitTimeoutError):
                job.result(0.02)
                note("done", job.name)
        time.sleep(0.002)


def limit_disk(size):
    """No file can be written beyond this size. Pipes and the mapped journal are not affected."""
    resource.setrlimit(resource.RLIMIT_FSIZE, (size, resource.RLIM_INFINITY))


def in_child(manager, dice):
    """Uses the file while the parent owns it, and perhaps after the parent's death."""
    limit_disk(resource.RLIM_INFINITY)
    for number in range(3):
        with QueueManager.open_readonly(path) as view:
            view.counts()
        if shares:
            add(manager, f"{seed}-{os.getpid()}-{number}", dice)
        time.sleep(dice.uniform(0, 0.1))


def main():
    logging.disable()
    threading.excepthook = lambda raised: note("problem", repr(raised.exc_value))
    commit_coordinator.MAX_DISK_RETRY = commit_coordinator.FIRST_DISK_RETRY = 0.02
    assert journal.HALF < 3 * 400_000, "the adds must be able to fill the journal"
    dice = random.Random(seed)
    manager = QueueManager(path, share=shares, config=ManagerConfig(keep_completed=None))
    Worker("jobs", lambda job: "result", manager=manager).start()
    for name in "ab":
        threading.Thread(target=keep_adding, args=(manager, name)).start()
    note("ready")
    while True:
        time.sleep(dice.uniform(0, 0.1))
        action = dice.choice(["fill", "free", "fork"])
        if action == "fork" and os.fork() == 0:
            try:
                in_child(manager, dice)
            except Exception as error:
                note("problem", repr(error))
            finally:
                os._exit(0)
        elif action == "fork":
            note("forked")
        else:
            limit_disk(dice.choice([1, 100_000]) if action == "fill" else resource.RLIM_INFINITY)


if __name__ == "__main__":
    main()
