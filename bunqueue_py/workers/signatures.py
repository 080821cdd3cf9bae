"""What type checkers know about a worker's handlers, options and listeners."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Literal, TypeAlias, TypeVar, overload

from bunqueue_py.client.listeners import Emitter
from bunqueue_py.job import Job
from bunqueue_py.model.handler_options import CommonWorkerOptions

JobHandler: TypeAlias = Callable[[Job], Any]
# `batch` may be a variable that is sometimes `None`, so with it both kinds of handler are accepted.
BatchOrJobHandler: TypeAlias = Callable[[list[Job]], Any] | JobHandler


class WorkerKeywords(CommonWorkerOptions, total=False):
    """The options of `Worker`, except `manager` and `batch`."""

    executor: Literal["thread", "process"]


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

# With a type variable, checkers leave a lambda's parameters untyped. Otherwise they would refuse
# a lambda that relies on an optional field, such as `job.group`.
TakesNothing = TypeVar("TakesNothing", bound=Callable[[], Any])
TakesJob = TypeVar("TakesJob", bound=JobHandler)
TakesBatchOrJob = TypeVar("TakesBatchOrJob", bound=BatchOrJobHandler)
TakesJobAndResult = TypeVar("TakesJobAndResult", bound=Callable[[Job, Any], Any])
# An error is `Any`, since a listener may name the class that its own handler raises.
TakesJobErrorAndRetry = TypeVar("TakesJobErrorAndRetry", bound=Callable[[Job, Any, bool], Any])
TakesError = TypeVar("TakesError", bound=Callable[[Any], Any])


class WorkerEmitter(Emitter[WorkerEvent]):
    """`on` and `once`, with the arguments of each event of a worker."""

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
