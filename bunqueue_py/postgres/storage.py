"""`PostgresStorage`: where a manager finds its database, also from Django's settings."""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from copy import copy
from importlib import import_module
from typing import Any
from urllib.parse import quote, urlencode

from bunqueue_py._arguments import shown, to_ms
from bunqueue_py.core.model.checks import checked_bool, checked_int
from bunqueue_py.core.util.process import in_django_test
from bunqueue_py.errors import ValidationError
from bunqueue_py.managers.addresses import address_and_schema, checked_address, split_schema
from bunqueue_py.types import Duration

# -- django databases ------------------------------------------------------------------------------
# Reads a database of Django's setting `DATABASES`, for `PostgresStorage.from_django`.
#
# Django is imported only inside functions, because the storage may be created in the settings.


_DRIVER_ARGUMENTS = frozenset(
    "autocommit connection_factory context cursor_factory prepare_threshold row_factory".split()
)
"""The connection parameters that are meant for psycopg itself. They are left out of the URL,
because libpq does not know them."""


class _Url(str):
    """Hides its password from error reports, which show the `repr` of local variables."""

    def __repr__(self) -> str:
        return "'postgresql://...'"


class DjangoDatabase:
    """The database to which an alias in Django's `DATABASES` currently points. Creating this object
    opens no connection, and raises `ValidationError` unless the database is PostgreSQL."""

    def __init__(self, alias: str) -> None:
        self._place = f"PostgresStorage.from_django({alias!r})"
        self._connection = self._find_connection(alias)
        self._name = self._connection.settings_dict["NAME"]
        self._close_manager: Callable[[], object] | None = None
        self._is_released = False

    def _find_connection(self, alias: str) -> Any:
        try:
            connections = import_module("django.db").connections
        except ImportError as error:
            raise ValidationError(f"{self._place} needs Django: {error}") from None
        try:
            if alias not in connections:
                raise ValidationError(
                    f"{self._place}: DATABASES has no such alias. It has {', '.join(connections)}"
                )
            connection = connections[alias]
        except import_module("django.core.exceptions").ImproperlyConfigured as error:
            raise ValidationError(f"{self._place}: {error}") from None
        if connection.vendor != "postgresql":
            raise ValidationError(
                f"{self._place} needs a PostgreSQL database, but its ENGINE is "
                f"{connection.settings_dict['ENGINE']!r}: name another alias, or keep the jobs in "
                'a file, such as BASE_DIR / "jobs.db"'
            )
        return connection

    @property
    def is_for_tests(self) -> bool:
        """Whether this is a test database or a clone of one. Django has no flag for that, so this
        checks the database's name."""
        test = self._connection.settings_dict["TEST"]
        if mirror := test["MIRROR"]:
            test = import_module("django.db").connections[mirror].settings_dict["TEST"]
        return str(self._name).startswith(test["NAME"] or "test_")

    def address(self) -> str:
        """The URL for libpq. Raises `ValidationError` if a test would reach the real database."""
        if (in_django_test() or self._is_blocked_by_pytest()) and not self.is_for_tests:
            raise ValidationError(
                f"{self._place}: a test would use the real queue, because {self._name!r} is not a "
                "test database. Django creates one after it has imported the tests, and only if a "
                "test asks for it: use a TestCase that lists the alias in `databases`, pytest's "
                "django_db, or a Harness"
            )
        try:
            return _Url("postgresql://?" + urlencode(self._parameters(), quote_via=quote))
        except import_module("django.core.exceptions").ImproperlyConfigured as error:
            raise ValidationError(f"{self._place}: {error}") from None

    def credentials(self) -> dict[str, Any]:
        """The user and password that Django would connect with now. A database backend with
        short-lived credentials returns new ones from time to time."""
        return {
            name: value
            for name, value in self._parameters().items()
            if name in ("user", "password")
        }

    def _is_blocked_by_pytest(self) -> bool:
        # pytest-django blocks database access by replacing `ensure_connection` as soon as Django's
        # apps are loaded. That reveals a test run even while tests are being collected, when
        # Django's test environment is not set up yet.
        module: str = getattr(self._connection.ensure_connection, "__module__", "")
        return module.startswith("pytest_django.")

    def _parameters(self) -> dict[str, Any]:
        # Use `get_connection_params` rather than the raw settings. It leaves out the options that
        # only Django understands, and a custom database backend may add credentials in it.
        parameters = {
            name: value
            for name, value in self._connection.get_connection_params().items()
            if name not in _DRIVER_ARGUMENTS and value is not None
        }
        if role := self._connection.settings_dict["OPTIONS"].get("assume_role"):
            options = parameters.get("options", os.environ.get("PGOPTIONS", ""))
            parameters["options"] = f"{options} -c role=" + re.sub(r"[\s\\]", r"\\\g<0>", role)
        return parameters

    @property
    def is_outdated(self) -> bool:
        """Whether a test runner has switched the alias to another database since this object was
        created, or has caused this database's manager to be closed."""
        return self._is_released or self._connection.settings_dict["NAME"] != self._name

    def release_to_test_runner(self, close_manager: Callable[[], object]) -> None:
        """If this is a test database, arranges that `close_manager` is called before Django clones
        or drops the database. PostgreSQL refuses both while a manager is connected."""
        if not self.is_for_tests:
            return
        self._close_manager = close_manager
        import_module("django.db.backends.signals").connection_created.connect(self._on_connection)

    def _on_connection(self, connection: Any, **kwargs: Any) -> None:
        # Django has no signal for cloning or dropping a database. But it opens a connection without
        # a database name whenever it creates, clones or drops a test database.
        if connection.settings_dict["NAME"] is None and self._close_manager is not None:
            self._is_released = True
            self._close_manager()


# -- postgres --------------------------------------------------------------------------------------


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
