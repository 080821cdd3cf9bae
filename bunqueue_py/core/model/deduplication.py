"""The deduplication key of a job, and the policy by which the job holds it."""

from __future__ import annotations

from dataclasses import dataclass

from bunqueue_py._arguments import shown, to_ms
from bunqueue_py.core.model.checks import MAX_NAME, checked_name
from bunqueue_py.errors import ValidationError
from bunqueue_py.types import DEFAULT_HOLD, DEFAULT_MODE, Deduplication

SKIP, EXTEND, REPLACE = range(3)

LOST = 0
"""The `until_ms` of a policy after another job took the key, or the key was released."""


@dataclass(slots=True, eq=False)
class DedupPolicy:
    """How, and for how long, one job holds its deduplication key.

    - `mode`: SKIP, EXTEND or REPLACE.
    - `held`: whether it was given hold="ttl".
    - `until_ms`: when the job loses the key, `None` for never.
    """

    ttl_ms: int | None
    mode: int = SKIP
    held: bool = False
    until_ms: int | None = None

    def begin(self, now: int) -> None:
        """Sets when the job loses the key: `ttl_ms` after `now`, or never without a ttl."""
        self.until_ms = None if self.ttl_ms is None else now + self.ttl_ms


AnyDedupPolicy = DedupPolicy | int | None
"""The deduplication policy of a record. `None`: the job holds its key as long as it lives. An
integer: for at most that many milliseconds after its admission. Nearly all policies are one of
these two, which saves creating an object for each job that the garbage collector must check."""


def is_held(dedup: AnyDedupPolicy) -> bool:
    """Whether the key stays taken after the job has ended."""
    return isinstance(dedup, DedupPolicy) and dedup.held


_MODES = {"skip": SKIP, "extend": EXTEND, "replace": REPLACE}


def checked_key(value: object) -> tuple[str | None, AnyDedupPolicy]:
    """Returns the key and the policy of a `Deduplication`; `None` twice for `None`."""
    if value.__class__ is not Deduplication and not isinstance(value, Deduplication):
        if value is None:
            return None, None
        raise ValidationError(f"deduplication must be a Deduplication, not {shown(value)}")
    key, ttl, mode, hold = value._terms
    # For speed, accept most valid keys without calling `checked_name`.
    if key.__class__ is not str or not key.isprintable() or not 0 < len(key) <= MAX_NAME:
        key = checked_name(key, "deduplication: key")
    if ttl is None:
        if mode is DEFAULT_MODE and hold is DEFAULT_HOLD:
            return key, None
        ttl_ms = None
    elif ttl.__class__ is int and 0 < ttl <= 86_400:
        ttl_ms = ttl * 1000
        if mode is DEFAULT_MODE and hold is DEFAULT_HOLD:
            return key, ttl_ms
    else:
        ttl_ms = to_ms(ttl, "deduplication: ttl", zero=False)
    return key, _checked_policy(ttl_ms, mode, hold)


def _checked_policy(ttl_ms: int | None, mode: object, hold: object) -> DedupPolicy:
    if not isinstance(mode, str) or mode not in _MODES:
        raise ValidationError(
            f"deduplication: mode must be 'skip', 'extend' or 'replace', not {shown(mode)}"
        )
    if not isinstance(hold, str) or hold not in ("live", "ttl"):
        raise ValidationError(f"deduplication: hold must be 'live' or 'ttl', not {shown(hold)}")
    held = hold == "ttl"
    if held and ttl_ms is None:
        raise ValidationError("deduplication: hold='ttl' needs a ttl, not None")
    return DedupPolicy(ttl_ms, _MODES[mode], held)
