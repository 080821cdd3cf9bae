"""The warning of `add` about JSON values that contradict the type hints of their task."""

from __future__ import annotations

import inspect
import json
from collections import abc
from collections.abc import Callable
from contextlib import suppress
from types import NoneType, UnionType
from typing import Annotated, Any, Union, get_args, get_origin

from bunqueue_py._util.signatures import signature_of
from bunqueue_py.cli.output import say
from bunqueue_py.model.failure import one_line
from bunqueue_py.model.type_hints import Names, annotations_of
from bunqueue_py.tasks import Task

_ACCEPTED: dict[Any, type | tuple[type, ...]] = {
    NoneType: NoneType,
    bool: bool,
    int: int,
    float: (int, float),
    str: str,
    list: list,
    dict: dict,
    abc.Sequence: abc.Sequence,
    abc.Mapping: abc.Mapping,
}
"""The hints that are checked, and the values that each accepts."""


def warn_of_wrong_types(
    task: Task[..., Any], arguments_by_line: dict[int, dict[str, Any]], *, names_lines: bool
) -> None:
    """Warns of arguments that contradict the task's type hints, once for each parameter. With
    `names_lines`, a warning includes the number of the input line."""
    unreported = _hints_of(task._fn)  # noqa: SLF001
    for number, arguments in arguments_by_line.items():
        for name, value in arguments.items():
            if name in unreported and not _fits(unreported[name], value):
                hint = inspect.formatannotation(unreported.pop(name))
                place = f"line {number}: " if names_lines else ""
                given = one_line(json.dumps(value, ensure_ascii=False, default=str))
                say(f"warning: {place}{name} expects {hint}, but is stored as typed: {given}")


def _hints_of(fn: Callable[..., Any]) -> dict[str, Any]:
    inner = inspect.unwrap(fn)
    names = Names(getattr(inner, "__globals__", {}), Any)
    annotations = annotations_of(inner)
    hints = {}
    for name, parameter in signature_of(fn).parameters.items():
        with suppress(Exception):  # A hint can be missing, or any expression.
            hint = annotations[name]
            hint = eval(hint, {}, names) if isinstance(hint, str) else hint
            hints[name] = Union[hint, None] if parameter.default is None else hint  # noqa: UP007
    return hints


def _fits(hint: Any, value: Any) -> bool:
    """Whether the JSON value matches the type hint. A type that is not in `_ACCEPTED` matches every
    value."""
    origin = get_origin(hint) or hint
    parts = get_args(hint)
    if origin is Annotated:
        return _fits(parts[0], value)
    if origin in (Union, UnionType):
        return any(_fits(part, value) for part in parts)
    if not isinstance(origin, type) or origin not in _ACCEPTED:
        return True
    if not isinstance(value, _ACCEPTED[origin]):
        return False
    if not parts:
        return True
    items: Any = value.values() if isinstance(value, abc.Mapping) else value
    return all(_fits(parts[-1], item) for item in items)
