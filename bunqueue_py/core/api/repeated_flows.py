"""Gives a repeated request the flow that the first request has added.

An engine refuses a flow with a custom id that is taken. If the holder of the last job's id ends a
flow of the same name, the call returns that flow instead of the refusal.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol, cast

from bunqueue_py.core.job import Job
from bunqueue_py.core.model.flow_node import FlowNode, FlowPlan, plan_flow
from bunqueue_py.core.model.states import FINISHED
from bunqueue_py.errors import FlowError, GroupFullError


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
