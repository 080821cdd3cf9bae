import time

from bunqueue_py import Queue, QueueManager, Worker

manager = QueueManager()
mail = Queue("mail", manager)

def welcome(job):
    return f"welcome {job.data}"


with Worker(mail, {"welcome": welcome, "*": lambda job: f"other: {job.name}"}, concurrency=2):
    print(mail.add("welcome", "ada").result(timeout=10))
    print(mail.add("bill").result(timeout=10))

from bunqueue_py import BatchOptions, RateLimited


def polite(job):
    if job.data == "busy" and job.timeline[-2].state != "released":
        raise RateLimited(0.05)
    return "sent"


with Worker(mail, polite):
    print(mail.add("mail", "busy").result(timeout=10), mail.dlq.stats().total)  # sent 0

import asyncio


async def fetch(job):
    await asyncio.sleep(0.01)
    return job.data * 2


async def main():
    async with Worker(mail, fetch, concurrency=100):
        jobs = [await manager.aio.push(mail, n) for n in range(200)]
        return sum([await job for job in jobs])


print(asyncio.run(main()))  # 39800

def together(jobs):
    return [job.data if job.data else ValueError("empty") for job in jobs]


with Worker(mail, together, batch=BatchOptions(10, max_wait=0.02)):
    jobs = mail.add_bulk([("n", 1), ("n", 2)])
    print([job.result(timeout=10) for job in jobs])  # [1, 2]

def patient(job):
    while not job.cancelled.wait(0.01):
        pass
    return job.cancelled.reason


with Worker(mail, patient) as worker:
    job = mail.add("n")
    while job.refresh().state != "active":
        time.sleep(0.01)
    print(worker.cancel(job, "not needed"), job.refresh().failed_reason)  # True cancelled

from bunqueue_py import WaitTimeoutError

idle = Queue("idle", manager)
try:
    idle.add("n").result(timeout=0.01)
except WaitTimeoutError as error:
    print(error)  # job 0190... did not finish ...: it is waiting; no worker runs for queue 'idle'

def slow(job):
    time.sleep(0.3)


worker = Worker(mail, slow).start()
job = mail.add("slow")
while job.refresh().state != "active":
    time.sleep(0.01)
print(worker.close(timeout=0.05))  # False
print(worker.unfinished == [job.id], job.refresh().state)  # True waiting

manager.close()
