import asyncio

from bunqueue_py import Tasks

tasks = Tasks("jobs.db", attempts=1, timeout=300)


@tasks.task
async def count(text):
    return len(text.split())


async def main():
    async with tasks.workers(concurrency=10):
        job = await count.aio.delay("one two three")
        assert await job == 3


asyncio.run(main())
