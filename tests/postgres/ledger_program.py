"""A shop that `test_ledger.py` runs with the old and with the current package. Every effect of the
shop is a row in a ledger, which is a table outside the queue's schema.

Arguments: the part to play, a name for the release, the queue's address, and the ledger's address
and table. The process stops gracefully when its standard input is closed.
"""

import itertools
import logging
import os
import sys
import threading
from contextlib import contextmanager

import psycopg
from pydantic import BaseModel

import bunqueue_py
from bunqueue_py import Tasks, steps

part, release, url, ledger_address, ledger = sys.argv[1:]
tasks = Tasks(url)
ledger_connection = psycopg.connect(ledger_address, autocommit=True, prepare_threshold=None)
stopping = threading.Event()

MAX_BACKLOG = 10


class Order(BaseModel):
    id: str
    cents: int
    #: The job of a held order waits until a release other than the one that charged the order
    #: approves it. So some jobs are certain to be half done when the releases change.
    held: bool


class Label(BaseModel):
    order: Order


def record(effect, subject, detail=None):
    ledger_connection.execute(
        f"insert into {ledger} values (%s, %s, %s, %s, %s)",
        [effect, subject, detail, release, os.getpid()],
    )


class LedgerHandler(logging.Handler):
    def emit(self, entry):
        record("error", self.format(entry))


def charge(order: Order) -> Order:
    record("charge", order.id, "held" if order.held else None)
    return order


@tasks.task
def confirm(order: Order) -> None:
    record("confirm", order.id)


@tasks.task
def print_label(order: Order) -> Label:
    record("label", order.id)
    return Label(order=order)


@tasks.task
def fulfil(order: Order) -> None:
    charged = steps.run("charge", charge, order)
    approved = steps.wait("approval", timeout=3600)
    label = steps.start("label", print_label.node(order)).result()
    steps.sleep("packing", 0.05)
    assert order == charged == approved == label.order
    steps.run("ship", record, "ship", order.id)


@contextmanager
def recording_refusals():
    try:
        yield
    except Exception as error:  # Record errors of every type, so that the test can report them.
        record("refusal", repr(error))


def add(order, application):
    """Adds the order's two jobs: one directly, and one in a transaction of the application."""
    job = fulfil.delay(order)
    with application.transaction(), tasks.manager.joining(application):
        confirm.delay(order)
    record("add", order.id, job.id)


def approve(*, held_too):
    waiting = ledger_connection.execute(
        f"select added.detail from {ledger} added join {ledger} charged using (subject) "
        "where added.effect = 'add' and charged.effect = 'charge' "
        "and (%s or charged.detail is null or charged.release <> %s) "
        f"and subject not in (select subject from {ledger} where effect = 'approve')",
        [held_too, release],
    ).fetchall()
    for (job_id,) in waiting:
        # Another producer may have approved the order meanwhile, so the job may have ended.
        order = tasks.manager.get_job(job_id).data["order"]
        tasks.manager.signal(job_id, "approval", order)
        record("approve", order.id)


def backlog():
    return ledger_connection.execute(
        "select count(*) filter (where effect = 'add') - count(*) filter (where effect = 'charge') "
        f"from {ledger}"
    ).fetchone()[0]


def producer():
    numbers = itertools.count()
    with psycopg.connect(url.rpartition("schema=")[0][:-1], autocommit=True) as application:
        while not stopping.wait(0.02):
            with recording_refusals():
                if backlog() < MAX_BACKLOG:
                    number = next(numbers)
                    order = Order(id=f"{os.getpid()}-{number}", cents=number, held=number % 3 == 0)
                    add(order, application)
                approve(held_too=False)


def approver():
    while not stopping.wait(0.02):
        with recording_refusals():
            approve(held_too=True)


def worker():
    with tasks.workers(concurrency=3):
        stopping.wait()


def watch_input():
    sys.stdin.read()
    stopping.set()


if __name__ == "__main__":
    logging.getLogger("bunqueue_py").addHandler(LedgerHandler(logging.ERROR))
    threading.Thread(target=watch_input, daemon=True).start()
    record("start", bunqueue_py.__file__)
    with ledger_connection, tasks.manager:
        {"producer": producer, "approver": approver, "worker": worker}[part]()
