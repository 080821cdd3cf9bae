"""Dead letters with long payloads, whose calls of `on_failure` are pending."""

import bunqueue_py as bq
from tests.released.stories.by_id import told, values

TEXTS = {"short": "na\u00efve", "long": values.LONG, "longer": values.LONG * 3}
tasks = bq.Tasks(attempts=1)
failures = []
"""What the `on_failure` function was called with."""


def record_failure(job):
    is_intact = job.data == {"text": TEXTS[job.custom_id]}
    failures.append([told(job, "id name custom_id state failed_reason error"), is_intact])


@tasks.task(queue="exports", on_failure=record_failure)
def export(text: str) -> None:
    raise AssertionError("a dead letter must not run")


def run_failure_calls(h):
    failures.clear()
    with tasks.on(h.manager), tasks.workers():
        h.run_until_idle()
    return list(failures)
