"""The sequences that dead letters hold, for the command and the dashboard."""

from __future__ import annotations

from collections.abc import Iterable

from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.figures import QueueOverview
from bunqueue_py.core.model.search import JobFilter
from bunqueue_py.core.model.selection import Load, Order, Scope, Window
from bunqueue_py.types import JobState


def holding_letters(manager: Manager, queues: Iterable[QueueOverview], limit: int) -> list[Job]:
    """Returns up to `limit` dead letters of each queue that hold their sequences, oldest first.
    They lack their data if it is long."""
    select = manager._engine.select
    window = Window(Order.OLDEST, Load.SHORT_DATA, limit=limit)
    scopes = (Scope(queue.name, [JobState.FAILED]) for queue in queues if queue.counts.failed)
    return [job for scope in scopes for job in select(scope, JobFilter(holding=True), window).jobs]
