"""Fixes which storage an argument names, for a manager that opens later or in a worker process."""

from __future__ import annotations

import os
from typing import NamedTuple, TypeAlias

import bunqueue_py
from bunqueue_py.managers.addresses import address_and_schema, is_postgres_address
from bunqueue_py.managers.file_paths import absolute
from bunqueue_py.managers.storages import checked_storage, is_path, is_sqlite

declared_files: dict[str, str] = {}
"""The database files that the program has named by a relative path, for managers that open on first
use. Maps each file's absolute path to that relative path."""
files_of_parent: dict[str, str] = {}
"""In a worker process: the parent process's `declared_files`, which maps absolute to relative
paths. With it, a relative path names the same database file as in the parent."""


class DeclaredFile(NamedTuple):
    """The location of a database file. `given_path` is the path as the program gave it, and `path`
    is the absolute path that it resolved to at that time."""

    path: str
    given_path: str

    def __fspath__(self) -> str:
        return self.path


Declared: TypeAlias = (
    "DeclaredFile | str | bunqueue_py.Storage | bunqueue_py.PostgresStorage | None"
)
"""The `storage` argument after it has been checked. A `str` is the address of a database."""


def declare_storage(argument: object) -> Declared:
    """Checks and returns a `storage` argument. A relative path is made absolute now, before the
    program can change its working directory."""
    if argument is None:
        return None
    if is_postgres_address(argument):
        address_and_schema(str(argument), None)
        return str(argument)
    if is_path(argument):
        return _declare_file(absolute(argument, "storage"), os.fsdecode(argument))
    storage = checked_storage(argument)
    if is_sqlite(storage):
        _declare_file(storage._path, storage._given_path)
    return storage


def _declare_file(path: str, given_path: str) -> DeclaredFile:
    if not os.path.isabs(given_path):
        declared_files[path] = given_path
    return DeclaredFile(path, given_path)


def was_named_by_relative_path(storage: bunqueue_py.SqliteStorage) -> bool:
    return storage._path in declared_files or not os.path.isabs(storage._given_path)


def as_in_parent(storage: Declared) -> Declared:
    """Returns the storage, with a relative path resolved as in the parent of this worker process.

    A worker process imports the program again, in the parent's current working directory. The
    parent may have changed directory since it resolved the path. The same relative path would then
    name a different file in the worker process.
    """
    if isinstance(storage, DeclaredFile):
        return storage._replace(path=_path_in_parent(*storage))
    if is_sqlite(storage):
        storage._path = _path_in_parent(storage._path, storage._given_path)
    return storage


def _path_in_parent(path: str, given_path: str) -> str:
    by_given_path = {relative: each for each, relative in files_of_parent.items()}
    return path if path in files_of_parent else by_given_path.get(given_path, path)
