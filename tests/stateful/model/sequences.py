"""The reference model: sequences. The heads are worked out anew after each change."""

from __future__ import annotations

from typing import Any

from bunqueue_py import JobStateError, Outcome

from .counts import Counts
from .jobs import PENDING, ModelJob


class Sequences(Counts):
    """Adds the order of sequences. `Core` only knows that a job `is_behind` may not start."""

    last_turn = 0

    def members(self, job: ModelJob) -> list[ModelJob]:
        """The members of the job's sequence, head first."""
        same = (j for j in self.jobs if j.queue is job.queue and j.sequence == job.sequence)
        return sorted((j for j in same if j.sequence and j.is_open()), key=lambda j: j.turn)

    def is_held(self, job: ModelJob) -> bool:
        """Whether a wait for the job's result raises."""
        head = self.members(job)[0] if job.is_behind else job
        return head.holds_sequence() and head.next_retry is None

    def _find_heads(self) -> None:
        for job in self.jobs:
            was_behind = job.is_behind
            job.is_behind = job.state == PENDING and job in self.members(job)[1:]
            if was_behind and not job.is_behind and job.state == PENDING:
                self.become_head(job)

    def become_head(self, job: ModelJob) -> None:
        job.entered = self.now

    def _join(self, job: ModelJob) -> None:
        self.last_turn += 1
        job.turn = self.last_turn

    def push(self, queue: str, job_id: str, data: Any, options: dict[str, Any]) -> ModelJob:
        job = super().push(queue, job_id, data, options)
        if not job.turn:
            self._join(job)
            self._find_heads()
        return job

    def ack(self, job_id: str, token: str | None, result: Any) -> Outcome:
        outcome = super().ack(job_id, token, result)
        self._find_heads()
        return outcome

    def finalize(self, job: ModelJob, reason: str) -> None:
        super().finalize(job, reason)
        self._find_heads()

    def forget(self, job: ModelJob, *, remember: bool, erase: bool = False) -> None:
        super().forget(job, remember=remember, erase=erase)
        self._find_heads()

    def revive(self, job: ModelJob, *, automatic: bool = False) -> None:
        if not job.holds_sequence():
            self._join(job)
        super().revive(job, automatic=automatic)
        self._find_heads()

    def in_retry_order(self, jobs: list[ModelJob]) -> list[ModelJob]:
        """Holds each job back until those with earlier turns in its sequence have come."""
        ordered: list[ModelJob] = []
        for place, job in enumerate(jobs):
            same = [j for j in jobs if j is job or (job.sequence and j.sequence == job.sequence)]
            for other in sorted(same, key=lambda j: j.turn):
                if other not in jobs[: place + 1]:
                    break
                if other not in ordered:
                    ordered.append(other)
        return ordered

    def _refuse_move(self, job_id: str) -> None:
        if self.get(job_id).sequence is not None:
            raise JobStateError("in a sequence")

    def change_delay(self, job_id: str, delay: int) -> bool:
        self._refuse_move(job_id)
        return super().change_delay(job_id, delay)

    def change_priority(self, job_id: str, priority: int, lifo: bool | None) -> bool:
        self._refuse_move(job_id)
        return super().change_priority(job_id, priority, lifo)
