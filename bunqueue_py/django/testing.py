# Django ships no types.
# mypy: allow-subclassing-any, disable-error-code="import-untyped,import-not-found"
"""Test runners for Django's setting `TEST_RUNNER`. They give every test its own Harness, which
`bunqueue_py.testing.current_harness` returns."""

from __future__ import annotations

import sys
import unittest
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from typing import Any

from django.conf import settings
from django.test.runner import DiscoverRunner, ParallelTestSuite

from bunqueue_py.testing.queue_redirection import redirecting_queues
from bunqueue_py.testing.suite import Mode, Suite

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
        self._test.enter_context(self._suite.test())
        self._suite.scope.before_call_of(getattr(test, test.id().rpartition(".")[2], None))

    def stopTest(self, test: unittest.TestCase) -> None:
        try:
            self._test.close()
        except Exception:  # A harness raises at its close what no call has raised.
            self._result.addError(test, sys.exc_info())
        self._result.stopTest(test)


class _RecordingTests(unittest.TestSuite):
    """Runs its tests inside a `Suite` with the class's `mode`. The runner cannot do that, because
    with `--parallel` only the tests and their `TestSuite` class reach the other processes."""

    mode = Mode.RECORDING

    def run(self, result: Any, debug: bool = False) -> Any:
        suite = Suite(self.mode)
        with suite.running():
            super().run(_Result(result, suite), debug)  # type: ignore[arg-type]
        return result


class _EagerTests(_RecordingTests):
    mode = Mode.EAGER


class _EagerRaisingTests(_RecordingTests):
    mode = Mode.EAGER_RAISING


@contextmanager
def _around_tests() -> Iterator[None]:
    # The option is a setting because a runner's attributes do not reach a spawned process.
    has_option = getattr(settings, "BUNQUEUE_GLOBAL_QUEUES", False)
    with redirecting_queues() if has_option else nullcontext(), Suite(Mode.RECORDING).running():
        yield


_until_exit = ExitStack()


def _record_until_exit(*args: object) -> None:
    _until_exit.enter_context(_around_tests())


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
        self._before_tests.enter_context(_around_tests())

    def teardown_test_environment(self, **kwargs: Any) -> None:
        self._before_tests.close()
        super().teardown_test_environment(**kwargs)


class EagerRunner(RecordingRunner):
    """Jobs run as soon as they are added."""

    test_suite = _EagerTests


class EagerRaisingRunner(RecordingRunner):
    """Jobs run as soon as they are added, and the add raises the exception of a job that fails."""

    test_suite = _EagerRaisingTests
