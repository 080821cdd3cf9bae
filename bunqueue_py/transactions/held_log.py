"""`HeldLog`: what one open transaction of the application has done with held jobs."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import TYPE_CHECKING

from bunqueue_py.core.util.locks import unranked_lock

if TYPE_CHECKING:
    from bunqueue_py.core.api.manager import Manager
    from bunqueue_py.transactions.held_adds import HeldAdd, HeldJob


class HeldLog:
    """The adds and withdrawals of a transaction, in order. A savepoint is a position in the log.

    A rollback marks adds as dropped and jobs as no longer withdrawn, since the logs of several
    databases can have the same entry. Leaf: a coroutine may add a job on another thread.
    """

    def __init__(self) -> None:
        #: the first error of the adds that the end of this transaction has released
        self.error: Exception | None = None
        self._entries: list[HeldAdd | list[HeldJob]] = []
        self._savepoints: dict[str, int] = {}
        #: `None` while the transaction is open
        self._is_committed: bool | None = None
        self._lock = unranked_lock()
        #: Finds jobs by the keys of `keys_of`. It is filled only when the application looks a job
        #: up, and may have jobs that are dropped or withdrawn.
        self._index: dict[tuple[object, object], list[HeldJob]] = defaultdict(list)
        self._indexed = 0

    def __len__(self) -> int:
        return len(self._entries)

    def keep(self, add: HeldAdd) -> None:
        """Keeps the add until the transaction ends. Another thread may just have ended it."""
        with self._lock:
            if self._is_committed is None:
                self._entries.append(add)
                return
        if not self._is_committed:
            add.is_dropped = True
        elif error := _note_commit([add]):
            raise error

    def note_withdrawal(self, jobs: list[HeldJob]) -> None:
        with self._lock:
            self._entries.append(jobs)

    def set_savepoint(self, name: str) -> None:
        self._savepoints[name] = len(self._entries)

    def release_savepoint(self, name: str) -> None:
        self._savepoints.pop(name, None)

    def roll_back_to(self, name: str) -> None:
        """Undoes all entries since the savepoint, unless it is older than this log."""
        if name in self._savepoints:
            self._undo(self._savepoints[name])

    def _undo(self, position: int) -> None:
        with self._lock:
            undone = self._entries[position:]
            del self._entries[position:]
            self._indexed = min(self._indexed, position)
        for entry in undone:
            if isinstance(entry, list):
                for job in entry:
                    job._is_withdrawn = False
            else:
                entry.is_dropped = True

    def _adds(self, start: int = 0) -> list[HeldAdd]:
        entries = self._entries[start:]
        return [each for each in entries if not isinstance(each, list) and not each.is_dropped]

    def last_to_commit(self) -> list[HeldAdd]:
        """Returns the adds that wait for no other database, and still have a job."""
        return [add for add in self._adds() if add.open_transactions == 1 and add.unwritten()]

    def end(self, *, is_committed: bool) -> None:
        """Releases the adds, or undoes all entries. Only the first call has an effect."""
        with self._lock:
            if self._is_committed is not None:
                return
            self._is_committed = is_committed
        if not is_committed:
            self._undo(0)
        elif adds := self._adds():
            self.error = _note_commit(adds)
        # An asyncio task that has inherited the context would keep all jobs in memory.
        self._entries, self._index = [], defaultdict(list)

    def find(self, manager: Manager, *key: object) -> list[HeldJob]:
        """Returns the jobs that have one of the keys of `keys_of`, oldest first. Withdrawn jobs are
        among them."""
        wanted = _storage_of(manager), key
        with self._lock:
            start, self._indexed = self._indexed, len(self._entries)
            adds = self._adds(start)
        for add in adds:
            storage = _storage_of(add.manager)
            for job in add.jobs:
                for each in keys_of(job):
                    self._index[storage, each].append(job)
        return [job for job in self._index.get(wanted, ()) if not job._add.is_dropped]


def keys_of(job: HeldJob) -> list[tuple[str, ...]]:
    """Returns all keys by which `HeldLog.find` finds the job."""
    keys: list[tuple[str, ...]] = [("id", job._id)]
    if job.custom_id is not None:
        keys.append(("custom id", job.queue, job.custom_id))
    if job.deduplication_key is not None:
        keys.append(("key", job.queue, job.deduplication_key))
    return keys + [("waits for", other) for other in (*job.depends_on, *job.children_ids)]


def _storage_of(manager: Manager) -> object:
    """Returns a value that is equal for managers with the same jobs."""
    return manager.backend.location or manager


def _note_commit(adds: Sequence[HeldAdd]) -> Exception | None:
    # This import loads the engines' rules, which a project that adds no jobs does not need.
    from bunqueue_py.transactions.held_writes import release

    for add in adds:
        add.open_transactions -= 1
    return release([add for add in adds if not add.open_transactions])
