"""Summarizes documents with a slow API, and resumes where it stopped.

    python examples/resumable_steps.py [SECONDS_PER_CALL]

Press Ctrl-C at any time, and start it again: no call is made twice, because each call is a step
whose result is stored in summaries.db. Delete that file to start over.
"""

import sys
import time

from bunqueue_py import Job, ManagerConfig, Queue, QueueManager, Worker, steps

PAGES = {"contract.pdf": 4, "invoice.pdf": 2, "report.pdf": 5}
SECONDS_PER_CALL = float(sys.argv[1]) if sys.argv[1:] else 1.0


def call_api(request: str, answer: str) -> str:
    """Stands for a service that is slow, and charges for each call."""
    print(f"API call: {request}", flush=True)
    time.sleep(SECONDS_PER_CALL)
    return answer


def split(document: str) -> int:
    return int(call_api(f"split {document}", answer=str(PAGES[document])))


def read(document: str, page: int) -> str:
    return call_api(f"read page {page} of {document}", answer=f"the text of page {page}")


def summarize(document: str, texts: list[str]) -> str:
    return call_api(f"summarize {document}", answer=f"a summary of {len(texts)} pages")


def process(job: Job) -> str:
    """Each run begins at the first line. A finished step returns its stored result at once."""
    document = job.data
    pages = steps.run("split", split, document)
    texts = [steps.run(f"read page {n}", read, document, n) for n in range(1, pages + 1)]
    return steps.run("summarize", summarize, document, texts)


def main() -> None:
    # Keep every completed job, or the documents of the oldest ones would be paid for again.
    config = ManagerConfig(keep_completed=None)
    with QueueManager("summaries.db", config=config) as manager:
        documents = Queue("documents", manager)
        # A retry does not repeat the finished steps.
        documents.dlq.retry_all()
        known = {job.data for job in documents.iter_jobs()}
        for document in PAGES:
            if document not in known:
                documents.add("process", document)
        try:
            # on Ctrl-C, the worker finishes the current step and requeues the job
            with Worker(documents, process):
                documents.wait_until_empty()
        except KeyboardInterrupt:
            print("Stopped. Start it again to continue.")
            return
        for job in sorted(documents.iter_jobs(), key=lambda job: job.data):
            outcome = job.result() if job.state == "completed" else f"FAILED: {job.error}"
            print(f"{job.data}: {outcome}")


if __name__ == "__main__":
    main()
