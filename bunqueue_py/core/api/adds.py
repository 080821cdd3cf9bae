"""What happens to new jobs before an engine gets them, and the blocks that add them to a
transaction."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from copy import copy
from itertools import islice
from typing import TYPE_CHECKING, Any, Protocol, TypeVar, cast

from bunqueue_py.core.job import Job
from bunqueue_py.core.model.checks import FINISHED, checked_iterable
from bunqueue_py.core.model.flow_node import (
    NOT_IN_FLOWS,
    FlowNode,
    FlowPlan,
    ReserveId,
    TaskNode,
    TaskSpec,
    plan_flow,
)
from bunqueue_py.core.model.job_record import Encoded
from bunqueue_py.core.model.options import MAX_BATCH, JobSpec, merged_options, without
from bunqueue_py.core.model.rows import current_snapshot
from bunqueue_py.core.serializers import bounded_dumps
from bunqueue_py.core.util.objects import copied
from bunqueue_py.errors import FlowError, GroupFullError, ValidationError

if TYPE_CHECKING:
    from bunqueue_py.core.api.manager import Manager
    from bunqueue_py.core.engine.interface import Transaction


# -- joining ---------------------------------------------------------------------------------------
# Tracks the active `with manager.joining(connection):` blocks. Jobs that are added inside such a
# block become part of the connection's transaction.
#
# A framework's transactions, such as Django's `atomic`, are tracked here too, as `ImplicitBlock`s.
# So an add outside of all blocks reads only one variable.


_T = TypeVar("_T")

BLOCKS: ContextVar[tuple[dict[Manager, Transaction] | ImplicitBlock, ...]] = ContextVar(
    "bunqueue_py transactions", default=()
)
"""One dict for each active `with manager.joining(...)` block, innermost first. A dict is emptied
when its block ends. Otherwise an asyncio task that was created in the block, and has inherited this
tuple, would keep adding jobs to the old transaction. The tuple also has the `ImplicitBlock`s."""

_ENDED_ELSEWHERE = (
    "a joining() block ended in another context than it began in, as in a FastAPI dependency that "
    "is a plain def. Jobs that were added in other contexts, such as the route, were not part of "
    "the transaction. Enter joining() in the function that adds the jobs"
)


@contextmanager
def in_block(block: dict[Manager, Transaction]) -> Iterator[None]:
    BLOCKS.set((block, *BLOCKS.get()))
    try:
        yield
    except Exception:
        _check_context(block)
        raise
    else:
        _check_context(block)
    finally:
        block.clear()
        # Remove the blocks that have ended. `BLOCKS.reset` cannot be used, because it raises if a
        # framework ends the block in another context than it began in.
        BLOCKS.set(tuple(filter(None, BLOCKS.get())))


def _check_context(block: dict[Manager, Transaction]) -> None:
    if not any(each is block for each in BLOCKS.get()):
        raise ValidationError(_ENDED_ELSEWHERE)


class AsyncAdds(ABC):
    """A `Transaction` on an asynchronous connection."""

    @abstractmethod
    async def add(self, call: Callable[[], _T]) -> _T:
        """Runs `call`, which adds jobs through the manager, without blocking the event loop."""


class _ForAllManagers(dict["Manager", "Transaction"]):
    """A `joining` block for all managers. It creates each manager's `Transaction` on first use."""

    def __init__(self, make: Callable[[Manager], Any]) -> None:
        self._make: Callable[[Manager], Any] | None = make

    def __bool__(self) -> bool:
        return self._make is not None

    def get(self, manager: Manager) -> Transaction | None:  # type: ignore[override]
        if self._make is not None and manager not in self:
            self[manager] = self._make(manager)
        return super().get(manager)

    def clear(self) -> None:
        self._make = None
        super().clear()


def adding_with_all_managers(make: Callable[[Manager], Any]) -> AbstractContextManager[None]:
    """Returns a context manager inside which jobs are added in a transaction, whichever manager
    adds them. `make` creates a manager's `Transaction` on first use.

    All managers are covered, since a handler may add jobs through a manager other than its
    worker's. In a worker process a handler always does so, and that manager may not be open yet.
    """
    return in_block(_ForAllManagers(make))


class HeldJobs(Protocol):
    """The jobs that the caller's open transactions hold until they commit."""

    def by_id(self, job: Job | str, /) -> Job | None: ...
    def by_custom_id(self, queue: str, custom_id: str, /) -> Job | None: ...

    def withdraw(self, job: Job | str, queue: str | None, change: Callable[[], bool], /) -> bool:
        """Withdraws a held job, and returns False if it was withdrawn before. For any other job,
        returns the result of `change`, which cancels or removes it."""


class ImplicitBlock:
    """A block that decides where new jobs go unless a `joining` block does.
    An instance of this base class stands for `ignoring_atomic`."""

    def __init__(self) -> None:
        self.is_open = False
        self._job_id = _current_job_id()

    def __bool__(self) -> bool:
        return self.is_open

    def get(self, manager: Manager) -> None:
        """Returns the transaction of `manager.joining`, of which this block has none."""

    def open(self) -> None:
        self.is_open = True
        BLOCKS.set((self, *filter(None, BLOCKS.get())))

    def close(self) -> None:
        self.is_open = False
        BLOCKS.set(tuple(filter(None, BLOCKS.get())))

    def applies(self) -> bool:
        """Whether the caller is in this block. A handler is not in a block that was opened outside
        its job, although it may have inherited the context, as on a `Harness`."""
        return self.is_open and _current_job_id() in (None, self._job_id)

    def transaction_for(self, manager: Manager) -> Transaction:
        """Returns what takes the manager's new jobs."""
        raise NotImplementedError

    def held_jobs(self, manager: Manager) -> HeldJobs | None:
        """Returns the manager's jobs that this block and those around it hold, if there are any."""
        return None


def _current_job_id() -> str | None:
    job = current_snapshot()
    return None if job is None else job._id


def implicit_blocks() -> list[ImplicitBlock]:
    """Returns the caller's implicit blocks, innermost first."""
    return [each for each in BLOCKS.get() if isinstance(each, ImplicitBlock) and each.applies()]


def deciding_block() -> ImplicitBlock | None:
    """Returns the innermost implicit block, unless the caller is inside `ignoring_atomic`."""
    blocks = implicit_blocks()
    return blocks[0] if blocks and ImplicitBlock not in map(type, blocks) else None


def held_jobs(manager: Manager) -> HeldJobs | None:
    """Returns the manager's jobs that the caller's blocks hold, if there are any."""
    for block in implicit_blocks():
        if type(block) is not ImplicitBlock:
            return block.held_jobs(manager)
    return None


@contextmanager
def ignoring_atomic() -> Iterator[None]:
    """Inside this block, jobs are added at once, even inside Django's `atomic`. Such a job may
    start before the commit, and survives a rollback. `manager.joining` takes precedence."""
    block = ImplicitBlock()
    block.open()
    try:
        yield
    finally:
        block.close()


# -- new jobs --------------------------------------------------------------------------------------
# Completes the specs and nodes of a call before an engine gets them: runs the `enqueuing` hooks of
# their tasks, and adds the defaults of their `Queue`. The caller's objects are never changed.


NOT_IN_SCHEDULES = ("run_at", "repeat", "depends_on", "on_dependency_failure")
NOT_IN_WAITING_NODES = (*NOT_IN_FLOWS, "ttl")
"""A node would spend a default `ttl` on the wait for other jobs of its flow."""


def are_linked(specs: Iterable[Any]) -> bool:
    """Whether the specs of a batch may name each other in `depends_on`."""
    return any(isinstance(spec, JobSpec) and "depends_on" in spec.options for spec in specs)


def link_to_originals(changed: Iterable[Any], originals: Iterable[Any]) -> None:
    """Lets `depends_on` find each changed spec by the spec that the user has made."""
    for new, old in zip(changed, originals, strict=True):
        if new is not old and isinstance(old, JobSpec):
            new.origin = old.origin or old


def _changed_specs(specs: list[Any], change: Callable[[Any], Any]) -> list[Any]:
    changed = list(map(change, specs))
    if are_linked(changed):
        link_to_originals(changed, specs)
    return changed


def specs_after_hooks(specs: list[Any], reserve_id: ReserveId) -> list[Any]:
    def after_hooks(spec: Any) -> Any:
        return spec._hooks.run(spec, reserve_id) if type(spec) is TaskSpec and spec._hooks else spec

    if TaskSpec not in map(type, specs):
        return specs
    all_hooks = {spec._hooks for spec in specs if type(spec) is TaskSpec}
    return _changed_specs(specs, after_hooks) if any(all_hooks) else specs


def with_defaults(spec: Any, defaults: dict[str, Any]) -> Any:
    """Leaves an invalid entry to the engine, whose error names its position."""
    if isinstance(spec, tuple) and len(spec) == 2:
        return JobSpec(spec[0], spec[1], **defaults)
    if not isinstance(spec, JobSpec):
        return spec
    merged = JobSpec(spec.name, spec.data)
    merged.options = merged_options(defaults, spec.options)
    return merged


def specs_with_defaults(specs: list[Any], defaults: dict[str, Any]) -> list[Any]:
    return _changed_specs(specs, lambda spec: with_defaults(spec, defaults))


def completed_plan(plan: FlowPlan, reserve_id: ReserveId | None, chain: bool = False) -> FlowPlan:
    """Returns the plan with the hooks and defaults of its nodes applied."""
    if not any(map(_is_incomplete, plan.nodes)):
        return plan
    completed = copy(plan)
    nodes: list[FlowNode] = []
    for i, node in enumerate(plan.nodes):
        children = [nodes[child] for child in plan.children.get(i, ())]
        waits = bool(children) or (chain and i > plan.roots[0])
        nodes.append(_completed_node(node, children, waits, reserve_id))
    completed.nodes = nodes
    return completed


def _is_incomplete(node: FlowNode) -> bool:
    if type(node) is TaskNode and node._hooks:
        return True
    return hasattr(node, "_of_queue") and bool(node._of_queue[1])


def _completed_node(
    node: FlowNode, children: list[FlowNode], waits: bool, reserve_id: ReserveId | None
) -> FlowNode:
    location, defaults = getattr(node, "_of_queue", (None, {}))
    defaults = without(defaults, NOT_IN_WAITING_NODES if waits else NOT_IN_FLOWS)
    spec = JobSpec(node.name, node.data)
    spec.options = merged_options(defaults, node.options)
    if type(node) is TaskNode and node._hooks:
        spec = node._hooks.run(spec, reserve_id)
    completed: FlowNode = FlowNode(node.queue, spec.name, spec.data, children)
    completed.on_failure = node.on_failure
    completed.options = spec.options
    completed._of_queue = location, {}
    return completed


# -- async adds ------------------------------------------------------------------------------------
# Fixes the arguments of an add that stores them later. An asynchronous add may run on another
# thread while other coroutines change the caller's objects, and a generator may change what it has
# yielded before.


_SLICE = 250
"""How many jobs a bulk add encodes before it lets the event loop run."""

_SCALARS = frozenset({str, int, float, bool, type(None)})

Capture = Callable[[Any], Any]


def data_capture(manager: Manager, *methods: Callable[..., Any]) -> Capture | None:
    """Returns a function that fixes a job's data, or `None` if the add will begin at once.

    `methods` are those through which the data will pass. If the application has replaced one, in a
    subclass or by a mock, that method gets a copy of the data instead of its bytes.
    """
    if not manager.backend.may_block and manager._transaction() is None:
        return None
    return _encoder(manager) if all(map(_is_of_library, methods)) else copied


def _encoder(manager: Manager) -> Capture:
    dumps = bounded_dumps(manager.backend.serializer, manager._config.max_data_bytes)

    def encoded(data: Any) -> Any:
        try:
            return data if type(data) is Encoded else Encoded(dumps(data))
        except Exception:  # The add raises this error again, and names the job.
            return copied(data)

    return encoded


def _is_of_library(method: Callable[..., Any]) -> bool:
    # A wrapper may have copied the original's `__module__`, but not its globals.
    return str(getattr(method, "__globals__", {}).get("__name__")).startswith("bunqueue_py.")


def captured_spec(spec: Any, capture: Capture) -> Any:
    """Leaves an invalid entry to the engine, whose error names its position."""
    if isinstance(spec, tuple) and len(spec) == 2:
        return spec[0], capture(spec[1])
    if not isinstance(spec, JobSpec):
        return spec
    captured = spec._copy()
    captured.data = capture(spec.data)
    return captured


def read_specs(manager: Manager, specs: Iterable[Any], *methods: Callable[..., Any]) -> list[Any]:
    """Reads the entries of a bulk add, up to one beyond the limit. Runs the hooks of each entry and
    fixes its data before it reads the next. See `data_capture` for `methods`."""
    encoded = _encoder(manager) if all(map(_is_of_library, methods)) else copied

    def capture(data: Any) -> Any:
        # Most data is flat. Copying that is faster, since the engine then encodes it in bulk.
        kind = type(data)
        if kind is dict and _SCALARS.issuperset(map(type, data.values())):
            return data.copy()
        return data if kind in _SCALARS else encoded(data)

    captured: list[Any] = []
    originals: dict[int, Any] = {}
    for spec in islice(checked_iterable(specs, "jobs"), MAX_BATCH + 1):
        if type(spec) is tuple and len(spec) == 2:
            captured.append((spec[0], capture(spec[1])))
            continue
        originals[len(captured)] = spec
        if type(spec) is TaskSpec and spec._hooks:
            spec = spec._hooks.run(spec, manager._reserve_id)
        captured.append(captured_spec(spec, capture))
    changed = [captured[i] for i in originals]
    if are_linked(changed):
        link_to_originals(changed, originals.values())
    return captured


async def captured_specs(
    manager: Manager, specs: Iterable[Any], *methods: Callable[..., Any]
) -> list[Any]:
    """Returns the entries of a bulk add, after their hooks and with their data fixed."""
    import asyncio

    if not isinstance(specs, list | tuple):
        # Read it at once, since other coroutines may change what it iterates over.
        return read_specs(manager, specs, *methods)
    originals = list(specs)
    capture = data_capture(manager, *methods)
    if capture is None:
        return originals
    captured: list[Any] = []
    for start in range(0, len(originals), _SLICE):
        if start:
            await asyncio.sleep(0)
        part = specs_after_hooks(originals[start : start + _SLICE], manager._reserve_id)
        captured += [captured_spec(spec, capture) for spec in part]
    if are_linked(captured):
        link_to_originals(captured, originals)
    return captured


# -- repeated flows --------------------------------------------------------------------------------
# Gives a repeated request the flow that the first request has added.
#
# An engine refuses a flow with a custom id that is taken. If the holder of the last job's id ends a
# flow of the same name, the call returns that flow instead of the refusal.


class FlowReader(Protocol):
    """Reads the jobs of a flow that exists already. Every engine is one."""

    def get_by_custom_id(self, queue: str, custom_id: str, /) -> Job | None: ...
    def get_many(self, job_ids: Sequence[str], /) -> list[Job]: ...


def add_unless_repeated(
    engine: FlowReader, plan: FlowPlan, chain: bool, add: Callable[[FlowPlan], list[Job]]
) -> list[Job]:
    """Calls `add` for the flows that do not exist yet, and returns a job for each node. The entry
    is `None` if the existing flow has no job for that node, as after the job's deletion."""
    if not plan.keyed_ends(chain):
        return add(plan)
    # The flow that has caused a refusal may finish before it is found, so try once more.
    for is_last_try in (False, True):
        try:
            return add(plan)
        except (FlowError, GroupFullError):
            found, rest = find_repeated(engine, plan, chain)
            if found:
                break
            if is_last_try:
                raise
    if rest.nodes:
        added = add_unless_repeated(engine, rest, chain, add)
        by_node = dict(zip(map(id, rest.nodes), added, strict=True))
        found |= {i: by_node[id(node)] for i, node in enumerate(plan.nodes) if id(node) in by_node}
    return [cast(Job, found.get(i)) for i in range(len(plan))]


def find_repeated(
    engine: FlowReader, plan: FlowPlan, chain: bool, *, is_pipeline: bool = False
) -> tuple[dict[int, Job], FlowPlan]:
    """Returns the jobs of the flows that exist already, by the positions of their nodes, and a plan
    of the other flows. A node that both kinds share is added again, for the new flows.
    `is_pipeline`: any job of the same name may hold the id, since pipelines lack `ends_flow`."""
    found: dict[int, Job] = {}
    for i in plan.keyed_ends(chain):
        holder = _holder(engine, plan.nodes[i])
        if holder is not None and (is_pipeline or (holder._extras and holder._extras.ends_flow)):
            _find_jobs(engine, plan, i, holder, found)
    if not found:
        return found, plan
    if chain:
        _find_earlier_links(engine, plan, found)
    new = [] if chain else [plan.nodes[i] for i in plan.roots if i not in found]
    return found, plan_flow(new, plan.what)


def _holder(engine: FlowReader, node: FlowNode) -> Job | None:
    job = engine.get_by_custom_id(node.queue, node.options["custom_id"])
    return None if job is None or job.state in FINISHED or job.name != node.name else job


def _find_jobs(engine: FlowReader, plan: FlowPlan, i: int, job: Job, found: dict[int, Job]) -> None:
    """Enters the job for the node at `i`, and its descendants for the nodes at their positions."""
    found[i] = Job.of(job._manager, job._row, job._state, None, True)
    places = plan.children.get(i, ())
    ids = job.children_ids[: len(places)]
    children = {child.id: child for child in engine.get_many(ids)} if ids else {}
    for place, child_id in zip(places, ids, strict=False):  # The requests may differ.
        if place not in found and child_id in children:
            _find_jobs(engine, plan, place, children[child_id], found)


def _find_earlier_links(engine: FlowReader, plan: FlowPlan, found: dict[int, Job]) -> None:
    """Follows a chain back from its end. Each job's last dependency is the job before it."""
    later = found[plan.roots[-1]]
    for i in reversed(plan.roots[:-1]):
        earlier = engine.get_many(later.depends_on[-1:])
        if not earlier:
            return
        later = earlier[0]
        _find_jobs(engine, plan, i, later, found)
