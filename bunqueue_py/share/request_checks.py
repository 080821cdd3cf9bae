"""Checks the arguments of a request against the annotations of its handler.

The engine trusts its callers, because the public classes check what users pass. A request has
crossed a process boundary since. One wrong value that reached a job or a setting could make every
later commit fail, so the owner refuses such a request before it changes anything.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping, Sequence
from functools import cache
from inspect import signature
from types import UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin, get_type_hints

from bunqueue_py._arguments import shown
from bunqueue_py.errors import ValidationError
from bunqueue_py.share.protocol import Claim

Check = Callable[[Any], bool]


_ANY_INT = range(-(1 << 63), 1 << 63)


def check_arguments(
    declaration: Callable[..., Any], args: Sequence[Any], options: Mapping[str, Any]
) -> None:
    """Raises `ValidationError` unless each argument has the type that the method `declaration`
    declares. The call itself refuses a missing or an unknown argument."""
    checks = _checks_of(declaration)
    for (name, check), value in zip(checks.items(), args, strict=False):
        if not check(value):
            raise _malformed_error(declaration, name, value)
    for name, value in options.items():
        if name in checks and not checks[name](value):
            raise _malformed_error(declaration, name, value)


def check_new_ids(job_ids: Sequence[Any]) -> None:
    """Raises `ValidationError` unless these can be the ids of as many new jobs."""
    for job_id in job_ids:
        if not (job_id.__class__ is str and job_id.isascii() and job_id.isprintable() and job_id):
            raise ValidationError(f"a request is malformed: {shown(job_id)} is no job id")
    if len(set(job_ids)) < len(job_ids):
        raise ValidationError("a request is malformed: it names a job id twice")


def _malformed_error(declaration: Callable[..., Any], name: str, value: object) -> ValidationError:
    return ValidationError(
        f"the request {declaration.__name__} is malformed: its {name} cannot be {shown(value)}"
    )


@cache
def _checks_of(declaration: Callable[..., Any]) -> dict[str, Check]:
    hints = get_type_hints(declaration, include_extras=True)
    _, *names = signature(declaration).parameters
    return {name: check_for(hints[name]) for name in names}


@cache
def check_for(hint: Any) -> Check:
    """Returns a function that says whether a value has the type `hint`, within the bounds of an
    annotation from `request_types`. Of the library's own classes, only named tuples are checked
    inside: the others hold what users have passed, which the operation checks with better
    messages."""
    origin, args = get_origin(hint), get_args(hint)
    if hint is int:
        return _check_for_bounded(int, _ANY_INT)
    if origin is Annotated:
        return _check_for_bounded(*args)
    if hint is float:  # The only float is a job's progress.
        return lambda value: value.__class__ in (int, float) and 0 <= value <= 100
    if origin is Literal:
        return args.__contains__
    if origin in (Union, UnionType):
        return _check_for_union(args)
    if origin is tuple and args[-1] is not ...:
        return _check_for_fields(tuple, [check_for(arg) for arg in args])
    if origin in (list, tuple, frozenset, Sequence):
        kinds = (list, tuple) if origin is Sequence else origin
        item = check_for(args[0])
        return lambda value: isinstance(value, kinds) and all(map(item, value))
    if hasattr(hint, "_fields"):
        fields = get_type_hints(hint, include_extras=True).values()
        check = _check_for_fields(hint, [check_for(field) for field in fields])
        return _skipping_repeats(check) if hint is Claim else check
    if hint is Any:
        return lambda value: True
    kind = origin or hint
    return lambda value: isinstance(value, kind)


def _check_for_bounded(kind: type, allowed: Container[Any]) -> Check:
    if kind is int:  # A `bool` is no number here.
        return lambda value: value.__class__ is int and value in allowed
    return lambda value: isinstance(value, kind) and value in allowed


def _check_for_union(hints: Sequence[Any]) -> Check:
    first, *others = [check_for(hint) for hint in hints]
    rest = others[0] if len(others) == 1 else _check_for_union(hints[1:])
    return lambda value: first(value) or rest(value)


def _skipping_repeats(check: Check) -> Check:
    """A worker repeats its claim with every ack, and the codec then returns the same object."""
    passed = object()

    def check_once(value: Any) -> bool:
        nonlocal passed
        if value is not passed:
            if not check(value):
                return False
            passed = value
        return True

    return check_once


def _check_for_fields(kind: type[tuple[Any, ...]], checks: list[Check]) -> Check:
    def check(value: Any) -> bool:
        if not isinstance(value, kind) or len(value) != len(checks):
            return False
        for check_field, field in zip(checks, value):  # noqa: B905, SIM110 - this is faster
            if not check_field(field):
                return False
        return True

    return check
