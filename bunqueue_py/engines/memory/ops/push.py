"""Adding jobs: one alone, or a batch as one unit. Options, name and data become a record first,
without a lock; then `admit` gives it its place.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from heapq import heappop, heappush
from typing import Any

from bunqueue_py._util.durations import shown
from bunqueue_py._util.sync import collector_paused
from bunqueue_py.engines.memory.ops import archive
from bunqueue_py.engines.memory.ops.admit import NOTHING, admission_error, admit, first_run
from bunqueue_py.engines.memory.ops.counters import begin_tally
from bunqueue_py.engines.memory.ops.dependencies import dependency_status
from bunqueue_py.engines.memory.ops.dependents import links_of
from bunqueue_py.engines.memory.ops.effects import emit
from bunqueue_py.engines.memory.ops.locking import (
    after_change,
    bulk_add_error,
    check_gate,
    refuse_push,
)
from bunqueue_py.engines.memory.registries.dependencies import GONE
from bunqueue_py.engines.memory.shard.queue_state import QueueState
from bunqueue_py.engines.memory.shard.shard import BROKEN, OPEN, Shard
from bunqueue_py.engines.memory.state import State
from bunqueue_py.engines.runtime.diagnostics import SAMPLED
from bunqueue_py.errors import (
    BunqueueError,
    FlowError,
    SerializationError,
    StorageError,
    ValidationError,
)
from bunqueue_py.model.checks import checked_queue_name, read_past
from bunqueue_py.model.job import JobRecord
from bunqueue_py.model.links import Links
from bunqueue_py.model.options import MAX_BATCH, JobSpec, PerJobOptions
from bunqueue_py.model.rows import JobSnapshot
from bunqueue_py.serializers import too_large_error


def encode(state: State, data: Any, what: str = "the result", bound: int | None = None) -> bytes:
    """Encodes the value. Refuses more than `max_data_bytes`, or than `bound` if that is less."""
    encoded = state.dumps(data)
    if encoded.__class__ is not bytes:
        raise _not_bytes_error(state, encoded)
    bound = state.max_data_bytes if bound is None else min(bound, state.max_data_bytes)
    if len(encoded) > bound:
        raise too_large_error(what, len(encoded), bound)
    return encoded


def _not_bytes_error(state: State, encoded: Any) -> SerializationError:
    name = state.config.serializer.name
    return SerializationError(f"serializer {name!r} returned {shown(encoded)} instead of bytes")


def draft_batch(
    state: State, queue: QueueState | None, specs: Iterable[JobSpec | tuple[str, Any]]
) -> tuple[list[tuple[JobRecord, PerJobOptions | None]], BatchDependencies | None]:
    """Makes the records of a whole batch, and the order in which they must come in if some depend
    on others. Errors name the entry, as `jobs[i]`."""
    drafts: list[tuple[JobRecord, PerJobOptions | None]] = []
    given = read_past(MAX_BATCH, specs, "jobs")
    linked = False
    for i, spec in enumerate(given):
        if i == MAX_BATCH:
            raise ValidationError(f"a batch takes at most {MAX_BATCH:,} jobs")
        try:
            if spec.__class__ is JobSpec or isinstance(spec, JobSpec):
                options = spec.options
                if options:
                    linked = linked or "depends_on" in options
                    if len(options) > 1:
                        options = options.copy()
                drafts.append(draft(state, queue, spec.name, spec.data, options))
            elif isinstance(spec, tuple) and len(spec) == 2:
                drafts.append(draft(state, queue, spec[0], spec[1], {}))
            else:
                raise ValidationError(
                    f"must be a JobSpec or a (name, data) pair, not {shown(spec)}"
                )
        except ValidationError as error:
            raise ValidationError(f"jobs[{i}]: {error}") from error
        except SerializationError as error:
            raise SerializationError(f"jobs[{i}]: {error}", path=error.path) from error
        except TypeError as error:
            raise TypeError(f"jobs[{i}]: {error}") from error
    return drafts, link_batch_dependencies(state, drafts, given) if linked else None


def draft(
    state: State, queue: QueueState | None, name: str, data: Any, options: dict[str, Any]
) -> tuple[JobRecord, PerJobOptions | None]:
    """Makes a record that is in no index yet. Everything that can be checked without a lock has
    been checked."""
    cache, own = state.options, None
    shared, priority = cache.default, 0
    if options:
        shared, priority, own, custom_id, key, terms = cache.resolve(options, state.wall)
        if shared.repeat is not None:
            shared, own = first_run(state, shared, own, terms)
    try:
        name = cache.names[name]
    except (KeyError, TypeError):
        name = cache.name(name)
    dumps, new_id = state.dumps, state.new_id
    encoded = dumps(data)
    if encoded.__class__ is not bytes:
        raise _not_bytes_error(state, encoded)
    if len(encoded) > state.max_data_bytes:
        raise too_large_error("data", len(encoded), state.max_data_bytes)
    record = JobRecord(new_id(), queue, name, shared, priority, encoded)
    if own is not None:
        record.custom_id, record.unique_key, record.key_terms = custom_id, key, terms
        if own.depends_on and state.outboxes.databases:
            own = _with_committed(state, own)
    return record, own


def _with_committed(state: State, own: PerJobOptions) -> PerJobOptions:
    """A dependency may have been committed just now, and still be in its outbox."""
    if any(isinstance(i, str) and i not in state.index for i in own.depends_on):
        state.outboxes.take_committed()
    ids = state.outboxes.ids
    named = [ids.get(i, i) if isinstance(i, str) else i for i in own.depends_on]
    return own._replace(depends_on=tuple(named))


def ensure_queue(state: State, name: object) -> QueueState:
    """The queue of that name. Creates it if it is new."""
    if isinstance(name, str) and name in state.queues:
        return state.queues[name]

    def announce(queue: QueueState) -> None:
        begin_tally(state, queue)
        if state.events.any:
            emit(state, queue, "queue_created", None, state.now())

    return state.shards.queue(state.queues, checked_queue_name(name), announce)


def push(
    state: State, queue_name: str, data: Any, name: str, options: dict[str, Any]
) -> JobSnapshot:
    """Adds one job, or finds the one that has its custom id or deduplication key."""
    queue = state.queues.get(queue_name)
    timings, began_ns = state.timings, 0
    if timings is not None and (queue is None or not queue.seq & SAMPLED):
        began_ns = timings.now_ns()
    record, own = draft(state, queue, name, data, options)
    done_on_file = (
        NOTHING if own is None or not own.depends_on else link_dependencies(state, record, own)
    )
    storage, durable, commit = state.storage, False, 0
    if storage is not None:
        durable = record.options.durable
        if durable or storage.troubled:
            refuse_push(state, durable=durable)
    if queue is None:
        # only now: a refused push creates no queue
        queue = record.queue = ensure_queue(state, queue_name)
    shard, clock, snapshot = queue.shard, state.now, state.snapshot
    with queue.lock:
        if shard.gate != OPEN:
            check_gate(state, shard)
        now = clock()
        if own is not None:
            refused = admission_error(state, queue, record, own, now, done_on_file)
            if refused is not None:
                raise refused
        shard.gate = BROKEN
        found, job_state = admit(state, queue, record, own, now, done_on_file)
        job = snapshot(found, job_state, found is not record)
        shard.gate = OPEN
        if durable and storage is not None:
            commit = storage.next_commit
    if storage is not None or shard.after or state.alarm.needs_start:
        after_change(state, shard, commit, job._id)
    if timings is not None and began_ns:
        timings.push.end(began_ns)
    return job


def push_batch(
    state: State, queue_name: str, specs: Iterable[JobSpec | tuple[str, Any]]
) -> list[JobSnapshot]:
    """Adds all jobs while holding the lock once. An invalid entry refuses the whole batch. If a job
    is refused for what is in the queue, those before it stay, and `BulkAddError` names them.

    Jobs come in after those that they depend on, and are returned in the order in which they were
    given.
    """
    timings = state.timings
    began_ns = 0 if timings is None else timings.now_ns()
    with collector_paused():
        shard, jobs, refused, at, commit = _admit_batch(
            state, checked_queue_name(queue_name), specs
        )
    durable = next((job._id for job in jobs if job._options.durable), None) if commit else None
    problem = None
    try:
        after_change(state, shard, commit, durable)
    except StorageError as error:
        if refused is None:
            raise
        problem = error
    if refused is not None:
        raise bulk_add_error(refused, jobs, problem, at) from refused
    if began_ns and timings is not None:
        timings.push.end(began_ns)
    return jobs


def _admit_batch(
    state: State, queue_name: str, specs: Iterable[JobSpec | tuple[str, Any]]
) -> tuple[Shard, list[JobSnapshot], BunqueueError | None, int, int]:
    """Returns the shard, the jobs that came in, the error of the first that was refused, its index,
    and the commit to wait for."""
    known = state.queues.get(queue_name)
    drafts, batch = draft_batch(state, known, specs)
    storage, durable = state.storage, False
    if storage is not None:
        durable = True in [record.options.durable for record, _ in drafts]
        if durable or storage.troubled:
            refuse_push(state, durable=durable)
    queue = ensure_queue(state, queue_name)
    if queue is not known:
        for record, _ in drafts:
            record.queue = queue
    shard, snapshot = queue.shard, state.snapshot
    order: Sequence[int] = range(len(drafts)) if batch is None else batch.order
    done_on_file = NOTHING if batch is None else batch.done_on_file
    found: dict[int, JobSnapshot] = {}
    refused, at = None, 0
    with queue.lock:
        if shard.gate:
            check_gate(state, shard)
        now = state.now()
        shard.gate = BROKEN
        for at in order:
            record, own = drafts[at]
            if own is not None:
                if batch is not None:
                    rename_dependencies(record, batch.alias)
                refused = admission_error(state, queue, record, own, now, done_on_file)
                if refused is not None:
                    break
            job, job_state = admit(state, queue, record, own, now, done_on_file)
            found[at] = snapshot(job, job_state, job is not record)
            if batch is not None and job is not record:
                batch.alias[record.id] = job.id
        shard.gate = OPEN
        commit = storage.next_commit if durable and found and storage is not None else 0
    jobs = list(found.values()) if batch is None else [found[i] for i in sorted(found)]
    return shard, jobs, refused, at, commit


# -- dependencies of new jobs ----------------------------------------------------------------------


class BatchDependencies:
    """How the jobs of one batch depend on each other. `order` is the order in which they must come
    in. `done_on_file` are ids of completed dependencies that only the file has. `alias` maps the id
    of a new record to that of the existing job that was found instead."""

    __slots__ = ("alias", "done_on_file", "order")

    def __init__(self, order: Sequence[int], done_on_file: frozenset[str]) -> None:
        self.order = order
        self.done_on_file = done_on_file
        self.alias: dict[str, str] = {}


def rename_dependencies(record: JobRecord, alias: dict[str, str]) -> None:
    """Has a new record wait for the existing jobs that were found instead of new ones."""
    links = links_of(record)
    if links is not None and alias and not alias.keys().isdisjoint(links.edges):
        extras = record.need_extras()
        extras.links = renamed = Links(links.parent_id, links.on_failure)
        for job_id, code in links.edges.items():
            renamed.put(alias.get(job_id, job_id), code)


def link_dependencies(state: State, record: JobRecord, own: PerJobOptions) -> frozenset[str]:
    """Notes in a new record which jobs it depends on. Returns the ids of those that are completed
    and only in the file, which may be read here."""
    for value in own.depends_on:
        if not isinstance(value, str):
            raise ValidationError(
                "depends_on: a JobSpec can be a dependency only in the call that also adds it "
                "(add_bulk, push_batch); here, pass the Job that its add() returned"
            )
    return _link_named(state, record, own, {})


def link_batch_dependencies(
    state: State, drafts: Sequence[tuple[JobRecord, PerJobOptions | None]], specs: Sequence[Any]
) -> BatchDependencies:
    """Like `link_dependencies` for a batch, whose jobs may also name each other by `JobSpec`.
    Raises `FlowError` for a cycle, `ValidationError` for a spec that is not in the batch."""
    places: dict[int, int] = {}
    for i, spec in enumerate(specs):
        for known in (spec, spec.origin if isinstance(spec, JobSpec) else None):
            if known is not None and places.setdefault(id(known), i) != i:
                places[id(known)] = -1
    before: list[list[int]] = []
    done_on_file: set[str] = set()
    for i, (record, own) in enumerate(drafts):
        inside: dict[int, int] = {}
        for n, value in enumerate(() if own is None else own.depends_on):
            if isinstance(value, str):
                continue
            place = places.get(id(value))
            if place is None or place < 0:
                what = "is not in this call" if place is None else "is in this call twice"
                raise ValidationError(f"jobs[{i}]: depends_on[{n}] is a JobSpec that {what}")
            inside[id(value)] = place
        before.append(list(inside.values()))
        if own is not None and own.depends_on:
            named = {key: drafts[place][0].id for key, place in inside.items()}
            done_on_file |= _link_named(state, record, own, named)
    return BatchDependencies(_sorted_by_dependency(before), frozenset(done_on_file))


def _link_named(
    state: State, record: JobRecord, own: PerJobOptions, named: dict[int, str]
) -> frozenset[str]:
    extras = record.need_extras()
    links = extras.links = Links()
    outside: list[str] = []
    for value in own.depends_on:
        if isinstance(value, str):
            outside.append(value)
            links.add(value, own.on_dependency_failure, child=False)
        else:
            links.add(named[id(value)], own.on_dependency_failure, child=False)
    return completed_on_file(state, outside)


def completed_on_file(state: State, job_ids: Iterable[str]) -> frozenset[str]:
    """The ids of those jobs that are completed and only in the file. Reads the disk, so no lock may
    be held."""
    if not archive.file_keeps_completed(state):
        return frozenset()
    return frozenset(
        job_id
        for job_id in job_ids
        if dependency_status(state, job_id).kind == GONE
        and archive.read_archived_job(state, job_id) is not None
    )


def _sorted_by_dependency(before: list[list[int]]) -> Sequence[int]:
    """Sorts the indexes so that each comes after those in `before[i]`, and otherwise keeps their
    order. Raises `FlowError` for a cycle."""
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
    path: list[int] = []
    seen: dict[int, int] = {}
    while at not in seen:
        seen[at] = len(path)
        path.append(at)
        at = next(place for place in before[at] if left[place])
    cycle = [*path[seen[at] :], at]
    shown = [f"jobs[{i}]" for i in cycle]
    if len(shown) > 20:
        shown = [*shown[:10], f"({len(shown) - 20} more)", *shown[-10:]]
    return " -> ".join(shown)
