"""`ForwardedOperations`: how each operation is sent to the owner of the file.

There is no default: the wrapper of each operation says what happens to a call if the owner exits.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, TypeVar, cast

from bunqueue_py.engines.operations import Operations, OutboxOperations

if TYPE_CHECKING:
    from bunqueue_py.engines.shared.engine import SharedEngine

F = TypeVar("F", bound=Callable[..., Any])


def repeatable(operation: F) -> F:
    """The operation changes nothing, or does no harm if it runs twice. If the owner exits before it
    replies, the call is sent to the next owner."""

    def method(engine: SharedEngine, /, *args: Any, **options: Any) -> Any:
        engine.check_open()
        return engine.calls.repeatable("operation", operation.__name__, list(args), options)

    return cast(F, method)


def resent(operation: F) -> F:
    """The operation changes something and is idempotent. If the owner exits before it replies,
    the call is resent to the next owner."""

    def method(engine: SharedEngine, /, *args: Any, **options: Any) -> Any:
        engine.check_open()
        return engine.calls.resent("operation", operation.__name__, list(args), options)

    return cast(F, method)


def ends_run(operation: F) -> F:
    """`resent`, for an operation that ends the run whose token is its second argument. The
    operation also needs an entry in `_RUN_ENDINGS` of the server."""

    def method(engine: SharedEngine, /, *args: Any, **options: Any) -> Any:
        engine.check_open()
        return engine.calls.resent(
            "operation", operation.__name__, list(args), options, ends=[args[1]]
        )

    return cast(F, method)


def once(operation: F) -> F:
    """The operation is not idempotent, so it is never repeated. The call raises `StorageError` if
    the owner exits before it replies."""

    def method(engine: SharedEngine, /, *args: Any, **options: Any) -> Any:
        engine.check_open()
        return engine.calls.once("operation", operation.__name__, list(args), options)

    return cast(F, method)


class ForwardedOperations(Operations, OutboxOperations):
    """The operations that are one plain message each. `SharedEngine` has the others."""

    # jobs
    get_job = repeatable(Operations.get_job)
    get_many = repeatable(Operations.get_many)
    get_by_custom_id = repeatable(Operations.get_by_custom_id)
    get_state = repeatable(Operations.get_state)
    get_result = repeatable(Operations.get_result)
    why_waiting = repeatable(Operations.why_waiting)
    ids_ending_with = repeatable(Operations.ids_ending_with)
    read_steps = repeatable(Operations.read_steps)
    log_page = repeatable(Operations.log_page)
    get_jobs = repeatable(Operations.get_jobs)
    find_jobs = repeatable(Operations.find_jobs)
    recent_flows = repeatable(Operations.recent_flows)

    # queues
    make_queue = repeatable(Operations.make_queue)
    queue_names = repeatable(Operations.queue_names)
    counts = repeatable(Operations.counts)
    total_counts = repeatable(Operations.total_counts)
    counts_per_priority = repeatable(Operations.counts_per_priority)
    is_paused = repeatable(Operations.is_paused)
    overview = repeatable(Operations.overview)
    minute_counts = repeatable(Operations.minute_counts)
    hour_counts = repeatable(Operations.hour_counts)

    # dead letters
    list_dead_letters = repeatable(Operations.list_dead_letters)
    count_dead_letters = repeatable(Operations.count_dead_letters)
    dead_letter_stats = repeatable(Operations.dead_letter_stats)
    dead_letter_causes = repeatable(Operations.dead_letter_causes)

    # schedulers
    get_schedule = repeatable(Operations.get_schedule)
    list_schedules = repeatable(Operations.list_schedules)
    preview_schedule = repeatable(Operations.preview_schedule)
    schedule_histories = repeatable(Operations.schedule_histories)

    # running
    ack = ends_run(Operations.ack)
    fail = ends_run(Operations.fail)
    wait_for_children = ends_run(Operations.wait_for_children)
    release = ends_run(Operations.release)
    release_owner = once(Operations.release_owner)
    renew = repeatable(Operations.renew)
    renew_batch = repeatable(Operations.renew_batch)
    update_progress = repeatable(Operations.update_progress)
    add_log = repeatable(Operations.add_log)
    cancel = resent(Operations.cancel)

    # steps: a second call finds the row of the first, which is on disk before the reply
    save_step = repeatable(Operations.save_step)
    suspend = ends_run(Operations.suspend)
    signal = repeatable(Operations.signal)

    # waiting
    flush = repeatable(Operations.flush)

    # changing one job
    remove_job = resent(Operations.remove_job)
    remove_unstarted = resent(Operations.remove_unstarted)
    retry_job = resent(Operations.retry_job)
    promote = resent(Operations.promote)
    discard = resent(Operations.discard)
    update_data = resent(Operations.update_data)
    change_priority = resent(Operations.change_priority)
    change_delay = resent(Operations.change_delay)

    # changing many jobs
    retry_all = once(Operations.retry_all)
    promote_all = once(Operations.promote_all)
    drain = once(Operations.drain)
    obliterate = once(Operations.obliterate)
    clean = once(Operations.clean)

    # dependencies
    dependency_results = repeatable(Operations.dependency_results)
    failed_dependencies = repeatable(Operations.failed_dependencies)
    ignored_failures = repeatable(Operations.ignored_failures)
    unprocessed_children = repeatable(Operations.unprocessed_children)
    remove_dependency = resent(Operations.remove_dependency)
    remove_unprocessed_children = once(Operations.remove_unprocessed_children)

    # deduplication keys
    key_owner = repeatable(Operations.key_owner)
    release_key = resent(Operations.release_key)

    # pauses, limits and groups
    set_paused = resent(Operations.set_paused)
    set_group_paused = resent(Operations.set_group_paused)
    set_concurrency = resent(Operations.set_concurrency)
    set_rate = resent(Operations.set_rate)
    clear_rate = resent(Operations.clear_rate)
    cool_down = resent(Operations.cool_down)
    limits_of = repeatable(Operations.limits_of)
    group_of = repeatable(Operations.group_of)
    group_names = repeatable(Operations.group_names)
    configure_stalls = resent(Operations.configure_stalls)
    get_stall_settings = repeatable(Operations.get_stall_settings)

    # dead letters
    configure_dead_letters = resent(Operations.configure_dead_letters)
    get_dlq_settings = repeatable(Operations.get_dlq_settings)
    retry_dead_letter = resent(Operations.retry_dead_letter)
    retry_dead_letters = once(Operations.retry_dead_letters)
    remove_dead_letter = resent(Operations.remove_dead_letter)
    purge_dead_letters = once(Operations.purge_dead_letters)

    # schedulers
    upsert_schedule = resent(Operations.upsert_schedule)
    remove_schedule = resent(Operations.remove_schedule)
    set_schedule_paused = resent(Operations.set_schedule_paused)
    run_schedule_now = once(Operations.run_schedule_now)

    # metrics
    manager_stats = repeatable(Operations.manager_stats)
    read_metrics = repeatable(Operations.read_metrics)
    worker_infos = repeatable(Operations.worker_infos)

    # outbox
    register_outbox = repeatable(OutboxOperations.register_outbox)
    leave_deletion_to_adds = repeatable(OutboxOperations.leave_deletion_to_adds)
    watch_outbox = repeatable(OutboxOperations.watch_outbox)
    id_in_queue = repeatable(OutboxOperations.id_in_queue)
