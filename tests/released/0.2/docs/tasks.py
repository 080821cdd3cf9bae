from bunqueue_py import Backoff, Tasks

tasks = Tasks("jobs.db", attempts=3, backoff=Backoff.fixed(5))


@tasks.task(queue="emails")
def send(to: str, subject: str = "Hello") -> str:
    return f"{subject}, {to}"


@tasks.periodic(cron="30 2 * * *", tz="Europe/Rome")
def clean_up() -> None: ...


with tasks.workers(concurrency=4):
    print(send.delay("ada@example.com").result())  # Hello, ada@example.com
    send.after(60, "bob@example.com")

from bunqueue_py import FlowProducer, Queue

emails = Queue(send.queue, tasks.manager)
urgent = send.using(priority=5).delay("eve", subject="Now")
assert (urgent.name, urgent.data) == ("send", {"to": "eve", "subject": "Now"})
emails.add("send", {"to": "ada"})  # the same as send.delay("ada")
emails.add_bulk(send.spec(to) for to in ("bob", "cy"))
FlowProducer(tasks.manager).fan_in([send.node("a"), send.node("b")], final=clean_up.node())

from bunqueue_py import current_job


@tasks.task
async def report(year: int) -> int:
    current_job().log(f"adding up {year}")
    return year

from bunqueue_py.testing import Harness

with Harness() as h, tasks.on(h.manager), tasks.workers():
    job = report.after(3600, 2026)
    h.advance(hours=1)
    assert job.result() == 2026
