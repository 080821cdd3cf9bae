"""Whether `run` or `keep` is starting. These services open shared files in their own ways."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager

from bunqueue_py._util.process_role import in_multiprocessing_child

#: `None` until a command has begun
_is_starting: bool | None = None


@contextmanager
def starting_service() -> Iterator[None]:
    """Marks the block as the start of the command `run` or `keep`. Put it around the import of the
    application, and end it before handlers run. Otherwise a handler that opens a manager for each
    job would start a keeper each time."""
    global _is_starting
    _is_starting = True
    try:
        yield
    finally:
        _is_starting = False


def is_starting_service() -> bool:
    if _is_starting is not None:
        return _is_starting
    # Django imports the project's apps, which may open a manager, before it loads our command.
    is_our_command = sys.argv[1:2] == ["bunqueue"] and "django.core.management" in sys.modules
    return is_our_command and not in_multiprocessing_child()


def is_django_loading_for_keep() -> bool:
    """Whether Django is still importing the project for `manage.py bunqueue keep`."""
    return _is_starting is None and is_starting_service() and sys.argv[2:3] == ["keep"]
