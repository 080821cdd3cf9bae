"""On PostgreSQL: see conftest.py."""

from tests.unit_suite import load

globals().update(load("test_async_worker", "threads"))
