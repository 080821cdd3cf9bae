"""The web process, `gunicorn shop.web:app`. It enqueues jobs and runs none."""

import logging

from flask import Flask, abort, request

from shop.jobs import tasks
from shop.receipts import send_receipt
from shop.statements import send_statement, start_statement

# If the keeper of this process owns the file, failed jobs are logged here.
logging.basicConfig(level="INFO", format="%(asctime)s %(levelname)s %(name)s: %(message)s")

app = Flask(__name__)


@app.post("/orders/<int:order>/receipt")
def request_receipt(order: int) -> dict[str, object]:
    # Support finds the jobs of an order with `bunqueue-py jobs --tag order:7`.
    job = send_receipt.using(tags=[f"order:{order}"]).delay(order, request.values["to"])
    return {"id": job.id}


@app.get("/receipts/<job_id>")
def status(job_id: str) -> dict[str, object]:
    """Any process finds a job by its id, for as long as the queue keeps the job."""
    job = tasks.manager.get_job(job_id)
    if job is None or job.name != send_receipt.name:
        abort(404)
    return {"state": job.state, "failed_attempts": job.attempts_made, "result": job.return_value}


@app.post("/statements/<int:year>")
def request_statement(year: int) -> dict[str, object]:
    return {"id": start_statement(year).id}


@app.get("/statements/<job_id>/progress")
def progress(job_id: str) -> dict[str, object]:
    """The id of its last job leads to the whole pipeline."""
    job = tasks.manager.get_job(job_id)
    if job is None or job.name != send_statement.name:
        abort(404)
    counts = job.flow().counts()
    return {"state": job.state, "completed": counts.completed, "total": counts.total}
