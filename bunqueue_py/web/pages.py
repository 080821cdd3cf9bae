"""The pages: each reads from the manager what the template of its name shows."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from heapq import merge
from itertools import islice
from operator import attrgetter
from typing import Any, TypeVar

from ..client.calls import ManagerCalls
from ..client.job import Job
from ..display import counted
from ..durations import moment_to_ms, shown
from ..errors import JobNotFoundError, ValidationError
from ..manager import QueueManager
from ..model.figures import QueueOverview
from ..model.flow_node import MAX_LEVELS
from ..model.search import SearchTerms
from .actions import ACTIONS, Query, letter_filters, number_in
from .hiding import Hider, ShownJob
from .render import link

T = TypeVar("T")
Values = dict[str, Any]

ROWS = 50
QUEUE_ROWS = FLOW_ROWS = 200
LOOK_AT = 10_000
LONG_WAIT = 300
"""Seconds after which a job that waits is worth a look."""

TABS = {
    "waiting": ("waiting", "prioritized"),
    "active": ("active",),
    "later": ("delayed", "waiting-children"),
    "completed": ("completed",),
    "failed": ("failed",),
}


class Visit:
    """One request for a page."""

    def __init__(self, manager: ManagerCalls, query: Query, hider: Hider, may_change: bool) -> None:
        self.manager, self.query, self.hider, self.may_change = manager, query, hider, may_change
        #: `None` for a read-only view, which knows no workers
        self.live = manager if isinstance(manager, QueueManager) else None
        self.queues = manager.overview()
        self.offset = number_in(query, "offset", 1_000_000)
        self.kept = {k: v for k, v in query.items() if k not in ("done", "count")}

    def frame(self) -> Values:
        """What all pages show."""
        action = ACTIONS.get(self.query.get("done", ""))
        jobs = counted(number_in(self.query, "count", 1 << 40), "job")
        return {
            "query": self.kept,
            "here": link(self.kept),
            "now": self.manager.now,
            "may_change": self.may_change,
            "is_view": self.live is None,
            "queues": self.queues,
            "dead": sum(queue.counts.failed for queue in self.queues),
            "done": None if action is None else action.done.format(jobs),
        }

    def chosen_queues(self) -> list[QueueOverview]:
        """The queue in the address, or all."""
        return [queue for queue in self.queues if self.query.get("queue", queue.name) == queue.name]

    def paged(self, items: Iterable[T], size: int = ROWS) -> tuple[list[T], Values]:
        """The part of the items that the address asks for, and the links to its neighbours."""
        rows = list(islice(items, self.offset, self.offset + size + 1))
        return rows[:size], {
            "previous": self.offset and link(self.kept, offset=max(0, self.offset - size) or None),
            "next": len(rows) > size and link(self.kept, offset=self.offset + size),
        }

    def find(self, job_id: str | None) -> ShownJob | None:
        job = self.manager.get_job(job_id) if job_id else None
        return None if job is None else ShownJob(job, self.hider)

    def job(self) -> ShownJob:
        """The job in the address."""
        job_id = self.query.get("id", "")
        job = self.find(job_id)
        if job is None:
            raise JobNotFoundError(f"The job {shown(job_id)} is gone.", job_id=job_id)
        return job


def _tab_counts(queues: list[QueueOverview]) -> dict[str, int]:
    return {
        "waiting": sum(q.ready for q in queues),
        "active": sum(q.counts.active for q in queues),
        "later": sum(q.counts.delayed + q.counts.waiting_children for q in queues),
        "completed": sum(q.counts.completed for q in queues),
        "failed": sum(q.counts.failed for q in queues),
    }


def queues_page(visit: Visit) -> Values:
    queues = visit.queues
    rows, pager = visit.paged(queues, QUEUE_ROWS)
    health = None if visit.live is None else visit.live.health()
    failing = [q for q in queues if q.counts.failed and any(q.failed_by_minute)]
    waiting = sorted(
        (q for q in queues if q.ready and not q.paused), key=lambda q: -(q.oldest_ready_age or 0)
    )
    return {
        "rows": rows,
        "pager": pager,
        "totals": _tab_counts(queues),
        "oldest": waiting[0].oldest_ready_age if waiting else None,
        "slots": sum(queue.concurrency or 0 for queue in queues),
        "completed": _sum_minutes(queue.completed_by_minute for queue in queues),
        "failed": _sum_minutes(queue.failed_by_minute for queue in queues),
        "storage": health and health.storage,
        "problems": () if health is None else health.problems[:3],
        "failing": sorted(failing, key=lambda queue: -sum(queue.failed_by_minute))[:3],
        "paused": [queue for queue in queues if queue.paused][:3],
        "behind": [
            q for q in waiting if (q.oldest_ready_age or 0) > LONG_WAIT or q.concurrency == 0
        ][:3],
    }


def _sum_minutes(hours: Iterable[tuple[int, ...]]) -> list[int]:
    return list(map(sum, zip([0] * 60, *hours, strict=True)))


def jobs_page(visit: Visit) -> Values:
    query, chosen = visit.query, visit.chosen_queues()
    tab, text, error = query.get("state"), query.get("text", "").strip() or None, query.get("error")
    if tab is not None and tab not in TABS:
        raise ValidationError(f"state must be among {', '.join(TABS)}, not {shown(tab)}")
    terms = SearchTerms(name=query.get("name"), error=error, cause=query.get("cause"), text=text)
    is_search = any(terms.values())
    sizes = {q.name: q.counts.total if tab is None else _tab_counts([q])[tab] for q in chosen}
    names = [name for name, size in sizes.items() if size]
    look_at = max(500, LOOK_AT // max(1, len(names)))

    def jobs_of(queue: str) -> Iterator[Job]:
        # few at first: of many queues, most have no job on the page
        offset, limit = 0, (visit.offset + ROWS) // len(names) + 1
        while True:
            found = visit.manager.find_jobs(
                queue,
                TABS.get(tab or ""),
                offset=offset,
                limit=min(limit, look_at),
                look_at=look_at,
                **terms,
            )
            yield from found.jobs
            offset, limit = offset + limit, limit * 8
            if offset >= found.matches:
                return

    newest = merge(*map(jobs_of, names), key=attrgetter("entered_at"), reverse=True)
    jobs = (ShownJob(job, visit.hider) for job in newest)
    by_id = visit.find(text)
    rows, pager = visit.paged(
        [by_id] if by_id else (j for j in jobs if j.shows(text=text, error=error))
    )
    return {
        "rows": rows,
        "pager": pager,
        "tabs": _tab_counts(chosen),
        "is_search": is_search,
        "looked_at": sum(min(size, look_at) for size in sizes.values()),
        "total": sum(sizes.values()),
    }


def job_page(visit: Visit) -> Values:
    return {"job": visit.job()}


def dead_letters_page(visit: Visit) -> Values:
    groups = [
        (queue.name, cause)
        for queue in visit.chosen_queues()
        if queue.counts.failed
        for cause in visit.manager.dlq_causes(queue.name)
    ]
    page, pager = visit.paged(sorted(groups, key=lambda group: -group[1].count))
    rows = []
    for queue, cause in page:
        if visit.hider.hides:
            newest = visit.find(cause.newest_id)
            cause = replace(cause, error="" if newest is None else newest.clean(cause.error))
        rows.append((queue, cause))
    return {"rows": rows, "pager": pager, "tried": visit.find(visit.query.get("tried"))}


def confirm_page(visit: Visit) -> Values:
    query = visit.query
    back = "?" + query.get("back", "").removeprefix("?")
    if query.get("do") in ("cancel", "remove"):
        return {"job": visit.job(), "back": back}
    if query.get("do") not in ("retry-all", "purge"):
        raise ValidationError("the address does not say what is to be done")
    causes = visit.manager.dlq_causes(query.get("queue"), **letter_filters(query))
    newest = max((cause.newest for cause in causes), default=visit.manager.now)
    count = sum(cause.count for cause in causes)
    return {"job": None, "back": back, "count": count, "until": moment_to_ms(newest, "until")}


def flows_page(visit: Visit) -> Values:
    found = visit.manager.recent_flows()
    roots = [ShownJob(job, visit.hider) for job in found.jobs]
    top = visit.job() if "id" in visit.query else next(iter(roots), None)
    for _ in range(MAX_LEVELS):
        parent = None if top is None else visit.find(top.parent_id)
        if parent is None:
            break
        top = parent
    rows = [] if top is None else list(islice(_walk_flow(visit, top), FLOW_ROWS + 1))
    return {
        "roots": roots,
        "rows": rows[:FLOW_ROWS],
        "is_cut": len(rows) > FLOW_ROWS,
        "looked_at": found.looked_at,
        "total": found.total,
    }


def _walk_flow(visit: Visit, top: ShownJob) -> Iterator[tuple[int, ShownJob]]:
    """The job and all that it waits for, each once, with its depth."""
    stack, seen = [(0, top.id)], {top.id}
    while stack:
        depth, job_id = stack.pop()
        job = top if job_id == top.id else visit.find(job_id)
        if job is not None:
            yield depth, job
            below = [other for other in (*job.children_ids, *job.depends_on) if other not in seen]
            seen.update(below)
            stack += [(depth + 1, other) for other in reversed(below)]


def schedules_page(visit: Visit) -> Values:
    schedulers = visit.manager.schedulers
    page, pager = visit.paged(visit.manager.scheduler_list(with_data=False))
    rows = []
    for each in page:
        with suppress(ValidationError):  # removed just now
            history = schedulers.history(each.queue, each.id)
            rows.append((each, history))
    return {"rows": rows, "pager": pager}


def workers_page(visit: Visit) -> Values:
    page, pager = visit.paged([] if visit.live is None else visit.live.workers.list())
    rows = [(worker, [*filter(None, map(visit.find, worker.job_ids[:10]))]) for worker in page]
    return {"rows": rows, "pager": pager}


PAGES: dict[str, Callable[[Visit], Values]] = {
    "queues": queues_page,
    "jobs": jobs_page,
    "job": job_page,
    "dead-letters": dead_letters_page,
    "confirm": confirm_page,
    "flows": flows_page,
    "schedules": schedules_page,
    "workers": workers_page,
}
