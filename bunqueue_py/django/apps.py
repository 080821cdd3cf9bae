# Django ships no types.
# mypy: allow-subclassing-any, disable-error-code="import-untyped,import-not-found"
"""Names the app, which Django would otherwise call "django", and registers the checks."""

from django.apps import AppConfig
from django.conf import settings


class BunqueueConfig(AppConfig):
    name = "bunqueue_py.django"
    label = "bunqueue"

    def ready(self) -> None:
        # Django checks task backends only after their package is imported. Without this import,
        # `manage.py check` would skip them unless a URL or a model happens to import a task.
        entries = getattr(settings, "TASKS", {})
        if isinstance(entries, dict) and any(
            isinstance(entry, dict) and entry.get("BACKEND") == "bunqueue_py.django.Backend"
            for entry in entries.values()
        ):
            import bunqueue_py.django.packages  # noqa: F401
