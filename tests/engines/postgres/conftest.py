"""In this folder, `storage` and therefore `manager` are in a schema of their own."""

import pytest

from bunqueue_py import PostgresStorage


@pytest.fixture
def storage(address, schema):
    return PostgresStorage(address, schema=schema)
