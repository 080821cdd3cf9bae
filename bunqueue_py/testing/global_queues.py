"""A plugin for pytest: a `Queue` that is created at import uses the harness of each test."""

from contextlib import ExitStack

import pytest

from bunqueue_py.testing.queue_redirection import redirecting_queues
from bunqueue_py.testing.suite import active_suite


def pytest_configure(config: pytest.Config) -> None:
    redirecting = ExitStack()
    redirecting.enter_context(redirecting_queues())
    config.add_cleanup(redirecting.close)


def pytest_collection_finish() -> None:
    if active_suite() is None:
        raise pytest.UsageError(
            "global_queues also needs one of bunqueue_py.testing.recording, eager and eager_raising"
        )
