"""The former modules of this library's classes, by which stored pickles and checkpoints name them.

JSON payloads need no table, because their decoder finds a moved class by its own name.
"""

import pickle
from contextlib import suppress
from typing import Any

_HOMES = (
    "bunqueue_py",
    "bunqueue_py.types",
    "bunqueue_py.model.events",
    "bunqueue_py.model.hooked",
    "bunqueue_py.job",
    "bunqueue_py.testing",
)
"""Where the public classes are, and the private ones that their pickles name."""

_CLASSES_IN_DIGESTS = {
    "client.flow_producer": "FlowResult",
    "client.job": "DlqEntry SearchResult",
    "config": "ManagerConfig",
    "model.backoff": "Backoff",
    "model.figures": """HealthFinding Latency ListenerStats ManagerStats MinuteCount QueueOverview
        TaskOverview WorkerInfo""",
    "model.health": "HealthReport OverdueHandler StorageStatus TaskHealth",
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


class FormerNamesUnpickler(pickle.Unpickler):
    """Finds a class of this library by its own name if it has left the module that a pickle names.
    So a move needs no entry here, unless the class is private."""

    def find_class(self, module: str, name: str) -> Any:
        try:
            return super().find_class(module, name)
        except (ImportError, AttributeError):
            if module.startswith("bunqueue_py."):
                for home in _HOMES:
                    with suppress(AttributeError):
                        return super().find_class(home, name)
            raise
