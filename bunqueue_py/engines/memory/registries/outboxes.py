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
        #: the value of the column `target` in rows for this engine
        self.name = ""
        #: tells the relay of a row that is not committed yet
        self.watch: Callable[[str, str], None] = lambda database, row_id: None
        #: has the relay take the committed rows now, on the caller's thread
        self.take_committed: Callable[[], object] = lambda: None
        #: like `take_committed`, but skips a locked database instead of raising; used by lookups
        self.catch_up: Callable[[], object] = lambda: None
        self.databases: set[str] = set()
        #: For each database that the relay must not write to, the ids of the rows that the
        #: application's next add deletes.
        self.deleted_by_adds: dict[str, list[str]] = {}
        #: by database, the ids of rows whose jobs are in the queue, and that may still be in the
        #: outbox
        self.receipts: dict[str, set[str]] = {}
        #: row id -> job id, for the latest rows. The two differ only for a duplicate
        self.ids: OrderedDict[str, str] = OrderedDict()
        #: the ids of the rows that were duplicates and whose job ids are in the file, oldest first
        self.stored_aliases: SortedSet[str] = SortedSet()

    def add_receipt(self, row_id: str, database: str, job_id: str) -> None:
        """Notes that the row was taken, and which job it has become."""
        self.receipts.setdefault(database, set()).add(row_id)
        self.ids[row_id] = job_id
        if len(self.ids) > _REMEMBERED:
            self.ids.popitem(last=False)
