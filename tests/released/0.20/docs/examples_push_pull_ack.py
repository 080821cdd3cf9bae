"""A print shop that pushes, pulls and acks its own jobs: python examples/push_pull_ack.py

Each function shows one part of a `QueueManager`, without a `Worker`. Durations are in seconds.
The library also logs the two attempts that fail.
"""

import logging
import tempfile
from pathlib import Path

from bunqueue_py import Deduplication, JobEvent, Queue, QueueManager


def print_ready_jobs(manager: QueueManager, timeout: float = 0) -> None:
    """The consumer: waits up to `timeout` for the first job, and ends when no job is ready."""
    job = manager.pull("prints", timeout)
    while job is not None:
        try:
            pages = send_to_printer(job.data)
        except Exception as error:  # An uncaught error would requeue the job at every start.
            manager.fail(job, error)  # The job is retried if it has attempts left.
        else:
            manager.ack(job, pages)  # the same as manager.ack(job.id, pages, job.token)
        job = manager.pull("prints")


def send_to_printer(file: str) -> int:
    """Stands for the real work, and returns the number of pages."""
    if not file.endswith(".pdf"):
        raise ValueError(f"{file} is not a PDF")
    print(f"  printed {file}")
    return 2


def ignore_duplicates(manager: QueueManager) -> None:
    print("An order that is sent twice is printed once, and a new draft replaces the old one:")
    manager.push("prints", "flyer.pdf", custom_id="order-17")
    again = manager.push("prints", "flyer.pdf", custom_id="order-17")
    print(f"  {again.custom_id} is a duplicate: {again.duplicate}")

    unique_key = Deduplication("menu", mode="replace")
    manager.push("prints", "menu-v1.pdf", deduplication=unique_key)
    manager.push("prints", "menu-v2.pdf", deduplication=unique_key)
    print_ready_jobs(manager)


def serve_customers_fairly(manager: QueueManager) -> None:
    print("Customers are served round-robin, and each customer's urgent job comes first:")
    manager.push("prints", "ada-notes.pdf", group="ada")
    manager.push("prints", "ada-urgent.pdf", group="ada", priority=10)
    manager.push("prints", "bob-poster.pdf", group="bob")
    print_ready_jobs(manager)


def send_invoice_after_printing(manager: QueueManager) -> None:
    print("An invoice waits until its book is printed:")
    book = manager.push("prints", "book.pdf")
    invoice = manager.push("invoices", {"customer": "ada"}, depends_on=[book])
    print(f"  the invoice is {invoice.state}")
    print_ready_jobs(manager)

    if job := manager.pull("invoices"):
        pages = job.children_values()[book.id]
        manager.ack(job, f"{job.data['customer']} pays for {pages} pages")
        # A Job is a snapshot, so its state is current only after refresh().
        print(f"  the invoice is {invoice.refresh().state}: {invoice.result(timeout=5)}")


def survive_a_dead_printer(manager: QueueManager) -> None:
    print("A printer dies, and its job comes back when the lock expires:")
    job = manager.push("prints", "thesis.pdf", backoff=0.1)
    manager.pull("prints", lock_duration=1)  # This printer never acks, and sends no heartbeat.
    print_ready_jobs(manager, timeout=30)
    print(f"  stalls: {job.refresh().stall_count}")


def retry_a_dead_letter(manager: QueueManager) -> None:
    print("A job that fails its last attempt is a dead letter, until it is corrected and retried:")
    manager.push("prints", "photo.raw", attempts=1)
    print_ready_jobs(manager)

    prints = Queue("prints", manager)
    for entry in prints.dlq.entries():
        print(f"  dead letter: {entry.job.error_message}")
        entry.job.update_data("photo.pdf")
        prints.dlq.retry(entry.job)
    print_ready_jobs(manager)


def main(path: Path) -> None:
    events: list[JobEvent] = []
    with QueueManager(path) as manager:
        manager.events.subscribe(events.append, types=["stalled", "dlq_added", "dlq_retried"])
        ignore_duplicates(manager)
        serve_customers_fairly(manager)
        send_invoice_after_printing(manager)
        survive_a_dead_printer(manager)
        retry_a_dead_letter(manager)
        manager.push("prints", "tomorrow.pdf")

    # Listeners run on another thread. Closing the manager has given them time to finish.
    print("The events of the day:")
    for event in events:
        print(f"  {event.type} in {event.queue}")

    print("The file is reopened, and still has the unfinished job:")
    with QueueManager(path) as manager:
        print_ready_jobs(manager)
        print(f"  completed in all: {manager.counts('prints').completed}")


class ShortFormatter(logging.Formatter):
    """Leaves out tracebacks, because this example's failures are intended."""

    def format(self, record: logging.LogRecord) -> str:
        return f"  log: {record.getMessage().splitlines()[0]}"


if __name__ == "__main__":
    handler = logging.StreamHandler()
    handler.setFormatter(ShortFormatter())
    logging.basicConfig(handlers=[handler])
    with tempfile.TemporaryDirectory() as folder:
        main(Path(folder) / "jobs.db")
