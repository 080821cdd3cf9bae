from bunqueue_py import Queue, QueueManager, Worker

with QueueManager() as manager:  # in memory; QueueManager("images.db") keeps jobs in SQLite
    manager.push("images", "cat.png")
    if pulled := manager.pull("images"):  # None if no job is ready
        manager.ack(pulled, f"resized {pulled.data}")  # or manager.fail(pulled, error)

    images = Queue("images", manager)
    with Worker(images, lambda job: f"resized {job.data}"):  # pulls and acks on its own threads
        print(images.add("resize", "dog.png").result(timeout=10))  # resized dog.png

# shop.py
from bunqueue_py import Tasks

tasks = Tasks("jobs.db")


@tasks.task(attempts=5)  # retried with exponential back-off
def send_welcome(to: str) -> str:
    return f"sent to {to}"


if __name__ == "__main__":
    job = send_welcome.delay("ada@example.com")  # enqueue a job
    with tasks.workers(concurrency=4):  # or, in another process: bunqueue-py run shop:tasks
        print(job.result(timeout=10))  # sent to ada@example.com

@tasks.task
def price(item: str) -> int:
    return len(item)


@tasks.task
def total(prices: list[int]) -> int:
    return sum(prices)


def quote(items: list[str]) -> str:
    job = total.delay([price.result_of(item) for item in items])
    return job.id  # Later, job.flow() counts, cancels or retries the whole pipeline.

from unittest.mock import patch

pytest_plugins = ["bunqueue_py.testing.recording"]  # in your conftest.py


def test_a_quote_survives_an_outage(bunqueue):
    bunqueue.fail_next(price, ConnectionError)
    with patch.object(price, "fn", return_value=10):
        job_id = quote(["tea", "cake"])
        bunqueue.advance(minutes=1)  # runs the jobs and the retry at once
    assert tasks.manager.get_result(job_id) == 20
