"""Runs the suite of the engine on PostgreSQL: a manager without a storage gets an empty schema,
whose tables are checked when it closes. `left_out.py` says which tests do not apply, and why."""

import itertools
import os
from pathlib import Path

import pytest

from bunqueue_py import ManagerConfig, PostgresStorage, QueueManager
from tests.checks import check, is_open
from tests.postgres.conformance.left_out import LEFT_OUT
from tests.unit_suite import thin_out

HERE = Path(__file__).parent


def pytest_collection_modifyitems(config, items):
    thin_out(config, items, HERE, (), LEFT_OUT)


class Schemas:
    """Schemas that are emptied and used again, which is much faster than creating them."""

    def __init__(self, sql):
        self._sql = sql
        self._names = set()

    def empty(self, number, serializer, virtual_clock):
        name = f"bunqueue_suite_{os.getpid()}_{number}"
        self._names.add(name)
        tables = self._sql(
            "select tablename from pg_tables where schemaname = %s", [name]
        ).fetchall()
        if tables:
            emptied = {table for (table,) in tables} - {"bunqueue_schema", "leader"}
            self._sql(
                "".join(f"delete from {name}.{table};" for table in emptied)
                + f"update {name}.leader set until_ms = 0;"
                + f"select setval('{name}.worker_numbers', 1, false)"
            )
            self._sql(
                f"update {name}.bunqueue_schema set serializer = %s, virtual_clock = %s",
                [serializer, virtual_clock],
            )
        return name

    def drop(self):
        for name in self._names:
            self._sql(f"drop schema if exists {name} cascade")


@pytest.fixture(scope="session")
def schemas(sql):
    made = Schemas(sql)
    yield made
    made.drop()


@pytest.fixture
def path(tmp_path):
    return tmp_path / "jobs.db"


@pytest.fixture(autouse=True)
def on_postgres(address, schemas, monkeypatch, no_leaked_threads):
    init, close = QueueManager.__init__, QueueManager.close
    opened = {}

    def init_on_postgres(self, storage=None, **options):
        if storage is not None or type(self) is not QueueManager:
            return init(self, storage, **options)
        number = next(n for n in itertools.count() if n not in opened or not is_open(opened[n]))
        serializer = getattr(options.get("config"), "serializer", ManagerConfig().serializer)
        name = schemas.empty(number, serializer.name, hasattr(options.get("clock"), "is_virtual"))
        init(self, PostgresStorage(address, schema=name), **options)
        opened[number] = self

    def checked_close(self, *arguments, **options):
        try:
            if self._postgres is not None and self._closed is None:
                check(self)
                assert [t.error for t in self._postgres.context.tasks.all() if t.failures] == []
        finally:
            done = close(self, *arguments, **options)
        return done

    monkeypatch.setattr(QueueManager, "__init__", init_on_postgres)
    monkeypatch.setattr(QueueManager, "close", checked_close)
    yield
    for manager in opened.values():
        manager.close(0)
