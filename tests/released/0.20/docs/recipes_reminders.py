from datetime import datetime, timedelta, timezone

from bunqueue_py import JobNotFoundError, JobStateError, Tasks

tasks = Tasks("jobs.db")


@tasks.task(timeout=30)
def remind(to: str) -> None: ...


def change_reminder(job_id: str, new_time: datetime | None) -> bool:
    """Moves the reminder, or cancels it if `new_time` is None. Returns False if it is too late."""
    job = tasks.manager.get_job(job_id)
    if job is None or job.started_at is not None:
        return False
    try:
        if new_time is None:
            job.discard()
        else:
            job.change_delay(max(new_time - datetime.now(timezone.utc), timedelta(0)))
    except (JobStateError, JobNotFoundError):  # the job has just started, or was discarded before
        return False
    return True


now = datetime.now(timezone.utc)
moved = remind.at(now + timedelta(days=1), "ada@example.com")
cancelled = remind.at(now + timedelta(days=1), "bob@example.com")

assert change_reminder(cancelled.id, None)
assert change_reminder(moved.id, now)
with tasks.workers():
    moved.result(timeout=10)
assert not change_reminder(moved.id, None)  # it has been sent
assert not change_reminder(cancelled.id, now)
