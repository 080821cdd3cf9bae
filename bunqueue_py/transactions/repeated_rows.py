"""Applies the rule for a repeated flow to the jobs of an outbox row, which are linked already."""

from __future__ import annotations

from collections.abc import Sequence

from bunqueue_py.core.api.repeated_flows import find_repeated
from bunqueue_py.core.job import Job
from bunqueue_py.core.memory.ops.locking import hold
from bunqueue_py.core.memory.persistence.archive import archived_snapshot, read_archived_job
from bunqueue_py.core.memory.persistence.look_up import load_job
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.flow_node import FlowNode, FlowPlan, plan_flow
from bunqueue_py.core.model.job_record import links_of
from bunqueue_py.core.model.links import is_child, policy_of
from bunqueue_py.core.model.options import PerJobOptions

RowJob = tuple[JobRecord, PerJobOptions]


def without_repeated(state: State, jobs: Sequence[RowJob]) -> tuple[list[RowJob], dict[str, str]]:
    """Returns the jobs of the flows that are new, and the id of the existing job for each other job
    that has one. May read the disk."""
    if not any(record.custom_id for record, _ in jobs):
        return list(jobs), {}
    plan = _plan_of(jobs)
    roots = [plan.nodes[i].data[0] for i in plan.roots]
    is_chain = len(roots) > 1 and roots[-2].id in _edges(roots[-1])
    # A direct add refuses a repeated pipeline, since its placeholders have the ids of the new jobs.
    # Here, aliases lead from those ids to the existing jobs.
    is_pipeline = not any(root.extras and root.extras.ends_flow for root in roots)
    found, rest = find_repeated(_Reader(state), plan, is_chain, is_pipeline=is_pipeline)
    aliases = {plan.nodes[i].data[0].id: job.id for i, job in found.items()}
    new = [node.data for node in rest.nodes]
    for (record, _), parent in zip(new, rest.parents, strict=True):
        aliases.pop(record.id, None)
        # The first parent of a shared node may belong to a repeated flow.
        if parent is not None and (links := links_of(record)) is not None:
            links.parent_id = new[parent][0].id
            links.on_failure = policy_of(_edges(new[parent][0])[record.id])
    return new, aliases


def _plan_of(jobs: Sequence[RowJob]) -> FlowPlan:
    """Returns the plan from which the jobs were drafted. Each node has its job as its data."""
    nodes: dict[str, FlowNode] = {}
    roots = []
    for job in jobs:
        record = job[0]
        children = [nodes[i] for i, code in _edges(record).items() if is_child(code)]
        node = nodes[record.id] = FlowNode(record.queue.name, record.name, job, children)
        node.options["custom_id"] = record.custom_id
        if (links := links_of(record)) is None or links.parent_id is None:
            roots.append(node)
    return plan_flow(roots)


def _edges(record: JobRecord) -> dict[str, int]:
    links = links_of(record)
    return {} if links is None else links.edges


class _Reader:
    """A `FlowReader`. The engine's own lookups would first import the row that is being judged."""

    def __init__(self, state: State) -> None:
        self._state = state

    def get_by_custom_id(self, queue: str, custom_id: str, /) -> Job | None:
        known = self._state.queues.get(queue)
        record = None if known is None else known.custom_ids.get(custom_id)
        return None if record is None else self._get(record.id)

    def get_many(self, job_ids: Sequence[str], /) -> list[Job]:
        return [job for job in map(self._get, job_ids) if job is not None]

    def _get(self, job_id: str) -> Job | None:
        state = self._state
        record = load_job(state, job_id)
        if record is None:
            row = read_archived_job(state, job_id)
            return None if row is None else archived_snapshot(state, row)
        queue = record.queue
        return hold(
            queue.shard,
            lambda: state.snapshot(record, queue.state_of(record, state.now(), state.wall())),
        )
