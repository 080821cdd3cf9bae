"""Jobs that have ended in each way, beside flows, schedules and webhooks. Each kind of job has a
queue of its own. The queues `dlq_*` have different settings for their dead letters."""

from collections import defaultdict
from datetime import timedelta

from bunqueue_py.testing import Harness
from tests.released.stored_names import load
from tests.released.stories.by_name import describe, facts, gone_at, named_jobs
from tests.released.stories.opening import SOON, by_hand, config
from tests.released.stories.webhooks import describe_request, receiver


def tell(place, **options):
    """Returns what the storage has, what becomes of the jobs in three hours, and which jobs are
    gone when it is opened two days later."""
    two_days_later = SOON + timedelta(days=2)
    with receiver(204) as requests:
        with Harness(place.storage, start=SOON, seed=1, config=config(**options)) as h:
            h.manager.flush()  # This takes the rows of an outbox.
            found = {"problems": h.manager.verify().problems, **look(h), **run_jobs(h)}
            jobs = named_jobs(h)
        with by_hand(place.storage, two_days_later, config()) as h:
            h.manager.run_pending()
        found["gone after two days"] = gone_at(two_days_later, place.storage, jobs)
    names = {job.id: name for _, name, job in jobs}
    deliveries = [describe_request(*request, names) for request in requests]
    return found | {"deliveries": sorted(deliveries, key=lambda delivery: delivery["job"])}


def look(h):
    """Returns jobs, dead letters and schedulers by queue and name, and the settings."""
    jobs = named_jobs(h)
    names = {job.id: name for _, name, job in jobs}
    found = {part: defaultdict(dict) for part in ("jobs", "dead letters", "schedulers")}
    found["dead-letter settings"] = {}
    for queue, name, job in jobs:
        found["jobs"][queue][name] = describe(job, names)
    for queue in map(h.queue, found["jobs"]):
        for entry in queue.dlq.entries():
            told = facts(entry, "entered_at expires_at retry_count next_retry_at")
            found["dead letters"][queue.name][names[entry.job.id]] = told
        if queue.name.startswith("dlq_"):
            told = facts(queue.dlq.config, "auto_retry max_retries max_age max_entries")
            found["dead-letter settings"][queue.name] = told
    for each in h.manager.schedulers.list():
        told = facts(each, "every cron tz limit immediately catch_up paused runs next_run_at")
        history = h.queue(each.queue).schedulers.history(each.id)
        found["schedulers"][each.queue][each.id] = told | {"history": [r.state for r in history]}
    found["webhooks"] = {
        hook.url: facts(hook, "events queue enabled has_secret header_names")
        for hook in h.manager.webhooks.list()
    }
    return found


def run_jobs(h):
    """Runs workers for three hours. Returns, by queue and name, the time of each run with the
    results that the job got from others; and the jobs that have not completed by then."""
    app = load("tasks_0_19")
    runs = defaultdict(lambda: defaultdict(list))

    def work(job):
        inputs = sorted(map(str, job.children_values().values()))
        runs[job.queue][job.name].append(", ".join([f"{job.now:%H:%M}", *inputs]))
        return app.ship(job) if job.queue == "steps" else f"result of {job.name}"

    app.calls.clear()
    queues_of_tasks = {task.queue for task in (app.clean_up, app.pay, app.export)}
    for queue in sorted(set(h.manager.queues()) - queues_of_tasks):
        h.worker(queue, work)
    for job in h.queue("steps").iter_jobs(name="waits for a signal"):
        job.signal("approval", True)
    with app.tasks.on(h.manager), app.tasks.workers():
        h.advance(hours=3)
    left = defaultdict(dict)
    for queue, name, job in named_jobs(h):
        if job.state != "completed":
            left[queue][name] = facts(job, "state failed_reason")
    periodic = [job.result(timeout=0) for job in h.queue("periodic_task").iter_jobs()]
    return {
        "runs": runs,
        "calls": list(app.calls),
        "periodic results": periodic,
        "not completed": left,
    }
