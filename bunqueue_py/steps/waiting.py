"""The steps that run no function of the application. Each function here may wait for the
storage."""

from __future__ import annotations

from collections.abc import Generator
from copy import copy
from typing import Any, Generic

from typing_extensions import TypeVar

from bunqueue_py._util.durations import shown
from bunqueue_py.errors import WaitForChildren
from bunqueue_py.model.flow_node import FlowNode
from bunqueue_py.model.steps import Suspension, failure_value
from bunqueue_py.steps.tracking import StepCall

R = TypeVar("R", default=Any, covariant=True)


def pass_time(call: StepCall, delay_ms: int) -> None:
    """Ends the run, unless the sleep or the wait for a signal is over."""
    call.load()
    if call.is_finished:
        return
    call.check_may_begin()
    # the engine compares the times, and keeps the row open if it is not due
    if call.row is not None and call.key[0] == "sleep":
        call.save("done", None)
    elif call.row is not None:
        call.save("failed", failure_value("the wait for the signal has timed out"))
    if not call.is_finished:
        call.suspend(Suspension(*call.key, delay_ms))


def start_child(call: StepCall, node: FlowNode) -> None:
    call.load()
    if call.is_finished:
        return
    if not isinstance(node, FlowNode):
        call.refuse(f"step {call.name!r} needs task.node(...) or a FlowNode, not {shown(node)}")
    call.check_may_begin()
    node = copy(node)
    node.on_failure = "ignore_dependency"
    with call.refusing():
        call.keep("done", call.manager._start_step(call.job, call.name, node).encode())


def await_child(call: StepCall, child_id: str) -> None:
    """Stores the child's outcome, or ends the run until all children have ended."""
    call.load()
    if call.is_finished:
        return
    call.check_may_begin()
    # twice: a child that is retried between two reads is in neither of them
    for _ in range(2):
        if not any(child_id in part for part in call.run.children):
            _read_children(call)
    unfinished, results, errors = call.run.children
    if child_id in results:
        call.save("done", call.encoded(results[child_id]))
    elif child_id in unfinished and child_id not in errors:
        call.suspend(WaitForChildren())
    else:
        reason = errors.get(child_id) or f"its job {child_id} was removed"
        call.save("failed", failure_value(reason))


def _read_children(call: StepCall) -> None:
    # in this order, since a child may end meanwhile
    job = call.job
    unfinished = set(job.unprocessed_children())
    errors = job.failed_children() | job.ignored_failures()
    call.run.children = unfinished, job.children_values(), errors


class Child(Generic[R]):
    """A job that `steps.start` has added. `id` is its id."""

    def __init__(self, name: str, child_id: str) -> None:
        self._name = name
        self.id = child_id

    def __repr__(self) -> str:
        return f"<Child {self._name!r}: job {self.id}>"

    def result(self) -> R:
        """Returns the child's result. If it has not finished, the job waits without a worker until
        all children that it has started have ended. Raises `StepFailedError` if the child has
        failed permanently or was removed."""
        with StepCall("result", self._name, waits=True) as call:
            await_child(call, self.id)
        return call.value()  # type: ignore[no-any-return]

    def __await__(self) -> Generator[Any, None, R]:
        """`await child` is `child.result()` for coroutines."""
        return self._result().__await__()

    async def _result(self) -> R:
        with StepCall("result", self._name, waits=True) as call:
            await call.manager._call_async(lambda: await_child(call, self.id))
        return call.value()  # type: ignore[no-any-return]
