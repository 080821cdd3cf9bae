from bunqueue_py import RateLimit, Tasks

tasks = Tasks("jobs.db")
tasks.limits("api", rate_limit=RateLimit(100, per=60))  # for all customers together
tasks.worker_options("api", concurrency=8, group_concurrency=2)  # 2 at once for each customer


@tasks.task(queue="api", group_by="account")
def sync(account: int) -> None: ...


with tasks.workers():
    sync.delay(7).result(timeout=30)

from bunqueue_py import Queue, QueueManager

manager = QueueManager()
calls = Queue("calls", manager)
calls.limits.set_rate_limit(100, per=60)
calls.limits.set_concurrency(2)

mails = Queue("mails", manager)
for i in range(3):
    mails.add(f"a{i}", group="acme")
mails.add("b0", group="bolt")
assert [job.name for job in manager.pull_batch(mails, 4)] == ["a0", "b0", "a1", "a2"]

mails.groups["acme"].set_rate_limit(10, per=1)  # applies to this customer only
manager.close()

tasks = Tasks("reports.db", group="other")  # the default for all tasks


@tasks.task(group="slow")
def export() -> None: ...


@tasks.task
def notify() -> None: ...


slow = Queue(export.queue, tasks.manager).groups["slow"]
slow.set_concurrency(1)
slow.pause()

with tasks.workers(concurrency=4):
    job = export.delay()
    notify.delay().result(timeout=30)  # runs although export is paused
    slow.resume()
    job.result(timeout=30)
