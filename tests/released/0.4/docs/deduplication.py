from bunqueue_py import Deduplication, Queue, QueueManager

manager = QueueManager()
reports = Queue("reports", manager)

first = reports.add("build", {"report": 7}, deduplication=Deduplication("report-7"))
again = reports.add("build", {"report": 7}, deduplication=Deduplication("report-7"))
assert again.id == first.id and again.duplicate

key = Deduplication("index", mode="replace")
for text in ("a", "ab", "abc"):
    latest = reports.add("index", text, delay=5, deduplication=key)
assert reports.get_jobs(["delayed"]) == [latest]

from datetime import timedelta

daily = Deduplication("reminder-ada", ttl=timedelta(days=1), hold="ttl")
reports.add("remind", deduplication=daily)

alarm = Deduplication("disk-full", ttl=60, mode="extend", hold="ttl")
reports.add("alarm", deduplication=alarm)
manager.close()
