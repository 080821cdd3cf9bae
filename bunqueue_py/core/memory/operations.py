"""`MemoryOperations`, which maps each engine operation to its implementation for jobs in memory."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Concatenate, ParamSpec, TypeVar

from bunqueue_py.core.engine.job_calls import JobCalls
from bunqueue_py.core.engine.operations import OutboxOperations
from bunqueue_py.core.memory import health, statistics
from bunqueue_py.core.memory.ops import ack as ack_ops
from bunqueue_py.core.memory.ops import (
    changes_by_id,
    dead_letters,
    deduplication_keys,
    dependency_lists,
    flows,
    job_changes,
    job_locks,
    job_logs,
    limits,
    locking,
    outbox,
    overruns,
    overviews,
    query,
    queue_controls,
    queues,
    rate_limited,
    removing_dependencies,
    repeating_jobs,
    run_cancellation,
    run_reports,
    schedule,
    selection,
    stalls,
    steps,
    wait,
    wait_reasons,
    waiting_for_children,
)
from bunqueue_py.core.memory.ops import fail as fail_ops
from bunqueue_py.core.memory.ops import pull as pull_ops
from bunqueue_py.core.memory.ops import push as push_ops
from bunqueue_py.core.memory.ops import task_overview as task_overview_ops
from bunqueue_py.core.memory.state import State

P = ParamSpec("P")
T = TypeVar("T")


def with_state(function: Callable[Concatenate[State, P], T]) -> Callable[Concatenate[Any, P], T]:
    """Turns `function` into a method that passes `self.state` as the first argument. The function
    itself must raise if the engine is closed."""

    def method(self: MemoryOperations, /, *args: P.args, **options: P.kwargs) -> T:
        return function(self.state, *args, **options)

    return method


def if_open(function: Callable[Concatenate[State, P], T]) -> Callable[Concatenate[Any, P], T]:
    """Turns `function` into a method that raises if the engine is closed, and otherwise passes
    `self.state` as the first argument."""

    def method(self: MemoryOperations, /, *args: P.args, **options: P.kwargs) -> T:
        locking.check_open(self.state)
        return function(self.state, *args, **options)

    return method


class MemoryOperations(JobCalls, OutboxOperations):
    """The engine's operations, as methods that act on one `State`. If several processes share a
    file, the process that owns the file also creates an instance for each connected process."""

    def __init__(self, state: State) -> None:
        self.state = state

    # jobs
    get_job = with_state(query.get_job)
    get_many = if_open(query.get_many)
    ids_below = if_open(query.ids_below)
    completed_before_deletion = if_open(query.completed_before_deletion)
    get_by_custom_id = if_open(query.get_by_custom_id)
    get_state = if_open(query.get_state)
    get_result = if_open(query.get_result)
    why_waiting = if_open(wait_reasons.why_waiting)
    head_before = if_open(wait_reasons.head_before)
    read_steps = with_state(steps.read_steps)
    log_page = with_state(job_logs.log_page)
    select = if_open(selection.select)
    count = if_open(selection.count)
    dependents_above = if_open(overviews.dependents_above)
    recent_flows = with_state(overviews.recent_flows)

    # queues
    make_queue = with_state(queues.make_queue)
    queue_names = if_open(query.queue_names)
    counts = if_open(query.counts)
    total_counts = if_open(query.total_counts)
    counts_per_priority = if_open(query.counts_per_priority)
    is_paused = if_open(query.is_paused)
    overview = with_state(overviews.overview)
    task_overview = with_state(task_overview_ops.task_overview)
    minute_counts = with_state(statistics.minute_counts)
    hour_counts = with_state(statistics.hour_counts)

    # dead letters
    dead_letter_stats = if_open(selection.dead_letter_stats)
    dead_letter_causes = if_open(selection.dead_letter_causes)

    # schedulers
    get_schedule = with_state(schedule.get_schedule)
    list_schedules = with_state(schedule.list_schedules)
    schedules_with_prefix = with_state(schedule.schedules_with_prefix)
    preview_schedule = with_state(schedule.preview_schedule)
    schedule_histories = with_state(schedule.schedule_histories)

    # adding
    push = with_state(push_ops.push)
    push_batch = with_state(push_ops.push_batch)
    add_flows = with_state(flows.add_flows)

    # running
    pull = with_state(pull_ops.pull)
    ack = with_state(ack_ops.ack)
    ack_batch = with_state(ack_ops.ack_batch)
    fail = with_state(fail_ops.fail)
    wait_for_children = with_state(waiting_for_children.wait_for_children)
    release = with_state(run_reports.release)
    release_rate_limited = with_state(rate_limited.release_rate_limited)
    give_up = with_state(run_reports.give_up)
    refuse_job = with_state(run_reports.refuse_job)
    release_unstarted = with_state(run_reports.release_unstarted)
    release_owner = with_state(run_reports.release_owner)
    renew = with_state(job_locks.renew)
    renew_batch = with_state(job_locks.renew_batch)
    end_overruns = with_state(overruns.end_overruns)
    update_progress = with_state(run_reports.update_progress)
    add_log = with_state(job_logs.add_log)
    announce_closing = with_state(run_cancellation.announce_closing)

    # steps
    save_step = with_state(steps.save_step)
    suspend = with_state(steps.suspend)
    signal = with_state(steps.signal)

    # waiting
    wait_for_result = if_open(wait.wait_for_result)
    wait_for_result_async = if_open(wait.wait_for_result_async)
    has_due_scheduler = if_open(schedule.has_due_scheduler)
    wait_until_empty = with_state(wait.wait_until_empty)
    flush = if_open(locking.flush)

    # changing one job
    update_data = with_state(job_changes.update_data)
    change_priority = with_state(job_changes.change_priority)
    change_delay = with_state(job_changes.change_delay)

    # removing, retrying, cancelling and promoting
    _queue_of_series = if_open(repeating_jobs.queue_of_series)
    _later_runs = if_open(repeating_jobs.later_runs)
    remove_jobs = if_open(changes_by_id.remove_jobs)
    retry_jobs = if_open(changes_by_id.retry_jobs)
    cancel_jobs = if_open(changes_by_id.cancel_jobs)
    promote_jobs = if_open(changes_by_id.promote_jobs)
    announce_removal = with_state(changes_by_id.announce_removal)
    now_ms = if_open(lambda state: state.now())
    _clean_archive = with_state(queue_controls.clean_archive)
    _select_in_parts = if_open(selection.select_in_parts)
    obliterate = with_state(queue_controls.obliterate)

    # dependencies
    dependency_results = with_state(dependency_lists.dependency_results)
    names_of_deleted = if_open(query.names_of_deleted)
    failed_dependencies = with_state(dependency_lists.failed_dependencies)
    ignored_failures = with_state(dependency_lists.ignored_failures)
    unprocessed_children = with_state(dependency_lists.unprocessed_children)
    remove_dependency = with_state(removing_dependencies.remove_dependency)
    remove_unprocessed_children = with_state(removing_dependencies.remove_unprocessed_children)

    # deduplication keys
    key_owner = with_state(deduplication_keys.key_owner)
    release_key = with_state(deduplication_keys.release_key)

    # pauses, limits and groups
    set_paused = with_state(queue_controls.set_paused)
    set_group_paused = with_state(limits.set_group_paused)
    set_concurrency = with_state(limits.set_concurrency)
    set_worker_group_concurrency = with_state(limits.set_worker_group_concurrency)
    set_rate = with_state(limits.set_rate)
    clear_rate = with_state(limits.clear_rate)
    cool_down = with_state(limits.cool_down)
    limits_of = with_state(limits.limits_of)
    group_of = with_state(limits.group_of)
    group_names = with_state(limits.group_names)
    take_failure_calls = with_state(queue_controls.take_failure_calls)
    pending_failure_calls = if_open(query.pending_failure_calls)
    configure_stalls = with_state(stalls.configure_stalls)
    get_stall_settings = if_open(stalls.get_stall_settings)

    # dead letters
    configure_dead_letters = with_state(dead_letters.configure_dead_letters)
    get_dlq_settings = if_open(dead_letters.get_dlq_settings)

    # schedulers
    upsert_schedule = with_state(schedule.upsert_schedule)
    remove_schedule = with_state(schedule.remove_schedule)
    suspend_schedule = with_state(schedule.suspend_schedule)
    set_schedule_paused = with_state(schedule.set_schedule_paused)
    run_schedule_now = with_state(schedule.run_schedule_now)

    # metrics
    manager_stats = with_state(statistics.manager_stats)
    read_metrics = with_state(statistics.read_metrics)
    worker_infos = if_open(health.worker_infos)
    hung_runs = if_open(health.hung_runs)

    # outbox
    register_outbox = with_state(outbox.register_outbox)
    leave_deletion_to_adds = with_state(outbox.leave_deletion_to_adds)
    watch_outbox = with_state(outbox.watch_outbox)
    id_in_queue = with_state(outbox.id_in_queue)
