from bunqueue_py import Queue, QueueManager

manager = QueueManager()  # everything in memory
emails = Queue("emails", manager)

job = emails.add("welcome", {"to": "ada@example.com"})
print(job.id, job.state)  # a UUID, and: waiting
print(len(emails))  # 1

from bunqueue_py import Worker


def send(job):
    job.update_progress(50, "rendered")
    return {"sent": job.data["to"]}


with Worker(emails, send, concurrency=4):
    print(job.result(timeout=10))  # {'sent': 'ada@example.com'}

print(job.state)  # waiting: that is what it was
print(job.refresh().state)  # completed
print(job.return_value, job.progress, job.progress_message)

from bunqueue_py import Backoff


def fetch(job):
    if job.attempt < 3:
        raise ConnectionError("no route")
    return f"reached on attempt {job.attempt}"


pages = Queue("pages", manager)
with Worker(pages, fetch):
    job = pages.add("fetch", attempts=5, backoff=Backoff.fixed(0.05))
    print(job.result(timeout=10))  # reached on attempt 3
print(job.refresh().attempts_made)  # 2: the runs that failed

from bunqueue_py import JobFailedError, UnrecoverableError


def charge(job):
    raise UnrecoverableError("the account is closed")


bills = Queue("bills", manager)
with Worker(bills, charge):
    job = bills.add("charge", {"account": 7})
    try:
        job.result(timeout=10)
    except JobFailedError as error:
        print(error.reason, error.error)  # unrecoverable UnrecoverableError: the account is closed

for entry in bills.dlq.entries():
    print(entry.job.data, entry.reason, entry.error, len(entry.attempts))

with Worker(bills, lambda job: "paid"):
    bills.dlq.retry(job)
    print(job.result(timeout=10))  # paid
print(len(bills.dlq))  # 0

squares = Queue("squares", manager)
jobs = squares.add_bulk(("square", n) for n in range(1000))
with Worker(squares, lambda job: job.data**2, concurrency=2):
    squares.wait_until_empty(timeout=30)
print(jobs[12].return_value if jobs[12].refresh() else None)  # 144
print(squares.counts().completed)  # 1000

import asyncio


async def main():
    with Worker(emails, send):
        job = emails.add("welcome", {"to": "bob@example.com"})
        print(await asyncio.wait_for(job, timeout=10))


asyncio.run(main())

seen = []
unsubscribe = manager.events.subscribe(seen.append, queue=emails, types=["pushed", "completed"])
with Worker(emails, send):
    emails.add("welcome", {"to": "eve@example.com"}).result(timeout=10)
unsubscribe()

manager.close()
print([event.type for event in seen])  # ['pushed', 'completed']

with QueueManager("jobs.db") as manager:
    Queue("emails", manager).add("welcome", {"to": "ada@example.com"})

with QueueManager("jobs.db") as manager:
    print(Queue("emails", manager).counts().waiting)  # 1

from bunqueue_py import configure, get_default_manager

configure(keep_completed=1000)
reports = Queue("reports")
print(reports.manager is get_default_manager())  # True
