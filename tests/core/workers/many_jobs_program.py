"""Runs thousands of async jobs at once in one worker, and prints what happened as JSON.

Arguments: `memory`, `file`, `shared` or `command`; `finish`, `hang` or `progress`; the number of
jobs; and their timeout in seconds. Run it in an empty folder. `MANY_JOBS_AT` replaces the file.
"""

import asyncio
import json
import os
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from bunqueue_py import JobSpec, Queue, QueueManager, Worker

SETUP, ENDING, JOBS, TIMEOUT = os.environ.setdefault("MANY_JOBS", " ".join(sys.argv[1:])).split()
JOBS, TIMEOUT = int(JOBS), float(TIMEOUT)
STORAGE = os.environ.get("MANY_JOBS_AT", "jobs.db")
REPORT = Path("report.json")

started = []
durations = []
reported = []
all_started = asyncio.Event()
all_reported = asyncio.Event()
reporting = asyncio.Lock()


async def report_progress(job):
    """Makes two quick reports. The run then lasts until every job has made its reports."""
    async with reporting:  # The calls block, so let the loop do other work between two jobs.
        job.update_progress(1, "first")
        job.update_progress(2, "second")
        await asyncio.sleep(0)
    reported.append(job.data)
    if len(reported) == JOBS:
        all_reported.set()
    await all_reported.wait()


async def handle(job):
    began = time.monotonic()
    started.append(job.data)
    if len(started) == JOBS:
        all_started.set()
    try:
        await all_started.wait()
        if ENDING == "progress":
            await report_progress(job)
        await asyncio.sleep(3_600 if ENDING == "hang" else 1)
        return job.data
    finally:
        durations.append(time.monotonic() - began)
        if len(durations) == JOBS:
            report = {"runs": len(started), "jobs": len(set(started)), "longest": max(durations)}
            REPORT.write_text(json.dumps(report))


async def main(stack):
    path = None if SETUP == "memory" else STORAGE
    manager = stack.enter_context(QueueManager(path, share=SETUP in ("shared", "command")))
    if SETUP == "shared":
        manager = stack.enter_context(QueueManager(path, share="join"))
    queue = Queue("q", manager)
    if ENDING == "progress":
        manager.events.subscribe(lambda event: None, types="progress")
    jobs = queue.add_bulk([JobSpec("call", n, timeout=TIMEOUT, attempts=1) for n in range(JOBS)])
    began = time.monotonic()
    if SETUP == "command":
        command = [sys.executable, "-m", "bunqueue_py", "run", "many_jobs_program:worker"]
        env = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
        stack.callback(stack.enter_context(subprocess.Popen(command, env=env)).terminate)
    else:
        stack.enter_context(Worker(queue, handle, concurrency=JOBS))
    results = await asyncio.gather(*jobs, return_exceptions=True)
    while not REPORT.exists():
        await asyncio.sleep(0.05)
    completed = sum(result == n for n, result in enumerate(results))
    return {"completed": completed, "seconds": time.monotonic() - began}


if __name__ == "__main__":
    with ExitStack() as stack:
        outcome = asyncio.run(main(stack))
    print(json.dumps(outcome | json.loads(REPORT.read_text())))
else:
    worker = Worker(Queue("q", QueueManager(STORAGE, share="join")), handle, concurrency=JOBS)
