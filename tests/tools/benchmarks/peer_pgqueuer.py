"""Batches on PostgreSQL, beside pgqueuer on a server of their own with stock settings.

pgqueuer runs with asyncpg, the faster of its drivers. Workers are timed to their last handler.
"""

from __future__ import annotations

import asyncio
import json
import statistics
from contextlib import asynccontextmanager, contextmanager
from time import perf_counter, sleep

import asyncpg
import pgqueuer
import psycopg
from harness import PAYLOAD, Row, Settings, rounds, turned
from pgqueuer.types import QueueExecutionMode

from bunqueue_py import Queue, QueueManager, Worker
from tests.support.postgres_server import Server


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
                queue.add_bulk([("job", PAYLOAD)] * size)
            return perf_counter() - begun

    def work(self, batches, size):
        jobs = batches * size
        with new_queue(self.address) as queue:
            queue.add_bulk([("job", PAYLOAD)] * jobs)
            begun, moments = perf_counter(), []
            with Worker(
                queue, lambda job: job.data and moments.append(perf_counter()), prefetch=size
            ):
                while len(moments) < jobs:  # `wait_until_empty` would keep asking the server
                    sleep(0.1)
        assert len(moments) == jobs
        return moments[-1] - begun


class Theirs:
    def __init__(self, address):
        self.address = address

    @asynccontextmanager
    async def queries(self):
        connection = await asyncpg.connect(self.address)
        queries = pgqueuer.Queries(pgqueuer.AsyncpgDriver(connection))
        await queries.install()
        yield queries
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

    async def work(self, batches, size):
        jobs = batches * size
        async with self.queries() as queries:
            await self.enqueue(queries, jobs)
            manager, moments = pgqueuer.QueueManager(queries), []

            @manager.entrypoint("job")
            async def handle(job):
                json.loads(job.payload)
                moments.append(perf_counter())

            begun = perf_counter()
            await manager.run(mode=QueueExecutionMode.drain, batch_size=size)
            assert len(moments) == jobs
            return moments[-1] - begun


def measure(settings: Settings) -> list[Row]:
    n = settings.size(quick=1, full=3)
    races = [
        ("add 1,000", "add", 8 * n, 1_000, 1.2, 2),
        ("worker, batches of 200", "work", 30 * n, 200, 0.8, 1.2),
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
            ratios = [b / a for a, b in zip(took["ours"], took["theirs"], strict=True)]
            rates = [f"{count * size / statistics.median(took[side]):,.0f}/s" for side in sides]
            note = "; pgqueuer ".join(rates)
            rows.append(
                Row(f"PostgreSQL, {name}", "x pgqueuer", ratios, "higher", floor, aim, note)
            )
    return rows
