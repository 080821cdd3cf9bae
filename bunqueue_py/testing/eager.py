"""A plugin for pytest: each test gets a harness whose jobs run as soon as they are added."""

from bunqueue_py.testing.pytest_suite import plugin_for
from bunqueue_py.testing.scope import Mode

pytest_configure = plugin_for(Mode.EAGER)
