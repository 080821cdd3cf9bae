"""Reads sequences from PostgreSQL; `17_sequences.sql` changes them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from bunqueue_py.core.engine.health import Condition
from bunqueue_py.core.engine.sequence_health import (
    MAX_BLOCKED_HEADS,
    deadlocked_sequence,
    held_sequences,
)
from bunqueue_py.core.model.sequences import MAX_WALK, Hold

if TYPE_CHECKING:
    from bunqueue_py.postgres.engine import PostgresEngine

FIRST_VERSION = 8
"""An older schema has no sequences. A command that only reads does not upgrade it."""


def has_sequences(engine: PostgresEngine) -> bool:
    return engine.server.version >= FIRST_VERSION


def id_of_head_before(engine: PostgresEngine, job_id: str) -> str | None:
    return engine.db.read("head_before", job_id) if has_sequences(engine) else None


def refuse_held_queue(engine: PostgresEngine, queue: str) -> None:
    """Raises `SequenceHeldError` if the queue has jobs left, and dead letters hold them all."""
    if has_sequences(engine) and (hold := engine.db.read("hold_of_queue", queue)):
        raise Hold(*hold).error()


class SequenceLoad(NamedTuple):
    """What `health()` needs to know about the sequences of one queue.

    - `behind`: how many jobs have the stored state `behind`.
    - `coming_heads`, `coming_since_ms`: how many of those the next claim would make ready, and when
      the oldest was added. They count as ready, or a queue without workers would not seem idle.
    - `holding`, `oldest_hold`: how many dead letters hold sequences, and the oldest one's `Hold`.
    - `deadlocks`: the sequence and the id of each head that waits for itself.
    """

    queue: str = ""
    behind: int = 0
    coming_heads: int = 0
    coming_since_ms: int | None = None
    holding: int = 0
    oldest_hold: Sequence[str] | None = None
    deadlocks: Sequence[Sequence[str]] = ()

    def conditions(self) -> Iterator[Condition]:
        if self.oldest_hold is not None:
            yield held_sequences(Hold(*self.oldest_hold), self.holding)
        for sequence, head_id in self.deadlocks:
            yield deadlocked_sequence(self.queue, sequence, head_id)


def sequence_loads(engine: PostgresEngine, limit: int) -> dict[str, SequenceLoad]:
    """Returns the loads by queue. Counts up to `limit` jobs in each."""
    if not has_sequences(engine):
        return {}
    rows = engine.db.read("sequence_loads", limit, MAX_BLOCKED_HEADS, MAX_WALK)
    return {row[0]: SequenceLoad(*row) for row in rows}
