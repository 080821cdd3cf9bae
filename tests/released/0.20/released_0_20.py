"""A program written against version 0.20, and the data that it left.

Run with that version, pydantic, Django with its tasks, sentry-sdk and PostgreSQL installed, it
writes the files beside this one and what it then finds in them. The suite opens copies with today's
package and must find the same.

    closed.sqlite                  the jobs of `write_early` and `write_late`, after a normal close
    killed.sqlite*                 the same after a kill; most of `write_late` is only in the journal
    own_storage.rows               the same in the storage of docs/own_storage.md
    models.sqlite                  pydantic models and dataclasses; see models_0_20.py
    batch.sqlite*                  the parked rows of a killed `map`, and its checkpoint
    outbox.sqlite*                 a file, and an outbox (`.shop`) with rows that were not taken
    postgres.sql                   version 7: the jobs and the models, and in the schema `batch` the
                                   parked rows of a map, whose checkpoint is postgres.answers
    stories.json, postgres.json    what the program found in all of these
    public.pickle                  every public class and function

Each kind of job has a queue of its own. Nothing is sent to another machine: see `receiver`.
"""

import importlib
import json
import os
import shutil
import sqlite3
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from contextlib import closing, contextmanager
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from unittest import mock

import bunqueue_py as bq
from bunqueue_py import FlowNode, steps
from bunqueue_py.testing import Harness

FOLDER = Path(__file__).resolve().parent

sys.path.insert(0, str(FOLDER.with_name("0.19")))
import released_0_19 as nineteenth  # noqa: E402  Its helpers serve this release too.
from released_0_19 import (  # noqa: E402
    DAY,
    LATER,
    LONG_AGO,
    MINUTE,
    SECRET,
    WRITTEN,
    WRITTEN_IN,
    add_dead,
    complete_next,
    config,
    date_set_to,
    facts,
    fail_next,
    named_jobs,
    open_without_threads,
    pull,
    receiver,
)

sys.path.pop(0)


def models():
    with mock.patch("sys.path", [str(FOLDER), *sys.path]):
        return importlib.import_module("models_0_20")


class TableStorage:
    """The storage of docs/own_storage.md, without its locks."""

    def __init__(self, path):
        self.path = path

    def open(self, serializer, clock):
        self.db = sqlite3.connect(self.path, check_same_thread=False)
        self.db.execute(
            "CREATE TABLE IF NOT EXISTS rows"
            " (kind, key, queue, state, seq, entered, body, PRIMARY KEY (kind, key))"
        )
        return self.select("TRUE")

    def record(self, changes):
        return False

    def commit(self, changes):
        with self.db:
            for kind, key, row in changes:
                if row is None:
                    self.db.execute("DELETE FROM rows WHERE kind = ? AND key = ?", (kind, key))
                else:
                    self.db.execute("REPLACE INTO rows VALUES (?, ?, ?, ?, ?, ?, ?)", row)

    def read(self, kind, keys):
        return [row for key in keys for row in self.select("kind = ? AND key = ?", kind, key)]

    def scan(self, scan):
        page = "(entered, seq) > (?, ?) AND entered <= ? ORDER BY entered, seq LIMIT ?"
        return self.select(f"kind = ? AND queue = ? AND state = ? AND {page}", *scan)

    def select(self, where, *values):
        rows = self.db.execute(f"SELECT * FROM rows WHERE {where}", values)
        return [bq.StorageRow(*row) for row in rows]

    def close(self):
        self.db.close()


# -- handlers and tasks ----------------------------------------------------------------------------

tasks = bq.Tasks(attempts=1)
calls = []
"""The calls of tasks, of steps and of `on_failure`. A stored step must not be called again."""


def report_failure(job):
    calls.append(f"on_failure of {job.queue}/{job.name}: {job.failed_reason}, {job.data}")


@tasks.periodic(cron="0 12 * * *", queue="periodic_task", name="purge")
def purge():
    calls.append(f"purge for {bq.current_job().planned_at}")


@tasks.task(queue="task_on_failure", name="export", on_failure=report_failure)
def export(order):
    calls.append(f"export {order}")


@tasks.task(queue="debounce", name="set price", unique_by="item", debounce=30, max_wait=60)
def set_price(item, price):
    calls.append(f"set price of {item} to {price}")


@tasks.task(queue="debounce", name="index", unique_by="doc", debounce=3600, max_wait=7 * DAY)
def index(doc):
    calls.append(f"index {doc}")


def settle(job):
    charged = steps.run("charge", lambda: calls.append(f"charge for {job.name}") or Decimal("9.50"))
    job.log("charged")
    if job.now < LATER:
        raise bq.UnrecoverableError("the bank is down")
    return charged


# -- writing: the jobs -----------------------------------------------------------------------------

#: The writers give a queue a tail after this many jobs instead of 1,000, to keep the files small.
HEAD = 6
HOOKS = "http://hooks.example.invalid"


def add_webhook(manager, name, events="job.completed", **options):
    options = {"queue": f"webhook_{name}", "secret": SECRET, "headers": {"X-Shop": "17"}} | options
    return manager.webhooks.add(f"{HOOKS}/{name}", events, **options)


def complete(manager, queue, name, result=None):
    manager.push(queue, name=name, custom_id=f"id {name}", group="eu")
    manager.ack(manager.pull(queue), result or {"of": name})


def write_refused_events(storage):
    """One webhook is disabled by its receiver, and another one begins to fail."""
    for name, status in (("gone", 410), ("failing", 503)):
        with receiver(status), open_without_threads(storage, LONG_AGO) as manager:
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
    with tasks.on(h.manager), tasks.workers():  # This stores the schedule.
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
    with h.worker(name, settle):
        h.run_until_idle()


def add_failure_calls(h):
    queue = h.queue("worker_on_failure")
    add_dead(h, queue, "failed", data={"order": 1}, remove_on_fail=bq.KeepJobs(age=30 * DAY))
    add_dead(h, queue, "failed and deleted", data={"order": 2}, remove_on_fail=True)
    queue.add("cancelled", {"order": 3}).cancel()
    with tasks.on(h.manager):
        export.delay(4)
        fail_next(h, export.queue)
        export.delay(5).cancel()


def add_debounced_jobs(h):
    """Takes two minutes. Steady calls leave a job in each window."""
    with tasks.on(h.manager):
        for price in range(6):
            set_price.delay("tea", price)
            h.advance(seconds=20)
        index.delay(7)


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
        with h.worker("worker_on_failure", print, on_failure=report_failure):
            h.run_until_idle()


#: When the storage is opened for `write_late`.
REOPENED = WRITTEN - timedelta(minutes=4)


def write_late(h):
    h.run_until_idle()  # This adds the jobs that make up for the missed times.
    add_tails(h, "new")
    add_finished_jobs(h, "new")
    add_debounced_jobs(h)
    add_undelivered_events(h)
    assert h.now == WRITTEN
    add_failure_calls(h)
    add_limits(h)
    add_series(h)
    h.queue("running").add("pulled", backoff=MINUTE, timeout=60)
    pull(h, "running")
    h.run_until_idle()


# -- writing: the storages -------------------------------------------------------------------------


def reopen(storage):
    return Harness(storage, start=REOPENED, seed=3, config=config())


def write_closed(storage):
    write_early(storage)
    with reopen(storage) as h:
        write_late(h)


def write_own_storage(path):
    write_closed(TableStorage(path))


class LiveHarness(nineteenth.LiveHarness):
    def __init__(self, storage):
        self.clock = self.Clock(REOPENED)
        self.manager = bq.QueueManager(storage, config=config(), clock=self.clock)

    def send_webhooks(self):
        self.run_until_idle()


def write_killed(path):
    write_early(path)
    h = LiveHarness(bq.SqliteStorage(path, flush_interval=600, max_lag=3600))
    other = sqlite3.connect(path, isolation_level=None)
    other.execute("BEGIN IMMEDIATE")  # This keeps the manager from committing.
    write_late(h)
    os._exit(0)


def write_models(storage):
    with Harness(storage, start=WRITTEN, seed=4) as h, models().tasks.on(h.manager):
        models().add_jobs(h)


def write_postgres(address):
    write_closed(bq.PostgresStorage(address))
    write_models(bq.PostgresStorage(address))


def write_outbox(path):
    """One row was taken but is not deleted yet. The others are committed and not taken."""
    manager = open_without_threads(path, WRITTEN)
    plain, producer = bq.Queue("outbox_plain", manager), bq.FlowProducer(manager)
    shop = sqlite3.connect(f"{path}.shop")
    with shop, manager.joining(shop):
        plain.add("taken")
    manager.flush()
    with shop, manager.joining(shop), tasks.on(manager):
        first = plain.add(**nineteenth.marked("marked"), priority=3)
        plain.add("dependent", depends_on=[first])
        for number in (1, 2):
            key = bq.Deduplication("reminder", mode="replace")
            plain.add("replaced", number, deduplication=key, delay=3600)
        set_price.delay("tea", 3)
        export.delay(6)
        name = "outbox_flows"
        for _ in range(2):
            child = FlowNode(name, "child of a repeated flow")
            producer.add(FlowNode(name, "repeated flow", children=[child], custom_id="once"))
        shared = FlowNode(name, "child of two parents")
        parents = [FlowNode(name, f"parent {number}", children=[shared]) for number in (1, 2)]
        producer.add(FlowNode(name, "root", children=parents))
    os._exit(0)


ROWS = ["é", None, 1, {"stars": [4, 5]}, (date(2020, 1, 2), Decimal("1.50")), "last"]
#: The checkpoint's fingerprint has the text, but neither the dict nor the list.
MODEL = "large"
SETTINGS = {"temperature": 0}
STOP_WORDS = ["a", "the"]
#: With a date in the past, the parked rows are due whatever the clock of a move says.
BATCH_WRITTEN = datetime(2020, 1, 1, tzinfo=timezone.utc)


def batch_of(manager, path, before_call):
    """Returns the tasks, and the generator of the answers."""
    tasks = bq.Tasks(manager)

    @tasks.task
    def ask(row):
        before_call(row)
        return {"row": row, "model": MODEL, "settings": SETTINGS, "stop": STOP_WORDS}

    return tasks, ask.map(ROWS, checkpoint=f"{path}.answers", timeout=60)


@contextmanager
def open_batch(where):
    """Yields the manager, and the path that names the checkpoint."""
    if where.startswith("postgres"):
        with bq.QueueManager(bq.PostgresStorage(where, schema="batch")) as manager:
            yield manager, "postgres"
    else:
        with date_set_to(BATCH_WRITTEN), bq.QueueManager(where) as manager:
            yield manager, where


def write_killed_map(where):
    """The first three answers are in the checkpoint, and the other rows wait."""
    with open_batch(where) as (manager, path):
        tasks, answers = batch_of(manager, path, lambda row: row == 1 and manager.pause("default"))
        with tasks.workers(prefetch=1):
            for _ in range(3):
                next(answers)
            manager.flush()
            time.sleep(4)  # The checkpoint is saved every three seconds.
            os._exit(0)


def write_parked_rows(where):
    """A worker without a map leaves the rows to the next map."""
    with open_batch(where) as (manager, path):
        tasks = bq.Tasks(manager)

        @tasks.task
        def ask(row): ...

        manager.resume("default")
        with tasks.workers():
            while sum(map(is_parked, manager.iter_jobs("default"))) < 3:
                time.sleep(0.5)


def is_parked(job):
    return job.run_at - job.created_at > timedelta(hours=23)


# -- reading ---------------------------------------------------------------------------------------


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
        told = nineteenth.describe(job, names) | facts(job, "planned_at deduplication_key")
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
    runs = defaultdict(list)

    def work(job):
        inputs = sorted(map(str, job.children_values().values()))
        runs[job.queue].append(", ".join([f"{job.now:%H:%M} {job.name}", *inputs]))
        return settle(job) if job.name == "settle" else f"result of {job.name}"

    calls.clear()
    h.queue("dead_letter_with_inputs").dlq.retry_all()
    others = {"models", "worker_on_failure:on_failure", purge.queue, export.queue, index.queue}
    for queue in sorted(set(h.manager.queues()) - others):
        h.worker(queue, work, on_failure=report_failure if queue == "worker_on_failure" else None)
    with tasks.workers():
        h.advance(hours=3)
    left = defaultdict(dict)
    for queue, name, job in own_jobs(h):
        if job.state not in ("completed", "failed", "cancelled"):
            left[queue][name] = job.state
    return {"runs": runs, "calls": sorted(calls), "unfinished": left}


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
            shortened(nineteenth.describe_request(headers, body, names))
            | {"id": headers["webhook-id"], "at": json.loads(body)["timestamp"]}
            for headers, body in requests
        ]
        return sorted(told, key=lambda request: request["id"])

    found = {"deliveries": send()}
    for hook in h.manager.webhooks.list():
        h.manager.webhooks.enable(hook)
        h.manager.webhooks.retry(hook)
    return found | {"deliveries after a retry": send()}


def jobs_story(storage):
    """Returns what this program finds, what becomes of the jobs in three hours, and which jobs are
    gone when the storage is opened nine days later."""
    with receiver(204) as requests:
        with Harness(storage, start=LATER, seed=1, config=config()) as h, tasks.on(h.manager):
            h.manager.flush()  # This takes the rows of an outbox.
            found = {} if isinstance(storage, TableStorage) else facts(h.manager.verify(), "problems")
            jobs = own_jobs(h)
            found |= {"webhooks": look_at_webhooks(h.manager), **look(h)}
            found |= send_events(h, requests, {job.id: name for _, name, job in jobs})
            found |= run_jobs(h)
        with Harness(storage, start=LATER + timedelta(days=9), seed=2, config=config()) as h:
            h.advance(minutes=1)
            found["gone after nine days"] = gone = defaultdict(list)
            for queue, name, job in jobs:
                if h.manager.get_job(job.id) is None:
                    gone[queue].append(name)
    return json.loads(json.dumps(found, default=str))


def story_of(storage, tasks, run_jobs):
    """Returns what `run_jobs` tells of the jobs of these tasks."""
    with Harness(storage, start=LATER, seed=5) as h, tasks.on(h.manager):
        return json.loads(json.dumps(run_jobs(h), default=str))


def models_story(storage):
    return story_of(storage, models().tasks, models().run_jobs)


def outbox_story(path):
    with mock.patch.object(nineteenth, "story_of", lambda path, **_: jobs_story(path)):
        return nineteenth.outbox_story(path)


def resume_batch(manager, path):
    """Returns the states of the rows, and the positions of those that then run, and of the right
    answers."""
    states = sorted(str(job.state) for job in manager.iter_jobs("default"))
    rows = []
    tasks, answers = batch_of(manager, path, rows.append)
    with tasks.workers():
        right = [position for position, each in enumerate(answers) if each["row"] == ROWS[position]]
    return {"states": states, "calls": sorted(map(ROWS.index, rows)), "right answers": right}


def batch_story(path):
    with date_set_to(BATCH_WRITTEN + timedelta(hours=1)), bq.QueueManager(path) as manager:
        return {"problems": list(manager.verify().problems), **resume_batch(manager, path)}


def postgres_batch_story(address):
    import psycopg

    # This schema runs on the server's clock. Make it look as if the rows had just been parked.
    with psycopg.connect(address) as connection:
        connection.execute(
            "update batch.job set entered_ms = entered_ms + passed, run_at_ms = run_at_ms + passed,"
            " place = place + passed from (select batch._now() - max(entered_ms) passed"
            " from batch.job) since where state = 'delayed'"
        )
    with tempfile.TemporaryDirectory() as folder:
        for file in FOLDER.glob("postgres.answers*"):
            shutil.copyfile(file, Path(folder, file.name))
        with bq.QueueManager(bq.PostgresStorage(address, schema="batch")) as manager:
            return resume_batch(manager, Path(folder, "postgres"))


def story(path):
    """Returns what this program finds in a file, and what becomes of its jobs."""
    readers = {
        "batch.sqlite": batch_story,
        "models.sqlite": models_story,
        "outbox.sqlite": outbox_story,
        "own_storage.rows": lambda path: jobs_story(TableStorage(path)),
    }
    return readers.get(path.name, jobs_story)(path)


def postgres_story(address):
    """Returns the same for a database into which the dump was loaded."""
    found = {"models": models_story(bq.PostgresStorage(address))}
    found["batch"] = postgres_batch_story(address)
    return found | jobs_story(bq.PostgresStorage(address))


# -- all of it -------------------------------------------------------------------------------------

WRITERS = {
    "batch.sqlite": ["killed_map", "parked_rows"],
    "closed.sqlite": ["closed"],
    "killed.sqlite": ["killed"],
    "models.sqlite": ["models"],
    "outbox.sqlite": ["outbox"],
    "own_storage.rows": ["own_storage"],
}


def write(kind, where):
    with receiver(503), mock.patch("bunqueue_py.core.memory.shard.tail.HEAD", HEAD):
        globals()[f"write_{kind}"](where)


def run_writers(kinds, where):
    """Runs a copy of this program in a process for each writer, since some of them die. The host
    gets a neutral name, which workers store."""
    shutil.rmtree(WRITTEN_IN, ignore_errors=True)
    os.mkdir(WRITTEN_IN)
    for program in (__file__, nineteenth.__file__, models().__file__):
        shutil.copy(program, WRITTEN_IN)
    for kind in kinds:
        command = (
            "import socket; socket.gethostname = lambda: 'example'\n"
            f"import {__name__}; {__name__}.write({kind!r}, {where!r})"
        )
        subprocess.run([sys.executable, "-c", command], cwd=WRITTEN_IN, check=True, timeout=300)


def keep_files(name):
    for file in Path(WRITTEN_IN).glob(f"{name}*"):
        if file.suffix == ".recent":  # A journal is stored without the zeros at its end.
            (FOLDER / file.name).write_bytes(file.read_bytes().rstrip(b"\0"))
        elif not file.name.endswith((".lock", "-shm")):
            shutil.copyfile(file, FOLDER / file.name)


def write_files():
    stories = {}
    for name, kinds in WRITERS.items():
        run_writers(kinds, name)
        keep_files(name)
        stories[name] = story(Path(WRITTEN_IN, name))
    nineteenth.save("stories.json", stories)


def write_dump(address):
    run_writers(["postgres", "killed_map", "parked_rows"], address)
    keep_files("postgres.answers")
    command = ["pg_dump", "-nbunqueue", "-nbatch", "--no-owner", "--rows-per-insert=1000", address]
    lines = subprocess.check_output(command, encoding="utf-8").splitlines(keepends=True)
    dump = "".join(line for line in lines if not line.startswith(("\\restrict", "\\unrestrict")))
    (FOLDER / "postgres.sql").write_text(dump, encoding="utf-8")
    nineteenth.save("postgres.json", postgres_story(address))


if __name__ == "__main__":
    program = importlib.import_module(Path(__file__).stem)  # so that the tasks have their module
    with mock.patch.object(nineteenth, "FOLDER", FOLDER):
        program.write_files()
        program.write_dump(os.environ["BUNQUEUE_TEST_POSTGRES"])
        nineteenth.write_public_objects()
    shutil.rmtree(WRITTEN_IN)
