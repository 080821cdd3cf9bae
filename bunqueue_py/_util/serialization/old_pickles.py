"""Reads stored pickles that name a class of this library by a module that no longer exists."""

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


class OldUnpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        package, _, former = module.partition(".")
        if package == "bunqueue_py":
            module = f"{package}.{_PRESENT_MODULES.get(former, former)}".rstrip(".")
        return super().find_class(module, name)
