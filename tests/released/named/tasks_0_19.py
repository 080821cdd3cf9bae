"""The tasks, the handler and the map that 0.19 has stored jobs for."""

from datetime import date, timedelta
from decimal import Decimal

import bunqueue_py as bq
from bunqueue_py import steps
from tests.released.stories.opening import DAY, SOON

tasks = bq.Tasks(attempts=1)
calls = []
"""The calls of steps and of `on_failure`. A step that is stored must not be called again."""


@tasks.periodic(cron="0 2 * * *", queue="periodic_task", name="clean up")
def clean_up():
    return "clean"


@tasks.task(queue="at_most_once", name="pay", at_most_once=True)
def pay():
    return "paid"


@tasks.task(queue="failure_calls", name="export", on_failure=lambda job: calls.append(job.name))
def export():
    return "exported"


def ship(job):
    charged = steps.run("charge", lambda: calls.append(f"charge for {job.name}") or Decimal("9.50"))
    if job.name == "sleeps":
        steps.sleep("in transit", SOON + timedelta(hours=1))
    else:
        steps.wait("approval", 30 * DAY)
    return charged


ROWS = ["é", None, "refused", 1, {"stars": [4, 5]}, (date(2020, 1, 2), Decimal("1.50")), "last"]


def batch_of(manager, path, before_call):
    """Returns the tasks, and the generator of the answers."""
    tasks = bq.Tasks(manager, backoff=0)

    # Stored checkpoints have a digest of this function's source, so it must stay as it is.
    @tasks.task
    def ask(row, model="large"):
        before_call(row)
        return {"row": row, "model": model}

    return tasks, ask.map(ROWS, checkpoint=f"{path}.answers", return_exceptions=True, timeout=60)


def is_right(answer, row):
    return answer == {"row": row, "model": "large"}
