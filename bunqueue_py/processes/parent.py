"""The parent's side of a worker with `executor="process"`. `child.py` is the other side."""

from __future__ import annotations

import atexit
import contextlib
import multiprocessing
import os
import socket
import sys
import weakref
from collections.abc import Callable, Mapping, Sequence
from contextvars import Context
from functools import partial
from queue import Empty, SimpleQueue
from typing import Any, NamedTuple, cast, get_args

from typing_extensions import assert_never

from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.job import Job, RunManager
from bunqueue_py.core.model.cancellation import CANCELLED, CLOSING, TIMEOUT
from bunqueue_py.core.model.failure import HandlerError, RemoteError, remote_of
from bunqueue_py.core.model.handlers import Handler
from bunqueue_py.core.model.import_paths import path_for_process
from bunqueue_py.core.model.rows import CURRENT_JOB
from bunqueue_py.core.model.steps import read_key
from bunqueue_py.core.util.locks import CONNECTION, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.process_role import CHILD_NAME
from bunqueue_py.core.util.threads import spawn
from bunqueue_py.core.workers.batches import ThreadBatchExecutor
from bunqueue_py.core.workers.executor import ExecutorSetup, Slot
from bunqueue_py.core.workers.observers import ATTACHED
from bunqueue_py.core.workers.outcomes import Fault, RunError, RunOutcome
from bunqueue_py.core.workers.retry_rules import pack_rules
from bunqueue_py.core.workers.stacks import Stack, stack_lines
from bunqueue_py.core.workers.threads import ThreadExecutor
from bunqueue_py.errors import BunqueueError, LockError
from bunqueue_py.managers import suites
from bunqueue_py.managers.declared_storages import declared_files
from bunqueue_py.processes.child import SETUP_STEP, ProcessSettings, run_process
from bunqueue_py.processes.django_tests import databases_of_test
from bunqueue_py.processes.host_programs import (
    DAEMONIC,
    DAEMONIC_CHECK_MS,
    forbids_children,
    has_stranded_jobs,
    start_tracker_if_stderr_is_captured,
)
from bunqueue_py.processes.messages import (
    NO_BLOB,
    WORK_KINDS,
    Message,
    Notification,
    Request,
    is_readable,
    is_writable,
    pack_declared_classes,
    pack_jobs,
    pack_serializer,
    pack_value,
    receive,
    send,
    unpack_outcomes,
    unpack_value,
)
from bunqueue_py.processes.process_groups import kill_group
from bunqueue_py.types import FailureReason, Recycle

_log = get_logger("bunqueue_py.worker")

KILL_S = 5.0
"""How long to wait for the end of a process that was killed."""
NOTIFY_S = 0.1
"""How long `ChildProcess.notify` waits while another thread sends a message."""
STACK_S = 0.15
"""How long the parent waits for a process to send its handler's stack trace before killing the
process. The answer usually takes a millisecond, and never comes if the handler holds the GIL."""
_STOP_S = 1.0
"""How long a process may take to stop before it is killed."""
_CHECK_S = 0.25
"""How often a thread that waits for a message checks whether the process still runs."""
_JOIN_STEP_S = 0.05


class ChildProcess:
    """A worker process, as seen by the parent. `killed_for`: why it was killed, or `None`."""

    def __init__(self, name: str, settings: ProcessSettings) -> None:
        start_tracker_if_stderr_is_captured()
        context = multiprocessing.get_context("spawn")
        self._pipe, child_end = context.Pipe()
        try:
            #: The child's main thread reads this pipe itself, which saves a wake-up for each job.
            self._work_pipe, child_work_end = context.Pipe()
        except OSError:
            self._pipe.close()
            child_end.close()
            raise
        self._lock = make_lock("pipe to a child", CONNECTION)
        self.killed_for: str | None = None
        self.is_ready = False
        self.runs = 0
        #: whether the process must be replaced before its next run
        self.needs_recycling = False
        #: whether the last run has failed only because the handler's result cannot be stored
        self.fault: Fault = "raised"
        #: the stack traces that the process has sent. The thread that reads the pipe puts them here
        #: for `read_stack`
        self.stacks: SimpleQueue[Stack] = SimpleQueue()
        # The process is not a daemon, because a daemon's handlers could not start processes.
        self._process = context.Process(
            target=run_process, args=(child_end, child_work_end, settings), name=name, daemon=False
        )
        try:
            self._process.start()
        except BaseException:
            self._close_pipes()
            raise
        finally:
            # Close our copies of the child's ends, or the child's death would cause no EOF.
            child_end.close()
            child_work_end.close()

    @property
    def is_alive(self) -> bool:
        try:
            return self._process.is_alive()
        except ValueError:  # The `Process` object has been closed.
            return False

    @property
    def exit_code(self) -> int | None:
        """The exit code; `None` if the process is still running."""
        self._join(_STOP_S)
        return self._process.exitcode

    def count_runs(self, runs: int, memory_mib: int | None, recycle: Recycle) -> None:
        """Adds finished runs, and decides whether the process must be replaced."""
        self.runs += runs
        max_runs = recycle.jobs
        max_mib = recycle.memory_mib
        is_too_large = max_mib is not None and memory_mib is not None and memory_mib > max_mib
        self.needs_recycling = is_too_large or (max_runs is not None and self.runs >= max_runs)

    def send(self, kind: str, values: list[Any], blob: bytes = b"") -> bool:
        """Sends a message. If the process has died, returns False, and the next `receive`
        raises."""
        try:
            with self._lock:
                send(self._work_pipe if kind in WORK_KINDS else self._pipe, kind, values, blob)
        except (OSError, ValueError):
            return False
        return True

    def notify(self, kind: str, values: list[Any]) -> None:
        """Sends a message if that is possible without waiting. If the process hangs, or is just
        receiving a lot of data, the message is dropped."""
        if not self._lock.acquire(timeout=NOTIFY_S):
            return
        try:
            if is_writable(self._pipe):
                send(self._pipe, kind, values)
        except (OSError, ValueError):
            pass
        finally:
            self._lock.release()

    def receive(self, while_waiting: Callable[[], None] | None = None) -> Message:
        """Waits for the next message, and calls `while_waiting` a few times a second. Raises
        `EOFError` if the process has died."""
        try:
            # Check regularly whether the child is alive. Its death causes no EOF if a process that
            # it has forked still has the pipe open.
            while not is_readable(self._pipe, _CHECK_S):
                if not self.is_alive and not self._pipe.poll():
                    raise EOFError
                if while_waiting is not None:
                    while_waiting()
            return receive(self._pipe)
        except OSError as error:
            raise EOFError from error

    def read_stack(self) -> Stack:
        """Asks the process for its handler's stack trace, and returns it. The result is empty if
        the process does not answer within `STACK_S`."""
        self.notify("stack", [])
        try:
            return self.stacks.get(timeout=STACK_S)
        except Empty:
            return ()

    def shut_pipe(self) -> None:
        """Shuts down the pipes of a child that has died. If a fork of the child keeps the other
        ends open, our thread would otherwise wait for ever to read or write a whole message."""
        if sys.platform == "win32":
            return  # Windows has no forks, and its pipes are not sockets.
        for pipe in self._pipe, self._work_pipe:
            with (
                contextlib.suppress(OSError, ValueError),  # The pipe is closed already.
                socket.socket(fileno=os.dup(pipe.fileno())) as end,
            ):
                end.shutdown(socket.SHUT_RDWR)

    def kill(self, reason: str) -> None:
        """Kills the process and the subprocesses that its handlers have started."""
        if self.killed_for is None:
            self.killed_for = reason
        with contextlib.suppress(ValueError):  # Another thread has closed the `Process`.
            self._kill_group()
            self._process.kill()

    def _kill_group(self) -> None:
        assert self._process.pid is not None
        kill_group(self._process.pid, has_ended=not self._process.is_alive())

    def close(self) -> None:
        """Kills what remains of the process and its subprocesses, and frees its resources."""
        self._kill_group()
        self._close_process()

    def _close_process(self) -> None:
        self._process.kill()
        self._join(KILL_S)
        self._close_pipes()
        if self._process.exitcode is not None:
            self._process.close()

    def _close_pipes(self) -> None:
        with self._lock:
            self._pipe.close()
            self._work_pipe.close()

    def stop(self) -> None:
        """Asks the idle process to exit, and kills it after `_STOP_S`. Subprocesses that its
        handlers have started keep running, unless the process had died already."""
        if not self.send("stop", []):  # The process has died while it was idle.
            self._kill_group()
        self._join(_STOP_S)
        self._close_process()

    def _join(self, seconds: float) -> None:
        """Waits up to `seconds` for the child to exit. Polls in short steps, because one long
        `Process.join` would also wait for the processes that the child has forked."""
        for _ in range(round(seconds / _JOIN_STEP_S)):
            self._process.join(_JOIN_STEP_S)
            if not self._process.is_alive():
                return


Reply = tuple[list[Any], bytes]
"""The parent's reply to a request from a worker process, as (values, blob). The values are:

- `[True, result]`: the call has returned `result`.
- `[True]`: the call's result is in the blob.
- `[True, *packed]`: the call's result was packed with `pack_value`.
- `[False, class name, text]`: the call has raised an error.
"""


def handle_call(engine: Engine, jobs: Mapping[str, Job], message: Message) -> Reply | None:
    """Calls the `RunManager` method that a worker process asks for in `message`, such as `add_log`.
    `jobs` are the jobs that the process is running, keyed by lock token. Returns the reply to send,
    or `None` if the process expects no reply."""
    kind = cast("Notification | Request", message.kind)
    token, *arguments = message.values
    # A call without a token needs no particular run, so any of the jobs will do.
    job = next(iter(jobs.values())) if token is None else jobs.get(token)
    # Set the current job as if the handler made this call itself. Calls that read a job's children
    # use the current job to check that the handler still holds the job's lock.
    before = CURRENT_JOB.set(job)
    try:
        if job is None:
            raise LockError("this run has ended, and its lock with it")
        return _call_manager(engine, job, kind, arguments, message.blob)
    except BunqueueError as error:
        if kind in get_args(Notification):
            # Drop the error, because the process expects no reply. If its run has ended, the
            # process learns that from another message.
            return None
        return [False, type(error).__name__, str(error)], NO_BLOB
    finally:
        CURRENT_JOB.reset(before)


def _call_about_wait(job: Job, kind: str, arguments: list[Any]) -> Reply | None:
    if kind == "note_wait":
        job._manager._note_wait(job, *arguments)
        return None
    job._manager._refuse_deadlock(job)
    return [True, None], NO_BLOB


def _call_manager(
    engine: Engine, job: Job, kind: Notification | Request, arguments: list[Any], blob: bytes
) -> Reply | None:
    manager: RunManager = job._manager
    match kind:
        case "update_progress":
            percent, text = arguments
            manager.update_progress(job, percent, text)
            return None
        case "add_log":
            text, level = arguments
            manager.add_log(job, text, level)
            return None
        case "note_wait" | "refuse_deadlock":
            return _call_about_wait(job, kind, arguments)
        case "extend_lock":
            return [True, engine.renew(job.id, job.token, arguments[0])], NO_BLOB
        case "update_data":
            return [True, manager.update_data(job, manager.decode(blob))], NO_BLOB
        case "children_values":
            job_id, offset, limit = arguments
            return [True], engine.encode(manager.children_values(job_id, offset, limit))
        case "child_result":
            return [True], engine.encode([manager.child_result(*arguments)])
        case "failed_children" | "ignored_failures" | "unprocessed_children":
            return [True], engine.encode(getattr(manager, kind)(arguments[0]))
        case "begin_steps":
            return _packed_reply(engine, manager._begin_steps(job))
        case "settled_steps":
            return _packed_reply(engine, manager._settled_steps(job))
        case "step_database":
            return [True, list(manager._step_database(arguments[0]))], NO_BLOB
        case "save_step":
            key, status, has_value = arguments
            row = manager._save_step(job, read_key(key), status, blob if has_value else None)
            return _packed_reply(engine, row)
        case "start_step":
            name, packed = arguments
            node = unpack_value(packed, blob, engine.serializer)
            return [True, manager._start_step(job, name, node)], NO_BLOB
        case _:
            assert_never(kind)


def _packed_reply(engine: Engine, value: Any) -> Reply:
    packed, blob = pack_value(value, engine.serializer)
    return [True, *packed], blob


CANCEL_GRACE_MS = 5_000
"""How long a cancelled handler may take to return before its process is killed."""
START_WARNING_MS = 20_000
"""A process that is not ready after this time causes a warning."""
SLOW_START_MS = 30_000
"""A process that is not ready after this time is a health problem. It is not killed, because an
import may load a large model."""
_SLOW_START_ADVICE = (
    "it is still importing the main module, the application or the handler, or running a setup. "
    'Put code that blocks, such as a server or a lock, under `if __name__ == "__main__":`, or in '
    "any other module under "
    '`if multiprocessing.current_process().name == "MainProcess":`'
)
SETUP_RETRY_MS = 60_000
"""How long a task's `setup` function may keep failing in new processes before the worker closes. A
failed setup is retried only if it has worked in an earlier process of the same slot."""
SETUP_PAUSE_MS = 3_000
MAX_DEATHS = 3
"""The worker stops if that many processes in a row die before they are ready."""


_FREEZE_SUPPORT = (
    'A frozen program that uses executor="process" must call multiprocessing.freeze_support() '
    'first, under `if __name__ == "__main__":`'
)


def _lacks_freeze_support() -> bool:
    """Whether multiprocessing has started this frozen program (such as a PyInstaller executable) as
    a child or helper process, but the main code runs again because it does not call
    `multiprocessing.freeze_support()`. Starting processes here would recurse forever."""
    is_started_by_multiprocessing = any(
        argument == "--multiprocessing-fork" or "from multiprocessing." in argument
        for argument in sys.argv[1:]
    )
    return (
        getattr(sys, "frozen", False)
        and is_started_by_multiprocessing
        and multiprocessing.parent_process() is None
    )


class PendingKill(NamedTuple):
    """A scheduled kill of a worker process. The process is killed at `at_ms` if it is still running
    the cancelled job whose lock token is `token`."""

    at_ms: int
    token: str


class ChildDied(Exception):
    """A slot's process has died. The error has an argument if the process never got the jobs."""


class ProcessExecutor(ThreadExecutor):
    """An executor with a process for each slot. The slot's thread sends jobs to the process and
    receives their outcomes. Only the parent talks to the engine and renews locks."""

    _uses_processes = True

    def __init__(self, setup: ExecutorSetup, handler: Any, call: Handler) -> None:
        super().__init__(setup, call)
        self._recycle = setup.options.recycle or Recycle()
        self._settings = self.checked_settings(setup, handler)
        wrap: Callable[[Callable[..., Any]], Callable[..., Any]] = setup.tracing.wrap
        self._calls = {slot: wrap(partial(self._run_in_child, slot)) for slot in self.slots}
        self._wrap_call = wrap
        self._trace_context = setup.tracing.carried
        self._close_for_error = setup.close_for_error
        self._children: dict[Slot, ChildProcess] = {}
        self._start_folder: str | None = None
        self._deaths = 0
        #: the slots that have had a working process. Only these slots retry a failed setup
        self._were_ready: set[Slot] = set()
        self._setup_fails_since_ms: int | None = None
        #: the slots whose processes are still starting after `START_WARNING_MS`
        self._warned_starts: set[Slot] = set()
        #: the slots whose processes are still starting after `SLOW_START_MS`
        self._slow_starts: set[Slot] = set()
        self._kill_at: dict[Slot, PendingKill] = {}
        self._close_at_exit = setup.close_at_exit
        self._at_exit = partial(_kill_at_exit, weakref.ref(self))

    def before_start(self) -> None:
        super().before_start()
        if forbids_children():
            # This process may not start worker processes. Report a concurrency of 0, so that other
            # workers know that this one will run no jobs.
            self.status.concurrency = 0
            text = DAEMONIC.format(self._queue)
            _log.warning("%s", text)
            self._emit("error", BunqueueError(text))

    @staticmethod
    def checked_settings(setup: ExecutorSetup, handler: Any) -> ProcessSettings:
        """Returns the settings for the worker's processes. Raises `ValidationError` for whatever
        cannot be passed to a process."""
        engine = setup.engine
        options = setup.options
        return ProcessSettings(
            _handler_paths(handler),
            pack_serializer(engine.serializer),
            engine.max_data_bytes,
            options.batch is not None,
            setup.tracing.in_process,
            dict(declared_files),
            [path_for_process(hook, "hook") for hook in options.hooks],
            reports_memory=(options.recycle or Recycle()).memory_mib is not None,
            retry_rules=pack_rules(options.retry_rules),
            declared_classes=pack_declared_classes(engine.serializer),
        )

    def start(self) -> None:
        """Starts a thread for each slot, which starts its process."""
        if _lacks_freeze_support():
            raise BunqueueError(f"this program has started a copy of itself. {_FREEZE_SUPPORT}")
        self._start_folder = _current_folder()
        paths = self._settings.handler
        names = [] if isinstance(paths, str) else [name for name, _ in paths]
        self._settings = self._settings._replace(
            retry_rules_by_name=[(name, pack_rules(self._retry_rules_of(name))) for name in names]
        )
        atexit.register(self._at_exit)
        super().start()

    @property
    def is_starting(self) -> bool:
        """Whether no process has been ready yet, although the worker starts one."""
        return not self._were_ready and self.status.concurrency > 0 and self._paused is None

    def stop_lingering(self) -> None:
        """Also kills the processes that are still starting."""
        super().stop_lingering()
        for child in list(self._children.values()):
            if not child.is_ready:
                child.kill(CLOSING)

    def _announce_closing(self, jobs: Sequence[Job]) -> None:
        super()._announce_closing(jobs)
        for slot, child in list(self._children.items()):
            self._announce_to(child, self._tokens(slot))

    def _announce_to(self, child: ChildProcess, tokens: Sequence[str | None]) -> None:
        for token in tokens:
            if token not in self._awaited_tokens:
                child.notify("cancel", [token, CLOSING])

    def shut_down(self, deadline: int | None) -> bool:
        """Also waits for the threads whose processes were killed, since they may be the ones that
        requeue the jobs."""
        have_ended = super().shut_down(deadline)
        if not have_ended:
            self.join(self._engine.clock.timeline_ms() + round(KILL_S * 1000))
        return have_ended

    def abandon(self, slot: Slot) -> None:
        """Kills the process of a handler that did not return in time, and requeues its job."""
        child = self._children.get(slot)
        if child is not None:
            child.kill(CLOSING)
        super().abandon(slot)

    def _may_run_offered(self, slot: Slot) -> bool:
        can_run = super()._may_run_offered(slot) and self.status.concurrency > 0
        return can_run and self._ensure_child(slot)

    # -- a slot's thread -----------------------------------------------------------------------

    def _round(self, slot: Slot) -> None:
        if not self.status.concurrency:
            if slot is self.slots[0]:
                self._report_stranded_jobs()
            self._sleep(DAEMONIC_CHECK_MS)
        elif self._paused is not None or self._ensure_child(slot):
            super()._round(slot)
        elif self._setup_fails_since_ms is not None:
            self._release_claim_lock(slot)
            self._sleep(SETUP_PAUSE_MS)

    def _report_stranded_jobs(self) -> None:
        is_stranded = has_stranded_jobs(self._engine, self._queue)
        if is_stranded or self.status.problem:
            self.status.problem = DAEMONIC.format(self._queue) if is_stranded else None
            self._engine.report_problem(self.status)

    def _close_slot(self, slot: Slot) -> None:
        child = self._children.pop(slot, None)
        if child is not None:
            if child.killed_for is None:
                child.stop()
            else:
                child.close()
        super()._close_slot(slot)
        if self._live_threads == 0:
            atexit.unregister(self._at_exit)

    def _ensure_child(self, slot: Slot) -> bool:
        """Starts a process for the slot if it has none, or if its process was killed or must be
        recycled. Returns whether the slot has a process that is ready."""
        child = self._children.get(slot)
        if child is None:
            return self._start_child(slot)
        if child.killed_for is not None:
            # The process was killed to stop its previous job, but sent that job's outcome just
            # before it died. So the dead process has not been removed yet.
            self._remove_child(slot, child)
        elif child.needs_recycling:
            del self._children[slot]
            child.stop()
        else:
            return True
        return self._start_child(slot)

    def _start_child(self, slot: Slot) -> bool:
        """Starts a process, and returns whether it has become ready."""
        number = self.slots.index(slot)
        suite = suites.current_suite()
        settings = self._settings._replace(
            test_databases=databases_of_test(),
            test_storages=suite and suite.storages,
            modules=self._extensions().modules,
            is_shared=self._engine.is_shared,
        )
        # Start the process in the folder in which the worker was started. A handler on a thread may
        # have called `os.chdir` since then, which affects the whole program.
        folder = _current_folder()
        if self._start_folder is not None and folder != self._start_folder:
            settings = settings._replace(folder=self._start_folder)
            if folder is None:  # multiprocessing cannot start a process from a deleted folder.
                os.chdir(self._start_folder)
        began_ms = self._engine.clock.timeline_ms()
        child = self._children[slot] = ChildProcess(f"{CHILD_NAME}-{self._name}-{number}", settings)
        if self.stopping and not self.lingers:
            child.kill(CLOSING)
        try:
            message = self._await_start(slot, child, began_ms)
        except EOFError:
            message = None
        finally:
            self._end_start(slot)
        if message is not None and message.kind == "ready":
            child.is_ready = True
            self._were_ready.add(slot)
            self._setup_fails_since_ms = None
            self._deaths = 0
            return True
        self._remove_child(slot, child)
        if message is not None:
            text, stack = message.values
            error = BunqueueError(
                f"a process of worker {self._name!r} cannot {text}\n" + "\n".join(stack)
            )
            if text.startswith(SETUP_STEP) and slot in self._were_ready and self._may_retry_setup():
                self._report(BunqueueError(f"{error}\nThe setup will be tried again."))
                return False
            self._close_for_error(error)
        elif child.killed_for is None:
            self._deaths += 1
            if self._deaths < MAX_DEATHS:
                raise BunqueueError(f"a process of worker {self._name!r} died while it started")
            error = BunqueueError(
                f"the processes of worker {self._name!r} die before they are ready "
                f"({MAX_DEATHS} in a row): check their standard error output"
                + (f". {_FREEZE_SUPPORT}" if getattr(sys, "frozen", False) else "")
            )
            self._close_for_error(error)
        # The worker is about to close. Sleep, so that the slot does not start processes in a loop.
        self._sleep(50)
        return False

    def _may_retry_setup(self) -> bool:
        """Returns whether to retry a task's `setup` function that has failed in a new process.
        Retries end `SETUP_RETRY_MS` after the first failure in a row, whose time this records."""
        now_ms = self._engine.clock.timeline_ms()
        since_ms = self._setup_fails_since_ms = self._setup_fails_since_ms or now_ms
        return now_ms - since_ms < SETUP_RETRY_MS

    def _await_start(self, slot: Slot, child: ChildProcess, began_ms: int) -> Message:
        """Returns the message that says whether the process is ready."""
        stack: Stack = ()
        while True:
            message = child.receive(partial(self._check_start, slot, began_ms, stack))
            if message.kind != "stack":
                return message
            stack = message.values

    def _check_start(self, slot: Slot, began_ms: int, stack: Stack) -> None:
        """Logs a warning, and later reports a health problem, if the slot's process is slow to
        become ready. Several slots that are slow at the same time cause only one warning and one
        problem."""
        waited_ms = self._engine.clock.timeline_ms() - began_ms
        if waited_ms >= START_WARNING_MS:
            self._warn_of_slow_start(slot, stack)
        if waited_ms >= SLOW_START_MS:
            problem = self._slow_start_text(SLOW_START_MS)
            with self._lock:
                self._slow_starts.add(slot)
                self.status.problem = problem
            self._engine.report_problem(self.status)

    def _warn_of_slow_start(self, slot: Slot, stack: Stack) -> None:
        with self._lock:
            is_first = not self._warned_starts
            self._warned_starts.add(slot)
        if not is_first:
            return
        lines = [self._slow_start_text(START_WARNING_MS)]
        # `stack` is empty while the process is still importing the main module, because the code
        # that sends stack traces starts only after that import.
        if stack:
            lines += ["The process is here (most recent call last):", *stack_lines(stack)]
        _log.warning("%s", "\n".join(lines))

    def _slow_start_text(self, waited_ms: int) -> str:
        return (
            f"a process of worker {self._name!r} is not ready after {waited_ms / 1000:g} s, "
            f"and takes no jobs: {_SLOW_START_ADVICE}"
        )

    def _end_start(self, slot: Slot) -> None:
        with self._lock:
            self._warned_starts.discard(slot)
            is_last = self._slow_starts == {slot}
            self._slow_starts.discard(slot)
            if is_last:
                self.status.problem = None
        if is_last:
            self._engine.report_problem(self.status)

    def _prepare_slot(self, slot: Slot) -> None:
        super()._prepare_slot(slot)
        self._calls[slot] = self._wrap_call(partial(self._run_in_child, slot))

    def _remove_child(self, slot: Slot, child: ChildProcess) -> None:
        del self._children[slot]
        child.close()

    def _run(self, slot: Slot, job: Job) -> None:
        slot.current = job
        has_child = False
        try:
            if not (has_child := self._ensure_child(slot)):
                return
            child = self._children[slot]
            self._emit_active([job])
            try:
                (data,) = self._call_handler(slot, (job,))
            except ChildDied as death:
                slot.current = None
                self._child_died(slot, child, [job], death)
            except BaseException as error:  # raised by the handler
                self._handler_failed(job, error, fault=child.fault)
            else:
                self._report_completed(slot, job, data)
        finally:
            self._kill_at.pop(slot, None)
            slot.current = None
            if not has_child:  # A replacement process did not start, or did not become ready.
                self._requeue([job])

    def _call_handler(self, slot: Slot, jobs: Sequence[Job]) -> Any:
        Context().run(self._runs.start_all, jobs)
        try:
            return self._calls[slot](jobs)
        finally:
            self._runs.all_handlers_ended(jobs)

    def _run_in_child(self, slot: Slot, jobs: Sequence[Job]) -> list[RunOutcome]:
        """Runs the jobs in the slot's process, and returns their outcomes. Raises the error of
        the handler, or `ChildDied`."""
        child = self._children[slot]
        if not child.send("jobs", *pack_jobs(jobs, self._trace_context())):
            # The process was dead already, so these jobs did not kill it and must not fail.
            raise ChildDied("before it began")
        if self.stopping:
            self._announce_to(child, [job.token for job in jobs])
        for token in self._tokens(slot) if self._end_reasons else ():
            if reason := self._end_reasons.get(token):
                self._interrupt(slot, token, reason)
        message = self._await_outcomes(child, {str(job.token): job for job in jobs})
        # The handler has returned, so `_interrupt` must no longer kill the process for these runs.
        slot.current = None
        self._kill_at.pop(slot, None)
        mib, observed, *values = message.values
        child.count_runs(len(jobs), mib, self._recycle)
        outcomes = unpack_outcomes(values, message.blob, self._engine.serializer)
        try:
            for index, packed in observed:
                ATTACHED.unpack_failure(jobs[index], cast(RunError, outcomes[index]).error, packed)
        except Exception as error:  # An observer must not affect a job.
            self._report(error)
        if len(outcomes) == 1 and isinstance(outcomes[0], RunError):
            # Raise the error instead of returning it, so that tracing records it.
            child.fault = outcomes[0].fault
            # Pop the error from the list. Otherwise the error and this frame would form a reference
            # cycle through the traceback, which would keep the job in memory.
            raise cast(RunError, outcomes.pop()).error
        child.fault = "raised"
        return outcomes

    def _await_outcomes(self, child: ChildProcess, jobs: Mapping[str, Job]) -> Message:
        """Waits for the message with the outcomes, and answers requests meanwhile. Raises
        `ChildDied`."""
        while True:
            try:
                message = child.receive()
            except EOFError:
                raise ChildDied from None
            if message.kind == "outcomes":
                return message
            if message.kind == "stack":
                child.stacks.put(message.values)
            elif (reply := handle_call(self._engine, jobs, message)) is not None:
                child.send("reply", *reply)

    def _shares_ack(self, slot: Slot, completed: Job) -> bool:
        # A slot whose process must be replaced is not idle until the new one has started.
        child = self._children.get(slot)
        if child is None or child.killed_for is not None or child.needs_recycling:
            return False
        return super()._shares_ack(slot, completed)

    def _child_died(
        self, slot: Slot, child: ChildProcess, jobs: Sequence[Job], death: ChildDied
    ) -> None:
        """Fails the jobs of a process that has died by itself. Requeues them instead if the worker
        has killed the process, or if the process died before it received them."""
        code = child.exit_code
        self._remove_child(slot, child)
        if child.killed_for is not None or death.args:
            # Usually the process was killed because the engine had ended this job's run, as after a
            # timeout, and requeuing does nothing. Requeuing is needed if the process never got the
            # job, or was killed because of the previous job or another job in the batch.
            for job in jobs:
                self._send_or_keep([job], partial(self._send, partial(self._release, child, job)))
            return
        cause = f"signal {-code}" if code is not None and code < 0 else f"exit code {code}"
        text = f"the process of worker {self._name!r} died while it ran the job ({cause})"
        for job in jobs:
            error = HandlerError(text)
            remote_of(error, RemoteError(text, (), ()))
            self._end_with_error(job, error, cause=FailureReason.WORKER_LOST)

    def _release(self, child: ChildProcess, job: Job, engine: Engine) -> None:
        if engine.release(job.id, job.token, 0) and child.killed_for == CLOSING:
            self.requeued.append(job.id)

    # -- runs that are ended from outside, as by `Worker.cancel` -------------------------------

    def _tokens(self, slot: Slot) -> list[str]:
        """The tokens of the jobs that the slot's process runs."""
        job = slot.current
        return [] if job is None else [str(job.token)]

    def _after_run_ended(self, job: Job, reason: str, stack: Stack) -> None:
        token = str(job.token)
        slot = next((slot for slot in self.slots if token in self._tokens(slot)), None)
        child = None if slot is None else self._children.get(slot)
        if reason == TIMEOUT and child is not None and child.killed_for is None:
            # Mark the process as killed now, so that it gets no other job before the real kill.
            child.killed_for = reason
            # Fetch the handler's stack trace and kill the process on a new thread. The engine's
            # thread must not wait for the stack trace, since other timeouts may be due.
            with contextlib.suppress(RuntimeError):  # The system refuses another thread.
                spawn(f"{self._name}-timeout", partial(self._kill_after_timeout, child, job))
                return
            child.kill(reason)
        super()._after_run_ended(job, reason, stack)
        if slot is not None and reason != TIMEOUT:
            self._interrupt(slot, token, reason)

    def _kill_after_timeout(self, child: ChildProcess, job: Job) -> None:
        stack = child.read_stack()
        child.kill(TIMEOUT)
        super()._after_run_ended(job, TIMEOUT, stack)

    def _stack_of(self, job: Job) -> Stack:
        # The caller may hold a lock, and so must not wait for the worker process to send its stack.
        # `_kill_after_timeout` reads the stack later.
        return ()

    def _stack_in(self, slot: Slot) -> Stack:
        child = self._children.get(slot)
        return child.read_stack() if child is not None and self._jobs_in(slot) else ()

    def handlers_that_may_hang(self) -> Mapping[Slot, Sequence[Job]]:
        # No handler can hang here, because a timeout kills the handler's process.
        return {}

    def _interrupt(self, slot: Slot, token: str, reason: str) -> None:
        """Stops a handler that is still running although the engine has ended its run. A cancelled
        job does not run again, so its handler gets time to clean up. In all other cases the process
        is killed at once, since the job may already run elsewhere."""
        child = self._children.get(slot)
        if child is None or token not in self._tokens(slot):
            return
        if reason == CANCELLED:
            child.notify("cancel", [token, reason])
            self._kill_later(slot, token)
        else:
            child.kill(reason)

    def _kill_later(self, slot: Slot, token: str) -> None:
        until = self._engine.clock.timeline_ms() + CANCEL_GRACE_MS
        self._kill_at[slot] = PendingKill(until, token)
        self._engine.beat_at(until)

    # -- heartbeats ----------------------------------------------------------------------------

    def beat(self) -> tuple[int, int | None]:
        """Sends the heartbeats that are due, and kills processes whose handlers did not return in
        time after a cancellation. Returns how many locks were renewed, and when to call this
        again."""
        now = self._engine.clock.timeline_ms()
        if now >= self.status.next_beat_ms:
            for slot, process in list(self._children.items()):
                if slot.current is not None and not process.is_alive:
                    process.shut_pipe()
        renewed, due = super().beat()
        for slot, (until, token) in list(self._kill_at.items()):
            if until > now:
                due = until if due is None else min(due, until)
                continue
            self._kill_at.pop(slot, None)
            child = self._children.get(slot)
            if child is not None and token in self._tokens(slot):
                child.kill(CANCELLED)
        return renewed, due


def _current_folder() -> str | None:
    """The current folder, or `None` if it has been deleted."""
    try:
        return os.getcwd()
    except FileNotFoundError:
        return None


def _kill_at_exit(reference: weakref.ref[ProcessExecutor]) -> None:
    """Closes the workers, and kills the processes that are left. The manager's own exit hook may
    run only after that of multiprocessing, which would wait for the processes forever."""
    executor = reference()
    if executor is None:
        return
    try:
        with contextlib.suppress(BunqueueError):
            executor._close_at_exit()
    finally:
        for child in list(executor._children.values()):
            child.kill(CLOSING)


def _handler_paths(handler: Any) -> str | list[tuple[str, str]]:
    """Returns the handler's import path, or for a mapping a list of (job name, path). Raises
    `ValidationError` for a function that a process cannot import."""
    if isinstance(handler, Mapping):
        return [(name, path_for_process(fn)) for name, fn in handler.items()]
    return path_for_process(handler)


class ProcessBatchExecutor(ProcessExecutor, ThreadBatchExecutor):
    """A `ProcessExecutor` whose processes run one batch at a time.

    If a process is killed because of one job, the other jobs of its batch are requeued;
    that does not count as an attempt. A cancelled job's handler runs until its batch ends.
    """

    def _run_batch(self, slot: Slot, jobs: Sequence[Job]) -> None:
        # Make sure that the slot has a ready process before emitting `active`. Otherwise jobs would
        # be reported as started although no process can run them.
        if not self._ensure_child(slot):
            self._requeue(self._take_unfinished(slot))
            return
        child = self._children[slot]
        slot.current = jobs[0]
        self._emit_active(jobs)
        outcomes: list[RunOutcome]
        try:
            outcomes = self._call_handler(slot, list(jobs))
        except ChildDied as death:
            slot.current = None
            unfinished = self._unfinished[slot]
            remaining = [job for job in jobs if unfinished.pop(str(job.token), None) is not None]
            self._child_died(slot, child, remaining, death)
            return
        except BaseException as error:  # raised by the handler
            outcomes = [RunError(error, child.fault)] * len(jobs)
        finally:
            self._kill_at.pop(slot, None)
            slot.current = None
        self._finish_batch(slot, jobs, outcomes)

    def _tokens(self, slot: Slot) -> list[str]:
        return [] if slot.current is None else list(self._unfinished[slot].copy())

    def _kill_later(self, slot: Slot, token: str) -> None:
        # A process is not killed for a cancelled job while other jobs of the batch still run.
        if len(self._tokens(slot)) == 1:
            super()._kill_later(slot, token)


def process_executor(setup: ExecutorSetup, handler: Any, call: Handler) -> ProcessExecutor:
    executor_class = ProcessExecutor if setup.options.batch is None else ProcessBatchExecutor
    return executor_class(setup, handler, call)
