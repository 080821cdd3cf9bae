"""The tests of the engine that do not run on PostgreSQL, by reason."""

from tests.conformance.conftest import LEFT_OUT  # noqa
