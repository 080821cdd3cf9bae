"""On a harness on PostgreSQL: see conftest.py."""

from tests.postgres.harness.suite import load

globals().update(load("test_tasks"))
