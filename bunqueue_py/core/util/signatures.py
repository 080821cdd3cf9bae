"""Reads the parameters of the application's functions."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable
from functools import partial
from types import FunctionType, MethodType
from typing import Any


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
