from bunqueue_py import Job, Tasks

tasks = Tasks("jobs.db")


def tell_support(job: Job) -> None:
    print(f"no receipt for order {job.data['order']}: {job.error}")


@tasks.task(attempts=10, backoff=5, timeout=20, on_failure=tell_support)
def send_receipt(order: int) -> None: ...

from bunqueue_py import DelayJob, UnrecoverableError

states = {7: "unpaid"}  # your database


@tasks.task(no_retry_on=(KeyError, ValueError))
def ship(order: int) -> None:
    if states[order] == "refunded":
        raise UnrecoverableError("the order was refunded")
    if states[order] == "unpaid":
        raise DelayJob(600)

from urllib.error import HTTPError


def is_permanent(error: BaseException) -> bool:
    return isinstance(error, HTTPError) and error.code == 404


@tasks.task(attempts=10, no_retry_on=is_permanent)
def fetch(url: str) -> None: ...

@tasks.task(at_most_once=True, on_failure=tell_support)
def refund(order: int) -> None: ...

from bunqueue_py import current_job


@tasks.task(timeout=60)
def render(page: int) -> None:
    failed = current_job(required=True).failed_attempts
    if failed and failed[-1].reason == "timeout":
        raise UnrecoverableError("the last attempt timed out")
