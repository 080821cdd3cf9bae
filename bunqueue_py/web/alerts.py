"""The lines of "Needs attention", worst first."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from bunqueue_py._arguments import datetime_to_ms
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.failure import one_line
from bunqueue_py.core.model.figures import HealthReport, QueueOverview
from bunqueue_py.core.model.minute_counts import HOUR_MS
from bunqueue_py.core.model.search import JobFilter
from bunqueue_py.core.model.selection import Load, Order, Scope, Window
from bunqueue_py.core.util.display import counted, time_span
from bunqueue_py.reports.delayed_jobs import find_later
from bunqueue_py.reports.hung_jobs import HungJob, hung_jobs, other_problems
from bunqueue_py.reports.sequences import holding_letters
from bunqueue_py.reports.webhooks import stored_webhook_problems
from bunqueue_py.sqlite.ownership import read_owner
from bunqueue_py.sqlite.readonly_manager import ReadonlyManager
from bunqueue_py.tasks.registry import PERIODIC_PREFIX
from bunqueue_py.types import JobState
from bunqueue_py.web.hiding import Hider
from bunqueue_py.web.redaction import RedactedJob
from bunqueue_py.web.render import link, relative_time

LONG_WAIT = 300
"""Seconds of waiting after which a queue is shown as being behind."""
MAX_RETRYING = 1_000
"""How many retrying jobs are read: those that are due first."""
MAX_DEAD = 1_000
"""How many of a queue's new dead letters are counted."""
REPEATED_FAILURES = 3
"""A task is reported if one of its retrying jobs has failed this often."""
MANY_RETRYING = 5
"""A task is also reported if it has this many retrying jobs, unless its queue is so busy that they
are less than `USUAL_SHARE` of the jobs that it completes in a minute."""
USUAL_SHARE = 0.1


class Alert(NamedTuple):
    """One line: `headline` in bold, then `detail`, and a link to `address` that reads `label`.
    `paused_queue`: the queue that the line offers to resume."""

    headline: str
    detail: str = ""
    label: str = ""
    address: str = ""
    is_urgent: bool = True
    paused_queue: str | None = None


def find_alerts(
    manager: Manager, queues: Sequence[QueueOverview], health: HealthReport | None, hider: Hider
) -> list[Alert]:
    """Returns the alerts, worst first. `health` is `None` for a read-only view."""
    hung = hung_jobs(manager)
    waiting = sorted((q for q in queues if q.ready and not q.paused), key=_wait, reverse=True)
    idle = {f.subject for f in health.findings if f.reason == "queue_idle"} if health else set()
    return [
        *_file_not_open(manager, queues),
        *(() if health is None else _of_health(health, hung, waiting)),
        *_held_sequences(manager, queues, health, hider),
        *_stored_webhooks(manager),
        *_without_workers(waiting),
        *_hanging(hung),
        *_failing(manager, queues),
        *_retrying(manager, queues, hider),
        *_behind([queue for queue in waiting if queue.name not in idle], hung),
        *_paused(manager, queues),
        *_paused_schedules(manager),
    ]


def _of_health(
    health: HealthReport, hung: list[HungJob], waiting: Sequence[QueueOverview]
) -> Iterator[Alert]:
    findings = {each.message: each for each in health.findings}
    queues = {queue.name: queue for queue in waiting}
    for problem in other_problems(health, hung):
        finding = findings.get(problem)
        if finding is not None and finding.reason == "schedule_blocked":
            yield Alert(problem, "", "See the job", link(page="job", id=finding.subject))
        elif finding is not None and finding.reason == "queue_idle" and finding.subject in queues:
            queue = queues[finding.subject]
            reason = f": {queue.why_waiting}" if queue.why_waiting else ""
            if queue.concurrency != 0:  # Otherwise `_without_workers` reports the queue.
                yield Alert(problem, reason, "See the jobs", _waiting_jobs(queue))
        elif finding is not None and finding.reason.startswith("webhook_"):
            yield _of_webhook(problem)
        elif finding is None or finding.reason != "sequence_held":
            yield Alert(problem)


def _held_sequences(
    manager: Manager, queues: Sequence[QueueOverview], health: HealthReport | None, hider: Hider
) -> Iterator[Alert]:
    """Reads the jobs instead of quoting `health`, since a sequence's name may be a hidden value.
    The subject of a finding is a queue, or the id of a deadlocked head."""
    if health is not None:
        subjects = {each.subject for each in health.findings if each.reason == "sequence_held"}
        queues = [queue for queue in queues if queue.name in subjects]
        for job_id in sorted(subjects - {queue.name for queue in queues}):
            headline = "The children of a job wait for a later job of its sequence"
            yield Alert(
                headline, ". Cancel one of them.", "See the job", link(page="job", id=job_id)
            )
    for queue in queues:
        if jobs := holding_letters(manager, [queue], 2):
            name = RedactedJob(jobs[0], hider).labels["Sequence"]
            yield Alert(
                f"The sequence {name} of {queue.name} is held by a dead letter",
                ", and so are others." if jobs[1:] else ".",
                "Retry or remove it",
                link(page="dead-letters", queue=queue.name),
            )


def _of_webhook(problem: str) -> Alert:
    return Alert(problem, "", "See the webhooks", link(page="webhooks"))


def _stored_webhooks(manager: Manager) -> Iterator[Alert]:
    """A view has no `health()`, but the file tells which webhooks fail."""
    if isinstance(manager, ReadonlyManager):
        yield from map(_of_webhook, stored_webhook_problems(manager))


def _wait(queue: QueueOverview) -> float:
    return queue.oldest_ready_age or 0


def _waiting_jobs(queue: QueueOverview) -> str:
    return link(page="jobs", queue=queue.name, state="waiting")


def _file_not_open(manager: Manager, queues: Sequence[QueueOverview]) -> Iterator[Alert]:
    if not isinstance(manager, ReadonlyManager):
        return
    if read_owner(f"{manager._engine.reader.path}.lock").may_live:  # noqa: SLF001
        return
    waiting = counted(sum(queue.ready for queue in queues), "waiting job")
    yield Alert(
        "No process has the file open",
        f", so no job runs. It has {waiting}.",
        "See the jobs",
        link(page="jobs", state="waiting"),
    )


def _without_workers(waiting: Sequence[QueueOverview]) -> Iterator[Alert]:
    for queue in waiting:
        if queue.concurrency == 0:
            yield Alert(
                f"{queue.name} has {counted(queue.ready, 'waiting job')} and no worker",
                f". The oldest has waited {time_span(_wait(queue))}.",
                "See the jobs",
                _waiting_jobs(queue),
            )


def _hanging(hung: Sequence[HungJob]) -> Iterator[Alert]:
    by_task: dict[tuple[str, str | None], list[HungJob]] = defaultdict(list)
    for job in hung:
        by_task[job.run.queue, job.name].append(job)
    for (queue, name), (oldest, *others) in by_task.items():
        headline = f"{'A removed job' if name is None else name} of {queue} hangs"
        detail = f". {oldest.description}"
        if others:
            headline += f" in {len(others) + 1:,} calls"
            detail = f". The oldest: {oldest.description}"
        if others or name is None:
            yield Alert(headline, detail, "See the workers", link(page="workers"))
        else:
            yield Alert(headline, detail, "See the job", link(page="job", id=oldest.run.job_id))


def _failing(manager: Manager, queues: Sequence[QueueOverview]) -> Iterator[Alert]:
    """Counts the dead letters themselves. The counts by minute include jobs that were retried or
    removed since, and can have one job several times."""
    hour_ago_ms = datetime_to_ms(manager.now, "now") - HOUR_MS
    counts = {}
    for queue in queues:
        if queue.counts.failed and any(queue.failed_by_minute):
            counts[queue.name] = _dead_since(manager, queue, hour_ago_ms)
    for name, count in sorted(counts.items(), key=lambda item: -item[1]):
        if count:
            yield Alert(
                f"{'More than ' * (count > MAX_DEAD)}{counted(min(count, MAX_DEAD), 'job')} "
                f"of {name} failed permanently",
                " in the last hour.",
                "See the failures",
                link(page="dead-letters", queue=name),
            )


def _dead_since(manager: Manager, queue: QueueOverview, since_ms: int) -> int:
    window = Window(Order.NEWEST, Load.IDS, limit=0, look_at=MAX_DEAD + 1)
    scope = Scope(queue.name, [JobState.FAILED])
    return manager._engine.select(scope, JobFilter(newer_ms=since_ms), window).matches  # noqa: SLF001


def _retrying(manager: Manager, queues: Sequence[QueueOverview], hider: Hider) -> Iterator[Alert]:
    if not any(queue.counts.delayed for queue in queues):
        return
    found = find_later(manager, None, retrying=True, limit=MAX_RETRYING, look_at=MAX_RETRYING)
    by_task: dict[tuple[str, str], list[Job]] = defaultdict(list)
    for job in found.jobs:
        by_task[job.queue, job.name].append(job)
    # The current minute has only begun, so the previous one counts too.
    per_minute = {queue.name: max(queue.completed_by_minute[-2:]) for queue in queues}
    at_least = "at least " if found.looked_at < found.total else ""
    for (queue, name), its_jobs in sorted(by_task.items(), key=lambda item: -len(item[1])):
        many = max(MANY_RETRYING, USUAL_SHARE * per_minute.get(queue, 0))
        if len(its_jobs) >= many or any(j.attempts_made >= REPEATED_FAILURES for j in its_jobs):
            latest = RedactedJob(max(its_jobs, key=lambda job: job.entered_at), hider)
            yield Alert(
                f"{name} of {queue} is retrying {at_least}{counted(len(its_jobs), 'job')}",
                f". Last error: {one_line(latest.error)}",
                "See the jobs",
                link(page="jobs", state="retrying", queue=queue, name=name),
            )
    if found.looked_at < found.total:
        yield Alert(
            f"More than {MAX_RETRYING:,} jobs are retrying",
            ". Only those that are due first were counted by task.",
            "See the jobs",
            link(page="jobs", state="retrying"),
        )


def _behind(waiting: Sequence[QueueOverview], hung: Sequence[HungJob]) -> Iterator[Alert]:
    with_lost_slots = {job.run.queue for job in hung if not job.run.is_replaced}
    for queue in waiting:
        is_blocked = queue.name in with_lost_slots and queue.why_waiting
        if queue.concurrency != 0 and (_wait(queue) > LONG_WAIT or is_blocked):
            reason = f": {queue.why_waiting}" if queue.why_waiting else ""
            yield Alert(
                f"{queue.name} has {counted(queue.ready, 'waiting job')}",
                f", the oldest for {time_span(_wait(queue))}{reason}.",
                "See the jobs",
                _waiting_jobs(queue),
                is_urgent=False,
            )


def _paused(manager: Manager, queues: Sequence[QueueOverview]) -> Iterator[Alert]:
    for queue in sorted(queues, key=lambda queue: -queue.ready):
        if queue.paused:
            since = queue.paused_since
            when = "" if since is None else f" {relative_time(since, manager.now)}"
            yield Alert(
                f"{queue.name} was paused",
                f"{when}; {queue.ready:,} waiting.",
                "See the jobs",
                _waiting_jobs(queue),
                is_urgent=False,
                paused_queue=queue.name,
            )


def _paused_schedules(manager: Manager) -> Iterator[Alert]:
    paused = [each for each in manager.schedulers.list(with_data=False) if each.paused]
    if paused:
        name = paused[0].id.removeprefix(PERIODIC_PREFIX)
        others = f", and so are {len(paused) - 1:,} more" if paused[2:] else ", and so is 1 more"
        yield Alert(
            f"The schedule {name} of {paused[0].queue} is paused",
            f"{others if paused[1:] else ''}.",
            "See the schedules",
            link(page="schedules"),
            is_urgent=False,
        )
