from datetime import timedelta

from bunqueue_py import StepFailedError, Tasks, current_job, steps
from bunqueue_py.testing import Harness

tasks = Tasks("jobs.db")


def charge(order: int, key: str) -> str:
    return f"payment for {order}"


@tasks.task
def print_label(order: int) -> str:
    return f"label {order}"


@tasks.task
def fulfil(order: int) -> str:
    payment = steps.run("charge", charge, order, key=f"{current_job(required=True).id}:charge")
    try:
        approved = steps.wait("approval", timeout=timedelta(days=3))  # holds no worker
    except StepFailedError:
        approved = False
    if not approved:
        steps.run("refund", print, "refunding", payment)
        return "refunded"
    label = steps.start("label", print_label.node(order)).result()
    steps.sleep("in transit", timedelta(days=7))
    return label


def test_an_approved_order_gets_a_label() -> None:
    with Harness() as h, tasks.on(h.manager), tasks.workers():
        job = fulfil.delay(7)
        h.advance(days=1)
        job.signal("approval", True)  # from any process, at any time
        h.advance(days=7)
        assert job.result() == "label 7"
