"""`load(module)`: those tests of a unit test file that use a harness."""

import inspect

import pytest

from bunqueue_py.testing import Harness
from tests import unit_suite


@pytest.fixture
def make():
    """In place of the fixture that runs a test twice, on memory and on a file."""
    return Harness


def load(name):
    found = unit_suite.load(name)
    if name.startswith("test_harness"):
        return {**found, "make": make}
    return {
        key: value
        for key, value in found.items()
        if not key.startswith("test_") or _uses_harness(value)
    }


def _uses_harness(test):
    return "Harness" in test.__code__.co_names or bool(
        {"h", "harness"} & set(inspect.signature(test).parameters)
    )
