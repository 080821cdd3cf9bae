"""What the package finds out about the code that calls it."""

from __future__ import annotations

import sys
from traceback import walk_stack

DJANGO_TEST_MODULE = "django.test.utils"


def is_importing() -> bool:
    """Returns whether the calling thread is importing a module."""
    files = (frame.f_code.co_filename for frame, _ in walk_stack(sys._getframe()))
    return "<frozen importlib._bootstrap>" in files


def in_django_test() -> bool:
    """Returns whether Django's test runner or pytest-django has set up its test environment."""
    # Only `setup_test_environment` sets this attribute. `mail.outbox` also exists in production.
    return hasattr(getattr(sys.modules.get(DJANGO_TEST_MODULE), "_TestState", None), "saved_data")
