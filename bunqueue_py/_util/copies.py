"""Copies of the application's values, for calls that use them later."""

from __future__ import annotations

import sys
from collections.abc import Iterable
from copy import deepcopy
from typing import TypeVar

_T = TypeVar("_T")


def copied(value: _T, except_for: Iterable[object] = ()) -> _T:
    """Returns a deep copy, or the value itself if it cannot be copied."""
    try:
        return deepcopy(value, {id(each): each for each in except_for})
    except Exception:  # Such a value can hardly be stored, and the serializer will say why.
        return value


def is_instance_without_import(value: object, module: str, name: str) -> bool:
    """`isinstance` for a named class, which has no instances until its module is loaded."""
    return isinstance(value, getattr(sys.modules.get(module), name, ()))
