import logging

from bunqueue_py import JobLogFilter

console = logging.StreamHandler()
console.addFilter(JobLogFilter())
console.setFormatter(logging.Formatter("%(levelname)s %(queue)s %(job_id)s %(message)s"))
logging.getLogger().addHandler(console)

import logging
from logging.handlers import QueueHandler, QueueListener
from queue import SimpleQueue

from bunqueue_py import BunqueueError, JobLogFilter, QueueManager


class Alerts(logging.Handler):
    def emit(self, record):
        try:
            manager.push("alerts", record.getMessage(), durable=True)
        except BunqueueError:  # An error would end the listener's thread.
            self.handleError(record)


records: SimpleQueue[logging.LogRecord] = SimpleQueue()
handler = QueueHandler(records)
handler.setLevel(logging.ERROR)
handler.addFilter(JobLogFilter())  # sets record.queue
# Ignore the errors of alert jobs, or each failed alert would add another.
handler.addFilter(lambda record: getattr(record, "queue", None) != "alerts")
listener = QueueListener(records, Alerts())

with QueueManager("alerts.db") as manager:
    listener.start()
    logging.getLogger().addHandler(handler)
    logging.getLogger("shop").error("the bank does not answer")
    logging.getLogger().removeHandler(handler)
    listener.stop()  # enqueues the remaining records
    assert [job.data for job in manager.get_jobs("alerts")] == ["the bank does not answer"]
