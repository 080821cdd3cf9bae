"""`Outboxes`: the engine's state of the outbox tables, into which applications write jobs."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable

from sortedcontainers import SortedSet

ALIAS_KIND = "alias"
OUTBOX_KIND = "outbox"
RECEIPT_KIND = "receipt"
DELETED_BY_ADDS = "deleted by adds"
"""The queue's file has a metadata row for each application database with an outbox. The row has
this value if the database is in `Outboxes.deleted_by_adds`, and `True` otherwise."""
_REMEMBERED = 100_000


class Outboxes:
    """Tracks the application's databases that have an outbox table, and which outbox rows have been
    enqueued. The `Relay` sets `name` and the functions that watch and take rows. A lock of
    the `Relay` guards `receipts`."""

    #: Makes the engine load its `Relay`, unless it has one. The caller holds no lock.
    load_relay: Callable[[], object]

    def __init__(self) -> None:
        #: The name by which outbox rows address this engine, in their column `target`.
        self.name = ""
        #: Starts polling a database for an outbox row whose transaction has not committed yet.
        self.watch: Callable[[str, str], None] = lambda database, row_id: None
        #: Enqueues the jobs of all committed outbox rows now, on the caller's thread.
        self.take_committed: Callable[[], object] = lambda: None
        #: like `take_committed`, but leaves out one database, which the caller may have locked
        self.take_others: Callable[[str], object] = lambda database: None
        #: like `take_committed`, but skips a locked database instead of raising; used by lookups
        self.catch_up: Callable[[], object] = lambda: None
        self.databases: set[str] = set()
        #: The databases whose outbox rows the application deletes itself, when it next adds a job.
        #: A deletion by the engine could make the application's transactions fail there. Each
        #: database maps to the ids of the rows that have been enqueued and may be deleted.
        self.deleted_by_adds: dict[str, list[str]] = {}
        #: For each database, the ids of the rows that have been enqueued and may still be in the
        #: outbox table. This keeps a row from being enqueued twice.
        self.receipts: dict[str, set[str]] = {}
        #: The job id of each recently enqueued row, by the row's id. The two ids differ only if the
        #: row's job duplicated an existing job.
        self.ids: OrderedDict[str, str] = OrderedDict()
        #: The ids of the outbox rows whose entry in `ids` is also saved in the queue's file, oldest
        #: first. These are rows whose job duplicated an existing job.
        self.stored_aliases: SortedSet[str] = SortedSet()

    def add_receipt(self, row_id: str, database: str, job_id: str) -> None:
        """Records that the outbox row was enqueued as `job_id`, so that it is not enqueued
        twice."""
        self.receipts.setdefault(database, set()).add(row_id)
        self.ids[row_id] = job_id
        while len(self.ids) > _REMEMBERED:
            self.ids.popitem(last=False)
