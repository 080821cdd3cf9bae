"""Lets synchronous code use an asynchronous database connection of the application.

The synchronous code runs on a thread, where it can block on the job queue without blocking the
event loop. The thread hands each SQL statement to the calling coroutine, which executes it. So once
that coroutine is cancelled, nothing uses its connection any more.
"""

from __future__ import annotations

import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import ContextVar, copy_context
from functools import partial
from itertools import count
from queue import SimpleQueue
from re import sub
from typing import Any, NamedTuple, TypeVar

from bunqueue_py.core.util.threads import spawn
from bunqueue_py.errors import BunqueueError, StorageError, ValidationError

_T = TypeVar("_T")
_Request = Callable[[], Awaitable[Any]]

_ASK: ContextVar[Callable[[_Request], Any]] = ContextVar("bunqueue_py request to the caller")


class _Outcome(NamedTuple):
    value: Any = None
    error: BaseException | None = None

    def unwrap(self) -> Any:
        if self.error is not None:
            raise self.error
        return self.value


def is_instance(value: Any, module: str, *classes: str) -> bool:
    """`isinstance` for classes of a library that may not be installed."""
    loaded = sys.modules.get(module)
    return any(isinstance(value, getattr(loaded, name, ())) for name in classes)


def is_idle_psycopg(connection: Any, kind: str) -> bool:
    """Whether this is a psycopg connection of that class, outside a transaction."""
    return is_instance(connection, "psycopg", kind) and (
        connection.info.transaction_status.name == "IDLE"
    )


def _is_of_sqlalchemy(connection: object) -> bool:
    classes = "AsyncSession", "async_scoped_session", "AsyncConnection"
    return is_instance(connection, "sqlalchemy.ext.asyncio", *classes)


def is_async_connection(connection: object) -> bool:
    return (
        _is_of_sqlalchemy(connection)
        or is_instance(connection, "psycopg", "AsyncConnection")
        or is_instance(connection, "asyncpg", "Connection")
    )


class ConnectionBridge:
    """Runs synchronous code on a thread, and lets it use an asynchronous connection. With
    `in_lockstep`, the event loop is blocked while the thread runs, so the two never run at once. A
    manager without background threads requires that."""

    def __init__(self, connection: Any, *, in_lockstep: bool) -> None:
        if not is_async_connection(connection):
            kind = type(connection)
            raise ValidationError(
                "connection must be an SQLAlchemy AsyncSession or AsyncConnection, a "
                "psycopg.AsyncConnection or an asyncpg.Connection; not "
                f"{kind.__module__}.{kind.__name__}. For a synchronous one, use manager.joining"
            )
        if is_instance(connection, "sqlalchemy.ext.asyncio", "async_scoped_session"):
            # A scoped session gives each asyncio task its own session. Look up the current task's
            # session now, so that its child tasks use the same session.
            connection = connection()
        self._connection = connection
        self._in_lockstep = in_lockstep

    async def run(self, fn: Callable[[], _T]) -> _T:
        """Calls `fn` on a new thread. For each statement, that thread posts a request and waits;
        this coroutine runs the request and replies. The last message is the outcome of `fn`.

        A thread pool would not do: callers that wait for a database lock could take all its
        threads, and starve the holder of that lock.
        """
        import asyncio

        loop = asyncio.get_running_loop()
        arrived = asyncio.Semaphore(0)
        messages: SimpleQueue[_Request | _Outcome] = SimpleQueue()
        replies: SimpleQueue[_Outcome] = SimpleQueue()

        def post(message: _Request | _Outcome) -> None:
            messages.put(message)
            if not self._in_lockstep:
                with suppress(RuntimeError):  # the loop is closed
                    loop.call_soon_threadsafe(arrived.release)

        def ask(request: _Request) -> Any:
            post(request)
            return replies.get().unwrap()

        def serve() -> None:
            _ASK.set(ask)
            try:
                post(_Outcome(fn()))
            except BaseException as error:
                post(_Outcome(error=error))

        context = copy_context()
        spawn("aio-joining", lambda: context.run(serve), serves_application=True)
        try:
            while True:
                if not self._in_lockstep:
                    await arrived.acquire()
                message = messages.get()
                if isinstance(message, _Outcome):
                    return message.unwrap()  # type: ignore[no-any-return]
                try:
                    replies.put(_Outcome(await message()))
                except Exception as error:
                    replies.put(_Outcome(error=error))
        finally:
            # If the thread still runs, this reply makes its request raise, which ends the thread.
            replies.put(_Outcome(error=asyncio.CancelledError()))

    def wait_in_sqlalchemy(self, request: Callable[[], Awaitable[_T]], refusal: Exception) -> _T:
        """Awaits `request()` from synchronous code, and returns the result. This works only in code
        that SQLAlchemy's async layer has called, such as a flush listener. Anywhere else, waiting
        would block the event loop, so this raises `refusal`."""
        if _is_of_sqlalchemy(self._connection):
            with suppress(sys.modules["sqlalchemy.exc"].MissingGreenlet):
                return sys.modules["sqlalchemy.util"].await_only(request())  # type: ignore[no-any-return]
        raise refusal

    def call(self, fn: Callable[..., _T], *arguments: Any) -> _T:
        """For SQLite: calls `fn` with SQLAlchemy's synchronous view of the connection."""
        connection = self._connection
        if not _is_of_sqlalchemy(connection):
            raise ValidationError(
                "the connection is to PostgreSQL, but the queues are not: keep them in the same "
                "database, or use an SQLite database through SQLAlchemy"
            )
        return _ASK.get()(lambda: connection.run_sync(fn, *arguments))  # type: ignore[no-any-return]

    def fetch_value(self, query: str, values: tuple[Any, ...], *, probing: bool) -> Any:
        """For PostgreSQL: runs a query with `%s` parameters in the connection's transaction, and
        returns its single value. With `probing`, if the query has to begin a transaction, that
        transaction is ended afterwards."""
        fetch = _probe if probing else _fetch_value
        try:
            return _ASK.get()(lambda: fetch(self._connection, query, values))
        except BunqueueError:
            raise
        except Exception as error:  # each library has error classes of its own
            # Report the driver's error. SQLAlchemy's message would list the query's parameters,
            # which contain the data of the jobs.
            cause = getattr(error, "orig", None) or error
            raise StorageError(f"jobs cannot be written through the connection: {cause}") from cause


async def _probe(connection: Any, query: str, values: tuple[Any, ...]) -> Any:
    if is_idle_psycopg(connection, "AsyncConnection"):
        try:
            return await _fetch_value(connection, query, values)
        finally:
            # End the transaction that the query began. Commit, because a rollback would discard
            # psycopg's prepared statements.
            await connection.commit()
    if not _is_of_sqlalchemy(connection) or _is_in_transaction(connection):
        return await _fetch_value(connection, query, values)
    if _is_of_sqlalchemy(getattr(connection, "bind", None)):
        return await _probe(connection.bind, query, values)
    try:
        await connection.begin()
    except Exception as error:
        raise ValidationError(f"the connection cannot be used: {error}") from error
    try:
        return await _fetch_value(connection, query, values)
    finally:
        # End the transaction with `close`. A commit or a rollback would expire the ORM objects that
        # the application has loaded in its session.
        await connection.run_sync(lambda target: target.get_transaction().close())


def _is_in_transaction(connection: Any) -> bool:
    try:
        return bool(connection.in_transaction())
    except Exception as error:  # An `AsyncConnection` raises if it was never started.
        raise ValidationError(f"the connection cannot be used: {error}") from error


async def _fetch_value(connection: Any, query: str, values: tuple[Any, ...]) -> Any:
    if _is_of_sqlalchemy(connection):
        return await _fetch_through_sqlalchemy(connection, query, values)
    if is_instance(connection, "asyncpg", "Connection"):
        _check_usable(connection, begins_by_itself=False)
        return await connection.fetchval(_numbered(query), *values)
    _check_usable(connection, begins_by_itself=not connection.autocommit)
    psycopg = sys.modules["psycopg"]
    async with psycopg.AsyncCursor(connection, row_factory=psycopg.rows.tuple_row) as cursor:
        await cursor.execute(query.encode(), values, prepare=False)
        return (await cursor.fetchall())[0][0]


async def _fetch_through_sqlalchemy(connection: Any, query: str, values: tuple[Any, ...]) -> Any:
    """Runs the query through SQLAlchemy, and returns its single value. SQLAlchemy begins asyncpg's
    transaction only at its own first statement, so a statement that went directly to the driver
    could be committed at once."""
    try:
        if is_instance(connection, "sqlalchemy.ext.asyncio", "AsyncSession"):
            connection = await connection.connection()
        pooled = await connection.get_raw_connection()
    except Exception as error:
        raise ValidationError(f"the connection cannot be used: {error}") from error
    driver = connection.dialect.driver
    if driver not in ("psycopg", "asyncpg"):
        raise ValidationError(
            f"the queues are in PostgreSQL: connect with psycopg or asyncpg, not {driver}"
        )
    # Skip our check if the server has closed the connection, so that the statement fails inside
    # SQLAlchemy. Otherwise SQLAlchemy would not notice the dead connection, and would reuse it from
    # its pool.
    if not _is_closed(pooled.driver_connection):
        is_autocommit = pooled.dbapi_connection.autocommit
        _check_usable(pooled.driver_connection, begins_by_itself=not is_autocommit)
    query = _numbered(query) if driver == "asyncpg" else query
    return (await connection.exec_driver_sql(query, values or None)).scalar_one()


def _is_closed(driver_connection: Any) -> bool:
    if not is_instance(driver_connection, "asyncpg", "Connection"):
        return bool(driver_connection.closed)
    try:
        return bool(driver_connection.is_closed())
    except Exception as error:  # asyncpg raises if the connection was returned to its pool.
        raise ValidationError(f"the connection cannot be used: {error}") from error


def _check_usable(driver_connection: Any, *, begins_by_itself: bool) -> None:
    if _is_closed(driver_connection):
        raise ValidationError("the connection cannot be used: it is closed")
    if is_instance(driver_connection, "asyncpg", "Connection"):
        is_idle = not driver_connection.is_in_transaction()
    else:
        is_idle = driver_connection.info.transaction_status.name == "IDLE"
    if is_idle and not begins_by_itself:
        raise ValidationError(
            "the connection is in autocommit mode, so there is no transaction to join: begin one "
            "first (async with connection.transaction())"
        )


def _numbered(query: str) -> str:
    numbers = count(1)
    return sub("%s", lambda _: f"${next(numbers)}", query)


class AdaptedSqlite:
    """Makes SQLAlchemy's adapter for aiosqlite look like an `sqlite3.Connection` and its cursor, as
    far as the outbox uses them. Works only within `ConnectionBridge.call`."""

    row_factory = None

    def __init__(self, adapter: Any) -> None:
        self._adapter = adapter
        self._driver = adapter.driver_connection
        self.connection = self
        self._rows: list[Any] = []

    @property
    def in_transaction(self) -> bool:
        return bool(self._driver.in_transaction)

    @property
    def isolation_level(self) -> Any:
        return self._driver.isolation_level

    @property
    def autocommit(self) -> Any:
        # aiosqlite does not expose `autocommit` (new in Python 3.12), so read it from the
        # underlying `sqlite3` connection.
        read = partial(getattr, getattr(self._driver, "_conn", None), "autocommit", None)
        try:
            return read()
        except sys.modules["sqlite3"].ProgrammingError:
            # With `check_same_thread`, only the thread of aiosqlite may read the attribute.
            return self._adapter.run_async(lambda driver: driver._execute(read))

    def cursor(self) -> AdaptedSqlite:
        return self

    def execute(self, statement: str) -> AdaptedSqlite:
        cursor = self._adapter.cursor()
        cursor.execute(statement)
        self._rows = cursor.fetchall()
        return self

    def executemany(self, statement: str, rows: Any) -> None:
        self._adapter.cursor().executemany(statement, list(rows))

    def fetchall(self) -> list[Any]:
        return self._rows

    def close(self) -> None:
        """Does nothing, because the adapter closes the driver's cursor after each statement."""
