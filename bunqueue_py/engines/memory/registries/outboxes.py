"""`Outboxes`: the engine's state of the outbox tables, into which applications write jobs."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable

from sortedcontainers import SortedSet

ALIAS_KIND = "alias"
OUTBOX_KIND = "outbox"
RECEIPT_KIND = "receipt"
DELETED_BY_ADDS = "deleted by adds"
"""The value that the file stores for a database in `Outboxes.deleted_by_adds`. For any other
database with an outbox, it stores `True`."""
_REMEMBERED = 100_000


class Outboxes:
    """The databases with an outbox, and the rows that were taken from them. The relay sets the
    name and the functions, and its lock guards the receipts."""

    def __init__(self) -> None:
        #: The name by which outbox rows address this engine, in their column `target`.
        self.name = ""
        #: Starts polling a database for an outbox row whose transaction has not committed yet.
        self.watch: Callable[[str, str], None] = lambda database, row_id: None
        #: Enqueues the jobs of all committed outbox rows now, on the caller's thread.
        self.take_committed: Callable[[], object] = lambda: None
        #: like `take_committed`, but skips a locked database instead of raising; used by lookups
        self.catch_up: Callable[[], object] = lambda: None
        self.databases: set[str] = set()
        #: The databases in which a write by the engine could make the application's transactions
        #: fail. Each maps to the ids of enqueued rows, which the application's next add deletes.
        self.deleted_by_adds: dict[str, list[str]] = {}
        #: by database, the ids of rows whose jobs are in the queue, and that may still be in the
        #: outbox
        self.receipts: dict[str, set[str]] = {}
        #: The job id of each recently enqueued row, by the row's id. The two ids differ only if the
        #: row's job duplicated an existing job.
        self.ids: OrderedDict[str, str] = OrderedDict()
        #: The ids of the rows that duplicated an existing job, and for which the file stores that
        #: job's id. The oldest comes first.
        self.stored_aliases: SortedSet[str] = SortedSet()

    def add_receipt(self, row_id: str, database: str, job_id: str) -> None:
        """Records that the outbox row was enqueued as `job_id`, so that it is not enqueued
        twice."""
        self.receipts.setdefault(database, set()).add(row_id)
        self.ids[row_id] = job_id
        if len(self.ids) > _REMEMBERED:
            self.ids.popitem(last=False)
