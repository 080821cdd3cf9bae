"""`QueueMirrors`: the manager's methods that repeat the method of `Queue` with the same name. They
take the queue as their first argument, and do not create it. Add new operations only to `Queue`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, cast

from bunqueue_py.client.arguments import States
from bunqueue_py.client.queue import Queue, queue_without_creating
from bunqueue_py.job import Job
from bunqueue_py.types import Duration, JobState, StateName

if TYPE_CHECKING:
    from bunqueue_py.client.base_manager import BaseManager


class QueueMirrors:
    """The methods of `BaseManager` that take a queue and repeat a method of `Queue`."""

    def _queue(self, queue: Queue | str) -> Queue:
        return queue_without_creating(queue, cast("BaseManager", self))

    def get_jobs(
        self,
        queue: Queue | str,
        states: States = None,
        *,
        offset: int = 0,
        limit: int = 100,
        newest_first: bool = False,
        with_data: bool = True,
    ) -> list[Job]:
        """See `Queue.get_jobs`."""
        return self._queue(queue).get_jobs(
            states, offset=offset, limit=limit, newest_first=newest_first, with_data=with_data
        )

    def iter_jobs(
        self,
        queue: Queue | str,
        states: States = None,
        *,
        name: str | None = None,
        tag: str | None = None,
        group: str | None = None,
    ) -> Iterator[Job]:
        """See `Queue.iter_jobs`."""
        return self._queue(queue).iter_jobs(states, name=name, tag=tag, group=group)

    def counts_per_priority(self, queue: Queue | str) -> dict[int, int]:
        """See `Queue.counts_per_priority`."""
        return self._queue(queue).counts_per_priority()

    def pause(self, queue: Queue | str) -> None:
        """See `Queue.pause`."""
        self._queue(queue).pause()

    def resume(self, queue: Queue | str) -> None:
        """See `Queue.resume`."""
        self._queue(queue).resume()

    def is_paused(self, queue: Queue | str) -> bool:
        """See `Queue.is_paused`."""
        return self._queue(queue).is_paused

    def drain(self, queue: Queue | str, delayed: bool = True) -> int:
        """See `Queue.drain`."""
        return self._queue(queue).drain(delayed)

    def obliterate(self, queue: Queue | str, force: bool = False) -> int:
        """See `Queue.obliterate`."""
        return self._queue(queue).obliterate(force)

    def clean(
        self,
        queue: Queue | str,
        older_than: Duration,
        *,
        state: JobState | StateName,
        limit: int = 1000,
    ) -> list[str]:
        """See `Queue.clean`."""
        return self._queue(queue).clean(older_than, state=state, limit=limit)

    def retry_all(
        self,
        queue: Queue | str,
        state: JobState | StateName = JobState.FAILED,
        limit: int | None = None,
        *,
        skip_cancelled: bool = True,
    ) -> int:
        """See `Queue.retry_all`."""
        return self._queue(queue).retry_all(state, limit, skip_cancelled=skip_cancelled)

    def promote_all(self, queue: Queue | str, limit: int | None = None) -> int:
        """See `Queue.promote_all`."""
        return self._queue(queue).promote_all(limit)

    def wait_until_empty(self, queue: Queue | str, timeout: Duration | None = None) -> None:
        """See `Queue.wait_until_empty`."""
        self._queue(queue).wait_until_empty(timeout)
