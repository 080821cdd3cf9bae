"""A program that runs the tests in the current folder, once for each handler that they call, with
that handler broken. It writes each `Trial` to `REPORT`. Its arguments are the files with the tests.

A handler is known by the queue and the name of its jobs. Round `n` breaks the `n`th handler that
each test calls. The last round finds no handler to break, and so runs every test as it is written.
"""

import gc
import json
import os
import sys
import unittest
from itertools import count
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from bunqueue_py import Job
from bunqueue_py.testing.injected_errors import InjectedErrors

REPORT = "trials.jsonl"
PYTEST_OPTIONS = (
    "-q --tb=native --assert=plain -p no:cacheprovider -p no:unraisableexception".split()
)


class Trial(NamedTuple):
    """One run of a test. `broken` is `None` if no broken handler was called."""

    test: str
    broken: str | None
    has_passed: bool


def read_trials(folder: Path) -> list[Trial]:
    return [Trial(*json.loads(line)) for line in (folder / REPORT).read_text().splitlines()]


class Round:
    """Breaks one handler of each test, and reports the outcomes under pytest or Django's runner."""

    def __init__(self, number: int) -> None:
        self._number = number
        self._begin_test()

    def _begin_test(self) -> None:
        self._handlers: list[str] = []
        self._has_passed = True

    def _end_test(self, name: str) -> None:
        broken = next(iter(self._handlers[self._number :]), None)
        with open(REPORT, "a") as report:
            print(json.dumps(Trial(name, broken, self._has_passed)), file=report)
        self._begin_test()

    def run(self, files: list[str]) -> None:
        raise_injected_error = InjectedErrors.raise_for

        # The harness calls this method just before a handler, and treats its error as the
        # handler's. An error from `fail_next` comes first, since the handler does not run then.
        def raise_for(errors: InjectedErrors, job: Job) -> None:
            raise_injected_error(errors, job)
            handler = f"{job.queue}/{job.name}"
            if handler not in self._handlers:
                self._handlers.append(handler)
            if self._handlers.index(handler) == self._number:
                raise NameError("this handler is broken on purpose")

        InjectedErrors.raise_for = raise_for
        if Path("manage.py").exists():
            self._run_djangos_tests()
        else:
            pytest.main([*PYTEST_OPTIONS, *files], plugins=[self])

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._has_passed &= report.passed
        if report.when == "teardown":
            self._end_test(report.nodeid.rpartition("::")[2])

    def _run_djangos_tests(self) -> None:
        stop_test = unittest.TestResult.stopTest

        def report_and_stop(result: unittest.TestResult, test: Any) -> None:
            problems = (*result.errors, *result.failures, *result.skipped)
            self._has_passed = all(other is not test for other, _ in problems)
            self._end_test(test._testMethodName)
            stop_test(result, test)

        unittest.TestResult.stopTest = report_and_stop
        from django.core.management import execute_from_command_line

        execute_from_command_line(["manage.py", "test"])


def main(files: list[str]) -> None:
    Path(REPORT).touch()
    gc.disable()  # The rounds are too short to need the collector, which slows their imports.
    for number in count():
        earlier = len(read_trials(Path()))
        # A fork gives each round fresh modules of the application, without a new start of Python.
        if not (child := os.fork()):
            Round(number).run(files)
            sys.stdout.flush()
            os._exit(0)
        os.waitpid(child, 0)
        if not any(trial.broken for trial in read_trials(Path())[earlier:]):
            return


if __name__ == "__main__":
    main(sys.argv[1:])
