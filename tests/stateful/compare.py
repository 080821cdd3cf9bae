"""Compares everything visible of an engine with the reference model."""

from __future__ import annotations

from collections import Counter
from typing import Any

from bunqueue_py import Job, JobCounts, QueueManager, ResultExpiredError, ResultNotStoredError
from bunqueue_py.core.api.queue import queue_without_creating
from tests.stateful.model import Model, ModelJob, ModelQueue
from tests.stateful.model.times import datetime_to_ms
from tests.support.checks import check

KEYS = ("k", "l")


def compare(manager: QueueManager, model: Model) -> None:
    """Asserts that the engine matches the model, and that its indexes are consistent."""
    check(manager)
    assert manager.counts().total == len(model.jobs), "the numbers of jobs differ"
    for queue in model.queues.values():
        _compare_jobs(manager, model, queue)
        _compare_dead(manager, model, queue)
        _compare_limits(manager, model, queue)
        for key in KEYS:
            owner = model.key_owner(queue.name, key)
            found = queue_without_creating(queue.name, manager).deduplication.owner(key)
            assert found == (None if owner is None else owner.id), f"owner of key {key}"


def counts_of(model: Model, queue: str) -> JobCounts:
    now, wall = model.now, model.wall
    seen = Counter(job.shown(now, wall) for job in model.jobs if job.queue.name == queue)
    if model.queue(queue).limits.paused:
        seen["paused"] = seen.pop("waiting", 0) + seen.pop("prioritized", 0)
    return JobCounts(**seen)


def _compare_jobs(manager: QueueManager, model: Model, queue: ModelQueue) -> None:
    name, now, wall = queue.name, model.now, model.wall
    assert manager.counts(name) == counts_of(model, name), "counts"
    pending = model.of(name, "pending")
    assert manager.counts_per_priority(name) == Counter(job.priority for job in pending)
    there = {job.id: job for job in model.jobs if job.queue is queue}
    listed = manager.get_jobs(name, limit=1000)
    assert len(listed) == len(there), f"{len(listed)} listed, there are {len(there)}"
    latest = 0
    for seen in listed:
        job = there.pop(seen.id, None)
        assert job is not None, f"{seen.id} is listed twice, or is none of the model's"
        compare_job(seen, job, now, wall)
        if not job.vague and not (job.by_wall_clock and job.is_ready(now, wall)):
            since = job.since(now, wall)
            assert since >= latest, f"{seen.id} is listed after one that came later"
            latest = since
    _adopt_order(model, [seen.id for seen in listed if seen.state == "completed"])


def compare_job(seen: Job, job: ModelJob, now: int, wall: int) -> None:
    """Compares the engine's snapshot of a job with the model's job."""
    run_at = job.run_at
    found = (
        str(seen.state),
        seen.priority,
        seen.attempts_made,
        seen.stall_count,
        seen._created_ms,
        seen._run_at_ms,
        seen._started_ms,
        seen.progress,
        seen.failed_reason,
        seen.data,
        seen.group,
        seen.sequence,
        seen.custom_id,
        seen.deduplication_key,
    )
    expected = (
        job.shown(now, wall),
        job.priority,
        job.attempts_made,
        job.stalls,
        job.created,
        run_at,
        job.started,
        job.progress,
        job.reason if job.state in ("failed", "cancelled") else None,
        job.data,
        job.group,
        job.sequence,
        job.custom_id,
        job.key,
    )
    assert found == expected, f"{seen.id}: {found} is not {expected}"
    finished = job.entered if job.state in ("completed", "failed", "cancelled") else None
    assert _ms(seen.finished_at) == finished, "finished_at"


def _adopt_order(model: Model, order: list[str]) -> None:
    """The order of jobs that finished in the same millisecond is unspecified, so the model adopts
    the engine's order."""
    mine = [job.id for job in model.jobs if job.id in order]
    if mine != order:
        places = [i for i, job in enumerate(model.jobs) if job.id in order]
        for i, job in zip(places, [model.get(job_id) for job_id in order], strict=True):
            model.jobs[i] = job


def _compare_dead(manager: QueueManager, model: Model, queue: ModelQueue) -> None:
    dead = model.of(queue.name, "failed")
    dlq = queue_without_creating(queue.name, manager).dlq
    assert len(dlq) == len(dead)
    holding = {job.id for job in dead if job.holds_sequence()}
    assert {job.id for job in dlq.holding(limit=1000)} == holding, "held sequences"
    if not dead:
        return
    entries = dlq.entries(limit=1000)
    order = [entry.job.id for entry in entries]
    assert sorted(order) == sorted(job.id for job in dead), "the dead letters differ"
    entered = [model.get(job_id).entered for job_id in order]
    assert entered == sorted(entered), "order of the dead letters"
    _adopt_order(model, order)
    for entry in entries:
        job = model.get(entry.job.id)
        moments = (entry.entered_at, entry.next_retry_at, entry.expires_at, entry.last_retry_at)
        assert [_ms(moment) for moment in moments] == [
            job.dead_since,
            job.next_retry,
            job.dead_until,
            job.last_retry,
        ], f"moments of dead letter {job.id}"
        assert (entry.reason, entry.retry_count) == (job.reason, job.retry_count), job.id
        causes = [attempt.reason for attempt in entry.attempts]
        assert len(causes) == len(job.history), f"attempts of {job.id}"


def _compare_limits(manager: QueueManager, model: Model, queue: ModelQueue) -> None:
    name, now, limits = queue.name, model.now, queue.limits
    status = queue_without_creating(name, manager).limits.status()
    limits.settle(now)
    rate = status.rate_limit
    found = (
        manager.is_paused(name),
        status.concurrency,
        status.active,
        None if rate is None else (rate.max, rate.per * 1000, _ms(status.rate_limit_ends_at)),
        status.used,
        _ms(status.cooling_until),
        _ms(status.opens_at),
    )
    expected = (
        limits.paused,
        limits.concurrency,
        len(model.of(name, "active")),
        limits.rate,
        limits.used(now),
        limits.cool_until if limits.cool_until > now else None,
        limits.opens(now),
    )
    assert found == expected, f"limits: {found} is not {expected}"
    live = [job for job in model.of(name, "pending", "active") if job.group is not None]
    there = {group for group, its in queue.groups.items() if its.is_set(now)}
    there |= {job.group for job in live if job.group}
    assert list(queue_without_creating(name, manager).groups) == sorted(there), "groups"
    for group in there:
        pending, active, paused = manager.backend.group_of(name, group)
        its = [job for job in live if job.group == group]
        assert pending == Counter(job.priority for job in its if job.state == "pending"), group
        assert active == sum(job.state == "active" for job in its), f"active of group {group}"
        assert paused == queue.group(group).paused, f"pause of group {group}"


def compare_result(manager: QueueManager, model: Model, job_id: str) -> None:
    """Compares the job's result. Reading a result also marks it as recently used."""
    job = model.find(job_id)
    if job is None:
        has = model.tombstones.get(job_id, False)
    else:
        has = job.state == "completed" and job.result is not None
    kept = [entry for entry in model.results if entry[0] == job_id]
    expected: Any = None
    if has and kept:
        model.results.remove(kept[0])
        model.results.append(kept[0])
        expected = kept[0][1]
    elif has:
        expected = ResultExpiredError if job is None else job.result
    try:
        found = manager.get_result(job_id)
    except (ResultExpiredError, ResultNotStoredError) as error:
        found = type(error)
    if found is ResultExpiredError and model.is_result_too_old(job_id):
        return  # PostgreSQL does not wait for the next sweep.
    assert found == expected, f"result of {job_id}: {found}, not {expected}"


def _ms(moment: Any) -> int | None:
    return None if moment is None else datetime_to_ms(moment, "moment")
