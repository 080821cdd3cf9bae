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

from bunqueue_py import Job, steps

unpaid = {"acme": {"A1": 1, "A2": 2}}


def find_unpaid(customer: str) -> dict[str, int]:
    return unpaid[customer]


def alert(job: Job) -> None:
    # A failed or cancelled payment blocks the run only while the total waits for it.
    if job.parent_id and tasks.manager.get_state(job.parent_id) == "waiting-children":
        print(f"Payouts to {job.data['customer']} are blocked: {job.error}")


@tasks.task(on_failure=alert)
def pay(customer: str, invoice: str, amount: int) -> int:
    unpaid[customer].pop(invoice, None)  # must be safe to repeat
    return amount


@tasks.task(on_dependency_failure="wait")
def total(amounts: list[int]) -> int:
    return sum(amounts)


@tasks.task(unique_by="customer")
def pay_out(customer: str) -> int:
    # This is a step, because pay_out runs again after its wait.
    invoices = steps.run("find", find_unpaid, customer)
    payments = [pay.result_of(customer, invoice, amount) for invoice, amount in invoices.items()]
    return steps.start("pay", total.result_of(payments)).result()


run = pay_out.delay("acme")
assert pay_out.delay("acme").id == run.id

with tasks.workers():
    assert run.result(timeout=30) == 3
