# Django ships no types.
# mypy: allow-subclassing-any, disable-error-code="import-untyped,import-not-found"
"""Names the app, which Django would otherwise call "django", registers its checks, and makes adds
heed `atomic`."""

from typing import Any

import django
from django.apps import AppConfig
from django.conf import settings
from django.core import checks

from bunqueue_py.django.atomic_blocks import follow_atomic_blocks
from bunqueue_py.managers.addresses import is_postgres_address


class BunqueueConfig(AppConfig):
    name = "bunqueue_py.django"
    label = "bunqueue"

    def ready(self) -> None:
        follow_atomic_blocks()
        if django.VERSION >= (5, 1):  # Earlier versions have no `transaction_mode`.
            checks.register(check_sqlite_transactions)
        # Django checks task backends only after their package is imported. Without this import,
        # `manage.py check` would skip them unless a URL or a model happens to import a task.
        entries = getattr(settings, "TASKS", {})
        for entry in entries.values() if isinstance(entries, dict) else ():
            mask_address(entry)
        if isinstance(entries, dict) and any(
            isinstance(entry, dict) and entry.get("BACKEND") == "bunqueue_py.django.Backend"
            for entry in entries.values()
        ):
            import bunqueue_py.django.packages  # noqa: F401


class _MaskedAddress(str):
    """An address whose `repr` has no password. Django's error report prints all settings, and
    recognizes a secret only by its key."""

    __slots__ = ()

    def __repr__(self) -> str:
        return "'postgresql://...'"


def mask_address(entry: object) -> None:
    """Keeps the address in an entry of the setting `TASKS` out of Django's error reports."""
    options = entry.get("OPTIONS") if isinstance(entry, dict) else None
    if isinstance(options, dict) and is_postgres_address(options.get("path")):
        options["path"] = _MaskedAddress(options["path"])


def check_sqlite_transactions(**kwargs: Any) -> list[checks.Warning]:
    """Warns of SQLite files with Django's default of deferred transactions. If such a transaction
    has read, and then writes while a task or a view is writing, it fails without waiting."""
    return [
        checks.Warning(
            'uses deferred transactions, so views and tasks can fail with "database is locked"',
            hint='Set "transaction_mode": "IMMEDIATE" in its OPTIONS.',
            obj=f"DATABASES[{alias!r}]",
            id="bunqueue.W002",
        )
        for alias, database in settings.DATABASES.items()
        if _is_sqlite_file(database) and not database.get("OPTIONS", {}).get("transaction_mode")
    ]


def _is_sqlite_file(database: dict[str, Any]) -> bool:
    name = str(database.get("NAME"))
    in_memory = name == ":memory:" or "mode=memory" in name
    return database.get("ENGINE", "").endswith(("sqlite3", "spatialite")) and not in_memory
