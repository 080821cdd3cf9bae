"""Commands that compare what is stored with what the application declares."""

import json
import shlex
import sys
from functools import partial
from types import ModuleType

import pytest

from bunqueue_py import JobSpec, QueueManager, Tasks
from tests.support.commands import run_command
from tests.support.failing import dead_letter


@pytest.fixture
def owner(path):
    with QueueManager(path, share=True) as manager:
        yield manager


@pytest.fixture
def run(path, capsys, monkeypatch):
    module = ModuleType("declaring")
    module.tasks = tasks = Tasks(path, queue="q")

    @tasks.task(name="report", timeout=60, attempts=5)
    def report(region): ...

    tasks.schedule("report-eu", report, args=["eu"], every=60)
    monkeypatch.setitem(sys.modules, "declaring", module)
    monkeypatch.setenv("BUNQUEUE_APP", "declaring:tasks")
    return partial(run_command, capsys, monkeypatch)


def test_only_undeclared_schedules_are_removed(run, owner):
    for name in ("code:report-eu", "code:report-us"):
        owner.schedulers.upsert("q", name, every=3_600, job=JobSpec("report"))
    assert "several schedules" in run("schedules", "remove", "report")[2]
    code, _, err = run("schedules", "remove", "report-us", "report-eu")
    assert (code, "would restore" in err, len(owner.schedulers.list())) == (1, True, 2)
    assert run("schedules", "remove", "report-us")[0] == 0
    assert run("schedules", "pause", "report")[2] == "paused q/report-eu\n"


@pytest.mark.parametrize("flag", [None, "--yes", "--one"])
def test_retry_says_how_to_replace_a_job_with_older_options(run, owner, flag):
    def retry(job):
        owner.fail(owner.pull("q"), "down", unrecoverable=True)
        return run("retry", *(["--all", "q", flag] if flag else [job.id]))[2]

    old = owner.push("q", {"region": "eu"}, name="report", timeout=1)
    err = retry(old)
    assert "timeout=1 (its task now has 60) and attempts=3 (its task now has 5)" in err
    assert "may be done twice" in err
    show, add = err.split("retrying it: ")[1].splitlines()[0].split(" | jq .data | ")
    data = json.loads(run(*shlex.split(show)[1:])[1])["data"]
    new = owner.get_job(run(*shlex.split(add)[1:-1], json.dumps(data))[1].strip())
    assert (new.data, new.max_attempts) == ({"region": "eu"}, 5)
    old.remove()
    assert "keeps" not in retry(new)


@pytest.mark.parametrize("region", [b"\xff", (1, 2), 2**62 + 1, -(2**62)])
def test_retry_suggests_no_command_that_would_change_the_arguments(run, owner, region):
    job = owner.push("q", {"region": region}, name="report")
    job.cancel()
    err = run("retry", job.id)[2]
    assert f"delay(**tasks.manager.get_job({job.id!r}).data)" in err
    assert "jq" not in err


def test_retry_suggests_no_second_job_for_the_attempts_of_at_most_once(run, owner):
    @sys.modules["declaring"].tasks.task(at_most_once=True)
    def pay(): ...

    job = owner.push("q", name="pay", attempts=3)
    job.cancel()
    assert run("retry", job.id)[2] == "retried 1 job\n"


def test_retry_compares_the_options_in_a_closed_file(run, path):
    with QueueManager(path) as manager:
        dead_letter(manager, name="report")
    assert "keeps timeout=None" in run("retry", "--all", "q", "--yes")[2]


def test_add_applies_the_rules_of_the_task(run, owner):
    @sys.modules["declaring"].tasks.task(unique_by="user", group_by="team")
    def sync(user, team): ...

    lines = b'{"user": 1, "team": "a"}\n{"user": 1, "team": "b"}\n{"user": 2, "team": "b"}\n'
    assert run("add", "q", "sync", "--lines", stdin=lines)[0] == 0
    assert "nothing was added" in run("add", "q", "sync", '{"user": "2", "team": "c"}')[2]
    code, _, error = run("add", "q", "sync", "--lines", stdin=lines.replace(b"2", b"2.5"))
    assert (code, "line 3: TypeError: unique_by of sync" in error) == (2, True)
    assert [job.group for job in owner.get_jobs("q", "waiting")] == ["a", "b"]


def test_add_can_replace_a_group_that_the_task_cannot_compute(run, owner):
    @sys.modules["declaring"].tasks.task(group_by="team")
    def sync(team): ...

    code, _, error = run("add", "q", "sync", '{"team": ""}')
    assert (code, "group_by of sync(team)" in error) == (2, True)
    assert run("add", "q", "sync", '{"team": ""}', "--group", "a")[0] == 0
