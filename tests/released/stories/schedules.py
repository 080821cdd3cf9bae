"""Jobs with `repeat`, the jobs of schedulers, and a scheduler whose id is an enum's member."""

from datetime import timedelta
from enum import Enum

#: The period of the stored scheduler
PERIOD = timedelta(days=30)
#: The jobs of each queue are stored in the state that its name gives.
PLANNED_QUEUES = ("planned_waiting", "planned_delayed", "planned_completed", "planned_failed")


def delayed_runs(polls):
    return sorted([job.name, job.run_at] for job in polls.get_jobs("delayed"))


def run_series(h):
    """A retry of a completed run must revive the series that has ended, and double no other. Only
    the stored option `series` tells which runs belong together."""
    polls = h.queue("series")
    found = {"delayed": delayed_runs(polls)}
    second_runs = {job.name: job for job in sorted(polls.get_jobs("completed"), key=lambda j: j.id)}
    for name in sorted(second_runs):
        polls.retry(second_runs[name].id)
        h.manager.ack(h.manager.pull(polls))
    found["delayed after the retries"] = delayed_runs(polls)
    found["rounds"] = []
    for _ in range(3):
        runs = polls.get_jobs("delayed")
        found["rounds"].append(sorted(job.name for job in runs))
        for job in runs:
            job.promote()
            h.manager.ack(h.manager.pull(polls))
    return found


class Ids(str, Enum):
    REPORT = "monthly-report"


def upsert_report(h):
    return h.queue("enum_reports").schedulers.upsert(Ids.REPORT, every=PERIOD)


def run_reports(h):
    """The scheduler keeps the id under which it was stored, as long as no program upserts it."""
    reports = h.queue("enum_reports")
    found = {"ids": [scheduler.id for scheduler in reports.schedulers.list()]}
    h.advance(seconds=PERIOD.total_seconds())
    found["jobs"] = [[job.name, job.state] for job in reports.get_jobs()]
    return found


def planned_times(jobs):
    return sorted(f"{job.name}, {job.state}, planned at {job.planned_at}" for job in jobs)


def run_queue(h, queue):
    """Runs each stored job. A promotion or a retry must not change its scheduled time."""
    stored = queue.get_jobs()
    found = {"stored": planned_times(stored)}
    for job in stored:
        if job.state == "delayed":
            job.promote()
        elif job.state in ("completed", "failed"):
            queue.retry(job.id)
    pulled = [h.manager.pull(queue) for _ in stored]
    found["pulled"] = planned_times(pulled)
    for job in pulled:
        h.manager.ack(job)
    found["afterwards"] = planned_times(queue.get_jobs())
    return found


def run_planned(h):
    return {name: run_queue(h, h.queue(name)) for name in PLANNED_QUEUES}
