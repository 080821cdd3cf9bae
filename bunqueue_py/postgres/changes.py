"""The operations that change jobs and queues."""

from __future__ import annotations

import json
from binascii import a2b_base64
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from bunqueue_py.core.clock import SystemIds
from bunqueue_py.core.engine.error_texts import active_jobs_error, not_visible_error
from bunqueue_py.core.engine.operation_values import Refusal, Refusals
from bunqueue_py.core.model.bulk_order import batches, in_removal_order
from bunqueue_py.core.model.checks import checked_name, checked_queue_name
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.model.failure_calls import QUEUE_SUFFIX
from bunqueue_py.core.model.queue_settings import DlqSettings, StallSettings
from bunqueue_py.core.model.search import ALL_JOBS
from bunqueue_py.core.model.selection import Linked, Load, Order, Scope, Window
from bunqueue_py.core.model.states import FINISHED, READY, UNSUCCESSFUL_STATES
from bunqueue_py.core.model.steps import StepKind, StepRow, StepStatus
from bunqueue_py.postgres.connection import parameter
from bunqueue_py.postgres.database import call_timeout
from bunqueue_py.postgres.query import counts
from bunqueue_py.types import JobState

if TYPE_CHECKING:
    from bunqueue_py.postgres.engine import PostgresEngine


def make_queue(engine: PostgresEngine, queue: str) -> None:
    engine.db.repeatable("make_queue", queue)


def flush(engine: PostgresEngine, timeout_ms: int | None) -> None:
    timeout_s = engine.db.timeout_s
    with call_timeout(timeout_s if timeout_ms is None else min(timeout_ms / 1000, timeout_s)):
        engine.db.change("flush")


def remove_dependency(engine: PostgresEngine, job_id: str, other: str) -> bool:
    engine.page_ends.take(job_id)
    return bool(engine.db.change("remove_dependencies", job_id, [other]))


def remove_unprocessed_children(engine: PostgresEngine, job_id: str) -> list[str]:
    engine.page_ends.take(job_id)
    return list(engine.db.change("remove_unprocessed_children", job_id))


# -- jobs by id ------------------------------------------------------------------------------------


def _change_each(
    engine: PostgresEngine, function: str, job_ids: Sequence[str], scope: Scope, *more: Any
) -> Refusals:
    refused = engine.db.change(function, job_ids, scope._asdict(), *more, size=len(job_ids))
    # The server names each job by the id that it has received, which `parameter` may have changed.
    by_sent_id = {
        job_id.encode(): Refusal(JobState(state), *rest)
        for job_id, (state, *rest) in refused.items()
    }
    return {
        job_id: refusal
        for job_id in (job_ids if refused else ())
        if (refusal := by_sent_id.get(parameter(job_id))) is not None
    }


def remove_jobs(
    engine: PostgresEngine, job_ids: Sequence[str], scope: Scope, *, quietly: bool = False
) -> Refusals:
    return _change_each(engine, "remove_jobs", job_ids, scope, quietly)


def queue_of_series(engine: PostgresEngine, job_id: str) -> str | None:
    if not job_id.isprintable():  # No job has such an id, and the server refuses a NUL.
        return None
    query = """(
      select queue from $.job where id = $1 and options ? 'repeat' and not options ? 'series')"""
    queue: str | None = engine.db.value(query, job_id)
    return queue


def later_runs(engine: PostgresEngine, queue: str, first_id: str) -> list[str]:
    query = """array(
      select id from $.listed where queue = $1 and state <= 'active' and options->>'series' = $2)"""
    return list(engine.db.value(query, queue, first_id))


def retry_jobs(
    engine: PostgresEngine,
    job_ids: Sequence[str],
    scope: Scope,
    *,
    fresh: bool = False,
    announces_skips: bool = False,
    delays_ms: Sequence[int] = (),
) -> Refusals:
    return _change_each(
        engine, "retry_jobs", job_ids, scope, fresh, announces_skips, list(delays_ms)
    )


def cancel_jobs(
    engine: PostgresEngine, job_ids: Sequence[str], scope: Scope, failure: Failure
) -> Refusals:
    return _change_each(engine, "cancel_jobs", job_ids, scope, str(failure.reason), failure.error)


def promote_jobs(engine: PostgresEngine, job_ids: Sequence[str], scope: Scope) -> Refusals:
    return _change_each(engine, "promote_jobs", job_ids, scope)


_ESCAPED_IDS = """array(
  select id from $.listed
  where queue = $1 and (created_ms <= $2 or options->>'series' < $3::text collate "C")
  order by state <> 'waiting-children', state > 'active', arrival desc)"""
"""Finds the jobs that the scans of `obliterate` have missed: those that were created by the time
$2, and the later runs of repeating jobs whose first id is below $3. Dependents come first. Finished
jobs come last, since they cannot escape deletion again."""

_MAX_SEARCHES = 20
"""How often `obliterate` searches for escaped jobs. The limit ensures that the call ends."""


def obliterate(engine: PostgresEngine, queue: str, *, force: bool) -> int:
    if not force and (active := counts(engine, queue).active):
        raise active_jobs_error(queue, active)
    began_ms = engine.now_ms()
    first_new_id = SystemIds().job_id()  # Ids sort by their creation time.

    def delete(job_ids: Sequence[str]) -> int:
        return sum(engine.db.change("delete_jobs", page) for page in batches(job_ids))

    # Delete dependents first, or they would fail. Then delete the states in the order in which jobs
    # pass through them, so that few jobs escape.
    newest = Window(Order.NEWEST, Load.IDS)
    deleted = delete(engine.select(Scope(queue, [JobState.WAITING_CHILDREN]), ALL_JOBS, newest).ids)
    ids: list[str] = []
    linked: dict[str, Linked] = {}
    for state in (JobState.DELAYED, *READY, JobState.ACTIVE, *FINISHED):
        found = engine.select(Scope(queue, [state]), ALL_JOBS, newest)
        ids += found.ids
        linked |= found.linked
    deleted += sum(map(delete, in_removal_order(ids, linked)))
    # A retry or a next run may have entered a state after its scan. A repeating job escapes again
    # if it completes just before its deletion.
    for _ in range(_MAX_SEARCHES):
        escaped = engine.db.value(_ESCAPED_IDS, queue, began_ms, first_new_id, by_index=True)
        if not escaped:
            break
        deleted += delete(escaped)
    engine.db.change("erase_results_of_queue", queue)
    if queue.endswith(QUEUE_SUFFIX):
        engine.db.change("end_failure_calls", queue)
    engine.announce_removal(queue, "obliterated", deleted, False)
    return deleted


# -- settings --------------------------------------------------------------------------------------


def take_failure_calls(engine: PostgresEngine, queue: str) -> None:
    engine.db.change("take_failure_calls", queue)


def configure_stalls(engine: PostgresEngine, queue: str, settings: StallSettings) -> None:
    fields = None if settings == StallSettings() else settings._asdict()
    engine.db.change("configure_stalls", queue, fields)


def configure_dead_letters(engine: PostgresEngine, queue: str, settings: DlqSettings) -> None:
    fields = None if settings == DlqSettings() else settings._asdict()
    size = engine.count(queue, UNSUCCESSFUL_STATES)
    engine.db.change("configure_dead_letters", queue, fields, size=size)


def _change_scope(engine: PostgresEngine, queue: str, group: str | None, **changes: Any) -> None:
    scope = "" if group is None else checked_name(group, "group")
    engine.db.change("change_lane", checked_queue_name(queue), scope, changes)


def set_concurrency(
    engine: PostgresEngine, queue: str, group: str | None, bound: int | None
) -> None:
    _change_scope(engine, queue, group, concurrency=bound)


def set_rate(
    engine: PostgresEngine,
    queue: str,
    group: str | None,
    max_starts: int | None = None,
    per_ms: int | None = None,
    ttl_ms: int | None = None,
) -> None:
    _change_scope(engine, queue, group, max_starts=max_starts, per_ms=per_ms, rate_ends_ms=ttl_ms)


def cool_down(engine: PostgresEngine, queue: str, group: str | None, duration_ms: int) -> None:
    _change_scope(engine, queue, group, cool_until_ms=duration_ms)


def set_group_paused(engine: PostgresEngine, queue: str, group: str, paused: bool) -> None:
    _change_scope(engine, queue, group, paused=paused)


def set_worker_group_concurrency(
    engine: PostgresEngine, queue: str, worker: object, bound: int | None
) -> None:
    engine.session.set_group_concurrency(queue, worker, bound)


def read_steps(engine: PostgresEngine, job_id: str, *, settled: bool = False) -> list[StepRow]:
    rows = engine.db.rows("read_settled_steps" if settled else "read_steps", job_id)
    if not rows:
        raise not_visible_error(job_id)
    return [StepRow._make([*json.loads(fields), value]) for fields, value in rows if fields]


def save_step(
    engine: PostgresEngine,
    job_id: str,
    token: str | None,
    kind: StepKind,
    name: str,
    status: StepStatus,
    value: bytes | None,
) -> StepRow | None:
    max_bytes = engine.context.max_data_bytes
    existing = engine.db.change("save_step", job_id, token, kind, name, status, value, max_bytes)
    if existing is None:
        return None
    status, at_ms, text = existing
    return StepRow(kind, name, status, at_ms, None if text is None else a2b_base64(text))


def signal(
    engine: PostgresEngine, job_id: str, queue: str | None, name: str, value: bytes | None
) -> bool:
    max_bytes = engine.context.max_data_bytes
    return bool(engine.db.change("signal", job_id, queue, name, value, max_bytes))
