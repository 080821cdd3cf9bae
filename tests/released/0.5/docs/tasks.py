from bunqueue_py import Backoff, Tasks

tasks = Tasks("jobs.db", attempts=3, backoff=Backoff.fixed(5))


@tasks.task(queue="emails")
def send(to: str, subject: str = "Hello") -> str:
    return f"{subject}, {to}"


@tasks.periodic(cron="30 2 * * *", tz="Europe/Rome")
def clean_up() -> None: ...


with tasks.workers(concurrency=4):
    print(send.delay("ada@example.com").result())  # Hello, ada@example.com
    send.after(60, "bob@example.com")


from bunqueue_py import Queue

urgent = send.using(priority=5).delay("eve", subject="Now")
assert (urgent.name, urgent.data) == ("send", {"to": "eve", "subject": "Now"})

emails = Queue(send.queue, tasks.manager)
emails.add_bulk(send.spec(to) for to in ("bob", "cy"))


from dataclasses import dataclass


@dataclass
class Address:
    city: str


@tasks.task
def first(addresses: list[Address]) -> Address:
    return addresses[0]


with tasks.workers("default"):
    assert first.delay([Address("Rome")]).result() == Address("Rome")


from bunqueue_py import as_completed

with tasks.workers("emails"):
    assert list(send.map(["ada", "bob"])) == ["Hello, ada", "Hello, bob"]

    for job in as_completed([send.delay("cy"), send.delay("di")], timeout=60):
        assert job.result().startswith("Hello")


import logging
from collections.abc import Iterator

from bunqueue_py import Job


@tasks.around
def logged(job: Job) -> Iterator[None]:
    logging.info("%s starts", job.name)
    try:
        yield
    finally:
        logging.info("%s has ended", job.name)


from bunqueue_py import JobSpec


@tasks.enqueuing
def tag_release(spec: JobSpec) -> None:
    spec.options["tags"] = [*spec.options.get("tags", ()), "v42"]


assert send.delay("ada").tags == ("v42",)


rows = {7: "in progress"}


def mark_failed(job: Job) -> None:
    rows[job.data["row"]] = f"failed: {job.failed_reason}"


@tasks.task(queue="exports", on_failure=mark_failed)
def export(row: int) -> None: ...


tasks.manager.cancel(export.delay(7))
with tasks.workers("exports"):
    Queue("exports", tasks.manager).wait_until_empty(timeout=10)
assert rows[7] == "failed: cancelled"


from bunqueue_py import RateLimit

tasks.limits("emails", rate_limit=RateLimit(10, per=60), concurrency=2)


from bunqueue_py import current_job


@tasks.task
async def report(year: int) -> int:
    current_job(required=True).log(f"adding up {year}")
    return year


import asyncio

from bunqueue_py import QueueManager, Tasks

tasks = Tasks(QueueManager())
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
