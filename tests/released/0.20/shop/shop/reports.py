"""A task on a schedule."""

from bunqueue_py import current_job
from shop import mail
from shop.jobs import tasks


# A report that was due while the shop was down is sent at the next start.
@tasks.periodic(cron="0 6 * * *", tz="Europe/Rome", timeout=20)
def send_report() -> None:
    job = current_job(required=True)
    failed = tasks.manager.counts().failed
    mail.send(f"report-{job.id}", "support@example.com", f"Dead letters: {failed}")
