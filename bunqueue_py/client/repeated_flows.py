"""Gives a repeated request the flow that the first request has added.

An engine refuses a flow with a custom id that is taken. If the holder of the last job's id ends a
flow of the same name, the call returns that flow instead of the refusal.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import cast

from bunqueue_py.engines.interface import Engine
from bunqueue_py.errors import FlowError, GroupFullError
from bunqueue_py.job import Job
from bunqueue_py.model.flow_node import FlowNode, FlowPlan, plan_flow
from bunqueue_py.model.state_words import FINISHED


def add_unless_repeated(
    engine: Engine, plan: FlowPlan, chain: bool, add: Callable[[FlowPlan], list[Job]]
) -> list[Job]:
    """Calls `add` for the flows that do not exist yet, and returns a job for each node. The entry
    is `None` if the existing flow has no job for that node, as after the job's deletion."""
    ends = plan.keyed_ends(chain)
    if not ends:
        return add(plan)
    # The flow that has caused a refusal may finish before it is found, so try once more.
    for is_last_try in (False, True):
        try:
            return add(plan)
        except (FlowError, GroupFullError):
            holders = {i: job for i in ends if (job := _holder(engine, plan.nodes[i])) is not None}
            if holders:
                break
            if is_last_try:
                raise
    found: dict[int, Job] = {}
    for i, holder in holders.items():
        _find_jobs(engine, plan, i, holder, found)
    if chain:
        _find_earlier_links(engine, plan, found)
    elif new := [plan.nodes[i] for i in plan.roots if i not in holders]:
        rest = plan_flow(new, plan.what)
        added = add_unless_repeated(engine, rest, chain, add)
        by_node = dict(zip(map(id, rest.nodes), added, strict=True))
        found |= {i: by_node[id(node)] for i, node in enumerate(plan.nodes) if id(node) in by_node}
    return [cast(Job, found.get(i)) for i in range(len(plan))]


def _holder(engine: Engine, node: FlowNode) -> Job | None:
    job = engine.get_by_custom_id(node.queue, node.options["custom_id"])
    if job is None or job.state in FINISHED or job.name != node.name:
        return None
    return job if job._extras is not None and job._extras.ends_flow else None


def _find_jobs(engine: Engine, plan: FlowPlan, i: int, job: Job, found: dict[int, Job]) -> None:
    """Enters the job for the node at `i`, and its descendants for the nodes at their positions."""
    found[i] = Job.of(job._manager, job._row, job._state, None, True)
    places = plan.children.get(i, ())
    ids = job.children_ids[: len(places)]
    children = {child.id: child for child in engine.get_many(ids)} if ids else {}
    for place, child_id in zip(places, ids, strict=False):  # The requests may differ.
        if place not in found and child_id in children:
            _find_jobs(engine, plan, place, children[child_id], found)


def _find_earlier_links(engine: Engine, plan: FlowPlan, found: dict[int, Job]) -> None:
    """Follows a chain back from its end. Each job's last dependency is the job before it."""
    later = found[plan.roots[-1]]
    for i in reversed(plan.roots[:-1]):
        earlier = engine.get_many(later.depends_on[-1:])
        if not earlier:
            return
        later = earlier[0]
        _find_jobs(engine, plan, i, later, found)
