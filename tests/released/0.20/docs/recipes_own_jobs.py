from bunqueue_py import Queue, Tasks, current_job

tasks = Tasks("jobs.db")


@tasks.task(queue="imports")
def import_file(name: str, rows: int) -> None:
    job = current_job(required=True)
    for done in range(1, rows + 1):
        job.update_progress(100 * done / rows, f"{done} of {rows} rows")


def my_imports(user: int) -> list[tuple[str, str, float, str | None]]:
    """Returns the rows of the page, newest first."""
    jobs = Queue("imports", tasks.manager).iter_jobs(tag=f"user:{user}")
    newest = sorted(jobs, key=lambda job: job.created_at, reverse=True)
    return [(job.data["name"], job.state, job.progress, job.progress_message) for job in newest]


job = import_file.using(tags=["user:7"]).delay("contacts.csv", 3)
import_file.using(tags=["user:8"]).delay("orders.csv", 5)
assert my_imports(7) == [("contacts.csv", "waiting", 0, None)]

with tasks.workers():
    job.result(timeout=10)
assert my_imports(7) == [("contacts.csv", "completed", 100, "3 of 3 rows")]
