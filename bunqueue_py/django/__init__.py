"""A backend for `django.tasks`, and the Django app that has the command `manage.py bunqueue`."""

from typing import TYPE_CHECKING, Any

from bunqueue_py.core.api.joined_transactions import ignoring_atomic

if TYPE_CHECKING:
    from bunqueue_py.django.backend import Backend

__all__ = ["Backend", "ignoring_atomic"]


def __getattr__(name: str) -> Any:
    # The backend is imported at its first use, because the app must also load in a project that
    # uses `Tasks` and has neither `django.tasks` nor its backport.
    if name != "Backend":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from bunqueue_py.django.backend import Backend

    return Backend
