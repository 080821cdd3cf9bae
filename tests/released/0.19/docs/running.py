from bunqueue_py import Recycle, Tasks

tasks = Tasks("jobs.db")
tasks.worker_options(concurrency=8, max_hung=8)  # for all queues
tasks.worker_options("gpu", concurrency=1, executor="process", recycle=Recycle(memory_mib=4096))

from bunqueue_py import RateLimit

tasks.limits("emails", rate_limit=RateLimit(10, per=60), concurrency=2)

import asyncio

from bunqueue_py import Tasks

tasks = Tasks("queries.db")
shared: dict[str, asyncio.Semaphore] = {}


@tasks.lifespan
async def pool():
    shared["slots"] = asyncio.Semaphore(2)
    yield
    shared.clear()


@tasks.task
async def query():
    async with shared["slots"]:
        return 7


with tasks.workers():
    assert query.delay().result(timeout=10) == 7
