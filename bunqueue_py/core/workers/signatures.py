"""What type checkers know about a worker's handlers, options and listeners."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, TypeAlias, TypeVar, overload

from bunqueue_py.core.api.groups import Data, Result
from bunqueue_py.core.api.listeners import Emitter
from bunqueue_py.core.api.queue import Queue
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.worker_options import CommonWorkerOptions

JobHandler: TypeAlias = Callable[[Job], Any]
# The handler's type when `batch=` is passed. A handler for single jobs is accepted too, because the
# value of `batch` may be `None` at run time.
BatchOrJobHandler: TypeAlias = Callable[[list[Job]], Any] | JobHandler

# The handlers of a `Queue[Data, Result]`.
TypedHandler: TypeAlias = Callable[[Job[Data, Result]], Result | Awaitable[Result]]
_Results: TypeAlias = Sequence[Result | BaseException] | Mapping[Any, Result | BaseException] | None
TypedBatchHandler: TypeAlias = Callable[
    [list[Job[Data, Result]]], _Results[Result] | Awaitable[_Results[Result]]
]


class _DataOfHandler: ...


class _ResultOfHandler: ...


# A queue without types: only `Any` matches these two classes. The overloads for such a queue come
# first, so that pyright leaves a lambda's parameter untyped. mypy quotes the first overload if a
# handler does not fit a typed queue, so the classes are named for that message.
UntypedQueue: TypeAlias = Queue[_DataOfHandler, _ResultOfHandler] | str


class WorkerKeywords(CommonWorkerOptions, total=False):
    """The options of `Worker`, except `manager` and `batch`."""

    executor: Literal["thread", "process"]
    on_failure: Callable[[Job], object] | None


WorkerEvent = Literal[
    "ready",
    "active",
    "completed",
    "failed",
    "progress",
    "stalled",
    "cancelled",
    "drained",
    "error",
    "closed",
]
_PlainEvent = Literal["ready", "drained", "closed"]
_EventOfJob = Literal["active", "progress", "stalled", "cancelled"]

# These callback types are type variables, so that type checkers leave a lambda's parameters
# untyped. Otherwise checkers would reject a lambda that uses an optional field, such as
# `job.group`, without testing for `None`.
TakesNothing = TypeVar("TakesNothing", bound=Callable[[], Any])
TakesJob = TypeVar("TakesJob", bound=JobHandler)
TakesBatchOrJob = TypeVar("TakesBatchOrJob", bound=BatchOrJobHandler)
TakesJobAndResult = TypeVar("TakesJobAndResult", bound=Callable[[Job, Any], Any])
# The error parameter is `Any`, so that a listener may annotate it with the specific exception class
# that the application's handler raises.
TakesJobErrorAndRetry = TypeVar("TakesJobErrorAndRetry", bound=Callable[[Job, Any, bool], Any])
TakesError = TypeVar("TakesError", bound=Callable[[Any], Any])


class WorkerEmitter(Emitter[WorkerEvent]):
    """Tells type checkers which arguments a listener of `on` or `once` gets for each event."""

    if TYPE_CHECKING:

        @overload
        def on(
            self, event: _PlainEvent, fn: None = None
        ) -> Callable[[TakesNothing], TakesNothing]: ...
        @overload
        def on(self, event: _PlainEvent, fn: TakesNothing) -> TakesNothing: ...
        @overload
        def on(self, event: _EventOfJob, fn: None = None) -> Callable[[TakesJob], TakesJob]: ...
        @overload
        def on(self, event: _EventOfJob, fn: TakesJob) -> TakesJob: ...
        @overload
        def on(
            self, event: Literal["completed"], fn: None = None
        ) -> Callable[[TakesJobAndResult], TakesJobAndResult]: ...
        @overload
        def on(self, event: Literal["completed"], fn: TakesJobAndResult) -> TakesJobAndResult: ...
        @overload
        def on(
            self, event: Literal["failed"], fn: None = None
        ) -> Callable[[TakesJobErrorAndRetry], TakesJobErrorAndRetry]: ...
        @overload
        def on(
            self, event: Literal["failed"], fn: TakesJobErrorAndRetry
        ) -> TakesJobErrorAndRetry: ...
        @overload
        def on(
            self, event: Literal["error"], fn: None = None
        ) -> Callable[[TakesError], TakesError]: ...
        @overload
        def on(self, event: Literal["error"], fn: TakesError) -> TakesError: ...
        def on(self, event: Any, fn: Any = None) -> Any: ...

        @overload
        def once(
            self, event: _PlainEvent, fn: None = None
        ) -> Callable[[TakesNothing], TakesNothing]: ...
        @overload
        def once(self, event: _PlainEvent, fn: TakesNothing) -> TakesNothing: ...
        @overload
        def once(self, event: _EventOfJob, fn: None = None) -> Callable[[TakesJob], TakesJob]: ...
        @overload
        def once(self, event: _EventOfJob, fn: TakesJob) -> TakesJob: ...
        @overload
        def once(
            self, event: Literal["completed"], fn: None = None
        ) -> Callable[[TakesJobAndResult], TakesJobAndResult]: ...
        @overload
        def once(self, event: Literal["completed"], fn: TakesJobAndResult) -> TakesJobAndResult: ...
        @overload
        def once(
            self, event: Literal["failed"], fn: None = None
        ) -> Callable[[TakesJobErrorAndRetry], TakesJobErrorAndRetry]: ...
        @overload
        def once(
            self, event: Literal["failed"], fn: TakesJobErrorAndRetry
        ) -> TakesJobErrorAndRetry: ...
        @overload
        def once(
            self, event: Literal["error"], fn: None = None
        ) -> Callable[[TakesError], TakesError]: ...
        @overload
        def once(self, event: Literal["error"], fn: TakesError) -> TakesError: ...
        def once(self, event: Any, fn: Any = None) -> Any: ...
