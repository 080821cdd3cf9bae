"""Helpers for the application's values and functions."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable, Iterable, Iterator
from copy import copy, deepcopy
from functools import partial
from types import FunctionType, MethodType
from typing import Any, TypeVar

# -- copies ----------------------------------------------------------------------------------------
# Copies of the application's values, for calls that use them later.


_T = TypeVar("_T")


def copied(value: _T, except_for: Iterable[object] = ()) -> _T:
    """Returns a deep copy, or the value itself if it cannot be copied."""
    try:
        return deepcopy(value, {id(each): each for each in except_for})
    except Exception:  # Such a value can hardly be stored, and the serializer will say why.
        return value


def is_instance_without_import(value: object, full_name: str) -> bool:
    """`isinstance` for a named class, which has no instances until its module is loaded."""
    module, _, name = full_name.rpartition(".")
    return isinstance(value, getattr(sys.modules.get(module), name, ()))


# -- lists -----------------------------------------------------------------------------------------
# Iteration over a list whose items are too large to keep.


T = TypeVar("T")


def consume(items: list[T]) -> Iterator[T]:
    """Yields the items in order and removes each from the list. A caller that converts the items
    then never has all of them in memory in both forms."""
    items.reverse()
    while items:
        yield items.pop()


# -- patchable -------------------------------------------------------------------------------------
# Lets tests patch the objects that properties such as `queue.aio` and `queue.dlq` return. If each
# read made a new object, `patch.object(queue.aio, "add")` would silently do nothing.


def kept_part(owner: object, new: _T) -> _T:
    """Returns the owner's one object of the class of `new`, which is `new` at the first call."""
    owner_id, parts = vars(owner).get("_bunqueue_parts", (None, {}))
    if owner_id != id(owner):  # This is the first read, or the owner is a copy of another object.
        parts = {}
        vars(owner)["_bunqueue_parts"] = id(owner), parts
    part: _T = parts.setdefault(type(new), new)
    for name in _ended_patches(part):
        vars(part).pop(name, None)
    return part


def copy_with_patches(original: _T) -> _T:
    """Returns a copy of the object, with the mocks that a test has put in place of its methods."""
    changed = copy(original)
    for name in _ended_patches(original):
        vars(changed).pop(name, None)
    return changed


def _ended_patches(target: object) -> list[str]:
    """Returns the names under which the object stores methods of its own class, as it does
    after pytest 8 has ended a patch. Such a method hides later patches of the class, and a copy of
    the object would call it with the options of the original."""
    return [
        name
        for name, value in vars(target).copy().items()
        if type(value) is MethodType and value.__self__ is target
        if getattr(value, "__qualname__", None) == f"{type(target).__name__}.{name}"
    ]


# -- signatures ------------------------------------------------------------------------------------
# Reads the parameters of the application's functions.


def signature_of(fn: Callable[..., Any], *, follow_wrapped: bool = True) -> inspect.Signature:
    options: dict[str, Any] = {}
    if sys.version_info >= (3, 14):
        from annotationlib import Format

        # an annotation may use a name that only type checkers import
        options["annotation_format"] = Format.FORWARDREF
    return inspect.signature(fn, follow_wrapped=follow_wrapped, **options)


def why_not_one_argument(fn: Any) -> str | None:
    """Why `fn` cannot be called with one argument; `None` if it can, or if that is unknown."""
    try:
        parameters = _reliable_signature(fn)
    except Exception:  # Many builtins have no signature, and a proxy may raise anything.
        return None
    if parameters is not None:
        try:
            parameters.bind(None)
        except TypeError as error:
            return f"takes {parameters}: {error}"
    return None


def _reliable_signature(fn: Any) -> inspect.Signature | None:
    """The signature of `fn`; `None` if it may be wrong."""
    inner = called_function(fn)
    # a decorator may have copied `__signature__` from the function that it wraps
    if is_proxy(inner) or getattr(inner, "__signature__", None) is not None:
        return None
    if isinstance(inner, type) or inspect.isroutine(inner):
        return signature_of(fn, follow_wrapped=False)
    # before Python 3.13, signature() treats every `__call__` as a method, static ones too
    is_method = type(inspect.getattr_static(type(inner), "__call__")) is FunctionType
    return signature_of(fn, follow_wrapped=False) if is_method else None


def called_function(fn: Any) -> Any:
    """The function behind partials and bound methods."""
    while not is_proxy(fn) and isinstance(fn, (partial, MethodType)):
        fn = fn.func if isinstance(fn, partial) else fn.__func__
    return fn


def is_proxy(fn: Any) -> bool:
    """Whether `fn` pretends to be the function that it wraps, as decorators of `wrapt` do. It may
    take other arguments than that function, and return something else."""
    return fn.__class__ is not type(fn)
