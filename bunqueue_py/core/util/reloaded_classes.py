"""Chooses among the versions of a class whose module has run again, as Streamlit makes it do.

A worker that was started before keeps running the old functions, which compare with the members of
the old enum. So a value is decoded as the version that the running handler's own code can reach.
"""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable, Iterator
from types import FunctionType, ModuleType
from typing import Any

from bunqueue_py.core.util.pydantic_models import classes_in_fields
from bunqueue_py.core.util.signatures import called_function
from bunqueue_py.errors import SerializationError

_MAX_STEPS = 4

running_handler: Callable[[], Any] = lambda: None  # noqa: E731
"""Returns the function that handles the current job, or `None`. The workers replace this."""


def version_for_handler(newest: type) -> type:
    """Returns the version of the class that is nearest to the running handler: among its globals,
    or those of the functions, classes and modules there. Raises `SerializationError` if two
    versions are equally near, because either could be the wrong one."""
    handler = running_handler()
    if handler is None:
        return newest
    fn = inspect.unwrap(called_function(handler))
    level = _namespaces_behind(fn if inspect.isfunction(fn) else type(fn))
    seen: dict[int, Any] = {}
    for _ in range(_MAX_STEPS):
        values = [value for names in level for value in list(names.values())]
        values = [seen.setdefault(id(each), each) for each in values if id(each) not in seen]
        classes = [each for each in values if issubclass(type(each), type)]
        if found := _versions_in(classes, newest):
            return _only(found)
        level = [names for value in values for names in _namespaces_behind(value)]
    own = [each for each in seen.values() if issubclass(type(each), type) and _is_own(each)]
    return _only(_versions_in(classes_in_fields(own), newest) or {newest})


def _versions_in(classes: list[Any], newest: type) -> set[type]:
    name = newest.__module__, newest.__qualname__
    return {cls for cls in classes if (getattr(cls, "__module__", None), cls.__qualname__) == name}


def _only(versions: set[type]) -> type:
    cls, *others = versions
    if others:
        raise SerializationError(
            f"The payload holds {cls.__qualname__}, of which the handler uses two versions, "
            "because a module was imported again. Restart the workers."
        )
    return cls


def _namespaces_behind(value: Any) -> list[dict[str, Any]]:
    """Runs no code of the value, which may be a lazy proxy."""
    kind = type(value)
    if kind is FunctionType and _is_own(value):
        return [value.__globals__, dict(_closure_of(value))]
    if kind is ModuleType and _is_own_module(value.__name__):
        return [vars(value)]
    if issubclass(kind, type) and _is_own(value):
        return [dict(vars(value))]
    return []


def _closure_of(fn: FunctionType) -> Iterator[tuple[str, Any]]:
    for name, cell in zip(fn.__code__.co_freevars, fn.__closure__ or (), strict=True):
        try:
            yield name, cell.cell_contents
        except ValueError:  # The variable has no value yet.
            continue


def _is_own(definition: Any) -> bool:
    return _is_own_module(str(getattr(definition, "__module__", "")))


def _is_own_module(name: str) -> bool:
    """Whether the module may belong to the application."""
    package = name.partition(".")[0]
    if package == "bunqueue_py" or package in sys.stdlib_module_names:
        return False
    file = inspect.getattr_static(sys.modules.get(name), "__file__", None)
    return "site-packages" not in str(file)
