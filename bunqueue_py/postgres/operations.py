"""`PostgresOperations`: the function, in Python or SQL, that runs each operation in PostgreSQL."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeVar, cast

from bunqueue_py.core.engine.error_texts import CHILDLESS, NOTHING_TO_AWAIT, not_visible_error
from bunqueue_py.core.engine.job_calls import JobCalls
from bunqueue_py.core.engine.operations import Operations
from bunqueue_py.core.engine.rate_limited import LONG_STREAK_MS, LONG_STREAK_RUNS
from bunqueue_py.errors import JobNotFoundError
from bunqueue_py.postgres import (
    acks,
    health,
    query,
    runs,
    schedules,
    selection,
    statistics,
    wait,
    wait_reasons,
)
from bunqueue_py.postgres import push as push_ops
from bunqueue_py.postgres import task_overview as task_overview_module
from bunqueue_py.postgres.changes import (
    cancel_jobs,
    configure_dead_letters,
    configure_stalls,
    cool_down,
    flush,
    later_runs,
    make_queue,
    obliterate,
    promote_jobs,
    queue_of_series,
    read_steps,
    remove_dependency,
    remove_jobs,
    remove_unprocessed_children,
    retry_jobs,
    save_step,
    set_concurrency,
    set_group_paused,
    set_rate,
    set_worker_group_concurrency,
    signal,
    take_failure_calls,
)

if TYPE_CHECKING:
    from bunqueue_py.postgres.engine import PostgresEngine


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
    overview = if_open(statistics.overview)
    task_overview = if_open(task_overview_module.task_overview)
    minute_counts = if_open(statistics.minute_counts)
    hour_counts = if_open(statistics.hour_counts)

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
    ack = if_open(acks.ack)
    ack_batch = if_open(acks.ack_batch)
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
    manager_stats = if_open(statistics.manager_stats)
    read_metrics = if_open(statistics.read_metrics)
    worker_infos = if_open(health.worker_infos)
    hung_runs = if_open(health.hung_runs)
