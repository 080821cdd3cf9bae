from bunqueue_py import Queue, Tasks

tasks = Tasks("jobs.db")


@tasks.task(queue="emails")
def send(to: str) -> str:
    return f"Hello, {to}"


emails = Queue(send.queue, tasks.manager)
jobs = emails.add_bulk(send.spec(to) for to in ("bob", "cy"))
assert (jobs[0].name, jobs[0].data) == ("send", {"to": "bob"})

from bunqueue_py import JobSpec


@tasks.enqueuing
def tag_release(spec: JobSpec) -> None:
    spec.options["tags"] = [*spec.options.get("tags", ()), "v42"]


assert send.delay("ada").tags == ("v42",)
