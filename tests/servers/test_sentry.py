"""The integration for Sentry. The transports of these tests send nothing anywhere."""

import asyncio
import json
import logging
import os
import subprocess
import sys

import pytest

from bunqueue_py import BatchOptions, FlowNode, FlowProducer, Queue, QueueManager, Worker
from bunqueue_py.testing import Harness
from tests.servers.programs import needs
from tests.support import ROOT
from tests.support.waiting import until

sentry_sdk = pytest.importorskip("sentry_sdk")

SECRET = "card-4242"


@pytest.fixture
def init():
    """A function that initializes Sentry, and returns the list of its events."""
    from sentry_sdk.integrations.dedupe import DedupeIntegration
    from sentry_sdk.integrations.logging import LoggingIntegration

    from bunqueue_py.sentry import BunqueueIntegration

    events = []

    class Collecting(sentry_sdk.Transport):
        def capture_envelope(self, envelope):
            if event := envelope.get_event():
                events.append(event)

    def init(has_integration=True, others=()):
        integrations = [DedupeIntegration(), LoggingIntegration(event_level=logging.ERROR), *others]
        if has_integration:
            integrations.append(BunqueueIntegration())
        sentry_sdk.init(
            dsn="", transport=Collecting(), default_integrations=False, integrations=integrations
        )
        return events

    with sentry_sdk.isolation_scope():
        yield init
    sentry_sdk.get_client().close()
    sentry_sdk.Scope.get_global_scope().set_client(None)


def crumbs(event):
    values = event["breadcrumbs"]["values"]
    return [crumb["message"] for crumb in values if crumb.get("category") == "own"]


def leave_traces(text):
    sentry_sdk.set_tag(text, "yes")
    sentry_sdk.add_breadcrumb(category="own", message=text)


def fail(job):
    leave_traces(f"{job.name}{job.attempt}")
    raise ValueError("no")


def run_jobs(handler, count=1, **options):
    with QueueManager() as manager:
        queue = Queue("q", manager)
        jobs = [queue.add("a", SECRET, attempts=1) for _ in range(count)]
        with Worker(queue, handler, concurrency=1, **options):
            queue.wait_until_empty(timeout=60)
    return [job.id for job in jobs]


def test_only_the_last_attempt_is_reported_even_if_the_worker_exists_before_init(init):
    with Harness() as h:
        queue = h.queue("q")
        h.worker(queue, fail)
        events = init()
        leave_traces("program")
        job = queue.add("a", SECRET, attempts=3)
        h.drain(raise_errors=False)
    (event,) = events
    own = {"program": "yes", "a3": "yes"}
    assert event["tags"] == {"job_id": job.id, "task": "a", "queue": "q", **own}
    assert crumbs(event) == ["a3"]
    (exception,) = event["exception"]["values"]
    assert exception["mechanism"]["handled"] is False
    frames = exception["stacktrace"]["frames"]
    assert [frame["function"] for frame in frames if "vars" in frame] == ["fail"]
    assert SECRET not in json.dumps(event)


def test_concurrent_coroutines_keep_their_tags_apart(init):
    events = init()
    started = {"a": asyncio.Event(), "b": asyncio.Event()}

    async def handler(job):
        leave_traces(job.name)
        started[job.name].set()
        for other in started.values():
            await other.wait()
        raise ValueError("no")

    async def main(queue):
        async with Worker(queue, handler, concurrency=2):
            await asyncio.to_thread(queue.wait_until_empty, timeout=60)

    with QueueManager() as manager:
        queue = Queue("q", manager)
        for name in started:
            queue.add(name, attempts=1)
        asyncio.run(main(queue))
    assert sorted(map(crumbs, events)) == [["a"], ["b"]]
    for event in events:
        assert event["tags"].keys() & started.keys() == {event["tags"]["task"]}


def test_exceptions_are_reported_beyond_the_limit_of_the_log(init):
    events = init()
    ids = run_jobs(fail, 12)
    assert [event["tags"]["job_id"] for event in events] == ids


def test_an_exception_that_the_handler_has_logged_is_one_event(init):
    def handler(job):
        try:
            fail(job)
        except ValueError:
            logging.getLogger("shop").exception("failed")
            raise

    events = init()
    ids = run_jobs(handler)
    assert [event["tags"]["job_id"] for event in events] == ids


def test_a_batch_has_one_event_for_each_exception(init):
    def handler(jobs):
        leave_traces("batch")
        shared = KeyError("shared")
        return [None, ValueError("no"), shared, shared]

    events = init()
    ids = run_jobs(handler, 4, batch=BatchOptions(4))
    assert [event["tags"]["job_id"] for event in events] == ids[1:3]
    assert list(map(crumbs, events)) == [["batch"], ["batch"]]


def test_one_failure_in_a_chain_is_one_event(init):
    events = init()
    with Harness() as h:
        h.worker(h.queue("q"), fail)
        first, *_ = FlowProducer(h.manager).chain([FlowNode("q", "a") for _ in range(4)])
        h.drain(raise_errors=False)
    assert [event["tags"]["job_id"] for event in events] == [first.id]


def test_a_flow_that_is_cancelled_while_it_runs_sends_no_event(init):
    def handler(job):
        last.flow().cancel()
        job.cancelled.raise_if_set()

    events = init()
    with Harness() as h:
        h.worker(h.queue("q"), handler)
        first, *_, last = FlowProducer(h.manager).chain([FlowNode("q", "a") for _ in range(4)])
        other = h.manager.push("q", depends_on=[first])
        h.drain(raise_errors=False)
        assert other.refresh().state == "failed"
    assert events == []


@pytest.mark.slow
@pytest.mark.posix
def test_a_removed_dependency_is_one_event_under_a_keeper(init, path, monkeypatch):
    monkeypatch.setenv("BUNQUEUE_KEEPER", "1")
    events = init()
    with QueueManager(path, share=True) as manager:
        first, second, *_ = FlowProducer(manager).chain([FlowNode("q", "a") for _ in range(4)])
        first.remove()
        expired = manager.push("other", ttl=0.01)
        until(lambda: any(each["tags"]["queue"] == "other" for each in events), "the last event")
    assert [event["tags"]["job_id"] for event in events] == [second.id, expired.id]


def test_only_the_last_timeout_is_reported(init):
    events = init()
    with Harness() as h:
        queue = h.queue("q")
        h.worker(queue, lambda job: h.hang(), concurrency=3, max_hung=2)
        job = queue.add("a", attempts=2, timeout=1)
        h.advance(seconds=30)
    (event,) = events
    tags = {"job_id": job.id, "task": "a", "queue": "q", "failure_reason": "timeout"}
    assert event["tags"] == tags


def test_other_errors_of_the_library_are_still_reported(init):
    events = init()
    with Harness() as h:
        queue = h.queue("q")
        h.worker(queue, lambda job: h.hang())
        queue.add("a", attempts=2, timeout=1)
        h.advance(seconds=31)
    assert [event["logger"] for event in events] == ["bunqueue_py.worker"]


def test_a_later_client_without_the_integration_gets_only_the_log_line(init):
    init()
    events = init(has_integration=False)
    run_jobs(fail)
    assert [event["logger"] for event in events] == ["bunqueue_py.jobs"]


# -- programs --------------------------------------------------------------------------------------

TRACKING = """
import json, os, pathlib, sentry_sdk
from bunqueue_py.sentry import BunqueueIntegration

class ToFiles(sentry_sdk.Transport):
    def capture_envelope(self, envelope):
        if event := envelope.get_event():
            text = json.dumps({**event, "pid": os.getpid()})
            pathlib.Path(event["event_id"] + ".event").write_text(text)

sentry_sdk.init(
    dsn="",
    transport=ToFiles(),
    integrations=[BunqueueIntegration()],
    auto_enabling_integrations=False,
)

def fail(text):
    sentry_sdk.set_tag("own_" + text, "yes")
    sentry_sdk.add_breadcrumb(category="own", message=text, data={"no JSON": object()})
    raise ValueError("no")
"""

SHOP = """
import os, time, sentry_sdk, tracking
from bunqueue_py import Tasks

tasks = Tasks(os.environ["STORAGE"], attempts=1, backoff=0.01)

@tasks.task(attempts=2)
def plain():
    tracking.fail("plain")

@tasks.task
async def awaited():
    tracking.fail("awaited")

@tasks.task
def captured():
    error = ValueError("no")
    sentry_sdk.capture_exception(error)
    raise error

@tasks.task
def killed():
    os._exit(1)

@tasks.task(timeout=0.2)
def slow():
    time.sleep(60)

COMMAND = "bunqueue_py run shop:tasks --executor process --concurrency 1"

def add_jobs():
    for task in (plain, awaited, captured, killed, slow):
        task.delay()
    return tasks.manager
"""

SETTINGS = """
import os, tracking

INSTALLED_APPS = ["django_tasks", "bunqueue_py.django"]
OPTIONS = {"path": os.environ["STORAGE"]}
TASKS = {"default": {"BACKEND": "bunqueue_py.django.Backend", "OPTIONS": OPTIONS}}
"""

DJANGO_SHOP = """
import os, django, tracking
from django.apps import apps
from django_tasks import default_task_backend, task

os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
if not apps.ready:
    django.setup()

@task
def plain(secret):
    del secret
    tracking.fail("plain")

@task
async def awaited(secret):
    del secret
    tracking.fail("awaited")

@task
def no_json(secret):
    return object()

COMMAND = "django bunqueue"

def add_jobs():
    for each in (plain, awaited, no_json):
        each.enqueue(os.environ["SECRET"])
    return default_task_backend.manager
"""

WEB = """
import os, subprocess, sys, shop
from bunqueue_py import Queue

command = [sys.executable, "-m", *shop.COMMAND.split()]
manager = shop.add_jobs() if os.environ["FIRST"] == "web" else None
worker = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
try:
    next(line for line in worker.stdout if "runs until" in line)
    Queue("default", manager or shop.add_jobs()).wait_until_empty(timeout=60)
finally:
    worker.terminate()
    print(worker.communicate()[0], file=sys.stderr)
print(worker.pid)
"""


def run_service(folder, shop, first, storage="jobs.db"):
    """Runs a web process and a worker, of which `first` opens the storage first. Checks the events
    of the tasks that both shops have, and returns all events by task."""
    for name, code in {"tracking": TRACKING, "settings": SETTINGS, "shop": shop}.items():
        (folder / f"{name}.py").write_text(code, encoding="utf-8")
    # Keep the inherited PYTHONPATH, which may select the version of sentry-sdk to test with.
    path = os.pathsep.join([str(ROOT), os.environ.get("PYTHONPATH", "")])
    inherited = {name: value for name, value in os.environ.items() if "SENTRY_" not in name}
    run = subprocess.run(
        [sys.executable, "-c", WEB],
        cwd=folder,
        env={**inherited, "PYTHONPATH": path, "FIRST": first, "STORAGE": storage, "SECRET": SECRET},
        capture_output=True,
        text=True,
    )
    assert run.returncode == 0, run.stderr
    events = {}
    for file in folder.glob("*.event"):
        event = json.loads(file.read_bytes())
        assert "tags" in event, event.get("logentry")
        task = event["tags"]["task"].rpartition(".")[2]
        assert task not in events
        events[task] = event
    for task in ("plain", "awaited"):
        assert events[task]["pid"] == int(run.stdout)
        assert events[task]["tags"].keys() == {"job_id", "task", "queue", f"own_{task}"}
        assert crumbs(events[task]) == [task]
    return events


@pytest.mark.slow
@pytest.mark.posix
@pytest.mark.parametrize("first", ["web", "worker"])
def test_each_failure_in_a_child_is_one_event_whoever_owns_the_file(tmp_path, first):
    events = run_service(tmp_path, SHOP, first)
    assert events.keys() == {"plain", "awaited", "captured", "killed", "slow"}
    assert events["killed"]["tags"]["failure_reason"] == "worker_lost"
    assert events["slow"]["tags"]["failure_reason"] == "timeout"


@pytest.mark.slow
@pytest.mark.posix
@needs("django", "django_tasks")
def test_each_failure_of_a_django_task_is_one_event_without_its_arguments(tmp_path):
    events = run_service(tmp_path, DJANGO_SHOP, "web", str(tmp_path / "jobs.db"))
    assert events.keys() == {"plain", "awaited", "no_json"}
    assert SECRET not in json.dumps(events)


@pytest.mark.parametrize("name", ["plain", "async"])
def test_the_asyncio_integration_reports_no_retry(init, name):
    from sentry_sdk.integrations.asyncio import AsyncioIntegration

    async def fail_async(job):
        fail(job)

    async def main(queue):
        events = init(others=[AsyncioIntegration()])
        AsyncioIntegration.setup_once()  # Sentry does that for the first loop of a process only.
        queue.add(name, attempts=3, backoff=0)
        async with Worker(queue, {"plain": fail, "async": fail_async}):
            await asyncio.to_thread(queue.wait_until_empty, timeout=60)
        return events

    with QueueManager() as manager:
        (event,) = asyncio.run(main(Queue("q", manager)))
    assert crumbs(event) == [f"{name}3"]
