"""A Flask app with four processes and one queue.

    pip install flask gunicorn
    gunicorn --workers 4 examples.flask_app:app

Each process adds jobs and runs them. The first one owns the file, and the others connect to the
owner. If the owner exits, another process takes over. Any process can return any job's result.
"""

import os
from collections import Counter

from flask import Flask, abort, request

from bunqueue_py import JobFailedError, Tasks, WaitTimeoutError

app = Flask(__name__)
tasks = Tasks(os.environ.get("TEXTS_DB", "texts.db"))


@tasks.task
def count_words(text: str) -> dict[str, object]:
    """Returns the three most frequent words, and the id of the process that counted them."""
    return {"words": Counter(text.lower().split()).most_common(3), "process": os.getpid()}


# gunicorn imports this file in each of its processes, unless it is started with --preload.
# The timeout leaves time to requeue a job before gunicorn kills the process, after 30 seconds.
tasks.workers(close_timeout=20).start()


@app.post("/texts")
def add() -> dict[str, object]:
    """Adds a job and responds immediately."""
    job = count_words.delay(request.get_data(as_text=True))
    return {"id": job.id, "process": os.getpid()}


@app.get("/texts/<job_id>")
def result(job_id: str) -> tuple[dict[str, object], int]:
    """Waits for that job, up to ten seconds. The queue keeps only the newest finished jobs."""
    job = tasks.manager.get_job(job_id) or abort(404)
    try:
        return job.result(timeout=10), 200
    except WaitTimeoutError:
        return {"state": job.state}, 202
    except JobFailedError:
        return {"state": "failed"}, 500
