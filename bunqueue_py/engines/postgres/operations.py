"""`VERBS`: for each verb of `ops`, the function that does the same in PostgreSQL. It takes the
engine in place of the state, and the verb's docstring holds for it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

_Function = TypeVar("_Function", bound=Callable[..., Any])

VERBS: dict[Callable[..., Any], Callable[..., Any]] = {}


def answers(verb: Callable[..., Any]) -> Callable[[_Function], _Function]:
    """Enters the decorated function for that verb."""

    def enter(function: _Function) -> _Function:
        VERBS[verb] = function
        return function

    return enter


def changes_by(verb: Callable[..., Any], function: str, *more: Any) -> None:
    """Enters an SQL function that takes the verb's arguments, and `more`."""
    VERBS[verb] = lambda engine, *values: engine.db.change(function, *values, *more)


def reads_by(verb: Callable[..., Any], function: str) -> None:
    """The same for a function that changes nothing."""
    VERBS[verb] = lambda engine, *values: engine.db.read(function, *values)


def runs_here(verb: Callable[..., Any]) -> None:
    """Enters the verb itself: it needs no jobs."""
    VERBS[verb] = lambda engine, *values: verb(engine.context, *values)
