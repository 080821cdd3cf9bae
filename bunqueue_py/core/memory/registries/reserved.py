"""`Reserved`: the queues that an add-on keeps in the engine's last shard, such as the deliveries of
webhooks. The engine saves and repairs their jobs, but no operation, limit or total meets them."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Protocol

from bunqueue_py.core.engine.health import Condition
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.model.rows import JobRow
from bunqueue_py.core.storage import StoredTail

RESERVED_KIND = "webhook"
"""The `kind` of the stored rows that describe the reserved queues."""


class Tenant(Protocol):
    """The add-on that owns the reserved queues."""

    def __len__(self) -> int:
        """Returns the number of its queues."""

    def restore(self, key: str, body: Any, now: int) -> None:
        """Adds a queue from its stored row."""

    def restore_job(self, row: JobRow) -> bool:
        """Takes a stored job if it belongs to one of the queues. `index_all` must follow."""

    def restore_tail(self, name: str, stored: StoredTail) -> bool:
        """Takes a stored tail if it belongs to one of the queues. `index_all` must follow."""

    def count_in_tails(self) -> int:
        """Returns the number of its jobs that are only in the file. Needs no lock."""

    def index_all(self) -> None:
        """Fills the queues from the records."""

    def rebuild(self) -> None:
        """Repairs the shard after an exception has interrupted a change."""


class Reserved:
    """Guarded by the lock of its shard. It is empty until the engine has loaded the add-on."""

    #: Loads the add-on if necessary, and returns it. The caller holds no lock.
    load: Callable[[], Tenant]

    def __init__(self) -> None:
        self.tenant: Tenant | None = None
        self.records: dict[str, JobRecord] = {}
        #: Gets each completed job of the application, with the time and its result. Other events
        #: are found by their job's id, but a completed job may be deleted by then.
        self.on_completed: Callable[[JobRecord, int, bytes | None], None] | None = None
        #: Returns the add-on's problems for `health()`. The caller holds no lock.
        self.conditions: Callable[[], Sequence[Condition]] = tuple

    def __len__(self) -> int:
        return 0 if self.tenant is None else len(self.tenant)

    def count_jobs(self) -> int:
        """Returns the number of the queues' jobs, in memory and in tails."""
        return 0 if self.tenant is None else len(self.records) + self.tenant.count_in_tails()
