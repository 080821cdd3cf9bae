"""Warns when a task's arguments have a newer version of a class than the task's function.

After a module was imported again, payloads are decoded with its new classes. A function that still
has the old enum then finds `mode == Mode.DRY` false for every member.
"""

from __future__ import annotations

import dataclasses
import inspect
from collections.abc import Callable
from types import ModuleType
from typing import Any

from bunqueue_py._util.serialization.json_tags import _loaded_class
from bunqueue_py._util.serialization.pydantic_models import is_model
from bunqueue_py._util.setting_warnings import warn_once
from bunqueue_py.model.type_hints import classes_in, classes_in_hints


def check_classes(
    fn: Callable[..., Any], classes: set[type] | None, arguments: dict[str, Any]
) -> set[type]:
    """Warns if the arguments contain a newer version of one of `classes`, which `fn` uses. Returns
    the classes to check for the next job. `classes` is `None` for the first job."""
    try:
        if classes is None:
            classes = _classes_of(fn)
        return classes - _warn_of_replaced(fn, classes, arguments)
    except Exception:  # The application's classes may raise anything, which must not fail a job.
        return set()


def _classes_of(fn: Callable[..., Any]) -> set[type]:
    inner = inspect.unwrap(fn)
    used = map(inner.__globals__.get, inner.__code__.co_names)
    in_body = classes_in([(each, {}) for each in used if issubclass(type(each), type)])
    return {*classes_in_hints(fn), *in_body}


def _warn_of_replaced(
    fn: Callable[..., Any], classes: set[type], arguments: dict[str, Any]
) -> set[type]:
    """Returns the classes of which the arguments have a newer version."""
    old_by_new = {}
    for old in classes:
        new = _loaded_class(old.__module__, old.__qualname__)
        if new is not old and isinstance(new, type):
            old_by_new[new] = old
    if not old_by_new:
        return set()
    replaced = {old_by_new[new] for new in _types_in(arguments) if new in old_by_new}
    for old in replaced:
        if _is_in_globals(old, fn):
            warn_once(
                f"{fn.__name__}() got a value of {old.__module__}.{old.__qualname__}, but uses "
                "an earlier version of that class, so ==, is and isinstance give wrong answers. "
                "The module was imported again while the workers ran: restart the program"
            )
    return replaced


def _is_in_globals(cls: type, fn: Callable[..., Any]) -> bool:
    """Whether the function's globals contain `cls`, either directly or as an attribute of a module
    or class, such as `models.Mode` or `Order.Mode`."""
    names = inspect.unwrap(fn).__globals__.copy()
    # `isinstance` would evaluate lazy objects, such as Django's settings.
    inner = [vars(each) for each in names.values() if issubclass(type(each), (ModuleType, type))]
    return any(value is cls for scope in [names, *inner] for value in list(scope.values()))


def _types_in(arguments: dict[str, Any]) -> set[type]:
    values: list[Any] = [arguments]
    seen = set()  # A pickled value may contain itself.
    for value in values:
        if isinstance(value, (str, int, float)) or id(value) in seen:
            continue
        seen.add(id(value))
        if isinstance(value, dict):
            values += [*value, *value.values()]
        elif isinstance(value, (list, tuple, set, frozenset)):
            values += value
        elif dataclasses.is_dataclass(value):
            values += [getattr(value, field.name, None) for field in dataclasses.fields(value)]
        elif is_model(type(value)):
            values.append(vars(value))
    return set(map(type, values))
