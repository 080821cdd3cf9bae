"""The only code that takes a shard's lock, and that waits for the storage afterwards.

`transact` makes every change and journals it, and `transact_all` does so for several shards. `read`
is for reads, and `hold` for bookkeeping.

Ctrl-C or `MemoryError` can interrupt a change between any two steps. `transact` therefore sets
the shard's status to `CHANGING` during the change. If the status is still set when the lock is
next taken, `rebuild` repairs the shard from its job records. The work under a lock is passed in
as a function, because Ctrl-C could make a context manager that is written in Python keep the
lock.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from operator import attrgetter
from typing import Final, Literal, TypeVar

from bunqueue_py.core.memory.ops.rebuild import rebuild
from bunqueue_py.core.memory.persistence.journaling import journal_shard, journal_shards
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.shard import CHANGING, FORKED, OPEN, Shard
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.patience import MAY_WAIT
from bunqueue_py.core.util.forks import notice, unforked
from bunqueue_py.core.util.locks import contention
from bunqueue_py.core.util.threads import library_thread
from bunqueue_py.core.writer import Recorder
from bunqueue_py.errors import BunqueueError, StorageError

T = TypeVar("T")

Ending = Literal["wait", "ends_run", "no_wait", "defer"]
"""How `transact` saves the change."""

WAIT: Final = "wait"
"""Journal the change, run the shard's callbacks, and wait for the storage if necessary. Raise
`StorageError` if the change cannot be saved, and refuse it if that is known beforehand."""
ENDS_RUN: Final = "ends_run"
"""Like `WAIT`, but never refuse the change, because a handler has done the work already."""
NO_WAIT: Final = "no_wait"
"""Journal the change and run the callbacks, but never wait. For event loops and the scheduler."""
DEFER: Final = "defer"
"""Leave the journal and the callbacks to the next transaction or commit. For a caller that holds
another lock or is loading the file, and for a change that need not survive a kill."""

_index = attrgetter("index")


def transact(state: State, shard: Shard, change: Callable[[int], T], ending: Ending = WAIT) -> T:
    """Calls `change(now)` under the shard's lock, saves what it has changed, and returns its
    result. Raises `ManagerClosedError` if the manager is closed.

    `change` may raise a `BunqueueError` only before its first change. After any other exception
    the shard is rebuilt. If `change` calls `require_commit`, the transaction waits until the change
    is on disk. Otherwise it waits only while the writer is too far behind. If `change` sets
    `shard.follow_up`, that function is called just after the release of the lock, and the ending
    covers its changes too.
    """
    if not unforked[0]:
        notice()
    is_stored = state.is_stored
    if is_stored and ending == WAIT and state.writer.troubled:
        check_storage_writable(state, durable=False)
    with shard.lock:
        if shard.status != OPEN:
            _refuse_or_repair(state, shard)
        shard.status = CHANGING
        try:
            result = change(state.now())
        except BunqueueError:
            shard.status = OPEN
            raise
        shard.status = OPEN
        follow_up = shard.follow_up
        shard.follow_up = None
        durable_id = shard.durable_id
        if durable_id is not None:
            shard.durable_id = None
            commit = next_commit(state)
        elif shard.journal is not None and shard.journal.behind and ending != DEFER:
            journal_shard(shard.journal, shard)
    if follow_up is not None:
        follow_up()
    if ending == DEFER:
        return result
    if shard.after:
        shard.call_after()
    if state.alarm.needs_start:
        state.alarm.start()
    if is_stored and ending != NO_WAIT:
        if durable_id is not None:
            _wait_for_disk(state, commit, durable_id)
        else:
            # This is `wait_for_writer`, inlined because every job passes here three times.
            if has_unjournaled_changes(shard):
                save_changes(state)
            state.writer.wait_for_writer()
    return result


def transact_all(
    state: State, shards: Iterable[Shard], change: Callable[[int], T], ending: Ending = WAIT
) -> T:
    """Calls `change(now)` under the locks of one or more shards, as a single transaction: no commit
    or journal record has only a part of the change. See `transact`."""
    first, *others = sorted(shards, key=_index)

    def change_all(now: int) -> T:
        result = change(now)
        # The outermost transaction, that of `first`, does the ending for all shards.
        for shard in others:
            first.durable_id = shard.durable_id or first.durable_id
            first.follow_up = shard.follow_up or first.follow_up
            shard.durable_id = shard.follow_up = None
            if shard.after:
                first.after.append(shard.call_after)
        return result

    def lock_and_call(shard: Shard, inner: Callable[[int], T], _: int) -> T:
        return transact(state, shard, inner, DEFER)

    nested = change_all if others else change
    for shard in reversed(others):
        nested = partial(lock_and_call, shard, nested)
    return transact(state, first, nested, ending)


def require_commit(shard: Shard, job_id: str) -> None:
    """Makes the current transaction wait until its change is on disk, if there is a file. If
    writing fails, the transaction raises a `StorageError` with `accepted=True` that names the job;
    the change then stays in memory and is written later."""
    if shard.dirty is not None:
        shard.durable_id = job_id


def commit_if_durable(record: JobRecord) -> None:
    """Makes the current transaction wait for the disk if the job is durable."""
    if record.options.durable:
        require_commit(record.queue.shard, record.id)


def read(state: State, shard: Shard, look: Callable[[int], T]) -> T:
    """Calls `look(now)` under the shard's lock, and returns its result. `look` changes no job.
    Raises `ManagerClosedError` if the manager is closed."""
    if not unforked[0]:
        notice()
    with shard.lock:
        if shard.status != OPEN:
            _refuse_or_repair(state, shard)
            if shard.journal is not None:
                journal_shard(shard.journal, shard)
        return look(state.now())


def hold(shard: Shard, call: Callable[[], T]) -> T:
    """Calls `call` under the shard's lock, even if the shard is closed or half changed. For
    bookkeeping that must always work: lines of waiters, statistics, and the storage's writer."""
    with shard.lock:
        return call()


def hold_all(shards: Iterable[Shard], call: Callable[[], T]) -> T:
    """Calls `call` under the locks of all these shards, even if they are closed or half changed."""
    for shard in sorted(shards, key=_index, reverse=True):
        call = partial(hold, shard, call)
    return call()


def contention_of(shard: Shard) -> Callable[[], bool]:
    """Returns a function that says, without blocking, whether a thread has the shard's lock."""
    return contention(shard.lock)


def repair(state: State, shard: Shard) -> None:
    """Rebuilds the shard if an exception has interrupted a change. The caller holds its lock."""
    if shard.status == CHANGING:
        shard.durable_id = shard.follow_up = None
        if shard is not state.shards.deliveries:
            rebuild(state, shard)
        elif state.reserved.tenant is not None:
            state.reserved.tenant.rebuild()
        shard.status = OPEN


def _refuse_or_repair(state: State, shard: Shard) -> None:
    shard.refuse()
    repair(state, shard)


def check_open(state: State) -> None:
    """Raises the error of a closed or forked manager. For operations that have no shard to lock."""
    shard = state.shards.shards[0]
    if shard.status != OPEN:
        shard.refuse()


def check_storage_writable(state: State, *, durable: bool) -> None:
    """Raises `StorageError` if a change could not be saved now. While commits fail, that is every
    durable change, and any other change once the journal is full. Called without a lock, before
    anything is changed."""
    # Check this first, so that a closed manager reports that it is closed and not a disk error.
    check_open(state)
    if not state.writer.troubled:
        return
    if durable:
        state.writer.refuse_durable()
    # An earlier owner may have accepted a resent change, so a refusal could be untrue.
    if not state.is_replay():
        state.writer.refuse_unless(journal_without_waiting(state))


def has_unjournaled_changes(shard: Shard) -> bool:
    """Whether a kill now might lose a change of any shard, since they all share one journal."""
    journal = shard.journal
    return journal is None or bool(journal.behind or journal.owed)


def wait_for_writer(state: State) -> None:
    """Calls `save_changes`, and then waits while the writer thread has too many changes left to
    write to the database file. Called without a lock."""
    if state.is_stored:
        if has_unjournaled_changes(state.shards.shards[0]):
            save_changes(state)
        state.writer.wait_for_writer()


def save_changes(state: State, *, accepted: bool = True) -> None:
    """Calls `journal_changes`, and raises a `StorageError` with that `accepted` if it fails. A
    thread that must not block only tries the journal, and gets no error."""
    if not _may_wait():
        journal_without_waiting(state)
    elif not journal_changes(state):
        raise state.writer.unsaved_error(accepted=accepted)


def save_report(state: State) -> None:
    """Calls `wait_for_writer` for a running job's progress or log line, but raises no
    `StorageError`, which would fail the job and waste its work."""
    with suppress(StorageError):
        wait_for_writer(state)


def _wait_for_disk(state: State, commit: int, job_id: str | None) -> None:
    try:
        state.writer.wait_committed(commit, job_id)
    except StorageError:
        journal_without_waiting(state)  # The change can still survive a kill.
        raise


def journal_changes(state: State) -> bool:
    """Saves all changes so far, so that they survive if the process is killed. Writes them to the
    journal or, if the journal is full or missing, waits until they are committed to the database
    file. Returns `False` if that commit fails. Called without a lock."""
    journal = state.shards.shards[0].journal
    if journal is None:
        return state.writer.commit_changes()
    is_journaled = not (journal.behind or journal.owed)
    return is_journaled or journal_without_waiting(state) or state.writer.commit_changes()


def journal_without_waiting(state: State) -> bool:
    """Journals all changes so far, if there is a journal. Returns `False` if there is no room."""
    first = state.shards.shards[0]
    if first.journal is None or try_to_journal(state, first.journal):
        return True
    if first.status == FORKED:
        # The write was refused because this process is a forked child. Raise, because the caller
        # would otherwise try to commit to the parent's file.
        first.refuse()
    return False


def try_to_journal(state: State, journal: Recorder) -> bool:
    """Journals all changes so far. Returns `False` if the journal has no room. Called without a
    lock, and never waits for the disk."""
    is_journaled = None
    while is_journaled is None:
        # Changes that the journal lacks are in two places: in the shards that `behind` lists, and
        # in `owed` once a commit has collected them. A commit fills `owed` and then clears
        # `behind`. So read `behind` first: in the opposite order, both could look empty.
        behind = list(journal.behind)
        if not behind and not journal.owed:
            return True
        shards = [state.shards.stored[index] for index in behind or [0]]
        is_journaled = hold_all(shards, partial(_repair_and_journal, state, journal, shards))
    return is_journaled


def _repair_and_journal(state: State, journal: Recorder, shards: Sequence[Shard]) -> bool | None:
    for shard in shards:
        repair(state, shard)
    if len(shards) == 1:
        return journal_shard(journal, shards[0])
    return journal_shards(journal, shards)


def _may_wait() -> bool:
    thread = library_thread()
    return MAY_WAIT.get() and (thread is None or not thread.never_waits)


def next_commit(state: State) -> int:
    """Returns the number of the commit that will include the changes marked so far, or 0 without a
    storage. Unlike `commit_to_await`, this does not depend on whether a job is durable."""
    return state.writer.next_commit if state.is_stored else 0


def flush(state: State, timeout_ms: int | None) -> None:
    state.outboxes.take_committed()
    state.writer.flush(timeout_ms)
