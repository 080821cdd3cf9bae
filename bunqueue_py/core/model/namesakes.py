"""The module of a task, by which a worker tells the task from a namesake in another module."""

from __future__ import annotations

import inspect
import os
import sys
from collections.abc import Callable
from functools import lru_cache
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
    """Whether the module exists, but this process has not imported its file under any name."""
    scripts = [vars(sys.modules[name]) for name in _SCRIPTS if name in sys.modules]
    if module in sys.modules or module in map(import_name, scripts):
        return False
    file = _file_of(module)
    return file is not None and not _is_imported(file, len(sys.modules))


@lru_cache(maxsize=256)
def _is_imported(file: str, module_count: int) -> bool:
    """`module_count` only renews the cached answer after an import."""
    # Plain attribute access would load a lazy module.
    files = [inspect.getattr_static(each, "__file__", None) for each in list(sys.modules.values())]
    name = os.path.basename(file)
    alike = [each for each in files if isinstance(each, str) and os.path.basename(each) == name]
    return os.path.realpath(file) in map(os.path.realpath, alike)


def _file_of(module: str) -> str | None:
    """Looks for the module without importing its packages, which `find_spec` would do. Returns
    `None` also for a mere folder or a built-in module, since those have no tasks."""
    top, *parts = module.split(".")
    try:
        spec = find_spec(top)
    except (ImportError, ValueError):  # A module that was made at run time has no spec.
        return None
    for part in parts:
        if spec is None or spec.submodule_search_locations is None:
            return None
        spec = PathFinder.find_spec(part, list(spec.submodule_search_locations))
    return spec.origin if spec is not None and spec.has_location else None
