"""Whether a job costs more in a crowded queue, and 10,000 async jobs at once beside arq."""

from __future__ import annotations

import asyncio
import importlib.util
import json
import logging
import shutil
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from time import process_time

from harness import Row, Settings, each_round, in_child, peak_mib
from services import Command, application, bunqueue_run, redis, run_script, worker

from bunqueue_py import Deduplication, Job, JobSpec, Queue, QueueManager, Worker
from tests.support.postgres_server import Server, find_programs

DAY = 86_400
SHORT_JOBS = 1_000
CROWDS = ("running jobs", "waits", "queues", "schedulers", "groups", "keys")

WORK = """
import asyncio, pathlib, time

starts = []

async def work(context=None):
    if not starts:
        pathlib.Path("first").write_text(str(time.time()))
    starts.append(None)
    await asyncio.sleep(1)
    return 1
"""
OURS = """
from bunqueue_py import Queue, Tasks

tasks = Tasks({where!r})
task = tasks.task(timeout=120)(work)

def add():
    Queue("default", tasks.manager).add_bulk([task.spec() for _ in range({jobs})])

def wait():
    while tasks.manager.counts("default").completed < {jobs}:
        time.sleep(0.1)
"""
ARQ = """
import arq, redis

class Settings:
    functions = [work]
    redis_settings = arq.connections.RedisSettings(unix_socket_path={where!r})
    max_jobs = {jobs}
    job_timeout = 120

async def add_all():
    pool = await arq.create_pool(Settings.redis_settings)
    for _ in range({jobs}):
        await pool.enqueue_job("work")

def add():
    asyncio.run(add_all())

def wait():
    server = redis.Redis(unix_socket_path={where!r})
    while server.zcard("arq:queue"):
        time.sleep(0.1)
"""


def add_crowd(queue: Queue, crowd: str, size: int) -> list[Job]:
    """Returns the jobs to wait for."""
    if crowd == "waits":
        return queue.add_bulk([JobSpec("later", delay=DAY)] * size)
    for name in map(str, range(size)):
        if crowd == "running jobs":
            queue.add("long", timeout=DAY)
        elif crowd == "queues":
            queue.manager.push(name)
        elif crowd == "schedulers":
            queue.schedulers.upsert(name, every=DAY)
        elif crowd == "groups":
            queue.add("later", group=name, delay=DAY)
        else:
            queue.add("later", deduplication=Deduplication(name), delay=DAY)
    return []


async def cost_of_a_job(crowd: str, size: int) -> float:
    """The CPU seconds in which a short job is added, run and awaited, in memory."""
    release = asyncio.Event()

    async def handle(job: Job) -> None:
        if job.name == "long":
            await release.wait()

    with QueueManager() as manager:
        queue = Queue("q", manager)
        waits = [asyncio.ensure_future(job) for job in add_crowd(queue, crowd, size)]
        async with Worker(queue, handle, concurrency=size + 1):
            await queue.add("short")
            began = process_time()
            for _ in range(SHORT_JOBS):
                await queue.add("short", timeout=DAY)
            seconds = process_time() - began
            release.set()
        for wait in waits:
            wait.cancel()
    return seconds / SHORT_JOBS


def ratios(size: int) -> dict[str, float]:
    def cost(crowd: str, size: int) -> float:
        return in_child(Path(__file__).name, crowd, size)["seconds"]

    return {crowd: cost(crowd, size) / cost(crowd, size // 10) for crowd in CROWDS}


@contextmanager
def deployed(side: str, jobs: int) -> Iterator[tuple[Path, Command]]:
    with application("") as folder, ExitStack() as stack:
        source = OURS
        command = bunqueue_run(jobs)
        where = "jobs.db"
        if side == "PostgreSQL":
            where = stack.enter_context(Server()).address
        elif side == "arq":
            source = ARQ
            command = Command("arq app.Settings", "Starting worker")
            where = stack.enter_context(redis(folder))
        (folder / "app.py").write_text(WORK + source.format(where=where, jobs=jobs))
        yield folder, command


def all_at_once(sides: list[str], jobs: int) -> dict[str, float]:
    found = {}
    for side in sides:
        with deployed(side, jobs) as (folder, command):
            run_script(folder, "import app; app.add()")
            with worker(folder, command) as process:
                ended = run_script(folder, "import app, time; app.wait(); print(time.time())")
                found[f"{side}, s"] = float(ended) - float((folder / "first").read_text())
                found[f"{side}, MiB"] = peak_mib(process.pid)
    return found


def measure(settings: Settings) -> list[Row]:
    size = settings.size(quick=2_000, full=10_000)
    found = each_round("growth", settings, partial(ratios, size - 1))
    unit = "times a tenth"
    rows = [Row(f"job beside {size:,} {crowd}", unit, found[crowd], floor=2) for crowd in CROWDS]
    if sys.platform != "linux":
        return rows
    sides = ["SQLite"]
    if find_programs():
        sides.append("PostgreSQL")
    if importlib.util.find_spec("arq") and shutil.which("redis-server"):
        sides.append("arq")
    for name, values in each_round("at once", settings, partial(all_at_once, sides, size)).items():
        side, unit = name.split(", ")
        rows.append(Row(f"{size:,} at once, {side}", unit, values))
    return rows


if __name__ == "__main__":
    # `cost_of_a_job` leaves the jobs of `add_crowd` unfinished on purpose. Hide the warning that
    # the manager logs about them when it closes.
    logging.disable(logging.WARNING)
    print(json.dumps({"seconds": asyncio.run(cost_of_a_job(sys.argv[1], int(sys.argv[2])))}))
