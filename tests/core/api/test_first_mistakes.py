"""The messages for a beginner's mistakes name the remedy."""

import asyncio
import sys
from dataclasses import make_dataclass
from pathlib import Path

import pytest

from bunqueue_py import (
    FlowNode,
    JobFailedError,
    LockError,
    Queue,
    QueueManager,
    SerializationError,
    Tasks,
    ValidationError,
    WaitTimeoutError,
)
from tests.support.commands import run_command
from tests.support.waiting import TIMEOUT


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [*sys.path])


@pytest.mark.threads
@pytest.mark.parametrize("has_hook", [False, True])
@pytest.mark.parametrize("has_async_task", [False, True])
def test_a_task_that_the_worker_has_not_imported(manager, has_hook, has_async_task):
    tasks = Tasks(manager)

    def plain(): ...

    async def awaited(): ...

    def hook(job):
        yield

    tasks.task(plain)
    if has_async_task:
        tasks.task(awaited)
    if has_hook:
        tasks.around(hook)
    with tasks.workers(), pytest.raises(JobFailedError, match="Import the task's module") as caught:
        manager.push("default", {}, name="send_mail").result(TIMEOUT)
    assert "restart the worker" in str(caught.value)
    assert '"*"' not in str(caught.value)


def test_a_plain_worker_is_told_of_the_default_handler(h):
    h.worker("q", {"known": print})
    job = h.queue("q").add("unknown")
    h.run_until_idle(raise_errors=False)
    assert 'the same names, or "*"' in job.refresh().error


@pytest.mark.parametrize("open_file", [Tasks, lambda path: Tasks(QueueManager(path))])
def test_no_worker_runs_for_a_file_with_a_relative_path(open_file):
    with open_file("jobs.db").manager as manager:
        job = manager.push("q")
        texts = [job.why_waiting()]
        for wait in (
            lambda: job.result(0),
            lambda: asyncio.run(manager.aio.wait_for(job, 0)),
            lambda: Queue("q", manager).wait_until_empty(0),
        ):
            with pytest.raises(WaitTimeoutError) as caught:
                wait()
            texts.append(str(caught.value))
    for text in texts:
        assert str(Path("jobs.db").absolute()) in text


def test_the_address_of_another_server():
    with pytest.raises(ValidationError, match=r"path of a file or .* postgresql://") as caught:
        Tasks("redis://localhost:6379/0")
    assert "QueueManager" not in str(caught.value)


@pytest.mark.parametrize(("file", "module"), [("shop.py", "shop"), ("./a/jobs.py", "a.jobs")])
def test_a_file_in_place_of_a_module(capsys, monkeypatch, file, module):
    Path(file).parent.mkdir(exist_ok=True)
    Path(file).touch()
    code, _, error = run_command(capsys, monkeypatch, "run", f"{file}:tasks")
    assert code == 2
    assert f"write {module}:tasks" in error


def test_a_job_option_among_the_arguments(h):
    @Tasks(h.manager).task
    def send(to): ...

    with pytest.raises(TypeError, match=r"send\.using\(priority=\.\.\.\)\.delay"):
        send.delay("ada", priority=3)
    with pytest.raises(TypeError, match=r"argument 'subject'$"):
        send.delay("ada", subject="hello")


def test_a_command_without_a_location(capsys, monkeypatch):
    monkeypatch.delenv("BUNQUEUE_APP", raising=False)
    monkeypatch.delenv("BUNQUEUE_DATA_PATH", raising=False)
    _, _, error = run_command(capsys, monkeypatch, "status")
    assert error.index("--app") < error.index("BUNQUEUE_APP") < error.index("BUNQUEUE_DATA_PATH")


def test_a_handler_may_be_a_method_of_an_object_with_dynamic_attributes(h):
    class Service:
        def __getattr__(self, name):
            raise KeyError(name)

        def run(self, job):
            return "done"

    h.worker("q", {"known": Service().run})
    job = h.queue("q").add("known")
    h.run_until_idle()
    assert job.result() == "done"


def test_a_dataclass_without_a_serializer(manager):
    with pytest.raises(
        SerializationError, match=r"JsonSerializer.*register\(Mail\).*ManagerConfig"
    ):
        manager.push("q", make_dataclass("Mail", ["to"])("ada"))


def test_progress_on_another_snapshot_of_the_handlers_job(h):
    h.queue("q").add("scan", attempts=1)
    h.worker("q", lambda job: h.manager.get_job(job.id).update_progress(50))
    with pytest.raises(LockError, match="current_job"):
        h.drain()


@pytest.mark.parametrize(
    "policy", ["fail_parent", "continue_parent", "ignore_dependency", "remove_dependency"]
)
@pytest.mark.parametrize("is_camel_case", [False, True])
def test_bullmqs_option_for_a_failed_child(policy, is_camel_case):
    verb, noun = policy.split("_")
    name = f"{verb}{noun.title()}OnFailure" if is_camel_case else f"{policy}_on_failure"
    with pytest.raises(TypeError, match=f"on_failure='{policy}'") as raised:
        FlowNode("q", "child", **{name: True})
    assert "did you mean" not in str(raised.value)
    assert FlowNode("q", "child", on_failure=policy).on_failure == policy
