from bunqueue_py import JobSpec, Queue, QueueManager, Worker

manager = QueueManager()  # QueueManager("jobs.db") keeps the jobs in a file
mail = Queue("mail", manager)

job = mail.add("welcome", {"to": "ada"}, attempts=5, timeout=30)  # a name, data and options
mail.add_bulk([("digest", {"to": "bob"}), JobSpec("digest", {"to": "cy"}, priority=1)])

with Worker(mail, lambda job: f"sent to {job.data['to']}"):
    assert job.result(timeout=10) == "sent to ada"
    mail.wait_until_empty(timeout=10)  # The end of the block waits only for running jobs.

from dataclasses import dataclass

from bunqueue_py import Job


@dataclass
class Order:
    item: str


def charge(job: Job[Order, str]) -> str:
    return f"receipt for {job.data.item}"


orders = Queue[Order, str]("orders", manager)

with Worker(orders, charge):
    print(orders.add("charge", Order("tea")).result(timeout=10))  # receipt for tea
