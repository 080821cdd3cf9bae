from bunqueue_py import Queue, QueueManager, Worker

manager = QueueManager()
mail = Queue("mail", manager)


def welcome(job):
    return f"welcome {job.data}"


with Worker(mail, welcome, concurrency=2):
    print(mail.add("welcome", "ada").result(timeout=10))  # welcome ada

import asyncio


async def fetch(job):
    await asyncio.sleep(0.01)
    return job.data * 2


async def main():
    async with Worker(mail, fetch, concurrency=100):
        jobs = [await mail.aio.add("fetch", n) for n in range(200)]
        return sum([await job for job in jobs])


print(asyncio.run(main()))  # 39800

import time


async def convert(job):
    work = asyncio.create_task(asyncio.to_thread(time.sleep, job.data))
    try:
        return await asyncio.shield(work)
    finally:
        await asyncio.wait([work])


with Worker(mail, convert, concurrency=1):
    began = time.monotonic()
    mail.add("slow", 0.5, timeout=0.2, attempts=1)
    mail.add("next", 0).result(timeout=10)
    assert time.monotonic() - began > 0.4

from bunqueue_py import BatchOptions


def together(jobs):
    return [job.data if job.data else ValueError("empty") for job in jobs]


with Worker(mail, together, batch=BatchOptions(10, max_wait=0.02)):
    jobs = mail.add_bulk([("n", 1), ("n", 2)])
    print([job.result(timeout=10) for job in jobs])  # [1, 2]
manager.close()
