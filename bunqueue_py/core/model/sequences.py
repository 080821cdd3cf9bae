"""The rules of sequences that all engines share.

The *members* of a sequence are its unfinished jobs, and its dead letters that hold it. A job gets a
rising number, its *turn*, when it becomes a member. Only one member, the *head*, may start. The
others are *behind* it. When the head leaves, the member with the lowest turn becomes the head.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import NamedTuple

from bunqueue_py.core.model.job_record import ACTIVE, FAILED, JobRecord
from bunqueue_py.errors import SequenceHeldError

MAX_WALK = 200
"""How many jobs a search for a deadlock visits. A larger flow shrinks as its other jobs finish."""


def sequence_of(record: JobRecord) -> str | None:
    return None if record.extras is None else record.extras.sequence


def holds_sequence(record: JobRecord) -> bool:
    """Whether the job is a dead letter that stops its sequence."""
    return (
        record.state == FAILED
        and sequence_of(record) is not None
        and record.options.sequence_on_fail == "hold"
    )


def is_open(record: JobRecord) -> bool:
    """Whether the job keeps its custom id, and its place in its sequence if it has one."""
    return record.state <= ACTIVE or holds_sequence(record)


class Hold(NamedTuple):
    """A sequence, and the dead letter that holds it."""

    queue: str
    sequence: str
    job_id: str

    def __str__(self) -> str:
        return (
            f"sequence {self.sequence!r} of queue {self.queue!r} is held by the dead letter "
            f"{self.job_id}: retry or remove that job"
        )

    def error(self) -> SequenceHeldError:
        return SequenceHeldError(str(self), job_id=self.job_id)


def hold_of(dead_letter: JobRecord) -> Hold:
    return Hold(dead_letter.queue.name, sequence_of(dead_letter) or "", dead_letter.id)


def lasting_hold(head: JobRecord) -> Hold | None:
    """Returns the hold if this head is a dead letter for which no automatic retry is planned."""
    letter = None if head.extras is None else head.extras.dead_letter
    is_planned = letter is not None and letter.next_retry_ms is not None
    return hold_of(head) if head.state == FAILED and not is_planned else None


def awaited_jobs(job_id: str, waits_for: Callable[[str], Iterable[str]]) -> Iterator[str]:
    """Yields the jobs that must end before this one can start, nearest first and at most
    `MAX_WALK`. They include the job itself if it is deadlocked. `waits_for` returns a job's
    unfinished dependencies, and the head that the job is behind."""

    def walk() -> Iterator[str]:
        to_visit = [job_id]
        seen = set()
        for each in to_visit:  # The list grows in the loop.
            for other in waits_for(each):
                if other not in seen:
                    seen.add(other)
                    to_visit.append(other)
                    yield other

    return islice(walk(), MAX_WALK)


class Turn(NamedTuple):
    """A job's place in its sequence. Turns sort by sequence, and within one in its order."""

    queue: str
    sequence: str
    number: int


Turns = Mapping[str, Turn]
"""By job id."""


def with_predecessors(
    dependencies: Mapping[str, Sequence[str]], turns: Turns
) -> Mapping[str, Sequence[str]]:
    """Returns the dependencies by job id, in which each job of `turns` also depends on the one
    before it in its sequence. A bulk call that orders its jobs by their dependencies then keeps
    sequences in order too."""
    if not turns:
        return dependencies
    merged = dict(dependencies)
    latest: dict[tuple[str, str], list[str]] = {}
    for job_id in sorted(turns, key=turns.__getitem__):
        sequence = turns[job_id][:2]
        merged[job_id] = [*merged.get(job_id, ()), *latest.get(sequence, ())]
        latest[sequence] = [job_id]
    return merged


def last_turns_first(ids: Sequence[str], turns: Turns) -> Sequence[str]:
    """Reorders the jobs of sequences for a deletion, and leaves the others in their places. If a
    head were deleted first, a worker could start a job whose predecessors were just dropped."""
    if not turns:
        return ids
    backwards = iter(sorted(filter(turns.get, ids), key=turns.__getitem__, reverse=True))
    return [next(backwards) if job_id in turns else job_id for job_id in ids]
