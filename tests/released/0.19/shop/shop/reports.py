"""A task on a schedule."""

from bunqueue_py import current_job
from shop import mail
from shop.jobs import tasks


# With catch_up, a report that was due while the shop was down is sent late instead of skipped.
@tasks.periodic(cron="0 6 * * *", tz="Europe/Rome", catch_up=True, timeout=20)
def send_report() -> None:
    job = current_job(required=True)
    failed = tasks.manager.counts().failed
    mail.send(f"report-{job.id}", "support@example.com", f"Dead letters: {failed}")
