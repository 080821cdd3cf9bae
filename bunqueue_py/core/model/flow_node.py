"""`FlowNode`: a job of a flow before it is added. `plan_flow` puts the jobs of a flow in order."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from copy import copy
from itertools import repeat
from typing import Any, ClassVar, Generic, Protocol

from typing_extensions import Self, TypeVar, Unpack

from bunqueue_py._arguments import shown
from bunqueue_py.core.model.checks import QueueObject, list_one_past_limit, name_of_queue
from bunqueue_py.core.model.import_paths import import_object, import_path
from bunqueue_py.core.model.links import FailurePolicy, checked_policy
from bunqueue_py.core.model.options import (
    JobOptions,
    JobSpec,
    check_known,
    copied_options,
    shown_options,
)
from bunqueue_py.errors import FlowError, ValidationError

R = TypeVar("R", default=Any, covariant=True)
_Data = TypeVar("_Data", default=Any)

MAX_NODES = 10_000
MAX_LEVELS = 100
PIPELINE = "pipeline"
"""The `FlowPlan.what` of a flow that `Pipeline.add` builds from calls of tasks. Its errors name
tasks instead of nodes, because the user has never seen those nodes."""

NOT_IN_FLOWS = ("deduplication", "repeat")


class FlowNode(Generic[R]):
    """A job that a flow will add, and the children that it waits for. For type checkers,
    `FlowNode[str]` is a job whose result is a `str`.

    - `queue`: the job's queue, given as a name or a `Queue`. The job gets the `defaults` of a
      `Queue`, except `deduplication`, `repeat` and, if it waits for other nodes, `ttl`.
    - `name`: the job's name.
    - `data`: the data for the job's handler.
    - `children`: the nodes that the job waits for. They may be in any queues, and have children of
      their own. A node that is a child of several parents is one job.
    - `on_failure`: what happens to the parent if this job fails permanently. By default, the
      parent's `on_dependency_failure` decides, and without that, the parent fails too.
    - `options`: the options of a job, except for `deduplication` and `repeat`.

    The values of `on_failure`:

    - `fail_parent`: the parent fails too, with the reason `dependency_failed`.
    - `continue_parent`: the parent runs at once, even if it still waits for others.
      `failed_children()` lists this job.
    - `ignore_dependency`: the parent no longer waits for this job. `ignored_failures()` lists this
      job.
    - `remove_dependency`: the parent no longer waits for this job.
    - `wait`: the parent waits until this job is retried and completes.

    >>> page = FlowNode("pages", "render", {"page": 1}, on_failure="ignore_dependency")
    >>> FlowNode("books", "bind", children=[page], attempts=5)
    FlowNode('books', 'bind', children=1, attempts=5)
    """

    __slots__ = ("_of_queue", "children", "data", "name", "on_failure", "options", "queue")
    #: if the node was given a `Queue` object: where its jobs are stored, and its defaults
    _of_queue: tuple[str | None, dict[str, Any]]
    _why_not_stored = (
        "A node belongs in the children of another node. If both jobs are tasks, pass "
        "other.result_of(...)."
    )

    def __init__(
        self,
        queue: QueueObject[_Data] | str,
        name: str,
        data: _Data = None,  # type: ignore[assignment]
        children: Iterable[FlowNode] = (),
        on_failure: FailurePolicy | None = None,
        **options: Unpack[JobOptions],
    ) -> None:
        self.queue = name_of_queue(queue)
        if options:
            for refused in NOT_IN_FLOWS:
                if refused in options:
                    raise ValidationError(f"a flow's jobs cannot have {refused}")
            check_known(options)
        if on_failure is not None:
            checked_policy(on_failure)
        self.name = name
        self.data: Any = data
        self.children: list[FlowNode] = []
        if children.__class__ is not tuple or children:
            # Most nodes have the default, an empty tuple, and skip this call.
            self.children = list_one_past_limit(MAX_NODES, children, "children")
        self.on_failure = on_failure
        self.options: dict[str, Any] = options  # type: ignore[assignment]
        if hasattr(queue, "_defaults") and hasattr(queue, "_storage_location"):
            self._of_queue = queue._storage_location, queue._defaults

    def __repr__(self) -> str:
        parts = [repr(self.queue), repr(self.name)]
        if self.data is not None:
            parts.append(shown(self.data))
        if self.children:
            parts.append(f"children={len(self.children)}")
        if self.on_failure is not None:
            parts.append(f"on_failure={self.on_failure!r}")
        parts += shown_options(self.options)
        return f"FlowNode({', '.join(parts)})"


class LazyFlow:
    """A flow whose nodes are built on demand. `steps.start` uses `task.result_of(...)` through this
    interface. It builds the nodes only if the step is not stored yet, so that later runs do not
    call the `enqueuing` hooks again."""

    __slots__ = ()

    def _make_root(self) -> FlowNode:
        raise NotImplementedError

    def _note_started(self, job_id: str) -> None:
        """Records the id of the flow's root job. `steps.start` calls this even if an earlier run
        has added the flow."""
        raise NotImplementedError


class FlowPlan:
    """The nodes of one or several trees, in an order in which children come before their parents.

    A node is named by its position in `nodes`. `parents`: the first parent of each node, `None` for
    a root. `children`: the children of each node that has any. `levels`: the depth of the deepest
    tree. `what`: the name of the roots in errors.
    """

    __slots__ = ("children", "levels", "nodes", "parents", "roots", "what")

    def __init__(self, what: str) -> None:
        self.what = what
        self.nodes: list[FlowNode] = []
        self.parents: list[int | None] = []
        self.children: dict[int, list[int]] = {}
        self.roots: list[int] = []
        self.levels = 0

    def __len__(self) -> int:
        return len(self.nodes)

    def keyed_ends(self, chain: bool) -> list[int]:
        """Returns the positions of the flows' last jobs that have a custom id, by which a repeated
        request finds its flow."""
        ends = [] if self.what == PIPELINE else self.roots[-1:] if chain else self.roots
        return [i for i in ends if self.nodes[i].options.get("custom_id") is not None]

    def with_data(self, values: Iterable[Any]) -> FlowPlan:
        """Returns a copy whose nodes have these values as their data. Later changes of the caller's
        nodes do not affect the copy."""
        fixed = copy(self)
        fixed.nodes = []
        for i, (node, data) in enumerate(zip(self.nodes, values, strict=True)):
            children = [fixed.nodes[child] for child in self.children.get(i, ())]
            fixed.nodes.append(FlowNode(node.queue, node.name, data, children, node.on_failure))
            fixed.nodes[i].options = copied_options(node.options)
        return fixed

    def path(self, i: int) -> str:
        """Returns the name of a node for errors, such as `nodes[0].children[2]`."""
        if self.what == PIPELINE:
            return f"{self.nodes[i].name}(...)"
        steps = []
        while (above := self.parents[i]) is not None:
            steps.append(self.children[above].index(i))
            i = above
        return _node_path(self.what, self.roots.index(i), steps[::-1])


_Frame = tuple[FlowNode, "Iterator[Any]", "list[int]"]
"""A node whose children are being visited, the children that are left, and the positions of those
that are done."""


def plan_flow(roots: Sequence[Any], what: str = "nodes") -> FlowPlan:
    """Flattens the trees into a plan in which children come before their parents.

    A node under several parents is planned once. Raises `FlowError` if a node is its own
    descendant, or occurs twice in any other way, and for more than 10,000 nodes or 100 levels;
    `ValidationError` for anything other than a node.
    """
    plan = FlowPlan(what)
    nodes = plan.nodes
    parents = plan.parents
    #: by the `id` of each node: its position, or -1 while its children are being visited
    seen: dict[int, int] = {}
    #: for each node with children: the levels of its tree
    levels: dict[int, int] = {}
    stack: list[_Frame] = []
    top: Iterator[Any] = iter(tuple(roots))
    waiting = top
    mine = plan.roots
    while True:
        for node in waiting:
            if id(node) in seen:
                mine.append(_shared_child(plan, stack, roots, node, seen[id(node)], levels))
                continue
            is_full = len(nodes) + len(stack) >= MAX_NODES or len(stack) >= MAX_LEVELS
            if is_full or node.__class__ is not FlowNode:
                _check_next(plan, stack, node)
            if node.children:
                seen[id(node)] = -1
                waiting = iter(tuple(node.children))
                mine = []
                stack.append((node, waiting, mine))
                break
            mine.append(seen.setdefault(id(node), len(nodes)))
            nodes.append(node)
            parents.append(None)
        else:
            if not stack:
                plan.levels = max(levels.values(), default=min(1, len(nodes)))
                return plan
            _refuse_repeated_child(plan, stack, roots)
            node, _, below = stack.pop()
            number = seen[id(node)] = len(nodes)
            levels[number] = 1 + _adopt(plan, number, below, levels)
            waiting, mine = stack[-1][1:] if stack else (top, plan.roots)
            mine.append(number)
            nodes.append(node)
            parents.append(None)


def _check_next(plan: FlowPlan, stack: list[_Frame], node: object) -> None:
    """Raises if the current node is no node, or exceeds a limit."""
    if not isinstance(node, FlowNode):
        raise ValidationError(f"{_current_path(plan, stack)} must be a FlowNode, not {shown(node)}")
    if len(plan) + len(stack) >= MAX_NODES:
        raise FlowError(
            f"a flow has at most {MAX_NODES:,} jobs; {_current_path(plan, stack)} is one more"
        )
    if len(stack) >= MAX_LEVELS:
        raise FlowError(
            f"a flow has at most {MAX_LEVELS} levels; {_current_path(plan, stack)} is one deeper"
        )


def _adopt(plan: FlowPlan, number: int, children: list[int], levels: dict[int, int]) -> int:
    """Enters the children of a node, and returns the levels of the deepest one."""
    plan.children[number] = children
    parents = plan.parents
    for child in children:
        if parents[child] is None:
            parents[child] = number
    return max(map(levels.get, children, repeat(1)))


def _shared_child(
    plan: FlowPlan,
    stack: list[_Frame],
    roots: Sequence[Any],
    node: FlowNode,
    number: int,
    levels: dict[int, int],
) -> int:
    """Returns the position of a node that occurs again, if it may have another parent here."""
    if number < 0 or not stack or _is_root(plan, number):
        raise _repeated_node(plan, stack, roots, node)
    if len(stack) + levels.get(number, 1) > MAX_LEVELS:
        raise FlowError(
            f"a flow has at most {MAX_LEVELS} levels; those below {_current_path(plan, stack)} "
            "are deeper"
        )
    return number


def _is_root(plan: FlowPlan, number: int) -> bool:
    place = bisect_left(plan.roots, number)
    return plan.roots[place : place + 1] == [number]


def _refuse_repeated_child(plan: FlowPlan, stack: list[_Frame], roots: Sequence[Any]) -> None:
    """Raises if the node whose children have just been visited lists one of them twice."""
    children = stack[-1][2]
    if len(set(children)) == len(children):
        return
    earlier: set[int] = set()
    for place, number in enumerate(children):
        if number in earlier:
            del children[place:]  # This makes it the current node, whose path the error names.
            raise _repeated_node(plan, stack, roots, plan.nodes[number])
        earlier.add(number)


def _node_path(what: str, root: int, steps: Sequence[int]) -> str:
    start = what if what == "node" else f"{what}[{root}]"
    return start + "".join(f".children[{step}]" for step in steps)


def _current_path(plan: FlowPlan, stack: list[_Frame]) -> str:
    """Returns the path of the current node."""
    return _node_path(plan.what, len(plan.roots), [len(done) for _, _, done in stack])


def _repeated_node(
    plan: FlowPlan, stack: list[_Frame], roots: Sequence[Any], node: FlowNode
) -> FlowError:
    path = _current_path(plan, stack)
    above = [frame[0] for frame in stack]
    for at, ancestor in enumerate(above):
        if ancestor is node:
            names = [repr(each.name) for each in [*above[at:], node]]
            return FlowError(f"{path} is its own ancestor: {' -> '.join(names)}")
    return FlowError(
        f"{path} is the same FlowNode as {_first_path(plan.what, roots, node)}: a node may occur "
        "again only as the child of another parent"
    )


def _first_path(what: str, roots: Sequence[Any], node: FlowNode) -> str:
    """Returns the path at which a node first occurs."""
    left = [(_node_path(what, i, ()), root) for i, root in enumerate(roots)][::-1]
    visited: set[int] = set()
    while left:
        path, at = left.pop()
        if at is node:
            return path
        if id(at) in visited:
            continue
        visited.add(id(at))
        below = [(f"{path}.children[{i}]", child) for i, child in enumerate(at.children)]
        left += reversed(below)
    raise AssertionError("a node was visited that is not in the trees")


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
