"""A Flask app with four processes and one queue.

    pip install flask gunicorn
    gunicorn --workers 4 examples.flask_app:app

Each process adds jobs and runs them. The first one owns the file, and the others connect to the
owner. If the owner exits, another process takes over. Any process can return any job's result.
"""

import os
from collections import Counter

from flask import Flask, request

from bunqueue_py import Job, Queue, QueueManager, Worker

manager = QueueManager(os.environ.get("TEXTS_DB", "texts.db"), share=True)
texts = Queue("texts", manager)


def count_words(job: Job) -> dict[str, object]:
    """Returns the three most frequent words, and the id of the process that counted them."""
    words = Counter(job.data["text"].lower().split())
    return {"words": words.most_common(3), "process": os.getpid()}


# gunicorn imports this file in each of its processes, unless it is started with --preload
Worker(texts, count_words).start()
app = Flask(__name__)


@app.post("/texts")
def add() -> dict[str, object]:
    """Adds a job and responds immediately."""
    job = texts.add("count", {"text": request.get_data(as_text=True)})
    return {"id": job.id, "process": os.getpid()}


@app.get("/texts/<job_id>")
def result(job_id: str) -> dict[str, object]:
    """Waits for that job, up to ten seconds."""
    found: dict[str, object] = manager.wait_for(job_id, timeout=10)
    return found
