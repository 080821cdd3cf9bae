"""The code that runs in a worker process.

The main thread of the process reads jobs from one pipe and runs the handler. Another thread reads
cancellations, replies and requests for the stack from a second pipe. The process ends when its
parent has ended. `parent.py` is the parent's side, and `messages.py` has what the two send to each
other.
"""

from __future__ import annotations

import asyncio
import io
import multiprocessing
import multiprocessing.util
import os
import select
import sys
import threading
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager, suppress
from contextvars import Context
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from importlib import import_module
from inspect import iscoroutine
from queue import SimpleQueue
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, NoReturn, SupportsFloat, TypeVar

from bunqueue_py import errors
from bunqueue_py._arguments import ms_to_datetime, shown, to_ms
from bunqueue_py.core.add_ons import add_ons
from bunqueue_py.core.api.new_jobs import completed_plan
from bunqueue_py.core.clock import Clock, SystemClock
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.cancellation import CANCELLED, LOCK_LOST, TIMEOUT, Cancellation
from bunqueue_py.core.model.checks import checked_log_line, checked_percent
from bunqueue_py.core.model.failure import describe
from bunqueue_py.core.model.flow_node import FlowNode, plan_flow
from bunqueue_py.core.model.import_paths import import_object
from bunqueue_py.core.model.run import Wait
from bunqueue_py.core.model.steps import (
    IN_BATCH,
    Step,
    StepDatabase,
    StepKey,
    StepRow,
    StepStatus,
    is_stored,
    step_view,
)
from bunqueue_py.core.model.worker_options import RetryRules, checked_hooks
from bunqueue_py.core.serializers import JsonSerializer, Serializer, bounded_dumps, too_large_error
from bunqueue_py.core.util import cpython, windows
from bunqueue_py.core.util.json_tags import Mode
from bunqueue_py.core.util.locks import CONNECTION, MANAGER, make_lock
from bunqueue_py.core.util.log_throttle import LogThrottle
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.open_pools import unlock_killed_pools
from bunqueue_py.core.util.process_role import child_is_ready
from bunqueue_py.core.util.signals import leave_stopping_to_parent
from bunqueue_py.core.util.threads import ExitForkedChild, flush_output, spawn
from bunqueue_py.core.workers.hooks import with_hooks
from bunqueue_py.core.workers.observers import ATTACHED
from bunqueue_py.core.workers.options import check_no_generator, checked_handler, task_of
from bunqueue_py.core.workers.outcomes import (
    RunError,
    RunOutcome,
    finishing_steps,
    outcome_of,
    outcomes_of_batch,
    with_interruptions,
)
from bunqueue_py.core.workers.retry_rules import (
    PackedRules,
    as_current_job,
    is_retryable,
    unpack_rules,
)
from bunqueue_py.core.workers.run_reporter import RunReporter
from bunqueue_py.core.workers.stacks import awaited_for_thread, stack_of_thread
from bunqueue_py.core.workers.unreadable_jobs import ReadCheck
from bunqueue_py.django.workers import set_up_django
from bunqueue_py.errors import (
    BunqueueError,
    ForkedManagerError,
    LockError,
    SerializationError,
    ValidationError,
)
from bunqueue_py.managers.declared_storages import files_of_parent
from bunqueue_py.processes import stderr_handler
from bunqueue_py.processes.django_tests import Databases, enter_django_test
from bunqueue_py.processes.messages import (
    NO_BLOB,
    Message,
    Notification,
    Request,
    allow_declared_classes,
    pack_outcomes,
    pack_value,
    receive,
    send,
    unpack_jobs,
    unpack_serializer,
    unpack_value,
)
from bunqueue_py.processes.process_groups import exit_as_orphan, own_process_group
from bunqueue_py.types import Duration

if sys.platform == "win32":
    from multiprocessing.connection import PipeConnection as Connection
else:
    from multiprocessing.connection import Connection

T = TypeVar("T")

PROGRESS_MS = 100
"""Progress is sent to the parent at most this often. A report that comes sooner is held back."""
SETUP_STEP = "set up its tasks"
"""The beginning of the error text with which a process reports a failed `setup`."""
IMPORT_STACK_S = 1.0
"""How often a starting worker process sends its stack trace to the parent, which shows it in the
warning about a slow start."""


class ProcessSettings(NamedTuple):
    """The arguments of a new worker process.

    - `handler`: an import path, or a list of (job name, path).
    - `instrument`: the path of a function that wraps the handler, for tracing; or `None`.
    - `hooks`: the import paths of the hooks.
    """

    handler: str | list[tuple[str, str]]
    serializer: list[Any]
    max_bytes: int
    takes_batches: bool
    instrument: str | None
    declared_files: dict[str, str]
    hooks: list[str]
    #: the test databases to use, if the parent runs a Django test
    test_databases: Databases | None = None
    #: the `RealStorages` of the parent's test suite, if one is running
    test_storages: object = None
    #: the working directory at the worker's start; set only if the parent has changed directory
    #: since
    folder: str | None = None
    #: the application's modules that the CLI command has imported. The process imports them too
    modules: Sequence[str] = ()
    #: whether the process reports its memory use to the parent after each run
    reports_memory: bool = False
    #: the worker's retry rules, and those for each job name; see `pack_rules`
    retry_rules: PackedRules | None = None
    retry_rules_by_name: Sequence[tuple[str, PackedRules | None]] = ()
    #: the classes in the types of the parent's queues; see `pack_declared_classes`
    declared_classes: Sequence[bytes] = ()
    #: whether other processes use the worker's storage
    is_shared: bool = False


def run_process(pipe: Connection, work_pipe: Connection, settings: ProcessSettings) -> None:
    """The main function of a worker process."""
    leave_stopping_to_parent()
    with own_process_group():
        _load_and_serve(pipe, work_pipe, settings)
        _shut_down_pools()
        unlock_killed_pools()


def _shut_down_pools() -> None:
    """Shuts down the pools that handlers or libraries such as joblib have left open, by running the
    exit hooks of `threading` now.

    Without this, older versions of multiprocessing would wait at exit for the idle processes of
    these pools. The parent would then kill this process, and the pools' processes would stay
    behind.
    """
    cpython.run_threading_exits()


def _load_and_serve(pipe: Connection, work_pipe: Connection, settings: ProcessSettings) -> None:
    # Flush the output after each line. A kill would lose the buffered lines, which often say why a
    # job hangs.
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(line_buffering=True)
    if settings.folder is not None:
        with suppress(OSError):  # The folder may have been deleted.
            os.chdir(settings.folder)
    files_of_parent.update(settings.declared_files)
    databases = settings.test_databases
    try:
        with _sending_stacks(pipe):
            if settings.test_storages is not None:
                import_module("bunqueue_py.testing.suite").begin_plain_suite(settings.test_storages)
            is_prepared = databases is None or enter_django_test(databases)
            set_up_django()
            failures = _import_modules(settings.modules)
            serializer = unpack_serializer(settings.serializer)
            call, tasks = _import_handler(settings, serializer)
            allow_declared_classes(serializer, settings.declared_classes)
            retry_rules = _import_retry_rules(settings)
            if databases is not None and not is_prepared:
                enter_django_test(databases)
    except BaseException as error:  # the imported modules may raise anything
        _report_unusable(pipe, "import its handler", error)
        return
    stderr_handler.show_as_in_parent()
    for name, text in failures.items():
        get_logger("bunqueue_py.worker").warning(
            "a worker process runs without the module %r, so its signal receivers and other "
            "set-up may be missing. The import raised %s",
            name,
            text,
        )
    child_is_ready.set()
    try:
        with _sending_stacks(pipe):
            for task in tasks:
                task._set_up()
    except BaseException as error:  # The application's function may raise anything.
        _report_unusable(pipe, SETUP_STEP, error)
        return
    HandlerProcess(pipe, call, serializer, settings, retry_rules).serve(work_pipe)


def _report_unusable(pipe: Connection, step: str, error: BaseException) -> None:  # pragma: no cover
    """Tells the parent which step of this process's start has failed. The parent kills this process
    as soon as the report arrives."""
    text, stack = describe(error)
    send(pipe, "unusable", [f"{step}: {text}", list(stack)])


@contextmanager
def _sending_stacks(pipe: Connection) -> Iterator[None]:
    """Sends the stack of the calling thread to the parent while the block runs, so that the warning
    about a slow start can show which import blocks. The block must not use the pipe."""
    thread_id = threading.get_ident()
    has_ended = threading.Event()

    def send_stacks() -> None:
        with suppress(OSError):  # The parent has ended.
            while not has_ended.wait(IMPORT_STACK_S):
                calls = stack_of_thread(thread_id)
                send(pipe, "stack", [call for call in calls if not _is_importlib(call[0])])

    thread = spawn("child-imports", send_stacks)
    try:
        yield
    finally:
        has_ended.set()
        thread.join()


def _is_importlib(file: str) -> bool:
    return file.startswith("<frozen importlib") or file == import_module.__code__.co_filename


def _import_modules(names: Sequence[str]) -> dict[str, str]:
    """Imports the modules, and returns the error of each one that fails. A failure is not fatal:
    the module may do what only the parent can, such as adding a job or binding a port, and the
    handler may not need the module."""
    failures = {}
    for name in names:
        try:
            import_module(name)
        except (Exception, SystemExit) as error:  # The application's modules may raise anything.
            failures[name] = describe(error)[0]
    return failures


def _import_handler(
    settings: ProcessSettings, serializer: Serializer
) -> tuple[Callable[[Any], Any], list[Any]]:
    """Imports and validates the handler. Returns the handler wrapped in its hooks and tracing, and
    the `Task` objects that it runs."""
    paths = settings.handler
    if isinstance(paths, str):
        handler = import_object(paths)
    else:
        handler = {name: import_object(path) for name, path in paths}
    checked = checked_handler(handler)
    check_no_generator(handler, serializer)
    functions = handler.values() if isinstance(handler, dict) else [handler]
    tasks = list(filter(None, map(task_of, functions)))
    for task in tasks:
        # Let the serializer decode the classes that the task's type hints name.
        task._prepare_process(serializer)
    hooks = checked_hooks([import_object(path) for path in settings.hooks])
    call = checked_handler(
        add_ons.around_handler(with_hooks(handler, hooks)), unwrapped=handler
    ).call
    if settings.instrument is not None:
        call = import_object(settings.instrument)(call)
    check = ReadCheck(checked.call, serializer, lambda: settings.is_shared)
    return check.wrap(call, takes_batches=settings.takes_batches, is_async=checked.is_async), tasks


def _import_retry_rules(settings: ProcessSettings) -> dict[str | None, RetryRules | None]:
    """Returns the rules by job name. The key `None` has those for all other names."""
    packed = [(None, settings.retry_rules), *settings.retry_rules_by_name]
    return {name: None if rules is None else unpack_rules(rules) for name, rules in packed}


def wait_for_exit(pid: int) -> None:
    """Waits until the process `pid` has ended. Returns at once if `os.pidfd_open` is
    unavailable."""
    pidfd_open = getattr(os, "pidfd_open", None)
    if sys.platform != "linux" or pidfd_open is None or not hasattr(select, "poll"):
        # A worker process then notices its parent's exit only by EOF on the pipe between them.
        return
    poll = select.poll()
    try:
        poll.register(pidfd_open(pid), select.POLLIN)
    except OSError:  # the process has ended, or an old kernel or a sandbox refuses the call
        return
    poll.poll()


@dataclass(slots=True)
class ChildRun:
    """The state of a job that is running in this worker process. `progress` is the handler's latest
    progress update, `[percent, message]`, until that is sent to the parent."""

    token: str
    cancellation: Cancellation
    progress: list[Any] | None = None
    #: the earliest time at which progress is sent again
    due_ms: int = 0
    #: the asyncio task of a coroutine handler, unless the handler takes batches
    task: asyncio.Task[Any] | None = None


class HandlerProcess:
    """The worker process, seen from inside: runs the handler and sends messages to the parent."""

    def __init__(
        self,
        pipe: Connection,
        call: Callable[[Any], Any],
        serializer: Serializer,
        settings: ProcessSettings,
        retry_rules: dict[str | None, RetryRules | None],
    ) -> None:
        self._pipe = pipe
        self._pid = os.getpid()
        self._call = call
        self._retry_rules = retry_rules
        self._serializer = serializer
        self._max_bytes = settings.max_bytes
        self._takes_batches = settings.takes_batches
        self._reports_memory = settings.reports_memory
        self._manager = ChildManager(self)
        self._make_send_locks()
        #: the progress updates that are delayed to limit their rate: for each, the token of its run
        #: and the time at which to send it
        self._held_progress: SimpleQueue[tuple[str, int]] = SimpleQueue()
        self._request_lock = make_lock("requests to the parent", MANAGER)
        self._replies: SimpleQueue[Message] = SimpleQueue()
        self._loop: asyncio.AbstractEventLoop | None = None
        self.clock: Clock = SystemClock()
        throttle = LogThrottle("bunqueue_py.worker", self.clock.timeline_ms)
        self._report = partial(throttle.error, "an observer in a worker process")
        self._reporter = RunReporter([ATTACHED], self.clock, self._report)
        #: the runs by token. Only the main thread removes them
        self.runs: dict[str, ChildRun] = {}

    def _make_send_locks(self) -> None:
        self._lock = make_lock("pipe to the parent", CONNECTION)
        # Without this lock, a delayed progress update could reach the parent after a newer update,
        # or after the outcome of its run.
        self._progress_lock = make_lock("progress of the runs", MANAGER)

    def serve(self, work_pipe: Connection) -> None:
        """Runs jobs until the parent ends this process."""
        spawn("child-reader", self._read)
        spawn("child-watch", self._watch_parent)
        spawn("child-progress", self._send_held_progress)
        if sys.platform != "win32":
            # A handler may fork while another thread holds these locks. The forked process needs
            # new locks, because it may report progress too.
            os.register_at_fork(after_in_child=self._make_send_locks)
        self.send("ready", [])
        while (message := _receive_from_parent(work_pipe)).kind == "jobs":
            self._run(message)

    def send(
        self,
        kind: Literal["ready", "outcomes", "stack"] | Notification | Request,
        values: list[Any],
        blob: bytes = NO_BLOB,
    ) -> None:
        """Sends a message to the parent. Ends this process if the parent has ended."""
        try:
            with self._lock:
                send(self._pipe, kind, values, blob)
        except OSError:
            exit_as_orphan()

    def request(self, kind: Request, values: list[Any], blob: bytes = NO_BLOB) -> Any:
        """Sends a request to the parent, and returns its result or raises its error."""
        if os.getpid() != self._pid:
            # This is a process that the handler has forked. The parent's reply would go to the
            # worker process, and never arrive here.
            raise ForkedManagerError(
                f"{kind} is unavailable in a process that the handler has forked: call it in "
                "the handler itself"
            )
        # Send one request at a time, so that each thread of a handler gets its own reply.
        with self._request_lock:
            self.send(kind, values, blob)
            reply = self._replies.get()
        ok, *payload = reply.values
        if ok and len(payload) == 2:
            return unpack_value(payload, reply.blob, self._serializer)
        if ok:
            return self._serializer.loads(reply.blob) if reply.blob else payload[0]
        name, text = payload
        raise getattr(errors, name, BunqueueError)(text)

    def cancellation(self, job_id: str, token: str | None) -> Cancellation:
        """See `Engine.cancellation`."""
        run = self.runs.get(str(token))
        return Cancellation(self.clock, LOCK_LOST) if run is None else run.cancellation

    def update_progress(self, run: ChildRun, percent: float, message: str | None) -> None:
        """Sends the job's progress to the parent. An update below 100 % is delayed until
        `PROGRESS_MS` have passed since the last one was sent."""
        with self._progress_lock:
            was_held = run.progress is not None
            run.progress = [percent, message]
            if self.clock.timeline_ms() >= run.due_ms or percent >= 100:
                self._send_progress(run)
            elif not was_held:
                self._held_progress.put((run.token, run.due_ms))

    def _send_held_progress(self) -> None:
        never_released = threading.Lock()
        never_released.acquire()
        while True:
            token, due_ms = self._held_progress.get()
            self.clock.wait(never_released, max(0, due_ms - self.clock.timeline_ms()))
            with self._progress_lock:
                run = self.runs.get(token)
                if run is not None and run.due_ms == due_ms:
                    self._send_progress(run)

    def _send_progress(self, run: ChildRun) -> None:
        """Sends the run's latest progress to the parent, unless it has been sent already. The
        caller holds `_progress_lock`."""
        progress, run.progress = run.progress, None
        if progress is not None:
            run.due_ms = self.clock.timeline_ms() + PROGRESS_MS
            self.send("update_progress", [run.token, *progress])

    def _watch_parent(self) -> None:
        """Ends this process when the parent has ended. EOF on the pipe is not enough: another
        process that the parent has forked may still have the pipe open."""
        parent = multiprocessing.parent_process()
        if parent is not None and parent.pid is not None:
            wait_for_exit(parent.pid)
            if not parent.is_alive():
                exit_as_orphan()

    def _read(self) -> None:
        while True:
            message = _receive_from_parent(self._pipe)
            if message.kind == "cancel":
                token, reason = message.values
                run = self._run_of(token)  # The message may have overtaken its job.
                run.cancellation.set(reason)
                _cancel_coroutine(run)
            elif message.kind == "stack":
                self.send("stack", list(stack_of_thread(threading.main_thread().ident)))
            else:
                self._replies.put(message)

    def _run_of(self, token: str) -> ChildRun:
        return self.runs.setdefault(token, ChildRun(token, Cancellation(self.clock)))

    def _run(self, message: Message) -> None:
        jobs = unpack_jobs(self._manager, message)
        tokens = {self._run_of(str(job.token)).token for job in jobs}
        for token in self.runs.copy().keys() - tokens:  # A cancellation has come after their end.
            del self.runs[token]
        argument = list(jobs) if self._takes_batches else jobs[0]  # A handler may change its list.
        # Each run gets a new context, so that it does not see the variables of earlier runs.
        context = Context()
        context.run(self._reporter.start_all, jobs)
        if self._takes_batches:
            jobs[0]._run.steps = IN_BATCH
        try:
            outcomes = self._outcomes(context.run(self._result, argument), jobs, argument)
        except BaseException as error:  # also SystemExit: it fails the job, not the process
            outcomes = [RunError(error)] * len(jobs)
        if (note := jobs[0]._run.steps) is not None and note.ending is not None:
            outcomes = [RunError(note.ending)]
        outcomes = _without_repeated_error(with_interruptions(jobs, outcomes))
        outcomes = list(map(self._with_retry_answer, jobs, outcomes))
        for job in jobs:
            run = self.runs.pop(str(job.token), None)
            if run is not None:
                with self._progress_lock:
                    self._send_progress(run)
                run.task = None
        flush_output()
        values, blob = pack_outcomes(outcomes, self._serializer)
        observed = self._pack_failures(jobs, outcomes)
        # An error's traceback refers to this frame. If the frame still referred to the error, the
        # cycle would keep the handler's local variables until the next full garbage collection.
        del outcomes
        if note is not None:
            note.forget_errors()
            if note.ending is not None:
                note.ending.__traceback__ = note.ending.__context__ = None
        memory_mib = resident_mib() if self._reports_memory else None
        self.send("outcomes", [memory_mib, observed, *values], blob)

    def _with_retry_answer(self, job: Job, outcome: RunOutcome) -> RunOutcome:
        """Returns the outcome with `is_retryable` set, if the run has failed and the retry rules
        include functions. These functions are called in this process because they need the original
        exception, which the parent may be unable to rebuild."""
        if not isinstance(outcome, RunError) or outcome.fault != "raised":
            return outcome
        rules = self._retry_rules.get(job.name, self._retry_rules[None])
        has_ended = self.cancellation(job.id, job.token).reason in (CANCELLED, LOCK_LOST, TIMEOUT)
        # A run that was cancelled, timed out or lost its lock needs no retry decision. In a batch,
        # decide anyway, because other jobs may share this outcome.
        if rules is None or (has_ended and not self._takes_batches):
            return outcome
        with as_current_job(job):
            return outcome._replace(is_retryable=is_retryable(rules, outcome.error))

    def _pack_failures(self, jobs: list[Job], outcomes: list[RunOutcome]) -> list[tuple[int, Any]]:
        """Returns `(index, data)` for each failed outcome. `data` is what this process's observers,
        such as an error tracker, send to the parent about the error."""
        try:
            return [
                (index, ATTACHED.pack_failure(jobs[index], outcome.error))
                for index, outcome in enumerate(outcomes)
                if isinstance(outcome, RunError)
            ]
        except Exception as error:  # An observer must not affect a job.
            self._report(error)
            return []

    def _result(self, argument: Any) -> Any:
        with ExitForkedChild():
            result = self._call(argument)
        if iscoroutine(result):
            if self._loop is None:
                self._loop = asyncio.new_event_loop()
            returned: list[Any] = []
            raised: list[BaseException] = []
            task = self._loop.create_task(_awaited(result, returned, raised))
            if not self._takes_batches:
                run = self.runs[argument.token]
                run.task = task
                _cancel_coroutine(run)
            self._loop.run_until_complete(task)
            if raised:
                raise raised.pop()
            return returned.pop()
        return result

    def _outcomes(self, result: Any, jobs: list[Job], given: Any) -> list[RunOutcome]:
        if not self._takes_batches:
            return [outcome_of(result, self.encode)]
        return outcomes_of_batch(result, jobs, given, self.encode)

    def encode(self, value: Any, what: str = "the result", mode: Mode = "result") -> bytes:
        """Encodes data or a result. Raises an error if it is larger than `max_data_bytes`."""
        data = bounded_dumps(self._serializer, self._max_bytes, mode)(value)
        if data.__class__ is not bytes:
            raise SerializationError("the serializer returned no bytes")
        if len(data) > self._max_bytes:
            raise too_large_error(what, len(data), self._max_bytes)
        return data


def _receive_from_parent(pipe: Connection) -> Message:
    try:
        return receive(pipe)
    except TimeoutError:  # Pipes have no timeout: the application's signal handler has raised it.
        raise
    except (EOFError, OSError):
        # The parent has ended or has closed the pipe, so nobody would receive the results.
        exit_as_orphan()


def _without_repeated_error(outcomes: list[RunOutcome]) -> list[RunOutcome]:
    """Returns a list with a single outcome if the whole batch has failed with one error, so that
    the error is sent to the parent only once. Otherwise returns `outcomes` unchanged."""
    first = outcomes[0]  # if the batch failed as a whole, all outcomes are one object
    return [first] if isinstance(first, RunError) and first is outcomes[-1] else outcomes


def _cancel_coroutine(run: ChildRun) -> None:
    """Cancels a coroutine handler whose job is cancelled, as a worker on an event loop does."""
    if run.task is not None and run.cancellation.reason == CANCELLED:
        run.task.get_loop().call_soon_threadsafe(run.task.cancel)


async def _awaited(
    handler: Coroutine[Any, Any, Any], returned: list[Any], raised: list[BaseException]
) -> None:
    """Awaits the handler, and appends its result to `returned` or its error to `raised`. Returning
    or raising would store the value in the asyncio task. That task is part of a reference cycle,
    and would keep the value in memory until the next full garbage collection."""
    try:
        # If the handler forks, the forked process must exit here. It must not return to the event
        # loop, whose selector it shares with this process.
        with ExitForkedChild():
            returned.append(
                await finishing_steps(awaited_for_thread(threading.get_ident(), handler))
            )
    except BaseException as error:
        raised.append(error)


class ChildManager:
    """The manager of the jobs in a worker process. It implements `RunManager` by forwarding the
    calls to the parent. All other calls of `JobManager` raise `BunqueueError`."""

    def __init__(self, process: HandlerProcess) -> None:
        self._process = self.backend = process
        self.decode: Callable[[bytes], Any] = process._serializer.loads

    @property
    def now(self) -> datetime:
        return ms_to_datetime(self._process.clock.timeline_ms())

    def update_progress(self, job: Job, percent: SupportsFloat, message: str | None) -> None:
        """See `QueueManager.update_progress`. Does not wait for the parent, so it raises
        `LockError` only if this process already knows that the lock is lost."""
        percent = checked_percent(percent)
        if message is not None and not isinstance(message, str):
            raise ValidationError(f"message must be text, not {shown(message)}")
        run = self._locked_run(job, "its progress was not kept")
        self._process.update_progress(run, percent, message)

    def add_log(self, job: Job, text: str | BaseException, level: str) -> None:
        """See `QueueManager.add_log`. Like `update_progress`, does not wait for the parent."""
        line = checked_log_line(text, level)
        run = self._locked_run(job, "its log was not kept")
        self._process.send("add_log", [run.token, *line])

    def _note_wait(self, job: Job, wait: Wait, begins: bool) -> None:
        self._process.send("note_wait", [job.token, wait, begins])

    def _refuse_deadlock(self, job: Job) -> None:
        with suppress(ForkedManagerError):  # A process that the handler has forked has no slot.
            self._process.request("refuse_deadlock", [job.token])

    def _locked_run(self, job: Job, consequence: str) -> ChildRun:
        run = self._process.runs.get(str(job.token))
        if run is None or run.cancellation.reason in (CANCELLED, LOCK_LOST, TIMEOUT):
            raise LockError(
                f"this run of job {job.id} has lost its lock; {consequence}", job_id=job.id
            )
        return run

    def extend_lock(self, job: Job, duration: Duration) -> bool:
        duration_ms = to_ms(duration, "duration", zero=False)
        return bool(self._process.request("extend_lock", [job.token, duration_ms]))

    def update_data(self, job: Job, data: Any) -> bool:
        blob = self._process.encode(data, "data", mode="data")
        return bool(self._process.request("update_data", [job.token], blob))

    def children_values(self, job: Job, offset: int, limit: int | None) -> dict[str, Any]:
        return dict(self._process.request("children_values", [job.token, job.id, offset, limit]))

    def child_result(self, job: Job, name: str) -> Any:
        return self._process.request("child_result", [job.token, job.id, name])[0]

    def failed_children(self, job: Job) -> dict[str, str]:
        return dict(self._process.request("failed_children", [job.token, job.id]))

    def ignored_failures(self, job: Job) -> dict[str, str]:
        return dict(self._process.request("ignored_failures", [job.token, job.id]))

    def unprocessed_children(self, job: Job) -> list[str]:
        return list(self._process.request("unprocessed_children", [job.token, job.id]))

    def job_steps(self, job_id: str) -> list[Step]:
        rows = self._process.request("begin_steps", [None])
        return [step_view(row, self.decode) for row in rows]

    def _begin_steps(self, job: Job) -> list[StepRow]:
        return list(self._process.request("begin_steps", [job.token]))

    def _save_step(
        self, job: Job, key: StepKey, status: StepStatus, value: bytes | None
    ) -> StepRow | None:
        values = [job.token, key, status, value is not None]
        row: StepRow | None = self._process.request("save_step", values, value or NO_BLOB)
        if is_stored(row, status, value):
            job._forgive_attempts()
        return row

    def _start_step(self, job: Job, name: str, node: FlowNode) -> str:
        # The hooks of tasks run in the caller, and cannot be sent to the parent.
        node = completed_plan(plan_flow([node], "node"), None).nodes[-1]
        packed, blob = pack_value(node, self._process._serializer)
        child_id = str(self._process.request("start_step", [job.token, name, packed], blob))
        job._forgive_attempts()
        return child_id

    def _step_database(self, refresh: bool) -> StepDatabase:
        return StepDatabase(*self._process.request("step_database", [None, refresh]))

    def _settled_steps(self, job: Job) -> list[StepRow]:
        return list(self._process.request("settled_steps", [job.token]))

    def _allow_classes(self, classes: list[type]) -> None:
        if isinstance(serializer := self._process._serializer, JsonSerializer):
            serializer._allow(classes)

    def _encode(self, value: Any, what: str) -> bytes:
        return self._process.encode(value, what)

    async def _call_async(self, call: Callable[[], T]) -> T:
        return await asyncio.to_thread(call)

    if not TYPE_CHECKING:  # otherwise mypy would accept any missing method

        def __getattr__(self, name: str) -> NoReturn:
            raise BunqueueError(
                f"{name}() is unavailable in a worker process: only the parent process can access "
                "the queue. Return what is needed as the result, or run this handler on threads"
            )


def resident_mib() -> int | None:
    """The memory of this process in MiB; `None` if the system does not report it."""
    if sys.platform == "win32":
        size = windows.working_set_bytes()
        return None if size is None else size >> 20
    try:
        with open("/proc/self/statm", encoding="ascii") as statm:
            return int(statm.read().split()[1]) * os.sysconf("SC_PAGE_SIZE") >> 20
    except (OSError, ValueError):  # pragma: no cover - macOS
        import resource

        # Only macOS lacks /proc. It reports the peak size instead of the current one, in bytes.
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss >> 20
