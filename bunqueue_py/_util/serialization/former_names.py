"""The former modules of this library's classes, by which stored pickles and checkpoints name them.

JSON payloads need no table, because their decoder finds a moved class by its own name.
"""

import pickle
from typing import Any

_PRESENT_MODULES = {
    "aio": "client.aio",
    "client.flow": "flow",
    "client.job": "job",
    "client.job_log_filter": "job",
    "client.worker": "workers.worker",
    "default_manager": "client.default_manager",
    "event_hub": "client.listeners",
    "manager": "client.manager",
    "model.backoff": "model.timing",
    "model.health": "model.figures",
    "model.job_logs": "types",
    "observe.webhooks": "engines.runtime.webhooks",
    "postgres.storage": "storage.postgres",
    "readonly": "client.readonly",
    "storage.memory": "storage.base",
}


_MODULES_IN_DIGESTS = {
    "Backoff": "model.backoff",
    **dict.fromkeys(("Ack", "DlqEntry", "SearchResult"), "client.job"),
    **dict.fromkeys(
        ("HealthReport", "OverdueHandler", "StorageStatus", "TaskHealth"), "model.health"
    ),
    **dict.fromkeys(("LogEntry", "LogPage"), "model.job_logs"),
}


def module_in_digests(cls: type) -> str:
    """Returns the module under which the digests of a checkpoint name the class. With another name,
    a finished call would get another digest, and would run again."""
    former = _MODULES_IN_DIGESTS.get(cls.__qualname__)
    if former is None or not cls.__module__.startswith("bunqueue_py."):
        return cls.__module__
    return f"bunqueue_py.{former}"


class FormerNamesUnpickler(pickle.Unpickler):
    """Finds a class of this library also if the pickle names a module that no longer exists."""

    def find_class(self, module: str, name: str) -> Any:
        package, _, former = module.partition(".")
        if package == "bunqueue_py":
            module = f"{package}.{_PRESENT_MODULES.get(former, former)}".rstrip(".")
        return super().find_class(module, name)
