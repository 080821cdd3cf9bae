"""`JobRecord`, the live job in memory.

Only its transition methods assign `state`. They set what the new state needs before that
assignment, and delete what only the old state needed (its delivery, its failure) after it. So the
record is valid in the state that it names even if an exception such as Ctrl-C interrupts them.

Guarded by its shard's lock; users never get one.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache
from types import SimpleNamespace
from typing import Any, Generic, NamedTuple, Protocol

from typing_extensions import TypeVar

from bunqueue_py.core.model.cancellation import Cancellation, Holder
from bunqueue_py.core.model.deduplication import AnyDedupPolicy
from bunqueue_py.core.model.failure import CANCELLED_REASONS, Failure, shared, shared_failure
from bunqueue_py.core.model.links import Links, LinksRow, links_from
from bunqueue_py.core.model.options import Options, PerJobOptions
from bunqueue_py.core.model.steps import JobSteps, StepState
from bunqueue_py.types import FailureReason

TINY_BYTES = 256
"""A payload of up to this length stays with its record. Leaving it to the file would save too
little memory to be worth a read."""


class OnDisk:
    """Stands for the committed payload of a job. It has that payload's length.

    `prefetched` is the payload, if it was read together with that of an earlier job in the queue.
    """

    __slots__ = ("prefetched", "size")

    def __init__(self, size: int) -> None:
        self.size = size
        self.prefetched: bytes | None = None

    def __len__(self) -> int:
        return self.size


class PendingCopy(OnDisk):
    """Stands for the payload of the job `source_id`, until the next commit copies that payload.
    The writer gets the bytes from `read`, which may raise `StorageError`. If the payload is lost,
    `read` calls its argument with a message for the log, and returns zeros."""

    __slots__ = ("read", "source_id")

    def __init__(
        self, size: int, source_id: str, read: Callable[[Callable[[str], None]], bytes]
    ) -> None:
        super().__init__(size)
        self.source_id = source_id
        self.read = read


def in_memory(data: bytes | OnDisk) -> bytes:
    """Returns `data` as bytes. The caller must know that the payload is in memory."""
    assert isinstance(data, bytes), "the payload is only in the file"
    return data


class Encoded:
    """Job data or a result as its bytes, or the error that encoding it raised. An asynchronous add
    passes its data on in this form, and the owner of a shared file sees all data so."""

    __slots__ = ("data", "error")

    def __init__(self, data: bytes, error: BaseException | None = None) -> None:
        self.data = data
        self.error = error

    def dumps(self) -> bytes:
        """Returns the bytes, or raises the error of the sender's serializer."""
        if self.error is not None:
            raise self.error
        return self.data


PENDING, BLOCKED, ACTIVE, COMPLETED, FAILED, CANCELLED, REMOVED = range(7)
UNSUCCESSFUL = (FAILED, CANCELLED)
ENDED = (COMPLETED, FAILED, CANCELLED)
STATE_NAMES = ("pending", "blocked", "active", "completed", "failed", "cancelled", "removed")
NOWHERE = -1
"""The `key` of a record that is neither ready nor delayed."""

BLOCKED_STEP = "waiting-children"
"""The name of the state BLOCKED in timelines."""

STILL_BLOCKED = -1
"""In place of a timeline: the job has waited for other jobs since it was added."""

MAX_RETIRED = 8
MAX_ATTEMPT_HISTORY = 50


class NamedQueue(Protocol):
    """All that code outside the memory engine knows of a record's queue."""

    @property
    def name(self) -> str: ...


QueueT = TypeVar("QueueT", bound=NamedQueue, default=NamedQueue, covariant=True)


class IllegalTransition(RuntimeError):
    """A state change that no job can make. This is a bug in the library."""


class Silence(NamedTuple):
    """The time since the renewal that made a lease last until `expires_ms`. Up to `checked_ms`, the
    engine has been running for `counted_ms` of that time."""

    expires_ms: int
    checked_ms: int
    counted_ms: int


class RunLock(NamedTuple):
    """What is stored of a run of a connected process, so that the run can continue under the next
    owner of the file. `worker` is the `Holder.number`, or `None` for a pulled job."""

    token: str
    process: int
    owner: str | None
    worker: int | None
    lease_ms: int | None


@dataclass(slots=True, init=False, repr=False, eq=False)
class Delivery(Generic[QueueT]):
    """One run of a job, handed to a worker.

    - `token`: names the run in later calls.
    - `owner`: its lock owner, the name of its worker.
    - `lease_ms`, `expires_ms`: length and end of its lock; `None` if it was pulled without one.
    - `deadline_ms`: the time of its entry in the shard's deadlines. A renewed lease expires later.
    - `process`: the number of the connected process that holds it, or 0.
    - `begun`: whether its handler was called. The only field that may be set without the lock.

    These are set only where they are needed:

    - `beat_ms`, `suspected_ms`: without a lock, the last heartbeat, and since when the stall check
      has suspected the run (`None`: it does not).
    - `before_ms`: when the previous run of the job started.
    - `silence`: after the lease of a worker has run out, how long that worker has been silent.
    - `unlisted_ms`: since when the heartbeats of its process have left it out.
    - `saved_report`: the run's last report of progress.
    """

    deadline_ms: int | None
    beat_ms: int
    before_ms: int
    cancellation: Cancellation
    saved_report: tuple[object, ...]
    silence: Silence
    suspected_ms: int | None
    unlisted_ms: int | None

    record: JobRecord[QueueT]
    token: str
    owner: str | None
    lease_ms: int | None
    expires_ms: int | None
    process: int
    begun: bool
    timeout_ms: int | None

    # There is no `__init__`, because calling it costs more than a call of `new_delivery`.


def new_delivery(
    record: JobRecord[QueueT],
    token: str,
    owner: str | None,
    lease_ms: int | None,
    expires_ms: int | None,
    begun: bool,
    process: int = 0,
) -> Delivery[QueueT]:
    """Creates a delivery without a timeout."""
    delivery: Delivery[QueueT] = Delivery()
    delivery.record = record
    delivery.token = token
    delivery.owner = owner
    delivery.lease_ms = lease_ms
    delivery.expires_ms = delivery.deadline_ms = expires_ms
    delivery.process = process
    delivery.begun = begun
    delivery.timeout_ms = None
    return delivery


def lock_of(delivery: Delivery) -> RunLock:
    """Returns what is stored of the run."""
    owner = delivery.owner
    worker = owner.number if isinstance(owner, Holder) else None
    name = None if owner is None else str(owner)
    return _new(RunLock, (delivery.token, delivery.process, name, worker, delivery.lease_ms))


def named_queue(name: str) -> NamedQueue:
    """Returns a stand-in for `JobRecord.queue` outside the memory engine. It has only a `name`."""
    return SimpleNamespace(name=name)


@dataclass(slots=True, init=False, repr=False, eq=False)
class JobRecord(Generic[QueueT]):
    """The live job. Times are timeline milliseconds.

    - `queue`: its queue in the memory engine. The other engines use records only as drafts or to
      decode rows: a draft has `None` here, and other records have a `named_queue`.
    - `key`: its place among the ready or delayed jobs. While the job runs it still has the
      admission number; `requeue` deletes it.
    - `entered_ms`: when it entered its state, so for a finished job when it finished.
    - `last_token`: kept after the delivery has ended, to recognize late calls of its worker.
    - `unique_key`, `dedup_policy`: its deduplication key, and for how long and how it holds that.
    - `result_size`: in bytes, -1 if there is no result.
    """

    id: str
    queue: QueueT
    name: str
    options: Options
    priority: int
    data: bytes | OnDisk
    created_ms: int
    run_at_ms: int
    entered_ms: int
    attempts_made: int
    key: int
    result_size: int
    started_ms: int | None
    delivery: Delivery[QueueT] | None
    last_token: str | None
    custom_id: str | None
    unique_key: str | None
    dedup_policy: AnyDedupPolicy
    extras: JobExtras | None
    state: int

    def __init__(
        self,
        job_id: str,
        queue: QueueT,
        name: str,
        options: Options,
        priority: int,
        data: bytes | OnDisk,
    ) -> None:
        self.id = job_id
        self.queue = queue
        self.name = name
        self.options = options
        self.priority = priority
        self.data = data
        # created_ms, run_at_ms and entered_ms are set at admission, under the lock
        self.attempts_made = 0
        self.key = self.result_size = NOWHERE
        self.started_ms = self.delivery = self.last_token = None
        self.custom_id = self.unique_key = self.dedup_policy = self.extras = None
        self.state = PENDING

    # -- transitions -------------------------------------------------------------------------

    def start(self, delivery: Delivery[Any], now: int) -> None:
        """pending -> active."""
        if self.state != PENDING:
            raise self._illegal("active")
        self.started_ms = now
        self.last_token = delivery.token
        self.entered_ms = now
        self.delivery = delivery
        extras = self.extras
        if extras is not None and extras.timeline.__class__ is tuple:
            # this slice copies nothing unless the timeline is too long
            extras.timeline = (*extras.timeline, ("active", now))[-self.options.max_timeline :]
        self.state = ACTIVE

    def requeue(
        self,
        run_at_ms: int,
        now: int,
        step: str,
        *,
        attempt_row: AttemptRow | None = None,
        lost: bool = False,
    ) -> None:
        """active -> pending. The token of the run becomes invalid.

        - `step`: the name of this change in the timeline.
        - `attempt_row`: the row of the run, if it counts as an attempt.
        - `lost`: whether the run was declared lost.
        """
        if self.state != ACTIVE:
            raise self._illegal("pending")
        extras = self._add_step(step, now)
        self._retire(extras, lost)
        if attempt_row is not None:
            extras.failure = attempt_row.failure
        elif lost:
            extras.lost_unstarted = True
        self.run_at_ms = run_at_ms
        self.entered_ms = now
        self.key = NOWHERE
        self.state = PENDING
        self.delivery = None
        self._count_attempt(extras, attempt_row, lost)

    def complete(self, now: int, result_size: int) -> None:
        """active -> completed, or pending or blocked -> completed if a run that was declared lost
        reports its success after all. `result_size` is -1 if the result is `None`."""
        if self.state != ACTIVE and self.state not in (PENDING, BLOCKED):
            raise self._illegal("completed")
        self.result_size = result_size
        self.entered_ms = now
        self.state = COMPLETED
        self.delivery = None
        extras = self.extras
        if extras is not None and extras.common is None:
            # If the job is run again and fails, its retries as a dead letter are counted from 0.
            extras.dlq_retries = 0
            if extras.timeline.__class__ is tuple:
                extras.timeline = (*extras.timeline, ("completed", now))[
                    -self.options.max_timeline :
                ]

    def fail(
        self,
        failure: Failure,
        now: int,
        *,
        attempt_row: AttemptRow | None = None,
        lost: bool = False,
    ) -> None:
        """active, pending or blocked -> failed, or cancelled if that is the reason. For
        `attempt_row` and `lost`, see `requeue`."""
        if self.state > ACTIVE:
            raise self._illegal("failed")
        ending = CANCELLED if failure.reason in CANCELLED_REASONS else FAILED
        extras = self._add_step(STATE_NAMES[ending], now)
        self._retire(extras, lost=False)
        extras.failure = failure
        extras.lapses = failure.reason is FailureReason.TTL_EXPIRED
        self.entered_ms = now
        self.state = ending
        self.delivery = None
        self._count_attempt(extras, attempt_row, lost)

    def revive(
        self, now: int, *, automatic: bool = False, delay_ms: int = 0, keeps_due_time: bool = False
    ) -> None:
        """finished -> pending, with its attempts, stalls and progress reset.

        The history of attempts stays. `automatic`: this is an automatic retry of a dead letter,
        which also keeps the job's `DeadLetterInfo`.
        """
        if self.state not in ENDED:
            raise self._illegal("pending")
        extras = self._add_step("retried", now)
        if self.last_token is not None and not self.issued(self.last_token, retired_only=True)[0]:
            # Remember the completed run's token, so that its late calls are still recognized.
            extras.retired = (*extras.retired[-(MAX_RETIRED - 1) :], (self.last_token, False))
        failed = self.state != COMPLETED
        is_counted = not follows_dependency(self)
        # The job's ttl counts from this time. For the run of a series, it counts from its due time.
        earlier_ms = (extras.last_retry_ms or 0) if keeps_due_time else 0
        extras.last_retry_ms = max(now + delay_ms, earlier_ms)
        extras.stall_count = 0
        extras.lost_unstarted = False
        extras.refused_ms = extras.rate_limited = None
        extras.is_replaced = extras.lapses = False
        extras.progress = 0
        extras.progress_message = None
        extras.progress_event_ms = None
        self.attempts_made = 0
        self.result_size = -1
        self.started_ms = None
        if not keeps_due_time:
            self.run_at_ms = now + delay_ms
            extras.by_wall_clock = False
        self.entered_ms = now
        self.key = NOWHERE
        self.state = PENDING
        extras.failure = None
        extras.dlq_retries += failed
        if not automatic:
            extras.dead_letter = None
            # The caller wants a new run, so the late ack of a lost run must not complete the job.
            extras.retired = tuple((token, False) for token, _ in extras.retired)
        elif extras.dead_letter is not None:
            extras.dead_letter.auto_retries += is_counted

    def reschedule(self, run_at_ms: int, now: int, step: str) -> None:
        """Moves a pending job to another time. `step` names this change in the job's timeline."""
        if self.state != PENDING:
            raise self._illegal("pending")
        extras = self._add_step(step, now)
        self.run_at_ms = run_at_ms
        self.entered_ms = now
        extras.by_wall_clock = False

    def block(self, now: int, *, new: bool = False) -> None:
        """pending -> blocked: it waits for other jobs. `new`: the job is just being added."""
        if self.state != PENDING:
            raise self._illegal("blocked")
        if new:
            self.ensure_own_extras().timeline = STILL_BLOCKED
        else:
            self._add_step(BLOCKED_STEP, now)
        self.entered_ms = now
        self.state = BLOCKED

    def park(self, now: int) -> None:
        """active -> blocked: it waits for other jobs. Its run ends and does not count as an
        attempt."""
        if self.state != ACTIVE:
            raise self._illegal("blocked")
        extras = self._add_step(BLOCKED_STEP, now)
        self._retire(extras, lost=False)
        self.entered_ms = now
        self.key = NOWHERE
        self.state = BLOCKED
        self.delivery = None

    def unblock(self, now: int) -> None:
        """blocked -> pending: it no longer waits for other jobs."""
        if self.state != BLOCKED:
            raise self._illegal("pending")
        extras = self.extras
        if extras is not None and extras.timeline == STILL_BLOCKED:
            extras.timeline = now
        else:
            self._add_step("unblocked", now)
        self.entered_ms = now
        self.key = NOWHERE
        self.state = PENDING

    def remove(self) -> None:
        """any state -> removed."""
        if self.state == REMOVED:
            raise self._illegal("removed")
        self.state = REMOVED
        self.delivery = None
        # a stale deadline may keep the record in memory for a while; its payload need not stay
        self.data = b""

    def _illegal(self, to: str) -> IllegalTransition:
        return IllegalTransition(f"job {self.id} cannot go from {STATE_NAMES[self.state]} to {to}")

    # -- extras ------------------------------------------------------------------------------

    def ensure_own_extras(self) -> JobExtras:
        """Returns extras that belong to this job alone, which may be changed."""
        extras = self.extras
        if extras is None:
            extras = self.extras = JobExtras()
        elif extras.common is not None:
            extras = self.extras = extras.own_copy()
        return extras

    def set_own_values(self, per_job: PerJobOptions) -> None:
        """Copies the per-job options that the job keeps. Every way of adding a job calls this."""
        if per_job.trace is not None:
            self.ensure_own_extras().trace = per_job.trace
        if per_job.group is not None:
            self.ensure_own_extras().group = per_job.group
        if per_job.sequence is not None:
            self.ensure_own_extras().sequence = per_job.sequence
        # Tags come last, because jobs that have nothing else share their extras.
        if per_job.tags:
            if self.extras is None:
                self.extras = extras_for_tags(per_job.tags)
            else:
                self.ensure_own_extras().tags = per_job.tags

    def attempt_row(self, failure: Failure, now: int, error_type: str | None = None) -> AttemptRow:
        """Returns the entry for the job's history of attempts if the current run fails now."""
        owner = None if self.delivery is None else self.delivery.owner
        worker = None if owner is None else str(owner)  # plain text, which keeps no worker alive
        texts = shared_failure(failure), shared(error_type), shared(worker)
        return AttemptRow(self.attempts_made + 1, self.started_ms, now, *texts)

    def _count_attempt(self, extras: JobExtras, row: AttemptRow | None, lost: bool) -> None:
        if row is not None:
            extras.attempts = (*extras.attempts[-(MAX_ATTEMPT_HISTORY - 1) :], row)
            extras.stall_count += lost
            extras.refused_ms = extras.rate_limited = None
            self.attempts_made = row.attempt

    def issued(self, token: str | None, *, retired_only: bool = False) -> tuple[bool, bool]:
        """Returns whether the job had a run with this token, and whether that was declared lost."""
        if token is None:
            return False, False
        if self.extras is not None:
            for retired, lost in self.extras.retired:
                if retired == token:
                    return True, lost
        return token == self.last_token and not retired_only, False

    def _retire(self, extras: JobExtras, lost: bool) -> None:
        if self.delivery is not None:
            kept = extras.retired[-(MAX_RETIRED - 1) :]
            extras.retired = (*kept, (self.delivery.token, lost))
        if extras.step_state is not None:
            extras.step_state = extras.step_state._replace(awaits=None)

    def _add_step(self, step: str, now: int) -> JobExtras:
        """Adds `step` to the timeline and returns the extras.

        A job stores no timeline while that can be derived from its timestamps. So the first call
        also creates the earlier entries.
        """
        extras = self.ensure_own_extras()
        steps = extras.timeline
        if not isinstance(steps, tuple):
            steps = plain_timeline(self.created_ms, self.run_at_ms, self.started_ms, steps)
            if self.state == COMPLETED:
                steps = (*steps, ("completed", self.entered_ms))
        extras.timeline = (*steps, (step, now))[-self.options.max_timeline :]
        return extras


def plain_timeline(
    created_ms: int, run_at_ms: int, started_ms: int | None, unblocked_ms: int | None = None
) -> tuple[tuple[str, int], ...]:
    """Derives the timeline of a job that stores none from its timestamps. For `unblocked_ms`, see
    the integer form of `JobExtras.timeline`."""
    steps: tuple[tuple[str, int], ...]
    if unblocked_ms is None:
        steps = (("delayed" if run_at_ms > created_ms else "waiting", created_ms),)
    elif unblocked_ms == STILL_BLOCKED:
        steps = ((BLOCKED_STEP, created_ms),)
    else:
        steps = ((BLOCKED_STEP, created_ms), ("unblocked", unblocked_ms))
    return steps if started_ms is None else (*steps, ("active", started_ms))


# -- what only some jobs have ----------------------------------------------------------------------


class AttemptRow(NamedTuple):
    """One failed run; times in milliseconds."""

    attempt: int
    started_ms: int | None
    failed_ms: int
    failure: Failure
    error_type: str | None = None
    worker: str | None = None


@dataclass(slots=True, eq=False)
class DeadLetterInfo:
    """What is known of a job as a dead letter. Automatic retries keep it.

    - `since_ms`: when the job first became a dead letter.
    - `auto_retries`: the number of automatic retries since then.
    - `expires_ms` and `next_retry_ms`: its deadlines, `None` if it has none or is no dead letter at
      the moment.
    - `size`: the bytes with which it counts towards the backlog's alarm. This is not stored.

    A cancelled job has this information too, for its expiry.
    """

    since_ms: int
    auto_retries: int = 0
    expires_ms: int | None = None
    next_retry_ms: int | None = None
    size: int = 0

    def row(self) -> DeadLetterRow:
        return DeadLetterRow(self.since_ms, self.expires_ms, self.next_retry_ms, self.auto_retries)


class DeadLetterRow(NamedTuple):
    """An immutable copy of a `DeadLetterInfo`."""

    since_ms: int
    expires_ms: int | None
    next_retry_ms: int | None
    auto_retries: int


@dataclass(slots=True, eq=False)
class JobExtras:
    """The fields of a job that most jobs do not need: history, progress, tags, dependencies.

    - `retired`: the tokens of earlier deliveries, each with whether that run was lost.
    - `timeline`: the job's steps, if they cannot be worked out from the times of its record. An
      integer is short for a job that was added to wait for other jobs: the time at which it stopped
      waiting, or `STILL_BLOCKED`.
    - `common`: set if several jobs share this object, to its ready-made row. Those are the children
      of one parent, or jobs that have only the same tags. Call `JobRecord.ensure_own_extras` before
      a change, which gives the job an object of its own.
    """

    by_wall_clock: bool = False
    attempts: tuple[AttemptRow, ...] = ()
    common: ExtrasRow | None = None
    dlq_retries: int = 0
    #: whether the job has a custom id and was added as the last job of a flow
    ends_flow: bool = False
    #: in a job that calls `on_failure`: the row of the failed job, as the JSON of `row_parts`
    failed_job: str | None = None
    failure: Failure | None = None
    #: in a job with `max_wait_ms` that has replaced others: when the first of them was added
    first_call_ms: int | None = None
    group: str | None = None
    #: whether a job with `mode="replace"` has taken the key of this job after it had begun
    is_replaced: bool = False
    #: whether the job is an expired dead letter that is deleted after `KEEP_EXPIRED_MS`. Expired
    #: jobs that earlier releases have stored lack this, and stay
    lapses: bool = False
    last_retry_ms: int | None = None
    dead_letter: DeadLetterInfo | None = None
    links: Links | None = None
    #: in a job that has been a dead letter: its attempts and timeline then, in a compact form
    packed: tuple[bytes, bytes] | None = None
    #: whether a process was lost while it held the job and had not reported its start
    lost_unstarted: bool = False
    #: in a row that a worker has left to its map: the due time that it got. It waits for the map as
    #: long as it is delayed until that time
    parked_until_ms: int | None = None
    progress: int | float = 0
    progress_event_ms: int | None = None
    progress_message: str | None = None
    #: if the job's latest runs all ended with `RateLimited`: when the first did, and their number
    rate_limited: tuple[int, int] | None = None
    #: when a worker without a handler for the job first refused it, since its last attempt
    refused_ms: int | None = None
    retired: tuple[tuple[str, bool], ...] = ()
    sequence: str | None = None
    stall_count: int = 0
    tags: tuple[str, ...] = ()
    #: replaced and never changed, because snapshots and rows have the same tuple
    timeline: tuple[tuple[str, int], ...] | int | None = None
    #: the trace context in which the job was added, if tracing is on
    trace: str | None = None
    #: orders the jobs of a sequence; see `core/model/sequences.py`
    turn: int = 0
    step_state: StepState | None = None
    #: not in `ExtrasRow`: steps are stored in rows of their own
    steps: JobSteps | None = None
    #: fields in the file that a newer release has written: kept unchanged
    unknown: tuple[tuple[str, Any], ...] = ()

    def own_copy(self) -> JobExtras:
        """Returns a copy with the same links and tags, for one job alone. Nothing else is ever
        shared."""
        made = JobExtras()
        made.links = self.links
        made.tags = self.tags
        return made


class ExtrasRow(NamedTuple):
    """An immutable copy of a `JobExtras`, for snapshots and storage.

    - `last_run`: the last entry of `retired`.
    - `run_lock`: only in the stored row of a job that a connected process holds.
    """

    by_wall_clock: bool = False
    attempts: tuple[AttemptRow, ...] = ()
    dlq_retries: int = 0
    failure: Failure | None = None
    group: str | None = None
    last_retry_ms: int | None = None
    dead_letter: DeadLetterRow | None = None
    progress: int | float = 0
    progress_message: str | None = None
    stall_count: int = 0
    tags: tuple[str, ...] = ()
    timeline: tuple[tuple[str, int], ...] | int | None = None
    trace: str | None = None
    links: LinksRow | None = None
    step_state: StepState | None = None
    lost_unstarted: bool = False
    failed_job: str | None = None
    refused_ms: int | None = None
    is_replaced: bool = False
    ends_flow: bool = False
    first_call_ms: int | None = None
    lapses: bool = False
    rate_limited: tuple[int, int] | None = None
    sequence: str | None = None
    turn: int = 0
    parked_until_ms: int | None = None
    last_run: tuple[str, bool] | None = None
    run_lock: RunLock | None = None
    unknown: tuple[tuple[str, Any], ...] = ()


_new = tuple.__new__
"""Creates a named tuple like its constructor does, in two thirds of the time."""


def extras_row(extras: JobExtras, *, anew: bool = False) -> ExtrasRow:
    """Returns a copy of the extras. `anew` ignores the ready-made row of shared extras."""
    if extras.common is not None and not anew:
        return extras.common
    dead_letter = extras.dead_letter
    links = extras.links
    return _new(
        ExtrasRow,
        (
            extras.by_wall_clock,
            extras.attempts,
            extras.dlq_retries,
            extras.failure,
            extras.group,
            extras.last_retry_ms,
            None if dead_letter is None else dead_letter.row(),
            extras.progress,
            extras.progress_message,
            extras.stall_count,
            extras.tags,
            extras.timeline,
            extras.trace,
            None if links is None else links.row(),
            extras.step_state,
            extras.lost_unstarted,
            extras.failed_job,
            extras.refused_ms,
            extras.is_replaced,
            extras.ends_flow,
            extras.first_call_ms,
            extras.lapses,
            extras.rate_limited,
            extras.sequence,
            extras.turn,
            extras.parked_until_ms,
            extras.retired[-1] if extras.retired else None,
            None,
            extras.unknown,
        ),
    )


@lru_cache(256)
def extras_for_tags(tags: tuple[str, ...]) -> JobExtras:
    """Returns one shared `JobExtras` for the jobs whose only extras are these tags. That is common,
    because every job of a task with `on_failure` has a tag."""
    return JobExtras(tags=tags, common=ExtrasRow(tags=tags))


def extras_from(row: ExtrasRow, max_timeline: int) -> JobExtras:
    """Returns the extras that the row describes, with at most `max_timeline` steps."""
    if row.tags and row == ExtrasRow(tags=row.tags):
        return extras_for_tags(row.tags)
    # Skip `__init__`, which would set each field a second time. Speed matters, because opening a
    # file calls this for every job with a group or `run_at`.
    extras = object.__new__(JobExtras)
    (
        extras.by_wall_clock,
        extras.attempts,
        extras.dlq_retries,
        extras.failure,
        extras.group,
        extras.last_retry_ms,
        dead_letter,
        extras.progress,
        extras.progress_message,
        extras.stall_count,
        extras.tags,
        timeline,
        extras.trace,
        links,
        extras.step_state,
        extras.lost_unstarted,
        extras.failed_job,
        extras.refused_ms,
        extras.is_replaced,
        extras.ends_flow,
        extras.first_call_ms,
        extras.lapses,
        extras.rate_limited,
        extras.sequence,
        extras.turn,
        extras.parked_until_ms,
        last_run,
        _,
        extras.unknown,
    ) = row
    extras.common = extras.dead_letter = extras.progress_event_ms = extras.steps = None
    extras.packed = None
    extras.retired = () if last_run is None else (last_run,)
    extras.timeline = timeline[-max_timeline:] if isinstance(timeline, tuple) else timeline
    extras.links = None if links is None else links_from(links)
    if dead_letter is not None:
        info = extras.dead_letter = DeadLetterInfo(dead_letter.since_ms)
        _, info.expires_ms, info.next_retry_ms, info.auto_retries = dead_letter
    return extras


def links_of(record: JobRecord) -> Links | None:
    """The record's links to other jobs; `None` if it has none."""
    extras = record.extras
    return None if extras is None else extras.links


def previous_token(record: JobRecord) -> str | None:
    """Returns the token of the job's latest run that has ended without completing the job."""
    extras = record.extras
    return extras.retired[-1][0] if extras is not None and extras.retired else None


def follows_dependency(record: JobRecord) -> bool:
    """Whether the job has failed only because a dependency has, without starting. It is retried
    automatically when that dependency is, which uses none of its own retries."""
    failure = None if record.extras is None else record.extras.failure
    reason = None if failure is None else failure.reason
    return record.started_ms is None and reason is FailureReason.DEPENDENCY_FAILED


def has_begun(record: JobRecord) -> bool:
    """Whether the job is active, has finished, or has stored a step. Calls that sweep away waiting
    jobs leave it alone."""
    extras = record.extras
    return record.state >= ACTIVE or (extras is not None and extras.step_state is not None)


def has_never_started(record: JobRecord) -> bool:
    """Whether the job is ready or delayed, and waits for the first run since it was added."""
    was_retried = record.extras is not None and record.extras.last_retry_ms is not None
    return record.state == PENDING and record.started_ms is None and not was_retried


def is_superseded(record: JobRecord) -> bool:
    """Whether the job must not start again, because it was replaced and has stored no step."""
    extras = record.extras
    return extras is not None and extras.is_replaced and extras.step_state is None


def forgiven_attempts(extras: JobExtras | ExtrasRow | None) -> int:
    """The failed attempts that do not count, because a step was stored after them."""
    return 0 if extras is None or extras.step_state is None else extras.step_state.forgiven


def max_attempts(record: JobRecord) -> int:
    return record.options.attempts + forgiven_attempts(record.extras)


def dead_letter_info(record: JobRecord) -> DeadLetterInfo:
    """Returns the information on a record that is a dead letter."""
    assert record.extras is not None and record.extras.dead_letter is not None
    return record.extras.dead_letter
