"""Commands that compare what is stored with what the application declares."""

import sys
from functools import partial
from types import ModuleType

import pytest

from bunqueue_py import JobSpec, QueueManager, Tasks
from tests.support.commands import run_command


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


def test_run_refuses_tasks_in_memory_that_could_never_get_a_job(run):
    with QueueManager() as manager:
        sys.modules["declaring"].tasks = tasks = Tasks(manager)

        @tasks.task
        def report(): ...

        code, _, err = run("run")
    assert code == 2
    assert "no other process can add any" in err
