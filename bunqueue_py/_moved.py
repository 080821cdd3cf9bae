"""Former module names, which stored payloads, pickles and older programs still use."""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import module_from_spec
from types import ModuleType

_MODULES = {
    "aio": "client.aio",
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
"""The former name of each module with public classes or functions, and its present name."""

_STORED_CLASSES = {
    "client.job": ("Ack", "DlqEntry", "SearchResult"),
    "model.backoff": ("Backoff",),
    "model.health": ("HealthReport", "OverdueHandler", "StorageStatus", "TaskHealth", "WorkerInfo"),
    "model.job_logs": ("LogEntry", "LogPage"),
    "storage.memory": ("MemoryStorage",),
}
"""Value classes that keep their former `__module__`, because `JsonSerializer` stores that name and
finds a registered class by it."""


def add_former_names() -> None:
    """Makes each former name work in imports and as an attribute of its package."""
    for former, present in _MODULES.items():
        module = import_module(f"bunqueue_py.{present}")
        _add_module(f"bunqueue_py.{former}", module)
        for name in _STORED_CLASSES.get(former, ()):
            getattr(module, name).__module__ = f"bunqueue_py.{former}"


def _add_module(name: str, module: ModuleType) -> None:
    package, _, attribute = name.rpartition(".")
    if package not in sys.modules:
        _add_module(package, module_from_spec(ModuleSpec(package, None, is_package=True)))
    sys.modules[name] = module
    setattr(sys.modules[package], attribute, module)
