"""Finds the existing jobs for a flow that was added a second time."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence

from bunqueue_py.engines.memory.shard.records import JobRecord
from bunqueue_py.engines.memory.state import State
from bunqueue_py.model.job_record import ACTIVE, links_of


def find_twins(state: State, flow: Sequence[JobRecord]) -> dict[str, str]:
    """Returns the id of the existing job for each new record, by the record's id. The result is
    empty unless an unfinished job has one of the flow's custom ids. From those jobs, the search
    follows the edges of both flows, and leaves out a record where the two differ."""
    new = {record.id: record for record in flow}
    dependents: defaultdict[str, list[JobRecord]] = defaultdict(list)
    twins: dict[str, str] = {}
    for record in flow:
        for job_id in _edges(record):
            dependents[job_id].append(record)
        holder = record.queue.custom_ids.get(record.custom_id or "")
        # After Ctrl-C, the holder may be a job of this very flow.
        if holder is not None and holder.state <= ACTIVE and holder.id not in new:
            twins[record.id] = holder.id
    unvisited = list(twins)
    while unvisited:
        own_id = unvisited.pop()
        for record_id, job_id in _neighbours(state, new[own_id], dependents[own_id], twins[own_id]):
            if record_id in new and record_id not in twins:
                twins[record_id] = job_id
                unvisited.append(record_id)
    return twins


def is_same_flow(state: State, flow: Sequence[JobRecord], twins: dict[str, str]) -> bool:
    """Whether the existing jobs do the flow's work: each job on which no other depends has a twin.
    If the last job has a custom id, its twin must also end a flow and have its name. Otherwise the
    flow only shares a custom id with other work."""
    needed = {job_id for record in flow for job_id in _edges(record)}
    return all(record.id in twins or record.id in needed for record in flow) and all(
        (twin := state.index.get(twins[record.id]))
        and _ends_flow(twin)
        and twin.name == record.name
        for record in flow
        if _ends_flow(record) and record.id in twins
    )


def _ends_flow(record: JobRecord) -> bool:
    return record.extras is not None and record.extras.ends_flow


def _neighbours(
    state: State, record: JobRecord, dependents: list[JobRecord], twin_id: str
) -> Iterator[tuple[str, str]]:
    """Pairs the dependencies of the record and of its twin by position, and their dependents by
    queue and name."""
    twin = state.index.get(twin_id)
    if twin is not None and len(own := _edges(record)) == len(others := _edges(twin)):
        yield from zip(own, others, strict=True)
    candidates: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
    # Ids sort by creation time, and the oldest dependents are those of the existing flow.
    for job_id in sorted(state.dependencies.waiting_for(twin_id), reverse=True):
        if (job := state.index.get(job_id)) is not None:
            candidates[job.queue.name, job.name].append(job_id)
    for dependent in dependents:
        if found := candidates[dependent.queue.name, dependent.name]:
            yield dependent.id, found.pop()


def _edges(record: JobRecord) -> list[str]:
    links = links_of(record)
    return [] if links is None else list(links.edges)
