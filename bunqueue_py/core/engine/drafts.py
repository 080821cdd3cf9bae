"""Drafts: the checked and encoded records of new jobs, before an engine stores them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from heapq import heappop, heappush
from itertools import zip_longest
from typing import Any, NamedTuple

from bunqueue_py._arguments import shown
from bunqueue_py.core.engine.context import Context, encode, not_bytes_error
from bunqueue_py.core.engine.error_texts import error_at
from bunqueue_py.core.engine.repeating_jobs import begin_ttl_when_due, first_run
from bunqueue_py.core.model.checks import list_one_past_limit
from bunqueue_py.core.model.flow_node import TaskSpec
from bunqueue_py.core.model.job_record import Encoded, JobRecord
from bunqueue_py.core.model.links import Links
from bunqueue_py.core.model.options import (
    MAX_BATCH,
    RESERVED_ID,
    TASK_MODULE,
    JobSpec,
    PerJobOptions,
    check_ttl,
)
from bunqueue_py.core.model.row_spec import RowSpec
from bunqueue_py.core.serializers import dumps_many, too_large_error
from bunqueue_py.errors import FlowError, SerializationError, ValidationError, _with_batch_index

_MIN_TOGETHER = 8
"""The smallest batch whose data is encoded in bulk. Fewer jobs are encoded faster one at a time."""


class BatchDependencies(NamedTuple):
    """How the jobs of one batch depend on each other. `order` is the order in which they must be
    admitted. `outside` has the ids of the dependencies that are not in the batch."""

    order: Sequence[int]
    outside: list[str]


def draft(
    context: Context,
    queue: Any,
    name: str,
    data: Any,
    options: dict[str, Any],
    encoded: bytes | None = None,
    job_id: str | None = None,
) -> tuple[JobRecord[Any], PerJobOptions | None]:
    """Checks and encodes a new job. Returns its record, which is in no index yet, and its per-job
    options, if any. Needs no lock.

    - `encoded`: the bytes of `data`, if the caller has them.
    - `job_id`: the job's id, if the caller has chosen one.
    """
    cache = context.options
    per_job = None
    shared = cache.default
    priority = 0
    if not options:
        pass
    elif TASK_MODULE in options and len(options) == 1 and options[TASK_MODULE] in cache.of_modules:
        shared = cache.of_modules[options[TASK_MODULE]]  # Most jobs of tasks take this short way.
    else:
        if RESERVED_ID in options:
            # Pop the id from a copy. If the backlog is full, `Task.map` repeats the add with the
            # same dictionary, which must still contain the id.
            options = options.copy()
            job_id = options.pop(RESERVED_ID)
        shared, priority, per_job, custom_id, key, dedup = cache.resolve(options, context.wall)
        if shared.repeat is not None:
            shared, per_job = first_run(context, shared, per_job, dedup)
    try:
        name = cache.names[name]  # Most names have been checked before.
    except (KeyError, TypeError):
        name = cache.name(name)
    if encoded is None:
        encoded = data.dumps() if data.__class__ is Encoded else context.dumps(data)
        if encoded.__class__ is not bytes:
            raise not_bytes_error(context.config.serializer, encoded)
    if len(encoded) > context.max_data_bytes:
        raise too_large_error("data", len(encoded), context.max_data_bytes)
    record = JobRecord(job_id or context.new_id(), queue, name, shared, priority, encoded)
    if per_job is not None:
        record.custom_id = custom_id
        record.unique_key = key
        record.dedup_policy = dedup
        if per_job.depends_on:
            per_job = context.resolve_dependencies(per_job)
        if shared.repeat is not None and shared.repeat.timing.by_wall:
            begin_ttl_when_due(record, context.now(), shared.repeat.planned_ms - context.wall())
        elif shared.ttl_ms is not None:
            check_ttl(shared, per_job, context.wall)
    return record, per_job


def draft_batch(
    context: Context, queue: Any, specs: Iterable[JobSpec | tuple[str, Any]]
) -> tuple[list[tuple[JobRecord[Any], PerJobOptions | None]], BatchDependencies | None]:
    """Checks and encodes a batch of new jobs. Returns a (record, per-job options) pair for each
    job, and the batch's dependencies, or `None` if no job has `depends_on`. An error message names
    the faulty entry as `jobs[i]`."""
    drafts: list[tuple[JobRecord[Any], PerJobOptions | None]] = []
    entries = list_one_past_limit(MAX_BATCH, specs, "jobs")
    linked = False
    try:
        for spec, encoded in zip_longest(entries[:MAX_BATCH], _encoded_data(context, entries)):
            if spec.__class__ is JobSpec or isinstance(spec, JobSpec):
                options = spec.options
                if options:
                    linked = linked or "depends_on" in options
                    if len(options) > 1:
                        options = options.copy()
                if spec.__class__ is RowSpec:
                    encoded = spec.encoded or encode(context, spec.data, "data")
                data = spec.data if encoded is None else None
                drafts.append(draft(context, queue, spec.name, data, options, encoded))
            elif isinstance(spec, tuple) and len(spec) == 2:
                drafts.append(draft(context, queue, spec[0], spec[1], {}, encoded))
            else:
                raise ValidationError(
                    f"must be a JobSpec or a (name, data) pair, not {shown(spec)}"
                )
    except (ValidationError, SerializationError, TypeError) as error:
        raise _with_batch_index(len(drafts), error_at(f"jobs[{len(drafts)}]", error)) from error
    if len(entries) > MAX_BATCH:
        raise ValidationError(f"a batch takes at most {MAX_BATCH:,} jobs")
    return drafts, _link_batch(drafts, entries) if linked else None


def _encoded_data(context: Context, entries: list[Any]) -> list[bytes]:
    """Encodes the data of a batch in bulk, for speed. The result may cover only the first entries,
    or none; the caller encodes the rest one by one."""
    if len(entries) < _MIN_TOGETHER or len(entries) > MAX_BATCH:
        return []
    values = []
    for spec in entries:
        if spec.__class__ is JobSpec or spec.__class__ is TaskSpec:
            values.append(spec.data)
        elif spec.__class__ is tuple and len(spec) == 2:
            values.append(spec[1])
        else:
            break
    return dumps_many(context.config.serializer, values)


def link_dependencies(record: JobRecord, per_job: PerJobOptions) -> list[str]:
    """Notes in a new record which jobs it depends on, and returns their ids."""
    for value in per_job.depends_on:
        if not isinstance(value, str):
            raise ValidationError(
                "depends_on: a JobSpec can be a dependency only in the call that also adds it "
                "(add_bulk, push_batch); here, pass the Job that its add() returned"
            )
    return _link_named(record, per_job, {})


def _link_batch(
    drafts: Sequence[tuple[JobRecord, PerJobOptions | None]], specs: Sequence[object]
) -> BatchDependencies:
    """Notes in each record of a batch which jobs it depends on, and works out the order in which to
    add the jobs. They may name each other by `JobSpec`.

    Raises `FlowError` for a cycle, and `ValidationError` for a spec that is not in the batch
    exactly once.
    """
    places = places_of(specs)
    before: list[list[int]] = []
    outside: list[str] = []
    for i, (record, per_job) in enumerate(drafts):
        inside: dict[int, int] = {}
        for n, value in enumerate(() if per_job is None else per_job.depends_on):
            if isinstance(value, str):
                continue
            place = places.get(id(value))
            if place is None or place < 0:
                what = "is not in this call" if place is None else "is in this call twice"
                raise ValidationError(f"jobs[{i}]: depends_on[{n}] is a JobSpec that {what}")
            inside[id(value)] = place
        before.append(list(inside.values()))
        if per_job is not None and per_job.depends_on:
            named = {key: drafts[place][0].id for key, place in inside.items()}
            outside += _link_named(record, per_job, named)
    return BatchDependencies(_sorted_by_dependency(before), outside)


def places_of(specs: Sequence[object]) -> dict[int, int]:
    """Maps `id(spec)` to the spec's index in the batch, or to -1 if the spec occurs more than
    once."""
    places: dict[int, int] = {}
    for i, spec in enumerate(specs):
        for alias in (spec, spec.origin if isinstance(spec, JobSpec) else None):
            if alias is not None and places.setdefault(id(alias), i) != i:
                places[id(alias)] = -1
    return places


def _link_named(record: JobRecord, per_job: PerJobOptions, named: dict[int, str]) -> list[str]:
    links = record.ensure_own_extras().links = Links()
    for value in per_job.depends_on:
        job_id = value if isinstance(value, str) else named[id(value)]
        links.add(job_id, per_job.on_dependency_failure, child=False)
    return [value for value in per_job.depends_on if isinstance(value, str)]


def _sorted_by_dependency(before: list[list[int]]) -> Sequence[int]:
    """Sorts the indexes topologically, so that each `i` follows all indexes in `before[i]`. Raises
    `FlowError` for a cycle.

    Whenever several indexes could come next, the smallest is taken. `links.dependencies_first` does
    not guarantee this, and so is not used here.
    """
    if all(all(place < i for place in places) for i, places in enumerate(before)):
        return range(len(before))
    left = [len(places) for places in before]
    after: list[list[int]] = [[] for _ in before]
    for i, places in enumerate(before):
        for place in places:
            after[place].append(i)
    ready = [i for i, count in enumerate(left) if not count]  # sorted, so it is a heap
    order: list[int] = []
    while ready:
        i = heappop(ready)
        order.append(i)
        for later in after[i]:
            left[later] -= 1
            if not left[later]:
                heappush(ready, later)
    if len(order) < len(before):
        raise FlowError(f"jobs depend on each other in a cycle: {_describe_cycle(before, left)}")
    return order


def _describe_cycle(before: list[list[int]], left: list[int]) -> str:
    at = next(i for i, count in enumerate(left) if count)
    path: dict[int, int] = {}  # each index that was visited, with its position in the path
    while at not in path:
        path[at] = len(path)
        at = next(place for place in before[at] if left[place])
    shown = [f"jobs[{i}]" for i in [*path, at][path[at] :]]
    if len(shown) > 20:
        shown = [*shown[:10], f"({len(shown) - 20} more)", *shown[-10:]]
    return " -> ".join(shown)
