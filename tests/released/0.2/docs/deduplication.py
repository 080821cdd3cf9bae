from datetime import timedelta

from bunqueue_py import Deduplication, DuplicateJobError, JobSpec, Queue, QueueManager
from bunqueue_py.testing import VirtualClock

clock = VirtualClock()
manager = QueueManager(clock=clock, background=False)
reports = Queue("reports", manager)

first = reports.add("build", {"report": 7}, deduplication=Deduplication("report-7"))
again = reports.add("build", {"report": 7}, deduplication=Deduplication("report-7"))
assert again.id == first.id
assert again.duplicate and not first.duplicate
assert first.deduplication_key == "report-7"
assert reports.deduplication.owner("report-7") == first.id

run = manager.pull(reports)
manager.fail(run, "the printer is on fire")  # it will be retried, and keeps its key
assert reports.add("build", deduplication=Deduplication("report-7")).id == first.id

clock.advance(seconds=60)
manager.ack(manager.pull(reports), "done")
second = reports.add("build", deduplication=Deduplication("report-7"))
assert not second.duplicate
reports.drain()

def changed(text):
    key = Deduplication("index", mode="replace")
    return reports.add("index", text, delay=5, deduplication=key)


for text in ("a", "ab", "abc"):
    changed(text)
    clock.advance(seconds=1)
assert reports.counts().total == 2  # the report that is done, and one that waits
clock.advance(seconds=5)
run = manager.pull(reports)
assert run.data == "abc"

assert not changed("abcd").duplicate
manager.ack(run)  # the key belongs to the new job now, and stays there
assert changed("abcde").data == "abcde"
reports.drain()

daily = Deduplication("reminder-ada", ttl=timedelta(days=1), hold="ttl")
sent = reports.add("remind", deduplication=daily, remove_on_complete=True)
manager.ack(manager.pull(reports), "sent")
assert reports.add("remind", deduplication=daily).duplicate
clock.advance(days=1)
assert not reports.add("remind", deduplication=daily).duplicate
reports.drain()

alarm = Deduplication("disk-full", ttl=60, mode="extend", hold="ttl")
reports.add("alarm", deduplication=alarm)
for _ in range(10):
    clock.advance(seconds=50)
    assert reports.add("alarm", deduplication=alarm).duplicate
clock.advance(seconds=60)
assert reports.deduplication.owner("disk-full") is None

stuck = reports.add("build", deduplication=Deduplication("report-8"))
assert reports.deduplication.release("report-8")
assert not reports.add("build", deduplication=Deduplication("report-8")).duplicate
assert not reports.deduplication.release("report-9")

broken = reports.add("build", deduplication=Deduplication("report-10"), priority=9)
manager.fail(manager.pull(reports), "no paper", unrecoverable=True)
newer = reports.add("build", deduplication=Deduplication("report-10"))
try:
    reports.retry(broken)
except DuplicateJobError as error:
    assert (error.job_id, error.key, error.owner) == (broken.id, "report-10", newer.id)
reports.remove(newer)
assert reports.retry(broken)

keyed = Deduplication("report-11")
specs = [JobSpec("build", 1, deduplication=keyed), JobSpec("build", 2, deduplication=keyed)]
assert [job.duplicate for job in reports.add_bulk(specs)] == [False, True]
manager.close()
