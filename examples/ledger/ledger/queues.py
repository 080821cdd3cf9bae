"""The queues, and the jobs that the web server adds to them."""

from dataclasses import dataclass

from bunqueue_py import Job, Queue, QueueManager
from ledger.settings import DATA


@dataclass
class Payment:
    tenant: str
    id: str  # chosen by the client, and unique for the tenant
    account: int
    cents: int


class Queues:
    def __init__(self, manager: QueueManager) -> None:
        self.payments = Queue[Payment, None]("payments", manager)
        self.reports = Queue[str, dict[str, int]]("reports", manager)

    def add_payment(self, payment: Payment) -> Job:
        return self.payments.add(
            "pay",
            payment,
            sequence=f"{payment.tenant}:{payment.account}",
            group=payment.tenant,
            attempts=10,
            backoff=5,
            timeout=30,
            durable=True,
        )

    def add_report(self, tenant: str) -> Job:
        return self.reports.add("report", tenant, custom_id=tenant, timeout=600)


def open_manager() -> QueueManager:
    return QueueManager(DATA / "jobs.db", share=True)
