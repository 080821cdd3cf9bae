"""Lets tests patch the objects that properties such as `queue.aio` and `queue.dlq` return. If each
read made a new object, `patch.object(queue.aio, "add")` would silently do nothing."""

from __future__ import annotations

from copy import copy
from types import MethodType
from typing import TypeVar

_T = TypeVar("_T")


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
