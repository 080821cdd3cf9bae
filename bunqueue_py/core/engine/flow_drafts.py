"""Builds the job records of a new flow, and links them to their parents and dependencies, before an
engine stores them."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from bunqueue_py.core.engine.context import Context
from bunqueue_py.core.engine.drafts import draft
from bunqueue_py.core.engine.error_texts import error_at
from bunqueue_py.core.model.flow_node import FlowPlan
from bunqueue_py.core.model.job_record import JobExtras, JobRecord, extras_row, links_of
from bunqueue_py.core.model.links import (
    FAIL,
    Links,
    checked_policy,
    edge,
    policy_for_inputs,
    policy_of,
)
from bunqueue_py.core.model.options import ONLY_NAMES, PerJobOptions
from bunqueue_py.core.model.sequence_options import refuse_in_flow
from bunqueue_py.errors import SerializationError, ValidationError


class FlowDraft(NamedTuple):
    """The jobs of a new flow before they are added. `records` and `per_job_options` have an entry
    for each node, in the order of `plan.nodes`. `indexes_with_options` lists the nodes that were
    given any job option, so that engines can skip the other nodes when they apply options."""

    plan: FlowPlan
    records: list[JobRecord[Any]]
    per_job_options: list[PerJobOptions]
    indexes_with_options: list[int]


def draft_flow(context: Context, plan: FlowPlan) -> FlowDraft:
    """Makes a record for each node. Errors name the node's path."""
    records: list[JobRecord[Any]] = []
    per_job_options: list[PerJobOptions] = []
    indexes_with_options: list[int] = []
    try:
        for node in plan.nodes:
            options = node.options
            if "deduplication" in options or "repeat" in options:
                raise ValidationError("a flow's jobs can have neither deduplication nor repeat")
            refuse_in_flow(options)
            record, per_job = draft(context, None, node.name, node.data, dict(options))
            for job_id in () if per_job is None else per_job.depends_on:
                if not isinstance(job_id, str):
                    raise ValidationError("depends_on: a flow's jobs are its children")
            if options:
                indexes_with_options.append(len(records))
            records.append(record)
            per_job_options.append(per_job or ONLY_NAMES)
    except (ValidationError, SerializationError, TypeError) as error:
        raise error_at(plan.path(len(records)), error) from error
    return FlowDraft(plan, records, per_job_options, indexes_with_options)


def outside_dependencies(flow: FlowDraft, i: int) -> list[str]:
    """Returns the ids of the jobs outside the flow on which the node at index `i` depends."""
    return [str(job_id) for job_id in flow.per_job_options[i].depends_on]


def link_flow(flow: FlowDraft, *, chain: bool, parent_id: str | None) -> None:
    """Links the records of a flow to their parents and dependencies.

    - `chain`: whether each root and the leaves below it depend on the root before it.
    - `parent_id`: an existing job that becomes the parent of the roots, if any.

    A node's `depends_on` may name an earlier node of the same flow, by a job id that was reserved
    in advance. That dependency is linked, and the id is then removed from `depends_on`, so that
    engines do not look for it outside the flow.
    """
    plan = flow.plan
    for policy in {plan.nodes[root].on_failure for root in plan.roots} - {None}:
        checked_policy(policy)
    all_links: dict[int, Links] = {}
    for number, children in plan.children.items():
        all_links[number] = Links()
        _link_children(flow, all_links, children, number, flow.records[number].id)
    if parent_id is not None:
        _link_children(flow, all_links, plan.roots, None, parent_id)
    _link_dependencies(flow, all_links)
    if chain:
        _link_chain(flow, all_links)
    for i, links in all_links.items():
        flow.records[i].ensure_own_extras().links = links
    for i in plan.keyed_ends(chain) if parent_id is None else ():
        flow.records[i].ensure_own_extras().ends_flow = True


def _own_links(flow: FlowDraft, all_links: dict[int, Links], i: int) -> Links:
    return all_links.get(i) or all_links.setdefault(i, _unshared_links(flow.records[i]))


def _link_dependencies(flow: FlowDraft, all_links: dict[int, Links]) -> None:
    places: dict[str, int] = {}
    for i in flow.indexes_with_options:
        if named := outside_dependencies(flow, i):
            per_job = flow.per_job_options[i]
            links = _own_links(flow, all_links, i)
            for job_id in named:
                links.add(job_id, per_job.on_dependency_failure, child=False)
            places = places or {record.id: n for n, record in enumerate(flow.records)}
            outside = tuple(job_id for job_id in named if places.get(job_id, i) >= i)
            flow.per_job_options[i] = per_job._replace(depends_on=outside)


def _link_chain(flow: FlowDraft, all_links: dict[int, Links]) -> None:
    plan = flow.plan
    for before, i in pairwise(plan.roots):
        own = plan.nodes[before].on_failure
        on_failure = _policy_of_inputs(flow, i) if own is None else checked_policy(own)
        # The nodes of a tree come right before its root, unless an earlier tree has them too.
        for n in range(before + 1, i + 1):
            if n == i or max(plan.children.get(n, [0])) <= before:
                links = _own_links(flow, all_links, n)
                links.add(flow.records[before].id, on_failure, child=False)


def _policy_of_inputs(flow: FlowDraft, i: int) -> int:
    """Returns the node's `on_dependency_failure`, as the `on_failure` of a child that has none."""
    return checked_policy(policy_for_inputs(flow.plan.nodes[i].options))


def _unshared_links(record: JobRecord) -> Links:
    """Returns a new `Links` object that refers to the record's parent, and that the caller may
    change. The record's current `Links` may be shared with its siblings."""
    links = links_of(record)
    return Links() if links is None else Links(links.parent_id, links.on_failure)


def _link_children(
    flow: FlowDraft,
    all_links: dict[int, Links],
    children: Sequence[int],
    parent: int | None,
    parent_id: str,
) -> None:
    """Links the children and their parent, which is the node at `parent` or else an existing job.
    Children that depend on nothing share one `JobExtras`, because a parent may have very many of
    them. A child of several parents refers only to the first."""
    links = None if parent is None else all_links[parent]
    default_policy = FAIL if parent is None else _policy_of_inputs(flow, parent)
    nodes, parents = flow.plan.nodes, flow.plan.parents
    records = flow.records
    common: dict[str | None, tuple[int, JobExtras]] = {}
    edges: dict[str, int] = {} if links is None else links.edges
    for number in children:
        record = records[number]
        text = nodes[number].on_failure
        shared = common.get(text)
        if shared is None:
            policy = default_policy if text is None else checked_policy(text)
            shared = common[text] = _shared_link(parent_id, policy)
        code, extras = shared
        edges[record.id] = code
        if parents[number] != parent:
            continue
        record.extras = extras
        child_links = all_links.get(number)
        if child_links is not None:
            child_links.parent_id = parent_id
            child_links.on_failure = policy_of(code)
    if links is not None:
        links.unmet = len(edges)


def _shared_link(parent_id: str, policy: int) -> tuple[int, JobExtras]:
    """Returns two values that all children of a parent share if they have this failure policy: the
    integer that describes each child in the parent's `Links.edges`, and a `JobExtras` that refers
    to the parent."""
    extras = JobExtras()
    extras.links = Links(parent_id, policy)
    extras.common = extras_row(extras)
    return edge(policy, child=True), extras
