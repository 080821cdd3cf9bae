"""Writes the log lines of tasks and of the library as JSON, each with the job that it belongs to.

pip install structlog
python examples/json_logs.py
"""

import logging
import sys

import structlog

from bunqueue_py import Tasks, current_job


def add_job(logger, method, event):
    if job := current_job():
        event.update(queue=job.queue, job_id=job.id, job=job.name, attempt=job.attempt)
    return event


structlog.configure(
    processors=[add_job, structlog.stdlib.ProcessorFormatter.wrap_for_formatter],
    logger_factory=structlog.stdlib.LoggerFactory(),
)
console = logging.StreamHandler(sys.stdout)
console.setFormatter(
    structlog.stdlib.ProcessorFormatter(
        # for `logging` records; the library's records already name their job
        foreign_pre_chain=[add_job, structlog.stdlib.ExtraAdder(["queue", "job_id"])],
        processors=[
            structlog.stdlib.ProcessorFormatter.remove_processors_meta,
            structlog.processors.add_log_level,
            structlog.processors.format_exc_info,
            structlog.processors.JSONRenderer(),
        ],
    )
)
logging.basicConfig(level=logging.INFO, handlers=[console])
log = structlog.get_logger()
tasks = Tasks()


@tasks.task(queue="bills", backoff=0.01)
def charge(account):
    log.info("charging", account=account)
    if current_job(required=True).attempt == 1:
        raise ConnectionError("the bank does not answer")


@tasks.task(queue="emails")
async def thank(account):
    log.info("thanking", account=account)


with tasks.workers():
    charge.delay(7).result()
    thank.delay(7).result()
log.info("done")
