"""What the package finds out about the code that calls it."""

import sys
from traceback import walk_stack


def level_of_application() -> int:
    """Returns the `stacklevel` of the nearest frame outside this package."""
    level = 1
    frame = sys._getframe(1)
    while frame.f_back and frame.f_globals.get("__name__", "").startswith("bunqueue_py."):
        level += 1
        frame = frame.f_back
    return level


def is_importing() -> bool:
    """Returns whether the calling thread is importing a module."""
    files = (frame.f_code.co_filename for frame, _ in walk_stack(sys._getframe()))
    return "<frozen importlib._bootstrap>" in files


def in_django_test() -> bool:
    """Returns whether Django's test runner or pytest-django has set up its test environment."""
    # `setup_test_environment` creates the outbox. So does the mail backend `locmem`, which is also
    # used outside of tests.
    modules = sys.modules
    return "django.test.utils" in modules and hasattr(modules.get("django.core.mail"), "outbox")
