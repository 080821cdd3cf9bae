"""Reads sequences from PostgreSQL; `17_sequences.sql` changes them."""

from __future__ import annotations

from collections.abc import Container, Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from bunqueue_py.core.engine.health import Condition
from bunqueue_py.core.engine.sequence_health import deadlocked_sequence, held_sequences
from bunqueue_py.core.model.sequences import MAX_WALK, Hold
from bunqueue_py.postgres.backlogs import BLOCKED_HEADS, HAS_SEQUENCES, HOLDING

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

    - `coming_heads`, `coming_since_ms`: how many jobs with the stored state `behind` the next claim
      would make ready, and when the oldest was added. They count as ready, or a queue without
      workers would not seem idle.
    - `holding`, `oldest_hold`: how many dead letters hold sequences, and the oldest one's `Hold`.
    - `deadlocks`: the sequence and the id of each head that waits for itself.
    """

    queue: str = ""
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


def sequence_loads(engine: PostgresEngine, stored_kinds: Container[str]) -> dict[str, SequenceLoad]:
    """Returns the loads of the queues that have members."""
    any_members = "exists (select from $.sequence_head) or exists (select from $.sequence_line)"
    if not (has_sequences(engine) and engine.db.value(any_members)):
        return {}
    query = f"""array(
      select jsonb_build_array(q.name, coming.jobs, coming.since) || {HOLDING.current(stored_kinds)}
        || jsonb_build_array(array(
          select head from jsonb_array_elements({BLOCKED_HEADS.current(stored_kinds)}) head
          where $.is_deadlocked(head->>1, $1)))
      from $.queue q, lateral (
        select count(distinct id) jobs, min(entered_ms) since from (
          select * from $.coming_head where queue = q.name and state = 'behind' limit 1000
        ) first_ones) coming
      where {HAS_SEQUENCES} order by q.number)"""
    rows = engine.db.value(query, MAX_WALK, by_index=True)
    return {row[0]: SequenceLoad(*row) for row in rows}
