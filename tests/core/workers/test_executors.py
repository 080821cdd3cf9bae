"""The contract of executors: a task behaves the same on threads, on an event loop, in processes and
on the `Harness`, except for the rows of a table in the manual."""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.core.workers import executors_program
from tests.core.workers.executors_program import CASES, EXECUTORS
from tests.servers.programs import needs, python
from tests.support import ROOT

PROCESSES = ("process", "async process")


class Difference(NamedTuple):
    """A row of the table. `field` is `usual` on all executors but those in `unusual`."""

    row: str
    field: str
    usual: object
    unusual: dict[str, object]


def in_processes(value: object) -> dict[str, object]:
    return dict.fromkeys(PROCESSES, value)


STARTED = "started\n"
FLAG = "the hook sees JobInterrupted\n"
CANCELLED = "the hook sees CancelledError\n"
DIFFERENCES = {
    "timeout": Difference(
        "a timeout",
        "printed",
        STARTED + FLAG,
        {"loop": STARTED + CANCELLED, **in_processes(STARTED)},
    ),
    "cancel": Difference(
        "a cancellation", "printed", FLAG, {"loop": CANCELLED, "async process": CANCELLED}
    ),
    "attributes": Difference(
        "the exception that listeners get", "attribute", 51, in_processes(None)
    ),
    "global_variable": Difference(
        "global variables and mocks", "result", "the main block", in_processes("the import")
    ),
    "late_logging": Difference(
        "logging that is set up after the imports", "result", True, in_processes(False)
    ),
    "refresh": Difference(
        "`job.refresh()` and most other methods of the job",
        "result",
        "active",
        in_processes("refused"),
    ),
}
DJANGO_ROW = "Django's test database"


def test_the_manual_has_a_row_for_each_difference_and_no_other() -> None:
    page = (ROOT / "docs" / "addons/processes.md").read_text(encoding="utf-8")
    section = page.split("## Differences between executors")[1].split("\n## ")[0]
    rows = [line.split("|")[1].strip() for line in section.splitlines() if line.startswith("|")]
    assert rows[2:] == [*(difference.row for difference in DIFFERENCES.values()), DJANGO_ROW]


def run_program(folder: Path) -> dict:
    with (folder / "output.txt").open("a") as output:
        run = subprocess.run(
            [sys.executable, executors_program.__file__],
            cwd=folder,
            env={**os.environ, "PYTHONPATH": str(ROOT)},
            stdout=output,
            stderr=output,
            timeout=120,
        )
    assert run.returncode == 0, (folder / "output.txt").read_text()
    return json.loads((folder / "seen.json").read_text(encoding="utf-8"))


@pytest.mark.slow
def test_tasks_behave_the_same_on_every_executor(tmp_path: Path) -> None:
    """This is one test, so that the program runs once however the tests are distributed."""
    seen = run_program(tmp_path)
    check_threads(seen["thread"])
    for executor in EXECUTORS:
        for name in CASES:
            expected = dict(seen["thread"][name])
            if difference := DIFFERENCES.get(name):
                expected[difference.field] = difference.unusual.get(executor, difference.usual)
            assert seen[executor][name] == expected, f"{name} on {executor}"


def check_threads(seen: dict) -> None:
    """Checks the results with which those of the other executors are compared."""
    assert seen["result"]["result"] == [1, "acme"]
    assert seen["result"]["printed"] == "the hook sees [1, 'acme']\n"
    assert seen["postponed"]["result"] == [1, "acme"]
    assert seen["retry_on"]["outcome"] == ["failed", "max_attempts_exceeded", 2]
    assert seen["retry_on"]["error types"] == ["__main__.VeryBusy"] * 2
    assert seen["retry_on"]["exception"]["raised at"] == ["retry_on", 'raise VeryBusy("later")']
    for name in ("no_retry_on", "unrecoverable", "system_exit"):
        assert seen[name]["outcome"] == ["failed", "unrecoverable", 1]
    assert seen["bad_result"]["outcome"][0] == "completed"
    assert seen["bad_result"]["result"] == "not stored"
    assert seen["cause"]["exception"]["cause"]["class"] == "__main__.VeryBusy"
    assert seen["output"]["printed"] == "to stdout\nto stderr\nwithout a line break"
    assert seen["job_log"]["job log"] == [["warning", "a line"]]
    assert seen["cancel"]["outcome"][:2] == ["cancelled", "cancelled"]
    assert seen["timeout"]["outcome"][:2] == ["failed", "timeout"]
    for name in ("retry_on", "cause", "hook_raises"):
        frames = [line for line in seen[name]["log"][-1].splitlines() if line.startswith("  File")]
        assert frames
        assert all("executors_program.py" in frame for frame in frames)


@pytest.mark.slow
@needs("django")
def test_in_a_django_test_every_executor_uses_the_test_database(tmp_path: Path) -> None:
    program = Path(__file__).with_name("executors_django_program.py")
    seen = json.loads(python(tmp_path, str(program)))
    assert list(seen) == list(EXECUTORS)
    for executor, read in seen.items():
        assert read["default"] == "test"
        assert "locmem" in read["mail"]
        if executor in PROCESSES:
            assert "in the memory of the test's process" in read["memory"]
            assert "not a test database" in read["real"]
        else:
            assert read["memory"] == "test"
