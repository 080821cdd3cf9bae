"""The options that a job of a sequence cannot have, and why."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from bunqueue_py._arguments import shown
from bunqueue_py.errors import ValidationError

if TYPE_CHECKING:
    from bunqueue_py.core.model.options import Options, PerJobOptions

_REORDERS = "the order of the adds alone decides which job of a sequence runs next"
_STALLS = "all later jobs of the sequence would wait too. Let a delayed job add this one instead"
_DEADLOCKS = "two jobs could then wait for each other forever"
_REASONS = {
    "priority": _REORDERS,
    "lifo": _REORDERS,
    "delay": _STALLS,
    "run_at": _STALLS,
    "ttl": "jobs would expire in the middle of the sequence while its first job is retried",
    "repeat": "the wait for each next run would hold up all later jobs of the sequence",
    "depends_on": _DEADLOCKS,
    "deduplication": f"{_DEADLOCKS}. A custom_id also drops a repeated add",
    "group_limit": "a later job could be accepted while an earlier one waits for room",
}


def checked_on_fail(value: Any) -> str:
    if not isinstance(value, str) or value not in ("hold", "continue"):
        raise ValidationError(f"sequence_on_fail must be 'hold' or 'continue', not {shown(value)}")
    return "hold" if value == "hold" else "continue"


def conflict_error(option: str, given_as: str | None = None) -> ValidationError:
    """The error for an option beside a sequence. `given_as` is the user's name for the option."""
    text = f"a sequence cannot be combined with {given_as or option}, because {_REASONS[option]}"
    return ValidationError(text)


def check_sequence(shared: Options, priority: int, own: PerJobOptions, key: str | None) -> None:
    """Raises `ValidationError` if an option would move the job in its sequence, or drop it."""
    values = (
        priority,
        shared.lifo,
        own.delay_ms,
        own.run_at_wall_ms is not None,
        shared.ttl_ms,
        shared.repeat,
        own.depends_on,
        key,
        own.group_limit,
    )
    if any(values):
        raise conflict_error(
            next(name for name, is_set in zip(_REASONS, values, strict=True) if is_set)
        )
    if shared.remove_on_fail is not False and shared.sequence_on_fail == "hold":
        raise ValidationError(
            "remove_on_fail would delete the dead letter that holds the sequence, and the later "
            "jobs would run without it. To allow that, pass sequence_on_fail='continue'"
        )


def refuse_in_flow(options: Mapping[str, Any]) -> None:
    if options.get("sequence") is not None:
        raise ValidationError(
            f"a job of a flow or pipeline, or a child, cannot have a sequence, because {_DEADLOCKS}"
        )


def refuse_in_scheduler(options: Mapping[str, Any]) -> None:
    if options.get("sequence") is not None:
        raise ValidationError(
            "a scheduler's job cannot have a sequence, because one dead letter would stop all its "
            "later runs. prevent_overlap keeps the runs apart"
        )
