"""`at_most_once` jobs in each state, which a killed process has left."""

import bunqueue_py as bq

payments = bq.Tasks(queue="payments")
calls = []
"""The jobs that ran. A job that had started must not appear here again."""


@payments.task(at_most_once=True)
def pay(outcome: str) -> str:
    """`outcome` applied while the data was written."""
    calls.append(bq.current_job().custom_id)
    return "paid"


def payment_states(h):
    return {
        job.custom_id: [job.state, job.failed_reason, [step.name for step in job.steps()]]
        for job in h.manager.iter_jobs("payments")
    }


def run_payments(h):
    """Runs what can run, and then retries the dead letters by hand."""
    with payments.on(h.manager), payments.workers():
        calls.clear()
        h.advance(hours=2, raise_errors=False)
        found = {"calls": sorted(calls), "states": payment_states(h)}
        calls.clear()
        for job in h.manager.get_jobs("payments", "failed"):
            job.retry()
        h.run_until_idle()
    return found | {"calls after a retry": sorted(calls), "states after a retry": payment_states(h)}
