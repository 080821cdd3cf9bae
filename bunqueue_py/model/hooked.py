"""The specs and nodes of tasks, whose `enqueuing` hooks run when they are added."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, ClassVar, Protocol

from typing_extensions import Self

from bunqueue_py.model.flow_node import FlowNode, R
from bunqueue_py.model.import_path import import_object, import_path
from bunqueue_py.model.options import JobSpec

ReserveId = Callable[[], str]


class HookedTask(Protocol):
    def __call__(self, *args: Any, **kwargs: Any) -> Any: ...
    def _has_enqueue_hooks(self) -> bool: ...
    def _run_enqueue_hooks(self, spec: JobSpec, reserve_id: ReserveId | None = None) -> JobSpec: ...


class Hooks:
    """Refers to the task of a spec or node. Unlike the task, it can be copied and pickled."""

    __slots__ = ("_task",)

    #: whether the program has registered any hook. Until then, no add looks for hooks
    are_in_use: ClassVar[bool] = False

    def __init__(self, task: HookedTask | str | None) -> None:
        self._task: HookedTask | None = import_object(task) if isinstance(task, str) else task

    def __bool__(self) -> bool:
        return self._task is not None and self._task._has_enqueue_hooks()

    def __deepcopy__(self, memo: dict[int, Any]) -> Self:
        return self

    def __reduce__(self) -> tuple[object, ...]:
        return Hooks, (import_path(self._task) if self._task is not None and self else None,)

    def run(self, spec: JobSpec, reserve_id: ReserveId | None) -> JobSpec:
        """Returns a plain spec, as the hooks leave it. Without `reserve_id`, its id is from the
        task's own manager."""
        assert self._task is not None
        if type(spec.data) is dict:
            # As with `delay`, a hook may set arguments. The caller may add its spec or node again.
            spec = spec._copy()
            spec.data = spec.data.copy()
        return self._task._run_enqueue_hooks(spec, reserve_id)


class TaskSpec(JobSpec):
    """What `Task.spec` returns."""

    __slots__ = ("_hooks",)
    _hooks: Hooks


class TaskNode(FlowNode[R]):
    """What `Task.node` returns."""

    __slots__ = ("_hooks",)
    _hooks: Hooks
