import time

from bunqueue_py import Tasks

tasks = Tasks("jobs.db")
tasks.worker_options("accounts", concurrency=8, group_concurrency=1)
balances = {"acme": 0, "bolt": 0}


@tasks.task(queue="accounts")
def deposit(customer: str, amount: int) -> None:
    balance = balances[customer]
    time.sleep(0.01)  # a second job for this customer would now read the old balance
    balances[customer] = balance + amount


jobs = [deposit.using(group=name).delay(name, 10) for name in balances for _ in range(5)]

with tasks.workers():
    for job in jobs:
        job.result(timeout=30)
assert balances == {"acme": 50, "bolt": 50}
