"""Decides which storages a test may really use."""

from __future__ import annotations

import os
import sys
import tempfile
from collections.abc import Hashable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

import bunqueue_py
from bunqueue_py.core.api.exit_hooks import open_managers
from bunqueue_py.errors import ValidationError
from bunqueue_py.managers.storages import checked_storage, is_postgres, storage_key

_CLOCK_LAG_MS = 20
"""A file system's clock lags behind the wall clock by up to one tick of the kernel."""


@dataclass
class RealStorages:
    """The storages that exist only for tests. A worker process gets a copy of this object."""

    #: when the suite has begun, by the wall clock
    began_ms: int
    #: the folder of pytest's option `--basetemp`
    base_folder: str | None = None
    #: how many tests with the marker `real_storage` are running
    marked: int = 0
    #: Whether each temporary folder is a test's. The first answer stands, since using a folder
    #: changes its timestamps.
    _folders: dict[Path, bool] = field(default_factory=dict)

    def is_for_tests(self, storage: object) -> bool:
        """Whether jobs in that storage cannot reach the application's deployment."""
        checked = checked_storage(storage)
        if checked is None or is_declared_for_tests(storage):
            return True
        key = storage_key(checked)
        if key in _storages_of_harnesses():
            return True
        if is_postgres(checked):
            return _is_djangos_test_database(checked)
        # Only the author of another storage knows where it keeps its jobs.
        return isinstance(key, str) and self._is_temporary(Path(key))

    def note_older(self, storage: object) -> None:
        """Notes a storage that was open before the suite began, so its folder is not a test's."""
        if isinstance(key := storage_key(storage), str) and (top := _temporary_folder(Path(key))):
            self._folders.setdefault(top, False)

    def _is_temporary(self, file: Path) -> bool:
        if self.base_folder is not None and file.is_relative_to(self.base_folder):
            return True
        top = _temporary_folder(file)
        return top is not None and self._is_new(top)

    def _is_new(self, folder: Path) -> bool:
        """Whether the folder was made after the suite began. Linux does not report when a folder
        was made, so this checks that neither the folder nor an entry of it is older."""
        if folder not in self._folders:
            earliest_s = (self.began_ms - _CLOCK_LAG_MS) / 1000
            self._folders[folder] = all(each >= earliest_s for each in _change_times(folder))
        return self._folders[folder]


def _temporary_folder(file: Path) -> Path | None:
    """Returns the temporary folder that holds the file. That is the nearest child of the system's
    temporary folder, of the folder in which pytest keeps the base folders of its runs, or of the
    base folder of a process of pytest-xdist, which starts after the run's folder was made."""
    root = Path(os.path.realpath(tempfile.gettempdir()))
    for folder in file.parents[:-1]:
        if folder.parent == root or folder.parent.name.startswith(("pytest-of-", "popen-gw")):
            return folder
    return None


def _change_times(folder: Path) -> Iterator[float]:
    with suppress(FileNotFoundError):  # The test may be about to make it.
        yield folder.stat().st_ctime
        for entry in folder.iterdir():
            with suppress(FileNotFoundError):
                yield entry.lstat().st_ctime


def is_declared_for_tests(storage: object) -> bool:
    """Whether a Django backend with `"warn_in_tests": False` has that storage."""
    settings = getattr(sys.modules.get("django.conf"), "settings", None)
    if settings is None or not settings.configured:
        return False
    for entry in getattr(settings, "TASKS", {}).values():
        options = entry.get("OPTIONS", {})
        if not options.get("warn_in_tests", True):
            declared = options.get("path") or getattr(options.get("manager"), "_source", None)
            if declared is not None and storage_key(declared) == storage_key(storage):
                return True
    return False


def _storages_of_harnesses() -> list[Hashable]:
    return [storage_key(each._source) for each in open_managers() if each._is_of_harness]


def _is_djangos_test_database(storage: bunqueue_py.PostgresStorage) -> bool:
    from bunqueue_py.postgres.storage import AliasStorage

    if isinstance(storage, AliasStorage):
        return _is_test_database(storage._alias)
    settings = getattr(sys.modules.get("django.conf"), "settings", None)
    if settings is None or not settings.configured:
        return False
    parts = urlsplit(storage._address)
    name = parse_qs(parts.query).get("dbname", [unquote(parts.path[1:])])[-1]
    databases: dict[str, Any] = settings.DATABASES
    return any(
        each.get("NAME") == name and _is_test_database(alias) for alias, each in databases.items()
    )


def _is_test_database(alias: str) -> bool:
    from bunqueue_py.postgres.django_databases import DjangoDatabase

    try:
        return DjangoDatabase(alias).is_for_tests
    except ValidationError:  # The settings for tests may use SQLite.
        return False
