"""The script of `checkpoint_rounds.py`: a map with a checkpoint, which checks each of its results.

    python -m tests.crashes.checkpoint_app TASK map|amap ROWS

It runs in the folder of a round, and writes the start of each call to the file `ledger`. The loop's
body blocks while the file `block` exists.
"""

import asyncio
import signal
import sys
import time
from pathlib import Path

from bunqueue_py import Tasks

tasks = Tasks("jobs.db", attempts=1)


def note_start(row):
    with open("ledger", "a") as file:
        file.write(f"{row['n']}\n")


@tasks.task(queue="threads")
def on_thread(row):
    note_start(row)
    time.sleep(0.02)
    return -row["n"]


@tasks.task(queue="coroutines")
async def on_loop(row):
    note_start(row)
    await asyncio.sleep(0.02)
    return -row["n"]


@tasks.task(queue="processes", executor="process")
def in_process(row):
    return on_thread(row)


def check(number, result):
    assert result == -number
    while Path("block").exists():
        time.sleep(0.01)
    return result


async def read_async(results):
    checked = []
    async for result in results:
        checked.append(check(len(checked), result))
    return checked


def main(task, method, count):
    # Each row has a set, whose order differs in each process. The checkpoint must still recognize
    # the row after a restart.
    rows = ({"n": n, "tags": set("abcdef")} for n in range(count))
    with tasks.workers(task.queue, concurrency=4):
        results = getattr(task, method)(rows, checkpoint="answers.db", window=100)
        if method == "amap":
            checked = asyncio.run(read_async(results))
        else:
            checked = [check(number, result) for number, result in enumerate(results)]
    assert len(checked) == count


if __name__ == "__main__":
    # Restore the handler of SIGINT, which a shell makes background programs ignore.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    main(globals()[sys.argv[1]], sys.argv[2], int(sys.argv[3]))
