"""Makes a `Queue` that outlives a test use the harness of each test. This is an option, because
such a queue loses the limits, schedulers and workers that it was given at import."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from bunqueue_py.client.lifecycle import harness_override
from bunqueue_py.client.manager import QueueManager
from bunqueue_py.client.queue import Queue


@contextmanager
def redirecting_queues() -> Iterator[None]:
    # The property exists only in such a suite, since it would slow down every call in production.
    with (
        patch.object(Queue, "_manager", property(_get_manager, _set_manager), create=True),
        patch.object(harness_override, "redirects_queues", True),
    ):
        yield


def _get_manager(queue: Queue) -> object:
    manager = vars(queue)["_manager"]
    if not (
        queue._is_global and harness_override.running_suites and isinstance(manager, QueueManager)
    ):
        return manager
    return harness_override.manager_for(
        harness_override.Application("global queues", manager, None)
    )


def _set_manager(queue: Queue, manager: object) -> None:
    vars(queue)["_manager"] = manager
