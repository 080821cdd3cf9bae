"""What `health()` reports about sequences that have stopped."""

from __future__ import annotations

from bunqueue_py.core.engine.health import Condition
from bunqueue_py.core.model.sequences import Hold

MAX_BLOCKED_HEADS = 100
"""How many of a queue's heads that wait for children are checked for a deadlock. The oldest come
first, and a deadlocked head is sooner or later among those."""


def held_sequences(oldest: Hold, count: int) -> Condition:
    """`count` is the number of the queue's dead letters that hold sequences."""
    others = f". {count - 1:,} more of its dead letters hold sequences" if count > 1 else ""
    return Condition("sequence_held", oldest.queue, f"{oldest}{others}", {"count": count})


def deadlocked_sequence(queue: str, sequence: str, head_id: str) -> Condition:
    text = (
        f"sequence {sequence!r} of queue {queue!r} is held by job {head_id}, whose children wait "
        "for a job that can only run after it: cancel one of them"
    )
    return Condition("sequence_held", head_id, text, {"count": 1})
