from datetime import datetime, timedelta, timezone

from bunqueue_py import JobSpec, Queue, QueueManager, Repeat
from bunqueue_py.testing import Harness

h = Harness()  # a virtual clock, so that days pass at once; in a program: QueueManager("jobs.db")
reports = h.queue("reports")
done = []
h.worker(reports, lambda job: done.append(job.name))

reports.schedulers.upsert("sync", every=600, job=JobSpec("sync", {"full": False}, attempts=5))
reports.schedulers.upsert("nightly", cron="30 2 * * *", tz="Europe/Rome", job=JobSpec("report"))
h.advance(hours=3)
assert (done.count("sync"), done.count("report")) == (18, 1)

sync = reports.schedulers.get("sync")
print(sync.runs, sync.next_run_at, sync.last_job_id)
print(reports.schedulers.preview("nightly", 3))  # the next three planned times
assert [s.id for s in reports.schedulers.list()] == ["nightly", "sync"]
assert len(h.manager.schedulers.list()) == 2  # those of all queues; also h.manager.cron
reports.schedulers.remove("sync")

watch = Harness(start=datetime(2030, 3, 30, 12, tzinfo=timezone.utc))
queue = watch.queue("q")
queue.schedulers.upsert("early", cron="30 2 * * *", tz="Europe/Rome")
planned = [moment.isoformat() for moment in queue.schedulers.preview("early", 2)]
assert planned == ["2030-03-31T01:00:00+00:00", "2030-04-01T00:30:00+00:00"]

import os, tempfile

folder = tempfile.TemporaryDirectory()
path = os.path.join(folder.name, "jobs.db")
first = datetime(2030, 1, 1, tzinfo=timezone.utc)
for start, expected in ((first, 0), (first + timedelta(days=8), 1)):
    with Harness(path, start=start) as day:
        tasks = day.queue("tasks")
        tasks.schedulers.upsert("weekly", every=timedelta(days=7), catch_up=True)
        day.run_until_idle()
        assert len(tasks) == expected

(line,) = [task for task in h.manager.health().tasks if task.name == "schedules"]
assert line.lateness == 0.0

polls = h.queue("polls")
h.worker(polls, lambda job: done.append("poll"))
polls.add("poll", {"feed": 7}, repeat=Repeat(every=60, limit=3))
h.advance(minutes=10)
assert done.count("poll") == 3

h.close(), watch.close(), folder.cleanup()
