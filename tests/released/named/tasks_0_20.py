"""The tasks, the handlers and the map of the data that `record.py` writes."""

from datetime import date
from decimal import Decimal

import bunqueue_py as bq
from bunqueue_py import steps
from tests.released.stories.opening import DAY, SOON

tasks = bq.Tasks(attempts=1)
calls = []
"""The calls of tasks, of steps and of `on_failure`. A stored step must not be called again."""


def report_failure(job):
    calls.append(f"on_failure of {job.queue}/{job.name}: {job.failed_reason}, {job.data}")


@tasks.periodic(cron="0 12 * * *", queue="periodic_task", name="purge")
def purge():
    calls.append(f"purge for {bq.current_job().planned_at}")


@tasks.task(queue="task_on_failure", name="export", on_failure=report_failure)
def export(order):
    calls.append(f"export {order}")


@tasks.task(queue="debounce", name="set price", unique_by="item", debounce=30, max_wait=60)
def set_price(item, price):
    calls.append(f"set price of {item} to {price}")


@tasks.task(queue="debounce", name="index", unique_by="doc", debounce=3600, max_wait=7 * DAY)
def index(doc):
    calls.append(f"index {doc}")


def settle(job):
    charged = steps.run("charge", lambda: calls.append(f"charge for {job.name}") or Decimal("9.50"))
    job.log("charged")
    if job.now < SOON:
        raise bq.UnrecoverableError("the bank is down")
    return charged


ROWS = ["é", None, 1, {"stars": [4, 5]}, (date(2020, 1, 2), Decimal("1.50")), "last"]
#: The fingerprint that 0.20 has stored has the text, but neither the dict nor the list. Later
#: releases store their source too, so all three must stay as they are.
MODEL = "large"

SETTINGS = {"temperature": 0}
STOP_WORDS = ["a", "the"]


def batch_of(manager, path, before_call):
    """Returns the tasks, and the generator of the answers."""
    tasks = bq.Tasks(manager)

    # Stored checkpoints have a digest of this function's source, so it must stay as it is.
    @tasks.task
    def ask(row):
        before_call(row)
        return {"row": row, "model": MODEL, "settings": SETTINGS, "stop": STOP_WORDS}

    return tasks, ask.map(ROWS, checkpoint=f"{path}.answers", timeout=60)


def tasks_without_a_map(manager):
    tasks = bq.Tasks(manager)

    @tasks.task
    def ask(row): ...

    return tasks


def is_right(answer, row):
    return answer["row"] == row
