"""`PostgresOperations`: the function, in Python or SQL, that runs each operation in PostgreSQL."""

from __future__ import annotations

import json
from binascii import a2b_base64
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeVar, cast

from bunqueue_py.core.clock import SystemIds
from bunqueue_py.core.engine.job_calls import (
    CHILDLESS,
    NOTHING_TO_AWAIT,
    JobCalls,
    active_jobs_error,
    not_visible_error,
)
from bunqueue_py.core.engine.operations import Operations, Refusal, Refusals
from bunqueue_py.core.engine.rate_limited import LONG_STREAK_MS, LONG_STREAK_RUNS
from bunqueue_py.core.model.checks import (
    FINISHED,
    READY,
    UNSUCCESSFUL_STATES,
    checked_name,
    checked_queue_name,
)
from bunqueue_py.core.model.failure import QUEUE_SUFFIX, Failure
from bunqueue_py.core.model.search import (
    ALL_JOBS,
    DlqSettings,
    Linked,
    Load,
    Order,
    Scope,
    StallSettings,
    Window,
    batches,
    in_removal_order,
)
from bunqueue_py.core.model.steps import StepKind, StepRow, StepStatus
from bunqueue_py.errors import JobNotFoundError
from bunqueue_py.postgres import health, query, runs, schedules, wait
from bunqueue_py.postgres import push as push_ops
from bunqueue_py.postgres import query as selection
from bunqueue_py.postgres import query as task_ops
from bunqueue_py.postgres import query as wait_reasons
from bunqueue_py.postgres.connection import parameter
from bunqueue_py.postgres.database import call_timeout
from bunqueue_py.postgres.query import counts
from bunqueue_py.types import JobState

if TYPE_CHECKING:
    from bunqueue_py.postgres.engine import PostgresEngine


# -- change ----------------------------------------------------------------------------------------
# The operations that change jobs and queues.


def make_queue(engine: PostgresEngine, queue: str) -> None:
    engine.db.repeatable("make_queue", queue)


def flush(engine: PostgresEngine, timeout_ms: int | None) -> None:
    timeout_s = engine.db.timeout_s
    with call_timeout(timeout_s if timeout_ms is None else min(timeout_ms / 1000, timeout_s)):
        engine.db.change("flush")


def remove_dependency(engine: PostgresEngine, job_id: str, other: str) -> bool:
    engine.page_ends.take(job_id)
    return bool(engine.db.change("remove_dependencies", job_id, [other]))


def remove_unprocessed_children(engine: PostgresEngine, job_id: str) -> list[str]:
    engine.page_ends.take(job_id)
    return list(engine.db.change("remove_unprocessed_children", job_id))


# -- jobs by id ------------------------------------------------------------------------------------


def _change_each(
    engine: PostgresEngine, function: str, job_ids: Sequence[str], scope: Scope, *more: Any
) -> Refusals:
    refused = engine.db.change(function, job_ids, scope._asdict(), *more, size=len(job_ids))
    # The server names each job by the id that it has received, which `parameter` may have changed.
    by_sent_id = {
        job_id.encode(): Refusal(JobState(state), *rest)
        for job_id, (state, *rest) in refused.items()
    }
    return {
        job_id: refusal
        for job_id in (job_ids if refused else ())
        if (refusal := by_sent_id.get(parameter(job_id))) is not None
    }


def remove_jobs(
    engine: PostgresEngine, job_ids: Sequence[str], scope: Scope, *, quietly: bool = False
) -> Refusals:
    return _change_each(engine, "remove_jobs", job_ids, scope, quietly)


def queue_of_series(engine: PostgresEngine, job_id: str) -> str | None:
    if not job_id.isprintable():  # No job has such an id, and the server refuses a NUL.
        return None
    query = """(
      select queue from $.job where id = $1 and options ? 'repeat' and not options ? 'series')"""
    queue: str | None = engine.db.value(query, job_id)
    return queue


def later_runs(engine: PostgresEngine, queue: str, first_id: str) -> list[str]:
    query = """array(
      select id from $.listed where queue = $1 and state <= 'active' and options->>'series' = $2)"""
    return list(engine.db.value(query, queue, first_id))


def retry_jobs(
    engine: PostgresEngine,
    job_ids: Sequence[str],
    scope: Scope,
    *,
    fresh: bool = False,
    announces_skips: bool = False,
    delays_ms: Sequence[int] = (),
) -> Refusals:
    return _change_each(
        engine, "retry_jobs", job_ids, scope, fresh, announces_skips, list(delays_ms)
    )


def cancel_jobs(
    engine: PostgresEngine, job_ids: Sequence[str], scope: Scope, failure: Failure
) -> Refusals:
    return _change_each(engine, "cancel_jobs", job_ids, scope, str(failure.reason), failure.error)


def promote_jobs(engine: PostgresEngine, job_ids: Sequence[str], scope: Scope) -> Refusals:
    return _change_each(engine, "promote_jobs", job_ids, scope)


_ESCAPED_IDS = """array(
  select id from $.listed
  where queue = $1 and (created_ms <= $2 or options->>'series' < $3::text collate "C")
  order by state <> 'waiting-children', state > 'active', arrival desc)"""
"""Finds the jobs that the scans of `obliterate` have missed: those that were created by the time
$2, and the later runs of repeating jobs whose first id is below $3. Dependents come first. Finished
jobs come last, since they cannot escape deletion again."""

_MAX_SEARCHES = 20
"""How often `obliterate` searches for escaped jobs. The limit ensures that the call ends."""


def obliterate(engine: PostgresEngine, queue: str, *, force: bool) -> int:
    if not force and (active := counts(engine, queue).active):
        raise active_jobs_error(queue, active)
    began_ms = engine.now_ms()
    first_new_id = SystemIds().job_id()  # Ids sort by their creation time.

    def delete(job_ids: Sequence[str]) -> int:
        return sum(engine.db.change("delete_jobs", page) for page in batches(job_ids))

    # Delete dependents first, or they would fail. Then delete the states in the order in which jobs
    # pass through them, so that few jobs escape.
    newest = Window(Order.NEWEST, Load.IDS)
    deleted = delete(engine.select(Scope(queue, [JobState.WAITING_CHILDREN]), ALL_JOBS, newest).ids)
    ids: list[str] = []
    linked: dict[str, Linked] = {}
    for state in (JobState.DELAYED, *READY, JobState.ACTIVE, *FINISHED):
        found = engine.select(Scope(queue, [state]), ALL_JOBS, newest)
        ids += found.ids
        linked |= found.linked
    deleted += sum(map(delete, in_removal_order(ids, linked)))
    # A retry or a next run may have entered a state after its scan. A repeating job escapes again
    # if it completes just before its deletion.
    for _ in range(_MAX_SEARCHES):
        escaped = engine.db.value(_ESCAPED_IDS, queue, began_ms, first_new_id, by_index=True)
        if not escaped:
            break
        deleted += delete(escaped)
    engine.db.change("erase_results_of_queue", queue)
    if queue.endswith(QUEUE_SUFFIX):
        engine.db.change("end_failure_calls", queue)
    engine.announce_removal(queue, "obliterated", deleted, False)
    return deleted


# -- settings --------------------------------------------------------------------------------------


def take_failure_calls(engine: PostgresEngine, queue: str) -> None:
    engine.db.change("take_failure_calls", queue)


def configure_stalls(engine: PostgresEngine, queue: str, settings: StallSettings) -> None:
    fields = None if settings == StallSettings() else settings._asdict()
    engine.db.change("configure_stalls", queue, fields)


def configure_dead_letters(engine: PostgresEngine, queue: str, settings: DlqSettings) -> None:
    fields = None if settings == DlqSettings() else settings._asdict()
    size = engine.count(queue, UNSUCCESSFUL_STATES)
    engine.db.change("configure_dead_letters", queue, fields, size=size)


def _change_scope(engine: PostgresEngine, queue: str, group: str | None, **changes: Any) -> None:
    scope = "" if group is None else checked_name(group, "group")
    engine.db.change("change_lane", checked_queue_name(queue), scope, changes)


def set_concurrency(
    engine: PostgresEngine, queue: str, group: str | None, bound: int | None
) -> None:
    _change_scope(engine, queue, group, concurrency=bound)


def set_rate(
    engine: PostgresEngine,
    queue: str,
    group: str | None,
    max_starts: int | None = None,
    per_ms: int | None = None,
    ttl_ms: int | None = None,
) -> None:
    _change_scope(engine, queue, group, max_starts=max_starts, per_ms=per_ms, rate_ends_ms=ttl_ms)


def cool_down(engine: PostgresEngine, queue: str, group: str | None, duration_ms: int) -> None:
    _change_scope(engine, queue, group, cool_until_ms=duration_ms)


def set_group_paused(engine: PostgresEngine, queue: str, group: str, paused: bool) -> None:
    _change_scope(engine, queue, group, paused=paused)


def set_worker_group_concurrency(
    engine: PostgresEngine, queue: str, worker: object, bound: int | None
) -> None:
    engine.session.set_group_concurrency(queue, worker, bound)


# -- steps -----------------------------------------------------------------------------------------
# The operations on steps that need more than a call of their SQL function.


def read_steps(engine: PostgresEngine, job_id: str, *, settled: bool = False) -> list[StepRow]:
    rows = engine.db.rows("read_settled_steps" if settled else "read_steps", job_id)
    if not rows:
        raise not_visible_error(job_id)
    return [StepRow._make([*json.loads(fields), value]) for fields, value in rows if fields]


def save_step(
    engine: PostgresEngine,
    job_id: str,
    token: str | None,
    kind: StepKind,
    name: str,
    status: StepStatus,
    value: bytes | None,
) -> StepRow | None:
    max_bytes = engine.context.max_data_bytes
    existing = engine.db.change("save_step", job_id, token, kind, name, status, value, max_bytes)
    if existing is None:
        return None
    status, at_ms, text = existing
    return StepRow(kind, name, status, at_ms, None if text is None else a2b_base64(text))


def signal(
    engine: PostgresEngine, job_id: str, queue: str | None, name: str, value: bytes | None
) -> bool:
    max_bytes = engine.context.max_data_bytes
    return bool(engine.db.change("signal", job_id, queue, name, value, max_bytes))


# -- operations ------------------------------------------------------------------------------------


P = ParamSpec("P")
T = TypeVar("T")
F = TypeVar("F", bound=Callable[..., Any])


def if_open(
    function: Callable[Concatenate[PostgresEngine, P], T],
) -> Callable[Concatenate[Any, P], T]:
    """A method that checks that the engine is open, then calls the function."""

    def method(engine: PostgresEngine, /, *args: P.args, **options: P.kwargs) -> T:
        engine.check_open()
        return function(engine, *args, **options)

    return method


def even_if_outdated(
    function: Callable[Concatenate[PostgresEngine, P], T],
) -> Callable[Concatenate[Any, P], T]:
    """A method that calls the function even after a newer release has migrated the schema, and
    otherwise checks first that the engine is open. A worker needs such operations to close."""

    def method(engine: PostgresEngine, /, *args: P.args, **options: P.kwargs) -> T:
        if engine.version_error is None:
            engine.check_open()
        return function(engine, *args, **options)

    return method


def sql_change(operation: F, function: str, *more: Any) -> F:
    """A method that calls an SQL function with the operation's arguments, and then `more`."""
    return cast(F, if_open(lambda engine, *values: engine.db.change(function, *values, *more)))


def sql_read(operation: F, function: str) -> F:
    """A method that calls a read-only SQL function with the operation's arguments."""
    return cast(F, if_open(lambda engine, *values: engine.db.read(function, *values)))


class PostgresOperations(JobCalls):
    """The operations of a `PostgresEngine`."""

    def _not_found_error(self, job_id: str) -> JobNotFoundError:
        return not_visible_error(job_id)

    # jobs
    get_job = if_open(query.get_job)
    get_many = if_open(query.get_many)
    ids_below = if_open(query.ids_below)
    completed_before_deletion = if_open(query.completed_before_deletion)
    get_by_custom_id = if_open(query.get_by_custom_id)
    get_state = if_open(query.get_state)
    get_result = if_open(query.get_result)
    why_waiting = if_open(wait_reasons.why_waiting)
    head_before = if_open(query.head_before)
    dependents_above = if_open(query.dependents_above)
    read_steps = if_open(read_steps)
    log_page = if_open(query.log_page)
    select = if_open(selection.select)
    count = if_open(selection.count)
    recent_flows = if_open(query.recent_flows)

    # queues
    make_queue = if_open(make_queue)
    queue_names = if_open(query.queue_names)
    counts = if_open(query.counts)
    total_counts = if_open(query.counts)
    counts_per_priority = if_open(query.counts_per_priority)
    is_paused = if_open(query.is_paused)
    overview = if_open(health.overview)
    task_overview = if_open(task_ops.task_overview)
    minute_counts = if_open(health.minute_counts)
    hour_counts = if_open(health.hour_counts)

    # dead letters
    dead_letter_stats = if_open(query.dead_letter_stats)
    dead_letter_causes = if_open(selection.dead_letter_causes)

    # schedulers
    get_schedule = if_open(schedules.get_schedule)
    list_schedules = if_open(schedules.list_schedules)
    schedules_with_prefix = if_open(schedules.schedules_with_prefix)
    preview_schedule = if_open(schedules.preview_schedule)
    schedule_histories = if_open(schedules.schedule_histories)

    # adding
    push = if_open(push_ops.push)
    push_batch = if_open(push_ops.push_batch)
    add_flows = if_open(push_ops.add_flows)

    # running
    pull = if_open(wait.pull)
    ack = if_open(runs.ack)
    ack_batch = if_open(runs.ack_batch)
    fail = if_open(runs.fail)
    wait_for_children = sql_change(
        Operations.wait_for_children, "wait_for_children", CHILDLESS, NOTHING_TO_AWAIT
    )
    release = sql_change(Operations.release, "release")
    release_rate_limited = sql_change(
        Operations.release_rate_limited, "release_rate_limited", LONG_STREAK_MS, LONG_STREAK_RUNS
    )
    give_up = sql_change(Operations.give_up, "give_up")
    refuse_job = sql_change(Operations.refuse_job, "refuse_job")
    release_unstarted = if_open(runs.release_unstarted)
    release_owner = sql_change(Operations.release_owner, "release_owner")
    renew = sql_change(Operations.renew, "renew")
    renew_batch = if_open(runs.renew_batch)
    end_overruns = sql_change(Operations.end_overruns, "end_overruns")
    update_progress = if_open(runs.update_progress)
    add_log = if_open(runs.add_log)
    announce_closing = even_if_outdated(runs.announce_closing)

    # steps
    save_step = if_open(save_step)
    suspend = sql_change(Operations.suspend, "suspend")
    signal = if_open(signal)

    # waiting
    wait_for_result = if_open(wait.wait_for_result)
    wait_for_result_async = if_open(wait.wait_for_result_async)
    has_due_scheduler = if_open(schedules.has_due_scheduler)
    wait_until_empty = if_open(wait.wait_until_empty)
    flush = if_open(flush)

    # changing one job
    update_data = sql_change(Operations.update_data, "update_data")
    change_priority = sql_change(Operations.change_priority, "change_priority")
    change_delay = sql_change(Operations.change_delay, "change_delay")

    # removing, retrying, cancelling and promoting
    _queue_of_series = if_open(queue_of_series)
    _later_runs = if_open(later_runs)
    remove_jobs = if_open(remove_jobs)
    retry_jobs = if_open(retry_jobs)
    cancel_jobs = if_open(cancel_jobs)
    promote_jobs = if_open(promote_jobs)
    announce_removal = sql_change(Operations.announce_removal, "announce_deletions")
    now_ms = sql_read(Operations.now_ms, "_now")
    obliterate = if_open(obliterate)

    # dependencies
    dependency_results = if_open(query.dependency_results)
    names_of_deleted = if_open(query.names_of_deleted)
    failed_dependencies = if_open(query.failed_dependencies)
    ignored_failures = if_open(query.ignored_failures)
    unprocessed_children = if_open(query.unprocessed_children)
    remove_dependency = if_open(remove_dependency)
    remove_unprocessed_children = if_open(remove_unprocessed_children)

    # deduplication keys
    key_owner = sql_read(Operations.key_owner, "key_owner")
    release_key = sql_change(Operations.release_key, "release_key")

    # pauses, limits and groups
    set_paused = sql_change(Operations.set_paused, "set_paused")
    set_group_paused = if_open(set_group_paused)
    set_concurrency = if_open(set_concurrency)
    set_worker_group_concurrency = even_if_outdated(set_worker_group_concurrency)
    set_rate = if_open(set_rate)
    clear_rate = if_open(set_rate)  # `set_rate` without a rate removes the limit.
    cool_down = if_open(cool_down)
    limits_of = if_open(query.limits_of)
    group_of = if_open(query.group_of)
    group_names = sql_read(Operations.group_names, "group_names")
    take_failure_calls = if_open(take_failure_calls)
    pending_failure_calls = if_open(query.pending_failure_calls)
    configure_stalls = if_open(configure_stalls)
    get_stall_settings = if_open(query.get_stall_settings)

    # dead letters
    configure_dead_letters = if_open(configure_dead_letters)
    get_dlq_settings = if_open(query.get_dlq_settings)

    # schedulers
    upsert_schedule = if_open(schedules.upsert_schedule)
    remove_schedule = if_open(schedules.remove_schedule)
    suspend_schedule = if_open(schedules.suspend_schedule)
    set_schedule_paused = if_open(schedules.set_schedule_paused)
    run_schedule_now = if_open(schedules.run_schedule_now)

    # metrics
    manager_stats = if_open(health.manager_stats)
    read_metrics = if_open(health.read_metrics)
    worker_infos = if_open(health.worker_infos)
    hung_runs = if_open(health.hung_runs)
