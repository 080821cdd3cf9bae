"""mypy and pyright report each line that ends in `# error`, and no other."""

import inspect
import json
import subprocess
import sys
from typing import get_type_hints

import pytest

from bunqueue_py import ManagerConfig, Worker
from bunqueue_py.core.config import ConfigFields
from bunqueue_py.core.workers.signatures import WorkerKeywords
from tests.support import ROOT
from tests.support.type_errors import run_mypy

PROGRAM = """
from collections.abc import Sequence
from functools import cache, partial
from typing import Any, Literal
from unittest.mock import Mock

from typing_extensions import assert_type

from bunqueue_py import BatchOptions, Job, JobEvent, QueueEvents, Tasks, Worker, configure
from bunqueue_py.testing import Harness

def one(job: Job) -> None: ...
async def awaited(job: Job[int]) -> None: ...
def many(jobs: list[Job[int]]) -> None: ...
def sequence(jobs: Sequence[Job]) -> None: ...
def with_host(host: str, job: Job) -> None: ...
def of_data(data: dict[str, str]) -> None: ...
def of_event(event: JobEvent) -> None: ...
def failed(job: Job, error: ValueError, will_retry: bool) -> None: ...
def swapped(result: int, job: Job) -> None: ...

class Sender:
    def __call__(self, job: Job, retries: int = 0) -> None: ...

ten = BatchOptions(10)
groups: list[str] = []
worker = Worker("q", one)
Worker("q", lambda job: job.data["to"], concurrency=2)
Worker("q", lambda job: groups.append(job.group))
Worker("q", partial(with_host, "host"))
Worker("q", {"a": one, "b": awaited, "c": Sender(), "d": Mock(), "*": lambda job: job.id})
Worker("q", "app:send", executor="process")
Worker("q", print)
Worker("q", many, batch=ten)
Worker("q", {"a": many, "b": sequence, "c": lambda jobs: [1 for _ in jobs]}, batch=ten)
Worker("q", lambda jobs: [job.id for job in jobs], batch=ten)
Worker("q", of_data)  # error
Worker("q", {"a": of_data})  # error
Worker("q", with_host)  # error
Worker("q", many)  # error
Worker("q", of_data, batch=ten)  # error
Worker("q", one, concurency=2)  # error

def from_variables(
    batch: BatchOptions | None, options: dict[str, Any], event: Literal["ready", "failed"]
) -> None:
    Worker("q", many, batch=batch)
    Worker("q", many if batch else one, batch=batch)
    assert_type(Worker("q", many, **options), Worker)
    worker.on(event, print)
    worker.on(event, lambda *values: None)
    worker.on(event)(print)
    configure(**options)

worker.on("failed", failed)
worker.on("active", partial(with_host, "host"))
worker.on("active", lambda job: groups.append(job.group))
worker.once("completed", lambda job, result, extra=1: print(job.id, result))
worker.once("active")(one)(job=Mock())
worker.on("completed", one)  # error
worker.on("completed", swapped)  # error
worker.once("drained", one)  # error
worker.on("active")(of_event)  # error
worker.on("failed", lambda job, error: None)  # error
worker.on("complete", print)  # error

events = QueueEvents("q")
events.on("*", of_event)
events.on("completed", lambda event: groups.append(event.job_id))
events.on("completed", one)  # error
events.once("failed")(failed)  # error

tasks = Tasks()

@tasks.periodic(every=60)
def tidy(days: int = 7) -> int:
    return days

@tasks.periodic(every=60)
async def poll() -> str:
    return ""

@tasks.periodic(every=60)
def sweep(*folders: str, deep: bool = False, **more: int) -> None: ...

@tasks.periodic(every=60)
@cache
def wrapped() -> None: ...

sweep.delay("a", deep=True)
assert_type(tidy.delay(days=1), Job[Any, int])
assert_type(poll.delay(), Job[Any, str])
tasks.periodic(every=60, name="a")(lambda: 1)
tasks.periodic(every=60, name="b")(partial(of_data, {}))
tidy.delay(days="1")  # error
tasks.periodic(every=60)(of_data)  # error
tasks.periodic(every=60)(awaited)  # error

configure("jobs.db", share=True, keep_completed=None)
configure(keep_complete=1)  # error
configure(keep_completed="1")  # error

h = Harness()
h.worker("q", lambda job: job.id, concurrency=2)
h.worker("q", many, batch=ten)
h.worker("q", lambda jobs: [job.id for job in jobs], batch=ten)
h.worker("q", many)  # error
h.worker("q", one, concurency=2)  # error
h.worker("q", one, concurrency="2")  # error
"""
LINES = PROGRAM.splitlines()
MISTAKES = {line for line in LINES if line.endswith("# error")}


@pytest.mark.slow
def test_mypy_finds_the_mistakes(tmp_path):
    found, _, output = run_mypy(PROGRAM, tmp_path)
    assert {LINES[number - 1] for number in found} == MISTAKES, output


@pytest.mark.slow
def test_pyright_finds_the_mistakes(tmp_path):
    pytest.importorskip("pyright")
    program = tmp_path / "program.py"
    program.write_text(PROGRAM, encoding="utf-8")
    done = subprocess.run(
        [sys.executable, "-m", "pyright", "--outputjson", "--pythonpath", sys.executable, program],
        cwd=ROOT,
        capture_output=True,
    )
    reports = json.loads(done.stdout)["generalDiagnostics"]
    errors = [report for report in reports if report["severity"] == "error"]
    assert {LINES[error["range"]["start"]["line"]] for error in errors} == MISTAKES


def test_the_keywords_of_configure_are_the_fields_of_the_config():
    assert get_type_hints(ConfigFields) == get_type_hints(ManagerConfig)


def test_the_overloads_of_worker_have_all_its_options():
    hints = get_type_hints(Worker.__init__)
    names = inspect.signature(Worker).parameters.keys() - {"queue", "handler", "manager", "batch"}
    assert get_type_hints(WorkerKeywords) == {name: hints[name] for name in names}
