"""Writes held adds through the application's connection, just before its transaction commits.

These are the transaction's last statements, so it never waits for one of the application's rows
while it holds a job's lock. All such transactions lock their keys in the same order. Two of them
therefore cannot deadlock over their jobs, and a key is locked only for the length of a commit.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from itertools import groupby
from typing import Any, cast

from bunqueue_py.core.engine.interface import Transaction
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.rows import DATA
from bunqueue_py.errors import BulkAddError, StorageError
from bunqueue_py.postgres.connection import parameter, psycopg
from bunqueue_py.postgres.push import TransactionAdder, ask
from bunqueue_py.transactions.held_adds import HeldAdd, HeldFlows, HeldJob, HeldPush, push_together

TRIES = 3
"""How often the adds are written if the server ends them for a deadlock. That takes a transaction
that keeps no order, as in `joining`, or a job that is reached both by its custom id and its key."""

_JOBS_PER_CALL = 1000
_SMALL_BYTES = 64 * 1024
_LOCKING_OPTIONS = ("custom_id", "deduplication", "group_limit", "depends_on")

_Write = tuple[HeldAdd, TransactionAdder]


def write_before_commit(
    connection: Any, adds: Sequence[tuple[HeldAdd, Transaction]]
) -> Callable[[], None]:
    """Writes each add through its manager's `Transaction`, in order. After an error, the caller
    must roll back. Returns a function that wakes the workers, to be called after the commit."""
    writes = cast(Sequence[_Write], adds)
    jobs = [(job, adder) for add, adder in writes for job in add.unwritten()]
    if any(job._given.get(option) for job, _ in jobs for option in _LOCKING_OPTIONS):
        _write_with_locks(connection, writes, jobs)
    else:
        _write(writes)

    def wake_workers() -> None:
        for adder in {adder for _, adder in writes}:
            if adder.notes and not adder._engine.is_closed:
                adder._engine.db.on_notes(adder.notes)

    return wake_workers


def _write_with_locks(
    connection: Any, writes: Sequence[_Write], jobs: Sequence[tuple[HeldJob, TransactionAdder]]
) -> None:
    # Django defers its foreign keys, whose checks would lock the application's rows after our keys.
    _execute(connection, "set constraints all immediate; savepoint bunqueue_adds")
    for tries_left in reversed(range(TRIES)):
        try:
            _lock_keys(connection, jobs)
            _write(writes)
            return
        except StorageError as error:
            if not tries_left or not isinstance(error.__cause__, psycopg.errors.DeadlockDetected):
                raise
        _execute(connection, "rollback to savepoint bunqueue_adds")
        for job, _ in jobs:
            job._stored = None


def _execute(connection: Any, statements: str) -> None:
    with psycopg.Cursor(connection) as cursor:
        cursor.execute(statements.encode(), prepare=False)


def _lock_keys(connection: Any, jobs: Sequence[tuple[HeldJob, TransactionAdder]]) -> None:
    keys: dict[str, set[tuple[str, str]]] = defaultdict(set)
    groups: dict[str, set[tuple[str, str | None]]] = defaultdict(set)
    for job, adder in jobs:
        schema = adder._engine.storage.schema
        if job.custom_id is not None:
            keys[schema].add((job.queue, job.custom_id))
        if job.deduplication_key is not None:
            keys[schema].add((job.queue, job.deduplication_key))
        if job._given.get("group_limit"):
            groups[schema].add((job.queue, job.group))
    as_json = "convert_from(%s, 'UTF8')::jsonb"
    for schema in sorted({*keys, *groups}):
        units = [{"queue": queue, "extras": {"group": group}} for queue, group in groups[schema]]
        call = f'select "{schema}".lock_for_adds({as_json}, {as_json})::text'
        ask(connection, call, parameter(list(keys[schema])), parameter(units))


def _write(writes: Sequence[_Write]) -> None:
    for _, adder in writes:
        adder.notes = []
    flows = _WrittenFlows()
    try:
        for adds, adder in _in_calls(writes):
            if len(adds) > 1:
                push_together([add.jobs[0] for add in adds], adder)
            else:
                adds[0].write(adder, flows.read_through(adder))
                flows.note(adds[0])
    except BulkAddError as error:
        # No job is accepted, since the whole transaction is rolled back.
        raise error.__cause__ or error from None


def _in_calls(writes: Sequence[_Write]) -> Iterator[tuple[list[HeldAdd], TransactionAdder]]:
    """Yields the adds of each statement. Consecutive single jobs of one queue share a statement,
    which shortens the time for which keys are locked."""

    def kind(write: _Write) -> tuple[TransactionAdder, object]:
        add, adder = write
        job = add.jobs[0]
        is_small = isinstance(add, HeldPush) and len(job._row[DATA] or b"") <= _SMALL_BYTES
        return adder, job.queue if is_small and not job.depends_on else add

    for (adder, _), same in groupby(writes, kind):
        adds = [add for add, _ in same]
        for start in range(0, len(adds), _JOBS_PER_CALL):
            yield adds[start : start + _JOBS_PER_CALL], adder


class _WrittenFlows:
    """The `FlowReader` that also finds the flows of this transaction, which the manager's own
    connections cannot see yet."""

    def __init__(self) -> None:
        self._by_id: dict[str, Job] = {}
        self._by_custom_id: dict[tuple[str, str, str], Job] = {}
        self._adder: TransactionAdder

    def read_through(self, adder: TransactionAdder) -> _WrittenFlows:
        """Chooses the schema that the next calls are about."""
        self._adder = adder
        return self

    def note(self, add: HeldAdd) -> None:
        schema = self._adder._engine.storage.schema
        for job in add.jobs if isinstance(add, HeldFlows) else ():
            if (stored := job._stored) is not None:
                self._by_id[stored._id] = stored
                if stored.custom_id is not None:
                    self._by_custom_id[schema, stored.queue, stored.custom_id] = stored

    def get_by_custom_id(self, queue: str, custom_id: str, /) -> Job | None:
        engine = self._adder._engine
        written = self._by_custom_id.get((engine.storage.schema, queue, custom_id))
        return written or engine.get_by_custom_id(queue, custom_id)

    def get_many(self, job_ids: Sequence[str], /) -> list[Job]:
        written = [self._by_id[job_id] for job_id in job_ids if job_id in self._by_id]
        return written or self._adder._engine.get_many(job_ids)
