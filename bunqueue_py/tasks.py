"""Tasks by decorator: `Tasks`, `Task` and their workers, a thin layer on `Queue` and `Worker`."""

from __future__ import annotations

import inspect
import logging
import os
import sys
from collections.abc import Callable, Coroutine, Iterator
from contextlib import AsyncExitStack, ExitStack, contextmanager
from copy import copy
from datetime import datetime
from functools import update_wrapper
from typing import Any, Generic, Literal, ParamSpec, Protocol, overload

from typing_extensions import Self, TypeVar, Unpack

from bunqueue_py._util.durations import shown
from bunqueue_py.client.default_manager import LazyManager, get_default_manager
from bunqueue_py.client.manager import QueueManager
from bunqueue_py.client.queue import Queue, check_defaults, merged_options
from bunqueue_py.config import ManagerConfig
from bunqueue_py.errors import UnrecoverableError, ValidationError
from bunqueue_py.job import Job
from bunqueue_py.model.flow_node import FlowNode
from bunqueue_py.model.import_path import import_path, is_out_of_reach
from bunqueue_py.model.options import (
    JobOptions,
    JobSpec,
    check_known,
    checked_name,
    checked_queue_name,
)
from bunqueue_py.model.schedule import option_parts
from bunqueue_py.model.timing import checked_timing
from bunqueue_py.storage.base import MemoryStorage, Storage
from bunqueue_py.storage.postgres import PostgresStorage
from bunqueue_py.storage.sqlite.paths import PathInput
from bunqueue_py.types import Duration
from bunqueue_py.workers.options import checked_executor
from bunqueue_py.workers.worker import Worker, close_together, run_until_closed

_log = logging.getLogger("bunqueue_py.schedules")

P = ParamSpec("P")
R = TypeVar("R")
Called = TypeVar("Called", default=R)
"""What a direct call returns: the result, or a coroutine that gives it."""

Executor = Literal["thread", "process"]

PERIODIC_PREFIX = "code:"
"""The prefix of the scheduler ids of periodic tasks."""


class Parameters:
    """The parameters of a task's function. Checks calls much faster than `Signature.bind`."""

    def __init__(self, fn: Callable[..., Any]) -> None:
        self._title = f"{fn.__name__}()"
        self._signature = inspect.signature(fn)
        named = []
        for parameter in self._signature.parameters.values():
            if parameter.kind in (parameter.VAR_POSITIONAL, parameter.POSITIONAL_ONLY):
                raise TypeError(
                    f"{self._title} cannot be a task: a job stores arguments by name, and "
                    f"{parameter.name!r} is {parameter.kind.description}. Make it a plain parameter"
                )
            if parameter.kind is not parameter.VAR_KEYWORD:
                named.append(parameter)
        self._positional = [
            parameter.name for parameter in named if parameter.kind is not parameter.KEYWORD_ONLY
        ]
        self._required = {
            parameter.name for parameter in named if parameter.default is parameter.empty
        }
        self._names = {parameter.name for parameter in named}
        self._takes_any = len(named) < len(self._signature.parameters)

    def by_name(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        """Returns the arguments of a call, without defaults. Raises `TypeError`."""
        data = dict(zip(self._positional, args, strict=False), **kwargs)
        if not (
            len(data) == len(args) + len(kwargs)
            and data.keys() >= self._required
            and (self._takes_any or data.keys() <= self._names)
        ):
            try:
                self._signature.bind(*args, **kwargs)
            except TypeError as error:
                raise TypeError(f"{self._title}: {error}") from None
        return data


class Task(Generic[P, R, Called]):
    """A function that can also run as a job; created by `Tasks.task`. Calling the task directly
    runs the function immediately, without a job. `name` and `queue` are the name and queue of its
    jobs.

    The methods that create a job take the function's arguments. They raise `TypeError` if the
    arguments do not match the signature, and otherwise raise the same errors as `Queue.add`.
    """

    def __init__(
        self, tasks: Tasks, fn: Callable[P, Called], name: str, queue: str, options: dict[str, Any]
    ) -> None:
        update_wrapper(self, fn, updated=())
        self.name, self.queue = name, queue
        self._tasks, self._fn, self._options = tasks, fn, options
        self._parameters = Parameters(fn)

    def __repr__(self) -> str:
        return f"<Task {self.name!r} of {self.queue!r}>"

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> Called:
        return self._fn(*args, **kwargs)

    def delay(self, /, *args: P.args, **kwargs: P.kwargs) -> Job[R]:
        """Enqueues a job that calls the function with these arguments."""
        data = self._parameters.by_name(args, kwargs)
        return self._tasks.manager.push(self.queue, data, name=self.name, **self._options)

    def after(self, delay: Duration, /, *args: P.args, **kwargs: P.kwargs) -> Job[R]:
        """Enqueues a job that calls the function after `delay`."""
        return self.using(delay=delay).delay(*args, **kwargs)

    def at(self, moment: datetime, /, *args: P.args, **kwargs: P.kwargs) -> Job[R]:
        """Enqueues a job that calls the function at `moment`, a datetime with a time zone."""
        return self.using(run_at=moment).delay(*args, **kwargs)

    def using(self, **options: Unpack[JobOptions]) -> Self:
        """Returns a copy of the task with additional job options; see `Queue.add`. This task is not
        changed."""
        check_known({**options})
        changed = copy(self)
        changed._options = merged_options(self._options, {**options})
        return changed

    def spec(self, /, *args: P.args, **kwargs: P.kwargs) -> JobSpec:
        """Returns the job without adding it, for `add_bulk` and schedulers of its queue."""
        return JobSpec(self.name, self._parameters.by_name(args, kwargs), **self._options)

    def node(self, /, *args: P.args, **kwargs: P.kwargs) -> FlowNode:
        """Returns the job without adding it, as a part of a flow."""
        data = self._parameters.by_name(args, kwargs)
        return FlowNode(self.queue, self.name, data, **self._options)

    def _handle(self, job: Job) -> Any:
        data = {} if job.data is None else job.data
        try:
            if not isinstance(data, dict):
                raise TypeError(f"its data is a {type(data).__name__}, not a dict of arguments")
            arguments = self._parameters.by_name((), data)
        except TypeError as error:
            raise UnrecoverableError(
                f"the job does not fit the task {self.name!r}, whose function may have changed "
                f"since the job was added: {error}"
            ) from None
        fn: Callable[..., Any] = self._fn
        return fn(**arguments)

    async def _handle_async(self, job: Job) -> Any:
        return await self._handle(job)

    def _handler(self, executor: str) -> Callable[[Job], Any] | str:
        if executor == "thread":
            return self._handle_async if inspect.iscoroutinefunction(self._fn) else self._handle
        path = import_path(self)
        if path is None or is_out_of_reach(path):
            raise ValidationError(
                f'executor="process": a process imports the task {self.name!r} by the name of its '
                "function, so decorate it at the top of a module that can be imported"
            )
        return f"{path}._handle"


class TaskDecorator(Protocol):
    """What `Tasks.task(...)` and `Tasks.periodic(...)` return."""

    @overload
    def __call__(
        self, fn: Callable[P, Coroutine[Any, Any, R]], /
    ) -> Task[P, R, Coroutine[Any, Any, R]]: ...
    @overload
    def __call__(self, fn: Callable[P, R], /) -> Task[P, R]: ...


class Tasks:
    """The tasks of an application.

    `where`: a `QueueManager`; or a path, address or storage, which is opened on first use, with
    `config` and `share`; or `None` for the default manager. `queue` and the job options are
    defaults for all tasks.

    >>> with QueueManager() as manager:
    ...     tasks = Tasks(manager, attempts=5)
    ...     @tasks.task
    ...     def add(a: int, b: int = 1) -> int:
    ...         return a + b
    ...     with tasks.workers(concurrency=2):
    ...         add.delay(41).result(timeout=10)
    42
    """

    def __init__(
        self,
        where: QueueManager | MemoryStorage | Storage | PostgresStorage | PathInput | None = None,
        *,
        queue: str = "default",
        config: ManagerConfig | None = None,
        share: bool | Literal["join"] = True,
        **options: Unpack[JobOptions],
    ) -> None:
        self._queue = checked_queue_name(queue)
        self._options: dict[str, Any] = {**options}
        check_defaults(self._options)
        self._given_manager = where if isinstance(where, QueueManager) else None
        self._lazy_manager: LazyManager | None = None
        if where is not None and not isinstance(where, QueueManager):
            self._lazy_manager = LazyManager(where, config, share)
        elif config is not None or share is not True:
            raise ValidationError('config and share require a file: Tasks("jobs.db", ...)')
        self._globals = sys._getframe(1).f_globals
        self._by_queue: dict[str, dict[str, Task[..., Any]]] = {}
        self._executors: dict[str, str] = {}
        #: by queue and task: the arguments of `schedulers.upsert`
        self._schedules: dict[tuple[str, str], dict[str, Any]] = {}

    @property
    def manager(self) -> QueueManager:
        """The manager of the tasks. It is opened on first use."""
        if self._given_manager is not None:
            return self._given_manager
        return get_default_manager() if self._lazy_manager is None else self._lazy_manager.get()

    @contextmanager
    def on(self, manager: QueueManager) -> Iterator[Self]:
        """For tests: within the block, all threads use that manager, such as `harness.manager`."""
        if not isinstance(manager, QueueManager):
            raise ValidationError(f"give a QueueManager or harness.manager, not {shown(manager)}")
        before, self._given_manager = self._given_manager, manager
        try:
            yield self
        finally:
            self._given_manager = before

    def close(self, timeout: Duration | None = None) -> bool:
        """Closes the manager, if this object has opened it; see `QueueManager.close`. The manager
        is also closed when the program exits."""
        return self._lazy_manager is None or self._lazy_manager.close(timeout)

    @overload
    def task(
        self, fn: Callable[P, Coroutine[Any, Any, R]], /
    ) -> Task[P, R, Coroutine[Any, Any, R]]: ...
    @overload
    def task(self, fn: Callable[P, R], /) -> Task[P, R]: ...
    @overload
    def task(
        self,
        /,
        *,
        queue: str | None = None,
        name: str | None = None,
        executor: Executor | None = None,
        **options: Unpack[JobOptions],
    ) -> TaskDecorator: ...
    def task(
        self,
        fn: Any = None,
        /,
        *,
        queue: str | None = None,
        name: str | None = None,
        executor: Executor | None = None,
        **options: Unpack[JobOptions],
    ) -> Any:
        """Turns a function into a `Task`: `@tasks.task`, or
        `@tasks.task(queue="emails", attempts=5)`.

        `name`: the name of the task's jobs, by default the function's name; it must be unique in
        the queue. `executor`: the executor of the queue's worker, which applies to all tasks of the
        queue. For the job options, see `Queue.add`. Raises `TypeError` for anything but a plain or
        coroutine function whose parameters can be passed by name.
        """

        def decorate(fn: Callable[..., Any]) -> Task[..., Any]:
            return self._register(self._new_task(fn, queue, name, {**options}), executor)

        return decorate if fn is None else decorate(fn)

    def periodic(
        self,
        *,
        every: Duration | None = None,
        cron: str | None = None,
        tz: str = "UTC",
        immediately: bool = False,
        catch_up: bool = False,
        prevent_overlap: bool = True,
        queue: str | None = None,
        name: str | None = None,
        executor: Executor | None = None,
        **options: Unpack[JobOptions],
    ) -> TaskDecorator:
        """Like `task`, for a function that needs no arguments and runs at scheduled times; see
        `QueueSchedulers.upsert`. The schedule takes effect when workers start."""
        checked_timing(every, cron, tz)
        schedule = {
            "every": every,
            "cron": cron,
            "tz": tz,
            "immediately": immediately,
            "catch_up": catch_up,
            "prevent_overlap": prevent_overlap,
        }

        def decorate(fn: Any) -> Any:
            task = self._new_task(fn, queue, name, {**options})
            option_parts(task.spec().options)  # raises now if a scheduler could not add the job
            self._register(task, executor)
            self._schedules[task.queue, task.name] = schedule
            return task

        return decorate

    def _new_task(
        self, fn: Any, queue: str | None, name: str | None, options: dict[str, Any]
    ) -> Task[..., Any]:
        problem = _why_no_task(fn)
        if problem is not None:
            raise TypeError(f"{shown(fn)} cannot be a task: {problem}")
        options = merged_options(self._options, options)
        check_defaults(options)
        name = checked_name(fn.__name__ if name is None else name, "name")
        return Task(
            self, fn, name, self._queue if queue is None else checked_queue_name(queue), options
        )

    def _register(self, task: Task[..., Any], executor: str | None) -> Task[..., Any]:
        other = self._by_queue.get(task.queue, {}).get(task.name)
        if other is not None and not _is_imported_again(other, task):
            raise ValidationError(
                f"queue {task.queue!r} has a task {task.name!r} already, in {other.__module__}: "
                "give one of them another name= or queue="
            )
        if executor is not None:
            queue_executor = self._executors.setdefault(task.queue, checked_executor(executor))
            if queue_executor != executor:
                raise ValidationError(
                    f"the tasks of queue {task.queue!r} share one worker, which has another "
                    f"executor: give {task.name!r} a queue of its own"
                )
        self._by_queue.setdefault(task.queue, {})[task.name] = task
        return task

    def workers(self, *queues: str, executor: Executor = "thread", **options: Any) -> TaskWorkers:
        """Returns a worker for each queue that has tasks, or for the named queues. The workers are
        not started yet.

        `options` are those of `Worker`, and apply to each worker: `concurrency=4` means four jobs
        per queue. `executor` is for queues whose tasks set no executor.
        """
        checked_executor(executor)
        self._adopt_second_import()
        if not self._by_queue:
            raise ValidationError("this object has no task: import the modules that define them")
        for queue in map(checked_queue_name, queues):
            if queue not in self._by_queue:
                raise ValidationError(
                    f"queue {queue!r} has no task: import the modules that define its tasks"
                )
        manager, workers = self.manager, []
        executors = {
            queue: self._executors.get(queue, executor) for queue in queues or self._by_queue
        }
        for queue, kind in executors.items():
            if manager.backend.executor_class is not None:
                kind = "thread"  # the Harness runs all handlers on the test's thread
            worker_options: dict[str, Any] = {**options, "executor": kind}
            if kind == "thread" and "process" in executors.values():
                worker_options["recycle"] = None  # it applies only to the queues that use processes
            handlers = {name: task._handler(kind) for name, task in self._by_queue[queue].items()}
            workers.append(Worker(Queue(queue, manager), handlers, **worker_options))
        return TaskWorkers(workers, lambda: self._sync_schedules(manager, queues))

    def _adopt_second_import(self) -> None:
        """If this object is in `__main__`, modules that import it get a second instance, and
        register their tasks there. Copies those tasks to this instance."""
        module, _, variable = (self._import_path() or "").partition(":")
        other = getattr(sys.modules.get(module), variable, None)
        if isinstance(other, Tasks) and other is not self:
            for queue, tasks in other._by_queue.items():
                self._by_queue[queue] = {**tasks, **self._by_queue.get(queue, {})}
            self._executors.update(other._executors)
            self._schedules.update(other._schedules)

    def _sync_schedules(self, manager: QueueManager, only: tuple[str, ...]) -> None:
        """Updates the stored schedulers of those queues (empty: of all) to match the decorators."""
        if manager.backend.is_inert:
            return
        queues, path = only or self._by_queue, self._import_path()
        for old in manager.scheduler_list(with_data=False):
            if old.id.startswith(PERIODIC_PREFIX):
                # the tag distinguishes our former queues from the queues of another `Tasks`
                has_tag = path in old.job.options.get("tags", ())
                is_ours = old.queue in queues or (has_tag and not only)
                if (
                    is_ours
                    and (old.queue, old.id.removeprefix(PERIODIC_PREFIX)) not in self._schedules
                ):
                    manager.schedulers.remove(old.queue, old.id)
                    _log.warning(
                        "scheduler %r of %r is removed: no task defines it", old.id, old.queue
                    )
        for (queue, name), schedule in self._schedules.items():
            if queue in queues:
                task = self._by_queue[queue][name]
                if path is not None:
                    task = task.using(tags=[*task._options.get("tags", ()), path])
                manager.schedulers.upsert(
                    queue, PERIODIC_PREFIX + name, job=task.spec(), **schedule
                )

    def _import_path(self) -> str | None:
        """`module:variable` of this object; `None` if it is not a global of its module."""
        spec, file = self._globals.get("__spec__"), self._globals.get("__file__") or ""
        module = (inspect.getmodulename(file) or "__main__") if spec is None else spec.name
        names = [name for name, value in list(self._globals.items()) if value is self]
        return f"{module}:{names[0]}" if names else None


def _why_no_task(fn: Any) -> str | None:
    if isinstance(fn, Task):
        return "it is already a task"
    if isinstance(fn, type):
        return "it is a class. Decorate a function that uses it"
    if not inspect.ismethod(fn) and not inspect.isfunction(inspect.unwrap(fn)):
        return "it is not a Python function. Decorate a function that calls it"
    if fn.__name__ == "<lambda>":
        return "a lambda has no name for its jobs. Use def"
    if inspect.ismethod(fn) or fn.__qualname__.split(".")[-2:-1] not in ([], ["<locals>"]):
        return (
            "it is a method, and a job cannot store the instance. Decorate a function that takes "
            "the instance's id"
        )
    if inspect.isgeneratorfunction(fn) or inspect.isasyncgenfunction(fn):
        return "calling a generator function runs none of its code. Return a list"
    return None


def _is_imported_again(old: Task[..., Any], new: Task[..., Any]) -> bool:
    """Whether both come from one `def`, whose module has run twice: as `__main__`, and by name."""
    codes = [inspect.unwrap(task).__code__ for task in (old, new)]
    places = {(os.path.realpath(code.co_filename), code.co_firstlineno) for code in codes}
    return len(places) == 1 and codes[0] is not codes[1]


class TaskWorkers:
    """The workers of `Tasks.workers`, which start and close together. Use it like a `Worker`: in a
    `with` or `async with` block, by `start()` and `close()`, or by `run()`. Iterating gives each
    `Worker`."""

    def __init__(self, workers: list[Worker], sync_schedules: Callable[[], None]) -> None:
        self._workers = workers
        self._sync_schedules = sync_schedules

    def __iter__(self) -> Iterator[Worker]:
        return iter(self._workers)

    def start(self) -> Self:
        """Updates the schedulers of periodic tasks, and starts the workers."""
        self._sync_schedules()
        with ExitStack() as started:
            for worker in self:
                started.enter_context(worker)
            started.pop_all()
        return self

    def close(self, timeout: Duration | None = None, force: bool = False) -> bool:
        """Closes all workers; see `Worker.close`."""
        return close_together(self._workers, timeout, force)

    def run(self) -> None:
        """Starts the workers, and blocks until SIGINT or SIGTERM, or until one of them has ended;
        see `Worker.run`."""
        self._sync_schedules()
        run_until_closed(self._workers)

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *error: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        self._sync_schedules()
        async with AsyncExitStack() as started:
            for worker in self:
                await started.enter_async_context(worker)
            started.pop_all()
        return self

    async def __aexit__(self, *error: object) -> None:
        import asyncio

        await asyncio.gather(*(worker.__aexit__(*error) for worker in self))
