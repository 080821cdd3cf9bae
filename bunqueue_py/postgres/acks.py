"""`Acks`: completes jobs, in calls that threads share and that may also claim the next jobs."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any

from bunqueue_py.core.engine.error_texts import not_issued_error
from bunqueue_py.core.engine.interface import AckedAndClaimed, ClaimSpec, SendAcksApart
from bunqueue_py.core.engine.operation_values import APPLIED, NOT_ISSUED, AckItems
from bunqueue_py.core.engine.repeating_jobs import UnfinishedRuns, next_run
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.timing import Plan
from bunqueue_py.errors import StorageError
from bunqueue_py.postgres.database import Locked
from bunqueue_py.postgres.push import MAX_CALL_BYTES, Unit, Units
from bunqueue_py.postgres.query import get_job
from bunqueue_py.postgres.rows import record_of
from bunqueue_py.postgres.shared_call import SharedCall
from bunqueue_py.types import Outcome

if TYPE_CHECKING:
    from bunqueue_py.postgres.engine import PostgresEngine


_Encoded = dict[str, list[Any]]
_Refused = dict[str, "str | None"]

_REPEATS = Outcome(False, "repeats")
"""The job repeats, so it must be completed together with its next run."""
_PLANNED_MS = f"options->'repeat'->{Plan._fields.index('planned_ms')}"
_UNFINISHED_RUNS = f"""array(
  select jsonb_build_array({_PLANNED_MS}, id, coalesce(options->>'series', id))
  from $.listed where queue = $1 and state <= 'active' and options ? 'repeat')"""
_IS_UNFINISHED = "select state <= 'active' from $.job where id = $1"


class Acks:
    """Completes jobs, and combines the acks of several threads into one call.

    A shared call waits only briefly for a database lock, which an application's transaction may
    hold for long. After that, each thread sends its own acks, so that only the blocked one
    waits."""

    def __init__(self, engine: PostgresEngine) -> None:
        self._engine = engine
        self._plain: SharedCall[AckItems, list[Outcome]] = SharedCall(self._check_fail_fast)

    def _check_fail_fast(self) -> None:
        self._engine.db.check_fail_fast()

    def ack(self, items: AckItems) -> list[Outcome]:
        """Completes the jobs, in one call with the acks of other threads."""
        outcomes = self._plain.make(items, self._send_shared)
        return self._send_alone(items) if outcomes is None else self._with_repeats(items, outcomes)

    def ack_and_claim(self, items: AckItems, claim: ClaimSpec) -> AckedAndClaimed:
        """Sends the acks that a worker has gathered, and claims its next jobs in the same call."""
        reply = None
        if claim.limit and not self._engine.runs.is_drained(claim.queue):
            reply = self._send_with_claim(items, claim)
        elif (outcomes := self._send_shared([items])) is not None:
            reply = outcomes[0], None, []
        if reply is None:
            raise SendAcksApart("these acks cannot be sent in one call")
        return self._with_repeats(items, reply[0]), reply[1], reply[2]

    def _send_shared(self, requests: list[AckItems]) -> list[list[Outcome]] | None:
        items = [item for request in requests for item in request]
        if not _fit_one_call(items):
            return None
        runs, results = _encoded(items)
        try:
            with self._engine.timed("ack"):
                refused = self._engine.db.change_at_once("complete", runs, results, size=len(runs))
        except Locked:
            return None
        return _split(self._outcomes(items, runs, refused), requests)

    def _send_with_claim(self, items: AckItems, claim: ClaimSpec) -> AckedAndClaimed | None:
        """Returns `None` if the acks do not fit into one call, or a lock is in the way."""
        engine = self._engine
        if not _fit_one_call(items):
            return None
        runs, results = _encoded(items)
        values, until = engine.runs.claim_values(claim)
        try:
            with engine.timed("ack"), engine.timed("pull"):
                refused, rows = engine.db.change_with_rows(
                    "complete_and_claim", runs, results, *values, size=len(runs)
                )
        except Locked:
            return None
        outcomes = self._outcomes(items, runs, refused)
        jobs: list[Job] = []
        problem = None
        try:
            if rows is None and not refused:  # The reply was lost. Find the jobs by their tokens.
                rows = engine.db.rows("claim", *values, True)
            if rows:
                jobs, _ = engine.runs.claimed(claim, rows, until)
        except StorageError as error:
            problem = error
        return outcomes, problem, jobs

    def _send_alone(self, items: AckItems) -> list[Outcome]:
        outcomes = []
        with self._engine.timed("ack"):
            for part in parts(items):
                outcomes += self._with_repeats(part, self._complete(part))
        return outcomes

    def _with_repeats(self, items: AckItems, outcomes: list[Outcome]) -> list[Outcome]:
        """Completes the jobs that repeat, together with their next runs."""
        if _REPEATS not in outcomes:
            return outcomes
        repeating = [item for item, each in zip(items, outcomes, strict=True) if each == _REPEATS]
        again = iter(self._complete(repeating, with_next_runs=True))
        return [next(again) if outcome == _REPEATS else outcome for outcome in outcomes]

    def _complete(self, items: AckItems, *, with_next_runs: bool = False) -> list[Outcome]:
        runs, results = _encoded(items)
        if with_next_runs:
            runs = {job_id: [*run, self._next_run(job_id)] for job_id, run in runs.items()}
        refused = self._engine.db.change_unless_locked("complete", runs, results, size=len(runs))
        return self._outcomes(items, runs, refused)

    def _outcomes(self, items: AckItems, runs: _Encoded, refused: _Refused) -> list[Outcome]:
        outcomes = []
        for job_id, token, _ in items:
            reason = refused.get(job_id) if job_id in runs else "gone"
            if reason is None:
                self._engine.runs.forget(token)
            outcomes.append(APPLIED if reason is None else Outcome(False, reason))
        return outcomes

    def _next_run(self, job_id: str) -> Unit | None:
        context = self._engine.context
        job = get_job(self._engine, job_id)
        if job is None:
            return None
        now = context.now()
        value = self._engine.db.value
        runs = UnfinishedRuns(
            partial(value, _UNFINISHED_RUNS, job.queue),
            partial(value, _IS_UNFINISHED),
            are_shared=True,
        )
        planned = next_run(context, record_of(job), now, lambda log: log(), runs)
        if planned is None:
            return None
        record, per_job = planned
        run_at_ms = per_job.run_at_wall_ms or now + per_job.delay_ms
        return Units().add(job.queue, record, per_job._replace(run_at_wall_ms=run_at_ms))


def _encoded(items: AckItems) -> tuple[_Encoded, bytes]:
    """The arguments of the SQL function `complete`."""
    runs: _Encoded = {}
    start = 1
    for n, (job_id, token, data) in enumerate(items):
        # Skip unprintable ids. No job has one, and it could come back changed from the server.
        if job_id.isprintable():
            runs[job_id] = [token, n, None if data is None else start, len(data or b"")]
        start += len(data or b"")
    return runs, b"".join([data for _, _, data in items if data])


def _split(outcomes: list[Outcome], requests: list[AckItems]) -> list[list[Outcome]]:
    remaining = iter(outcomes)
    return [list(islice(remaining, len(request))) for request in requests]


def _fit_one_call(items: AckItems) -> bool:
    return len(list(parts(items))) == 1


def parts(items: AckItems) -> Iterator[AckItems]:
    """Splits acks into parts that fit into one call, and in which no job comes twice."""
    seen: set[str] = set()
    first = size = 0
    for i, (job_id, _, data) in enumerate(items):
        if job_id in seen or size > MAX_CALL_BYTES:
            yield items[first:i]
            seen = set()
            first = i
            size = 0
        seen.add(job_id)
        size += len(data or b"")
    if seen:
        yield items[first:]


def ack(engine: PostgresEngine, job_id: str, token: str | None, data: bytes | None) -> Outcome:
    (outcome,) = engine.acks.ack([(job_id, token, data)])
    if outcome == NOT_ISSUED:
        raise not_issued_error(job_id)
    return outcome


def ack_batch(engine: PostgresEngine, items: AckItems) -> tuple[list[Outcome], StorageError | None]:
    return engine.acks.ack(items), None
