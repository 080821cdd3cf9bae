"""Drafts: the checked and encoded records of new jobs, before an engine stores them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from heapq import heappop, heappush
from itertools import pairwise, zip_longest
from typing import Any, NamedTuple

from bunqueue_py._arguments import MAX_DURATION_MS, shown
from bunqueue_py.core.engine.context import Context, LatestRuns, encode, not_bytes_error
from bunqueue_py.core.engine.job_calls import error_at
from bunqueue_py.core.model.checks import list_one_past_limit
from bunqueue_py.core.model.flow_node import FlowPlan, TaskSpec
from bunqueue_py.core.model.job_record import (
    Encoded,
    JobExtras,
    JobRecord,
    QueueT,
    extras_row,
    links_of,
)
from bunqueue_py.core.model.links import (
    FAIL,
    Links,
    checked_policy,
    edge,
    policy_for_inputs,
    policy_of,
)
from bunqueue_py.core.model.options import (
    MAX_BATCH,
    ONLY_NAMES,
    RESERVED_ID,
    TASK_MODULE,
    AnyDedupPolicy,
    DedupPolicy,
    JobSpec,
    Options,
    PerJobOptions,
    RowSpec,
    check_ttl,
    is_held,
)
from bunqueue_py.core.model.sequence_options import refuse_in_flow
from bunqueue_py.core.model.timing import END_OF_PLANS_MS, Plan
from bunqueue_py.core.serializers import dumps_many, too_large_error
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import (
    CronError,
    FlowError,
    SerializationError,
    ValidationError,
    _with_batch_index,
)

# -- repeats ---------------------------------------------------------------------------------------
# Jobs with `repeat`: when the first one runs, and which job follows a finished one.


_log = get_logger("bunqueue_py.schedules")

SEARCH_LASTS_MS = 1_000
"""How long `Context.latest_runs` caches which job is the latest run of each repeating job in a
queue. Without the cache, each retried job would scan the queue's repeating jobs, and `retry_all`
would take quadratic time."""


class UnfinishedRuns(NamedTuple):
    """The functions with which an engine looks up the unfinished jobs with `repeat` in one
    queue."""

    #: Returns `(scheduled time, job id, series id)` for each unfinished job with `repeat`. A series
    #: consists of all runs of one repeating job.
    read: Callable[[], Iterable[tuple[int, str, str]]]
    includes: Callable[[str], bool]
    #: Whether other processes also complete this queue's jobs. If so, the cache
    #: `Context.latest_runs` may lack the next runs that those processes have added.
    are_shared: bool


def first_run(
    context: Context, options: Options, per_job: PerJobOptions | None, dedup: AnyDedupPolicy
) -> tuple[Options, PerJobOptions | None]:
    """Returns the options of a new job with `repeat`, with its first run scheduled.

    Raises `ValidationError` if the series ends before its first run, or if the deduplication key
    outlives its job, which would make the next run a duplicate.
    """
    plan = options.repeat
    assert plan is not None
    if is_held(dedup):
        raise ValidationError(
            "repeat cannot be combined with hold='ttl': the next run would be a duplicate of the "
            "last"
        )
    wall = context.wall()
    requested = ONLY_NAMES if per_job is None else per_job
    if requested.run_at_wall_ms is None:
        time_ms = wall + requested.delay_ms
    else:
        time_ms = requested.run_at_wall_ms
    if plan.start_ms is not None and time_ms < plan.start_ms:
        # Cap the start at `MAX_DURATION_MS` from now, which is the limit for any `run_at`.
        time_ms = min(plan.start_ms, wall + MAX_DURATION_MS)
        per_job = requested._replace(delay_ms=0, run_at_wall_ms=time_ms)
    if plan.timing.by_wall:
        matching_ms = plan.timing.next_ms(max(time_ms, wall) - 1)
        if matching_ms is None:
            raise ValidationError("repeat: cron matches no time after the start")
        time_ms = matching_ms
        per_job = requested._replace(delay_ms=0, run_at_wall_ms=time_ms)
    if plan.end_ms is not None and time_ms > plan.end_ms:
        raise ValidationError("repeat: end must not be before the first run")
    is_given_timestamp = time_ms in (plan.start_ms, requested.run_at_wall_ms)
    if plan.timing.by_wall:
        planned = time_ms
    elif is_given_timestamp and time_ms >= wall:
        planned = time_ms - context.wall_lead_ms()
    else:
        planned = context.now() + max(0, time_ms - wall)
    return replace(options, repeat=plan._replace(run=1, planned_ms=planned)), per_job


def next_run(
    context: Context,
    record: JobRecord[QueueT],
    now: int,
    later: Callable[[Callable[[], None]], object],
    runs: UnfinishedRuns,
) -> tuple[JobRecord[QueueT], PerJobOptions] | None:
    """Returns the record and the per-job options of the next run of a job with `repeat`, or `None`
    if no run follows. `later` defers a call until no lock is held."""
    plan = record.options.repeat
    assert plan is not None
    if plan.limit is not None and plan.run >= plan.limit:
        return None
    series = record.options.series or record.id
    own = plan.planned_ms, record.id
    if _was_retried(record) and _latest_run(context, record.queue.name, series, own, runs) > own:
        # This job is a retry of an old run, and a later run of the same repeating job is
        # unfinished. Add no next run, or the job would repeat in two parallel series. A retried job
        # continues the series only if the series has ended.
        return None
    wall = context.wall()
    try:
        time_ms = next_time(context, plan, now, wall)
    except (CronError, ValidationError) as error:
        text = f"job {record.id} no longer repeats: {error}"
        later(lambda: _log.error("%s", text))
        return None
    if time_ms is None:
        return None
    following = plan._replace(run=plan.run + 1, planned_ms=time_ms)
    options = replace(record.options, repeat=following, series=series)
    successor = _copy_of(record, context.new_id(), options)
    if latest_runs := _recent_search(context, record.queue.name):
        latest_runs[series] = time_ms, successor.id
    delay_ms = time_ms - (wall if plan.timing.by_wall else now)
    begin_ttl_when_due(successor, now, delay_ms)
    return successor, _per_job_options(record, following, delay_ms)


def begin_ttl_when_due(record: JobRecord[QueueT], now: int, delay_ms: int) -> None:
    """Makes the ttl of a run, if it has one, begin when the run is due."""
    if record.options.ttl_ms is not None:
        # A ttl counts from `last_retry_ms`, so set that field although this is no retry.
        record.ensure_own_extras().last_retry_ms = now + max(0, delay_ms)


def next_time(context: Context, plan: Plan, now: int, wall: int) -> int | None:
    """Returns the scheduled time of the next run, or `None` if the series ends before it. The time
    is on the wall clock for a cron expression, and on the timeline for an interval."""
    by_wall = plan.timing.by_wall
    time_ms = plan.timing.following(plan.planned_ms, wall if by_wall else now)
    if time_ms is None or time_ms >= END_OF_PLANS_MS:
        return None
    lead_ms = 0 if by_wall else context.wall_lead_ms()
    if plan.end_ms is not None and time_ms + lead_ms > plan.end_ms:
        return None
    return time_ms


def _per_job_options(record: JobRecord[QueueT], plan: Plan, delay_ms: int) -> PerJobOptions:
    """Returns the due time of the run that `plan` describes, with the job's tags and group."""
    extras = record.extras
    return PerJobOptions(
        0 if plan.timing.by_wall else delay_ms,
        plan.planned_ms if plan.timing.by_wall else None,
        () if extras is None else extras.tags,
        None if extras is None else extras.group,
    )


def _copy_of(record: JobRecord[QueueT], job_id: str, options: Options) -> JobRecord[QueueT]:
    """A new record with the job's name, priority, data, custom id and deduplication key."""
    copy = JobRecord(job_id, record.queue, record.name, options, record.priority, record.data)
    copy.custom_id = record.custom_id
    copy.unique_key = record.unique_key
    dedup = record.dedup_policy
    if isinstance(dedup, DedupPolicy):
        copy.dedup_policy = DedupPolicy(dedup.ttl_ms, dedup.mode)
    else:
        copy.dedup_policy = dedup
    return copy


def _was_retried(record: JobRecord[QueueT]) -> bool:
    extras = record.extras
    if extras is None or extras.last_retry_ms is None:
        return False
    steps = dict(extras.timeline) if isinstance(extras.timeline, tuple) else {}
    # With a ttl, `last_retry_ms` is also set on runs that were not retried, to mark the start of
    # the ttl. Only the timeline then shows a real retry.
    return record.options.ttl_ms is None or "retried" in steps


def _latest_run(
    context: Context, queue: str, series: str, own: tuple[int, str], runs: UnfinishedRuns
) -> tuple[int, str]:
    """Returns `(scheduled time, job id)` of the latest unfinished run of the repeating job
    `series`. If there is no such run, returns `own`, which is the same pair for the run that has
    just finished."""
    if latest_runs := _recent_search(context, queue):
        latest = latest_runs.get(series, own)
        if latest <= own or runs.includes(latest[1]):
            return latest
        if not runs.are_shared:
            return own
    latest_runs = {each: (planned_ms, job_id) for planned_ms, job_id, each in sorted(runs.read())}
    context.latest_runs[queue] = LatestRuns(context.now() + SEARCH_LASTS_MS, latest_runs)
    return latest_runs.get(series, own)


def _recent_search(context: Context, queue: str) -> dict[str, tuple[int, str]]:
    """Returns the cached scheduled time and id of the latest run of each repeating job in the
    queue. The result is empty if nothing is cached, or if the cache has expired."""
    search = context.latest_runs.get(queue)
    if search is None or context.now() >= search.until_ms:
        context.latest_runs.pop(queue, None)
        return {}
    return search.by_series


# -- drafts ----------------------------------------------------------------------------------------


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


# -- flows -----------------------------------------------------------------------------------------
# Builds the job records of a new flow, and links them to their parents and dependencies, before an
# engine stores them.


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
