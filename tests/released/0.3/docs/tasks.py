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

from bunqueue_py import FlowProducer, Queue

urgent = send.using(priority=5).delay("eve", subject="Now")
assert (urgent.name, urgent.data) == ("send", {"to": "eve", "subject": "Now"})

emails = Queue(send.queue, tasks.manager)
emails.add_bulk(send.spec(to) for to in ("bob", "cy"))
FlowProducer(tasks.manager).fan_in([send.node("a"), send.node("b")], final=clean_up.node())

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

from bunqueue_py import current_job


@tasks.task
async def report(year: int) -> int:
    current_job(required=True).log(f"adding up {year}")
    return year
