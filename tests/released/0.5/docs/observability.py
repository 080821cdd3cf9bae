from prometheus_client import CollectorRegistry, generate_latest

from bunqueue_py import Queue, QueueManager

manager = QueueManager()
registry = CollectorRegistry()
registry.register(manager.metrics.collector())
Queue("mail", manager).add("welcome")
assert b'bunqueue_jobs{queue="mail",state="waiting"} 1.0' in generate_latest(registry)


import logging

from bunqueue_py import JobLogFilter

console = logging.StreamHandler()
console.addFilter(JobLogFilter())
console.setFormatter(logging.Formatter("%(levelname)s %(queue)s %(job_id)s %(message)s"))
logging.getLogger().addHandler(console)
