"""Ends the waits that a sequence would make endless."""

from __future__ import annotations

from contextvars import copy_context
from functools import partial
from typing import TYPE_CHECKING

from bunqueue_py.core.job import Job
from bunqueue_py.core.model.job_record import named_queue
from bunqueue_py.core.model.rows import CURRENT_JOB, record_from
from bunqueue_py.core.model.sequences import Hold, awaited_jobs, lasting_hold
from bunqueue_py.errors import JobStateError
from bunqueue_py.types import JobState

if TYPE_CHECKING:
    from bunqueue_py.core.engine.interface import Engine
    from bunqueue_py.core.engine.operations import Queries

BATCH_HEADS = "heads of sequences"
"""The key in a batch's `call_notes` for the ids of its jobs that have a sequence."""


def heads_of_caller() -> list[str]:
    """Returns the ids of the jobs that the calling handler runs, and that have a sequence."""
    job = CURRENT_JOB.get()
    if not isinstance(job, Job) or not job._run.is_in_handler:
        return []
    heads: list[str] | None = (job._run.notes or {}).get(BATCH_HEADS)
    return heads or ([] if job.sequence is None else [job._id])


def refuse_own_sequence(engine: Queries, job_id: str) -> None:
    """Raises `JobStateError` if the caller is a handler, and the job can only run after a job of
    that handler, because of its sequence."""
    heads = heads_of_caller()
    if not heads:
        return

    def waits_for(other_id: str) -> list[str]:
        job = engine.get_job(other_id, False)
        if job is None:
            return []
        is_blocked = job.state is JobState.WAITING_CHILDREN
        others = [*job.depends_on, *job.children_ids] if is_blocked else []
        head = None if job.sequence is None else engine.head_before(other_id)
        if head is not None and head.id in heads:
            raise JobStateError(
                f"this wait would never end, because job {other_id} runs only after job {head.id} "
                f"of sequence {head.sequence!r}, whose handler is waiting. Do not wait for it, or "
                "add it without the sequence",
                job_id=head.id,
            )
        return others if head is None else [head.id, *others]

    for _ in awaited_jobs(job_id, waits_for):
        pass


async def refuse_own_sequence_async(engine: Engine, job_id: str) -> None:
    if heads_of_caller():
        check = partial(copy_context().run, refuse_own_sequence, engine, job_id)
        await engine.off_loop_if_possible(check)


def hold_before(engine: Queries, job_id: str) -> Hold | None:
    """Returns the hold that keeps the job from ever starting by itself, if any."""
    head = engine.head_before(job_id)
    if head is None:
        return None
    return lasting_hold(record_from(head._row, named_queue(head.queue), b""))
