"""Whether jobs of a higher priority keep a job from starting."""

from __future__ import annotations

from collections import Counter

from bunqueue_py.client.base_manager import BaseManager
from bunqueue_py.engines.operations import Operations, Queries
from bunqueue_py.engines.rules.explain import SLOTS_TAKEN
from bunqueue_py.job import Job
from bunqueue_py.model.search import ALL_JOBS
from bunqueue_py.model.selection import Load, Order, Scope, Window
from bunqueue_py.types import JobState

_SAMPLE = 20


def why_with_overtaking(manager: BaseManager, job: Job) -> str | None:
    """Returns why the job waits, for the command line and the dashboard. Extends the text of
    `Job.why_waiting`: if newer jobs run first because of a higher priority, names up to three of
    their tasks.

    `Job.why_waiting` omits the search for those jobs, because programs may poll that method, and on
    PostgreSQL the search reads every prioritized job.
    """
    reasons = job.why_waiting()
    # Look for jobs with a higher priority even if the engine gives no reason. A worker is often
    # briefly idle between quick jobs, and the engine then sees nothing that holds this job back.
    if reasons is None or SLOTS_TAKEN in reasons:
        return "; ".join(filter(None, (reasons, _overtaken_text(manager._engine, job)))) or None
    return reasons


def _overtaken_text(engine: Queries, job: Job) -> str:
    """Returns a text that names the tasks whose newer jobs overtake this job with a higher
    priority, or "" if there are none."""
    if job.state not in (JobState.WAITING, JobState.PRIORITIZED):
        return ""
    if not isinstance(engine, Operations):
        # A read-only manager cannot see workers, so it cannot tell whether other jobs start first.
        return ""
    if not any(job.queue in worker.queues for worker in engine.worker_infos()):
        return ""
    newest = Window(Order.NEWEST, Load.NO_DATA, limit=_SAMPLE)
    ahead = Counter(
        f"{other.name!r} has {other.priority}"
        for state in (JobState.ACTIVE, JobState.PRIORITIZED)
        for other in engine.select(Scope(job.queue, [state]), ALL_JOBS, newest).jobs
        if other.priority > job.priority
        and other.created_at > job.entered_at
        # Priorities matter only within a group, since groups are served round-robin.
        and other.group == job.group
    )
    names = ", ".join(name for name, _ in ahead.most_common(3))
    return names and f"newer jobs overtake it, because its priority is {job.priority} and {names}"
