"""`Location`: the file or database that a command works on, and how to open it."""

from __future__ import annotations

import os
import sys
from argparse import Namespace
from importlib import import_module
from typing import Any, NoReturn

from bunqueue_py.cli.output import say
from bunqueue_py.client.default_manager import DATA_PATH
from bunqueue_py.client.manager import QueueManager
from bunqueue_py.client.readonly import ReadonlyManager
from bunqueue_py.config import ManagerConfig
from bunqueue_py.errors import SerializationError, StorageError, ValidationError
from bunqueue_py.model.import_path import import_object
from bunqueue_py.serializers import JsonSerializer, Serializer
from bunqueue_py.storage.postgres import PostgresStorage, is_postgres_address
from bunqueue_py.storage.sqlite.connection import read_header
from bunqueue_py.storage.sqlite.database import VERSION, read_meta
from bunqueue_py.storage.sqlite.ownership import read_owner
from bunqueue_py.storage.sqlite.paths import absolute
from bunqueue_py.storage.sqlite.reader import Reader
from bunqueue_py.storage.sqlite.storage import SqliteStorage

ANSWER_TIMEOUT = 10
"""Seconds after which a command gives up on an owner or a server that does not answer."""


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
    """Has the name of the stored serializer, so that all but data and results can be used. The
    command does not unpickle anything unless it is asked to."""

    def __init__(self, name: str) -> None:
        self.name = name

    def dumps(self, value: object) -> NoReturn:
        raise SerializationError(
            f"the queues use the serializer {self.name!r}: name it with --serializer MODULE:NAME"
        )

    def loads(self, data: bytes) -> NoReturn:
        self.dumps(data)


def _config_for(args: Namespace, stored_serializer: object) -> ManagerConfig:
    serializer: Serializer = JsonSerializer()
    if args.serializer is not None:
        serializer = import_from_here(args.serializer)
    elif stored_serializer not in (None, serializer.name):
        serializer = _MissingSerializer(str(stored_serializer))
    # The application's settings are not stored. With the defaults, a command that opens a file
    # would delete what the application keeps.
    return ManagerConfig(
        serializer=serializer,
        keep_completed=None,
        keep_logs_jobs=1_000_000,
        completed_metrics_days=366,
        max_timeline=1_000,
    )


def find_location(args: Namespace) -> Location:
    """Raises `StorageError` if there is no such file or schema. Never creates one."""
    where = os.environ.get(DATA_PATH) if args.at is None else args.at
    if not where:
        raise ValidationError(
            f"name the queues with --at postgresql://... or --at FILE, or set {DATA_PATH}"
        )
    return (
        DatabaseLocation(where, args) if is_postgres_address(where) else FileLocation(where, args)
    )


def database_at(address: str) -> PostgresStorage:
    """Disables maintenance tasks, which need the application's settings."""
    try:
        import_module("bunqueue_py.engines.postgres.connection")
    except ImportError as error:
        raise ValidationError(str(error)) from None
    return PostgresStorage(address, timeout=ANSWER_TIMEOUT, duties=False)


class DatabaseLocation:
    """An existing schema of queues."""

    why_not_connected = None

    def __init__(self, address: str, args: Namespace) -> None:
        self._storage = database_at(address)
        self._config = _config_for(args, self._require_schema())

    def _require_schema(self) -> str:
        """Raises `StorageError` if the schema is missing. Returns the name of its serializer."""
        from bunqueue_py.engines.postgres.connection import Address
        from bunqueue_py.engines.postgres.schema import stored_serializer

        name = stored_serializer(self._storage)
        if name is None:
            raise StorageError(
                f"{Address(self._storage._address)} has no queues in schema "
                f"{self._storage.schema!r}: start the application once, or name its schema with "
                "?schema=... in the address"
            )
        return name

    def open_for_writing(self) -> QueueManager:
        # `web` and `--watch` may outlast the schema, and a manager would create it again
        self._require_schema()
        return QueueManager(self._storage, config=self._config)

    open_for_reading = open_for_writing


class FileLocation:
    """An existing file of queues."""

    def __init__(self, path: str, args: Namespace) -> None:
        self.path = os.path.realpath(absolute(path, "--at"))
        name, self._version = Reader(self.path).read(
            lambda connection: (
                read_meta(connection, "serializer"),
                read_header(connection).version,
            )
        )
        self._config = _config_for(args, name)
        #: why `open_for_reading` could not connect to an owner the last time
        self.why_not_connected: str | None = None

    def connect(self, timeout: float) -> QueueManager:
        """Connects to the owner, waiting up to `timeout` seconds for one."""
        storage = SqliteStorage(self.path, lock_timeout=timeout, answer_timeout=ANSWER_TIMEOUT)
        return QueueManager(storage, config=self._config, share="join")

    def open_for_reading(self) -> QueueManager | ReadonlyManager:
        """Connects to the owner if possible, and otherwise opens a read-only view of the file."""
        self.why_not_connected = None
        owner = read_owner(f"{self.path}.lock")
        why = f"{owner} has opened it without share=True"
        # even if its pid is unknown here: it may run in another container
        if owner.shared:
            try:
                return self.connect(0.001)
            except StorageError as error:
                why = f"cannot connect to the owner, {owner}: {error}"
        self.why_not_connected = why if owner.may_live else "no process has it open"
        return QueueManager.open_readonly(self.path, self._config.serializer)

    def open_for_writing(self) -> QueueManager:
        """Connects to the owner, or becomes the owner, so that a service can still start."""
        storage = SqliteStorage(self.path, lock_timeout=1, answer_timeout=ANSWER_TIMEOUT)
        manager = QueueManager(storage, config=self._config, share=True)
        if self._version < VERSION:
            say(f"the file was migrated; older releases need {self.path}.v{self._version}.bak")
        return manager


Location = FileLocation | DatabaseLocation
