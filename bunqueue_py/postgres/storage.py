"""`PostgresStorage`: where a manager finds its database."""

from __future__ import annotations

from collections.abc import Callable
from copy import copy
from typing import Any

from bunqueue_py._arguments import shown, to_ms
from bunqueue_py.core.model.checks import checked_bool, checked_int
from bunqueue_py.errors import ValidationError
from bunqueue_py.managers.addresses import address_and_schema, checked_address, split_schema
from bunqueue_py.postgres.django_databases import DjangoDatabase
from bunqueue_py.types import Duration

MAX_TIMEOUT_MS = 300_000
"""The largest allowed `timeout`. The server remembers each write for much longer than this, so it
recognizes a retry of the write and does not apply it twice."""


class PostgresStorage:
    """Keeps the jobs in a PostgreSQL database, for any number of processes and machines.
    `QueueManager("postgresql://...")` is short for this with its defaults.

    - `address`: a URL, as for `psql`.
    - `schema`: contains all tables, and is created if it is missing; by default the address's
      `?schema=`, or "bunqueue".
    - `connections` (1 to 1,000): how many calls this process can make at once.
    - `timeout` (up to 300 s): how long a call is tried before it raises `StorageError`.
    - `listen_address`: a direct address of the same database that bypasses a pooler such as
      PgBouncer, for LISTEN.
    - `duties=False`: leaves deadlines, schedules, webhooks and clean-up to other processes.

    >>> PostgresStorage("postgresql://ann:secret@db/shop", schema="jobs")
    PostgresStorage('postgresql://...', schema='jobs')
    """

    _reads_only = False
    """Whether the manager must neither migrate nor write. Set by CLI commands that only read."""
    _upgrades = True
    """Whether the manager may upgrade the schema. False for a CLI command that only listens for
    events. Such a command cannot use `_reads_only`, because registering a listener is a write."""
    _credentials: Callable[[], dict[str, Any]] | None = None
    """Returns the user and password for a new connection, in place of those of the address."""

    def __init__(
        self,
        address: str,
        *,
        schema: str | None = None,
        connections: int = 8,
        timeout: Duration = 30,
        listen_address: str | None = None,
        duties: bool = True,
    ) -> None:
        self._address, self.schema = address_and_schema(address, schema)
        if listen_address is None:
            self._listen_address = None
        else:
            listen_address = checked_address(listen_address, "listen_address")
            self._listen_address, _ = split_schema(listen_address)
        self._connections = checked_int(connections, "connections", 1, 1_000)
        self._timeout_ms = to_ms(timeout, "timeout", zero=False)
        if self._timeout_ms > MAX_TIMEOUT_MS:
            raise ValidationError(f"timeout must be at most 300 seconds, not {shown(timeout)}")
        self._duties = checked_bool(duties, "duties")

    @staticmethod
    def from_django(
        alias: str = "default",
        *,
        schema: str | None = None,
        connections: int = 8,
        timeout: Duration = 30,
        listen_address: str | None = None,
        duties: bool = True,
    ) -> PostgresStorage:
        """Returns a storage in the database that has this alias in Django's `DATABASES`, or in
        tests, in its test database. The other arguments are those of `PostgresStorage`.

        Django's settings are read when a manager opens, so they may contain this call. The manager
        raises `ValidationError` if the alias is unknown or its database is not PostgreSQL.

        >>> PostgresStorage.from_django(schema="jobs")
        PostgresStorage.from_django('default', schema='jobs')
        """
        if not isinstance(alias, str) or "://" in alias:
            # The message leaves out the value, which may be a dict or a URL with a password.
            raise ValidationError('alias must be a key of DATABASES, such as "default"')
        settings = PostgresStorage(
            "postgresql://",
            schema=schema,
            connections=connections,
            timeout=timeout,
            listen_address=listen_address,
            duties=duties,
        )
        return AliasStorage(alias, settings)

    @property
    def _key(self) -> tuple[str, str]:
        """A value for comparing storages. It is equal if their address strings and schemas are."""
        return self._address, self.schema

    def __repr__(self) -> str:
        return f"PostgresStorage('postgresql://...', schema={self.schema!r})"


class AliasStorage(PostgresStorage):
    """What `PostgresStorage.from_django` returns: its address follows Django's settings."""

    def __init__(self, alias: str, settings: PostgresStorage) -> None:
        vars(self).update(vars(settings))
        self._alias = alias

    @property
    def _address(self) -> str:  # type: ignore[override]
        return self._database().address()

    @property
    def _credentials(self) -> Callable[[], dict[str, Any]]:  # type: ignore[override]
        return self._database().credentials

    @property
    def _key(self) -> tuple[str, str]:
        return self._alias, self.schema

    def _database(self) -> DjangoDatabase:
        return DjangoDatabase(self._alias)

    def _fixed_to(self, database: DjangoDatabase) -> PostgresStorage:
        """Returns a storage whose address no longer changes, since all connections of a manager
        must reach one database."""
        storage = PostgresStorage("postgresql://")
        vars(storage).update(vars(self), _address=database.address())
        storage._credentials = database.credentials
        if database.is_for_tests:
            # `listen_address` points to the real database, which a test must not use.
            storage._listen_address = None
        return storage

    def __repr__(self) -> str:
        return f"PostgresStorage.from_django({self._alias!r}, schema={self.schema!r})"


def read_only_copy(storage: PostgresStorage) -> PostgresStorage:
    storage = copy(storage)
    storage._reads_only = True
    return storage


def copy_without_upgrades(storage: PostgresStorage) -> PostgresStorage:
    storage = copy(storage)
    storage._upgrades = False
    return storage
