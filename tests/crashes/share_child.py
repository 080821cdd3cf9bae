"""A process that shares a file: adds jobs, works on them, or does nothing but own the file.

`share_child.py PATH BOOKS ROLE SECONDS`. It writes lines to `BOOKS/<pid>`, each at once:
`accepted ID`, `began ID`, `ended ID`, `acked ID`, `tick ID` for a run of the schedule, and
`changed ID` or `removed ID` for a job of the queue `parked`, which has no worker. It closes its
manager when the file `BOOKS.<pid>.close` appears: Windows has no SIGTERM that can be handled.
"""

from __future__ import annotations

import os
import sys
import time
from pathlib import Path
from typing import Any

from bunqueue_py import FlowNode, FlowProducer, Queue, QueueManager, StorageError, Worker

QUEUE = "jobs"
LOCK_DURATION_S = 1
"""A job whose claim was not answered waits this long for another worker."""


def main() -> None:
    path, books, role, seconds = sys.argv[1:]
    book = os.open(Path(books) / str(os.getpid()), os.O_CREAT | os.O_APPEND | os.O_WRONLY)

    def note(what: str, job_id: str) -> None:
        os.write(book, f"{what} {job_id}\n".encode())

    def handler(job: Any) -> str:
        note("tick" if job.name == "tick" else "began", job.id)
        time.sleep(float(seconds))
        note("ended", job.id)
        return "done"

    must_close = Path(f"{books}.{os.getpid()}.close").exists

    def wait() -> None:
        while not must_close():
            time.sleep(0.02)

    def change_parked_jobs() -> None:
        changed, removed = Queue("parked", manager).add_bulk([("job", "old")] * 2)
        changed.update_data("new")
        note("changed", changed.id)
        try:
            removed.remove()
        except StorageError as error:  # The owner has removed the job, and died before its reply.
            if "may have taken effect" not in str(error):
                raise
        note("removed", removed.id)

    with QueueManager(path, share=True) as manager:
        jobs, flows = Queue(QUEUE, manager), FlowProducer(manager)
        jobs.schedulers.upsert("tick", every=0.25)
        if role != "idle":
            note("accepted", jobs.add("job").id)
        print("ready", flush=True)
        if role.startswith("add"):
            while not must_close():
                began = time.monotonic()
                note("accepted", jobs.add("job").id)
                between = time.monotonic()
                flow = flows.add(FlowNode(jobs, "parent", children=[FlowNode(jobs, "child")]))
                note("waited", str(max(between - began, time.monotonic() - between)))
                for job in (flow.job, flow.children[0].job):
                    note("accepted", job.id)
                change_parked_jobs()
                time.sleep(0.1 if float(seconds) or role == "add slowly" else 0.001)
                if role == "add once":
                    wait()
        elif role == "work":
            with Worker(jobs, handler, concurrency=4, lock_duration=LOCK_DURATION_S) as worker:
                worker.on("completed", lambda job, result: note("acked", job.id))
                wait()
        else:
            wait()


if __name__ == "__main__":
    main()
