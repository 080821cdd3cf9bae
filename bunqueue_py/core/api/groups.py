"""`queue.groups`: the groups of a queue."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Generic

from typing_extensions import TypeVar

from bunqueue_py._arguments import shown, to_ms
from bunqueue_py.core.api import lazy_types
from bunqueue_py.core.api.arguments import checked_concurrency, checked_rate_limit
from bunqueue_py.core.api.listing import matching_jobs
from bunqueue_py.core.api.queue_part import QueuePart
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.checks import checked_name
from bunqueue_py.core.model.search import job_filter
from bunqueue_py.core.model.selection import Scope
from bunqueue_py.core.model.states import UNFINISHED
from bunqueue_py.errors import ValidationError
from bunqueue_py.types import Duration

Data = TypeVar("Data", default=Any)
Result = TypeVar("Result", default=Any)


class QueueGroup(QueuePart, Generic[Data, Result]):
    """`queue.groups[name]`: one group of a queue. Its settings are kept even when the group has no
    jobs."""

    def __init__(self, manager: lazy_types.Manager, queue: str, name: str) -> None:
        super().__init__(manager, queue)
        self._name = name

    def __repr__(self) -> str:
        return f"<QueueGroup {self._name!r} of {self._queue!r}>"

    @property
    def name(self) -> str:
        """The group's name."""
        return self._name

    def pause(self) -> None:
        """Pauses the group: none of its jobs start. Active jobs continue."""
        self._engine.set_group_paused(self._queue, self._name, True)

    def resume(self) -> None:
        """Resumes the group."""
        self._engine.set_group_paused(self._queue, self._name, False)

    @property
    def is_paused(self) -> bool:
        """Whether the group is paused."""
        return self._engine.group_of(self._queue, self._name).paused

    def set_concurrency(self, bound: int | None) -> None:
        """Allows at most `bound` (1 to 100,000) active jobs in the group; `None` removes the
        limit."""
        self._engine.set_concurrency(self._queue, self._name, checked_concurrency(bound))

    def set_rate_limit(self, max: int, per: Duration) -> None:
        """Allows at most `max` of the group's jobs (1 to 100,000) to start in any period of length
        `per`."""
        self._engine.set_rate(self._queue, self._name, *checked_rate_limit(max, per, None))

    def clear_rate_limit(self) -> None:
        """Removes the rate limit."""
        self._engine.clear_rate(self._queue, self._name)

    def cool_down(self, duration: Duration) -> None:
        """Starts none of the group's jobs for the given duration. A longer cool-down stays, but 0
        ends it."""
        self._engine.cool_down(self._queue, self._name, to_ms(duration, "duration"))

    def jobs(self) -> list[Job[Data, Result]]:
        """Returns the group's unfinished jobs, oldest first: those that are ready, delayed, active
        or waiting for other jobs."""
        scope = Scope(self._queue, UNFINISHED)
        found = matching_jobs(self._engine, scope, job_filter({"group": self._name}))
        return sorted(found, key=lambda job: (job._created_ms, job.id))

    def cancel(self, reason: str | None = None) -> int:
        """Cancels the group's unfinished jobs like `Job.cancel`, and returns how many. Jobs that
        are added during the call may stay."""
        if reason is not None and not isinstance(reason, str):
            raise ValidationError(f"reason must be text, not {shown(reason)}")
        return self._engine.cancel_matching(self._queue, job_filter({"group": self._name}), reason)

    def pending(self) -> int:
        """Returns the number of the group's pending jobs, ready or delayed."""
        return sum(self._engine.group_of(self._queue, self._name).pending.values())

    def active(self) -> int:
        """Returns the number of the group's active jobs."""
        return self._engine.group_of(self._queue, self._name).active

    def counts_per_priority(self) -> dict[int, int]:
        """Returns the number of the group's pending jobs by priority, highest first."""
        pending = self._engine.group_of(self._queue, self._name).pending
        return dict(sorted(pending.items(), reverse=True))


class QueueGroups(QueuePart, Generic[Data, Result]):
    """`queue.groups`: the groups of one queue. Iteration gives the sorted names of groups that have
    jobs or settings. Any other name gives an empty group.

    Jobs without a group run before all grouped jobs, so a steady stream of them starves the groups,
    which `health()` reports after five minutes.
    """

    def __getitem__(self, name: str) -> QueueGroup[Data, Result]:
        return QueueGroup(self._manager, self._queue, checked_name(name, "group"))

    def __iter__(self) -> Iterator[str]:
        return iter(self._engine.group_names(self._queue))

    def __len__(self) -> int:
        return len(self._engine.group_names(self._queue))

    def __contains__(self, name: object) -> bool:
        return name in self._engine.group_names(self._queue)
