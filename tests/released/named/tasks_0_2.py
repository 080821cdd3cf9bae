"""Plain, asynchronous and periodic tasks."""

import bunqueue_py as bq

tasks = bq.Tasks(attempts=2, backoff=bq.Backoff.fixed(5, jitter=0))


@tasks.task(queue="emails")
def send(to: str, subject: str = "Hello") -> str:
    return f"{subject}, {to}"


@tasks.task(queue="reports")
async def report(year: int, **filters) -> list:
    return [year, filters, sorted(bq.current_job().children_values().values())]


@tasks.periodic(cron="30 2 * * *", tz="Europe/Rome", queue="upkeep")
def clean_up() -> str:
    return "clean"


def run_tasks(h):
    with tasks.on(h.manager), tasks.workers():
        h.advance(hours=12)
    jobs = [job for queue in ("emails", "reports", "upkeep") for job in h.manager.iter_jobs(queue)]
    return sorted(f"{job.name} {job.data} {job.state} {job.result(timeout=0)}" for job in jobs)
