import time

from bunqueue_py import Tasks

tasks = Tasks("jobs.db")
tasks.worker_options("accounts", concurrency=8, group_concurrency=1)
balances = {"acme": 0, "bolt": 0}


@tasks.task(queue="accounts", group_by="customer")
def deposit(customer: str, amount: int) -> None:
    balance = balances[customer]
    time.sleep(0.01)  # a second job for this customer would now read the old balance
    balances[customer] = balance + amount


jobs = [deposit.delay(name, 10) for name in balances for _ in range(5)]

with tasks.workers():
    for job in jobs:
        job.result(timeout=30)
assert balances == {"acme": 50, "bolt": 50}


from bunqueue_py import steps


@tasks.task(queue="runs", unique_by="customer")
def pay_out(customer: str, amounts: list[int]) -> None:
    children = [steps.start(f"part {n}", deposit.node(customer, x)) for n, x in enumerate(amounts)]
    for child in children:
        child.result()


first = pay_out.delay("acme", [1, 2])
assert pay_out.delay("acme", [3]).id == first.id
second = pay_out.using(deduplication=None, depends_on=[first]).delay("acme", [3])  # waits instead

with tasks.workers():
    second.result(timeout=30)
assert balances["acme"] == 56
