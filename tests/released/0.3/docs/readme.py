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

from bunqueue_py import Queue, QueueManager, Worker


def resize(job):
    job.update_progress(50, "downloaded")
    return f"{job.data['file']} is {job.data['width']} pixels wide"


with QueueManager() as manager:  # in memory; pass a path or a postgresql:// address to keep jobs
    images = Queue("images", manager)
    with Worker(images, resize, concurrency=4):
        job = images.add("resize", {"file": "cat.png", "width": 200}, priority=5)
        print(job.result(timeout=10))  # cat.png is 200 pixels wide

from bunqueue_py import steps


@tasks.task
def publish(url: str) -> str:
    text = steps.run("translate", str.upper, url)  # say, a paid API call
    approved = steps.wait("approval", timeout=86_400)  # job.signal("approval", True)
    return text if approved else "rejected"

from datetime import timedelta

from bunqueue_py.testing import Harness


def test_the_welcome_is_sent_three_days_later():
    with Harness() as h, tasks.on(h.manager), tasks.workers():
        job = send_welcome.after(timedelta(days=3), "ada@example.com")
        h.advance(days=2)
        assert job.refresh().state == "delayed"
        h.advance(days=1)
        assert job.result() == "sent to ada@example.com"
