"""A task with retries, a timeout, and a function for its permanent failure."""

from bunqueue_py import Job
from shop import mail
from shop.jobs import tasks


def tell_support(job: Job) -> None:
    """Runs after the last attempt, also if that attempt has timed out or was killed.

    This call is retried for only a few seconds. In a real shop, do not alert by mail, because the
    mail service may still be down. Sentry takes one line: see docs/with/sentry.md."""
    order = job.data["order"]
    key = f"problem-{order}-{job.finished_at:%Y%m%d%H%M%S}"  # A manual retry can fail again.
    mail.send(key, "support@example.com", f"No receipt for {order}: {job.error}")


# The waits between the attempts double, and add up to about 40 minutes.
# With unique_by, a second request for an order returns the job that is still unfinished.
@tasks.task(attempts=10, backoff=5, timeout=20, on_failure=tell_support, unique_by="order")
def send_receipt(order: int, to: str) -> str:
    # A job can run twice, for example after a kill. The key allows one mail for each order.
    mail.send(f"receipt-{order}", to, f"Thank you for order {order}.")
    return "sent"
