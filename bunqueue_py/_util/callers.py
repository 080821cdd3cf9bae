"""Finds the application's code in the stack, so that a warning can point at that code."""

import sys


def level_of_application() -> int:
    """Returns the `stacklevel` of the nearest frame outside this package."""
    level, frame = 1, sys._getframe(1)
    while frame.f_back and frame.f_globals.get("__name__", "").startswith("bunqueue_py."):
        level, frame = level + 1, frame.f_back
    return level
