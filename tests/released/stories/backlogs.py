"""Work that was left for later: tails, missed schedules, used-up limits, debounced jobs and
undelivered events. Each kind of job has a queue of its own. `record_jobs.py` adds them."""

import json
from collections import defaultdict
from datetime import timedelta

from bunqueue_py.testing import Harness
from tests.released.stored_names import load
from tests.released.stories.by_name import describe, facts, gone_at, named_jobs
from tests.released.stories.opening import SOON, config
from tests.released.stories.own_storage import TableStorage
from tests.released.stories.webhooks import describe_request, receiver


def tell(place):
    """Returns what the storage has, what becomes of the jobs in three hours, and which jobs are
    gone when it is opened nine days later."""
    storage, tasks = place.storage, load("tasks_0_20").tasks
    with receiver(204) as requests:
        with Harness(storage, start=SOON, seed=1, config=config()) as h, tasks.on(h.manager):
            h.manager.flush()  # This takes the rows of an outbox.
            found = (
                {} if isinstance(storage, TableStorage) else facts(h.manager.verify(), "problems")
            )
            jobs = own_jobs(h)
            found |= {"webhooks": look_at_webhooks(h.manager), **look(h)}
            found |= send_events(h, requests, {job.id: name for _, name, job in jobs})
            found |= run_jobs(h)
        found["gone after nine days"] = gone_at(SOON + timedelta(days=9), storage, jobs)
    return found


def shortened(value):
    if isinstance(value, str) and len(value) > 1000:
        return f"{len(value)} characters: {value[:6]}...{value[-6:]}"
    return {k: shortened(v) for k, v in value.items()} if isinstance(value, dict) else value


def own_jobs(h):
    return [(queue, name, job) for queue, name, job in named_jobs(h) if queue != "models"]


def look(h):
    """Returns jobs, dead letters and schedulers by queue and name."""
    jobs = own_jobs(h)
    names = {job.id: name for _, name, job in jobs}
    found = {part: defaultdict(dict) for part in ("jobs", "dead letters", "schedulers")}
    for queue, name, job in jobs:
        told = describe(job, names) | facts(job, "planned_at deduplication_key")
        found["jobs"][queue][name] = shortened(told)
    for queue in map(h.queue, found["jobs"]):
        for entry in queue.dlq.entries():
            told = facts(entry, "entered_at expires_at")
            found["dead letters"][queue.name][names[entry.job.id]] = told
    for each in h.manager.schedulers.list():
        told = facts(each, "every cron tz catch_up runs next_run_at")
        found["schedulers"][each.queue][each.id] = told
    found["found by tag"] = sorted(job.name for job in h.queue("tail").iter_jobs(tag="vip"))
    return found


def run_jobs(h):
    """Retries a dead letter, and runs workers for three hours. Returns the runs of each queue in
    their order, with the results that each job got from others."""
    app = load("tasks_0_20")
    runs = defaultdict(list)

    def work(job):
        inputs = sorted(map(str, job.children_values().values()))
        runs[job.queue].append(", ".join([f"{job.now:%H:%M} {job.name}", *inputs]))
        return app.settle(job) if job.name == "settle" else f"result of {job.name}"

    app.calls.clear()
    h.queue("dead_letter_with_inputs").dlq.retry_all()
    others = {"models", "worker_on_failure:on_failure"}
    others |= {task.queue for task in (app.purge, app.export, app.index)}
    for queue in sorted(set(h.manager.queues()) - others):
        h.worker(
            queue, work, on_failure=app.report_failure if queue == "worker_on_failure" else None
        )
    with app.tasks.workers():
        h.advance(hours=3)
    left = defaultdict(dict)
    for queue, name, job in own_jobs(h):
        if job.state not in ("completed", "failed", "cancelled"):
            left[queue][name] = job.state
    return {"runs": runs, "calls": sorted(app.calls), "unfinished": left}


def look_at_webhooks(manager):
    names = "url events enabled delivered failed failures_in_a_row last_error pending dead lost"
    return [facts(hook, names) for hook in manager.webhooks.list()]


def send_events(h, requests, names):
    """Returns the requests that are made at first, and those after each webhook was enabled and
    its dead letters were retried."""

    def send():
        requests.clear()
        h.send_webhooks()
        told = [
            shortened(describe_request(headers, body, names))
            | {"id": headers["webhook-id"], "at": json.loads(body)["timestamp"]}
            for headers, body in requests
        ]
        return sorted(told, key=lambda request: request["id"])

    found = {"deliveries": send()}
    for hook in h.manager.webhooks.list():
        h.manager.webhooks.enable(hook)
        h.manager.webhooks.retry(hook)
    return found | {"deliveries after a retry": send()}
