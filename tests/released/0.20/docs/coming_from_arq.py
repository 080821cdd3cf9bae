import asyncio

from bunqueue_py import Tasks

tasks = Tasks("jobs.db", attempts=5)


async def count_words(text):
    return len(text.split())


@tasks.task(no_retry_on=Exception)
async def count(text):
    return await asyncio.wait_for(count_words(text), timeout=300)


async def main():
    async with tasks.workers(concurrency=10):
        job = await count.aio.delay("one two three")
        assert await job == 3


asyncio.run(main())
