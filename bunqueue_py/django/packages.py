# Django ships no types.
# mypy: allow-subclassing-any, disable-error-code="import-untyped,import-not-found"
"""The two packages with Django's task API: `django.tasks` of Django 6, and its backport
`django_tasks`. Each has its own classes, signals and backend instances, and a project on Django 6
may use both."""

from __future__ import annotations

import re
import sys
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from typing import Any


class Package:
    """What the backend uses of one package."""

    def __init__(self, name: str) -> None:
        if name == "django_tasks":
            _check_backport(import_module(name).__version__)
        self.backends: Any = import_module(name).task_backends
        self.types: Any = import_module(f"{name}.base")
        self.base_backend: Any = import_module(f"{name}.backends.base").BaseTaskBackend
        # The backport notices `override_settings` and has checks only after these two imports.
        self.signals: Any = import_module(f"{name}.signals")
        import_module(f"{name}.checks")
        errors = import_module(f"{name}.exceptions")
        self.no_result: type[Exception] = errors.TaskResultDoesNotExist
        self.invalid_task: type[Exception] = (
            getattr(errors, "InvalidTask", None) or errors.InvalidTaskError
        )


def _check_backport(version: str) -> None:
    """Raises `ImportError` for a version of django-tasks whose interface differs from Django's."""
    if [int(number) for number in re.findall(r"\d+", version)] < [0, 12]:
        raise ImportError(
            f"bunqueue_py.django.Backend needs django-tasks 0.12 or later, but {version} is "
            "installed. Upgrade django-tasks, and any package that pins it, such as Wagtail"
        )


_package = cache(Package)


def _main_package() -> Package:
    for name in ("django.tasks", "django_tasks"):
        if find_spec(name) is not None:
            return _package(name)
    raise ImportError(
        "bunqueue_py.django.Backend needs Django 6, or Django 5.2 with django-tasks: "
        "pip install 'bunqueue-py[django]'"
    )


MAIN = _main_package()
"""Django's own package if there is one, otherwise the backport."""

task_backends = MAIN.backends
BaseTaskBackend: Any = MAIN.base_backend
InvalidTask = MAIN.invalid_task


def packages_in_use() -> list[Package]:
    """Returns the main package, and the backport if the project has imported it."""
    backport = _package("django_tasks") if "django_tasks" in sys.modules else MAIN
    return [MAIN] if backport is MAIN else [MAIN, backport]


def package_of(task: object) -> Package:
    """Returns the package that has made the task; the main package for any other object."""
    return next((each for each in packages_in_use() if isinstance(task, each.types.Task)), MAIN)


def invalid_task_errors() -> tuple[type[Exception], ...]:
    """Returns the `InvalidTask` of each package, for an `except` clause."""
    return tuple(each.invalid_task for each in packages_in_use())


def signals_for(task: object, name: str) -> list[Any]:
    """Returns the signals of that name to send for a task. Receivers of the main package hear of
    all tasks, and those of the backport hear of the backport's tasks."""
    packages = dict.fromkeys((MAIN, package_of(task)))
    return [getattr(each.signals, name) for each in packages]
