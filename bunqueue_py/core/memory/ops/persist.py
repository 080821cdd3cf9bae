"""The engine's use of its storage: opening it, passing changes to the writer, and closing it."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from bunqueue_py.core.memory.ops.cleanup import open_retention
from bunqueue_py.core.memory.ops.dependencies import dependency_status
from bunqueue_py.core.memory.ops.locking import (
    DEFER,
    check_open,
    hold,
    hold_all,
    repair,
    transact,
    wait_for_writer,
)
from bunqueue_py.core.memory.ops.look_up import completed_on_file
from bunqueue_py.core.memory.ops.marks import mark, mark_last_counts, mark_prefetches_deleted
from bunqueue_py.core.memory.ops.outcomes import requeue_run
from bunqueue_py.core.memory.ops.payloads import drop_committed
from bunqueue_py.core.memory.ops.restore import restore
from bunqueue_py.core.memory.shard.dirty import Dirty
from bunqueue_py.core.memory.shard.shard import CHANGING, CLOSED, FORKED, Shard
from bunqueue_py.core.memory.state import (
    ALIAS_KIND,
    DELETED_BY_ADDS,
    GONE,
    OUTBOX_KIND,
    RECEIPT_KIND,
    State,
)
from bunqueue_py.core.model.events import STORAGE_FAILING, STORAGE_RECOVERED
from bunqueue_py.core.storage import BeginCommit
from bunqueue_py.core.util.cpython import call_with_collector_paused
from bunqueue_py.core.util.locks import SHARD, make_lock
from bunqueue_py.errors import StorageError, ValidationError

# -- persist ---------------------------------------------------------------------------------------
# The engine's use of its storage: opening it, passing changes to the writer, and closing all shards
# at the end.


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


# -- outbox ----------------------------------------------------------------------------------------
# Imports jobs exactly once from an outbox, which is a table in the application's database.
#
# The jobs of an outbox row are saved in the same commit as a *receipt*, which records that the row
# was imported. The outbox row is deleted after that, and the receipt last. So whenever a process
# dies, a row without a receipt has not been enqueued.


MAX_ALIASES = 10_000


def register_outbox(state: State, database: str) -> str:
    check_open(state)
    outboxes = state.outboxes
    outboxes.load_relay()
    if database == outboxes.name:
        raise ValidationError(
            "this connection is to the queue's own file: keep the application's tables in another"
        )
    if not os.path.exists(database):
        raise StorageError(
            f"the process that owns the queue cannot find the database {database!r}, so it could "
            "not take jobs from it: give all processes access to that file under the same path"
        )
    if database not in outboxes.databases:
        _store(state, OUTBOX_KIND, [database], True)
        state.writer.flush()
        outboxes.databases.add(database)
    return outboxes.name


def leave_deletion_to_adds(state: State, database: str) -> None:
    if database not in state.outboxes.deleted_by_adds:
        _store(state, OUTBOX_KIND, [database], DELETED_BY_ADDS)
        state.outboxes.deleted_by_adds[database] = []
        wait_for_writer(state)


def watch_outbox(state: State, database: str, row_id: str, has_sequence: bool) -> list[str]:
    check_open(state)
    state.outboxes.load_relay()
    state.outboxes.watch(database, row_id)
    if has_sequence:
        state.outboxes.take_others(database)
    taken = state.outboxes.deleted_by_adds.get(database, [])
    if taken:
        state.outboxes.deleted_by_adds[database] = []
    return taken


def id_in_queue(state: State, job_id: str) -> str | None:
    check_open(state)
    if job_id not in state.outboxes.ids:
        state.outboxes.take_committed()
    is_known = completed_on_file(state, [job_id]) or dependency_status(state, job_id).kind != GONE
    return state.outboxes.ids.get(job_id, job_id if is_known else None)


def drop_receipts(state: State, database: str, row_ids: set[str]) -> None:
    """Deletes the receipts that keep these outbox rows from being imported twice. Called once the
    rows' deletion from the outbox has been committed."""
    outboxes = state.outboxes
    # If a row's job duplicated an existing job, the application knows only the row's id. Store the
    # existing job's id under the row's id, so that it can be found after a restart.
    for row_id in row_ids:
        if outboxes.ids.get(row_id, row_id) != row_id:
            _store(state, ALIAS_KIND, [row_id], outboxes.ids[row_id])
            outboxes.stored_aliases.add(row_id)
    while len(outboxes.stored_aliases) > MAX_ALIASES:
        _store(state, ALIAS_KIND, [outboxes.stored_aliases.pop(0)], None)
    _store(state, RECEIPT_KIND, row_ids, None)
    outboxes.receipts.get(database, set()).difference_update(row_ids)


def _store(state: State, kind: str, keys: Iterable[str], body: Any) -> None:
    shard = state.shards.shards[0]

    def store(_: int) -> None:
        if shard.dirty is not None:
            for key in keys:
                shard.dirty.mark_metadata(kind, key, body)

    transact(state, shard, store, DEFER)
