"""What workers do in a Django project: set Django up, and close its database connections."""

from __future__ import annotations

import os
from collections.abc import Mapping
from importlib import import_module
from inspect import iscoroutinefunction
from typing import Any

from bunqueue_py.core.model.checks import is_function
from bunqueue_py.core.model.failure import describe
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.django.connections import (
    SETTINGS,
    is_set_up,
    like_a_request,
    like_an_async_request,
)


def set_up_django() -> None:
    """Calls `django.setup()` if the environment names Django's settings. Raises the errors of the
    installed apps."""
    if not os.environ.get(SETTINGS) or is_set_up():
        return
    try:
        _ = import_module("django.conf").settings.INSTALLED_APPS
    except Exception as error:
        # Only warn, because the settings may become loadable once the application is imported.
        get_logger("bunqueue_py.worker").warning(
            "Django is not set up, because %s=%s cannot be loaded: %s",
            SETTINGS,
            os.environ[SETTINGS],
            describe(error)[0],
        )
    else:
        import_module("django").setup()


def closing_connections(handler: Any) -> Any:
    """Wraps a handler so that stale Django database connections are closed around each job, as
    Django does for a request. For a mapping, wraps each handler in it."""
    if isinstance(handler, Mapping):
        return {name: closing_connections(fn) for name, fn in handler.items()}
    if is_function(iscoroutinefunction, handler):
        return like_an_async_request(handler)
    return like_a_request(handler)
