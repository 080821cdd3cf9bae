"""The former modules of this library's classes, by which stored pickles and checkpoints name them.

JSON payloads need no table, because their decoder finds a moved class by its own name.
"""

from __future__ import annotations

import pickle
from collections.abc import Iterator
from contextlib import suppress
from importlib import import_module
from typing import Any

from bunqueue_py.core.util import forks

_CLASSES_IN_DIGESTS = {
    "client.flow_producer": "FlowResult",
    "client.job": "DlqEntry SearchResult",
    "config": "ManagerConfig",
    "model.backoff": "Backoff",
    "model.figures": """HealthFinding Latency ListenerStats ManagerStats MinuteCount QueueOverview
        TaskOverview""",
    "model.health": "HealthReport OverdueHandler StorageStatus TaskHealth WorkerInfo",
    "model.job_logs": "LogEntry LogPage",
    "model.schedule": "ScheduledJob Scheduler",
    "model.steps": "Step",
    "model.webhooks": "Webhook WebhookTest",
}
_MODULES_IN_DIGESTS = {
    name: module for module, names in _CLASSES_IN_DIGESTS.items() for name in names.split()
}


def module_in_digests(cls: type) -> str:
    """Returns the module under which the digests of a checkpoint name the class. With another name,
    a finished call would get another digest, and would run again."""
    former = _MODULES_IN_DIGESTS.get(cls.__qualname__)
    if former is None or not cls.__module__.startswith("bunqueue_py."):
        return cls.__module__
    return f"bunqueue_py.{former}"


def _possible_homes(former_module: str) -> Iterator[str]:
    parts = former_module.split(".")
    yield from (".".join(parts[:length]) for length in range(1, len(parts)))
    yield "bunqueue_py.types"
    yield "bunqueue_py.core.api.joined_transactions"  # `django.ignoring_atomic`
    with forks.barrier:
        from pkgutil import iter_modules

        model = import_module("bunqueue_py.core.model")
    yield from (each.name for each in iter_modules(model.__path__, f"{model.__name__}."))


class FormerNamesUnpickler(pickle.Unpickler):
    """Finds a class of this library by its own name if it has left the module that a pickle names.
    A public class is then in one of the packages around that module. The private classes and
    functions that its pickle may name are in `types` or in the model."""

    def find_class(self, module: str, name: str) -> Any:
        try:
            return super().find_class(module, name)
        except (ImportError, AttributeError):
            if module.startswith("bunqueue_py."):
                for home in _possible_homes(module):
                    with suppress(ImportError, AttributeError):
                        return super().find_class(home, name)
            raise
