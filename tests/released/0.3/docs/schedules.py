from bunqueue_py import Tasks

tasks = Tasks("jobs.db")


@tasks.periodic(cron="0 9 * * MON-FRI", tz="America/New_York")
def send_report() -> None: ...

from bunqueue_py import JobSpec, Queue, QueueManager

manager = QueueManager()
reports = Queue("reports", manager)

reports.schedulers.upsert("sync", every=600, job=JobSpec("sync", {"full": False}, attempts=5))
reports.schedulers.upsert("nightly", cron="30 2 * * *", tz="Europe/Rome", job=JobSpec("report"))
print(reports.schedulers.preview("nightly", 3))  # the next three scheduled times

from bunqueue_py import Repeat

Queue("polls", manager).add("poll", {"feed": 7}, repeat=Repeat(every=60, limit=3))
manager.close()
