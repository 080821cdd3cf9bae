"""PostgreSQL, beside pgqueuer on a server of their own with stock settings.

pgqueuer runs with asyncpg, the faster of its drivers.
Workers are timed to their last handler. Adder and worker
have connections of their own, so a job is announced through the server.
"""

from __future__ import annotations

import asyncio
import json
import statistics
from contextlib import asynccontextmanager, contextmanager
from queue import SimpleQueue
from time import perf_counter, sleep

import asyncpg
import pgqueuer
import psycopg
from harness import PAYLOAD, Row, Settings, rounds, turned
from pgqueuer.types import QueueExecutionMode

from bunqueue_py import Queue, QueueManager, Worker
from tests.support.postgres_server import Server

PAUSE_S = 0.03


@contextmanager
def new_queue(address, **options):
    with psycopg.connect(address, autocommit=True) as connection:
        connection.execute("drop schema if exists bunqueue cascade")
    with QueueManager(address, **options) as manager:
        yield Queue("q", manager)


class Ours:
    """Each method returns seconds."""

    def __init__(self, address):
        self.address = address

    def add(self, calls, size):
        with new_queue(self.address) as queue:
            queue.add("job", PAYLOAD)
            begun = perf_counter()
            for _ in range(calls):
                queue.add("job", PAYLOAD) if size == 1 else queue.add_bulk(
                    [("job", PAYLOAD)] * size
                )
            return perf_counter() - begun

    def work(self, jobs, batches):
        options = {"prefetch": 200} if batches else {"prefetch": 1, "concurrency": 16}
        with new_queue(self.address) as queue:
            queue.add_bulk([("job", PAYLOAD)] * jobs)
            begun, moments = perf_counter(), []
            with Worker(queue, lambda job: job.data and moments.append(perf_counter()), **options):
                while len(moments) < jobs:  # `wait_until_empty` would keep asking the server
                    sleep(0.1)
        assert len(moments) == jobs
        return moments[-1] - begun

    def latency(self, jobs, _):
        started, found = SimpleQueue(), []
        with (
            new_queue(self.address) as queue,
            QueueManager(self.address) as other,
            Worker(Queue("q", other), lambda job: started.put(perf_counter())),
        ):
            for _ in range(jobs):
                sleep(PAUSE_S)
                begun = perf_counter()
                queue.add("job", PAYLOAD)
                found.append(started.get() - begun)
        return statistics.median(found)


class Theirs:
    def __init__(self, address):
        self.address = address

    @asynccontextmanager
    async def queries(self, *, install=True):
        connection = await asyncpg.connect(self.address)
        queries = pgqueuer.Queries(pgqueuer.AsyncpgDriver(connection))
        if install:
            await queries.install()
        yield queries
        if install:
            await queries.uninstall()
        await connection.close()

    async def enqueue(self, queries, size):
        payloads = [json.dumps(PAYLOAD).encode() for _ in range(size)]
        await queries.enqueue(["job"] * size, payloads, [0] * size)

    async def add(self, calls, size):
        async with self.queries() as queries:
            await self.enqueue(queries, 1)
            begun = perf_counter()
            for _ in range(calls):
                await self.enqueue(queries, size)
            return perf_counter() - begun

    async def work(self, jobs, batches):
        # it wants twice as many slots as it claims at once
        options = {"batch_size": 200} if batches else {"batch_size": 8, "max_concurrent_tasks": 16}
        async with self.queries() as queries:
            await self.enqueue(queries, jobs)
            manager, moments = pgqueuer.QueueManager(queries), []

            @manager.entrypoint("job")
            async def handle(job):
                json.loads(job.payload)
                moments.append(perf_counter())

            begun = perf_counter()
            await manager.run(mode=QueueExecutionMode.drain, **options)
            assert len(moments) == jobs
            return moments[-1] - begun

    async def latency(self, jobs, _):
        async with self.queries() as queries, self.queries(install=False) as other:
            manager, started, found = pgqueuer.QueueManager(other), asyncio.Queue(), []

            @manager.entrypoint("job")
            async def handle(job):
                started.put_nowait(perf_counter())

            running = asyncio.create_task(manager.run())
            for _ in range(jobs):
                await asyncio.sleep(PAUSE_S)
                begun = perf_counter()
                await self.enqueue(queries, 1)
                found.append(await started.get() - begun)
            manager.shutdown.set()
            await running
        return statistics.median(found)


def measure(settings: Settings) -> list[Row]:
    """A row for each promise."""
    n = settings.size(quick=1, full=3)
    races = [
        ("add one", "add", 500 * n, 1, 1.0, 1.3),
        ("add 1,000", "add", 8 * n, 1_000, 1.2, 2),
        ("worker, batches of 200", "work", 6_000 * n, True, 0.8, 1.2),
        ("worker, 16 slots", "work", 1_500 * n, False, 1.2, 2),
        ("add to handler", "latency", 30 * n, None, 1.2, 0.8),
    ]
    rows = []
    with Server() as server:
        sides = {"ours": Ours(server.address), "theirs": Theirs(server.address)}
        for name, method, count, size, floor, aim in races:
            took = {side: [] for side in sides}
            for number in rounds(settings, name):
                for side in turned(list(sides), number):
                    found = getattr(sides[side], method)(count, size)
                    took[side].append(found if side == "ours" else asyncio.run(found))
            ratios = [a / b for a, b in zip(took["ours"], took["theirs"], strict=True)]
            medians = [statistics.median(took[side]) for side in sides]
            if method == "latency":
                better, shown = "lower", [f"{s * 1000:.1f} ms" for s in medians]
            else:
                better, shown = "higher", [f"{count * (size or 1) / s:,.0f}/s" for s in medians]
                ratios = [1 / ratio for ratio in ratios]
            note = "; pgqueuer ".join(shown)
            rows.append(Row(f"PostgreSQL, {name}", "x pgqueuer", ratios, better, floor, aim, note))
    return rows
