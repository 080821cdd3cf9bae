"""In this folder, `storage` and therefore `manager` are in a schema of their own."""

from contextlib import contextmanager

import pytest

from bunqueue_py import PostgresStorage
from bunqueue_py.postgres import schema as schema_module
from bunqueue_py.postgres import sql_files, upgrade


@pytest.fixture
def storage(address, schema):
    return PostgresStorage(address, schema=schema)


@pytest.fixture
def later_release(monkeypatch):
    """Managers that open inside the block have one more revision, and other functions."""

    level = sql_files.Level(sql_files.CURRENT.version, sql_files.CURRENT.revision + 1)

    @contextmanager
    def release(revision, functions=""):
        all_migrations = sql_files.migrations() | {level: revision}
        all_functions = [*sql_files.functions(), functions]
        with monkeypatch.context() as patch:
            for module in (sql_files, upgrade):
                patch.setattr(module, "migrations", lambda: all_migrations)
                patch.setattr(module, "functions", lambda: all_functions)
            for module in (schema_module, upgrade):
                patch.setattr(module, "CURRENT", level)
            yield

    return release
