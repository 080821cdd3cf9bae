"""Turns the argument `storage` into a storage object, without importing an engine.

`configure()` and `Tasks` load this module. So it names `Storage` and `MemoryStorage` through the
package, which imports them and the model of jobs only for an argument that may be a storage.
"""

from __future__ import annotations

import os
from collections.abc import Hashable
from typing import TypeGuard

from typing_extensions import TypeIs

import bunqueue_py
from bunqueue_py.core.util.values import is_instance_without_import
from bunqueue_py.errors import ValidationError
from bunqueue_py.managers.addresses import check_no_url_object, is_postgres_address, without_address
from bunqueue_py.managers.file_paths import absolute
from bunqueue_py.types import PathInput


def is_sqlite(storage: object) -> TypeIs[bunqueue_py.SqliteStorage]:
    return is_instance_without_import(storage, "bunqueue_py.sqlite.storage.SqliteStorage")


def is_postgres(storage: object) -> TypeIs[bunqueue_py.PostgresStorage]:
    return is_instance_without_import(storage, "bunqueue_py.postgres.storage.PostgresStorage")


def is_own_storage(storage: object) -> TypeGuard[bunqueue_py.Storage]:
    """Whether this is a `Storage` of the application's, rather than one of the library's."""
    is_storage = hasattr(storage, "commit") and isinstance(storage, bunqueue_py.Storage)
    return is_storage and not (
        isinstance(storage, type) or _is_memory(storage) or is_sqlite(storage)
    )


def is_path(storage: object) -> TypeGuard[PathInput]:
    """Whether this names an SQLite file. An application's storage may be path-like too."""
    return isinstance(storage, (str, bytes, os.PathLike)) and not is_own_storage(storage)


def _is_memory(storage: object) -> bool:
    # A subclass of `MemoryStorage` that has a `commit` of its own means to keep its jobs.
    commit = getattr(type(storage), "commit", None)
    return storage is None or (commit is not None and commit is bunqueue_py.MemoryStorage.commit)


def checked_storage(
    storage: object,
) -> bunqueue_py.Storage | bunqueue_py.PostgresStorage | None:
    """Returns the storage for that argument of `QueueManager`; `None` for memory."""
    if _is_memory(storage):
        return None
    if is_sqlite(storage) or is_postgres(storage):
        return storage
    if is_postgres_address(storage):
        return bunqueue_py.PostgresStorage(str(storage))
    if is_path(storage):
        # Check the path here, so that an error names the argument `storage`.
        absolute(storage, "storage")
        return bunqueue_py.SqliteStorage(storage)
    if is_own_storage(storage):
        return storage
    check_no_url_object(storage, "storage")
    methods = [name for name in vars(bunqueue_py.Storage) if name[0] != "_"]
    missing = [name for name in methods if not hasattr(storage, name)]
    if 0 < len(missing) <= 2:
        raise ValidationError(
            f"{type(storage).__name__} is no Storage, because it lacks these methods: "
            f"{', '.join(missing)}"
        )
    raise ValidationError(
        "storage must be None or MemoryStorage() for memory, a path or SqliteStorage(path), "
        "an object with the methods of Storage, "
        f"a postgresql:// address or PostgresStorage(address), not {without_address(storage)}"
    )


def storage_key(storage: object) -> Hashable:
    """Returns a value that is equal for arguments that name the same file, schema or object."""
    checked = checked_storage(storage)
    if is_postgres(checked):
        return checked._key
    if is_sqlite(checked):
        return os.path.realpath(checked._path)
    return storage if checked is None else id(checked)


def location_of(source: object, engine: object) -> str:
    """Returns a key for the place where a manager stores its jobs: its file, PostgreSQL schema, or
    engine in memory. Managers with different keys cannot see each other's jobs."""
    storage = checked_storage(source)
    if is_postgres(storage):
        # Leave out the address, since different addresses may lead to the same database.
        return f"schema {storage.schema}"
    return f"memory {id(engine)}" if storage is None else str(storage_key(storage))
