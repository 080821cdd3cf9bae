from bunqueue_py import QueueManager

with QueueManager() as manager:
    manager.push("images", "cat.png")

    if job := manager.pull("images"):  # None if no job is ready
        manager.ack(job, f"resized {job.data}")  # or manager.fail(job, error)

from bunqueue_py import Queue, QueueManager, Worker


def resize(job):
    return f"resized {job.data}"


with QueueManager() as manager:
    images = Queue("images", manager)
    with Worker(images, resize, concurrency=4):
        job = images.add("resize", "dog.png")  # the job's name and its data
        print(job.result(timeout=10))  # resized dog.png

from unittest.mock import Mock

from bunqueue_py import FlowNode, FlowProducer, Queue, Worker
from bunqueue_py.testing import Harness


def place_order(manager, item):  # the code under test
    charge = FlowNode("orders", "charge", item, backoff=60)
    ship = FlowNode("orders", "ship", item, children=[charge])  # children run first
    return FlowProducer(manager).add(ship).job


def test_order_ships_after_the_charge_is_retried():
    charge = Mock(side_effect=[ConnectionError("the bank is down"), "paid"])
    handlers = {"charge": charge, "ship": lambda job: f"shipped {job.data}"}

    with Harness() as harness, Worker(Queue("orders", harness.manager), handlers):
        order = place_order(harness.manager, "tea")
        harness.advance(minutes=5)

        assert charge.call_count == 2
        assert order.result() == "shipped tea"

from bunqueue_py import Tasks

tasks = Tasks("jobs.db")


@tasks.task(attempts=5)
def send_welcome(to: str) -> str:
    return f"sent to {to}"


with tasks.workers(concurrency=4):
    print(send_welcome.delay("ada@example.com").result(timeout=10))  # sent to ada@example.com
