"""Adds that wait in memory until the application commits a transaction that the queue cannot join.

The call checks and encodes its jobs, gives them ids, and returns them as `HeldJob`s. It leaves a
`HeldAdd` with the transaction, which passes that object to `release` after its commit.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import groupby
from typing import TYPE_CHECKING, Any, cast

from bunqueue_py.core.api.adds import add_unless_repeated
from bunqueue_py.core.engine.drafts import places_of
from bunqueue_py.core.engine.interface import Transaction
from bunqueue_py.core.job import Job, UncommittedJob
from bunqueue_py.core.model.checks import list_one_past_limit
from bunqueue_py.core.model.flow_node import FlowPlan
from bunqueue_py.core.model.job_record import Encoded
from bunqueue_py.core.model.options import MAX_BATCH, RESERVED_ID, JobSpec, copied_options
from bunqueue_py.core.model.rows import DATA, ID, UNREAD, JobRow
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import BulkAddError, JobStateError, ManagerClosedError
from bunqueue_py.transactions.outbox import (
    drafted_batch,
    drafted_flow,
    drafted_job,
    uncommitted_job,
)

if TYPE_CHECKING:
    from bunqueue_py.core.api.base_manager import BaseManager
    from bunqueue_py.manager import QueueManager

_log = get_logger("bunqueue_py.jobs")

_MAX_LOGGED = 100
"""How many lost jobs of one call the log names."""


class HeldJob(UncommittedJob):
    """The `Job` that a call returns if its add takes effect at a later commit."""

    __slots__ = ("_add",)
    _add: HeldAdd

    @property
    def is_id_known(self) -> bool:
        """Whether `id` can be read, which it cannot while the job may be a duplicate."""
        return self._duplicate is not None

    def after_add(self, callback: Callable[[], object]) -> None:
        """Arranges a call for the time when the job is in its queue."""
        if self._add.added:  # Another thread has just ended the transaction.
            callback()
        else:
            self._add.callbacks.append(callback)


class HeldAdd:
    """The jobs of one call, from the call until they are in their queues."""

    def __init__(self, manager: BaseManager) -> None:
        self.manager = manager
        #: the jobs as the caller has got them
        self.jobs: list[HeldJob] = []
        #: what puts the jobs into their queues, and reports each of them to `note_added`
        self.write: Callable[[], None] = lambda: None
        #: what to call once all adds of the transaction are written, unless this one has failed
        self.callbacks: list[Callable[[], object]] = []
        #: the jobs in the queue, by the ids with which they were held
        self.added: dict[str, Job] = {}

    def hold(self, row: JobRow, *, is_id_final: bool = False) -> HeldJob:
        """Returns the caller's `Job` for a row of this call."""
        job = uncommitted_job(HeldJob, self.manager, row, self._id_in_queue, in_flow=is_id_final)
        job._add = self
        self.jobs.append(job)
        return job

    def _id_in_queue(self, held_id: str) -> str:
        if held_id not in self.added:
            raise JobStateError(
                f"job {held_id} was added inside atomic() and is not in the queue: this call is "
                "possible only after the outermost block has committed. If that block has ended, "
                "the job was rolled back, or the log says why it could not be added. To wait for "
                "the job in the same block, pass depends_on=[job] instead of result_of(job) or "
                "job.id",
                job_id=held_id,
            )
        return self.added[held_id]._id

    def note_added(self, held: Iterable[HeldJob], added: Iterable[Job]) -> None:
        """Makes each of the caller's jobs a snapshot of its job in the queue."""
        for job, stored in zip(held, added, strict=True):
            if stored is None:  # A flow that was sent again lacks a job that is deleted by now.
                stored = Job.of(self.manager, job._row, job._state)
            self.added[job._row[ID]] = stored
            job._find_in_queue()
            job._row, job._state, job._value = stored._row, stored._state, UNREAD
            job._duplicate = stored.duplicate

    def log_lost_jobs(self, error: Exception) -> None:
        lost = [job for job in self.jobs if job._manager is not self.manager]
        names = [f"{job._id} {job.name!r} of {job.queue!r}" for job in lost[:_MAX_LOGGED]]
        _log.error(
            "the transaction has committed, but adding %d of its jobs has failed: %s",
            len(lost),
            ", ".join(names),
            exc_info=error,
        )


def release(adds: Sequence[HeldAdd]) -> Exception | None:
    """Adds the jobs of a committed transaction. An error stops nothing, and the first is returned.

    All jobs are written before any callback runs. Callbacks run the application's code, which may
    take long, or may wait for a later job of the transaction.
    """
    errors: list[Exception] = []
    callbacks: list[Callable[[], object]] = []
    for manager, adds_of_manager in groupby(adds, lambda add: add.manager):
        writer = _Writer(manager)
        for add in adds_of_manager:
            try:
                writer.write(add)
            except Exception as error:
                add.log_lost_jobs(error)
                errors.append(error)
            else:
                callbacks += add.callbacks
            callbacks.append(partial(manager._added_at_commit, list(add.added.values())))
        errors += _errors_of([writer.close])
    return next(iter([*errors, *_errors_of(callbacks)]), None)


class _Writer:
    """Writes the adds of one manager. If the application has closed that manager before the commit,
    as at the end of `with QueueManager(path):`, this opens its storage once more."""

    def __init__(self, manager: BaseManager) -> None:
        self._manager = manager
        self._reopened: QueueManager | None = None

    def write(self, add: HeldAdd) -> None:
        try:
            add.write()
            return
        except ManagerClosedError:
            self._reopened = self._reopened or cast("QueueManager", self._manager)._reopen()
            if self._reopened is None or add.added:
                raise
        add.manager = self._reopened
        try:
            add.write()
        finally:
            add.manager = self._manager

    def close(self) -> None:
        if self._reopened is not None:
            self._reopened.close()


def _errors_of(calls: Iterable[Callable[[], object]]) -> list[Exception]:
    """Makes all calls, and returns what they have raised."""
    errors = []
    for call in calls:
        try:
            call()
        except Exception as error:
            errors.append(error)
    return errors


class HoldingTransaction:
    """The `Transaction` that writes nothing. It passes the jobs of each call to `keep`, which may
    refuse them by raising."""

    def __init__(self, manager: BaseManager, keep: Callable[[HeldAdd], None]) -> None:
        manager.backend.check_open()
        self._manager = manager
        self._keep = keep
        self._context = manager.backend.draft_context()

    def push(self, queue: str, data: Any, name: str, options: dict[str, Any]) -> Job:
        add = HeldAdd(self._manager)
        row, _ = drafted_job(self._context, queue, data, name, options.copy())
        job = add.hold(row)
        add.write = partial(_write_job, job, copied_options(options))
        self._keep(add)
        return job

    def push_batch(self, queue: str, specs: Iterable[JobSpec | tuple[str, Any]]) -> list[Job]:
        add = HeldAdd(self._manager)
        entries = list_one_past_limit(MAX_BATCH, specs, "jobs")
        drafts, order = drafted_batch(self._context, queue, entries)
        for row, _ in drafts:
            add.hold(row)
        add.write = partial(_write_batch, add, queue, _options_of_batch(entries, add.jobs), order)
        self._keep(add)
        return list(add.jobs)

    def add_flows(self, plan: FlowPlan, *, chain: bool) -> list[Job]:
        add = HeldAdd(self._manager)
        may_exist = bool(plan.keyed_ends(chain))
        for row, _ in drafted_flow(self._context, plan, chain=chain):
            add.hold(row, is_id_final=not may_exist)
        add.write = partial(_write_flow, add, plan.with_data(map(_data, add.jobs)), chain)
        self._keep(add)
        return list(add.jobs)


def _options_of_batch(entries: list[Any], jobs: list[HeldJob]) -> list[dict[str, Any]]:
    """Returns a copy of each entry's options, in which jobs replace the specs in `depends_on`."""
    copies = [copied_options(each.options) if isinstance(each, JobSpec) else {} for each in entries]
    linked = [options for options in copies if options.get("depends_on")]
    places = places_of(entries) if linked else {}
    for options in linked:
        options["depends_on"] = [
            jobs[places[id(each)]] if id(each) in places else each for each in options["depends_on"]
        ]
    return copies


def _data(job: HeldJob) -> Encoded:
    return Encoded(job._row[DATA] or b"")


def _final_options(
    job: HeldJob, options: dict[str, Any], in_batch: dict[int, JobSpec]
) -> dict[str, Any]:
    """Returns the options for the engine. Jobs in `depends_on` are replaced only now, since a held
    job that has turned out to be a duplicate has changed its id. `in_batch` has the specs of the
    jobs that the same call adds, by `id(job)`."""
    final = {**options, RESERVED_ID: job._id}
    if "depends_on" in options:
        final["depends_on"] = [
            in_batch.get(id(each)) or getattr(each, "_id", each) for each in options["depends_on"]
        ]
    return final


def _write_job(job: HeldJob, options: dict[str, Any]) -> None:
    add = job._add
    final = _final_options(job, options, {})
    add.note_added([job], [add.manager.backend.push(job.queue, _data(job), job.name, final)])


def _write_batch(
    add: HeldAdd, queue: str, options: list[dict[str, Any]], order: Sequence[int]
) -> None:
    specs = {id(job): JobSpec(job.name, _data(job)) for job in add.jobs}
    for job, own in zip(add.jobs, options, strict=True):
        specs[id(job)].options = _final_options(job, own, specs)
    try:
        add.note_added(add.jobs, add.manager.backend.push_batch(queue, list(specs.values())))
    except BulkAddError as error:
        accepted: list[Any] = error.accepted
        add.note_added([add.jobs[i] for i in sorted(order[: len(accepted)])], accepted)
        # The caller has committed and cannot add the rest anymore, so try each of those jobs.
        rest = [partial(_write_job, add.jobs[i], options[i]) for i in order[len(accepted) :]]
        if errors := _errors_of(rest):
            raise errors[0] from None


def _write_flow(add: HeldAdd, plan: FlowPlan, chain: bool) -> None:
    for node, job in zip(plan.nodes, add.jobs, strict=True):
        node.options = _final_options(job, node.options, {})
    engine = add.manager.backend
    write = partial(engine.add_flows, chain=chain)
    add.note_added(add.jobs, add_unless_repeated(engine, plan, chain, write))


class JoinedTransaction:
    """Writes jobs through a `Transaction` of the engine, but returns them as `HeldJob`s. Otherwise
    a caller could wait for a duplicate's result, which its own transaction keeps from starting."""

    def __init__(
        self, manager: BaseManager, joined: Transaction, keep: Callable[[HeldAdd], None]
    ) -> None:
        self._manager = manager
        self._joined = joined
        self._keep = keep

    def push(self, queue: str, data: Any, name: str, options: dict[str, Any]) -> Job:
        return self._held([self._joined.push(queue, data, name, options)])[0]

    def push_batch(self, queue: str, specs: Iterable[JobSpec | tuple[str, Any]]) -> list[Job]:
        try:
            return self._held(self._joined.push_batch(queue, specs))
        except BulkAddError as error:
            accepted: list[Any] = error.accepted
            error.accepted = list(self._held(accepted))
            raise

    def add_flows(self, plan: FlowPlan, *, chain: bool) -> list[Job]:
        return self._held(self._joined.add_flows(plan, chain=chain))

    def _held(self, written: list[Job]) -> list[Job]:
        add = HeldAdd(self._manager)
        for stored in written:
            job = add.hold(stored._row, is_id_final=True)
            job._state, job._duplicate = stored._state, stored.duplicate
        add.write = partial(add.note_added, add.jobs, written)
        self._keep(add)
        return list(add.jobs)
