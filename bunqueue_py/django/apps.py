# Django ships no types.
# mypy: allow-subclassing-any, disable-error-code="import-untyped,import-not-found"
"""Names the app, which Django would otherwise call "django"."""

from django.apps import AppConfig


class BunqueueConfig(AppConfig):
    name = "bunqueue_py.django"
    label = "bunqueue"
