"""On PostgreSQL: see conftest.py."""

from tests.unit_suite import load

globals().update(load("test_operations_table"))
