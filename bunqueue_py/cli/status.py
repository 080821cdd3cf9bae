"""The command `status`."""

from __future__ import annotations

import threading
from argparse import Namespace
from contextlib import suppress
from typing import Any

from bunqueue_py.cli.location import Location, find_location
from bunqueue_py.cli.output import (
    EXIT_NEGATIVE,
    EXIT_OK,
    Alert,
    clear_screen,
    print_json,
    print_table,
    say,
)
from bunqueue_py.cli.sequences import notes_on_holds
from bunqueue_py.cli.typed_inputs import require_queues
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.model.figures import QueueOverview
from bunqueue_py.core.model.schedule import Scheduler
from bunqueue_py.core.util.display import counted, time_span
from bunqueue_py.core.util.threads import wait_for_event
from bunqueue_py.reports.late_schedules import LateSchedule, blocked_schedules, overdue_schedules

WATCH_SECONDS = 2


def show_status(args: Namespace) -> int:
    location = find_location(args)
    if not args.watch:
        return _show_once(args, location)[0]
    with suppress(KeyboardInterrupt):
        while _show_once(args, location)[1]:
            wait_for_event(threading.Event(), WATCH_SECONDS)
    return EXIT_OK


def _show_once(args: Namespace, location: Location) -> tuple[int, bool]:
    """Returns the exit code, and whether stdout still has a reader."""
    with location.open_for_reading() as manager:
        queues = manager.overview()
        schedulers = [] if args.max_wait is None else manager.schedulers.list(with_data=False)
        late = _late_schedules(manager, schedulers, queues)
        shown = [queue for queue in queues if queue.name in (args.queues or [queue.name])]
        holds = [] if args.json else list(notes_on_holds(manager, shown))
    if args.queues:
        known = {queue.name for queue in queues} | {each.queue for each in schedulers}
        require_queues(args.queues, sorted(known))
        queues = [queue for queue in queues if queue.name in args.queues]
        late = [each for each in late if each.queue in args.queues]
    has_reader = _print_queues(args, location, queues)
    exceeded = _exceeded_thresholds(args, queues)
    exceeded += [f"{e.text}, more than --max-wait" for e in late if e.seconds > args.max_wait]
    for text in (*holds, *exceeded):
        say(text)
    return EXIT_NEGATIVE if exceeded else EXIT_OK, has_reader


def _late_schedules(
    manager: Manager, schedulers: list[Scheduler], queues: list[QueueOverview]
) -> list[LateSchedule]:
    paused = {queue.name for queue in queues if queue.paused}
    unpaused = [each for each in schedulers if each.queue not in paused]
    return [*overdue_schedules(manager, schedulers), *blocked_schedules(manager, unpaused)]


def _print_queues(args: Namespace, location: Location, queues: list[QueueOverview]) -> bool:
    """Returns whether stdout still has a reader."""
    if args.json:
        has_reader = print_json([_queue_fields(queue) for queue in queues])
    else:
        if args.watch:
            clear_screen()
        head = ["queue", "waiting", "oldest", "running", "later", "dead", "last hour"]
        has_reader = print_table(head, [_queue_row(queue) for queue in queues], head[1:-1])
        for queue in queues:
            if queue.why_waiting is not None:
                say(f"{queue.name}: {queue.why_waiting}")
    if location.why_not_connected is not None:
        say(f"read from the file: {location.why_not_connected}")
    return has_reader


def _exceeded_thresholds(args: Namespace, queues: list[QueueOverview]) -> list[str]:
    texts = []
    for queue in queues:
        # a pause is deliberate, and no reason to restart a container
        waited = 0 if queue.paused else queue.oldest_ready_age or 0
        if args.max_wait is not None and waited > args.max_wait:
            texts.append(
                f"{queue.name}: a job has waited {time_span(waited)}, more than --max-wait"
            )
        if args.max_failed is not None and queue.counts.failed > args.max_failed:
            dead = counted(queue.counts.failed, "dead letter")
            texts.append(f"{queue.name}: {dead}, more than --max-failed")
    return texts


def _queue_fields(queue: QueueOverview) -> dict[str, Any]:
    return {
        "queue": queue.name,
        "waiting": queue.ready,
        "oldest_s": queue.oldest_ready_age,
        "running": queue.counts.active,
        "concurrency": queue.concurrency,
        "later": queue.counts.delayed + queue.counts.waiting_children,
        "dead": queue.counts.failed,
        "completed_last_hour": sum(queue.completed_by_minute),
        "failed_last_hour": sum(queue.failed_by_minute),
        "paused": queue.paused,
        "paused_since": queue.paused_since,
        "overdue": queue.overdue,
        "why_waiting": queue.why_waiting,
    }


def _queue_row(queue: QueueOverview) -> list[str]:
    counts = queue.counts
    failed = sum(queue.failed_by_minute)
    return [
        queue.name + (" (paused)" if queue.paused else ""),
        f"{queue.ready:,}",
        "-" if queue.oldest_ready_age is None else time_span(queue.oldest_ready_age),
        slots(counts.active, queue.concurrency, queue.overdue),
        f"{counts.delayed + counts.waiting_children:,}",
        Alert(f"{counts.failed:,}") if counts.failed else "0",
        f"{sum(queue.completed_by_minute):,} completed"
        + (f", {failed:,} failed" if failed else ""),
    ]


def slots(running: int, concurrency: int | None, overdue: int) -> str:
    total = "" if concurrency is None else f" / {concurrency:,}"
    return Alert(f"{running:,} + {overdue:,} hung{total}") if overdue else f"{running:,}{total}"
