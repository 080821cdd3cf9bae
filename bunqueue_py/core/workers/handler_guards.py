"""What a worker does around its handlers, outside the hooks, so that a job meets the right code."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from inspect import iscoroutinefunction
from typing import TYPE_CHECKING, Any, cast

from bunqueue_py.core.job import Job
from bunqueue_py.core.model.checks import is_function
from bunqueue_py.core.model.handlers import Handler, Tracing
from bunqueue_py.core.model.rows import current_snapshot
from bunqueue_py.core.util import reloaded_classes
from bunqueue_py.core.workers.extensions import Extensions
from bunqueue_py.core.workers.map_rows import RowGate
from bunqueue_py.core.workers.options import (
    CheckedHandler,
    WorkerOptions,
    checked_handler,
    import_paths,
    task_of,
)
from bunqueue_py.core.workers.unreadable_jobs import ReadCheck

if TYPE_CHECKING:
    from bunqueue_py.core.api.manager import Manager
    from bunqueue_py.core.workers.worker import Worker


def guarded_tracing(
    manager: Manager,
    handler: Any,
    checked: CheckedHandler,
    options: WorkerOptions,
    extensions: Callable[[], Extensions],
) -> Tracing:
    """Returns the manager's tracing, which also refuses foreign rows and unreadable jobs.
    `Tracing.wrap` is the one wrapper of a handler that stays in the worker's own process."""
    tracing = manager._tracing
    engine = manager.backend.current()
    is_harness = engine.make_executor is not None
    may_be_shared = is_harness or getattr(manager, "_source", None) is not None
    has_tasks = isinstance(handler, Mapping) and any(map(task_of, handler.values()))
    if not (may_be_shared or has_tasks):  # Only a task can have the rows of a map.
        return tracing
    gate = RowGate(manager)

    def wrap(call: Handler) -> Handler:
        traced = tracing.wrap(call)
        is_async = is_function(iscoroutinefunction, traced)
        # A worker process has its own check. The harness starts none, and imports the handler.
        if may_be_shared and (options.executor != "process" or is_harness):
            own = (
                checked if options.executor != "process" else checked_handler(import_paths(handler))
            )
            check = ReadCheck(
                own.call,
                engine.serializer,
                lambda: manager.backend.is_shared,
                lambda: extensions().check_job,
            )
            traced = check.wrap(
                traced, takes_batches=options.batch is not None, is_async=own.is_async
            )
        return gate.wrap(traced, is_async=is_async)

    return replace(tracing, wrap=wrap)


def _running_handler() -> Any:
    """Returns the function that handles the current job in this process, if any. Searching for it
    here costs nothing unless a module was imported again."""
    job = current_snapshot()
    if not isinstance(job, Job) or job.token is None:
        return None
    backend = getattr(job._manager, "backend", None)
    for worker in cast("list[Worker]", [] if backend is None else backend.attached()):
        if worker._executor._job_of(job.token) is job:
            handler: Any = worker._definition[0]
            if isinstance(handler, Mapping):
                handler = handler.get(job.name, handler.get("*"))
            task = task_of(handler)
            return handler if task is None else task._fn
    return None


reloaded_classes.running_handler = _running_handler
