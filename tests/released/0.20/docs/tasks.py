from bunqueue_py import Tasks

tasks = Tasks("jobs.db")


@tasks.task
def send(to: str, subject: str = "Hello") -> str:
    return f"{subject}, {to}"


job = send.delay("ada@example.com")

with tasks.workers():  # in production: bunqueue-py run shop:tasks
    print(job.result(timeout=10))  # Hello, ada@example.com

@tasks.task(queue="emails", attempts=5, timeout=30)
def send_invoice(order: int) -> None: ...


send_invoice.using(priority=5, custom_id="invoice-7").delay(7)

from bunqueue_py import DelayJob, UnrecoverableError

states = {7: "unpaid"}  # your database


@tasks.task(no_retry_on=(KeyError, ValueError))
def ship(order: int) -> None:
    if states[order] == "refunded":
        raise UnrecoverableError("the order was refunded")
    if states[order] == "unpaid":
        raise DelayJob(600)

from bunqueue_py import Job


def tell_support(job: Job) -> None:
    print(f"no receipt for order {job.data['order']}: {job.error}")


@tasks.task(attempts=10, backoff=5, timeout=20, on_failure=tell_support)
def send_receipt(order: int) -> None: ...

@tasks.task(at_most_once=True, on_failure=tell_support)
def refund(order: int) -> None: ...

tasks.worker_options("search", group_concurrency=1)  # one run at a time for each doc


@tasks.task(queue="search", unique_by="doc", group_by="doc", debounce=5, max_wait=60)
def index(doc: int) -> None: ...  # reads the document's current text

@tasks.periodic(cron="0 9 * * MON-FRI", tz="America/New_York")
def send_report() -> None: ...


@tasks.task
def sales_report(region: str) -> None: ...


tasks.schedule("report-eu", sales_report, args=["eu"], cron="0 6 * * *", tz="Europe/Rome")

@tasks.task
def download(url: str) -> str:
    return url.rpartition("/")[2]


@tasks.task(queue="images")
def convert(file: str, to: str) -> str:
    return f"{file}.{to}"


@tasks.task
def merge(files: list[str]) -> str:
    return " + ".join(files)


file = download.result_of("https://example.com/cat")  # runs once, although two jobs use it
job = merge.delay([convert.result_of(file, to) for to in ("png", "jpg")])

with tasks.workers():
    assert job.result(timeout=30) == "cat.png + cat.jpg"

from bunqueue_py import RateLimit

tasks.worker_options(concurrency=8, max_hung=8)  # for all queues
tasks.worker_options("images", concurrency=1)
tasks.limits("emails", rate_limit=RateLimit(10, per=60), concurrency=2)
