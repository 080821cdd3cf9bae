"""The command line, the dashboard, tasks and Django's backend on PostgreSQL."""

import json
import sys
import threading
from contextlib import closing
from functools import partial
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest

from bunqueue_py import (
    FlowNode,
    FlowProducer,
    JobSpec,
    ManagerConfig,
    PostgresStorage,
    Queue,
    QueueManager,
    ValidationError,
    Worker,
)
from bunqueue_py.testing import VirtualClock
from bunqueue_py.web.actions import ACTIONS
from bunqueue_py.web.pages import PAGES
from tests.postgres import tools
from tests.servers.programs import needs, python
from tests.support.commands import PICKLE
from tests.support.dashboard import NASTY, OWN, client, crawl, fail, press
from tests.support.servers import serve
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.slow
url, run = tools.url, tools.run


@pytest.fixture
def manager(url, monkeypatch):
    monkeypatch.setenv("BUNQUEUE_DATA_PATH", url)
    with QueueManager(PostgresStorage(url, duties=False)) as opened:
        yield opened


def test_the_commands_work_on_postgres(run, manager):
    dead = [fail(manager, kind("x"), {"n": 7}) for kind in (OSError, OSError, KeyError, EOFError)]
    code, out, err = run("status", "--json", "--max-failed", "4")
    assert (code, json.loads(out)[0]["dead"], err) == (0, 4, "")
    assert run("jobs", "q", "--error", "OSError", "--find", "7")[1].split().count("dead") == 2
    shown = run("job", dead[0].id)[1]
    assert all(text in shown for text in ("OSError: x", "calling", '{"n": 7}'))
    assert run("retry", dead[0].id)[0] == 0
    assert run("remove", "--all", "q", "--state", "failed", "--error", "Key", "-y")[0] == 0
    assert run("retry", "--all", "q", "--spread", "1d", "-y")[0] == 0
    assert [manager.get_state(j.id) for j in dead] == ["waiting", "waiting", "unknown", "delayed"]
    assert (
        run("remove", "--all", "q", "--state", "waiting", "-y", "--json")[1] == '{"removed": 2}\n'
    )
    assert (run("pause", "q")[0], manager.is_paused("q")) == (0, True)
    assert (run("resume", "q")[0], manager.is_paused("q")) == (0, False)
    assert run("add", "q", "a", "--custom-id", "c", "--delay", "1h")[0] == 0
    assert run("remove", "q/c")[0] == 0
    with Worker(Queue("q", manager), lambda job: job.data * 2):
        assert run("add", "q", "a", "21", "--wait")[:2] == (0, "42\n")
    for arguments in (["job", "\udcff"], ["job", "q/x"], ["jobs", "typo"], ["pause", "typo"]):
        assert run(*arguments)[:2] == (1, "")
    assert manager.queues() == ["q"]


def test_a_command_runs_no_maintenance_tasks(run, manager):
    job = manager.push("q", ttl=0.001)
    manager.schedulers.upsert("q", "s", every=600, immediately=True)
    assert run("add", "other", "a", "--wait", "--timeout", "0.5")[0] == 1
    assert manager.get_jobs("q", "waiting") == [job]


def test_a_command_creates_no_schema(run, url, sql, schema):
    for arguments in (["status"], ["add", "q", "a"], ["web"]):
        code, _, err = run(*arguments, "--at", url)
        assert (code, "?schema=" in err, tools.has_schema(sql, schema)) == (3, True, False)


def test_another_serializer_is_used_only_on_request(run, storage, url):
    with QueueManager(storage, config=ManagerConfig(serializer=PICKLE)) as manager:
        show = "--at", url, "job", manager.push("q", "hello").id
    code, out, err = run(*show)
    assert (code, "hello" in out, "--serializer" in err) == (0, False, True)
    assert "hello" in run(*show, "--serializer", "tests.cli.test_commands:PICKLE")[1]


@pytest.mark.parametrize("form", ["ann:SECRET@/db?", "ann@/db?password=SECRET&"])
def test_no_message_contains_the_password(run, tmp_path, form):
    nowhere, path = f"postgresql://{form}host={tmp_path}", tmp_path / "jobs.db"
    QueueManager(path).close()
    for expected, *arguments in (
        (3, "status", "--at", nowhere),
        (3, "move", path, nowhere),
        (2, "move", nowhere, path),
        (2, nowhere),
        (2, "web", nowhere),
        (1, "status", nowhere, "--at", path),
    ):
        code, out, err = run(*arguments)
        assert (code, "SECRET" in out + err) == (expected, False)


def test_without_psycopg_a_command_names_the_extra(run, url, monkeypatch):
    monkeypatch.setitem(sys.modules, "psycopg", None)
    monkeypatch.delitem(sys.modules, "bunqueue_py.postgres.connection", raising=False)
    for arguments in (["status", "--at", url], ["move", "jobs.db", url]):
        code, _, err = run(*arguments)
        assert (code, "[postgres]" in err) == (2, True)


def test_file_only_features_are_refused_with_an_alternative(manager, url, storage, tmp_path):
    with pytest.raises(ValidationError, match=f"pg_dump --schema={storage.schema}"):
        manager.backup(tmp_path / "copy")
    for where in (url, storage):
        with pytest.raises(ValidationError, match="duties=False"):
            QueueManager.open_readonly(where)
    with pytest.raises(ValidationError, match="one schema"):
        PostgresStorage(url, schema="other")


def test_every_dashboard_page_works(manager):
    data = {"iban": "SECRET", "city": "Köln", "long": "x" * 5_000}
    job = fail(manager, ValueError("SECRET\0"), data, NASTY, custom_id=NASTY)
    manager.schedulers.upsert("q", NASTY, every=600)
    manager.schedulers.run_now("q", NASTY)
    FlowProducer(manager).add(FlowNode("q", "order", children=[FlowNode("q", "part")]))
    manager.ack(manager.pull("q"), "a result")
    manager.pull("q", lock_duration=600)
    web = client(manager, hide={"iban"})
    with Worker(Queue("idle", manager), print, name="night shift"):
        everything = crawl(web)
    expected = [f"page={page}" for page in PAGES.keys() - {"queues"}]
    for text in (*expected, ">PostgreSQL<", "night shift", "a result", "calling", "level 2"):
        assert text in everything
    assert "SECRET" not in everything
    assert job.id in web.get(query_string={"page": "jobs", "text": "KÖLN"}).text
    assert web.get("?page=job&id=%00").status_code == 404


def test_every_dashboard_action_works(storage):
    clock, left = VirtualClock(), set(ACTIONS)
    with QueueManager(storage, clock=clock, background=False) as manager:
        web = client(manager)

        def do(action, subject=""):
            left.discard(action.partition("&")[0])
            address = f"?do={action}&queue=q&id={subject}&ids={subject}"
            assert web.post(address, headers=OWN).status_code == 303
            return manager.get_state(subject) if subject else None

        manager.schedulers.upsert("q", "s", every=60, job=JobSpec("a", delay=5))
        for action, paused in (("pause", True), ("resume", False)):
            do(action)
            do(f"{action}-schedule", "s")
            assert manager.is_paused("q") is manager.schedulers.get("q", "s").paused is paused
        do("run-now", "s")
        (job,) = manager.get_jobs("q")
        assert do("signal&name=go&value=7", job.id) == "delayed"
        assert [step.value for step in job.steps()] == [7]
        assert do("promote", job.id) == "waiting"
        manager.ack(manager.pull("q"))
        assert do("run-again", job.id) == "waiting"
        manager.pull("q")
        assert [do(a, job.id) for a in ("cancel", "retry", "remove")] == [
            "cancelled",
            "waiting",
            "unknown",
        ]
        dead = fail(manager, "no")
        assert do("retry-selected", dead.id) == "waiting"
        assert do("remove-selected", dead.id) == "unknown"
        assert left == {
            *("purge", "retry-all"),
            # The contract tests of flows, lists and webhooks cover these actions.
            *("retry-webhook", "enable-webhook"),
            *("retry-flow", "cancel-flow", "promote-selected", "cancel-selected"),
            *("promote-matching", "cancel-matching", "retry-matching", "remove-matching"),
        }
        for error in (KeyError(), KeyError(), OSError()):
            fail(manager, error)
        assert "Retried 2 jobs." in press(web, "?page=dead-letters", "Retry all", "All at once")
        assert "Removed 1 job." in press(web, "?page=dead-letters", "Remove", "Remove[^<]*")


def test_the_served_dashboard_does_not_recreate_a_dropped_schema(manager, tmp_path, sql, schema):
    def status_of(method, query):
        with closing(HTTPConnection(link.netloc, timeout=60)) as connection:
            connection.request(method, link.path + query, headers=OWN)
            return connection.getresponse().status

    with serve(tmp_path, "bunqueue_py", "web") as command:
        link = urlsplit(command.read_until(r"(http://\S+)\n")[0])
        assert (status_of("POST", "?do=pause&queue=q"), manager.is_paused("q")) == (303, True)
        assert status_of("GET", "") == 200
        manager.close()
        sql(f"drop schema {schema} cascade")
        assert (status_of("GET", ""), tools.has_schema(sql, schema)) == (503, False)


SHOP = """
import os
from bunqueue_py import Queue, Tasks

tasks = Tasks(os.environ["BUNQUEUE_DATA_PATH"], attempts=1)
by_default = Tasks()
opened_by_the_import = Queue("default")

def double(n):
    return n * 2

doubles = [each.task(double) for each in (tasks, by_default)]

@tasks.task(queue="heavy", executor="process")
def split(n):
    return [each.delay(n).result(50) for each in doubles]

@tasks.periodic(every=3600, immediately=True, queue="planned")
async def sweep():
    pass
"""


def test_tasks_run_and_tasks_in_worker_processes_can_add_jobs(manager, tmp_path):
    (tmp_path / "shop.py").write_text(SHOP)
    with serve(tmp_path, "bunqueue_py", "run", "shop:tasks") as command:
        assert manager.push("heavy", {"n": 21}, name="split", attempts=1).result(50) == [42, 42]
        until(lambda: manager.counts("planned").completed, "the periodic task has run")
        assert command.stop() == 0
    assert manager.workers.list() == []


SETTINGS = """
import os
from psycopg.conninfo import conninfo_to_dict
from bunqueue_py import PostgresStorage

SECRET_KEY = "x"
INSTALLED_APPS = ["bunqueue_py.django"]
parts = conninfo_to_dict(os.environ["SHOP_DATABASE"])
engine = "django.db.backends.postgresql"
DATABASES = {"default": {"ENGINE": engine, "NAME": parts["dbname"], "OPTIONS": parts}}
options = {"path": PostgresStorage(os.environ["BUNQUEUE_DATA_PATH"]), "on_commit": True}
TASKS = {"default": {"BACKEND": "bunqueue_py.django.Backend", "OPTIONS": options}}
"""
TASKS = """
from django.tasks import task

@task
def divide(n):
    return 8 // n
"""
VISIT = """
from contextlib import suppress
from django.db import connection, transaction
from django.tasks import default_task_backend
from bunqueue_py import JobFailedError
from shop import divide

manager = default_task_backend.manager
results = [divide.enqueue(0)]
with transaction.atomic(), manager.joining(connection):
    divide.enqueue(1)
    transaction.set_rollback(True)
with transaction.atomic(), manager.joining(connection):
    results.append(divide.enqueue(2))
with transaction.atomic():
    held_id = divide.enqueue(4).id
    assert manager.get_job(held_id).id == held_id
assert manager.wait_for(held_id) == 2
for result in results:
    with suppress(JobFailedError):
        manager.wait_for(result.id)
    result.refresh()
assert results[0].errors[0].exception_class is ZeroDivisionError
assert results[1].return_value == 4
"""


@needs("django", "django.tasks")
def test_django_tasks_commit_with_django_transactions(manager, address, tmp_path, monkeypatch):
    monkeypatch.setenv("SHOP_DATABASE", address)
    (tmp_path / "settings.py").write_text(SETTINGS)
    (tmp_path / "shop.py").write_text(TASKS)
    with serve(tmp_path, "django", "bunqueue", "--settings=settings"):
        python(tmp_path, "-m", "django", "shell", "--settings=settings", "-c", VISIT)
    assert manager.counts().total == 3


def test_a_role_that_may_only_read_can_use_the_reading_commands(run, manager, url, sql, schema):
    dead = fail(manager, OSError("x"), {"n": 7})
    manager.schedulers.upsert("q", "nightly", every=86_400)
    due = manager.push("q", delay=0.001)
    role = f"{schema}_reader"
    sql(f"create role {role}; grant usage on schema {schema} to {role}")
    try:
        sql(f"grant select on all tables in schema {schema} to {role}")
        options = f"-c%20role%3D{role}%20-c%20default_transaction_read_only%3Don"
        read = partial(run, "--at", f"{url}&options={options}")
        assert "no worker runs for queue 'q'" in read("status", "--max-wait", "1h")[2]
        assert due.id in read("jobs", "--state", "waiting")[1]
        assert "OSError: x" in read("job", dead.id[-8:])[1]
        assert "no worker runs" in read("job", due.id)[1]
        assert "q/nightly" in read("schedules")[1]
        assert read("health")[:2] == (1, "no worker is running\n")
        with Worker(Queue("idle", manager), print, name="ann"):
            assert (read("health")[0], "ann" in read("workers")[1]) == (0, True)
        assert read("pause", "q")[0] == 3
    finally:
        sql(f"drop owned by {role}; drop role {role}")


def test_health_and_status_show_a_handler_that_hangs_in_another_process(run, url):
    released = threading.Event()
    with (
        QueueManager(url) as manager,
        Worker(Queue("q", manager), lambda _: released.wait(TIMEOUT)),
    ):
        job = manager.push("q", timeout=0.1, attempts=1)
        until(lambda: manager.workers.list()[0].overdue, "the handler is overdue")
        code, out, _ = run("health", "--at", url)
        assert (code, out.count(f"of q hangs (job {job.id})")) == (1, 1)
        for command in ("status", "workers"):
            assert "0 + 1 hung / 1" in run(command, "--at", url)[1]
        released.set()
