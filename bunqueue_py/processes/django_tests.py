"""Keeps the worker processes of a Django test away from the project's real databases and mail.

Django's test runner changes the settings only in its own process, whereas a worker process loads
them afresh. So the parent tells each new process where the test databases are.
"""

from __future__ import annotations

from functools import partial
from importlib import import_module
from typing import Any, NoReturn

from bunqueue_py.core.util.callers import in_django_test
from bunqueue_py.errors import UnrecoverableError

Databases = dict[str, dict[str, Any]]
"""For each alias in Django's `DATABASES`: the database's name, host, port and credentials."""

_ADDRESS = ("NAME", "USER", "PASSWORD", "HOST", "PORT")


def databases_of_test() -> Databases | None:
    """The databases that this process uses now; `None` outside a Django test."""
    if not in_django_test():
        return None
    configured = import_module("django.db").connections.settings
    return {alias: {key: each[key] for key in _ADDRESS} for alias, each in configured.items()}


def enter_django_test(databases: Databases) -> bool:
    """Gives this worker process the test's databases and Django's test environment, which sends no
    mail. Returns False if the settings cannot be loaded yet."""
    try:
        _ = import_module("django.conf").settings.DATABASES
    except Exception:
        # The application may configure its settings only when it is imported. The caller tries
        # again after that import.
        return False
    if not in_django_test():
        import_module("django.test.utils").setup_test_environment()
    connections = import_module("django.db").connections
    # An import may have connected to a real database already.
    connections.close_all()
    obstacles = {}
    for alias, settings in connections.settings.items():
        if settings["OPTIONS"].get("pool") and hasattr(connections[alias], "close_pool"):
            connections[alias].close_pool()
        obstacles[alias] = _obstacle(settings, databases.get(alias))
        settings.update(databases.get(alias, {}))
    _guard(connections, obstacles)
    return True


def _obstacle(settings: dict[str, Any], of_test: dict[str, Any] | None) -> str | None:
    """Why this process must not use the database with those settings; `None` if it may."""
    name = str((of_test or settings)["NAME"])
    if name == ":memory:" or "mode=memory" in name:
        return (
            "it is in the memory of the test's process. Give it a file with "
            '"TEST": {"NAME": "test.sqlite3"} in DATABASES, or run the task on the Harness'
        )
    # Django's test runner creates only the test databases that its tests ask for. So a name that
    # the runner has not changed is the real database, unless it is also the configured test name.
    if name == str(settings["NAME"]) and name != str(settings["TEST"]["NAME"]):
        return (
            "it is not a test database. Use a TransactionTestCase that lists it in `databases`, "
            "or pytest's django_db(transaction=True)"
        )
    return None


def _guard(connections: Any, obstacles: dict[str, str | None]) -> None:
    """Makes Django refuse to connect to each database for which `obstacles` has a reason. Tasks
    that do not use such a database can still run. Django's hook for queries is not enough, because
    `copy`, `callproc` and the driver's own cursor bypass it."""
    create_connection = connections.create_connection

    def guarded(connection: Any) -> Any:
        obstacle = obstacles.get(connection.alias)
        if obstacle is not None:
            connection.connect = partial(_refuse, connection.alias, obstacle)
        return connection

    # Django creates connection objects for each thread. Guard all future ones, and those that this
    # thread already has.
    connections.create_connection = lambda alias: guarded(create_connection(alias))
    for connection in connections.all(initialized_only=True):
        guarded(connection)


def _refuse(alias: str, obstacle: str) -> NoReturn:
    raise UnrecoverableError(
        f"in a test, a worker process cannot use the database {alias!r}: {obstacle}"
    )
