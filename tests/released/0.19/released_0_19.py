"""A program written against version 0.19, and the data that it left.

Run with that version, Django 6, sentry-sdk and PostgreSQL installed, it writes the files beside
this one and what it then finds in them. The suite opens copies with today's package and must find
the same.

    closed.sqlite                  the jobs of `write_everything`, after a normal close
    killed.sqlite*                 the same after a kill; the running jobs are in the -wal file
    journal_only.sqlite*           the same after a kill; most of it is only in the journal
    unflushed.sqlite*              the same after a failed close; most of it is only in the .jsonl
    postgres.sql                   the same in schema 2 at revision 11, with pending deliveries
    batch.sqlite*                  a killed `map`, and its checkpoint (`.answers`)
    outbox.sqlite*                 a file, and an outbox (`.shop`) with rows that were not taken
    stories.json, postgres.json    what the program found in all of these
    public.pickle                  every public class and function

Each kind of job has a queue of its own. Nothing is sent to another machine: see `receiver`.
"""

import hashlib
import hmac
import importlib
import inspect
import json
import os
import pickle
import shutil
import socket
import sqlite3
import subprocess
import sys
import threading
from collections import Counter, defaultdict
from contextlib import closing, contextmanager, suppress
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from unittest import mock

import bunqueue_py as bq
from bunqueue_py import FlowNode, steps
from bunqueue_py.testing import Harness, VirtualClock

FOLDER = Path(__file__).resolve().parent
#: The writers run here, because tracebacks and outboxes store absolute paths.
WRITTEN_IN = "/tmp/bunqueue-released"

DAY = 86_400
#: The writers begin at `LONG_AGO` and end at `WRITTEN`. The data is read at `LATER`.
WRITTEN = datetime(2030, 1, 1, tzinfo=timezone.utc)
LONG_AGO = WRITTEN - timedelta(days=6)
LATER = WRITTEN + timedelta(minutes=30)

MINUTE = bq.Backoff.fixed(60, jitter=0)
SECRET = "a long random string"


def config(**options):
    return bq.ManagerConfig(allow_private_webhooks=True, **options)


def open_without_threads(storage, now, **options):
    """Unlike a harness, this manager sends webhooks in `run_pending`."""
    clock = VirtualClock(now)
    return bq.QueueManager(storage, clock=clock, background=False, config=config(**options))


@contextmanager
def receiver(status):
    """Runs a server on this machine that stands for the host of the webhooks, whose name is never
    looked up. Yields the list of its requests. Enter it before opening a manager."""
    requests, look_up = [], socket.getaddrinfo

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            requests.append((self.headers, self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(status)
            self.end_headers()

        def log_message(self, *arguments):
            pass

    def redirect(host, port, *arguments, **options):
        if str(host).endswith(".invalid"):
            host, port = server.server_address
        return look_up(host, port, *arguments, **options)

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            with mock.patch("socket.getaddrinfo", redirect):
                yield requests
        finally:
            server.shutdown()


# -- handlers and tasks ----------------------------------------------------------------------------

tasks = bq.Tasks(attempts=1)
calls = []
"""The calls of steps and of `on_failure`. A step that is stored must not be called again."""


@tasks.periodic(cron="0 2 * * *", queue="periodic_task", name="clean up")
def clean_up():
    return "clean"


@tasks.task(queue="at_most_once", name="pay", at_most_once=True)
def pay():
    return "paid"


@tasks.task(queue="failure_calls", name="export", on_failure=lambda job: calls.append(job.name))
def export():
    return "exported"


def ship(job):
    charged = steps.run("charge", lambda: calls.append(f"charge for {job.name}") or Decimal("9.50"))
    if job.name == "sleeps":
        steps.sleep("in transit", LATER + timedelta(hours=1))
    else:
        steps.wait("approval", 30 * DAY)
    return charged


def refuse(job):
    job.log(f"attempt {job.attempt}")
    raise ConnectionError("the bank is down")


def die(job):
    os._exit(1)


class Forgetful(bq.JsonSerializer):
    """Cannot decode one value, like a worker that lacks a class."""

    def loads(self, data):
        value = super().loads(data)
        if value == "unreadable":
            raise bq.SerializationError("there is no class Invoice")
        return value


# -- writing: the jobs -----------------------------------------------------------------------------


def pull(h, queue):
    job = h.manager.pull(queue, owner="somebody")
    job.log("begun")
    return job


def fail_next(h, queue, **options):
    h.manager.fail(pull(h, queue), "the bank is down", **options)


def complete_next(h, queue):
    job = pull(h, queue)
    h.manager.ack(job, f"result of {job.name}")


def add_dead(h, queue, name, **options):
    """Adds a job that fails at once. No other job of that queue may be ready."""
    job = h.queue(queue).add(name, attempts=1, **options)
    fail_next(h, queue)
    return job


def add_flow(h, queue, name, *children):
    """Returns the parent and its children."""
    bq.FlowProducer(h.manager).add(FlowNode(queue, name, children=children))
    jobs = {job.name: job for job in h.queue(queue).iter_jobs()}
    return [jobs[name], *(jobs[child.name] for child in children)]


def marked(name):
    return {"name": name, "data": {"order": 17}, "tags": ("eu", "vip"), "custom_id": f"id {name}"}


def add_first_jobs(h):
    """These are in the tables of every file. Most of them wait for a commit."""
    with tasks.on(h.manager):
        pay.delay()
    fail_next(h, "at_most_once")
    queue = h.queue("schedulers_with_runs")
    for name in ("completed", "cancelled"):
        queue.schedulers.upsert(name, every=6 * DAY + 3600, immediately=True, job=bq.JobSpec(name))
    h.run_until_idle()
    next(queue.iter_jobs(name="cancelled")).cancel()
    complete_next(h, queue)
    h.queue("steps").add_bulk([("sleeps", None), ("waits for a signal", None)])
    with h.worker("steps", ship):
        h.run_until_idle()
    for name in ("completes", "is cancelled", "is removed", "is changed"):
        h.queue("changed_later").add(name, 0, custom_id=name)


def change_first_jobs(h):
    queue = h.queue("changed_later")
    complete_next(h, queue)
    queue.get_job(custom_id="is cancelled").cancel()
    queue.get_job(custom_id="is removed").remove()
    queue.get_job(custom_id="is changed").update_data("new")


DLQ_SETTINGS = {
    "dlq_none_stored": None,
    "dlq_only_auto_retry": {"auto_retry": True},
    "dlq_explicit_defaults": {"max_age": 604_800, "max_entries": 10_000, "max_retries": 5},
    "dlq_shorter_limits": {"max_age": DAY, "max_entries": 3},
    "dlq_longer_limits": {"max_age": 30 * DAY, "max_entries": 50_000},
    "dlq_only_max_age": {"max_age": 30 * DAY},
    "dlq_only_max_entries": {"max_entries": 50_000},
    "dlq_no_max_age": {"max_age": None},  # `max_entries` cannot be `None` in this release.
}


def add_dead_letters_with_settings(h, age):
    for name, settings in DLQ_SETTINGS.items():
        queue = h.queue(name)
        if settings and age == "old":
            queue.dlq.configure(**settings)
        if age == "new" or not queue.dlq.config.auto_retry:
            add_dead(h, queue, f"{age} dead letter")
        queue.add(f"{age} cancelled").cancel()


def add_unwanted_jobs(h, name, end):
    """Only a run can log, so two of these jobs are pulled and released first."""
    queue = h.queue(name)
    end(queue.add(**marked("while waiting")))
    end(queue.add(**marked("while delayed"), delay=30 * DAY))
    for name, delay in (("while waiting, with a log", 0), ("while delayed, with a log", 30 * DAY)):
        job = queue.add(**marked(name))
        h.manager.release(pull(h, queue), delay=delay)
        end(job)
    job = queue.add(**marked("after a failed attempt"), backoff=MINUTE)
    fail_next(h, queue)
    end(job)


def add_cancelled_jobs(h):
    add_unwanted_jobs(h, "discarded", bq.Job.discard)
    add_unwanted_jobs(h, "cancelled", bq.Job.cancel)
    h.queue("cancelled").add(**marked("while active"))
    pull(h, "cancelled").cancel("the customer has left")

    name = "cancelled_in_flows"
    for policy in ("fail_parent", "wait", "ignore_dependency"):
        node = FlowNode(name, **marked(f"child with {policy}"), on_failure=policy)
        _, child = add_flow(h, name, f"parent with {policy}", node)
        h.manager.release(pull(h, name))
        child.cancel()
    parent, _ = add_flow(h, name, "cancelled parent", FlowNode(name, "child of cancelled parent"))
    parent.cancel()

    queue = h.queue("cancelled_and_retried")
    job = queue.add("pending again")
    pull(h, queue).cancel()
    job.retry()


def add_dead_letters(h):
    """Takes four minutes. See `lose_a_process` for the reason `worker_lost`."""
    queue = h.queue("dead_letters")
    queue.add(**marked("max_attempts_exceeded"), attempts=3, backoff=MINUTE)
    with h.worker(queue, refuse):
        for _ in range(3):
            h.advance(minutes=1)
    queue.add("unrecoverable")
    fail_next(h, queue, unrecoverable=True)
    queue.add("undecodable", "unreadable", stack_trace_limit=0)
    with h.worker(queue, lambda job: job.data):
        h.run_until_idle()
    queue.add("timeout", attempts=1, timeout=10)
    queue.add("stalled", attempts=1)
    pull(h, queue)
    pull(h, queue)
    queue.add("ttl_expired", ttl=10)
    h.advance(minutes=1)


def add_automatic_retries(h):
    """Takes an hour. All these jobs then wait for an automatic retry."""
    queue = h.queue("auto_retry")
    queue.dlq.configure(auto_retry=True, retry_interval=3600)
    add_dead(h, queue, "retried once")
    h.advance(hours=1)
    fail_next(h, queue)
    queue.add("ttl_expired", ttl=10)
    h.advance(minutes=1)
    queue.add("dependent", depends_on=[add_dead(h, queue, "never retried")])
    queue.add("unrecoverable")
    fail_next(h, queue, unrecoverable=True)


def add_follow_ups(h, name):
    """Adds jobs that fail without running, and returns them. Some reasons differ only in their
    text. The last two jobs fail once an hour has passed."""
    queue, causes = h.queue(name), h.queue(f"{name}_causes")

    def add_dependent(name, cause, **options):
        return queue.add(name, depends_on=[cause], **options)

    def add_parent(name):
        child = FlowNode(causes.name, f"for {name}", attempts=1)
        bq.FlowProducer(h.manager).add(FlowNode(queue.name, name, children=[child]))
        return next(causes.iter_jobs(name=child.name))

    add_dependent("dependency failed", add_dead(h, causes, "for dependency failed"))
    add_dependent("dependency removed", removed := causes.add("removed"))
    removed.remove()
    removed = add_dead(h, causes, "removed")
    add_dependent("dependency removed after failing", removed, on_dependency_failure="wait")
    removed.remove()
    add_parent("child failed")
    fail_next(h, causes)
    add_parent("child removed").remove()
    # The error of this job quotes that of its dependency, which speaks of a removal.
    add_dependent("dependency failed after a removal", next(queue.iter_jobs(name="child removed")))
    parent = queue.add("child failed after an attempt", backoff=MINUTE)
    fail_next(h, queue)
    parent.add_child(FlowNode(causes.name, "for child failed after an attempt", attempts=1))
    fail_next(h, causes)
    add_dependent("dependency_timeout passed", causes.add("for dependency_timeout", delay=4 * 3600))
    queue.add("ttl passed", ttl=3600)


def retry_follow_ups(h, name):
    h.queue(f"{name}_causes").dlq.retry_all()
    for job in list(h.queue(name).iter_jobs()):
        for other in (*job.depends_on, *job.children_ids):
            if h.manager.get_job(other) is None:
                job.remove_dependency(other)
        job.retry()


def add_completed_jobs(h):
    queue = h.queue("completed")
    queue.add(**marked("with a result"))
    job = pull(h, queue)
    job.update_progress(50, "half-way")
    h.manager.ack(job, {"total": Decimal("9.50"), "on": date(2030, 1, 1), "items": (1, 2)})
    queue.add("with a long result")
    h.manager.ack(pull(h, queue), "naïve " * 500)

    queue = h.queue("keep_jobs")
    by_count, by_age = bq.KeepJobs(count=10), bq.KeepJobs(age=30 * DAY)
    for name, keep in {"by count": by_count, "by age": by_age}.items():
        queue.add(f"completed, {name}", remove_on_complete=keep)
        complete_next(h, queue)
        add_dead(h, queue, f"failed, {name}", remove_on_fail=keep)
        queue.add(f"cancelled, {name}", remove_on_fail=keep).cancel()
    queue.add("waiting", remove_on_complete=by_count, remove_on_fail=by_age)


def add_flows(h):
    producer = bq.FlowProducer(h.manager)
    name = "flow_tree"
    branch = FlowNode(name, "branch", children=[FlowNode(name, "leaf", delay=60)])
    add_flow(h, name, "root", FlowNode(name, "done"), branch)
    complete_next(h, name)

    name = "flow_chain"
    producer.chain([FlowNode(name, f"link {number}") for number in (1, 2, 3)])
    complete_next(h, name)

    name = "flow_fan_in"
    parts = [FlowNode(name, f"part {number}") for number in (1, 2)]
    producer.fan_in(parts, final=FlowNode(name, "total"))
    complete_next(h, name)

    for policy in ("ignore_dependency", "continue_parent", "remove_dependency", "wait"):
        name = f"flow_{policy}"
        bad = FlowNode(name, "bad", attempts=1, on_failure=policy)
        add_flow(h, name, "parent", FlowNode(name, "done"), bad, FlowNode(name, "late", delay=3600))
        complete_next(h, name)
        fail_next(h, name)

    # The parent has ignored the failure of a child, which was then retried.
    name = "flow_retried_child"
    bad = FlowNode(name, "retried", attempts=1, on_failure="ignore_dependency")
    _, bad, _ = add_flow(h, name, "parent", bad, FlowNode(name, "late", delay=3600))
    fail_next(h, name)
    bad.retry()


def add_repeats(h):
    """Takes 25 minutes, in which each series has two of its four runs."""
    queue = h.queue("repeat")
    queue.add("interval", repeat=bq.Repeat(every=1200, limit=4))
    queue.add("cron", repeat=bq.Repeat(cron="15,45 * * * *", limit=4))
    with h.worker(queue, lambda job: "polled"):
        for _ in range(5):
            h.advance(minutes=5)


def add_schedulers(h):
    """The first four miss a run between `WRITTEN` and `LATER`."""
    schedulers = h.queue("schedulers").schedulers
    for name, options in {
        "interval": {"every": 1320, "catch_up": False},
        "interval, catch_up": {"every": 1320, "catch_up": True},
        "cron": {"cron": "15 * * * *", "tz": "Europe/Rome", "catch_up": False},
        "cron, catch_up": {"cron": "15 * * * *", "tz": "Europe/Rome", "catch_up": True},
        "immediately": {"cron": "0 3 * * *", "immediately": True, "limit": 10},
        "paused": {"every": 3600},
    }.items():
        schedulers.upsert(name, job=bq.JobSpec(name, {"full": False}, attempts=5), **options)
    schedulers.pause("paused")


def add_tasks(h):
    with tasks.on(h.manager):
        with tasks.workers():  # This stores the schedule.
            h.run_until_idle()
        export.delay().cancel()  # The call of `on_failure` stays pending.


def add_webhooks(h):
    """Their queue has no unfinished job, so that reading the data causes no new event."""
    hooks = h.manager.webhooks
    options = {"queue": "webhooks", "secret": SECRET, "headers": {"X-Shop": "17"}}
    hooks.add("http://hooks.example.invalid/enabled", ["job.completed", "job.failed"], **options)
    hooks.disable(hooks.add("https://hooks.example.invalid/disabled", ["job.failed"], **options))
    h.queue("webhooks").add("completed")
    complete_next(h, "webhooks")
    add_dead(h, "webhooks", "failed")
    h.queue("webhooks").add("cancelled").cancel()


def add_running_jobs(h):
    queue = h.queue("running_pulled")
    queue.add("first attempt", backoff=MINUTE)
    queue.add("last attempt", attempts=1)
    for _ in range(2):
        pull(h, queue).update_progress(50)

    queue = h.queue("running_in_worker")
    for name in ("started", "prefetched 1", "prefetched 2", "waiting"):
        queue.add(name, backoff=MINUTE)
    h.worker(queue, lambda job: h.hang(), prefetch=3, close_timeout=0)
    h.run_until_idle()


def write_everything(h):
    """Adds all jobs except those of `lose_a_process`, `add_first_jobs` and `add_running_jobs`."""
    add_dead_letters_with_settings(h, "old")
    h.advance(to=WRITTEN - timedelta(hours=3))
    add_dead_letters(h)
    add_follow_ups(h, "follow_ups")
    add_follow_ups(h, "follow_ups_retried")
    h.advance(to=WRITTEN - timedelta(minutes=86))
    add_automatic_retries(h)
    add_repeats(h)
    assert h.now == WRITTEN
    add_schedulers(h)
    retry_follow_ups(h, "follow_ups_retried")
    change_first_jobs(h)
    add_dead_letters_with_settings(h, "new")
    add_cancelled_jobs(h)
    add_completed_jobs(h)
    add_flows(h)
    add_tasks(h)
    add_webhooks(h)


# -- writing: the storages -------------------------------------------------------------------------


def writer_config():
    return config(serializer=Forgetful(), dependency_timeout=3600)


def date_set_to(moment):
    return mock.patch("time.time_ns", return_value=int(moment.timestamp()) * 10**9)


def lose_a_process(storage):
    """A harness has no processes. On PostgreSQL this job gets the server's date, so its queue has
    no `max_age`."""
    with date_set_to(LONG_AGO - timedelta(minutes=1)), bq.QueueManager(storage) as manager:
        queue = bq.Queue("dead_worker_lost", manager)
        queue.dlq.configure(max_age=None)
        queue.add("worker_lost", attempts=1)
        with bq.Worker(queue, die, executor="process"):
            queue.wait_until_empty(timeout=60)


def begin(storage):
    """Returns a harness, with the first jobs committed."""
    h = Harness(storage, start=LONG_AGO, config=writer_config())
    add_first_jobs(h)
    return h


class LiveHarness:
    """Like a `Harness`, but with threads, without which a manager has no journal."""

    class Clock(VirtualClock):
        is_virtual = False

        def wait(self, lock, timeout_ms):
            return lock.acquire(timeout=0.01)

    def __init__(self, storage):
        self.clock = self.Clock(LONG_AGO)
        self.manager = bq.QueueManager(storage, config=writer_config(), clock=self.clock)

    @property
    def now(self):
        return self.clock.now

    def queue(self, name):
        return bq.Queue(name, self.manager)

    def worker(self, queue, handler, **options):
        return bq.Worker(self.queue(queue), handler, **options).start()

    def hang(self):
        threading.Event().wait()

    def run_until_idle(self):
        threading.Event().wait(0.5)

    def advance(self, to=None, **parts):
        self.run_until_idle()
        self.clock.advance(seconds=(to - self.now if to else timedelta(**parts)).total_seconds())
        self.run_until_idle()


def write_closed(path):
    lose_a_process(path)
    with begin(path) as h:
        write_everything(h)
        add_running_jobs(h)


def write_killed(path):
    lose_a_process(path)
    h = begin(path)
    write_everything(h)
    sqlite3.connect(path).execute("PRAGMA wal_checkpoint(TRUNCATE)")  # This keeps the file small.
    add_running_jobs(h)
    os._exit(0)


@contextmanager
def everything_uncommitted(path):
    """Adds the jobs while another connection locks the file, and yields the manager."""
    lose_a_process(path)
    begin(path).close()
    h = LiveHarness(bq.SqliteStorage(path, flush_interval=600, max_lag=3600))
    with closing(sqlite3.connect(path, isolation_level=None)) as other:
        other.execute("BEGIN IMMEDIATE")
        write_everything(h)
        add_running_jobs(h)
        yield h.manager


def write_journal_only(path):
    with everything_uncommitted(path):
        os._exit(0)


def write_unflushed(path):
    with everything_uncommitted(path) as manager:
        with suppress(bq.StorageError):  # The error says where the changes are.
            manager.close(timeout=1)
        os._exit(0)


def write_postgres(address):
    import psycopg

    storage = bq.PostgresStorage(address)
    lose_a_process(storage)
    with psycopg.connect(address) as connection:
        connection.execute("update bunqueue.bunqueue_schema set virtual_clock = true")
    h = begin(storage)
    write_everything(h)
    add_running_jobs(h)
    open_without_threads(storage, WRITTEN).run_pending()  # This tries each delivery once.
    h.queue("webhooks").add("not tried yet")
    complete_next(h, "webhooks")
    h.run_until_idle()
    os._exit(0)


def write_outbox(path):
    """One row was taken but is not deleted yet. The others are committed and not taken."""
    manager = open_without_threads(path, WRITTEN, dependency_timeout=3600)
    plain, dependents = bq.Queue("outbox_plain", manager), bq.Queue("outbox_dependents", manager)
    late = dependents.add("late", delay=DAY)
    cancelled = dependents.add("cancelled")
    cancelled.cancel()
    shop = sqlite3.connect(f"{path}.shop")
    with shop, manager.joining(shop):
        plain.add("taken")
    manager.flush()
    with shop, manager.joining(shop):
        first = plain.add(**marked("marked"), priority=3)
        plain.add("delayed", delay=3600, attempts=5, backoff=MINUTE, ttl=DAY)
        plain.add("kept", remove_on_fail=bq.KeepJobs(age=30 * DAY))
        plain.add("keyed", deduplication=bq.Deduplication("key", ttl=60), group="g")
        plain.add_bulk([bq.JobSpec("added twice", number, custom_id="once") for number in (1, 2)])
        plain.add("repeated", repeat=bq.Repeat(cron="0 * * * *", limit=2))
        dependents.add("runs", depends_on=[first])
        dependents.add("dependency_timeout passes", depends_on=[late])
        dependents.add("dependency cancelled", depends_on=[cancelled])
        name, producer = "outbox_flows", bq.FlowProducer(manager)
        ignored = FlowNode(name, "optional child", on_failure="ignore_dependency")
        producer.add(FlowNode(name, "parent", children=[FlowNode(name, "child"), ignored]))
        producer.chain([FlowNode(name, "link 1"), FlowNode(name, "link 2")])
    os._exit(0)


ROWS = ["é", None, "refused", 1, {"stars": [4, 5]}, (date(2020, 1, 2), Decimal("1.50")), "last"]


def batch_of(manager, path, before_call):
    """Returns the tasks, and the generator of the answers."""
    tasks = bq.Tasks(manager, backoff=0)

    @tasks.task
    def ask(row, model="large"):
        before_call(row)
        return {"row": row, "model": model}

    return tasks, ask.map(ROWS, checkpoint=f"{path}.answers", return_exceptions=True, timeout=60)


def write_batch(path):
    """The first answers are in the checkpoint. Those of the next two rows are only in the queue."""
    three_were_read = threading.Event()

    def before_call(row):
        if row == "refused":
            raise bq.UnrecoverableError(row)
        if row == 1:
            three_were_read.wait()
        if isinstance(row, tuple):
            manager.flush()
            os._exit(0)

    # A harness would not write the checkpoint. With a date in the past, the jobs are due whatever
    # the reader's clock says.
    with date_set_to(datetime(2020, 1, 1, tzinfo=timezone.utc)):
        manager = bq.QueueManager(path)
        tasks, answers = batch_of(manager, path, before_call)
        with tasks.workers(prefetch=1):
            for _ in range(3):
                next(answers)
            three_were_read.set()
            threading.Event().wait()


# -- reading ---------------------------------------------------------------------------------------


def facts(value, names):
    """Returns those attributes, without the empty ones."""
    return without_empty({name: getattr(value, name) for name in names.split()})


def without_empty(found):
    return {name: value for name, value in found.items() if value}


def named_jobs(h):
    """Returns `(queue, name, job)` for each job. The later jobs of one name get a number."""
    found = []
    for queue in sorted(h.manager.queues()):
        seen = Counter()
        for job in sorted(
            h.queue(queue).iter_jobs(), key=lambda j: (j.name, j.created_at, j.run_at)
        ):
            seen[job.name] += 1
            name = job.name if seen[job.name] == 1 else f"{job.name} #{seen[job.name]}"
            found.append((queue, name, job))
    return found


def describe(job, names):
    def names_of(ids):
        return sorted(names.get(other, "(removed)") for other in ids)

    found = facts(
        job,
        "state failed_reason error data tags custom_id group priority attempts_made max_attempts "
        "progress created_at run_at finished_at",
    )
    return found | without_empty(
        {
            "result": job.state == "completed" and job.result(timeout=0),
            "logs": [line.text for line in job.logs().entries],
            "failed attempts": [facts(each, "reason error") for each in job.failed_attempts],
            "timeline": " ".join(entry.state for entry in job.timeline),
            "steps": [[step.name, step.kind, step.status] for step in job.steps()],
            "depends on": names_of(job.depends_on),
            "children": names_of(job.children_ids),
            "failed children": names_of(job.failed_children()),
            "ignored failures": names_of(job.ignored_failures()),
        }
    )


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
        if queue.name in DLQ_SETTINGS:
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
    runs = defaultdict(lambda: defaultdict(list))

    def work(job):
        inputs = sorted(map(str, job.children_values().values()))
        runs[job.queue][job.name].append(", ".join([f"{job.now:%H:%M}", *inputs]))
        return ship(job) if job.queue == "steps" else f"result of {job.name}"

    calls.clear()
    queues_of_tasks = {task.queue for task in (clean_up, pay, export)}
    for queue in sorted(set(h.manager.queues()) - queues_of_tasks):
        h.worker(queue, work)
    for job in h.queue("steps").iter_jobs(name="waits for a signal"):
        job.signal("approval", True)
    with tasks.on(h.manager), tasks.workers():
        h.advance(hours=3)
    left = defaultdict(dict)
    for queue, name, job in named_jobs(h):
        if job.state != "completed":
            left[queue][name] = facts(job, "state failed_reason")
    periodic = [job.result(timeout=0) for job in h.queue("periodic_task").iter_jobs()]
    return {"runs": runs, "calls": list(calls), "periodic results": periodic, "not completed": left}


def describe_request(headers, body, names):
    signed = f"{headers['X-Webhook-Timestamp']}.".encode() + body
    signature = hmac.new(SECRET.encode(), signed, hashlib.sha256).hexdigest()
    event = json.loads(body)
    return {
        "job": names[event["jobId"]],
        "event": event["event"],
        "data": event["data"],
        "own header": headers["X-Shop"],
        "is signed": headers["X-Webhook-Signature"] == signature,
    }


def story_of(storage, **options):
    """Returns what this program finds, what becomes of the jobs in three hours, and which jobs are
    gone when the storage is opened two days later."""
    with receiver(204) as requests:
        with Harness(storage, start=LATER, seed=1, config=config(**options)) as h:
            h.manager.flush()  # This takes the rows of an outbox.
            found = {"problems": h.manager.verify().problems, **look(h), **run_jobs(h)}
            jobs = named_jobs(h)
        with open_without_threads(storage, LATER + timedelta(days=2)) as manager:
            manager.run_pending()
        with Harness(storage, start=LATER + timedelta(days=2), seed=2, config=config()) as h:
            h.advance(minutes=1)
            found["gone after two days"] = gone = defaultdict(list)
            for queue, name, job in jobs:
                if h.manager.get_job(job.id) is None:
                    gone[queue].append(name)
    names = {job.id: name for _, name, job in jobs}
    deliveries = [describe_request(*request, names) for request in requests]
    found["deliveries"] = sorted(deliveries, key=lambda delivery: delivery["job"])
    return json.loads(json.dumps(found, default=str))


def outbox_story(path):
    # An outbox and its queue store each other's paths.
    moved = {"old": WRITTEN_IN, "new": str(path.resolve().parent)}
    with closing(sqlite3.connect(f"{path}.shop")) as shop, shop:
        shop.execute("UPDATE bunqueue_outbox SET target = replace(target, :old, :new)", moved)
    with closing(sqlite3.connect(path)) as connection, connection:
        connection.execute(
            "UPDATE rest SET key = replace(key, :old, :new), body = replace(body, :old, :new)"
            " WHERE kind IN ('outbox', 'receipt')",
            moved,
        )
    found = story_of(path, dependency_timeout=3600)
    with closing(sqlite3.connect(f"{path}.shop")) as shop:
        (found["rows left"],) = shop.execute("SELECT count(*) FROM bunqueue_outbox").fetchone()
    return found


def batch_story(path):
    """Resumes the batch. Returns the positions of the rows that ran, and of the right answers."""
    rows = []
    with bq.QueueManager(path) as manager:
        problems = list(manager.verify().problems)
        tasks, answers = batch_of(manager, path, rows.append)
        with tasks.workers():
            right = [
                position
                for position, answer in enumerate(answers)
                if answer == {"row": ROWS[position], "model": "large"}
            ]
    return {"problems": problems, "calls": sorted(map(ROWS.index, rows)), "right answers": right}


def story(path):
    """Returns what this program finds in a file, and what becomes of its jobs."""
    readers = {"outbox.sqlite": outbox_story, "batch.sqlite": batch_story}
    return readers.get(path.name, story_of)(path)


def postgres_story(address):
    """Returns the same for a database into which the dump was loaded."""
    return story_of(bq.PostgresStorage(address))


# -- all of it -------------------------------------------------------------------------------------


def write(kind, where):
    with receiver(503):
        globals()[f"write_{kind}"](where)


def run_writer(kind, where):
    """Runs a copy of this program in a process of its own, since most writers die. The host gets a
    neutral name, which workers store."""
    shutil.rmtree(WRITTEN_IN, ignore_errors=True)
    os.mkdir(WRITTEN_IN)
    shutil.copy(__file__, WRITTEN_IN)
    command = (
        "import socket; socket.gethostname = lambda: 'example'\n"
        f"import {__name__}; {__name__}.write({kind!r}, {where!r})"
    )
    subprocess.run([sys.executable, "-c", command], cwd=WRITTEN_IN, check=True, timeout=300)


def save(name, found):
    text = json.dumps(found, indent=1, sort_keys=True) + "\n"
    (FOLDER / name).write_text(text, encoding="utf-8")


def write_files():
    stories = {}
    for kind in ("closed", "killed", "journal_only", "unflushed", "batch", "outbox"):
        name = f"{kind}.sqlite"
        run_writer(kind, name)
        for file in Path(WRITTEN_IN).glob(f"{name}*"):
            if file.suffix == ".recent":  # A journal is stored without the zeros at its end.
                (FOLDER / file.name).write_bytes(file.read_bytes().rstrip(b"\0"))
            elif not file.name.endswith((".lock", "-shm")):
                shutil.copy(file, FOLDER)
        stories[name] = story(Path(WRITTEN_IN, name))
    save("stories.json", stories)


def write_dump(address):
    run_writer("postgres", address)
    command = ["pg_dump", "--schema=bunqueue", "--no-owner", "--rows-per-insert=1000", address]
    lines = subprocess.check_output(command, encoding="utf-8").splitlines(keepends=True)
    dump = "".join(line for line in lines if not line.startswith(("\\restrict", "\\unrestrict")))
    (FOLDER / "postgres.sql").write_text(dump, encoding="utf-8")
    save("postgres.json", postgres_story(address))


def write_public_objects():
    """Stores what the public modules export, and what the reference lists."""
    names = []
    for suffix in ("", ".steps", ".testing", ".web", ".django"):
        module = importlib.import_module(f"bunqueue_py{suffix}")
        exported = getattr(module, "__all__", None) or dir(module)
        names += [f"{module.__name__}.{name}" for name in exported if not name.startswith("_")]
    for page in sorted(Path(bq.__file__).parents[1].glob("docs/reference/api/*.md")):
        names += [line[4:] for line in page.read_text("utf-8").splitlines() if line[:4] == "::: "]
    pickles = {}
    for name in names:
        module, _, attribute = name.rpartition(".")
        value = getattr(importlib.import_module(module), attribute)
        is_ours = getattr(value, "__module__", "").startswith("bunqueue_py")
        if is_ours and (inspect.isclass(value) or inspect.isfunction(value)):
            pickles[name] = pickle.dumps(value, 4)
    (FOLDER / "public.pickle").write_bytes(pickle.dumps(pickles, 4))


if __name__ == "__main__":
    program = importlib.import_module(Path(__file__).stem)  # so that the tasks have their module
    program.write_files()
    program.write_dump(os.environ["BUNQUEUE_TEST_POSTGRES"])
    program.write_public_objects()
    shutil.rmtree(WRITTEN_IN)
