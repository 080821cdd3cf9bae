"""The commands for someone on call, `--app`, and input as people type it."""

import json
import shlex
import sys
from functools import partial
from importlib.metadata import version
from unittest.mock import patch

import pytest

from bunqueue_py import (
    Backoff,
    FlowNode,
    FlowProducer,
    JobSpec,
    ManagerConfig,
    Queue,
    QueueManager,
    Worker,
    steps,
)
from tests.support import checks
from tests.support.commands import PICKLE, clock_in_the_past, files, run_command
from tests.support.failing import dead_letter
from tests.support.waiting import TIMEOUT, until


@pytest.fixture
def command(capsys, monkeypatch):
    return partial(run_command, capsys, monkeypatch)


@pytest.fixture
def run(path, command):
    return partial(command, "--at", path)


@pytest.fixture
def owner(path):
    with QueueManager(path, share=True) as manager:
        yield manager


def yesterday(path):
    clock = clock_in_the_past(days=1)
    return QueueManager(path, clock=clock, background=False)


def test_the_version_is_printed(command):
    assert command("--version")[:2] == (0, f"bunqueue-py {version('bunqueue-py')}\n")


# -- health ----------------------------------------------------------------------------------------


def test_max_wait_fails_for_an_overdue_schedule_only(run, path):
    with yesterday(path) as manager:
        manager.schedulers.upsert("late", "sync", every=60)
        manager.schedulers.upsert("fine", "paused", every=60)
        manager.schedulers.pause("fine", "paused")
        manager.schedulers.upsert("fine", "weekly", every=7 * 86_400)
    code, _, err = run("status", "--max-wait", "1h")
    assert (code, "'sync' is overdue by 23 h" in err, "fine" in err) == (1, True, False)
    assert run("status", "fine", "--max-wait", "1h")[0] == 0
    assert run("status", "--max-wait", "2d")[0] == 0
    assert run("status")[0] == 0


@pytest.mark.slow
def test_a_command_that_changes_the_file_does_not_hide_an_overdue_schedule(run, path):
    with yesterday(path) as manager:
        manager.schedulers.upsert("q", "sync", every=60, catch_up=True)
    assert run("add", "other", "a", "--delay", "1d", "--wait", "--timeout", "0.2")[0] == 1
    assert run("status", "--max-wait", "1h")[0] == 1


def test_a_run_that_is_skipped_on_purpose_is_not_overdue(run, path):
    clock = clock_in_the_past(hours=3)
    with QueueManager(path, clock=clock, background=False) as manager:
        manager.schedulers.upsert("q", "sync", every=3_600, skip_if_no_worker=True)
        for _ in range(3):
            clock.advance(hours=1)
            manager.run_pending()
    assert json.loads(run("schedules", "--json")[1])[0]["skipped"] == 3
    assert run("status", "--max-wait", "10min")[0] == 0


def fail_first_run(manager, queue, retry_after, **options):
    job = JobSpec("sync", backoff=Backoff.fixed(retry_after))
    manager.schedulers.upsert(queue, "sync", job=job, immediately=True, **options)
    manager.run_pending()
    pulled = manager.pull(queue)
    manager.fail(pulled, "502 Bad Gateway")
    return pulled.id


@pytest.mark.parametrize(
    ("arguments", "code"), [(["status", "--max-wait", "1"], 1), (["schedules"], 0)]
)
def test_the_job_that_blocks_a_schedule_is_named(run, path, arguments, code):
    clock = clock_in_the_past(minutes=2)
    with QueueManager(path, clock=clock, background=False) as manager:
        blocker = fail_first_run(manager, "stock", 3_000, every=60)
        fail_first_run(manager, "daily", 3_000, every=86_400)
        fail_first_run(manager, "overlapping", 3_000, every=60, prevent_overlap=False)
        fail_first_run(manager, "paused", 3_000, every=60)
        clock.advance(minutes=1)
        manager.run_pending()
        manager.schedulers.pause("paused", "sync")
    found, _, err = run(*arguments)
    (line,) = [line for line in err.splitlines() if "skips" in line]
    assert line.startswith(f"stock: schedule 'sync' skips its runs while job {blocker} is delayed")
    assert found == code
    assert blocker not in run("schedules", "--json")[2]
    assert blocker not in run(*arguments, "daily" if code else "daily/sync")[2]


def test_max_wait_counts_from_the_first_skipped_run(run, path):
    clock = clock_in_the_past(hours=3)
    with QueueManager(path, clock=clock, background=False) as manager:
        fail_first_run(manager, "stock", 30_000, every=3_600)
        for _ in range(3):
            clock.advance(hours=1)
            manager.run_pending()
    assert [run("status", "--max-wait", wait)[0] for wait in ("110min", "130min")] == [1, 0]


def test_status_reads_no_schedulers_without_max_wait(run, path):
    with QueueManager(path, clock=clock_in_the_past(minutes=2), background=False) as manager:
        fail_first_run(manager, "stock", 3_000, every=60)
    with patch("bunqueue_py.core.api.schedulers.ManagerSchedulers.list") as read:
        assert run("status")[0] == 0
        read.assert_not_called()


def test_only_five_blocked_schedules_are_named(run, path):
    clock = clock_in_the_past(minutes=2)
    with QueueManager(path, clock=clock, background=False) as manager:
        for n in range(7):
            fail_first_run(manager, f"q{n}", 3_000, every=60)
        clock.advance(minutes=1)
        manager.run_pending()
    err = run("schedules")[2]
    assert (err.count("skips its runs"), "7 schedules are blocked in all" in err) == (5, True)


def test_health_tells_a_closed_file_from_an_unreachable_owner(run, path):
    with QueueManager(path, share=True) as first, QueueManager(path, share="join"):
        assert run("health")[:2] == (0, "healthy\n")
        # The owner's process keeps running, and the lock file stays for the connected manager.
        first.close()
    before = files(path)
    code, out, _ = run("health", "--json")
    assert (code, json.loads(out)["ok"], files(path)) == (1, False, before)
    assert (run("workers", "--json")[:2], run("events")[0]) == ((1, "[]\n"), 3)
    with QueueManager(path):
        assert (run("health")[0], run("workers")[0]) == (3, 3)


def test_the_reason_is_in_the_json_of_a_job_and_of_a_queue_also_from_a_closed_file(run, path):
    with QueueManager(path) as manager:
        Queue("q", manager).groups["ann"].pause()
        held = manager.push("q", group="ann")
        many = FlowNode("r", "sum", children=[FlowNode("r", "part") for _ in range(40)])
        parent = FlowProducer(manager).add(many).job
        manager.pause("r")
    assert json.loads(run("job", held.id, "--json")[1])["why_waiting"] == (
        "its group 'ann' is paused"
    )
    assert "q: the group 'ann' is paused" in run("status")[2]
    assert "and 37 more" in run("job", parent.id)[1]
    assert "no process has it open" in run("job", parent.id)[2]
    assert json.loads(run("status", "r", "--json")[1])[0]["why_waiting"] == "queue 'r' is paused"


# -- commands --------------------------------------------------------------------------------------


def test_a_suspended_schedule_is_listed_as_such(run, owner):
    owner.schedulers.upsert("a", "sync", every=3_600)
    owner.backend.suspend_schedule("a", "sync")
    assert "suspended" in run("schedules")[1]
    assert '"suspended": true' in run("schedules", "--json")[1]


@pytest.mark.slow
def test_schedules_are_run_paused_and_resumed_by_any_unambiguous_name(run, owner):
    assert run("schedules")[0] == 1
    for queue, name in (("a", "code:sync"), ("a", "both"), ("b", "both")):
        owner.schedulers.upsert(queue, name, every=3_600)
    assert run("schedules", "pause", "sync", "b/both", "--json")[1] == (
        '{"paused": ["a/code:sync", "b/both"]}\n'
    )
    assert run("schedules", "resume", "a/sync")[0] == 0
    assert [each.paused for each in owner.schedulers.list()] == [False, False, True]
    assert owner.get_job(run("schedules", "run", "code:sync")[1].strip()).queue == "a"
    code, _, err = run("schedules", "pause", "sync", "both")
    assert (code, "a/both, b/both" in err, owner.schedulers.list()[1].paused) == (1, True, False)
    assert (run("schedules", "run", "nothing")[0], run("schedules", "run")[0]) == (1, 2)


def test_cancel_ends_running_and_waiting_jobs(run, owner):
    with Worker(Queue("q", owner), lambda job: job.cancelled.wait(TIMEOUT), name="ann"):
        running, waiting = owner.push("q"), owner.push("q", delay=60)
        until(lambda: owner.workers.list()[0].job_ids, "it runs")
        [worker] = json.loads(run("workers", "--json")[1])
        assert (worker["name"], worker["job_ids"]) == ("ann", [running.id])
        assert run("cancel", running.id, waiting.id, "--reason", "a mistake")[0] == 0
    for job in (running.refresh(), waiting.refresh()):
        assert (job.failed_reason, job.error) == ("cancelled", "cancelled: a mistake")
    assert run("cancel", running.id)[0] == 1


def test_promote_makes_one_or_all_delayed_jobs_ready(run, owner):
    first, *_ = [owner.push("q", delay=60) for _ in range(3)]
    assert run("promote", first.id, "--json")[1] == '{"promoted": 1}\n'
    assert run("promote", "--all", "q", "--json")[1] == '{"promoted": 2}\n'
    assert (owner.counts().waiting, run("promote", "--all", "q")[0]) == (3, 1)


@pytest.mark.parametrize("share", [True, False, None])
def test_backup_copies_a_shared_an_owned_and_a_closed_file(run, path, tmp_path, share):
    with QueueManager(path, share=bool(share)) as manager:
        manager.push("q", durable=not share)
        if share is None:
            manager.close()
        assert run("backup", tmp_path / "copy.db")[0] == 0
    assert QueueManager.open_readonly(tmp_path / "copy.db").counts().waiting == 1
    assert run("backup", path)[0] == 2


def test_jobs_without_a_queue_lists_all_queues(run, owner):
    ids = [owner.push(queue).id for queue in "aba"]
    assert {job["id"] for job in json.loads(run("jobs", "--json")[1])} == set(ids)
    assert run("jobs")[1].split()[:2] == ["id", "queue"]


@pytest.mark.slow
def test_job_shows_steps_signal_sends_one_and_retry_can_start_over(run, owner):
    def handler(job):
        return [steps.run("charge", dict, id=7), steps.wait("approval", TIMEOUT)]

    with Worker(Queue("q", owner), handler):
        job = owner.push("q")
        until(lambda: job.refresh().state == "delayed", "it waits")
        shown = run("job", job.id)[1]
        assert """run 'charge'  done  {"id": 7}""" in shown
        assert "waits for 'approval' until 20" in shown
        assert shown.startswith("default of q: waits for 'approval', at most another ")
        assert run("signal", job.id, "approval", "yes")[0] == 2
        assert run("signal", job.id[-8:], "approval", '"yes"')[0] == 0
        assert job.result(TIMEOUT) == [{"id": 7}, "yes"]
    assert run("signal", job.id, "approval", "false", "--json")[:2] == (1, '{"signalled": false}\n')
    assert json.loads(run("job", job.id, "--json")[1])["steps"][1]["value"] == "yes"
    dead = owner.push("q")
    dead.signal("approval")
    dead.discard()
    assert run("retry", "--all", "q", "--fresh", "-y")[0] == 2
    assert (run("retry", dead.id, "--fresh")[0], dead.steps()) == (0, [])


# -- input -----------------------------------------------------------------------------------------


def test_states_are_accepted_in_any_case_and_by_the_words_of_status(run, owner):
    dead = dead_letter(owner)
    running = owner.push("q")
    owner.pull("q")
    delayed, blocked = owner.push("q", delay=60), owner.push("q", depends_on=[running])
    for state, jobs in {
        "DEAD": [dead],
        "dead letters": [dead],
        "Failed": [dead],
        "running": [running],
        "later": [delayed, blocked],
        "waiting_children": [blocked],
    }.items():
        shown = json.loads(run("jobs", "q", "--state", state, "--json")[1])
        assert {job["id"] for job in shown} == {job.id for job in jobs}, state
    assert run("remove", "--all", "q", "--state", "Running", "-y")[0] == 2
    assert run("remove", "--all", "q", "--state", "dead", "-y")[0] == 0


@pytest.mark.slow
def test_durations_are_accepted_as_people_and_the_command_write_them(run, owner):
    durations = {"1h30m": 5_400, "10min": 600, "2 h 12 m": 7_920, "1.5 Days": 129_600, "90": 90}
    for text, seconds in durations.items():
        job = owner.get_job(run("add", "q", "a", "--delay", text)[1].strip())
        assert (job.run_at - job.created_at).total_seconds() == seconds, text
    for text in ("1h30", "h", "", "10 months", "1,5h"):
        assert run("add", "q", "a", "--delay", text)[0] == 2, text


@pytest.mark.parametrize("is_open", [True, False])
def test_a_job_is_found_by_the_short_id_of_the_dashboard(run, owner, is_open):
    job, _ = owner.push("q"), owner.push("q")
    if not is_open:
        owner.close()
    for text in (job.id[-8:], job.id[-8:].upper(), f" {job.id.upper()} "):
        assert json.loads(run("job", text, "--json")[1])["id"] == job.id
    assert run("job", "00000000")[0] == 1


def test_add_says_how_many_attempts_the_job_gets(run, owner):
    owner.push("emails")
    assert "gets 3 attempts" in run("add", "emails", "a")[2]
    assert run("add", "reports", "a", "--attempts", "1")[::2] == (0, "")


def test_add_lines_names_the_line_that_the_owner_refuses(run, path):
    with QueueManager(path, share=True, config=ManagerConfig(max_data_bytes=2000)) as owner:
        code, _, err = run("add", "q", "a", "--lines", stdin=b'1\n\n"%s"' % (b"x" * 3000))
        assert (code, owner.counts().total) == (2, 0)
    assert "bunqueue-py: line 3: " in err
    assert "jobs[" not in err
    assert err.endswith("; nothing was added\n")


def test_add_lines_adds_a_job_for_each_line_or_none(run, owner, tmp_path):
    code, _, err = run("add", "q", "a", "--lines", stdin=b"1\n\n{oops\n")
    assert (code, "line 3" in err, owner.counts().total) == (2, True, 0)
    out = run("add", "q", "a", "--lines", "--priority", "2", stdin='1\r\n"a\u2028b"'.encode())[1]
    jobs = [owner.get_job(job_id) for job_id in out.split()]
    assert [(job.data, job.priority) for job in jobs] == [(1, 2), ("a\u2028b", 2)]
    (tmp_path / "jobs.jsonl").write_text("3\n4\n")
    with Worker(Queue("r", owner), lambda job: job.data * 2):
        assert run("add", "r", "a", "--lines", tmp_path / "jobs.jsonl", "--wait")[1] == "6\n8\n"
    for arguments in ([], ["missing.jsonl"], ["--custom-id", "x"]):
        assert run("add", "q", "a", "--lines", *arguments)[0] == 2


@pytest.mark.posix
def test_the_suggested_retry_works_when_pasted_also_for_a_chain(command, tmp_path):
    path = tmp_path / "my jobs.db"
    with QueueManager(path) as manager:
        first = manager.push("q", attempts=1)
        last = manager.push("q", depends_on=[manager.push("q", depends_on=[first])])
        manager.fail(manager.pull("q"), "no")
    advice = command("job", last.id, "--at", path)[2].removeprefix("again with: bunqueue-py ")
    assert command(*shlex.split(advice))[::2] == (0, "retried 3 jobs\n")


def test_no_retry_is_suggested_that_would_be_refused(run, owner):
    gone = owner.push("q")
    orphan, replaced = owner.push("q", depends_on=[gone]), owner.push("q", custom_id="x")
    gone.remove()
    replaced.discard()
    assert run("job", orphan.id)[::2] == (0, "")
    assert "again with" in run("job", replaced.id)[2]


# -- --app -----------------------------------------------------------------------------------------

SHOP = """
from bunqueue_py import *
config = ManagerConfig(serializer=PickleSerializer(allow_unsafe=True))
{}
@tasks.task(queue="emails", attempts=1, priority=4)
def welcome(to: str, greeting: str = "hello"): ...
@tasks.task(queue="sms")
def text(): ...
"""
WAYS = [
    'tasks = Tasks("jobs.db", config=config)',
    'tasks = Tasks(QueueManager("jobs.db", config=config))',
    'configure("jobs.db", serializer=config.serializer); tasks = Tasks()',
]


@pytest.fixture
def shop(tmp_path, monkeypatch):
    """Writes the module `shop`."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr("bunqueue_py.managers.default_manager._settings", None)
    monkeypatch.setattr("bunqueue_py.managers.default_manager._manager", None)
    sys.modules.pop("shop", None)
    yield (tmp_path / "shop.py").write_text
    sys.modules.pop("shop", None)


def open_pickled(**options):
    return QueueManager("jobs.db", config=ManagerConfig(serializer=PICKLE), **options)


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.slow
def test_app_finds_storage_and_serializer_and_add_applies_the_tasks_options(command, shop, way):
    shop(SHOP.format(way) + "print('loading')")
    with open_pickled(share=True) as manager:
        add = partial(command, "add", "--app", "shop:tasks", "emails", "welcome")
        code, out, err = add('{"to": "ada"}', "--priority", "7")
        job = manager.get_job(out.strip())
        assert (code, err, job.max_attempts, job.priority) == (0, "loading\n", 1, 7)
        assert '{"to": "ada"}' in command("--app", "shop:tasks", "job", job.id)[1]
        for data in ('{"too": "ada"}', '"ada"', "null"):
            assert add(data)[0] == 2
        assert add("--lines", stdin=b'{"to": "a"}\n{}')[0] == 2
        for words in (["emails", "welcom"], ["email", "welcome"]):
            assert command("add", *words, '{"to": "ada"}', "--app", "shop:tasks")[0] == 2
        assert manager.counts().total == 1
        assert command("pause", "sms", "--app", "shop:tasks")[0] == 0


@pytest.mark.parametrize("way", WAYS)
def test_importing_the_app_does_not_hide_a_dead_service(command, shop, way, monkeypatch):
    shop(SHOP.format(way))
    monkeypatch.setenv("BUNQUEUE_APP", "shop:tasks")
    clock = clock_in_the_past(days=1)
    with open_pickled(clock=clock, background=False) as manager:
        manager.schedulers.upsert("emails", "sync", every=60)
    assert (command("status", "--max-wait", "1h")[0], command("health")[0]) == (1, 1)


@pytest.mark.parametrize(
    ("source", "text"),
    [
        ("tasks = Tasks()", "in memory"),
        ("tasks = 7", "must be a Tasks"),
        ('tasks = QueueManager("jobs.db"); tasks.push("q")', "during the import"),
        ("import os; os.environ['NO_SUCH_VARIABLE']", "KeyError"),
    ],
)
def test_an_unusable_app_is_a_usage_error(command, shop, tmp_path, source, text):
    shop(f"from bunqueue_py import *\n{source}")
    code, _, err = command("status", "--app", "shop:tasks")
    assert (code, text in err, (tmp_path / "jobs.db").exists()) == (2, True, False)


def test_add_validates_a_pydantic_model(command, shop):
    pytest.importorskip("pydantic")
    shop(
        "import pydantic, bunqueue_py\n"
        "tasks = bunqueue_py.Tasks('jobs.db')\n"
        "class Order(pydantic.BaseModel):\n    items: int\n"
        "@tasks.task\ndef pack(order: Order | None): return order.items\n"
    )
    QueueManager("jobs.db").close()
    add = partial(command, "add", "--app", "shop:tasks", "default", "pack")
    assert add('{"order": {"items": "many"}}')[0] == 2
    job_id = add('{"order": {"items": 2}}')[1].strip()
    tasks = sys.modules["shop"].tasks
    with tasks.manager, tasks.workers():
        assert tasks.manager.wait_for(job_id, TIMEOUT) == 2


BILLING = """
from __future__ import annotations
from dataclasses import dataclass
from datetime import date, datetime
from typing import TYPE_CHECKING
from uuid import UUID
from bunqueue_py import Deduplication, Tasks

if TYPE_CHECKING:
    from decimal import Decimal

tasks = Tasks("jobs.db")

@tasks.task
def bill(day: date = None, at: datetime | None = None, key: UUID = None, note="", **sums: Decimal):
    ...

@tasks.task(deduplication=Deduplication("sync"))
def sync(to): ...
"""

MODELS = """
from decimal import Decimal
from pydantic import BaseModel

@dataclass
class Purge:
    dry_run: bool = False

class Period(BaseModel, strict=True):
    day: date

class Transfer(BaseModel, extra="allow"):
    amount: Decimal = Decimal(0)
    period: Period | None = None

@tasks.task
def show(purge: Purge = None, transfer: Transfer = None, days: list[date] = ()): ...

if TYPE_CHECKING:
    from collections.abc import Sequence
    from elsewhere import Plan

class Cursor: ...

@tasks.task
def plan(days: Sequence[date] = (), by: Plan | UUID = None, since: Cursor | date = None): ...
"""


def built(command, task, text):
    """The `repr` of the only argument that the job got, or the error."""
    code, out, err = command("add", "--app", "shop:tasks", "default", task, text)
    if code:
        assert code == 2
        return err
    with sys.modules["shop"].tasks.manager as manager:
        (value,) = manager.get_job(out.strip()).data.values()
    return repr(value)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('{"day": "2030-01-02"}', "datetime.date(2030, 1, 2)"),
        ('{"day": null}', "None"),
        ('{"day": 20300102}', "day: 20300102 is not a date"),
        ('{"at": "2030-01-02T03:04:00Z"}', "datetime.datetime(2030, 1, 2, 3, 4, tzinfo="),
        ('{"at": "2030-01-02T03:04:05.1234567"}', "at: "),
        ('{"key": "12345678123456781234567812345678"}', "UUID('12345678-1234-"),
        ('{"note": "2030-01-02"}', "'2030-01-02'"),
        ('{"net": 1.1234567890123456780}', "Decimal('1.1234567890123456780')"),
        ('{"net": "much"}', "is not a Decimal"),
    ],
)
def test_add_builds_standard_types_without_pydantic(command, shop, monkeypatch, text, expected):
    monkeypatch.setitem(sys.modules, "pydantic", None)
    shop(BILLING)
    QueueManager("jobs.db").close()
    assert expected in built(command, "bill", text)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('{"days": ["2030-01-02"]}', "[datetime.date(2030, 1, 2)]"),
        ('{"purge": {"dryrun": true}}', "purge: there is no field dryrun"),
        ('{"transfer": {"memo": "rent"}}', "memo='rent'"),
        ('{"transfer": {"amount": 0.1}}', "Decimal('0.1')"),
        ('{"transfer": {"amount": 1.123456789012345678}}', "write the number in quotes"),
        ('{"transfer": {"amount": "1.123456789012345678"}}', "Decimal('1.123456789012345678')"),
        ('{"transfer": {"period": {"day": "2030-01-02"}}}', "day=datetime.date(2030, 1, 2)"),
        ('{"transfer": {"period": {"day": "2030-01-02", "x": 1}}}', "no field period.x"),
    ],
)
def test_add_builds_classes_exactly_or_refuses(command, shop, text, expected):
    pytest.importorskip("pydantic", "2.12")
    shop(BILLING + MODELS)
    QueueManager("jobs.db").close()
    assert expected in built(command, "show", text)


def test_the_cost_of_add_is_linear_in_the_number_of_long_floats(command, shop):
    pytest.importorskip("pydantic", "2.12")
    shop(BILLING + MODELS)
    QueueManager("jobs.db").close()

    def add(text):
        assert command("add", "--app", "shop:tasks", "default", "show", text)[0] == 0

    def cost(floats):
        numbers = ", ".join(["0.12345678901234567891"] * floats)
        text = f'{{"transfer": {{"embedding": [{numbers}]}}}}'
        return checks.steps(partial(add, text))

    add('{"transfer": {}}')
    assert cost(400) < 10 * cost(40)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('{"days": ["2030-01-02", "2030-01-03"]}', "[datetime.date(2030, 1, 2), datetime.date("),
        ('{"by": {"step": 1}}', "{'step': 1}"),
        ('{"by": [1]}', "[1]"),
        ('{"since": "2030-01-02"}', "since: pydantic cannot make a "),
    ],
)
def test_add_handles_hints_that_pydantic_does_not_know(command, shop, text, expected):
    pytest.importorskip("pydantic", "2.12")
    shop(BILLING + MODELS)
    QueueManager("jobs.db").close()
    assert expected in built(command, "plan", text)


@pytest.mark.parametrize(
    ("lines", "code", "expected"),
    [
        (b'[\n{"to": 1},\n{"to": 2}\n]', 2, "is a JSON array"),
        (b'{\n"to": 1\n}', 2, "spans several lines"),
        (b'{"to": 1}\n\n{"to": "\\ud83d"}', 2, "line 3: "),
        (b'{"to": 1}\r{"to": 2}\r\r{"to": 3}\r', 0, "added 1 job, and skipped 2 lines"),
    ],
)
def test_add_lines_names_the_cause_the_line_and_the_counts(command, shop, lines, code, expected):
    shop(BILLING)
    QueueManager("jobs.db").close()
    done = command("add", "--app", "shop:tasks", "default", "sync", "--lines", stdin=lines)
    assert (done[0], expected in done[2]) == (code, True), done


def test_status_reads_no_scheduler_unless_a_scheduled_job_is_retried_late(run, path, monkeypatch):
    with QueueManager(path, background=False) as manager:
        fail_first_run(manager, "q", 30, every=3_600)
        manager.push("q", backoff=3_000)
        manager.fail(manager.pull("q"), "no")
    monkeypatch.setattr("bunqueue_py.core.api.schedulers.ManagerSchedulers.list", None)
    assert run("status")[0] == 0
