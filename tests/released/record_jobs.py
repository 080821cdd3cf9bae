"""The jobs that `record.py` stores for a release. `stories/backlogs.py` tells them."""

from datetime import timedelta

import bunqueue_py as bq
from bunqueue_py import FlowNode
from bunqueue_py.testing import Harness
from tests.released.stored_names import load
from tests.released.stories.opening import DAY, START, by_hand, config
from tests.released.stories.webhooks import SECRET, receiver

app = load("tasks_0_20")

#: When the storage is opened for `write_early`
LONG_AGO = START - timedelta(days=6)
#: When the storage is opened for `write_late`.
REOPENED = START - timedelta(minutes=4)

#: The writers give a queue a tail after this many jobs instead of 1,000, to keep the files small.
HEAD = 6

HOOKS = "http://hooks.example.invalid"
MINUTE = bq.Backoff.fixed(60, jitter=0)


def pull(h, queue):
    job = h.manager.pull(queue, owner="somebody")
    job.log("begun")
    return job


def fail_next(h, queue):
    h.manager.fail(pull(h, queue), "the bank is down")


def complete_next(h, queue):
    job = pull(h, queue)
    h.manager.ack(job, f"result of {job.name}")


def add_dead(h, queue, name, **options):
    """Adds a job that fails at once. No other job of that queue may be ready."""
    job = h.queue(queue).add(name, attempts=1, **options)
    fail_next(h, queue)
    return job


def add_webhook(manager, name, events="job.completed", **options):
    options = {"queue": f"webhook_{name}", "secret": SECRET, "headers": {"X-Shop": "17"}} | options
    return manager.webhooks.add(f"{HOOKS}/{name}", events, **options)


def complete(manager, queue, name, result=None):
    manager.push(queue, name=name, custom_id=f"id {name}", group="eu")
    manager.ack(manager.pull(queue), result or {"of": name})


def write_refused_events(storage):
    """One webhook is disabled by its receiver, and another one begins to fail."""
    for name, status in (("gone", 410), ("failing", 503)):
        with receiver(status), by_hand(storage, LONG_AGO, config()) as h:
            manager = h.manager
            add_webhook(manager, name)
            complete(manager, f"webhook_{name}", "first event")
            manager.run_pending()


def add_undelivered_events(h):
    """Takes a minute. The failing webhook gets a dead letter, a retry and two untried events."""
    manager = h.manager
    h.send_webhooks()
    h.advance(minutes=1)
    complete(manager, "webhook_failing", "tried event")
    h.send_webhooks()
    complete(manager, "webhook_failing", "untried event")
    complete(manager, "webhook_failing", "untried long event", "naïve " * 700)

    hook = add_webhook(manager, "disabled", ["job.completed", "job.cancelled"])
    manager.push("webhook_disabled", name="cancelled event").cancel("not wanted")
    h.send_webhooks()
    manager.webhooks.disable(hook)

    # A program has edited its list of events, and has left the former webhook.
    add_webhook(manager, "edited")
    complete(manager, "webhook_edited", "event before the edit")
    add_webhook(manager, "edited", ["job.completed", "job.failed"])
    add_dead(h, "webhook_edited", "event after the edit")


def add_tails(h, age):
    for name, options in (("tail", {}), ("tail_of_a_group", {"group": "eu"})):
        queue = h.queue(name)
        for number in range(HEAD + 2 if age == "old" else 3):
            tags = ["vip"] if number % 2 else []
            queue.add(f"{age} {number}", {"number": number}, tags=tags, **options)
    h.queue("tail").add(f"{age} with a long payload", "naïve " * 700)


def add_finished_jobs(h, age):
    """Takes a minute."""
    queue = h.queue("cancelled")
    queue.add(f"{age}, while waiting", 17, tags=["vip"], custom_id=age).cancel("not wanted")
    queue.add(f"{age}, discarded", delay=30 * DAY).discard()
    queue.add(f"{age}, while active")
    pull(h, queue).cancel()

    queue = h.queue("expired")
    queue.add(age, ttl=10)
    queue.add(f"{age}, kept by age", ttl=10, remove_on_fail=bq.KeepJobs(age=30 * DAY))
    add_dead(h, "dead_letters", age, data={"order": 17})

    queue = h.queue("completed")
    queue.add(age)
    complete_next(h, queue)
    queue.add(f"{age}, kept by age", remove_on_complete=bq.KeepJobs(age=7 * DAY))
    complete_next(h, queue)
    h.advance(minutes=1)


def add_schedules(h):
    """They miss their times until the storage is opened again."""
    schedulers = h.queue("catch_up").schedulers
    for name, options in {
        "cron": {"cron": "30 13 * * *", "tz": "Europe/Rome"},
        "interval": {"every": 2.5 * DAY},
        "without catch_up": {"cron": "0 12 * * *", "catch_up": False},
    }.items():
        schedulers.upsert(name, job=bq.JobSpec(name, {"dry_run": True}), **options)
    with app.tasks.on(h.manager), app.tasks.workers():  # This stores the schedule.
        h.run_until_idle()


def add_flows(h):
    """A dead letter has inputs, a step and a log. The record of one child is gone."""
    name = "dead_letter_with_inputs"
    children = [
        FlowNode("inputs", "kept child"),
        FlowNode("inputs", "deleted child", remove_on_complete=True),
    ]
    bq.FlowProducer(h.manager).add(FlowNode(name, "settle", "naïve " * 700, children=children))
    for _ in children:
        complete_next(h, "inputs")
    with h.worker(name, app.settle):
        h.run_until_idle()


def add_failure_calls(h):
    queue = h.queue("worker_on_failure")
    add_dead(h, queue, "failed", data={"order": 1}, remove_on_fail=bq.KeepJobs(age=30 * DAY))
    add_dead(h, queue, "failed and deleted", data={"order": 2}, remove_on_fail=True)
    queue.add("cancelled", {"order": 3}).cancel()
    with app.tasks.on(h.manager):
        app.export.delay(4)
        fail_next(h, app.export.queue)
        app.export.delay(5).cancel()


def add_debounced_jobs(h):
    """Takes two minutes. Steady calls leave a job in each window."""
    with app.tasks.on(h.manager):
        for price in range(6):
            app.set_price.delay("tea", price)
            h.advance(seconds=20)
        app.index.delay(7)


def add_limits(h):
    """The starts so far have used up the limits."""
    queue = h.queue("rate_limit")
    queue.limits.set_rate_limit(2, 2 * 3600)
    queue.add_bulk([(f"job {number}", None) for number in range(4)])
    for _ in range(2):
        complete_next(h, queue)
    queue = h.queue("rate_limit_of_a_group")
    queue.groups["eu"].set_rate_limit(1, 3600)
    for number in range(2):
        queue.add(f"job {number}", group="eu")
    complete_next(h, queue)
    queue = h.queue("cool_down")
    queue.add("waits")
    queue.limits.cool_down(3600)


def add_series(h):
    queue = h.queue("series")
    key = bq.Deduplication("feed", mode="replace")
    queue.add("poll", repeat=bq.Repeat(every=3600, limit=3), deduplication=key)
    complete_next(h, queue)


def write_early(storage):
    write_refused_events(storage)
    with Harness(storage, start=LONG_AGO, config=config(), raise_errors=False) as h:
        add_tails(h, "old")
        add_finished_jobs(h, "old")
        add_schedules(h)
        add_flows(h)
        with h.worker("worker_on_failure", print, on_failure=app.report_failure):
            h.run_until_idle()


def write_late(h):
    h.run_until_idle()  # This adds the jobs that make up for the missed times.
    add_tails(h, "new")
    add_finished_jobs(h, "new")
    add_debounced_jobs(h)
    add_undelivered_events(h)
    assert h.now == START
    add_failure_calls(h)
    add_limits(h)
    add_series(h)
    h.queue("running").add("pulled", backoff=MINUTE, timeout=60)
    pull(h, "running")
    h.run_until_idle()


def add_through_outbox(manager, shop):
    """One row was taken but is not deleted yet. The others are committed and not taken."""
    plain, producer = bq.Queue("outbox_plain", manager), bq.FlowProducer(manager)
    with shop, manager.joining(shop):
        plain.add("taken")
    manager.flush()
    with shop, manager.joining(shop), app.tasks.on(manager):
        first = plain.add(
            "marked", {"order": 17}, tags=("eu", "vip"), custom_id="id marked", priority=3
        )
        plain.add("dependent", depends_on=[first])
        for number in (1, 2):
            key = bq.Deduplication("reminder", mode="replace")
            plain.add("replaced", number, deduplication=key, delay=3600)
        app.set_price.delay("tea", 3)
        app.export.delay(6)
        name = "outbox_flows"
        for _ in range(2):
            child = FlowNode(name, "child of a repeated flow")
            producer.add(FlowNode(name, "repeated flow", children=[child], custom_id="once"))
        shared = FlowNode(name, "child of two parents")
        parents = [FlowNode(name, f"parent {number}", children=[shared]) for number in (1, 2)]
        producer.add(FlowNode(name, "root", children=parents))
