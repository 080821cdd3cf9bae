from bunqueue_py import Queue, QueueManager, Worker

manager = QueueManager()
mail = Queue("mail", manager)


def welcome(job):
    return f"welcome {job.data}"


with Worker(mail, welcome, concurrency=2):
    print(mail.add("welcome", "ada").result(timeout=10))  # welcome ada

def logged(job):
    print(job.name, "starts")
    try:
        yield
    finally:
        print(job.name, "has ended")

def refuse(job):
    raise ConnectionError("mailbox is full")


def tell_support(job):
    print(f"no mail for {job.data}: {job.error}")


with Worker(mail, refuse, on_failure=tell_support):
    mail.add("welcome", "ada", attempts=2, backoff=0.1)
    mail.wait_until_empty(timeout=10)

for entry in mail.dlq.entries():  # the first 100
    print(entry.job.data, entry.reason, entry.error)  # The reason is max_attempts_exceeded.

assert len(mail.dlq) == 1
with Worker(mail, welcome):  # The cause has been fixed.
    assert mail.dlq.retry_all(error="mailbox") == 1
    mail.wait_until_empty(timeout=10)

def import_rows(job):
    for done, row in enumerate(job.data, 1):
        job.cancelled.raise_if_set()
        job.update_progress(100 * done / len(job.data), f"imported {row}")

calls = Queue("calls", manager)
calls.limits.set_rate_limit(100, per=60)  # at most 100 starts in any 60 seconds
calls.limits.set_concurrency(8)  # None removes this limit, and clear_rate_limit() the other
calls.groups["acme"].set_rate_limit(10, per=1)  # for this customer only

with Worker(calls, lambda job: "synced", concurrency=8, group_concurrency=1):
    for customer in ("acme", "acme", "bolt"):
        calls.add("sync", customer, group=customer)
    calls.wait_until_empty(timeout=10)

import asyncio


async def fetch(job):
    await asyncio.sleep(0.01)
    return job.data * 2


async def main():
    async with Worker(mail, fetch, concurrency=100):
        jobs = [await mail.aio.add("fetch", n) for n in range(200)]
        return sum([await job for job in jobs])


print(asyncio.run(main()))  # 39800

from bunqueue_py import BatchOptions


def together(jobs):
    return {job: job.data or ValueError("empty") for job in jobs}


with Worker(mail, together, batch=BatchOptions(10, max_wait=0.02)):
    jobs = mail.add_bulk([("n", 1), ("n", 2)])
    print([job.result(timeout=10) for job in jobs])  # [1, 2]
manager.close()

def send_all(mail: Queue, send) -> None:
    while len(mail):
        job = mail.manager.pull(mail, timeout=1)
        if job is None:
            continue
        try:
            result = send(job)
        except Exception as error:
            mail.manager.fail(job, error)
        else:
            mail.manager.ack(job, result)
