"""`group_by`, `unique_by` and `debounce`: job options that a task computes from its arguments."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from datetime import date, datetime
from enum import Enum
from pathlib import PurePath
from typing import Any
from uuid import UUID

from bunqueue_py._arguments import from_numpy, shown, to_ms
from bunqueue_py.core.model.checks import checked_name
from bunqueue_py.core.model.options import MAX_WAIT, merged_options
from bunqueue_py.core.model.sequence_options import conflict_error
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.signatures import signature_of
from bunqueue_py.errors import ValidationError
from bunqueue_py.tasks.placeholders import found
from bunqueue_py.types import Deduplication, Duration, ResultOf

By = str | Sequence[str] | Callable[..., object]
"""The names of some of a task's parameters, or a function that takes some of them by name."""


class Selector:
    """Gets the values of a `By` from the arguments of a call."""

    def __init__(self, option: str, by: By, fn: Callable[..., Any]) -> None:
        self._option = f"{option} of {fn.__name__}"
        self._compute = by if callable(by) else None
        parameters = signature_of(fn).parameters.values()
        defaults = {each.name: each.default for each in parameters if each.kind != each.VAR_KEYWORD}
        names = _names_in(by)
        if names is None or not all(isinstance(name, str) and name in defaults for name in names):
            raise ValidationError(
                f"{option} must name parameters of {fn.__name__}({', '.join(defaults)}), or be a "
                f"function of some of them; not {shown(by if names is None else names)}"
            )
        self._defaults = {name: defaults[name] for name in names}
        self.title = f"{self._option}({', '.join(names)})"

    def values_in(self, arguments: dict[str, Any]) -> list[str | None]:
        chosen = {name: arguments.get(name, default) for name, default in self._defaults.items()}
        if any(found(ResultOf, chosen)):
            raise TypeError(
                f"{self._option} is computed when the job is enqueued, so it cannot use an "
                "argument that is the result of another job"
            )
        values = tuple(chosen.values()) if self._compute is None else self._compute(**chosen)
        return [self._as_text(value) for value in (values if type(values) is tuple else [values])]

    def _as_text(self, value: object) -> str | None:
        """Converts a value to text for a group's name or a deduplication key. These are stored, so
        the text must be the same in every process and release."""
        value = from_numpy(value.value if isinstance(value, Enum) else value)
        if value is None:
            return None
        if isinstance(value, str):
            return "".join(value)  # A subclass may have its own `__str__`.
        if isinstance(value, (int, UUID, PurePath)):
            try:
                return str(value)
            except ValueError:
                raise ValidationError(f"{self._option} got too long an integer") from None
        if isinstance(value, date) and not isinstance(value, datetime):
            return date.isoformat(value)
        advice = "give it a function, such as lambda order: order.id"
        if self._compute is not None:
            advice = "let its function return one of these, or a tuple of them"
        raise TypeError(
            f"{self._option} takes text, integers, dates, UUIDs, paths, enums and None, not a "
            f"{type(value).__name__}: {advice}"
        )


def _names_in(by: object) -> Sequence[Any] | None:
    """The parameters that a `By` uses; `None` if it is not a `By`."""
    if isinstance(by, str):
        return [by]
    if not callable(by):
        return by if isinstance(by, (list, tuple)) else None
    try:
        parameters = signature_of(by).parameters.values()
    except ValueError:  # A built-in function may have no signature.
        return None
    if any(each.kind not in (each.POSITIONAL_OR_KEYWORD, each.KEYWORD_ONLY) for each in parameters):
        return None
    return [each.name for each in parameters]


class Rules:
    """The rules of one task. `options` are the names of the job options that they set."""

    def __init__(
        self,
        fn: Callable[..., Any],
        *,
        group_by: By | None = None,
        sequence_by: By | None = None,
        unique_by: By | None = None,
        debounce: Duration | None = None,
        max_wait: Duration | None = None,
    ) -> None:
        #: by job option, the rules whose values become a name
        self._names = {
            option: Selector(f"{option}_by", by, fn)
            for option, by in (("group", group_by), ("sequence", sequence_by))
            if by is not None
        }
        self._key = None if unique_by is None else Selector("unique_by", unique_by, fn)
        self._debounce_ms = None if debounce is None else to_ms(debounce, "debounce")
        self._max_wait_ms = None if max_wait is None else to_ms(max_wait, "max_wait", zero=False)
        if debounce is not None and unique_by is None:
            raise ValidationError(
                "debounce needs unique_by, which says which calls replace each other. With "
                "unique_by=(), all calls do"
            )
        if self._max_wait_ms and (
            self._debounce_ms is None or self._debounce_ms > self._max_wait_ms
        ):
            raise ValidationError("max_wait needs a debounce that is no longer than max_wait")
        if sequence_by is not None and unique_by is not None:
            raise conflict_error("deduplication", "unique_by")
        rules = {**self._names, "deduplication": unique_by, "delay": debounce}
        self.options = {option for option, rule in rules.items() if rule is not None}
        with forks.barrier:  # A call that enqueues must import nothing.
            from hashlib import sha256
        self._sha256 = sha256

    def apply(
        self,
        name: str,
        arguments: dict[str, Any],
        given: dict[str, Any],
    ) -> dict[str, Any]:
        """Returns the options for one job of the task `name`. `given` has the task's options,
        including those of `using`, and overrides what is computed from `arguments`. `max_wait`
        limits only the delay of `debounce`."""
        computed: dict[str, Any] = {}
        for option, selector in self._names.items():
            if option not in given:
                computed[option] = ":".join(map(str, selector.values_in(arguments)))
        if self._key is not None and "deduplication" not in given:
            computed |= self._key_options(name, self._key.values_in(arguments))
            if self._max_wait_ms and "delay" not in given and "run_at" not in given:
                computed[MAX_WAIT] = self._max_wait_ms / 1000
        options = merged_options(computed, given)
        if "deduplication" in options and options["deduplication"] is None:
            del options["deduplication"]  # A flow refuses even `None`.
        return options

    def check_names(
        self, options: dict[str, Any], given: dict[str, Any], final: dict[str, Any]
    ) -> None:
        """Raises `ValidationError` if `group_by` or `sequence_by` has computed an invalid name, and
        no hook has replaced it in the `final` options. The engine would refuse the name too, but
        could not say where it came from."""
        for option, selector in self._names.items():
            if option not in given and final.get(option) is options[option]:
                checked_name(options[option], f"the value for {selector.title}")

    def _key_options(self, name: str, values: list[str | None]) -> dict[str, Any]:
        # Hash the values, so that the key stays short and reveals no argument that the dashboard
        # should hide.
        digest = self._sha256(json.dumps([name, *values]).encode()).hexdigest()
        key = f"{name[:200]}:{digest[:32]}"
        delay_ms = self._debounce_ms
        if delay_ms is None:
            return {"deduplication": Deduplication(key)}
        return {"deduplication": Deduplication(key, mode="replace"), "delay": delay_ms / 1000}
