"""`App`: what `--app` finds in the application's module."""

from __future__ import annotations

import os
import sys
import traceback
from argparse import Namespace
from collections.abc import Callable
from contextlib import redirect_stdout
from pathlib import PurePath
from typing import Any, NamedTuple

from bunqueue_py._arguments import shown
from bunqueue_py.cli.typed_values import APP
from bunqueue_py.core.api.queue import Queue
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.model.failure import describe
from bunqueue_py.core.model.import_paths import import_object
from bunqueue_py.core.storage import Storage
from bunqueue_py.core.util.process_role import is_inspecting
from bunqueue_py.core.workers.control import WorkerControl
from bunqueue_py.core.workers.worker import Worker
from bunqueue_py.django.workers import set_up_django
from bunqueue_py.errors import ForkedManagerError, ValidationError
from bunqueue_py.managers.lazy_manager import LazyManager, opening_arguments
from bunqueue_py.managers.queue_manager import QueueManager
from bunqueue_py.managers.storages import checked_storage
from bunqueue_py.postgres.storage import PostgresStorage
from bunqueue_py.tasks import Tasks, TaskWorkers
from bunqueue_py.tasks.task import Task


class App(NamedTuple):
    """What `--app` has found. `storage` is `None` if the jobs are in memory, and `tasks` is `None`
    if the named object is not a `Tasks`."""

    path: str
    storage: Storage | PostgresStorage | None
    config: ManagerConfig
    tasks: Tasks | None

    @property
    def queues(self) -> list[str]:
        """The queues of its tasks, which may not exist yet."""
        return list(tasks_by_queue(self))


def tasks_by_queue(app: App | None) -> dict[str, dict[str, Task[..., Any]]]:
    """The application's tasks by queue and name. Empty if `--app` names no `Tasks`."""
    return {} if app is None or app.tasks is None else app.tasks._by_queue  # noqa: SLF001


def app_path(args: Namespace) -> str | None:
    return args.app or os.environ.get(APP) or None


def load_app(args: Namespace) -> App | None:
    """Imports the application, if one is named. Opens no storage: a command that became the owner
    of a file would fire its schedules, and so hide that the service is down."""
    path = app_path(args)
    if path is None:
        return None
    return inspect_app(path, lambda: import_from_here(path, with_django=True))


def inspect_app(path: str, import_target: Callable[[], object]) -> App:
    """Calls `import_target`, and returns the storage, configuration and tasks of the object that it
    returns. Managers and workers that the application creates during the import are inert: they
    open no storage and run no jobs."""
    is_inspecting.set()
    try:
        with redirect_stdout(sys.stderr):  # stdout is for the command's data
            target = import_target()
    except ValidationError:
        raise
    except ForkedManagerError:  # what an inert manager raises
        raise ValidationError(
            f"{path} uses its queues or starts workers during the import: move that code under "
            'if __name__ == "__main__". Most commands can also name the storage with --at'
        ) from None
    except Exception as error:
        # An uncaught error would give exit code 1, which means that a check has failed.
        traceback.print_exc()
        raise ValidationError(f"{path} cannot be imported: {describe(error)[0]}") from None
    finally:
        is_inspecting.clear()
    source, config = _source_of(path, target)
    tasks = target if isinstance(target, Tasks) else None
    app = App(path, checked_storage(source), config or ManagerConfig(), tasks)
    if tasks is not None:
        tasks._allow_classes(app.config.serializer)  # noqa: SLF001
    return app


def _source_of(path: str, target: object) -> tuple[object, ManagerConfig | None]:
    """The arguments `storage` and `config` of the object's manager."""
    if isinstance(target, LazyManager):
        return opening_arguments(target)
    if isinstance(target, TaskWorkers):
        target = next(iter(target))
    if isinstance(target, Tasks):
        given_manager = target._given_manager  # noqa: SLF001
        if given_manager is None:
            return target._source()[:2]  # noqa: SLF001
        target = given_manager
    elif isinstance(target, Queue):
        target = target.manager
    elif isinstance(target, Worker):
        target = WorkerControl(target).manager
    if not isinstance(target, QueueManager):
        raise ValidationError(
            f"{path} must be a Tasks, QueueManager, Queue or Worker, not {shown(target)}"
        )
    return opening_arguments(target)


def search_current_folder() -> None:
    if os.getcwd() not in sys.path:
        sys.path.insert(0, os.getcwd())


def _module_of_file(text: str) -> str | None:
    """The module that a path such as `shop/jobs.py` means; `None` if the text is no such path."""
    path = PurePath(text)
    # A package may have a module named `py`, so `shop.py` is a path only if that file exists.
    if path.suffix != ".py" or not os.path.isfile(text):
        return None
    return path.stem if path.is_absolute() else ".".join(path.with_suffix("").parts)


def import_from_here(path: str, with_django: bool = False) -> Any:
    """Imports `module:name`, also from the current folder, as `python -m` would.
    `with_django`: first sets Django up, if the environment names its settings."""
    module, _, name = path.partition(":")
    if meant := _module_of_file(module):
        raise ValidationError(
            f"{path} names a file instead of a module: write {meant}:{name or 'tasks'}"
        )
    if not all(part.isidentifier() for part in f"{module}.{name}".split(".")):
        raise ValidationError(f"{path!r} is not MODULE:NAME, such as shop.jobs:tasks")
    search_current_folder()
    if with_django:
        set_up_django()
    try:
        return import_object(path)
    except (ModuleNotFoundError, AttributeError) as error:
        # an error inside the module keeps its traceback
        if f".{error.name}." not in f".{module}.{name}.":
            raise
        raise ValidationError(f"{path} cannot be imported: {error}") from None
