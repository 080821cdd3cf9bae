"""The limits of a queue and of its groups."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TypeVar

from bunqueue_py.core.engine.operation_values import GroupView, LimitsView
from bunqueue_py.core.memory.ops.cleanup import request_cleanup_at
from bunqueue_py.core.memory.ops.locking import NO_WAIT, read
from bunqueue_py.core.memory.ops.queues import get_or_create_queue, transact_queue
from bunqueue_py.core.memory.ops.requeue import take_back_all
from bunqueue_py.core.memory.persistence.marks import mark_group, mark_queue
from bunqueue_py.core.memory.persistence.stored_starts import delete_starts
from bunqueue_py.core.memory.shard.groups import Group
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.limits import Limits

T = TypeVar("T")


def _read_queue(state: State, queue_name: str, look: Callable[[QueueState, int], T]) -> T:
    queue = get_or_create_queue(state, queue_name)
    return read(state, queue.shard, partial(look, queue))


def set_concurrency(state: State, queue_name: str, group: str | None, bound: int | None) -> None:

    def change(limits: Limits, now: int) -> None:
        limits.concurrency = bound

    _change_limits(state, queue_name, group, change)


def set_rate(
    state: State,
    queue_name: str,
    group: str | None,
    max_starts: int,
    per_ms: int,
    ttl_ms: int | None,
) -> None:

    def change(limits: Limits, now: int) -> None:
        limits.set_window(max_starts, per_ms, None if ttl_ms is None else now + ttl_ms, now)

    _change_limits(state, queue_name, group, change)


def clear_rate(state: State, queue_name: str, group: str | None) -> None:
    def change(limits: Limits, now: int) -> None:
        limits.clear_window()
        delete_starts(state.queues[queue_name], group, limits)

    _change_limits(state, queue_name, group, change)


def cool_down(state: State, queue_name: str, group: str | None, duration_ms: int) -> None:
    def change(limits: Limits, now: int) -> None:
        if not duration_ms or now + duration_ms > limits.cool_until_ms:
            limits.cool_from_ms = now
            limits.cool_until_ms = now + duration_ms

    _change_limits(state, queue_name, group, change)


def set_group_paused(state: State, queue_name: str, group: str, paused: bool) -> None:

    def change(entry: Group, now: int) -> None:
        entry.paused = paused

    _change_group(state, queue_name, group, change)


def set_worker_group_concurrency(
    state: State, queue_name: str, worker: object, bound: int | None
) -> None:

    def change(queue: QueueState, now: int) -> None:
        groups = queue.ensure_groups()
        if bound is None:
            groups.defaults.pop(worker, None)
        else:
            groups.defaults[worker] = bound
            take_back_all(state, queue)
        groups.update_all(now)
        queue.wake(queue.ready_count, now)
        queue.update_timer(now, state.wall())

    transact_queue(state, queue_name, change, NO_WAIT)


def limits_of(state: State, queue_name: str) -> LimitsView:
    return _read_queue(state, queue_name, limits_view)


def limits_view(queue: QueueState, now: int) -> LimitsView:
    """Returns the queue's limits and how much of each is in use. The shard's lock is held."""
    limits = queue.limits or Limits()
    window = limits.live_window(now)
    return LimitsView(
        limits.concurrency,
        len(queue.active),
        None if window is None else window.max,
        0 if window is None else window.per_ms,
        limits.window_ends_ms,
        0 if window is None else window.max - window.room(now),
        limits.cool_until_ms if limits.cool_until_ms > now else None,
        limits.opens_ms(now),
    )


def group_of(state: State, queue_name: str, group: str) -> GroupView:
    def look(queue: QueueState, now: int) -> GroupView:
        entry = None if queue.groups is None else queue.groups.by_name.get(group)
        if entry is None:
            return GroupView({}, 0, False)
        return GroupView(entry.pending(), entry.active, entry.paused)

    return _read_queue(state, queue_name, look)


def group_names(state: State, queue_name: str) -> list[str]:
    def look(queue: QueueState, now: int) -> list[str]:
        groups = () if queue.groups is None else queue.groups.by_name.values()
        return sorted(group.name for group in groups if not group.is_empty(now))

    return _read_queue(state, queue_name, look)


def _change_limits(
    state: State, queue_name: str, group: str | None, change: Callable[[Limits, int], None]
) -> None:
    if group is not None:
        _change_group(state, queue_name, group, lambda each, now: change(each.ensure_limits(), now))
        return

    def change_queue(queue: QueueState, now: int) -> tuple[QueueState, int | None]:
        limits = queue.limits or Limits()
        change(limits, now)
        queue.limits = None if limits.is_idle(now) else limits
        mark_queue(queue)
        if queue.limits is not None:
            take_back_all(state, queue)
        queue.wake(queue.ready_count, now)
        queue.update_timer(now, state.wall())
        return queue, limits.ends_ms()

    request_cleanup_at(state, *transact_queue(state, queue_name, change_queue))


def _change_group(
    state: State, queue_name: str, name: str, change: Callable[[Group, int], None]
) -> None:
    def change_queue(queue: QueueState, now: int) -> tuple[QueueState, int | None]:
        groups = queue.ensure_groups()
        group = groups.get(name)
        change(group, now)
        mark_group(queue, group)
        groups.settings_changed(group, now)
        if group.active and (group.paused or group.is_limited(now)):
            take_back_all(state, queue)
        queue.wake(len(group.ready), now)
        queue.update_timer(now, state.wall())
        return queue, None if group.limits is None else group.limits.ends_ms()

    request_cleanup_at(state, *transact_queue(state, queue_name, change_queue))
