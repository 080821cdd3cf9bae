"""The job options of a task with `at_most_once`. The guarantee does not depend on them, since a job
may be older than the option; see `steps/at_most_once.py`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from bunqueue_py._arguments import shown
from bunqueue_py.errors import ValidationError

IMPLIED_OPTIONS: Mapping[str, Any] = {"attempts": 1, "durable": True}


def with_implied_options(options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns `options` together with those that `at_most_once` implies. `options` are those of the
    task or of one call, without defaults. Raises `ValidationError` if they contradict
    `at_most_once`."""
    for name, implied in IMPLIED_OPTIONS.items():
        if options.get(name, implied) != implied:
            raise ValidationError(
                f"at_most_once implies {name}={implied}: remove {name}={shown(options[name])}"
            )
    return {**options, **IMPLIED_OPTIONS}
