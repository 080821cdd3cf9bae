from bunqueue_py import Tasks

tasks = Tasks("jobs.db")


@tasks.task(unique_by=("year", "month"))
def report(year: int, month: int, asked_by: str) -> None: ...


first = report.delay(2030, 1, asked_by="ada")
again = report.delay(2030, 1, asked_by="bob")
assert again.id == first.id and again.duplicate

tasks.worker_options("search", group_concurrency=1)  # one run at a time for each doc


@tasks.task(queue="search", unique_by="doc", group_by="doc", debounce=5, max_wait=60)
def index(doc: int) -> None: ...  # reads the document's current text

from bunqueue_py import Deduplication, Queue, QueueManager

manager = QueueManager()
reports = Queue("reports", manager)
reports.add("build", {"report": 7}, deduplication=Deduplication("report-7"))

daily = Deduplication("reminder-ada", ttl=86_400, hold="ttl")
reports.add("remind", deduplication=daily)

alarm = Deduplication("disk-full", ttl=60, mode="extend", hold="ttl")
reports.add("alarm", deduplication=alarm)
manager.close()
