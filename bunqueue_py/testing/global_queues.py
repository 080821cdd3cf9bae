"""A plugin for pytest: a `Queue` that is created at import uses the harness of each test."""

from bunqueue_py.testing.pytest_suite import redirect_queues, require_suite

pytest_configure = redirect_queues
pytest_collection_finish = require_suite
