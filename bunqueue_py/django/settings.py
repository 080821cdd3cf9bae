"""The settings of a `Backend`, and the job options that they give to each task."""

from __future__ import annotations

import ast
import sys
from functools import cache
from importlib.util import find_spec
from typing import Any, Protocol

from bunqueue_py.core.model.checks import checked_bool
from bunqueue_py.core.model.options import merged_options
from bunqueue_py.django.results import import_task
from bunqueue_py.errors import ValidationError
from bunqueue_py.managers.queue_manager import QueueManager
from bunqueue_py.tasks.at_most_once import with_implied_options

# Django knows no retries, so a task that was written for it may not be safe to repeat.
_JOB_DEFAULTS = {"attempts": 1, "stack_trace_limit": 100}


class ConfiguredBackend(Protocol):
    alias: str
    queues: set[str]
    options: dict[str, Any]

    @property
    def manager(self) -> QueueManager: ...


def own_options(backend: ConfiguredBackend, path: str) -> Any:
    """Returns the options that `OPTIONS["tasks"]` gives to the task at this path, under any path
    that imports the task. Raises `ValidationError` if two keys name the task."""
    entries = backend.options.get("tasks", {})
    defined = _module_path(path)
    keys = [key for key in entries if _imports(key, defined)]
    if len(keys) > 1:
        raise ValidationError(
            f"OPTIONS['tasks'] has both {keys[0]!r} and {keys[1]!r}, which are the same task: "
            "merge the two entries"
        )
    return entries[keys[0]] if keys else {}


def _imports(key: str, path: str) -> bool:
    try:
        return key == path or (not _defines_function(key) and _module_path(key) == path)
    except Exception:  # Importing the application's module may raise anything.
        # `manage.py check` reports such a key. It must stop only the task that it seems to mean.
        if key.rpartition(".")[2] == path.rpartition(".")[2]:
            raise
        return False


@cache
def _defines_function(key: str) -> bool:
    """Whether the key's module defines a function of that name, which is then a task of its own.
    Reads the source, since that module may need what only the workers have."""
    module, _, name = key.rpartition(".")
    if module in sys.modules:
        return False
    try:
        source = find_spec(module).loader.get_source(module)  # type: ignore[union-attr]
    except (AttributeError, ImportError, ValueError):
        return False  # Importing the key gives the better error.
    functions = (ast.FunctionDef, ast.AsyncFunctionDef)
    statements = ast.parse(source or "").body
    return any(isinstance(each, functions) and each.name == name for each in statements)


@cache
def _module_path(key: str) -> str:
    return str(import_task(key).module_path)


def job_options(backend: ConfiguredBackend, own: dict[str, Any]) -> dict[str, Any]:
    """Returns the backend's job options, overridden by a task's `own_options`."""
    defaults = {**_JOB_DEFAULTS, **backend.options.get("job", {})}
    if is_at_most_once(backend, own):
        own = with_implied_options(own)
    options = merged_options(defaults, own)
    options.pop("at_most_once", None)
    return options


def is_at_most_once(backend: ConfiguredBackend, own: dict[str, Any]) -> bool:
    options = {**backend.options.get("job", {}), **own}
    return checked_bool(options.get("at_most_once", False), "at_most_once")
