"""Runs the tests that use a harness on PostgreSQL: one on memory gets an empty schema, and so does
each new path. The tables are checked at the end of its block. `left_out.py` says which tests do not
apply, and why."""

import os
from pathlib import Path

import pytest

from bunqueue_py import ManagerConfig, PostgresStorage
from bunqueue_py.testing import Harness
from tests.checks import check, is_open
from tests.postgres.conformance.conftest import Schemas
from tests.postgres.harness.left_out import LEFT_OUT, LONG
from tests.unit_suite import thin_out

HERE = Path(__file__).parent


def pytest_collection_modifyitems(config, items):
    is_short = os.environ.get("BUNQUEUE_SLOW") == "short"
    thin_out(config, items, HERE, (), {**LONG, **LEFT_OUT} if is_short else LEFT_OUT)


@pytest.fixture(scope="session")
def harness_schemas(sql):
    made = Schemas(sql)
    yield made
    made.drop()


@pytest.fixture(autouse=True)
def on_postgres(address, harness_schemas, monkeypatch, no_leaked_threads):
    init, leave = Harness.__init__, Harness.__exit__
    names, opened = {}, []

    def init_on_postgres(self, storage=None, *arguments, **options):
        if storage is None or isinstance(storage, os.PathLike):
            key = storage or self
            if key not in names:
                serializer = ManagerConfig().serializer.name
                names[key] = harness_schemas.empty(f"h{len(names)}", serializer, True)
            storage = PostgresStorage(address, schema=names[key])
        init(self, storage, *arguments, **options)
        opened.append(self)

    def checked_exit(self, *error):
        try:
            if is_open(self.manager):
                check(self.manager)
                assert [
                    t.error for t in self.manager.backend.context.tasks.all() if t.failures
                ] == []
        finally:
            leave(self, *error)

    monkeypatch.setattr(Harness, "__init__", init_on_postgres)
    monkeypatch.setattr(Harness, "__exit__", checked_exit)
    yield
    for harness in opened:
        harness.close()
