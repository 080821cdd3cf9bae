from bunqueue_py import ManagerConfig, Queue, QueueManager, UnrecoverableError, Worker

manager = QueueManager(config=ManagerConfig(measure_times=True))
mail = Queue("mail", manager)


def send(job):
    job.log(f"to {job.data}")
    if job.data == "nobody":
        raise UnrecoverableError("no such address")
    return {"sent": True}


with Worker(mail, send):
    for to in ("ada", "bob", "nobody"):
        mail.add("welcome", to)
    mail.wait_until_empty(timeout=10)

from prometheus_client import CollectorRegistry, generate_latest

registry = CollectorRegistry()
registry.register(manager.metrics.collector())
assert b'bunqueue_jobs{queue="mail",state="completed"} 2.0' in generate_latest(registry)

stats = manager.stats()
assert stats.counts.completed == 2 and stats.counts.failed == 1
assert stats.queues["mail"].totals.added == 3
assert stats.times["run"].count == 3
assert stats.memory["jobs"] == 3

page = mail.logs(mail.get_jobs("failed")[0].id)
assert [(line.level, line.text) for line in page.entries] == [("info", "to nobody")]
assert page.total == 1

import logging

from bunqueue_py import JobLogFilter

console = logging.StreamHandler()
console.addFilter(JobLogFilter())
console.setFormatter(logging.Formatter("%(levelname)s %(queue)s %(job_id)s %(message)s"))

logging.getLogger("bunqueue_py.jobs").setLevel(logging.ERROR)  # only permanent failures
logging.getLogger("bunqueue_py").addHandler(logging.NullHandler())  # no default output
