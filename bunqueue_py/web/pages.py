"""The pages. Each function reads the values for the template of the same name."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from heapq import merge
from itertools import islice
from operator import attrgetter
from typing import Any, TypeVar

from bunqueue_py._util.display import counted
from bunqueue_py._util.durations import datetime_to_ms, shown
from bunqueue_py.client.base_manager import BaseManager
from bunqueue_py.client.manager import QueueManager
from bunqueue_py.errors import JobNotFoundError, ValidationError
from bunqueue_py.job import Job, SearchResult
from bunqueue_py.model.figures import QueueOverview
from bunqueue_py.model.flow_node import MAX_LEVELS
from bunqueue_py.model.search import SearchTerms
from bunqueue_py.web.actions import ACTIONS, Query, dead_letter_filters, number_in
from bunqueue_py.web.hiding import MAX_BYTES_IN_LIST, MAX_BYTES_ON_JOB_PAGE, Hider, RedactedJob
from bunqueue_py.web.render import link

T = TypeVar("T")
Values = dict[str, Any]

ROWS = 50
QUEUE_ROWS = FLOW_ROWS = 200
LOOK_AT = 10_000
MIN_PER_QUEUE = 500
BATCH_GROWTH = 8
"""Each call searches its queue from the start, so batches grow fast to keep the calls few."""
LONG_WAIT = 300
"""Seconds of waiting after which a queue is shown as being behind."""

TABS = {
    "waiting": ("waiting", "prioritized"),
    "active": ("active",),
    "later": ("delayed", "waiting-children"),
    "completed": ("completed",),
    "failed": ("failed",),
}


class PageRequest:
    """One request for a page."""

    def __init__(self, manager: BaseManager, query: Query, hider: Hider, may_change: bool) -> None:
        self.manager, self.query, self.hider, self.may_change = manager, query, hider, may_change
        #: `None` for a read-only view, which knows no workers
        self.running_manager = manager if isinstance(manager, QueueManager) else None
        self.queues = manager.overview()
        self.offset = number_in(query, "offset", 1_000_000)
        #: the query without the result of the last action, which links must not repeat
        self.link_query = {k: v for k, v in query.items() if k not in ("done", "count")}

    def frame(self) -> Values:
        """The values that all pages show."""
        action = ACTIONS.get(self.query.get("done", ""))
        jobs = counted(number_in(self.query, "count", 1 << 40), "job")
        return {
            "query": self.link_query,
            "here": link(self.link_query),
            "now": self.manager.now,
            "may_change": self.may_change,
            "is_view": self.running_manager is None,
            "queues": self.queues,
            "dead": sum(queue.counts.failed for queue in self.queues),
            "done": None if action is None else action.done.format(jobs),
        }

    def chosen_queues(self) -> list[QueueOverview]:
        """The queue that the query names, or all queues."""
        return [queue for queue in self.queues if self.query.get("queue", queue.name) == queue.name]

    def paged(self, items: Iterable[T], size: int = ROWS) -> tuple[list[T], Values]:
        """The page of items that the query asks for, and the links to the adjacent pages."""
        rows = list(islice(items, self.offset, self.offset + size + 1))
        return rows[:size], {
            "previous": self.offset
            and link(self.link_query, offset=max(0, self.offset - size) or None),
            "next": len(rows) > size and link(self.link_query, offset=self.offset + size),
        }

    def find(self, job_id: str | None, max_bytes: int = MAX_BYTES_IN_LIST) -> RedactedJob | None:
        job = self.manager.get_job(job_id) if job_id else None
        return None if job is None else RedactedJob(job, self.hider, max_bytes)

    def job(self) -> RedactedJob:
        """The job that the query names."""
        job_id = self.query.get("id", "")
        job = self.find(job_id, MAX_BYTES_ON_JOB_PAGE)
        if job is None:
            raise JobNotFoundError(f"The job {shown(job_id)} no longer exists.", job_id=job_id)
        return job


def _tab_counts(queues: list[QueueOverview]) -> dict[str, int]:
    return {
        "waiting": sum(q.ready for q in queues),
        "active": sum(q.counts.active for q in queues),
        "later": sum(q.counts.delayed + q.counts.waiting_children for q in queues),
        "completed": sum(q.counts.completed for q in queues),
        "failed": sum(q.counts.failed for q in queues),
    }


def queues_page(request: PageRequest) -> Values:
    queues = request.queues
    rows, pager = request.paged(queues, QUEUE_ROWS)
    health = None if request.running_manager is None else request.running_manager.health()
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
        "in_postgres": health and request.manager.backend.is_remote,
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


def jobs_page(request: PageRequest) -> Values:
    query, chosen = request.query, request.chosen_queues()
    tab, text, error = query.get("state"), query.get("text", "").strip() or None, query.get("error")
    if tab is not None and tab not in TABS:
        raise ValidationError(f"state must be among {', '.join(TABS)}, not {shown(tab)}")
    terms = SearchTerms(name=query.get("name"), error=error, cause=query.get("cause"), text=text)
    is_search = any(terms.values())
    sizes = {q.name: q.counts.total if tab is None else _tab_counts([q])[tab] for q in chosen}
    names = [name for name, size in sizes.items() if size]
    look_at = _share_per_queue(sizes.values())
    search = partial(
        request.manager.find_jobs, states=TABS.get(tab or ""), look_at=look_at, **terms
    )
    # start with small batches: if there are many queues, most have no job on the page
    first_batch = (request.offset + ROWS) // max(1, len(names)) + 1
    by_queue = (_read_in_batches(partial(search, name), first_batch) for name in names)
    newest = merge(*by_queue, key=attrgetter("entered_at"), reverse=True)
    jobs = (RedactedJob(job, request.hider) for job in newest)
    by_id = request.find(text)
    rows, pager = request.paged(
        [by_id] if by_id else (j for j in jobs if j.matches(text=text, error=error))
    )
    return {
        "rows": rows,
        "pager": pager,
        "tabs": _tab_counts(chosen),
        "is_search": is_search,
        "looked_at": sum(min(size, look_at) for size in sizes.values()),
        "total": sum(sizes.values()),
    }


def _share_per_queue(sizes: Iterable[int]) -> int:
    """How many jobs of each queue to search. Large queues get the budget that small ones leave."""
    budget, largest_first = LOOK_AT, sorted(sizes, reverse=True)
    while largest_first and largest_first[-1] <= budget // len(largest_first):
        budget -= largest_first.pop()
    return max(MIN_PER_QUEUE, budget // len(largest_first)) if largest_first else LOOK_AT


def _read_in_batches(search: Callable[..., SearchResult], size: int) -> Iterator[Job]:
    """All matches of a search, read only when they are needed, at first `size` of them."""
    offset = 0
    while True:
        result = search(offset=offset, limit=min(size, LOOK_AT))
        yield from result.jobs
        offset, size = offset + size, size * BATCH_GROWTH
        if offset >= result.matches:
            return


def job_page(request: PageRequest) -> Values:
    return {"job": request.job()}


def dead_letters_page(request: PageRequest) -> Values:
    groups = [
        (queue.name, cause)
        for queue in request.chosen_queues()
        if queue.counts.failed
        for cause in request.manager.dlq_causes(queue.name)
    ]
    page, pager = request.paged(sorted(groups, key=lambda group: -group[1].count))
    rows = []
    for queue, cause in page:
        if request.hider.has_keys:
            newest = request.find(cause.newest_id)
            cause = replace(cause, error="" if newest is None else newest.clean(cause.error))
        rows.append((queue, cause))
    return {"rows": rows, "pager": pager, "tried": request.find(request.query.get("tried"))}


def confirm_page(request: PageRequest) -> Values:
    query = request.query
    back = "?" + query.get("back", "").removeprefix("?")
    if query.get("do") in ("cancel", "remove"):
        return {"job": request.job(), "back": back}
    if query.get("do") not in ("retry-all", "purge"):
        raise ValidationError("the address does not name a valid action")
    causes = request.manager.dlq_causes(query.get("queue"), **dead_letter_filters(query))
    newest = max((cause.newest for cause in causes), default=request.manager.now)
    count = sum(cause.count for cause in causes)
    return {"job": None, "back": back, "count": count, "until": datetime_to_ms(newest, "until")}


def flows_page(request: PageRequest) -> Values:
    result = request.manager.recent_flows()
    roots = [RedactedJob(job, request.hider) for job in result.jobs]
    chosen = request.job() if "id" in request.query else next(iter(roots), None)
    top = _follow(request, chosen, attrgetter("parent_id"))
    if chosen is not None:
        request.link_query["id"] = chosen.id  # "Next" stays in this flow when a newer one is added
    rows, pager = request.paged(() if top is None else _walk_flow(request, top), FLOW_ROWS)
    return {
        "roots": roots,
        "top": top,
        "chosen": chosen,
        "first_failed": _follow(request, chosen, attrgetter("failed_dependency_id")),
        "rows": rows,
        "pager": pager,
        "looked_at": result.looked_at,
        "total": result.total,
    }


def _follow(
    request: PageRequest, job: RedactedJob | None, next_id: Callable[[RedactedJob], str | None]
) -> RedactedJob | None:
    """Follows `next_id` from job to job, and returns the last job that still exists."""
    for _ in range(MAX_LEVELS):
        following = None if job is None else request.find(next_id(job))
        if following is None:
            break
        job = following
    return job


def _walk_flow(request: PageRequest, top: RedactedJob) -> Iterator[tuple[int, RedactedJob]]:
    """The job and all that it waits for, each once, with its depth."""
    stack, seen = [(0, top.id)], {top.id}
    while stack:
        depth, job_id = stack.pop()
        job = top if job_id == top.id else request.find(job_id)
        if job is not None:
            yield depth, job
            below = [other for other in (*job.children_ids, *job.depends_on) if other not in seen]
            seen.update(below)
            stack += [(depth + 1, other) for other in reversed(below)]


def schedules_page(request: PageRequest) -> Values:
    schedulers = request.manager.schedulers
    page, pager = request.paged(request.manager.scheduler_list(with_data=False))
    rows = []
    for scheduler in page:
        with suppress(ValidationError):  # removed just now
            history = schedulers.history(scheduler.queue, scheduler.id)
            rows.append((scheduler, history))
    return {"rows": rows, "pager": pager}


def workers_page(request: PageRequest) -> Values:
    page, pager = request.paged(
        [] if request.running_manager is None else request.running_manager.workers.list()
    )
    rows = [(worker, [*filter(None, map(request.find, worker.job_ids[:10]))]) for worker in page]
    return {"rows": rows, "pager": pager}


PAGES: dict[str, Callable[[PageRequest], Values]] = {
    "queues": queues_page,
    "jobs": jobs_page,
    "job": job_page,
    "dead-letters": dead_letters_page,
    "confirm": confirm_page,
    "flows": flows_page,
    "schedules": schedules_page,
    "workers": workers_page,
}
