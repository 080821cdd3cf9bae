"""Begins a transaction on a connection of the application, in the way of that connection's library.
So the library's own bookkeeping, such as Django's `on_commit`, works inside the transaction."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from bunqueue_py.errors import ValidationError
from bunqueue_py.storage.async_connections import is_instance
from bunqueue_py.storage.outbox import driver_connection

_in_use: dict[int, object] = {}
"""The ids of the connections on which a transaction is beginning or open."""


def _is_of_django(connection: Any) -> bool:
    return hasattr(connection, "validate_thread_sharing")


def _is_of_sqlalchemy(connection: Any) -> bool:
    return hasattr(connection, "begin_nested")


def _without_proxy(connection: Any) -> Any:
    """The session or connection of this thread or task, if the argument only stands for it."""
    if _is_of_django(connection):
        return sys.modules["django.db"].connections[connection.alias]
    is_scoped = is_instance(connection, "sqlalchemy.orm", "scoped_session") or is_instance(
        connection, "sqlalchemy.ext.asyncio", "async_scoped_session"
    )
    return connection() if is_scoped else connection


def is_in_transaction(connection: Any) -> bool:
    """Raises `ValidationError` for an object that is no known kind of connection."""
    connection = _without_proxy(connection)
    if _is_of_django(connection):
        return bool(connection.in_atomic_block or not connection.get_autocommit())
    if _is_of_sqlalchemy(connection):
        bind = getattr(connection, "bind", None)
        return connection.in_transaction() or (_is_of_sqlalchemy(bind) and bind.in_transaction())  # type: ignore[union-attr]
    if is_instance(connection, "asyncpg", "Connection"):
        return bool(connection.is_in_transaction())
    if is_instance(connection, "psycopg", "Connection", "AsyncConnection"):
        return connection.info.transaction_status.name in ("ACTIVE", "INTRANS", "INERROR")
    kind = type(connection)
    raise ValidationError(
        "the connection must be one of psycopg 3, asyncpg, SQLAlchemy or Django to the database of "
        f"the queues, not {kind.__module__}.{kind.__name__}"
    )


def last_error(connection: Any) -> str:
    """The server's error for the last statement. Empty if that statement has succeeded, or if the
    driver does not keep the error."""
    with suppress(ValidationError):
        pgconn = getattr(driver_connection(connection), "pgconn", None)
        if pgconn is not None:
            # Further lines may quote the application's data.
            return str(pgconn.error_message.decode(errors="replace").partition("\n")[0])
    return ""


def has_pending_changes(connection: Any) -> bool:
    """Whether this is an SQLAlchemy session that holds changes back until its next flush."""
    if not hasattr(connection, "flush"):
        return False
    return bool(connection.new or connection.dirty or connection.deleted)


@contextmanager
def reserved(connection: Any) -> Iterator[Any]:
    """Yields the library's context manager for a new transaction. Raises `ValidationError` if the
    connection is in one already, or if another thread or task is about to begin one."""
    connection = _without_proxy(connection)
    mine = object()
    try:
        if _in_use.setdefault(id(connection), mine) is not mine or is_in_transaction(connection):
            raise ValidationError(
                "the connection is already in a transaction: commit or roll back before the step, "
                "and give steps that run at the same time a connection each"
            )
        if _is_of_django(connection):
            yield sys.modules["django.db.transaction"].atomic(using=connection.alias)
        else:
            yield connection.begin() if _is_of_sqlalchemy(connection) else connection.transaction()
    finally:
        if _in_use.get(id(connection)) is mine:
            del _in_use[id(connection)]
