# Django ships no types.
# mypy: allow-subclassing-any, disable-error-code="import-untyped,import-not-found"
"""`OPTIONS["schedules"]`: checks the periodic tasks in the settings, and stores them."""

from __future__ import annotations

import inspect
import logging
import os
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Any

from bunqueue_py._util.reprs import shown
from bunqueue_py.django.packages import invalid_task_errors
from bunqueue_py.django.results import import_task, through_json
from bunqueue_py.errors import BunqueueError, ValidationError
from bunqueue_py.model.options import (
    JobSpec,
    check_defaults,
    checked_bool,
    checked_name,
    merged_options,
)
from bunqueue_py.model.schedule import option_parts
from bunqueue_py.model.timing import checked_timing

if TYPE_CHECKING:
    from bunqueue_py.django.backend import Backend

_log = logging.getLogger("bunqueue_py.schedules")

_FLAGS = {"immediately": False, "catch_up": False, "prevent_overlap": True}

Schedules = dict[tuple[str, str], dict[str, Any]]
"""The arguments of `schedulers.upsert`, by queue and scheduler id."""


def read_schedules(backend: Backend) -> tuple[Schedules, list[str]]:
    """Returns the valid schedules of the settings, and a message for each invalid one."""
    entries = backend.options.get("schedules", {})
    if not isinstance(entries, Mapping):
        return {}, [f"OPTIONS['schedules'] must be a dict, not {shown(entries)}"]
    schedules: Schedules = {}
    problems = []
    mistakes = (BunqueueError, ImportError, TypeError, ValueError)
    for name, entry in entries.items():
        try:
            queue, arguments = _checked_entry(backend, name, entry)
            schedules[queue, checked_name(_prefix(backend) + name, "the name")] = arguments
        except mistakes + invalid_task_errors() as error:
            problems.append(f"OPTIONS['schedules'][{name!r}]: {error}")
    return schedules, problems


def _checked_entry(backend: Backend, name: object, entry: Any) -> tuple[str, dict[str, Any]]:
    if not isinstance(entry, Mapping):
        raise ValidationError(f'must be a dict such as {{"every": 60}}, not {shown(entry)}')
    if not isinstance(name, str):
        raise ValidationError("the key must be a task's dotted path, or a name")
    rest = dict(entry)
    path = checked_name(rest.pop("task", name), "task")
    task = import_task(path).using(queue_name=rest.pop("queue", None), backend=backend.alias)
    every, cron, tz = rest.pop("every", None), rest.pop("cron", None), rest.pop("tz", "UTC")
    checked_timing(every, cron, tz)
    flags = {flag: checked_bool(rest.pop(flag, usual), flag) for flag, usual in _FLAGS.items()}
    data = through_json({"args": rest.pop("args", []), "kwargs": rest.pop("kwargs", {})})
    if not isinstance(data["args"], list) or not isinstance(data["kwargs"], dict):
        raise ValidationError("args must be a list, and kwargs a dict")
    context = [None] if task.takes_context else []
    inspect.signature(task.func, follow_wrapped=False).bind(
        *context, *data["args"], **data["kwargs"]
    )
    priority = {"priority": int(task.priority)} if task.priority else {}
    options = merged_options(backend._job_options(task.module_path), {**priority, **rest})
    check_defaults(options)
    option_parts(options)
    options["tags"] = [*options.get("tags", ()), _project_tag()]
    job = JobSpec(task.module_path, data, **options)
    return task.queue_name, {"every": every, "cron": cron, "tz": tz, **flags, "job": job}


def store_schedules(backend: Backend, schedules: Schedules, only: Collection[str]) -> None:
    """Updates the backend's schedulers of those queues (empty: of all) to match the settings."""
    manager, queues = backend.manager, only or backend.queues
    if manager.backend.is_inert:
        return
    for old in manager.scheduler_list(with_data=False):
        if old.id.startswith(_prefix(backend)) and (old.queue, old.id) not in schedules:
            # The tag distinguishes this project's former queues from another project's queues.
            has_tag = _project_tag() in old.job.options.get("tags", ())
            if old.queue in queues or (has_tag and not only):
                manager.schedulers.remove(old.queue, old.id)
                _log.warning(
                    "scheduler %r of %r is removed: no setting defines it", old.id, old.queue
                )
    for (queue, scheduler_id), arguments in schedules.items():
        if queue in queues:
            manager.schedulers.upsert(queue, scheduler_id, **arguments)


def _prefix(backend: Backend) -> str:
    return f"django:{backend.alias}:"


def _project_tag() -> str:
    return os.environ.get("DJANGO_SETTINGS_MODULE") or "django"
