"""`PendingAcks`: holds the acks of a thread worker until the engine has them."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from bunqueue_py.core.job import Job
from bunqueue_py.core.workers.executor import Finished, Slot
from bunqueue_py.errors import StorageError
from bunqueue_py.types import Outcome

_Ack = Callable[[list[Finished]], tuple[list[Outcome], StorageError | None]]


class PendingAcks:
    """The completed jobs whose acks have not reached the engine. Their leases are still renewed.

    An ack is first `held` by its slot, and then `taken` as part of a batch that is to be sent. If
    that fails, the ack is held again. A slot's thread and the heartbeat thread may take the slot's
    acks at the same time. Each pop from a deque is atomic, so only one of them gets each ack.
    """

    def __init__(
        self,
        ack: _Ack,
        after_ack: Callable[[list[Finished], list[Outcome], StorageError | None], None],
        schedule_retry: Callable[[], None],
    ) -> None:
        self._ack = ack
        self._after_ack = after_ack
        self._schedule_retry = schedule_retry
        self.held: dict[Slot, deque[Finished]] = {}
        #: by the `id()` of the batch
        self.taken: dict[int, list[Finished]] = {}

    def add_slot(self, slot: Slot) -> None:
        # A new dict, because other threads may be iterating over the old one.
        self.held = {**self.held, slot: deque()}

    def hold(self, slot: Slot, finished: Finished) -> None:
        self.held[slot].append(finished)

    def jobs_of(self, slot: Slot) -> list[Job]:
        """Returns the jobs whose acks the slot holds."""
        return [job for job, _ in self.held[slot].copy()]

    def jobs(self) -> list[Job]:
        """Returns all jobs whose acks have not reached the engine. A job may be listed twice if
        another thread takes its ack during this call."""
        pending: list[Finished] = []
        for held in self.held.values():
            pending += held.copy()
        for batch in self.taken.copy().values():
            pending += batch
        return [job for job, _ in pending]

    def discard(self, slot: Slot) -> None:
        """Drops the acks that the slot holds. Their jobs run again when the leases have expired."""
        self.held[slot].clear()

    def send(self, slot: Slot, last: Finished | None = None) -> None:
        """Sends the acks that the slot holds, plus the ack `last` if given. The heartbeat thread
        may take a held ack first, but `last` is always sent by the calling thread."""
        if last is not None or self.held[slot]:
            self.send_taken(slot, self.take(slot, last))

    def take(self, slot: Slot, last: Finished | None) -> list[Finished]:
        """Makes a batch of the slot's acks. It must reach `send_taken`, `forget` or `put_back`."""
        batch: list[Finished] = []
        self.taken[id(batch)] = batch
        held = self.held[slot]
        while held:
            try:
                batch.append(held.popleft())
            except IndexError:  # Another thread has just taken the last ack.
                break
        if last is not None:
            batch.append(last)
        return batch

    def send_taken(self, slot: Slot, batch: list[Finished], ack: _Ack | None = None) -> None:
        """`ack` replaces the usual call to the engine."""
        try:
            outcomes, problem = (ack or self._ack)(batch) if batch else ([], None)
        except BaseException:
            self.put_back(slot, batch)
            raise
        self.forget(batch)
        self._after_ack(batch, outcomes, problem)

    def forget(self, batch: list[Finished]) -> None:
        """Notes that the engine has the acks."""
        del self.taken[id(batch)]

    def put_back(self, slot: Slot, batch: list[Finished]) -> None:
        """Lets the slot hold acks that could not be sent, since their handlers have done their
        work. Its next ack or the heartbeat thread sends them again."""
        self.held[slot].extendleft(reversed(batch))
        self.forget(batch)
        self._schedule_retry()
