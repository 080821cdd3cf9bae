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


from bunqueue_py import StepFailedError, steps


@tasks.task
def publish(url: str) -> str:
    text = steps.run("translate", str.upper, url)  # say, a paid API call
    try:
        approved = steps.wait("approval", timeout=86_400)  # job.signal("approval", True)
    except StepFailedError:  # nobody has answered within a day
        approved = False
    return text if approved else "rejected"


from datetime import timedelta

pytest_plugins = ["bunqueue_py.testing.recording"]  # in your conftest.py


def test_the_welcome_is_sent_three_days_later(bunqueue):
    job = send_welcome.after(timedelta(days=3), "ada@example.com")
    bunqueue.advance(days=2)
    assert job.refresh().state == "delayed"
    bunqueue.advance(days=1)
    assert job.result() == "sent to ada@example.com"


from bunqueue_py import Queue, QueueManager, Worker

with QueueManager() as manager:  # in memory; pass a path or a postgresql:// address to keep jobs
    images = Queue("images", manager)
    with Worker(images, lambda job: f"resized {job.data}"):
        print(images.add("resize", "cat.png").result(timeout=10))  # resized cat.png
