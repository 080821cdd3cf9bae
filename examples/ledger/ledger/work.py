"""The handlers and their workers: `python -m ledger.work`."""

import logging
from functools import partial

from bunqueue_py import Job, Worker, WorkerPool
from ledger import bank, books
from ledger.queues import Payment, Queues, open_manager
from ledger.settings import BANK_LIMITS


def pay(queues: Queues, job: Job[Payment, None]) -> None:
    payment = job.data
    try:
        bank.send(payment, idempotency_key=f"{payment.tenant}:{payment.id}")
    except bank.TooManyRequests as error:
        queues.payments.groups[payment.tenant].cool_down(error.retry_after)
        raise
    books.record(payment)  # ignores an id that the tenant already has


def report(job: Job[str, dict[str, int]]) -> dict[str, int]:
    accounts = books.accounts(job.data)
    balances = {}
    for done, account in enumerate(accounts, 1):
        job.cancelled.raise_if_set()  # lets a deployment requeue the job
        balances[str(account)] = books.balance(job.data, account)
        job.update_progress(100 * done / len(accounts), f"{done} of {len(accounts)} accounts")
    return balances


def set_limits(queues: Queues) -> None:
    for tenant, per_minute in BANK_LIMITS.items():
        queues.payments.groups[tenant].set_rate_limit(per_minute * 9 // 10, per=60)


def create_workers(queues: Queues) -> tuple[Worker, Worker]:
    pool = WorkerPool(concurrency=6)
    return (
        Worker(queues.payments, partial(pay, queues), pool=pool, weight=5, group_concurrency=3),
        Worker(queues.reports, report, pool=pool, concurrency=2),
    )


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    with open_manager() as manager:
        queues = Queues(manager)
        set_limits(queues)
        payments, reports = create_workers(queues)
        with reports:
            payments.run()  # SIGTERM or Ctrl-C closes both workers
