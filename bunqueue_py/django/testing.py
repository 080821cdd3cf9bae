# Django ships no types.
# mypy: allow-subclassing-any, disable-error-code="import-untyped,import-not-found"
"""Test runners for Django's setting `TEST_RUNNER`. They give every test its own Harness, which
`bunqueue_py.testing.current_harness` returns."""

from __future__ import annotations

import sys
import unittest
from contextlib import ExitStack
from typing import Any

from django.test.runner import DiscoverRunner, ParallelTestSuite

from bunqueue_py.testing.scope import Mode
from bunqueue_py.testing.suite import Suite, active_suite, is_marked

__all__ = ["EagerRaisingRunner", "EagerRunner", "RecordingRunner"]


class _Result:
    """A proxy for unittest's result object. It uses `startTest` and `stopTest` to give each test
    its own Harness."""

    _result: Any
    _suite: Suite
    _test: ExitStack

    def __init__(self, result: Any, suite: Suite) -> None:
        vars(self).update(_result=result, _suite=suite, _test=ExitStack())

    def __getattr__(self, name: str) -> Any:
        return getattr(self._result, name)

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self._result, name, value)

    def startTest(self, test: unittest.TestCase) -> None:
        self._result.startTest(test)
        method = getattr(test, test.id().rpartition(".")[2], None)
        if is_marked(method):
            self._test.enter_context(self._suite.allowing_real_storage())
        self._test.enter_context(self._suite.test())
        self._suite.scope.before_call_of(method)

    def stopTest(self, test: unittest.TestCase) -> None:
        try:
            self._test.close()
        except Exception:  # A harness raises at its close what no call has raised.
            self._result.addError(test, sys.exc_info())
        self._result.stopTest(test)


class _RecordingTests(unittest.TestSuite):
    """Runs its tests with the class's `mode`. The runner cannot do that, because
    with `--parallel` only the tests and their `TestSuite` class reach the other processes."""

    mode = Mode.RECORDING

    def run(self, result: Any, debug: bool = False) -> Any:
        suite = active_suite()
        assert suite is not None, "the runner's setup_test_environment() must run first"
        with suite.inner_scope(self.mode):
            super().run(_Result(result, suite), debug)  # type: ignore[arg-type]
        return result


class _EagerTests(_RecordingTests):
    mode = Mode.EAGER


class _EagerRaisingTests(_RecordingTests):
    mode = Mode.EAGER_RAISING


_until_exit = ExitStack()


def _record_until_exit(*args: object) -> None:
    _until_exit.enter_context(Suite(Mode.RECORDING).running())


class _ParallelTests(ParallelTestSuite):
    """Begins a `Suite` in each process that `--parallel` spawns. Such a process imports the tests
    again, and without a `Suite` those imports would open the real storage."""

    process_setup = _record_until_exit


class RecordingRunner(DiscoverRunner):
    """Jobs wait until the test runs them."""

    test_suite = _RecordingTests
    parallel_test_suite = _ParallelTests

    def setup_test_environment(self, **kwargs: Any) -> None:
        super().setup_test_environment(**kwargs)
        # Imports and migrations may add jobs too, which belong to no test.
        self._before_tests = ExitStack()
        self._before_tests.enter_context(Suite(Mode.RECORDING).running())

    def teardown_test_environment(self, **kwargs: Any) -> None:
        self._before_tests.close()
        super().teardown_test_environment(**kwargs)


class EagerRunner(RecordingRunner):
    """Jobs run as soon as they are added."""

    test_suite = _EagerTests


class EagerRaisingRunner(RecordingRunner):
    """Jobs run as soon as they are added, and the add raises the exception of a job that fails."""

    test_suite = _EagerRaisingTests
