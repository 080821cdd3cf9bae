"""A plugin for pytest: like `eager`, but an add raises the exception of a job that fails."""

from bunqueue_py.testing.pytest_suite import plugin_for
from bunqueue_py.testing.scope import Mode

pytest_configure = plugin_for(Mode.EAGER_RAISING)
