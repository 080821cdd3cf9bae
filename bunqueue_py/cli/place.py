"""`Place`: the file that a command is about, and the ways to reach its queues."""

from __future__ import annotations

import os
import sys
from argparse import Namespace
from typing import Any, NoReturn

from ..config import ManagerConfig
from ..default_manager import DATA_PATH
from ..errors import SerializationError, StorageError, ValidationError
from ..join.channel import HAS_SOCKETS
from ..manager import QueueManager
from ..model.import_path import import_object
from ..readonly import ReadonlyManager
from ..serializers import JsonSerializer, Serializer
from ..storage.sqlite.connection import read_header
from ..storage.sqlite.database import VERSION, read_meta
from ..storage.sqlite.ownership import read_owner
from ..storage.sqlite.paths import absolute
from ..storage.sqlite.reader import Reader
from ..storage.sqlite.storage import SqliteStorage
from .output import say

ANSWER_TIMEOUT = 10
"""Seconds after which a command gives up on an owner that stands still."""


def import_from_here(path: str) -> Any:
    """Imports `module:name`, also from the current folder, as `python -m` would."""
    module, _, name = path.partition(":")
    if not all(part.isidentifier() for part in f"{module}.{name}".split(".")):
        raise ValidationError(f"{path!r} is not MODULE:NAME, such as shop.jobs:tasks")
    if os.getcwd() not in sys.path:
        sys.path.insert(0, os.getcwd())
    try:
        return import_object(path)
    except (ModuleNotFoundError, AttributeError) as error:
        # an error inside the module keeps its traceback
        if f".{error.name}." not in f".{module}.{name}.":
            raise
        raise ValidationError(f"{path} cannot be imported: {error}") from None


class _MissingSerializer:
    """Has the name of the file's serializer, so that all but data and results can be used. The
    command does not unpickle anything unless it is asked to."""

    def __init__(self, name: str) -> None:
        self.name = name

    def dumps(self, value: object) -> NoReturn:
        raise SerializationError(
            f"the file uses the serializer {self.name!r}: name it with --serializer MODULE:NAME"
        )

    def loads(self, data: bytes) -> NoReturn:
        self.dumps(data)


class Place:
    """An existing file of queues. Raises `StorageError` for any other, and creates none."""

    def __init__(self, given: Namespace) -> None:
        path = os.environ.get(DATA_PATH) if given.at is None else given.at
        if not path:
            raise ValidationError(f"name the queues' file with --at FILE, or set {DATA_PATH}")
        self.path = os.path.realpath(absolute(path, "--at"))
        name, self._version = Reader(self.path).read(
            lambda connection: (
                read_meta(connection, "serializer"),
                read_header(connection).version,
            )
        )
        serializer: Serializer = JsonSerializer()
        if given.serializer is not None:
            serializer = import_from_here(given.serializer)
        elif name not in (None, serializer.name):
            serializer = _MissingSerializer(str(name))
        # The application's settings are not in the file. With the defaults, a command that opens it
        # would delete what the application keeps.
        self._config = ManagerConfig(
            serializer=serializer,
            keep_completed=None,
            keep_logs_jobs=1_000_000,
            completed_metrics_days=366,
            max_timeline=1_000,
        )
        #: why `reading` could not join an owner the last time
        self.not_joined: str | None = None

    def joining(self, patience: float) -> QueueManager:
        """Joins the owner, and waits that many seconds for one."""
        storage = SqliteStorage(self.path, lock_timeout=patience, answer_timeout=ANSWER_TIMEOUT)
        return QueueManager(storage, config=self._config, share="join")

    def reading(self) -> QueueManager | ReadonlyManager:
        """The live queues if their owner can be joined, else a view of the file."""
        self.not_joined = None
        owner = read_owner(f"{self.path}.lock")
        why = f"{owner} has opened it without share=True"
        # also if its pid is unknown here: it may run in another container
        if owner.shared:
            try:
                return self.joining(0.001)
            except StorageError as error:
                why = f"{owner} cannot be joined: {error}"
        self.not_joined = why if owner.may_live else "no process has it open"
        return QueueManager.open_readonly(self.path, self._config.serializer)

    def changing(self) -> QueueManager:
        """Joins the owner, or opens the file so that a service which starts meanwhile can join."""
        storage = SqliteStorage(self.path, lock_timeout=1, answer_timeout=ANSWER_TIMEOUT)
        manager = QueueManager(storage, config=self._config, share=HAS_SOCKETS)
        if self._version < VERSION:
            say(f"the file was migrated; older releases need {self.path}.v{self._version}.bak")
        return manager
