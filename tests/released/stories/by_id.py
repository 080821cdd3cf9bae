"""Tells what a storage has, as the stories up to 0.18 do. They list jobs by id."""

from collections import Counter
from datetime import timedelta

import bunqueue_py as bq
from bunqueue_py.testing import VirtualClock
from tests.released.stored_names import load
from tests.released.stories.opening import LATER, by_hand

values = load("values")


def open_by_hand(path):
    return by_hand(path, LATER, values.config_for(path))


def tell_all(place):
    """What a view and a manager find in a file, and what becomes of its jobs in two days."""
    path, known = place.path, values.stored_in(place.path)
    options = {"serializer": values.config_for(path).serializer, "clock": VirtualClock(LATER)}
    with bq.QueueManager.open_readonly(path, **options) as view:
        seen = look(view, known)
    with open_by_hand(path) as h:
        found = {**problems(h), "opened": look(h.manager, known), **settings(h)}
    found["the view differed in"] = {
        part: [name for name in entries if seen[part].get(name) != entries[name]]
        for part, entries in found["opened"].items()
    }
    with open_by_hand(path) as h:
        found["opened again, the same"] = look(h.manager, known) == found["opened"]
        found |= ran(h)
        found["left"] = told(h.manager.counts(), "waiting delayed waiting_children active failed")
    return found


def problems(h):
    return {"problems": h.manager.verify().problems}


def contents(h):
    return {"opened": look(h.manager)}


def opened(h):
    """The problems, and the contents with the steps of each job."""
    found = problems(h) | contents(h)
    found["opened"]["steps"] = {
        job_id: [[s.name, s.kind, s.status, s.at, shown(s.value, None)] for s in stored]
        for job_id in found["opened"]["jobs"]
        if (stored := h.manager.job_steps(job_id))
    }
    return found


def settings(h):
    return {"settings": look_further(h.manager)}


def ran(h):
    return {"ran": run_all(h.manager, h.clock)}


def take_outbox(h):
    h.manager.flush()
    return {}


def remove_schedulers(h):
    """These would run all day."""
    for scheduler in h.manager.schedulers.list():
        if scheduler.queue == "planned":
            bq.Queue("planned", h.manager).schedulers.remove(scheduler.id)
    return {}


def run_plain_jobs(h, also_counted=()):
    queues = ("late", "parents", "running", "waiting")
    for queue in queues:
        h.worker(queue, lambda job: None)
    h.advance(minutes=1)
    return {
        queue: told(h.manager.counts(queue), "waiting delayed completed failed")
        for queue in (*queues, *also_counted)
    }


def look(manager, known=values.PLAIN):
    """What a manager and a read-only view both tell."""
    jobs = {job.id: job for queue in manager.queues() for job in manager.iter_jobs(queue)}
    letters = [
        entry for queue in manager.queues() for entry in bq.Queue(queue, manager).dlq.entries()
    ]
    minutes = {
        f"{queue} {kind}": [told(minute, "at count") for minute in counts]
        for queue in manager.queues()
        for kind in ("completed", "failed")
        if (counts := bq.Queue(queue, manager).metrics(kind))
    }
    return {
        "jobs": {
            job_id: describe(manager, job, known.get(job.name)) for job_id, job in jobs.items()
        },
        "letters": {entry.job.id: describe_letter(entry) for entry in letters},
        "schedulers": {s.id: describe_scheduler(s) for s in manager.schedulers.list()},
        "minutes": minutes,
        "queues": {queue: manager.is_paused(queue) for queue in manager.queues()},
    }


def told(value, names):
    """Those attributes, without the ones that say nothing."""
    found = {name: getattr(value, name) for name in names.split()}
    return {name: part for name, part in found.items() if part or part is False}


JOB = """queue name state priority created_at run_at started_at finished_at attempts_made
    progress progress_message failed_reason custom_id deduplication_key group tags parent_id
    children_ids depends_on stall_count"""


def describe(manager, job, known):
    found = told(job, JOB) | {"data": shown(job.data, known), "max_attempts": job.max_attempts}
    if job.state == "completed":
        found["result"] = shown(manager.get_result(job.id), known)
    if log := manager.job_logs(job.id).entries:
        found["log"] = [[line.at, line.level, line.text] for line in log]
    found["timeline"] = [f"{step.state} {step.at:%d %H:%M:%S}" for step in job.timeline]
    if job.failed_reason != "worker_lost" and job.stall_count == 0:
        # otherwise the manager that opened the file wrote these words
        found |= told(job, "error stacktrace")
    return found


def shown(value, known):
    """`as it was` for a value that has come back equal, and of the same type all through."""
    if known is not None and (type(value), repr(value)) == (type(known), repr(known)):
        return "as it was"
    return "LONG" if value == values.LONG else repr(value)


def describe_letter(entry):
    found = told(entry, "entered_at reason retry_count last_retry_at next_retry_at expires_at")
    found["attempts"] = [
        told(attempt, "attempt started_at failed_at reason duration") for attempt in entry.attempts
    ]
    return found


def describe_scheduler(scheduler):
    found = told(
        scheduler,
        "queue every cron tz limit immediately catch_up skip_if_no_worker prevent_overlap runs "
        "skipped next_run_at last_run_at last_planned_at last_job_id",
    )
    return found | {"job": repr(scheduler.job)}


def look_further(manager):
    """What only a manager tells."""
    queue = bq.Queue("settings", manager)
    status = queue.limits.status()
    hooks = manager.webhooks.list()
    return {
        "limits": told(status, "concurrency rate_limit_ends_at cooling_until"),
        "rate": status.rate_limit and told(status.rate_limit, "max per"),
        "stalls": told(queue.stalls.config, "enabled interval max_stalls grace"),
        "dead letters": told(queue.dlq.config, "auto_retry retry_interval max_age max_entries"),
        "groups": {name: queue.groups[name].is_paused for name in queue.groups},
        "keys": [
            bq.Queue("done", manager).deduplication.owner("held"),
            bq.Queue("waiting", manager).deduplication.owner("k"),
        ],
        "webhooks": [told(h, "id url events queue enabled has_secret header_names") for h in hooks],
        "families": {
            job.name: [
                sorted(map(repr, job.children_values().values())),
                sorted(job.failed_children().values()),
                sorted(job.ignored_failures().values()),
            ]
            for job in manager.iter_jobs("parents")
        },
    }


def run_all(manager, clock):
    """Runs what is ready or becomes ready within two days. Returns how often each job completed,
    with the values of its children, in the order in which they did so first; and when a job runs
    again that fails, or hangs until its timeout."""
    ran = Counter()
    end = clock.now + timedelta(days=2)
    while True:
        manager.run_pending()
        for queue in sorted(manager.queues()):
            while (job := manager.pull(queue, lock_duration=3600)) is not None:
                if job.name == "own rule" and job.attempt == 1:
                    manager.fail(job, "no")
                elif job.name != "hangs" or job.attempt == 2:
                    inputs = sorted(map(str, job.children_values().values()))
                    manager.ack(job, len(inputs))
                    ran[" ".join([queue, job.name, *inputs])] += 1
                if job.name in ("own rule", "hangs"):
                    ran[f"{job.name}, attempt {job.attempt} at {clock.now}"] += 1
        due = manager.next_due()
        if due is None or due > end:
            return [f"{count} {name}" for name, count in ran.items()]
        clock.advance(seconds=max(0.001, (due - clock.now).total_seconds()))
