"""Asynchronous connections of an application, with each driver and library."""

from contextlib import AsyncExitStack, asynccontextmanager

import pytest

alchemy = pytest.importorskip("sqlalchemy.ext.asyncio")

KINDS = [
    *(f"{d} {k}" for d in ("aiosqlite", "psycopg", "asyncpg") for k in ("session", "connection")),
    "psycopg plain",
    "asyncpg plain",
]


class Database:
    """The application's database. `transaction()` gives a connection in a transaction."""

    def __init__(self, kind, location):
        (self.driver, self.kind), self.location = kind.split(), location
        pytest.importorskip(self.driver)

    @asynccontextmanager
    async def connect(self, *, autocommit=False):
        async with AsyncExitStack() as stack:
            if self.kind == "plain":
                connection = await self._connect_driver(autocommit)
                stack.push_async_callback(connection.close)
                yield connection
                return
            options = {"isolation_level": "AUTOCOMMIT"} if autocommit else {}
            url = f"sqlite+aiosqlite:///{self.location}"
            if self.driver != "aiosqlite":
                url, options["async_creator"] = f"postgresql+{self.driver}://", self._connect_driver
            engine = alchemy.create_async_engine(url, **options)
            stack.push_async_callback(engine.dispose)
            made = alchemy.AsyncSession(engine) if self.kind == "session" else engine.connect()
            yield await stack.enter_async_context(made)

    async def _connect_driver(self, autocommit=False):
        import psycopg

        if self.driver == "psycopg":
            return await psycopg.AsyncConnection.connect(self.location, autocommit=autocommit)
        parts = psycopg.conninfo.conninfo_to_dict(self.location)
        parts["database"] = parts.pop("dbname", None)
        keys = "host", "port", "user", "password", "database"
        return await pytest.importorskip("asyncpg").connect(**{k: parts.get(k) for k in keys})

    def begin(self, connection):
        return connection.transaction() if self.kind == "plain" else connection.begin()

    def savepoint(self, connection):
        return connection.transaction() if self.kind == "plain" else connection.begin_nested()

    @asynccontextmanager
    async def joined(self, manager):
        async with self.connect() as connection, self.begin(connection):  # noqa: SIM117
            async with manager.aio.joining(connection):
                yield connection
