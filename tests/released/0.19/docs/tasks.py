from bunqueue_py import Tasks

tasks = Tasks("jobs.db")


@tasks.task
def send(to: str, subject: str = "Hello") -> str:
    return f"{subject}, {to}"


job = send.delay("ada@example.com")

with tasks.workers():  # in production: bunqueue-py run shop:tasks
    print(job.result(timeout=10))  # Hello, ada@example.com

from dataclasses import dataclass


@dataclass
class Address:
    city: str


@tasks.task
def first(addresses: list[Address]) -> Address:
    return addresses[0]


with tasks.workers():
    assert first.delay([Address("Rome")]).result() == Address("Rome")

@tasks.task(queue="emails", attempts=5, timeout=30)
def send_invoice(order: int) -> None: ...


send_invoice.using(priority=5, custom_id="invoice-7").delay(7)

job_id = send.after(3600, "ada@example.com").id

found = tasks.manager.get_job(job_id)
assert found is not None and found.state == "delayed"

from bunqueue_py import current_job


@tasks.task
def import_rows(rows: list[str]) -> None:
    job = current_job(required=True)
    for done, row in enumerate(rows, 1):
        job.cancelled.raise_if_set()
        job.update_progress(100 * done / len(rows), f"imported {row}")

with tasks.workers(concurrency=4):
    assert list(send.map(["ada", "bob"])) == ["Hello, ada", "Hello, bob"]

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
