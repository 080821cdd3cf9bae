"""`address`, `sql` and `schema`: a server, a connection to it, and a schema for one test."""

import itertools
import os

import psycopg
import pytest

from bunqueue_py import PostgresStorage
from tests.postgres.server import VARIABLE, any_server, is_available

_numbers = itertools.count()


@pytest.fixture(scope="session")
def address():
    if not is_available():
        pytest.skip(f"no PostgreSQL: install it, or set {VARIABLE}")
    with any_server(fsync="off") as found:
        yield found


@pytest.fixture(scope="session")
def sql(address):
    """`sql(statement, values)` returns a cursor."""
    with psycopg.connect(address, autocommit=True, prepare_threshold=None) as connection:
        yield connection.execute


@pytest.fixture
def schema(sql):
    """The name of a schema that does not exist yet, and is dropped afterwards."""
    name = f"bunqueue_test_{os.getpid()}_{next(_numbers)}"
    yield name
    sql(f"drop schema if exists {name} cascade")


@pytest.fixture
def storage(address, schema):
    return PostgresStorage(address, schema=schema)
