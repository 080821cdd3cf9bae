"""A plugin for pytest: each test gets a harness whose jobs wait until the test runs them."""

from bunqueue_py.testing.pytest_suite import plugin_for
from bunqueue_py.testing.scope import Mode

pytest_configure = plugin_for(Mode.RECORDING)
