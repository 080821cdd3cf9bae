"""Classes for type annotations in modules that must not import them. A name such as
`lazy_types.Queue` imports its class only when the annotation is evaluated."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from bunqueue_py.client.base_manager import BaseManager as BaseManager
    from bunqueue_py.client.manager import QueueManager as QueueManager
    from bunqueue_py.client.queue import Queue as Queue
    from bunqueue_py.storage.base import Storage as Storage
    from bunqueue_py.storage.postgres import PostgresStorage as PostgresStorage
    from bunqueue_py.storage.sqlite.storage import SqliteStorage as SqliteStorage
else:
    from bunqueue_py._lazy_types import __getattr__ as __getattr__
