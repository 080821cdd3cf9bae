"""A schedule as `Tasks.periodic` or `Tasks.schedule` declares it."""

from __future__ import annotations

from typing import Any, NamedTuple

from bunqueue_py.core.api.new_jobs import NOT_IN_SCHEDULES
from bunqueue_py.core.model.options import JobSpec
from bunqueue_py.core.model.timing import checked_timing
from bunqueue_py.tasks.functions import Definition
from bunqueue_py.tasks.task import Task


class DeclaredSchedule(NamedTuple):
    task: Task[..., Any]
    #: the arguments of `schedulers.upsert`, except the job
    timing: dict[str, Any]
    #: the arguments of the task, by name
    arguments: dict[str, Any]
    job_options: dict[str, Any]
    #: where `Tasks.schedule` was called; `None` for a periodic task
    definition: Definition | None = None

    def spec(self, tag: str | None = None) -> JobSpec:
        task = self.task._without_queue_defaults(NOT_IN_SCHEDULES).using(**self.job_options)
        if tag is not None:
            task = task.using(tags=[*task._options.get("tags", ()), tag])
        task._tasks._prepare_given_manager()
        data = task._parameters.by_name((), self.arguments)
        return JobSpec(task.name, data, **task._options_for(data))

    def summary(self) -> tuple[object, ...]:
        """Returns a value that stays equal if the declaration's module or cell runs again. The
        arguments are compared as text, since that also makes new versions of their classes."""
        return self.task.name, self.timing, repr(self.arguments)

    def replaces(self, old: DeclaredSchedule) -> bool:
        """Whether this is the same declaration, whose module or notebook cell has run again."""
        if self.definition is None:
            return old.definition is None  # `Tasks` refuses a second task with the same name.
        if old.definition is None:
            return False
        # A script runs twice if another module imports it.
        code, old_code = self.definition.code, old.definition.code
        is_second_import = code == old_code and code is not old_code
        return is_second_import or self.definition.replaces(old.definition)


def timing_of(
    every: Any, cron: Any, tz: Any, immediately: bool, catch_up: bool, prevent_overlap: bool
) -> dict[str, Any]:
    checked_timing(every, cron, tz)
    return {
        "every": every,
        "cron": cron,
        "tz": tz,
        "immediately": immediately,
        "catch_up": catch_up,
        "prevent_overlap": prevent_overlap,
    }
