"""Completes the specs and nodes of a call before an engine gets them, as by the hooks of their
tasks. The caller's objects are never changed."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from copy import copy
from typing import Any

from bunqueue_py.core.model.flow_node import (
    NOT_IN_FLOWS,
    FlowNode,
    FlowPlan,
    ReserveId,
    TaskNode,
    TaskSpec,
)
from bunqueue_py.core.model.options import JobSpec, merged_options, without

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
