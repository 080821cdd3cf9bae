from bunqueue_py import JobSpec, Queue, QueueManager, Worker

manager = QueueManager()
reports = Queue("reports", manager)

reports.schedulers.upsert("sync", every=600, immediately=True)  # adds jobs named "sync"
reports.schedulers.upsert(
    "sales", cron="0 9 * * MON-FRI", tz="Europe/Rome", job=JobSpec("report", "eu", attempts=5)
)

with Worker(reports, lambda job: print(job.name, job.data)):  # A service calls run() instead.
    reports.wait_until_empty(timeout=10)  # also waits for the runs that are due now

from datetime import timedelta
from zoneinfo import ZoneInfo

ZONE = ZoneInfo("America/New_York")
reports.schedulers.upsert("daily", cron="30 23 * * *", tz=ZONE, prevent_overlap=False)


def report_the_day(job):
    first = job.planned_at.astimezone(ZONE)
    missed_days = max(0, (job.created_at.astimezone(ZONE) - first).days)
    for days in range(missed_days + 1):
        print(first.date() + timedelta(days))

from bunqueue_py import Repeat

polls = Queue("polls", manager)
polls.add("poll", {"feed": 7}, repeat=Repeat(every=60), custom_id="feed:7")

# Later, to end the series:
while (current := polls.get_job(custom_id="feed:7")) and not current.finished_at:
    current.cancel()  # If this run has just completed, the loop cancels the next one.
if current:
    current.remove()  # Otherwise a retry of this job would revive the series.

orders = Queue("orders", manager)
pay = orders.add("pay", 17)
pack = orders.add("pack", 17)
thanks = orders.add("thanks", 17, depends_on=[pay, pack])

handlers = {
    "thanks": lambda job: list(job.children_values().values()),
    "*": lambda job: f"{job.name} done",
}
with Worker(orders, handlers):
    assert thanks.result(timeout=10) == ["pay done", "pack done"]

from bunqueue_py import FlowNode, FlowProducer

flows = FlowProducer(manager)
books = Queue("books", manager)
pages = [FlowNode(books, "render", number) for number in (1, 2)]  # a queue, a name and data
book = flows.add(FlowNode(books, "bind", children=pages)).job

binding = {
    "render": lambda job: job.data * 10,
    "bind": lambda job: sum(job.children_values().values()),
}
with Worker(books, binding):
    assert book.result(timeout=10) == 30

from bunqueue_py import steps


def split(job):
    parts = steps.run("list", lambda: [0, 1, 2])  # Later calls get the stored list.
    children = [steps.start(f"part {n}", FlowNode("books", "render", n)) for n in parts]
    return sum(child.result() for child in children)


with Worker(books, {"split": split, **binding}):
    assert books.add("split").result(timeout=10) == 30
manager.close()
