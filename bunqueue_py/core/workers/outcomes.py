"""Calls a handler inside its hooks, and decides what its return or its exception does to the
job."""

from __future__ import annotations

import sys
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import BrokenExecutor
from contextlib import AsyncExitStack, ExitStack, contextmanager
from inspect import iscoroutine, iscoroutinefunction
from types import TracebackType
from typing import Any, Literal, NamedTuple, cast

from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.engine.unstored_results import is_undone_work
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.checks import is_function
from bunqueue_py.core.model.failure import (
    class_path,
    deciding_member,
    delay_ms_of,
    is_instance_of,
    leaves_of,
    members_of,
    plain_attribute,
    retry_answer_of,
    undecodable_of,
)
from bunqueue_py.core.model.functions import Handler, import_object, path_for_process
from bunqueue_py.core.model.handler_options import (
    Errors,
    Hook,
    RetryRules,
    check_async_hooks,
    is_async_hook,
    name_of_function,
)
from bunqueue_py.core.model.rows import CURRENT_JOB, JobSnapshot, current_snapshot
from bunqueue_py.core.model.run import CLOSING, IS_OBSERVING
from bunqueue_py.core.model.steps import HANDLER_TASK, Suspension
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import (
    BunqueueError,
    DelayJob,
    JobInterrupted,
    RateLimited,
    RunEnded,
    UnrecoverableError,
    ValidationError,
    WaitForChildren,
)

# -- stop errors -----------------------------------------------------------------------------------
# Recognizes the errors that a shutdown causes in a handler. They do not count as attempts.


SIGNAL_DELAY_S = 1.0
"""How long a worker waits for a stop signal after a handler's own process pool has broken. A signal
sent to all processes can break the pool before it stops the worker."""


def is_caused_by_stop(error: BaseException) -> bool:
    """Whether a handler that raises this during a shutdown was interrupted by the shutdown."""
    if issubclass(type(error), JobInterrupted):
        return bool(plain_attribute(error, "reason") == CLOSING)
    return _is_broken_pool(error)


def _is_broken_pool(error: BaseException) -> bool:
    # Ctrl-C, or SIGTERM to every process, also reaches a process pool that the handler has created.
    # The handler then gets `BrokenExecutor` or `KeyboardInterrupt` from that pool.
    parts = members_of(error) or [error]
    return all(is_instance_of(part, (BrokenExecutor, KeyboardInterrupt)) for part in parts)


class BrokenPools:
    """Decides how long a worker waits before it fails a job whose handler's process pool broke.

    A stop signal can kill the pool's processes before it stops the worker. The worker waits to see
    whether it is being stopped, because the failure then must not count as an attempt. For failures
    in quick succession, the wait counts from the first one. Otherwise a pool that stays broken
    would delay every job.
    """

    def __init__(self) -> None:
        self._first_seen = self._last_seen = float("-inf")

    def may_precede_stop(self, error: BaseException) -> bool:
        """Whether the worker should wait before it reports this error, because a stop signal may
        have broken the handler's process pool and not yet stopped the worker. The worker calls this
        repeatedly, until it is stopped or the result is False."""
        if not _is_broken_pool(error):
            return False
        now = elapsed.monotonic()
        if now > self._last_seen + SIGNAL_DELAY_S:
            self._first_seen = now
        self._last_seen = now
        return now < self._first_seen + SIGNAL_DELAY_S


def is_interpreter_shutdown(error: BaseException, pools_are_shut_down: bool) -> bool:
    """Whether the run has failed because the main thread has ended. Python then shuts down all
    thread pools, although other threads continue. The job can run when the program is started
    again."""
    cls = type(error)
    if not issubclass(cls, RuntimeError) or cls.__module__ != "builtins":
        return False
    text = str(error)
    return text.endswith("interpreter shutdown") or (
        text.startswith("cannot schedule new futures") and pools_are_shut_down
    )


# -- retries ---------------------------------------------------------------------------------------
# Applies `retry_on` and `no_retry_on` to an error.
#
# A function among the rules must see the real exception, and the parent of a worker process may
# have only a substitute. So the process applies such rules itself, and sends its answer with the
# error.


_log = get_logger("bunqueue_py.worker")

_NO_FAILURES = (DelayJob, JobInterrupted, RateLimited, Suspension, WaitForChildren)


@contextmanager
def as_current_job(job: JobSnapshot) -> Iterator[None]:
    """Makes `current_job()` return this job inside the block. Functions in `retry_on` and
    `no_retry_on` run outside the handler, but may still call `current_job()`."""
    before = CURRENT_JOB.set(job)
    try:
        yield
    finally:
        CURRENT_JOB.reset(before)


def is_retryable(rules: RetryRules, error: BaseException, *, may_ask: bool = True) -> bool:
    """Whether `retry_on` and `no_retry_on` allow a retry after this error.

    The functions among the rules are called only if `may_ask` is true. A function that is not
    called, or that raises, does not prevent the retry.
    """
    # If a rule is a function, check every exception of an exception group, since the function may
    # treat two errors of one class differently. Otherwise one error of each class is enough.
    members = leaves_of(error) if may_ask and rules.has_functions else members_of(error)

    def matches(errors: Errors, part: BaseException, no_answer: bool) -> bool:
        # A rule may name the class of an exception group, or the class of one of its members.
        if _has_class(part, errors) or _has_class(error, errors):
            return True
        if not may_ask or issubclass(type(part), _NO_FAILURES):
            return no_answer and bool(errors.functions)
        if members and part is error:
            # The functions were already called with each member of this exception group, so do not
            # call them with the group itself.
            return False
        return any(_answer(fn, part, no_answer) for fn in errors.functions)

    def allows(part: BaseException) -> bool:
        if issubclass(type(part), UnrecoverableError):
            return False
        if rules.no_retry_on is not None and matches(rules.no_retry_on, part, no_answer=False):
            return False
        return rules.retry_on is None or matches(rules.retry_on, part, no_answer=True)

    answers = set(map(allows, members))
    return answers.pop() if len(answers) == 1 else allows(error)


def _has_class(error: BaseException, errors: Errors) -> bool:
    if is_instance_of(error, errors.classes):
        return True
    return any(class_path(cls) in errors.class_paths for cls in type(error).__mro__)


def _answer(fn: Callable[[Any], object], error: BaseException, no_answer: bool) -> bool:
    try:
        answer = fn(error)
        if iscoroutine(answer):
            answer.close()
            raise TypeError("the function returned a coroutine, but must return true or false")
        return bool(answer)
    except BaseException:  # The application's function may raise anything.
        _log.error(
            "the function %s of retry_on or no_retry_on failed for a %s, so it allows a retry",
            name_of_function(fn),
            type(error).__name__,
            exc_info=True,
        )
        return no_answer


# -- worker processes ------------------------------------------------------------------------------

PackedRules = Sequence["tuple[list[str], list[str]] | None"]
"""The retry rules as they are sent to a worker process: one item for `retry_on` and one for
`no_retry_on`. Each is (import paths of classes, import paths of functions), or `None` if unset."""


def pack_rules(rules: RetryRules) -> PackedRules | None:
    """Returns the rules as import paths for a worker process. Returns `None` if they have no
    functions, since the parent then applies them itself. Raises `ValidationError` for a function
    that a process cannot import."""
    if not rules.has_functions:
        return None
    return [
        errors and (list(map(class_path, errors.classes)), _paths(errors.functions, option))
        for option, errors in rules._asdict().items()
    ]


def _paths(functions: Iterable[Callable[[Any], object]], option: str) -> list[str]:
    return [path_for_process(fn, f"function of {option}") for fn in functions]


def unpack_rules(packed: PackedRules) -> RetryRules:
    """Rebuilds the rules in a worker process, and imports their functions. Classes are compared by
    name, since they need not be importable."""
    retry_on, no_retry_on = (
        paths and Errors((), tuple(map(import_object, paths[1])), tuple(paths[0]))
        for paths in packed
    )
    return RetryRules(retry_on, no_retry_on)


# -- verdicts --------------------------------------------------------------------------------------
# Decides what happens to a job whose run has ended with an exception.
#
# `verdict_on` changes no job, although it may call the application's functions in `retry_on` and
# `no_retry_on`. `Executor._end_with_error` sends its verdict. The engine counts the attempts.


EXIT_DELAY_MS = 1_000
"""The delay of a job that is requeued because the interpreter is shutting down."""

Action = Literal[
    # Postpone the job, because its handler has asked for a later run.
    "delay",
    "cool_down",
    "wait_for_children",
    "suspend",
    # Requeue the job, because the error is not its fault.
    "requeue",
    "requeue_for_stop",
    "requeue_for_exit",
    "refuse",
    # Fail the run. Only these two count as an attempt. After `retry`, the engine still fails the
    # job permanently if no attempt is left.
    "retry",
    "fail_permanently",
]


class Verdict(NamedTuple):
    action: Action
    #: the exception to report, which may be one member of an exception group
    error: BaseException
    #: how long the job is delayed. For `cool_down`, how long its whole queue or group is delayed
    delay_ms: int = 0


class Circumstances(NamedTuple):
    """What a verdict depends on, besides the exception."""

    rules: RetryRules
    #: whether the functions in `rules` may be called
    may_ask: bool = True
    #: whether the handler has returned a result that cannot be used. The job is then not retried,
    #: because a retry would repeat its side effects
    work_done: bool = False
    #: whether the handler's process has died. The error then only describes that death
    process_died: bool = False
    #: whether the worker is shutting down
    is_stopping: bool = False
    #: whether `job.cancelled.raise_if_set()` has raised in the handler because of a shutdown
    was_interrupted: bool = False
    #: whether Python has shut down all thread pools, because the main thread has ended
    pools_are_shut_down: bool = False
    #: set if the job's task is unknown here, and may belong to another release of the application:
    #: how long the job is delayed, so that a worker of that release can take it
    delay_of_unknown_ms: int | None = None


def verdict_on(error: BaseException, facts: Circumstances) -> Verdict:
    """Decides whether a job whose run has raised `error` is postponed, requeued, retried or failed
    permanently. The first matching case below wins."""
    deciding = deciding_member(error)
    if not facts.work_done:
        # `isinstance` could call the user's code, because `__class__` can be a property.
        cls = type(deciding)
        delay_ms = delay_ms_of(deciding)
        if issubclass(cls, DelayJob) and delay_ms is not None:
            return Verdict("delay", deciding, delay_ms)
        if issubclass(cls, RateLimited) and delay_ms is not None:
            return Verdict("cool_down", deciding, delay_ms)
        if facts.is_stopping and is_caused_by_stop(deciding):
            return Verdict("requeue_for_stop", deciding)
        if issubclass(cls, WaitForChildren):
            return Verdict("wait_for_children", deciding)
        if cls is Suspension:
            return Verdict("suspend", deciding)
        if is_interpreter_shutdown(deciding, facts.pools_are_shut_down):
            return Verdict("requeue_for_exit", deciding, EXIT_DELAY_MS)
    # Requeue a job that a shutdown has interrupted, whatever the error is. The handler may have
    # caught `JobInterrupted` and raised another error.
    if facts.was_interrupted:
        return Verdict("requeue", deciding)
    if facts.delay_of_unknown_ms is not None:
        return Verdict("refuse", deciding, facts.delay_of_unknown_ms)
    if facts.work_done:
        return Verdict("fail_permanently", error)
    if facts.process_died:
        return Verdict("retry", error)
    # The error may carry a worker process's decision on whether to retry. Ignore that decision if
    # `may_ask` is true: the handler then ran in this process, and may have re-raised another job's
    # error, with that job's decision.
    may_retry = None if facts.may_ask else retry_answer_of(error)
    if may_retry is None:
        may_retry = is_retryable(facts.rules, error, may_ask=facts.may_ask)
    return Verdict("retry" if may_retry else "fail_permanently", error)


def expects_retry(job: Job, error: BaseException | None = None) -> bool:
    """Predicts whether the engine will retry the job after this failed run, for cases in which the
    engine has not reported its decision. `error` is an error that the retry rules allow, or `None`
    for a timeout."""
    if error is not None and undecodable_of(error) == job.id:
        return False
    return job.attempts_made + 1 < job.max_attempts


# -- outcomes --------------------------------------------------------------------------------------
# Turns what a handler has returned into the outcome of its run. All executors use this.


Fault = Literal[
    # The handler has raised the error, or has returned it for one job of a batch.
    "raised",
    # The handler has returned work that is undone, or results that do not match its batch. The job
    # fails without a retry, which would repeat the handler's side effects.
    "misused",
    # The handler has done its work, but its result cannot be stored; see `unstored_results.py`.
    "unstorable",
]


class RunError(NamedTuple):
    """The outcome of a run that has ended with an error."""

    error: BaseException
    fault: Fault = "raised"
    #: whether the retry rules allow a retry. Set only by a worker process, and only if the rules
    #: include functions that inspect the error. Otherwise the parent applies the rules itself
    is_retryable: bool | None = None


RunOutcome = bytes | RunError | None
"""The encoded result, an error, or `None` if the handler has returned `None`."""


def outcome_of(result: Any, encode: Callable[[Any], bytes]) -> RunOutcome:
    """Returns the outcome of a run whose handler has returned `result`."""
    if result is None:
        return None
    try:
        return encode(result)
    except BaseException as error:  # a serializer may raise anything
        fault: Fault = "misused" if is_undone_work(result) else "unstorable"
        return RunError(_coroutine_error(result) or error, fault)


_MISMATCH = (
    "a batch handler must return None, a dict from job to result, or a list with one result for "
    "each of its {} jobs (an exception fails that job), {}"
)


def results_by_job(results: Any, jobs: Sequence[Job], given: Sequence[Job]) -> Mapping[Job, Any]:
    """Returns what a batch handler has returned as a dict; see `outcomes_of_batch`."""
    if results is None:
        return dict.fromkeys(jobs)
    if problem := _mismatch(results, jobs, given):
        return dict.fromkeys(jobs, UnrecoverableError(_MISMATCH.format(len(jobs), problem)))
    return results if isinstance(results, Mapping) else dict(zip(jobs, results, strict=True))


def outcomes_of_batch(
    results: Any, jobs: Sequence[Job], given: Sequence[Job], encode: Callable[[Any], bytes]
) -> list[RunOutcome]:
    """Returns one outcome for each job of a batch. A result that is an exception fails its job. If
    `results` cannot be matched with the jobs, they all share one `RunError`. `given` is the copy of
    `jobs` that the handler has got."""
    if results is None:
        return [None] * len(jobs)
    if problem := _mismatch(results, jobs, given):
        return [RunError(ValidationError(_MISMATCH.format(len(jobs), problem)), "misused")] * len(
            jobs
        )
    if isinstance(results, Mapping):
        return [
            _outcome_in_batch(results[job], encode) if job in results else _missing(job)
            for job in jobs
        ]
    return [_outcome_in_batch(result, encode) for result in results]


def _outcome_in_batch(result: Any, encode: Callable[[Any], bytes]) -> RunOutcome:
    is_error = issubclass(type(result), BaseException)
    return RunError(result) if is_error else outcome_of(result, encode)


def _mismatch(results: Any, jobs: Sequence[Job], given: Sequence[Job]) -> str | None:
    """Says why the results cannot be matched with the jobs. The text is logged, so it must not
    contain the results, which may be secret."""
    if isinstance(results, Mapping):
        return "but its dict has a key that is none of the jobs" if results.keys() - jobs else None
    if not isinstance(results, (list, tuple)):
        return f"not {type(results).__name__}"
    if len(results) != len(jobs):
        return f"not a {type(results).__name__} of {len(results)}"
    # A handler may take jobs out of its list as it goes, if the others keep their order.
    remaining = map(id, jobs)
    if not all(id(job) in remaining for job in given):
        return "but it has reordered its jobs, so only a dict can say whose results these are"
    return None


def _missing(job: Job) -> RunError:
    error = ValidationError(f"the dict that the batch handler has returned lacks job {job.id}")
    return RunError(error, "misused")


def with_interruptions(jobs: Sequence[Job], outcomes: list[RunOutcome]) -> list[RunOutcome]:
    """Returns the outcomes of one handler call, replaced by `JobInterrupted` if the handler has
    found `job.cancelled` set for a close. It may then have left its work half done. An error of the
    handler is replaced only after `raise_if_set`, and `DelayJob` and `RateLimited` never are.

    In a batch, the interruption of one job replaces the outcomes of all jobs. But a handler that
    returns `JobInterrupted` for some jobs has said that it has finished the rest. Then only the
    jobs that were themselves interrupted have their outcomes replaced.
    """
    if not any(job._run.has_seen_close for job in jobs):
        return outcomes
    was_interrupted = any(job._run.was_interrupted for job in jobs)
    kept_errors = (DelayJob, RateLimited) if was_interrupted else (BaseException,)
    names_unfinished = any(_has_error(outcome, JobInterrupted) for outcome in outcomes)
    corrected: list[RunOutcome] = []
    for job, outcome in zip(jobs, outcomes, strict=True):
        is_finished = names_unfinished and not job._run.has_seen_close
        if is_finished or _has_error(outcome, *kept_errors):
            corrected.append(outcome)
        else:
            corrected.append(RunError(JobInterrupted(CLOSING)))
    return corrected


def _has_error(outcome: RunOutcome, *classes: type[BaseException]) -> bool:
    """Whether the outcome is an error of the handler itself, of one of these classes."""
    is_error = isinstance(outcome, RunError) and outcome.fault == "raised"
    return is_error and issubclass(type(cast(RunError, outcome).error), classes)


def _coroutine_error(result: Any) -> TypeError | None:
    """Returns an error if the result is a coroutine, which the handler should have awaited."""
    if not iscoroutine(result):
        return None
    result.close()
    return TypeError(
        "the handler returned a coroutine and did not run it: make the handler a coroutine "
        "function itself (async def)"
    )


async def finishing_steps(handler: Awaitable[Any]) -> Any:
    """Awaits a handler and returns its result. If the handler raises, first waits a limited time
    for the durable steps that still run in its other asyncio tasks. These steps can then store
    their results, so that the next run does not repeat them."""
    asyncio = sys.modules["asyncio"]  # Not imported above, as plain handlers do not need it.
    HANDLER_TASK.set(task := asyncio.current_task())
    try:
        return await handler
    except (GeneratorExit, KeyboardInterrupt, SystemExit):
        raise
    except BaseException as error:
        note = None if (job := current_snapshot()) is None else job._run.steps
        is_cancelled = issubclass(type(error), asyncio.CancelledError)
        if note is None or (is_cancelled and not note.has_cancelled_handler):
            raise
        if is_cancelled and hasattr(task, "uncancel"):
            task.uncancel()
        note.has_cancelled_handler = False
        await note.finish_steps()
        if is_cancelled:
            raise RunEnded("another asyncio task of the handler has ended the run") from None
        raise


# -- hooks -----------------------------------------------------------------------------------------
# Hooks: generator functions that run around each call of a handler.


def with_hooks(handler: Any, hooks: Sequence[Hook]) -> Any:
    """Returns the handler wrapped in the hooks, which then run on the handler's own thread. If
    `handler` maps job names to functions, wraps each function."""
    if not hooks:
        return handler
    if isinstance(handler, Mapping):
        return {name: with_hooks(fn, hooks) for name, fn in handler.items()}
    check_async_hooks(hooks, [handler])
    if is_function(iscoroutinefunction, handler):
        return _around_coroutine(handler, hooks)
    return _around_function(handler, hooks)


def _around_function(handler: Handler, hooks: Sequence[Hook]) -> Handler:
    def call(job: Job | list[Job]) -> Any:
        returned = _Returned()
        with ExitStack() as entered:
            for hook in hooks:
                entered.enter_context(_HookRun(hook, job, returned))
            result = returned.value = handler(job)
            if iscoroutine(result):
                result.close()
                raise UnrecoverableError(
                    f"{name_of_function(handler)} has returned a coroutine, which would run after "
                    "its hooks have ended: define the handler with async def"
                )
            return result

    return call


def _around_coroutine(handler: Handler, hooks: Sequence[Hook]) -> Handler:
    kinds = [(hook, is_async_hook(hook)) for hook in hooks]

    async def call(job: Job | list[Job]) -> Any:
        returned = _Returned()
        async with AsyncExitStack() as entered:
            for hook, is_async in kinds:
                if is_async:
                    await entered.enter_async_context(_HookRun(hook, job, returned))
                else:
                    entered.enter_context(_HookRun(hook, job, returned))
            # If the handler raises, wait for the durable steps that still run in its other asyncio
            # tasks before leaving the hooks. The steps may need what the hooks have set up.
            returned.value = await finishing_steps(handler(job))
            return returned.value

    return call


class _Returned:
    """The handler's result, which each hook gets as the value of its `yield`."""

    value: Any = None


class _HookRun:
    """A context manager that runs one hook around one call of a handler. Unlike with
    `contextmanager`, the hook cannot swallow an exception, and errors name the hook."""

    def __init__(self, hook: Hook, job: Job | list[Job], returned: _Returned) -> None:
        self._hook = hook
        self._returned = returned
        self._generator: Any = hook(job)

    def __enter__(self) -> None:
        with self._resuming(None):
            next(self._generator)
            return
        raise self._misuse("has ended without a yield")

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        with self._resuming(error):
            if error is None:
                self._generator.send(self._returned.value)
            else:
                self._generator.throw(error)
            self._generator.close()
            raise self._misuse("has yielded twice")

    async def __aenter__(self) -> None:
        with self._resuming(None):
            await anext(self._generator)
            return
        raise self._misuse("has ended without a yield")

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        with self._resuming(error):
            if error is None:
                await self._generator.asend(self._returned.value)
            else:
                await self._generator.athrow(error)
            await self._generator.aclose()
            raise self._misuse("has yielded twice")

    @contextmanager
    def _resuming(self, thrown: BaseException | None) -> Iterator[None]:
        """Wraps the code that resumes the hook's generator. Suppresses the `StopIteration` of a
        hook that ends, and the handler's exception `thrown`, which the caller raises anyway. Any
        other error gets a note with the hook's name."""
        trace: TracebackType | None = None if thrown is None else thrown.__traceback__
        IS_OBSERVING.set(True)
        try:
            yield
        except (StopIteration, StopAsyncIteration):
            pass  # `contextlib.suppress` is not used, because it would copy exception groups.
        except BaseException as error:
            # If the handler has raised `StopIteration` or `StopAsyncIteration`, Python may turn it
            # into a `RuntimeError` as it leaves the hook. That is not an error of the hook.
            is_replaced = isinstance(thrown, (StopIteration, StopAsyncIteration))
            if error is not thrown and not (is_replaced and error.__cause__ is thrown):
                note = f"Raised by the hook {name_of_function(self._hook)}."
                if note not in (notes := getattr(error, "__notes__", [])):
                    vars(error)["__notes__"] = [*notes, note]  # `add_note` needs Python 3.11
                raise
        finally:
            # `reset` would raise if a coroutine is garbage-collected in another context.
            IS_OBSERVING.set(False)
            if thrown is not None:
                # Keep the hook's frames out of the stored stack. An assignment would fail if the
                # exception is a frozen dataclass.
                BaseException.with_traceback(thrown, trace)

    def _misuse(self, what: str) -> BunqueueError:
        return BunqueueError(
            f"the hook {name_of_function(self._hook)} {what}; it must yield exactly once"
        )
