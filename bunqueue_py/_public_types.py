"""The public classes that this folder's modules name without importing them; see `_lazy_types`."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from bunqueue_py.client.readonly import ReadonlyManager as ReadonlyManager
    from bunqueue_py.engines.runtime.webhooks import Webhooks as Webhooks
    from bunqueue_py.manager import QueueManager as QueueManager
    from bunqueue_py.observe.metrics import Metrics as Metrics
    from bunqueue_py.storage.base import MemoryStorage as MemoryStorage
    from bunqueue_py.storage.postgres import PostgresStorage as PostgresStorage
    from bunqueue_py.storage.sqlite.storage import SqliteStorage as SqliteStorage
else:
    from bunqueue_py._lazy_types import __getattr__ as __getattr__
