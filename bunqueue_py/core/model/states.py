"""The states that a job can have, and the words of the command and the dashboard for them."""

from __future__ import annotations

from bunqueue_py.types import JobState, StateName

ALL_STATES = (
    JobState.WAITING,
    JobState.PRIORITIZED,
    JobState.DELAYED,
    JobState.WAITING_CHILDREN,
    JobState.ACTIVE,
    JobState.COMPLETED,
    JobState.FAILED,
    JobState.CANCELLED,
)
READY = (JobState.WAITING, JobState.PRIORITIZED)
PENDING_STATES = (*READY, JobState.DELAYED)
WAITING_STATES = (*PENDING_STATES, JobState.WAITING_CHILDREN)
UNFINISHED = (*WAITING_STATES, JobState.ACTIVE)
UNSUCCESSFUL_STATES = (JobState.FAILED, JobState.CANCELLED)
FINISHED = (JobState.COMPLETED, *UNSUCCESSFUL_STATES)
NOT_ACTIVE = (*WAITING_STATES, *FINISHED)

NO_WORKER = "no worker runs for queue"
"""How the reason begins for which a job waits if its queue has no worker."""

STATES_BY_WORD: dict[str, tuple[StateName, ...]] = {
    "waiting": ("waiting", "prioritized"),
    "running": ("active",),
    "later": ("delayed", "waiting-children"),
    "completed": ("completed",),
    "dead": ("failed",),
    "cancelled": ("cancelled",),
}
