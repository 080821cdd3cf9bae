from bunqueue_py import JobSpec, Queue, QueueManager

manager = QueueManager()
reports = Queue("reports", manager)

reports.schedulers.upsert("sync", every=600, job=JobSpec("sync", {"full": False}, attempts=5))

from bunqueue_py import Worker

with QueueManager("mirror.db") as mirror:
    syncs = Queue("syncs", mirror)
    syncs.schedulers.upsert("sync", every=3600, immediately=True, catch_up=True)
    with Worker(syncs, lambda job: print("synced")):
        syncs.wait_until_empty(timeout=600)

with QueueManager("mirror.db") as mirror:
    timeout = 1
    while job := mirror.pull("syncs", timeout):
        timeout = 0
        try:
            print("synced")
        except Exception as error:
            mirror.fail(job, error)
        else:
            mirror.ack(job)

from bunqueue_py import Repeat

polls = Queue("polls", manager)
polls.add("poll", {"feed": 7}, repeat=Repeat(every=60), custom_id="feed:7")

while (current := polls.get_job(custom_id="feed:7")) and not current.finished_at:
    current.cancel()  # If this run has just completed, the loop cancels the next one.
if current:
    current.remove()  # Otherwise a retry of this dead letter would revive the series.
manager.close()

from datetime import timedelta
from zoneinfo import ZoneInfo

from bunqueue_py import Tasks, current_job

ZONE = ZoneInfo("America/New_York")
tasks = Tasks("jobs.db")


@tasks.periodic(cron="30 23 * * *", tz=ZONE, catch_up=True, prevent_overlap=False)
def report_the_day() -> None:
    job = current_job(required=True)
    first = (job.planned_at or job.created_at).astimezone(ZONE)
    missed_days = max(0, (job.created_at.astimezone(ZONE) - first).days)
    for days in range(missed_days + 1):
        print(first.date() + timedelta(days))
