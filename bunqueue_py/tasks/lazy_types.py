"""The classes that signatures of this package name without importing them. See `_lazy_types`."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from bunqueue_py.client.base_manager import BaseManager as BaseManager
    from bunqueue_py.client.manager import QueueManager as QueueManager
    from bunqueue_py.client.queue import Queue as Queue
    from bunqueue_py.storage.base import Storage as Storage
    from bunqueue_py.storage.postgres import PostgresStorage as PostgresStorage
    from bunqueue_py.tasks.registry import Tasks as Tasks
    from bunqueue_py.workers.worker import Worker as Worker
else:
    from bunqueue_py._lazy_types import __getattr__ as __getattr__
