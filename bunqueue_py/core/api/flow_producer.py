"""`FlowProducer`: adds jobs that wait for each other, and reads them as a tree."""

from __future__ import annotations

from collections.abc import Iterable
from copy import copy
from dataclasses import dataclass, field

from bunqueue_py._arguments import shown
from bunqueue_py.core.add_ons import add_ons
from bunqueue_py.core.api.deferred_adds import data_capture
from bunqueue_py.core.api.dependency_results import checked_read
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.api.search_result import SearchResult
from bunqueue_py.core.job import Job, UncommittedJob
from bunqueue_py.core.model.checks import checked_int, list_one_past_limit
from bunqueue_py.core.model.flow_node import MAX_LEVELS, MAX_NODES, FlowNode, FlowPlan, plan_flow
from bunqueue_py.core.model.states import UNSUCCESSFUL_STATES
from bunqueue_py.core.util.patchable import kept_part
from bunqueue_py.errors import JobNotFoundError, ValidationError
from bunqueue_py.types import JobState

_MERMAID_CLASSES = {
    JobState.COMPLETED: "done",
    JobState.FAILED: "failed",
    JobState.CANCELLED: "failed",
    JobState.ACTIVE: "active",
    JobState.WAITING_CHILDREN: "gated",
}


@dataclass(slots=True)
class FlowResult:
    """A snapshot of a job in a flow and of its children. `print(result)` shows the tree with the
    states; `FlowProducer.get` reads the current state.

    - `job`: the job at the root of this tree.
    - `children`: a `FlowResult` for each child of the job.
    """

    job: Job
    children: list[FlowResult] = field(default_factory=list)

    # The methods of a dataclass would visit a job once for each path to it. The number of paths
    # doubles with each diamond.
    def __eq__(self, other: object) -> bool:
        return self._shape() == other._shape() if isinstance(other, FlowResult) else NotImplemented

    def __repr__(self) -> str:
        return self._written(set())

    def _shape(self) -> list[tuple[Job, list[Job]]]:
        return [(node.job, [child.job for child in node.children]) for node in self.walk()]

    def _written(self, written: set[int]) -> str:
        is_repeated = bool(self.children) and id(self) in written
        written.add(id(self))
        children = ["..."] if is_repeated else [each._written(written) for each in self.children]
        return f"FlowResult(job={self.job!r}, children=[{', '.join(children)}])"

    def __str__(self) -> str:
        lines = [_tree_line(self.job)]
        self._draw(lines, "", set())
        return "\n".join(lines)

    def _draw(self, lines: list[str], indent: str, drawn: set[int]) -> None:
        if id(self) in drawn:
            return  # The children of a job with several parents are shown under the first.
        drawn.add(id(self))
        for i, child in enumerate(self.children):
            last = i == len(self.children) - 1
            lines.append(f"{indent}{'`-- ' if last else '|-- '}{_tree_line(child.job)}")
            child._draw(lines, indent + ("    " if last else "|   "), drawn)

    def to_mermaid(self) -> str:
        """Returns the tree as a Mermaid flowchart, with arrows from children to their parents."""
        nodes = list(self.walk())
        numbers = {id(node): i for i, node in enumerate(nodes)}
        lines = ["flowchart BT"]
        for i, node in enumerate(nodes):
            job = node.job
            label = f"{job.name} ({job.queue}): {job.state}".translate(_MERMAID_ENTITIES)
            lines.append(f'    n{i}["{label}"]')
            kind = _MERMAID_CLASSES.get(job.state)
            if kind is not None:
                lines.append(f"    class n{i} {kind}")
        for node in nodes:
            for child in node.children:
                lines.append(f"    n{numbers[id(child)]} --> n{numbers[id(node)]}")
        lines += [
            "    classDef done fill:#d7f5d7",
            "    classDef failed fill:#f8d0d0",
            "    classDef active fill:#d0e4f8",
            "    classDef gated fill:#eeeeee",
        ]
        return "\n".join(lines)

    def walk(self) -> Iterable[FlowResult]:
        """Iterates over this node and all its descendants, each once and after a parent."""
        stack = [self]
        seen: set[int] = set()
        while stack:
            node = stack.pop()
            if id(node) not in seen:
                seen.add(id(node))
                yield node
                stack += reversed(node.children)


def _tree_line(job: Job) -> str:
    text = f"{job.name} ({job.queue}) {job.state}"
    if job.state in UNSUCCESSFUL_STATES and job.error:
        first = job.error.splitlines()[0]
        text += f": {first if len(first) <= 100 else first[:97] + '...'}"
    return text


_MERMAID_ENTITIES = {ord(character): f"#{ord(character)};" for character in '&"<>#;`\n\r'}
"""Characters with a meaning in Mermaid, and how to write them in a label."""


class FlowProducer:
    """Adds flows: jobs that wait for each other, in one or several queues of a manager. Each call
    is atomic: it adds all its jobs or none, also on disk.

    A flow has at most 10,000 jobs and 100 levels. If its last job has a `custom_id`, a repeated
    call adds nothing and returns the existing flow, whose last job has `duplicate=True`. That holds
    while the id's holder is the unfinished last job of a flow, and has the same name. Any other
    `custom_id` of an unfinished job is refused.

    A completed job's result is kept while an unfinished job depends on it. A waiting job's `delay`
    and `ttl` count from its add. If you retry a dependency, the jobs that need it and have not
    started wait for it again.

    >>> from bunqueue_py import FlowNode, QueueManager
    >>> with QueueManager() as manager:
    ...     flows = FlowProducer(manager)
    ...     pages = [FlowNode("pages", f"page {n}") for n in (1, 2)]
    ...     print(flows.add(FlowNode("books", "bind", children=pages)))
    bind (books) waiting-children
    |-- page 1 (pages) waiting
    `-- page 2 (pages) waiting
    """

    def __init__(self, manager: Manager | None = None) -> None:
        if manager is None:
            manager = add_ons.default_manager()
        if not hasattr(manager, "add_flows"):
            raise ValidationError(f"manager must be a QueueManager, not {shown(manager)}")
        self._manager = manager

    def __repr__(self) -> str:
        return f"<FlowProducer of {self._manager!r}>"

    @property
    def aio(self) -> AsyncFlowProducer:
        """The calls as coroutines: `await flows.aio.add(...)`."""
        return kept_part(self, AsyncFlowProducer(self))

    def add(self, node: FlowNode) -> FlowResult:
        """Adds a job and its children, grandchildren and so on. A job runs when all its children
        have completed; their `on_failure` says what happens if one fails.

        Raises `FlowError`, `ValidationError`, `SerializationError` or `TypeError`, which name the
        node (`node.children[2]`), and `GroupFullError`. In these cases, nothing is changed.
        """
        return self._add_trees(plan_flow([node], "node"))[0]

    def add_bulk(self, nodes: Iterable[FlowNode]) -> list[FlowResult]:
        """Adds several flows, all or none, with at most 10,000 jobs in total."""
        return self._add_trees(_plan_of(nodes))

    def _add_trees(self, plan: FlowPlan) -> list[FlowResult]:
        jobs = self._manager.add_flows(plan)
        nodes = [FlowResult(job, []) for job in jobs]
        for number, children in plan.children.items():
            nodes[number].children = [nodes[child] for child in children if jobs[child] is not None]
        for root in plan.keyed_ends(False):
            # The existing flow may differ from the request. Inside a transaction, it is unknown.
            if not isinstance(jobs[root], UncommittedJob) and jobs[root].duplicate:
                nodes[root].children = []
                self._read_descendants(nodes[root], MAX_LEVELS)
        return [nodes[root] for root in plan.roots]

    def chain(self, nodes: Iterable[FlowNode]) -> list[Job]:
        """Adds jobs that run one after the other, and returns them in that order. Each job finds
        the result of the previous one in `children_values()`. If a job fails, its `on_failure` says
        what happens to the next, or else the next job's `on_dependency_failure`. The children of a
        node wait for the previous node too. A repeated call has `None` for a job of the existing
        chain that was deleted."""
        return self._add_chain(_plan_of(nodes))

    def _add_chain(self, plan: FlowPlan) -> list[Job]:
        jobs = self._manager.add_flows(plan, chain=True)
        return [jobs[root] for root in plan.roots]

    def fan_in(self, nodes: Iterable[FlowNode], final: FlowNode) -> FlowResult:
        """Adds jobs that can run at the same time, and `final`, which runs when all of them have
        finished. The jobs become children of `final`, in addition to its existing children."""
        return self.add(_with_inputs(nodes, final))

    def recent(self, limit: int = 20, look_at: int = 100_000) -> SearchResult:
        """Finds the newest flows among the `look_at` (1 to 1,000,000) jobs that were added last.
        Each flow is represented by its root: the job at the top of a tree, or at the end of a
        chain."""
        return self._manager.recent_flows(limit, look_at)

    def get(self, job: Job | str, depth: int = 10) -> FlowResult:
        """Reads a job and its descendants, up to `depth` levels in total (1 to 100). Children that
        were removed are left out. Raises `JobNotFoundError`."""
        checked_int(depth, "depth", 1, MAX_LEVELS)
        return checked_read(self._manager, job, lambda job_id: self._read_tree(job_id, depth))

    def _read_tree(self, job_id: str, depth: int) -> FlowResult:
        stored = self._manager.get_job(job_id)
        if stored is None:
            raise JobNotFoundError(f"there is no job {job_id!r}", job_id=job_id)
        root = FlowResult(stored)
        self._read_descendants(root, depth)
        return root

    def _read_descendants(self, root: FlowResult, depth: int) -> None:
        read: dict[str, FlowResult] = {}
        level = [root]
        for _ in range(depth - 1):
            below: list[FlowResult] = []
            for node in level:
                for child_id in node.job.children_ids:
                    if child_id not in read and (job := self._manager.get_job(child_id)):
                        below.append(read.setdefault(child_id, FlowResult(job)))
                    if child_id in read:
                        node.children.append(read[child_id])
            level = below


class AsyncFlowProducer:
    """`flows.aio`: the calls of a `FlowProducer` as coroutines that never block the event loop. If
    an add is cancelled, the jobs may still be added."""

    def __init__(self, flows: FlowProducer) -> None:
        self._flows = flows
        self._manager = flows._manager

    async def add(self, node: FlowNode) -> FlowResult:
        """See `FlowProducer.add`."""
        plan = self._fixed(plan_flow([node], "node"))
        return (await self._manager._add_async(lambda: self._flows._add_trees(plan)))[0]

    async def add_bulk(self, nodes: Iterable[FlowNode]) -> list[FlowResult]:
        """See `FlowProducer.add_bulk`."""
        plan = self._fixed(_plan_of(nodes))
        return await self._manager._add_async(lambda: self._flows._add_trees(plan))

    async def chain(self, nodes: Iterable[FlowNode]) -> list[Job]:
        """See `FlowProducer.chain`."""
        plan = self._fixed(_plan_of(nodes), chain=True)
        return await self._manager._add_async(lambda: self._flows._add_chain(plan))

    async def fan_in(self, nodes: Iterable[FlowNode], final: FlowNode) -> FlowResult:
        """See `FlowProducer.fan_in`."""
        return await self.add(_with_inputs(nodes, final))

    async def recent(self, limit: int = 20, look_at: int = 100_000) -> SearchResult:
        """See `FlowProducer.recent`."""
        return await self._manager._call_async(lambda: self._flows.recent(limit, look_at))

    async def get(self, job: Job | str, depth: int = 10) -> FlowResult:
        """See `FlowProducer.get`."""
        return await self._manager._call_async(lambda: self._flows.get(job, depth))

    def _fixed(self, plan: FlowPlan, *, chain: bool = False) -> FlowPlan:
        """Runs the hooks and encodes the data now, since other coroutines may change the nodes."""
        plan = self._manager._completed(plan, chain)
        capture = data_capture(self._manager, self._manager.add_flows)
        return plan if capture is None else plan.with_data(capture(n.data) for n in plan.nodes)


def _plan_of(nodes: Iterable[FlowNode]) -> FlowPlan:
    return plan_flow(list_one_past_limit(MAX_NODES, nodes, "nodes"))


def _with_inputs(nodes: Iterable[FlowNode], final: FlowNode) -> FlowNode:
    if not isinstance(final, FlowNode):
        raise ValidationError(f"final must be a FlowNode, not {shown(final)}")
    root = copy(final)
    root.children = [*list_one_past_limit(MAX_NODES, nodes, "nodes"), *final.children]
    if any(child is final for child in root.children):
        raise ValidationError("nodes must not have the final node among them")
    return root
