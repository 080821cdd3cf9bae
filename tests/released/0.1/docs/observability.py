from bunqueue_py import ManagerConfig, Queue, QueueManager, UnrecoverableError, Worker

manager = QueueManager(config=ManagerConfig(measure_times=True, allow_private_webhooks=True))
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

stats = manager.stats()
assert stats.counts.completed == 2 and stats.counts.failed == 1
assert stats.queues["mail"].totals.added == 3
assert stats.times["run"].count == 3
assert stats.memory["jobs"] == 3

assert sum(point.count for point in mail.metrics("completed")) == 2

from prometheus_client import CollectorRegistry, generate_latest

registry = CollectorRegistry()
registry.register(manager.metrics.collector())
assert b'bunqueue_jobs{queue="mail",state="completed"} 2.0' in generate_latest(registry)

page = mail.logs(mail.get_jobs("failed")[0].id)
assert [(line.level, line.text) for line in page.entries] == [("info", "to nobody")]
assert page.total == 1

import socket

silent = socket.socket()  # bound, and nobody listens
silent.bind(("127.0.0.1", 0))
hook = manager.webhooks.add(
    f"http://127.0.0.1:{silent.getsockname()[1]}/hooks",
    ["job.completed", "job.failed"],
    queue="mail",
    secret="only the two of us know",
    headers={"Authorization": "Bearer ..."},
)
result = manager.webhooks.test(hook)
assert not result.ok
silent.close()
manager.webhooks.disable(hook)
assert [(h.enabled, h.has_secret) for h in manager.webhooks.list()] == [(False, True)]
assert manager.webhooks.remove(hook)
manager.close()

import hashlib
import hmac


def is_genuine(secret: str, headers: dict[str, str], body: bytes) -> bool:
    signed = headers["X-Webhook-Timestamp"].encode() + b"." + body
    expected = hmac.new(secret.encode(), signed, hashlib.sha256).hexdigest()
    return hmac.compare_digest(expected, headers["X-Webhook-Signature"])
