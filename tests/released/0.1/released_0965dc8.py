"""A program written against version 0.1, and the files that it left.

Run with that version installed, it writes the `.sqlite` files beside this one, and what `story` says
of each into `stories.json`. The suite opens copies of the files with the package of today, and
`story` must say the same.
"""

import contextlib
import dataclasses
import enum
import json
import os
import shutil
import sqlite3
import subprocess
import sys
import tempfile
from collections import Counter
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from uuid import UUID
from zoneinfo import ZoneInfo

import bunqueue_py as bq
from bunqueue_py.testing import Harness, VirtualClock

START = datetime(2030, 1, 1, tzinfo=timezone.utc)
LATER = START + timedelta(hours=1)
"""When the files are opened again."""

LONG = "naïve \U0001f600 " * 360  # too long to stand in the job's own row
FOLDER = Path(__file__).resolve().parent


# -- what the program stores -----------------------------------------------------------------------


class Colour(enum.Enum):
    RED = "r"


class Access(enum.Flag):
    READ = 1
    WRITE = 2


@dataclasses.dataclass
class Address:
    city: str
    colour: Colour = Colour.RED


def wait_longer(attempt, error):
    """A back-off of the program's own, which the file knows by its name."""
    return attempt * 100


PLAIN = {
    "nothing": None,
    "truth": [True, False],
    "numbers": [0, -(1 << 70), 1.5, 1e300],
    "text": "naïve \U0001f600\n\0",
    "keys": {"": {"a b": []}, "ä": {}},
    "tuple": (1, ("a", ()), [2]),
    "sets": [{1}, frozenset({"a"}), set()],
    "bytes": b"\x00\xff",
    "moments": [
        datetime(2030, 1, 2, 3, 4, 5, 6),
        datetime(2030, 1, 2, tzinfo=timezone.utc),
        datetime(2030, 1, 2, tzinfo=timezone(timedelta(hours=2), "here")),
        datetime(2030, 10, 27, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Rome")),
    ],
    "dates": [date(2030, 1, 2), time(3, 4, 5), time(3, tzinfo=timezone.utc), timedelta(-1, 2, 3)],
    "decimals": [Decimal("1.10"), Decimal("-1E+10")],
    "uuid": UUID(int=7),
    "own enums": [Colour.RED, Access.WRITE, Access.READ | Access.WRITE],
    "own dataclass": Address("Rome"),
    "states": [state for state in bq.JobState if state != "cancelled"],
    "reasons": [
        bq.FailureReason(reason)
        for reason in """max_attempts_exceeded unrecoverable timeout stalled worker_lost ttl_expired
        dependency_failed discarded cancelled undecodable unknown""".split()
    ],
    "any group": bq.ANY,
    "counts": bq.JobCounts(waiting=2, active=1),
    "outcome": bq.Outcome(applied=False, reason="gone"),
    "keep": bq.KeepJobs(count=3, age=60),
    "repeat": bq.Repeat(every=60, limit=3, end=START),
    "rate": bq.RateLimit(3, 60),
    "batch": bq.BatchOptions(5, max_wait=1),
    "recycle": bq.Recycle(jobs=5),
    "stalls": bq.StallConfig(interval=5.0),
    "dead letters": bq.DlqConfig(auto_retry=True, max_age=604800.0, max_entries=10000),
    "attempt": bq.Attempt(1, START, START, "timeout", "too long", 1.5),
    "step": bq.TimelineEntry("active", START),
    "back-off": bq.Backoff.fixed(5),
    "limits": bq.LimitStatus(3, 1, bq.RateLimit(3), None, 0, None, START),
}
"""What both serializers know; the classes in it are registered for JSON."""

REGISTERED = (
    *(Colour, Access, Address, bq.JobState, bq.FailureReason, type(bq.ANY), bq.JobCounts),
    *(bq.Outcome, bq.KeepJobs, bq.Repeat, bq.RateLimit, bq.BatchOptions, bq.Recycle),
    *(bq.StallConfig, bq.DlqConfig, bq.Attempt, bq.TimelineEntry, bq.Backoff, bq.LimitStatus),
)

PICKLED = {
    **PLAIN,
    "complex": {1: 2j, None: ...},
    "function": wait_longer,
    "class": Address,
    "key": bq.Deduplication("k", ttl=60, hold="ttl"),
    "custom back-off": bq.Backoff.custom(wait_longer),
    "minute": bq.MinuteCount(START, 3),
    "dead letter statistics": bq.DlqStats(1, {"timeout": 1}, 0, 0, START, START),
    "report": bq.Report(True, (), bq.JobCounts(), 1, 0, 2),
    "log": bq.LogPage((bq.LogEntry(START, "info", "text"),), 1),
    "webhook": bq.Webhook("id", "http://localhost", ("job.failed",), None, True, False),
    "errors": [
        *(kind("text") for kind in (bq.BunqueueError, bq.ValidationError, bq.ManagerClosedError)),
        *(kind("text") for kind in (bq.ForkedManagerError, bq.GroupFullError, bq.FlowError)),
        *(kind("text") for kind in (bq.ResultExpiredError, bq.WaitTimeoutError, bq.StorageError)),
        *(kind("text") for kind in (bq.StorageFullError, bq.StorageCorruptError)),
        *(kind("text") for kind in (bq.StorageLockedError, bq.SchemaVersionError)),
        *(kind("text") for kind in (bq.SerializationError, bq.JobNotFoundError, bq.JobStateError)),
        *(kind("text") for kind in (bq.DuplicateJobError, bq.LockError, bq.CronError)),
        *(kind("text") for kind in (bq.UnrecoverableError, bq.WaitForChildren)),
        ValueError("text"),
    ],
}


def config(path):
    """The settings for a file: its name says which serializer it has."""
    if "pickle" in path.name:
        return bq.ManagerConfig(serializer=bq.PickleSerializer(allow_unsafe=True))
    serializer = bq.JsonSerializer()
    for kind in REGISTERED:
        serializer.register(kind)
    # the webhooks are for a queue that never has a job, so that nothing is sent
    return bq.ManagerConfig(serializer=serializer, allow_private_webhooks=True)


def open_manager(path, moment):
    clock = VirtualClock(moment)
    return bq.QueueManager(path, clock=clock, background=False, config=config(path)), clock


# -- writing ---------------------------------------------------------------------------------------


def write_everything(path):
    """One of everything, closed in good order."""
    with Harness(path) as h:
        finish_jobs(h)
        fail_jobs(h)
        add_flows(h)
        h.advance(to=START + timedelta(minutes=30))
        add_waiting_jobs(h)
        configure_queues(h)
    manager, _ = open_manager(path, START + timedelta(minutes=40))
    with manager:
        url = "http://127.0.0.1/hooks"
        hook = manager.webhooks.add(
            url, ["job.completed"], queue="nobody", secret="s", headers={"X-Key": "v"}
        )
        manager.webhooks.disable(hook)
        manager.webhooks.add(url, ["job.failed", "job.stalled"], queue="nobody")
        active = manager.pull("waiting")  # given back by the close, uncharged
        assert active.name == "urgent"


def finish_jobs(h):
    def work(job):
        job.update_progress(50, "half-way")
        job.log("begun")
        job.log("is this all?", "warning")
        return job.data

    h.worker("done", work)
    done = h.queue("done")
    done.add("short", {"to": "ada@example.com"}, tags=("a", "b"))
    done.add("long", LONG, remove_on_complete=bq.KeepJobs(count=10, age=86_400))
    done.add("none", durable=True, group="g", priority=7, custom_id="finished")
    done.add("gone", remove_on_complete=True)
    held = bq.Deduplication("held", ttl=timedelta(days=3), hold="ttl")
    done.add("held", deduplication=held, remove_on_complete=True)
    h.run_until_idle()


def fail_jobs(h):
    def fail(job):
        job.log(f"attempt {job.attempt}")
        if job.name == "at once":
            raise bq.UnrecoverableError("no such address")
        if job.name == "late":
            h.advance(seconds=20)
        raise ValueError(f"failure {job.attempt} \udc80")

    h.worker("letters", fail)
    letters = h.queue("letters")
    wait = bq.Backoff.fixed(60, jitter=0)
    letters.dlq.configure(max_age=86_400 * 30, max_entries=100)
    letters.add("three times", LONG, attempts=3, backoff=wait, stack_trace_limit=3)
    letters.add("at once", attempts=3)
    letters.add("late", attempts=1, timeout=10)
    letters.add("unwanted", delay=60).discard()
    letters.add("kept", attempts=1, remove_on_fail=bq.KeepJobs(count=2))
    h.advance(minutes=5)
    retried = letters.add("retried", attempts=1)
    h.run_until_idle()
    retried.retry()
    h.run_until_idle()
    lost = h.queue("lost")
    lost.add("stalled", attempts=1)
    h.manager.pull(lost, lock_duration=None)
    lost.add("expired", ttl=60)
    lost.add("paused")
    lost.pause()
    h.advance(minutes=2)


def add_flows(h):
    producer = bq.FlowProducer(h.manager)
    h.worker("children", lambda job: job.data)
    for policy in ("fail_parent", "continue_parent", "ignore_dependency", "remove_dependency"):
        add_family(h, producer, policy)
    add_family(h, producer, "wait")
    first = h.queue("late").add("first", 1)
    for choice in ("fail", "wait", "ignore"):
        h.queue("late").add(f"or {choice}", depends_on=[first], on_dependency_failure=choice)
    producer.chain([bq.FlowNode("late", f"link {n}", n) for n in range(3)])


def add_family(h, producer, policy):
    """A parent with a child that has completed, one that has failed and one that still waits."""
    children = [
        bq.FlowNode("children", "good", policy),
        bq.FlowNode("broken", "bad", attempts=1, on_failure=policy),
        bq.FlowNode("late", "late", policy),
    ]
    producer.add(bq.FlowNode("parents", policy, children=children))
    h.manager.fail(h.manager.pull("broken"), "torn")
    h.run_until_idle()


def add_waiting_jobs(h):
    waiting = h.queue("waiting")
    waiting.add("again", 14, attempts=5, backoff=bq.Backoff.exponential(9000, jitter=0))
    h.manager.fail(h.manager.pull(waiting), "the first of five")
    waiting.add_bulk([("bulk", n) for n in range(70)])
    waiting.add("urgent", 1, priority=1_000_000)
    waiting.add("last", 2, priority=-3)
    waiting.add("lifo", 3, lifo=True)
    waiting.add("long", LONG)
    waiting.add("delayed", 4, delay=7200)
    waiting.add("at a moment", 5, run_at=START + timedelta(days=2))
    waiting.add("short-lived", 6, ttl=86_400)
    waiting.add("soon too old", 7, ttl=1200)
    waiting.add("one name", 8, custom_id="nightly", tags=("t",), durable=True)
    waiting.add("one key", 9, deduplication=bq.Deduplication("k", ttl=86_400, mode="extend"))
    waiting.add("one group", 10, group="g", group_limit=5)
    waiting.add("own rule", 11, backoff=bq.Backoff.custom(wait_longer), attempts=2)
    wait = bq.Backoff.fixed(50, jitter=0)
    waiting.add("hangs", 12, timeout=60, backoff=wait, stall_timeout=600, stack_trace_limit=0)
    waiting.add("not kept", 13, remove_on_complete=True, remove_on_fail=True)
    polls = h.queue("polls")
    polls.add("poll", {"feed": 7}, repeat=bq.Repeat(every=600, limit=3, start=START))
    polls.add("cron", repeat=bq.Repeat(cron="0 * * * *", tz="Europe/Rome", limit=2))
    schedulers = h.queue("planned").schedulers
    job = bq.JobSpec("sync", {"full": False}, attempts=5, tags=("s",))
    schedulers.upsert("every", every=600, limit=10, immediately=True, catch_up=True, job=job)
    schedulers.upsert("cron", cron="30 2 * * *", tz="Europe/Rome", prevent_overlap=False)
    schedulers.upsert("nobody", every=3600, skip_if_no_worker=True)
    h.advance(minutes=1)


def configure_queues(h):
    queue = h.queue("settings")
    queue.pause()
    queue.limits.set_concurrency(3)
    queue.limits.set_rate_limit(100, 60, ttl=86_400)
    queue.limits.cool_down(7200)
    queue.stalls.configure(interval=60, max_stalls=0, grace=1)
    queue.dlq.configure(auto_retry=True, retry_interval=60, max_age=None, max_entries=10)
    queue.groups["bounded"].set_rate_limit(5, 1)
    queue.groups["bounded"].set_concurrency(2)
    queue.groups["paused"].pause()
    queue.groups["cooling"].cool_down(86_400)


def write_killed(path):
    """Some jobs and their runs, and then the process dies."""
    manager, clock = open_manager(path, START)
    wait = bq.Backoff.fixed(60, jitter=0)
    manager.push_batch("waiting", [("plain", n) for n in range(3)])
    manager.push("running", 1, name="again", attempts=3, backoff=wait)
    manager.push("running", 2, name="last", attempts=1)
    manager.push("done", 3, name="done")
    manager.ack(manager.pull("done"), LONG)
    for _ in range(2):
        manager.add_log(manager.pull("running", owner="somebody"), "begun")
    clock.advance(seconds=2)
    manager.run_pending()
    manager.flush()
    os._exit(0)


def write_unflushed(path):
    """The file is locked by another program when the manager closes."""
    manager, _ = open_manager(path, START)
    manager.push("waiting", 1, name="written")
    manager.flush()
    with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as other:
        other.execute("BEGIN IMMEDIATE")
        manager.push("waiting", LONG, name="unwritten")
        manager.push("done", 2, name="done")
        manager.ack(manager.pull("done"), LONG)
        manager.pause("paused")
        with contextlib.suppress(bq.StorageError):  # it says where the changes are
            manager.close(timeout=1)
        other.execute("ROLLBACK")


def write_values(path):
    """A completed job and a waiting one for each value."""
    manager, _ = open_manager(path, START)
    with manager:
        for name, value in values(path).items():
            manager.push("done", value, name=name)
            manager.ack(manager.pull("done"), value)
            manager.push("waiting", value, name=name)


def values(path):
    return PICKLED if "pickle" in path.name else PLAIN


# -- reading ---------------------------------------------------------------------------------------


def story(path):
    """What this program finds in a file, and what becomes of its jobs in the two days after."""
    options = {"serializer": config(path).serializer, "clock": VirtualClock(LATER)}
    with bq.QueueManager.open_readonly(path, **options) as view:
        seen = look(view, path)
    manager, _ = open_manager(path, LATER)
    with manager:
        report = manager.verify()
        found = {"problems": report.problems, "opened": look(manager, path)}
        found["settings"] = look_further(manager)
    found["the view differed in"] = {
        part: [name for name in known if seen[part].get(name) != known[name]]
        for part, known in found["opened"].items()
    }
    manager, clock = open_manager(path, LATER)
    with manager:
        found["opened again, the same"] = look(manager, path) == found["opened"]
        found["ran"] = run_all(manager, clock)
        found["left"] = told(manager.counts(), "waiting delayed waiting_children active failed")
    return json.loads(json.dumps(found, default=str))


def look(manager, path):
    """What a manager and a read-only view both tell."""
    jobs = {job.id: job for queue in manager.queues() for job in manager.iter_jobs(queue)}
    letters = [entry for queue in manager.queues() for entry in bq.Queue(queue, manager).dlq.entries()]
    minutes = {
        f"{queue} {kind}": [told(minute, "at count") for minute in counts]
        for queue in manager.queues()
        for kind in ("completed", "failed")
        if (counts := bq.Queue(queue, manager).metrics(kind))
    }
    return {
        "jobs": {job_id: describe(manager, job, path) for job_id, job in jobs.items()},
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


def describe(manager, job, path):
    known = values(path).get(job.name)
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
    return "LONG" if value == LONG else repr(value)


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
                    values = sorted(map(str, job.children_values().values()))
                    manager.ack(job, len(values))
                    ran[" ".join([queue, job.name, *values])] += 1
                if job.name in ("own rule", "hangs"):
                    ran[f"{job.name}, attempt {job.attempt} at {clock.now}"] += 1
        due = manager.next_due()
        if due is None or due > end:
            return [f"{count} {name}" for name, count in ran.items()]
        clock.advance(seconds=max(0.001, (due - clock.now).total_seconds()))


# -- all of it -------------------------------------------------------------------------------------


WRITERS = {
    "everything.sqlite": write_everything,
    "killed.sqlite": write_killed,
    "unflushed.sqlite": write_unflushed,
    "values_json.sqlite": write_values,
    "values_pickle.sqlite": write_values,
}


def write_all():
    for old in FOLDER.glob("*.sqlite*"):
        old.unlink()
    stories = {}
    for name, writer in WRITERS.items():
        with tempfile.TemporaryDirectory() as folder:
            # in a process of its own, since one of them dies; imported, so that classes have names
            command = f"import {MODULE}; {MODULE}.{writer.__name__}({MODULE}.Path({name!r}))"
            environment = {**os.environ, "PYTHONPATH": str(FOLDER)}
            subprocess.run([sys.executable, "-c", command], cwd=folder, env=environment, check=True)
            for file in sorted(Path(folder).iterdir()):
                if not file.name.endswith((".lock", "-shm")):
                    shutil.copy(file, FOLDER)
                    print(f"{file.name}: {file.stat().st_size:,} bytes")
            stories[name] = story(Path(folder, name))
    with open(FOLDER / "stories.json", "w", encoding="utf-8") as file:
        json.dump(stories, file, indent=1)
        file.write("\n")


MODULE = Path(__file__).stem

if __name__ == "__main__":
    __import__(MODULE).write_all()
