"""The arguments of a Django task in its job's data.

Positional arguments are stored under the names of their parameters, so that the dashboard can hide
them and a later release can insert a parameter: `{"positional": [{"user": 7}, {"token": "..."}],
"kwargs": {}}`. They form a list, because a serializer may reorder the keys of a dict. A plain list
under "args" is read too.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from functools import lru_cache
from inspect import Parameter
from itertools import chain, repeat
from typing import Any, NamedTuple

from bunqueue_py.core.util.signatures import signature_of

KEYS = frozenset({"args", "positional", "kwargs", "run_after"})


def with_names(task: Any, data: dict[str, Any]) -> dict[str, Any]:
    """Returns the data to store for a call of the task, whose arguments are in `data`."""
    if not data["args"]:
        return data
    labels = _parameters_of(task.func, task.takes_context).labels()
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


def for_present_parameters(
    task: Any, data: dict[str, Any], args: list[Any], kwargs: dict[str, Any]
) -> tuple[list[Any], dict[str, Any]]:
    """Returns the arguments of a job with this data, arranged for the task's present signature.

    Each positional value goes to the parameter with its stored name or, if that name is gone, to
    the one at its position. If that one has a value already, the old name is passed as a keyword,
    so that the call raises `TypeError` instead of dropping the value.
    """
    stored = [name for named in data.get("positional", ()) for name in named]
    parameters = _parameters_of(task.func, task.takes_context)
    if all(old == new for old, new in zip(stored, parameters.labels(), strict=False)):
        return args, kwargs
    pairs = list(zip(stored, args, strict=True))
    # A name with several values was that of `*args`, so a plain parameter cannot take them.
    kept = parameters.names & {name for name, count in Counter(stored).items() if count == 1}
    by_name = {name: value for name, value in pairs if name in kept}
    rest = []
    for position, (name, value) in enumerate(pairs):
        if name in kept:
            continue
        if name == parameters.rest or position >= len(parameters.positional):
            rest.append(value)
        else:
            new_name = parameters.positional[position].name
            by_name[name if new_name in by_name or new_name in kwargs else new_name] = value
    return _as_call(parameters.positional, {**by_name, **kwargs}, rest)


def _as_call(
    positional: list[Parameter], by_name: dict[str, Any], rest: list[Any]
) -> tuple[list[Any], dict[str, Any]]:
    """Passes values by position up to the first parameter that has none. A default fills that gap
    only if a later value cannot be passed by name."""
    args: list[Any] = []
    for i, parameter in enumerate(positional):
        is_needed = rest or any(
            later.kind is later.POSITIONAL_ONLY and later.name in by_name
            for later in positional[i:]
        )
        if parameter.name in by_name:
            args.append(by_name.pop(parameter.name))
        elif is_needed and parameter.default is not parameter.empty:
            args.append(parameter.default)
        else:
            return args, by_name  # If a value is lost here, the call lacks a required argument.
    return args + rest, by_name


class _Parameters(NamedTuple):
    """The parameters of a task, without its context."""

    positional: list[Parameter]
    #: the names of all parameters that take one value
    names: frozenset[str]
    #: the name of the parameter that takes any further positional argument
    rest: str | None

    def labels(self) -> Iterator[str]:
        """Yields the name under which each positional argument is stored."""
        return chain((each.name for each in self.positional), repeat(self.rest or "args"))


@lru_cache(maxsize=1024)
def _parameters_of(fn: Callable[..., Any], takes_context: bool) -> _Parameters:
    parameters = signature_of(fn).parameters.values()
    positional = [each for each in parameters if each.kind < each.VAR_POSITIONAL][takes_context:]
    keywords = [each for each in parameters if each.kind is each.KEYWORD_ONLY]
    rest = (each.name for each in parameters if each.kind is each.VAR_POSITIONAL)
    names = frozenset(each.name for each in positional + keywords)
    return _Parameters(positional, names, next(rest, None))
