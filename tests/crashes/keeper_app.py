"""The application of `keeper_rounds.py`: a task, its workers, and a view that adds a job.

Each process writes to `books/<pid>` as those of `share_child.py` do, and also `failed ERROR`
when an add raises. The worker creates the file `ready` when it runs jobs. As a program, this module
is a web process without a server, which adds jobs in a loop.
"""

from __future__ import annotations

import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import Any

from bunqueue_py import Queue, Tasks, current_job
from tests.support.processes import signal_self

HANDLER_S = 0.02
PAUSE_S = 0.05
"""The time between two adds of a plain web process. The worker must be able to keep up."""

tasks = Tasks("jobs.db")
noting = threading.Lock()


@cache
def book_of(pid: int) -> int:
    """Opened at the first use, because gunicorn may fork after the import."""
    return os.open(f"books/{pid}", os.O_CREAT | os.O_APPEND | os.O_WRONLY)


def note(what: str, value: str) -> None:
    with noting:
        os.write(book_of(os.getpid()), f"{what} {value}\n".encode())


@tasks.task(queue="jobs", attempts=100, backoff=0)
def work() -> None:
    job_id = current_job().id
    note("began", job_id)
    time.sleep(HANDLER_S)
    note("ended", job_id)


def add() -> None:
    try:
        job = work.delay()
    except Exception as error:
        # No add may fail, so record every error for `keeper_rounds.py` to report.
        note("failed", repr(error))
    else:
        note("accepted", job.id)


def web(environ: dict[str, Any], start_response: Callable[..., Any]) -> list[bytes]:
    add()
    start_response("200 OK", [("Content-Length", "4")])
    return [b"null"]


def send_sigterm_on_request() -> None:
    """On Windows, only the process itself can send a SIGTERM that can be handled."""
    while not Path("stop").exists():
        time.sleep(0.1)
    signal_self(signal.SIGTERM)


if os.environ.get("ROLE") == "worker":
    # One job can be interrupted in several rounds, which must not make it a dead letter.
    Queue("jobs", tasks.manager).stalls.configure(max_stalls=0)
    workers = tasks.workers(concurrency=4)
    for worker in workers:
        worker.on("completed", lambda job, result: note("acked", job.id))
        worker.on("ready", Path("ready").touch)
    if sys.platform == "win32":
        threading.Thread(target=send_sigterm_on_request, daemon=True).start()

if __name__ == "__main__":
    while not Path("no more requests").exists():
        add()
        time.sleep(PAUSE_S)
