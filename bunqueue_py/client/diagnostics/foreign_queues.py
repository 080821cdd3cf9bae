"""Warns when a call gets a `Queue` of one manager, but adds the jobs to another manager."""

from __future__ import annotations

from bunqueue_py._util.setting_warnings import warn_once
from bunqueue_py.client.lifecycle import harness_override
from bunqueue_py.engines.interface import Engine
from bunqueue_py.storage.choice import checked_storage, storage_key
from bunqueue_py.storage.postgres import PostgresStorage


def location_of(source: object, engine: Engine) -> str:
    """Returns a key for the place where a manager stores its jobs: its file, PostgreSQL schema, or
    engine in memory. Managers with different keys cannot see each other's jobs."""
    storage = checked_storage(source)
    if isinstance(storage, PostgresStorage):
        # Leave out the address, since different addresses may lead to the same database.
        return f"schema {storage.schema}"
    return f"memory {id(engine)}" if storage is None else str(storage_key(storage))


def warn_of_foreign_queue(engine: Engine, queue: str) -> None:
    # Do not warn in tests. A test may pass the application's `Queue` to its `Harness` only to give
    # the queue's name.
    if engine.is_harness or harness_override.running_suites:
        return
    if not any(getattr(worker, "_queue", None) == queue for worker in engine.attached()):
        warn_once(
            f"the Queue {queue!r} belongs to another manager than the one that gets these jobs, so "
            "its workers will not see them: add them with queue.manager, or give only its name"
        )
