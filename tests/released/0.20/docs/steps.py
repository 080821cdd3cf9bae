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
        job.signal("approval", True)  # in another process: tasks.manager.signal(job_id, ...)
        h.advance(days=7)
        assert job.result() == "label 7"

def reserve_stock(db, order: int) -> None:
    db.execute("UPDATE stock SET items = items - 1 WHERE product = 'lamp'")
    print_label.delay(order)  # joins the transaction


def reserve(db, order: int) -> None:  # called by a task
    steps.transaction("reserve", db, reserve_stock, order)  # calls reserve_stock(db, order)

import sqlite3


def reserve_once(db: sqlite3.Connection, key: str) -> None:
    with db:  # one transaction, so the connection must not be in autocommit mode
        if db.execute("INSERT OR IGNORE INTO done_steps VALUES (?)", [key]).rowcount:
            db.execute("UPDATE stock SET items = items - 1 WHERE product = 'lamp'")
