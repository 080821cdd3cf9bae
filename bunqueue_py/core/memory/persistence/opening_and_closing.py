"""Connects the engine to its storage, from the opening to the close."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from bunqueue_py.core.memory.ops.locking import hold, hold_all, repair
from bunqueue_py.core.memory.ops.minute_counts import mark_last_counts
from bunqueue_py.core.memory.ops.requeue import requeue_run
from bunqueue_py.core.memory.persistence.marks import mark, mark_prefetches_deleted
from bunqueue_py.core.memory.persistence.payloads import drop_committed
from bunqueue_py.core.memory.persistence.restore import restore
from bunqueue_py.core.memory.persistence.stored_retention import open_retention
from bunqueue_py.core.memory.shard.dirty import Dirty
from bunqueue_py.core.memory.shard.shard import CHANGING, CLOSED, FORKED, Shard
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.events import STORAGE_FAILING, STORAGE_RECOVERED
from bunqueue_py.core.storage import BeginCommit
from bunqueue_py.core.util.cpython import call_with_collector_paused
from bunqueue_py.core.util.locks import SHARD, make_lock
from bunqueue_py.errors import StorageError, ValidationError


def collect(state: State, begin: BeginCommit) -> None:
    """Passes the unsaved changes of all shards to the writer, for its next commit. First rebuilds
    any shard that an interrupted operation left half changed.

    Locks all shards at once. An operation that changes several shards holds all their locks, so its
    changes are never split across two commits.
    """
    with_deferred_calls: list[Shard] = []
    shards = state.shards.stored

    def collect_all() -> None:
        for shard in shards:
            if shard.status == CHANGING:
                repair(state, shard)
                with_deferred_calls.append(shard)
            # Do not run the callbacks in `shard.after` while dependents of a finished job await
            # their update. If this thread took over that update, the call that ended the job could
            # return before the update is done.
            elif shard.after and not state.dependencies.pending:
                with_deferred_calls.append(shard)
        into = begin()
        journal = shards[0].journal
        for shard in shards:
            dirty = shard.dirty
            if dirty is not None and dirty.touched:
                if journal is not None:
                    journal.add_to_next_record(dirty.release())
                dirty.move_to(into)
        if journal is not None:
            journal.behind.clear()

    hold_all(shards, collect_all)
    for shard in with_deferred_calls:
        shard.call_after()


def start_writing(state: State, *, threaded: bool) -> None:
    """Starts the writer. With its thread, operations journal their changes from now on. Without
    one, every call commits its changes."""
    writer = state.writer
    if state.reader.pager is not None:
        writer.after_commit = partial(drop_committed, state)
    for shard in state.shards.stored if threaded else ():
        assert shard.dirty is not None
        shard.dirty.notify_writer = partial(writer.shard_marked, shard.index)
        shard.journal = writer.journal
        if shard.dirty.touched:
            writer.shard_marked(shard.index)
    writer.session.start(records=threaded)
    writer.start(
        partial(collect, state),
        partial(count_marks, state),
        threaded=threaded,
        changed=partial(storage_changed, state),
    )


def count_marks(state: State) -> int:
    """Estimates how many changed rows the writer has yet to collect from the shards."""
    return sum(0 if shard.dirty is None else len(shard.dirty) for shard in state.shards.stored)


def storage_changed(state: State, problem: StorageError | None) -> None:
    """Tells listeners that writing fails, and why, or that it works again."""
    if not state.events.any:
        return
    details = {"reason": STORAGE_RECOVERED}
    if problem is not None:
        details = {"reason": STORAGE_FAILING, "error": str(problem)}
    state.events.publish_health(state.now(), details)


def open_storage(state: State) -> Callable[[], None]:
    """Opens the storage and restores its contents. From then on, the shards record their changes
    for the writer. Returns a function that completes the recovery; see `restore`.

    Raises `StorageError` if that fails; the storage is then closed again, and its jobs are
    unchanged. Raises `ValidationError`, before opening the storage, if it cannot keep values as
    large as `max_data_bytes` allows.
    """
    writer = state.writer
    if state.config.max_data_bytes > state.max_value_bytes:
        raise ValidationError(
            f"max_data_bytes must be at most {state.max_value_bytes:,} on {state.storage!r}, not "
            f"{state.config.max_data_bytes:,}"
        )
    # If loading runs out of memory, freeing this reserve leaves enough memory to close the storage
    # and report the error.
    reserve = bytes(4 * 1024 * 1024)
    session = writer.open(state.config.serializer.name)
    recovered = session.recovered
    start_scheduler = state.alarm.start
    try:
        # The scheduler thread must not see half recovered jobs. `MemoryEngine.open` starts it.
        state.alarm.start = lambda: None
        for shard in state.shards.stored:
            shard.dirty = Dirty(writer.marked, state.system_lead_ms)
        open_retention(state, recovered)
        state.processes.is_present = session.is_present
        recover = call_with_collector_paused(restore, state, recovered)
    except BaseException:
        del reserve
        writer.close_storage()
        raise

    def finish() -> None:
        call_with_collector_paused(recover)
        state.alarm.start = start_scheduler

    return finish


def close_shards(state: State) -> None:
    """Closes all shards at once, so that no push comes in later, and wakes all waiting callers, who
    get `ManagerClosedError`. May be called again after an exception."""

    def close() -> None:
        for shard in state.shards.shards:
            if shard.dirty is not None:
                _requeue_active_jobs(state, shard)
            _close_shard(shard)

    def close_deliveries() -> None:
        repair(state, state.shards.deliveries)
        _close_shard(state.shards.deliveries)

    hold_all(state.shards.shards, close)
    # This shard closes last, because closing the others can cancel a job, and so add a delivery.
    hold(state.shards.deliveries, close_deliveries)
    for shard in state.shards.shards:
        shard.call_after()


def _requeue_active_jobs(state: State, shard: Shard) -> None:
    """Requeues the shard's active jobs, so that closing the manager does not cost them an attempt.
    The runs of other processes stay, and the next owner finds out which of them continue.

    An interruption needs no repair: jobs that are left active are requeued when the file is next
    opened.
    """
    repair(state, shard)
    now = state.now()
    for queue in shard.queues.values():
        mark_last_counts(state, queue, now)
        for record in list(queue.active.values()):
            delivery = record.delivery
            assert delivery is not None
            if delivery.process:
                mark(queue, record)  # A prefetched job needs its lock in its own row now.
            else:
                requeue_run(state, queue, record, now, 0, started=delivery.begun)
    mark_prefetches_deleted(shard)


def disown_shards(state: State) -> None:
    """Called in a forked child: closes all shards without taking their locks, which a thread of the
    parent may have held."""
    for shard in state.shards.stored:
        shard.status = FORKED
        shard.lock = make_lock(f"forked shard {shard.index}", SHARD + shard.index)


def _close_shard(shard: Shard) -> None:
    shard.status = CLOSED
    for queue in shard.queues.values():
        queue.waiters.wake(len(queue.waiters))
        for waiter in queue.empty_waiters:
            waiter.wake()
    for watchers in shard.watched.values():
        for watcher in watchers:
            watcher.resolve(shard, "closed", None)
    shard.watched.clear()
