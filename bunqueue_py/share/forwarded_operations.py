"""`ForwardedOperations`: sends each operation to the owner, as its `Replay` policy says."""

from __future__ import annotations

from abc import update_abstractmethods
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from bunqueue_py.core.engine.job_calls import JobCalls
from bunqueue_py.core.engine.operations import (
    REPLAY,
    RESULT_IF_ENDED,
    OutboxOperations,
    Queries,
    Replay,
    once,
    repeatable,
)
from bunqueue_py.share.protocol import Request

if TYPE_CHECKING:
    from bunqueue_py.share.engine import SharedEngine


def _forwarding_method(name: str, replay: Replay) -> Callable[..., Any]:
    operation = getattr(ForwardedOperations, name)

    def method(engine: SharedEngine, /, *args: Any, **options: Any) -> Any:
        engine.check_open()
        request = Request(operation, *args, **options)
        if replay is repeatable:
            return engine.calls.repeatable(request)
        if replay is once:
            return engine.calls.once(request)
        ends = [args[1]] if name in RESULT_IF_ENDED else ()
        return engine.calls.resent(request, ends=ends, replay=replay)

    return method


class ForwardedOperations(JobCalls, OutboxOperations):
    """Has a method for each operation with a `Replay` policy. `SharedEngine` defines the others.

    mypy does not see these methods, so it reports every subclass as abstract.
    """


for _name, _replay in (dict.fromkeys(Queries.__abstractmethods__, repeatable) | REPLAY).items():
    setattr(ForwardedOperations, _name, _forwarding_method(_name, _replay))
update_abstractmethods(ForwardedOperations)  # type: ignore[type-abstract]
