"""The arguments of a Django task in its job's data.

Positional arguments are stored under the names of their parameters, so that the dashboard can hide
them: `{"positional": [{"user": 7}, {"token": "..."}], "kwargs": {}}`. They form a list, because a
serializer may reorder the keys of a dict. A plain list under "args" is read too.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from inspect import Parameter
from itertools import chain, repeat
from typing import Any

from bunqueue_py._util.signatures import signature_of

KEYS = frozenset({"args", "positional", "kwargs", "run_after"})


def with_names(task: Any, data: dict[str, Any]) -> dict[str, Any]:
    """Returns the data to store for a call of the task, whose arguments are in `data`."""
    if not data["args"]:
        return data
    names, rest = _parameters_of(task.func)
    labels = chain(names[1:] if task.takes_context else names, repeat(rest))
    positional = [{name: value} for name, value in zip(labels, data["args"], strict=False)]
    return {"positional": positional, "kwargs": data["kwargs"]}


def args_in(data: dict[str, Any]) -> Any:
    """Returns the positional arguments in a job's data."""
    if "positional" not in data:
        return data.get("args", [])
    return [value for named in data["positional"] for value in named.values()]


def is_call(data: object) -> bool:
    if not isinstance(data, dict) or not data.keys() <= KEYS:
        return False
    positional = data.get("positional", [])
    return isinstance(positional, list) and all(isinstance(each, dict) for each in positional)


@lru_cache(maxsize=1024)
def _parameters_of(fn: Callable[..., Any]) -> tuple[list[str], str]:
    """Returns the names of the positional parameters, and the name for any further argument."""
    parameters = signature_of(fn).parameters.values()
    names = [each.name for each in parameters if each.kind < Parameter.VAR_POSITIONAL]
    rest = (each.name for each in parameters if each.kind is Parameter.VAR_POSITIONAL)
    return names, next(rest, "args")
