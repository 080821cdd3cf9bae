# Django ships no types.
# mypy: allow-subclassing-any, disable-error-code="import-untyped,import-not-found"
"""A job in Django's terms: its `Task` and its `TaskResult`."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import fields, replace
from datetime import datetime
from functools import cache
from typing import Any, NoReturn

from django.conf import settings
from django.utils import timezone
from django.utils.module_loading import import_string

from bunqueue_py._arguments import from_numpy
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.failure import type_of_error
from bunqueue_py.core.model.tracebacks import application_traceback, as_text
from bunqueue_py.core.util.display import with_error_type
from bunqueue_py.django.arguments import args_in, is_call
from bunqueue_py.django.packages import MAIN, InvalidTask, package_of
from bunqueue_py.errors import JobStateError
from bunqueue_py.transactions.held_adds import HeldJob
from bunqueue_py.types import Attempt, JobState

# `django.tasks` and its backport each have their own classes, so these types cannot be named.
Task = Any
TaskResult = Any

_STATUS = {
    JobState.ACTIVE: "RUNNING",
    JobState.COMPLETED: "SUCCESSFUL",
    JobState.FAILED: "FAILED",
    JobState.CANCELLED: "FAILED",
}


def through_json(value: Any, *, allow_nan: bool = False) -> Any:
    """Returns the value as it comes back from JSON, which is what Django promises a task: tuples
    are lists, and keys are text. Raises `TypeError` or `ValueError`."""
    try:
        normalized = MAIN.types.normalize_json(value)
    except TypeError:
        normalized = MAIN.types.normalize_json(_without_numpy(value))
    return json.loads(json.dumps(normalized, allow_nan=allow_nan))


def _without_numpy(value: Any) -> Any:
    """Returns a copy in which Python's own values replace the scalars of numpy."""
    if isinstance(value, Mapping):
        return {from_numpy(key): _without_numpy(part) for key, part in value.items()}
    if isinstance(value, (list, tuple)):
        return [_without_numpy(part) for part in value]
    return from_numpy(value)


def import_task(path: str, refusal: type[Exception] = InvalidTask) -> Task:
    """Returns the task at that path. Raises `refusal` for anything else, so that a job cannot
    call arbitrary functions."""
    try:
        task = import_string(path)
    except ImportError as error:
        raise refusal(f"the task {path!r} cannot be imported: {error}") from error
    if not isinstance(task, package_of(task).types.Task):
        raise refusal(f"{path!r} is not a task: make @task the function's outermost decorator")
    return task


def result_of(job: Job, alias: str, worker: str = "") -> TaskResult:
    """Returns the job as a result of that backend. `worker` names the worker of the current run,
    since a job stores only the workers of failed runs. Raises `InvalidTask` if the job is not a
    call of a task."""
    data: Any = {} if job.data is None else job.data
    if not is_call(data):
        raise InvalidTask(f'the data of job {job.id} must be {{"args": [...], "kwargs": {{...}}}}')
    run_after = datetime.fromisoformat(data["run_after"]) if "run_after" in data else None
    task = import_task(job.name)
    types = package_of(task).types
    task = task.using(
        # `change_priority` allows more than Django does
        priority=max(types.TASK_MIN_PRIORITY, min(job.priority, types.TASK_MAX_PRIORITY)),
        queue_name=job.queue,
        run_after=_in_project_time(run_after),
        backend=alias,
    )
    runs = [(run.started_at, run.worker or "") for run in job.failed_attempts if run.started_at]
    forgotten = max(0, job.attempts_made - len(job.failed_attempts))
    if job.started_at and job.state in (JobState.ACTIVE, JobState.COMPLETED):
        runs.append((job.started_at, worker))
    result = types.TaskResult(
        task=task,
        id=job.id,
        status=types.TaskResultStatus[_STATUS.get(job.state, "READY")],
        enqueued_at=_in_project_time(job.created_at),
        started_at=_in_project_time(runs[0][0] if runs else None),
        last_attempted_at=_in_project_time(runs[-1][0] if runs else None),
        finished_at=_in_project_time(job.finished_at),
        args=args_in(data),
        kwargs=data.get("kwargs", {}),
        backend=alias,
        errors=_errors_of(types, job),
        # Django takes the length of this list as the number of attempts.
        worker_ids=[""] * forgotten + [name for _, name in runs],
    )
    return _with_value(result, job.return_value)


def held_result(task: Task, job: HeldJob, data: dict[str, Any], alias: str) -> TaskResult:
    """Returns the result of a task whose job is not added until a transaction commits. If the job
    may turn out to be a duplicate, reading the result's id raises until `update` is called."""
    types = package_of(task).types
    result = types.TaskResult(
        task=task,
        id=job._id,  # noqa: SLF001
        status=types.TaskResultStatus.READY,
        args=args_in(data),
        kwargs=data["kwargs"],
        backend=alias,
        errors=[],
        worker_ids=[],
        **dict.fromkeys(("enqueued_at", "started_at", "last_attempted_at", "finished_at")),
    )
    if not job.is_id_known:
        object.__setattr__(result, "__class__", _without_id(types.TaskResult))
    return result


@cache
def _without_id(result_class: Any) -> type:
    """Returns a subclass of `TaskResult` whose `id` cannot be read."""

    def refuse(result: TaskResult) -> NoReturn:
        raise JobStateError(
            f"{result.task.module_path} was enqueued inside atomic() with a custom id or "
            "deduplication key, so it may be a duplicate: its id is known only after the commit"
        )

    def describe(result: TaskResult) -> str:
        return f"<TaskResult of {result.task.module_path}, not committed>"

    members = {"__slots__": (), "id": property(refuse), "__repr__": describe}
    return type(result_class.__name__, (result_class,), members)


def update(held: TaskResult, added: TaskResult) -> TaskResult:
    """Makes the result from `held_result` equal to that of the added job, and returns it."""
    object.__setattr__(held, "__class__", type(added))
    for field in fields(added):
        object.__setattr__(held, field.name, getattr(added, field.name))
    return held


def finished(
    running: TaskResult, at: datetime, value: Any, error: BaseException | None
) -> TaskResult:
    """Returns a copy of `running` with the value or the error of the last run. Does not read the
    job, which may have been deleted."""
    types = package_of(running.task).types
    status = types.TaskResultStatus.SUCCESSFUL
    errors = running.errors
    if error is not None:
        status = types.TaskResultStatus.FAILED
        traceback = application_traceback(error)
        errors = [*errors, _task_error(types, type_of_error(error), traceback)]
    result = replace(running, status=status, errors=errors, finished_at=_in_project_time(at))
    return _with_value(result, value)


def _with_value(result: TaskResult, value: Any) -> TaskResult:
    object.__setattr__(result, "_return_value", value)  # Django gives backends no other way
    return result


def _errors_of(types: Any, job: Job) -> list[Any]:
    runs = job.failed_attempts
    if not runs and job.error:  # it has failed without a run
        return [_task_error(types, None, f"{job.error}\n")]
    # A completed job has no `stacktrace`, but Django lists the errors of its earlier attempts.
    extras = job._extras  # noqa: SLF001
    failure = None if extras is None else extras.failure
    stack = [] if failure is None else list(failure.stack)
    return [
        _task_error(types, run.error_type, _traceback_of(run, stack if run is runs[-1] else []))
        for run in runs
    ]


def _traceback_of(run: Attempt, stack: list[str]) -> str:
    """Returns the traceback of a failed run in Python's usual format, as far as it is stored. The
    exception's own line is rebuilt, because the stored line lacks the module of the class, and the
    end of a long message."""
    error_line = with_error_type(run.error, run.error_type).removeprefix("__main__.")
    if not stack:
        return f"{error_line}\n"
    index = max((i for i, line in enumerate(stack) if line[:200] == run.error[:200]), default=None)
    return as_text([error_line if i == index else line for i, line in enumerate(stack)]) + "\n"


def _task_error(types: Any, error_type: str | None, traceback: str) -> Any:
    path = error_type or "bunqueue_py.JobFailedError"  # a timeout or a lost run has no exception
    return types.TaskError(
        exception_class_path=path if "." in path else f"builtins.{path}", traceback=traceback
    )


def _in_project_time(timestamp: datetime | None) -> Any:
    if timestamp is None or settings.USE_TZ:
        return timestamp
    return timezone.make_naive(timestamp, timezone.get_default_timezone())
