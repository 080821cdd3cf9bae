"""Reads a database of Django's setting `DATABASES`, for `PostgresStorage.from_django`.

Django is imported only inside functions, because the storage may be created in the settings.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from importlib import import_module
from typing import Any
from urllib.parse import quote, urlencode

from bunqueue_py.core.util.callers import in_django_test
from bunqueue_py.errors import ValidationError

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
