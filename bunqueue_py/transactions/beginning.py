"""Begins a transaction on the application's database connection, through the API of the library
that the connection belongs to. That library's features, such as Django's `on_commit`, therefore
work inside the transaction."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple, Protocol

from bunqueue_py.errors import ValidationError
from bunqueue_py.transactions.connections import is_instance
from bunqueue_py.transactions.outbox_table import driver_connection

_in_use: dict[int, object] = {}
"""The connections that are inside a `reserved` block. Maps `id(connection)` to a token that
identifies the block."""


class _Library(Protocol):
    """A common interface for transactions on a Django, SQLAlchemy, asyncpg or psycopg
    connection."""

    @property
    def connection(self) -> object:
        """The actual session or connection of the current thread or task. A proxy, such as
        SQLAlchemy's `scoped_session`, has already been resolved."""

    def is_in_transaction(self) -> bool: ...

    def begin(self) -> object:
        """The library's context manager for a new transaction, which may be asynchronous."""


class _Django(NamedTuple):
    connection: Any

    def is_in_transaction(self) -> bool:
        return bool(self.connection.in_atomic_block or not self.connection.get_autocommit())

    def begin(self) -> object:
        return sys.modules["django.db.transaction"].atomic(using=self.connection.alias)


class _SqlAlchemy(NamedTuple):
    connection: Any

    def is_in_transaction(self) -> bool:
        if self.connection.in_transaction():
            return True
        bind: Any = getattr(self.connection, "bind", None)
        return hasattr(bind, "begin_nested") and bool(bind.in_transaction())

    def begin(self) -> object:
        return self.connection.begin()


class _Asyncpg(NamedTuple):
    connection: Any

    def is_in_transaction(self) -> bool:
        return bool(self.connection.is_in_transaction())

    def begin(self) -> object:
        return self.connection.transaction()


class _Psycopg(NamedTuple):
    connection: Any

    def is_in_transaction(self) -> bool:
        return self.connection.info.transaction_status.name in ("ACTIVE", "INTRANS", "INERROR")

    def begin(self) -> object:
        return self.connection.transaction()


def _library_of(connection: Any) -> _Library:
    if hasattr(connection, "validate_thread_sharing"):
        return _Django(sys.modules["django.db"].connections[connection.alias])
    if is_instance(connection, "sqlalchemy.orm", "scoped_session") or is_instance(
        connection, "sqlalchemy.ext.asyncio", "async_scoped_session"
    ):
        return _SqlAlchemy(connection())
    if hasattr(connection, "begin_nested"):
        return _SqlAlchemy(connection)
    if is_instance(connection, "asyncpg", "Connection"):
        return _Asyncpg(connection)
    if is_instance(connection, "psycopg", "Connection", "AsyncConnection"):
        return _Psycopg(connection)
    kind = type(connection)
    raise ValidationError(
        "the connection must be one of psycopg 3, asyncpg, SQLAlchemy or Django to the database of "
        f"the queues, not {kind.__module__}.{kind.__name__}"
    )


def is_in_transaction(connection: object) -> bool:
    """Whether the connection is in a transaction. Raises `ValidationError` if it is not a
    connection of a supported library."""
    return _library_of(connection).is_in_transaction()


def last_error(connection: object) -> str:
    """The server's error for the last statement. Empty if that statement has succeeded, or if the
    driver does not keep the error."""
    with suppress(ValidationError):
        pgconn = getattr(driver_connection(connection), "pgconn", None)
        if pgconn is not None:
            # Return only the first line, because the others may quote the application's data.
            return str(pgconn.error_message.decode(errors="replace").partition("\n")[0])
    return ""


def has_pending_changes(connection: Any) -> bool:
    """Whether this is an SQLAlchemy session that holds changes back until its next flush."""
    if not hasattr(connection, "flush"):
        return False
    return bool(connection.new or connection.dirty or connection.deleted)


@contextmanager
def reserved(connection: object) -> Iterator[Any]:
    """Reserves the connection for one transaction, and yields a context manager that begins the
    transaction. Raises `ValidationError` if the connection is already in a transaction, or if
    another thread or task has reserved it."""
    library = _library_of(connection)
    key = id(library.connection)
    mine = object()
    try:
        if _in_use.setdefault(key, mine) is not mine or library.is_in_transaction():
            raise ValidationError(
                "the connection is already in a transaction: commit or roll back before the step, "
                "and give steps that run at the same time a connection each"
            )
        yield library.begin()
    finally:
        if _in_use.get(key) is mine:
            del _in_use[key]
