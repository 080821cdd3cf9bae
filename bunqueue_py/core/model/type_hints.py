"""Finds the enums, dataclasses and models in the type hints of a function or a queue."""

from __future__ import annotations

import builtins
import dataclasses
import inspect
import sys
from collections.abc import Callable
from contextlib import suppress
from enum import Enum
from functools import partial
from typing import Annotated, Any, ForwardRef, Literal, TypeVar, get_args, get_origin
from weakref import WeakKeyDictionary

from bunqueue_py.core.util.pydantic_models import is_model

_Hint = tuple[Any, dict[str, Any]]
"""A hint, and the globals of the module in which it was written."""


def classes_in_hints(fn: Callable[..., Any]) -> list[type]:
    """Returns the enums, dataclasses and models in the function's type hints. Looks inside
    containers, unions, aliases and fields, and skips hints that cannot be resolved."""
    inner = inspect.unwrap(fn)
    return classes_in(_hints_of(inner, getattr(inner, "__globals__", {})))


_classes_by_function: WeakKeyDictionary[Callable[..., Any], list[type]] = WeakKeyDictionary()


def classes_of_callable(fn: Any) -> list[type]:
    """Returns the enums, dataclasses and models in the type hints of anything that a step may call,
    such as a method, a `partial` or a class. Cached, because a job may run thousands of steps."""
    while not inspect.isfunction(fn):
        if isinstance(fn, type):
            return classes_in([(fn, {})])
        if isinstance(fn, partial):
            fn = fn.func
        elif inspect.ismethod(fn):
            fn = fn.__func__
        elif hasattr(fn, "__wrapped__"):
            fn = inspect.unwrap(fn)
        elif not callable(fn) or not inspect.isfunction(fn := type(fn).__call__):
            return []
    if fn not in _classes_by_function:
        _classes_by_function[fn] = classes_in_hints(fn)
    return _classes_by_function[fn]


class DeclaredTypes:
    """The type arguments of `alias`, such as `Queue[Order, Receipt]`. Quoted names among them are
    looked up in `module`, which is `None` if it is unknown."""

    def __init__(self, alias: object, module: str | None) -> None:
        self.key = f"{module}:{alias!r}"
        self._hints = [(hint, _globals_of(module)) for hint in get_args(alias)]

    def classes(self) -> list[type]:
        """Returns the enums, dataclasses and models in these types. A later call can find more,
        since a hint may name a class that is not defined yet."""
        return classes_in(self._hints.copy())


def classes_in(pending: list[_Hint]) -> list[type]:
    found: list[type] = []
    seen: dict[object, Any] = {}  # it keeps its values alive, so that no id is used twice
    while pending:
        hint, names = pending.pop()
        key = (hint, id(names)) if isinstance(hint, str) else id(hint)
        if key not in seen:
            seen[key] = hint, names
            with suppress(Exception):  # a hint can be any expression
                pending += parts_of(hint, names)
                if isinstance(hint, type) and get_origin(hint) is None and _is_storable(hint):
                    found.append(hint)
    return found


def _is_storable(cls: type) -> bool:
    return issubclass(cls, Enum) or dataclasses.is_dataclass(cls) or is_model(cls)


def parts_of(hint: Any, names: dict[str, Any]) -> list[_Hint]:
    origin = get_origin(hint)
    arguments = get_args(hint)
    parts: list[Any] = []
    if isinstance(hint, str):
        parts = [eval(hint, {}, Names(names))]
    elif isinstance(hint, ForwardRef):
        parts = [hint.__forward_arg__]
        names = _globals_of(hint.__forward_module__) or names
    elif origin is Literal:
        parts = [type(value) for value in arguments]
    elif origin is Annotated:
        parts = [arguments[0]]
    elif origin is not None:
        parts = [origin, *arguments]
    elif isinstance(hint, TypeVar):
        parts = [hint.__bound__, *hint.__constraints__]
    elif not isinstance(hint, type):  # a NewType, or an alias from a `type` statement
        parts = [getattr(hint, "__supertype__", None), getattr(hint, "__value__", None)]
    elif dataclasses.is_dataclass(hint) or hasattr(hint, "__total__"):  # or a TypedDict
        return [h for base in hint.__mro__ for h in _hints_of_class(base)]
    return [(part, names) for part in parts]


def _hints_of_class(cls: type) -> list[_Hint]:
    """Returns the hints of the class's own fields, and the type arguments of its bases."""
    names = _globals_of(cls.__module__)
    if nested := {name: value for name, value in vars(cls).items() if isinstance(value, type)}:
        names = {**nested, **names}
    arguments = [hint for base in vars(cls).get("__orig_bases__", ()) for hint in get_args(base)]
    return [*_hints_of(cls, names), *((hint, names) for hint in arguments)]


def _globals_of(module: str | None) -> dict[str, Any]:
    return getattr(sys.modules.get(module or ""), "__dict__", {})


def _hints_of(owner: Any, names: dict[str, Any]) -> list[_Hint]:
    return [(hint, names) for hint in annotations_of(owner).values()]


def annotations_of(owner: Any) -> dict[str, Any]:
    try:
        return inspect.get_annotations(owner)
    except Exception:  # Since Python 3.14, reading annotations evaluates them, which may raise.
        if sys.version_info < (3, 14):
            return {}
        else:
            from annotationlib import Format, get_annotations

            return get_annotations(owner, format=Format.STRING)


class Names(dict[str, Any]):
    """A namespace for evaluating type hints. An undefined name, such as one imported only under
    `TYPE_CHECKING`, evaluates to `unknown`. The default, `tuple`, supports `[...]` and `|`, so
    `Order` is found in `Sequence[Order]` even if `Sequence` is undefined."""

    def __init__(self, names: dict[str, Any], unknown: Any = tuple) -> None:
        self._names = names
        self._unknown = unknown

    def __missing__(self, name: str) -> Any:
        return self._names.get(name, getattr(builtins, name, self._unknown))
