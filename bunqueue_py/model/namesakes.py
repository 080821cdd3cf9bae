"""The module of a task, by which a worker tells the task from a namesake in another module."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable
from importlib.machinery import PathFinder
from importlib.util import find_spec
from typing import Any

from bunqueue_py.errors import UnrecoverableError

_SCRIPTS = ("__main__", "__mp_main__")


class NamesakeError(UnrecoverableError):
    """The job is for a task of the same name in a module that this worker has not imported."""


def import_name(names: dict[str, Any]) -> str | None:
    """Returns the name by which the module with these globals can be imported, even if it runs as
    a script. Returns `None` for code without a file, as in a notebook."""
    if (spec := names.get("__spec__")) is not None:
        return str(spec.name)
    return inspect.getmodulename(names.get("__file__") or "")


def module_of(fn: Callable[..., Any]) -> str:
    """Returns the import name of the function's module, or "" if it has none."""
    module = getattr(fn, "__module__", None) or ""
    if module in _SCRIPTS:
        return import_name(getattr(inspect.unwrap(fn), "__globals__", {})) or ""
    return module


def is_left_out(module: str) -> bool:
    """Whether the module exists, but this process has not imported it."""
    scripts = [vars(sys.modules[name]) for name in _SCRIPTS if name in sys.modules]
    return module not in sys.modules and module not in map(import_name, scripts) and _exists(module)


def _exists(module: str) -> bool:
    """Looks for the module without importing its packages, which `find_spec` would do."""
    top, *parts = module.split(".")
    try:
        spec = find_spec(top)
    except (ImportError, ValueError):  # A module that was made at run time has no spec.
        return False
    for part in parts:
        if spec is None or spec.submodule_search_locations is None:
            return False
        spec = PathFinder.find_spec(part, list(spec.submodule_search_locations))
    return spec is not None
