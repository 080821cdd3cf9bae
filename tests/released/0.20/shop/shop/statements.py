"""A pipeline: one job for each month, and a last job that gets their results."""

from typing import Any

from bunqueue_py import Job, current_job
from shop import mail
from shop.jobs import tasks


@tasks.task(timeout=60)
def sum_month(year: int, month: int) -> int:
    """Stands in for a slow query."""
    return 100 * month


@tasks.task(attempts=10, backoff=5, timeout=20)
def send_statement(year: int, sums: list[int]) -> str:
    job = current_job(required=True)
    mail.send(f"statement-{job.id}", "accounts@example.com", f"Sales in {year}: {sum(sums)}")
    return "sent"


def start_statement(year: int) -> Job[Any, str]:
    """Enqueues all 13 jobs, or none of them. Returns the last one."""
    sums = [sum_month.result_of(year, month) for month in range(1, 13)]
    return send_statement.delay(year, sums)
