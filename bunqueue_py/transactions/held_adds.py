"""Adds that wait in memory until the application's transaction commits.

The call checks and encodes its jobs, gives them ids, and returns them as `HeldJob`s. It leaves a
`HeldAdd` with the transaction, which writes it at the commit; see `held_writes.py`.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from bunqueue_py.core.api.repeated_flows import FlowReader, add_unless_repeated
from bunqueue_py.core.engine.drafts import places_of
from bunqueue_py.core.engine.interface import Transaction
from bunqueue_py.core.job import Job, UncommittedJob
from bunqueue_py.core.model.checks import list_one_past_limit
from bunqueue_py.core.model.flow_node import FlowPlan, plan_flow
from bunqueue_py.core.model.job_record import Encoded
from bunqueue_py.core.model.options import MAX_BATCH, RESERVED_ID, JobSpec, copied_options
from bunqueue_py.core.model.rows import DATA, UNREAD, JobRow
from bunqueue_py.errors import BulkAddError, JobStateError
from bunqueue_py.transactions.uncommitted_jobs import (
    drafted_batch,
    drafted_flow,
    drafted_job,
    uncommitted_job,
)

if TYPE_CHECKING:
    from bunqueue_py.core.api.manager import Manager


class HeldJob(UncommittedJob):
    """The `Job` that a call returns if its add takes effect at a later commit."""

    __slots__ = ("_add", "_given", "_is_withdrawn", "_stored")
    _add: HeldAdd
    #: the options of the call
    _given: dict[str, Any]
    _is_withdrawn: bool
    #: What the engine has returned for this job. Until the commit, the write may still be undone.
    _stored: Job | None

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


class HeldAdd(ABC):
    """The jobs of one call, from the call until they are in their queues."""

    def __init__(self, manager: Manager) -> None:
        self.manager = manager
        #: the jobs as the caller has got them
        self.jobs: list[HeldJob] = []
        #: what to call once all adds of the transaction are written, unless this one has failed
        self.callbacks: list[Callable[[], object]] = []
        #: the jobs in the queue, by the ids with which they were held
        self.added: dict[str, Job] = {}
        #: how many databases have yet to commit
        self.open_transactions = 0
        #: whether one of those databases has rolled the call back
        self.is_dropped = False

    def hold(self, row: JobRow, options: dict[str, Any], *, is_id_final: bool = False) -> HeldJob:
        """Returns the caller's `Job` for a row of this call."""
        job = uncommitted_job(HeldJob, self.manager, row, self._id_in_queue, in_flow=is_id_final)
        job._add, job._given, job._is_withdrawn, job._stored = self, options, False, None
        self.jobs.append(job)
        return job

    def _id_in_queue(self, held_id: str) -> str:
        if held_id not in self.added:
            raise JobStateError(
                f"job {held_id} was added inside atomic() and is not in the queue: this call is "
                "possible only after the outermost block has committed. If that block has ended, "
                "the job was withdrawn or rolled back, or the log says why it could not be added. "
                "To wait for the job in the same block, pass depends_on=[job] instead of "
                "result_of(job) or job.id",
                job_id=held_id,
            )
        return self.added[held_id]._id

    def unwritten(self) -> list[HeldJob]:
        """Returns the jobs that are neither withdrawn nor written."""
        return [job for job in self.jobs if job._stored is None and not job._is_withdrawn]

    @abstractmethod
    def write(self, target: Transaction, reader: FlowReader) -> None:
        """Passes the unwritten jobs to `target`, and notes its answers in them."""

    def one_by_one(self) -> Iterator[Callable[[Transaction], None]]:
        """Yields a function for each job that can still be written alone after `write` has raised
        `BulkAddError`."""
        return iter(())

    def announce(self) -> None:
        """Makes each written job a snapshot of its job in the queue. Follows the commit."""
        for job in self.jobs:
            if (stored := job._stored) is not None:
                self.added[job._id] = stored
                job._find_in_queue()
                job._row, job._state, job._value = stored._row, stored._state, UNREAD
                job._duplicate = stored.duplicate


class HeldPush(HeldAdd):
    """A call that adds one job."""

    def write(self, target: Transaction, reader: FlowReader) -> None:
        _push(self.jobs[0], target)


class HeldBatch(HeldAdd):
    """A call that adds several jobs to one queue."""

    #: the positions of the jobs, each after those that it depends on
    order: Sequence[int]

    def _in_order(self) -> list[HeldJob]:
        jobs = (self.jobs[i] for i in self.order)
        return [job for job in jobs if job._stored is None and not job._is_withdrawn]

    def write(self, target: Transaction, reader: FlowReader) -> None:
        jobs = self.unwritten()
        try:
            push_together(jobs, target)
        except BulkAddError as error:
            accepted: list[Any] = error.accepted
            ids = {job._id for job in self._in_order()[: len(accepted)]}
            for job, stored in zip((job for job in jobs if job._id in ids), accepted, strict=True):
                job._stored = stored
            raise

    def one_by_one(self) -> Iterator[Callable[[Transaction], None]]:
        return (partial(_push, job) for job in self._in_order())


class HeldFlows(HeldAdd):
    """A call that adds flows or a chain."""

    #: has a node for each job, at the same position
    plan: FlowPlan
    is_chain: bool

    def write(self, target: Transaction, reader: FlowReader) -> None:
        plan = self.plan
        job_of = dict(zip(map(id, plan.nodes), self.jobs, strict=True))
        if len(self.unwritten()) < len(plan):
            roots = [plan.nodes[i] for i in plan.roots if not self.jobs[i]._is_withdrawn]
            plan = plan_flow(roots, plan.what)
        for node in plan.nodes:
            node.options = _final_options(job_of[id(node)], {})
        add = partial(target.add_flows, chain=self.is_chain)
        written = add_unless_repeated(reader, plan, self.is_chain, add)
        for node, stored in zip(plan.nodes, written, strict=True):
            job = job_of[id(node)]
            # A flow that was sent again lacks a job that is deleted by now.
            job._stored = stored or Job.of(self.manager, job._row, job._state)


def _data(job: HeldJob) -> Encoded:
    return Encoded(job._row[DATA] or b"")


def _final_options(job: HeldJob, in_batch: dict[int, JobSpec]) -> dict[str, Any]:
    """Returns the options for the engine. Jobs in `depends_on` are replaced only now, since a held
    job that has turned out to be a duplicate has changed its id. `in_batch` has the specs of the
    jobs that are written together with this one, by `id(job)`."""
    final = {**job._given, RESERVED_ID: job._id}
    if "depends_on" in final:
        final["depends_on"] = [
            in_batch.get(id(each)) or _final_id(each) for each in final["depends_on"]
        ]
    return final


def _final_id(dependency: object) -> object:
    job = getattr(dependency, "_stored", None) or dependency
    return getattr(job, "_id", job)


def _push(job: HeldJob, target: Transaction) -> None:
    job._stored = target.push(job.queue, _data(job), job.name, _final_options(job, {}))


def push_together(jobs: Sequence[HeldJob], target: Transaction) -> None:
    """Writes jobs of one queue in one call."""
    specs = {id(job): JobSpec(job.name, _data(job)) for job in jobs}
    for job in jobs:
        specs[id(job)].options = _final_options(job, specs)
    written = target.push_batch(jobs[0].queue, list(specs.values()))
    for job, stored in zip(jobs, written, strict=True):
        job._stored = stored


class HoldingTransaction:
    """The `Transaction` that writes nothing. It passes the jobs of each call to `keep`, which may
    refuse them by raising."""

    def __init__(self, manager: Manager, keep: Callable[[HeldAdd], None]) -> None:
        manager.backend.check_open()
        self._manager = manager
        self._keep = keep
        self._context = manager.backend.draft_context()

    def push(self, queue: str, data: Any, name: str, options: dict[str, Any]) -> Job:
        add = HeldPush(self._manager)
        row, _ = drafted_job(self._context, queue, data, name, options.copy())
        job = add.hold(row, copied_options(options))
        self._keep(add)
        return job

    def push_batch(self, queue: str, specs: Iterable[JobSpec | tuple[str, Any]]) -> list[Job]:
        add = HeldBatch(self._manager)
        entries = list_one_past_limit(MAX_BATCH, specs, "jobs")
        drafts, add.order = drafted_batch(self._context, queue, entries)
        for (row, _), entry in zip(drafts, entries, strict=True):
            add.hold(row, copied_options(entry.options) if isinstance(entry, JobSpec) else {})
        _replace_specs_by_jobs(add.jobs, entries)
        self._keep(add)
        return list(add.jobs)

    def add_flows(self, plan: FlowPlan, *, chain: bool) -> list[Job]:
        add = HeldFlows(self._manager)
        rows = [row for row, _ in drafted_flow(self._context, plan, chain=chain)]
        add.plan = plan.with_data(Encoded(row[DATA] or b"") for row in rows)
        add.is_chain = chain
        may_exist = bool(plan.keyed_ends(chain))
        for row, node in zip(rows, add.plan.nodes, strict=True):
            add.hold(row, node.options, is_id_final=not may_exist)
        self._keep(add)
        return list(add.jobs)


def _replace_specs_by_jobs(jobs: list[HeldJob], entries: list[Any]) -> None:
    """Makes `depends_on` name the jobs of a batch instead of the caller's specs."""
    linked = [job._given for job in jobs if job._given.get("depends_on")]
    places = places_of(entries) if linked else {}
    for options in linked:
        options["depends_on"] = [
            jobs[places[id(each)]] if id(each) in places else each for each in options["depends_on"]
        ]
