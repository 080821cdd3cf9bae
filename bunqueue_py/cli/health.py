"""The commands `health` and `workers`, which show whether jobs can run."""

from __future__ import annotations

from argparse import Namespace
from datetime import datetime

from bunqueue_py.cli.location import DatabaseLocation, Location, find_location
from bunqueue_py.cli.output import (
    EXIT_NEGATIVE,
    EXIT_OK,
    Alert,
    print_json,
    print_lines,
    print_table,
    say,
)
from bunqueue_py.cli.status import slots
from bunqueue_py.core.model.figures import WorkerInfo
from bunqueue_py.core.util.display import time_span
from bunqueue_py.reports.hung_jobs import hung_jobs, other_problems


def show_health(args: Namespace) -> int:
    problems = _find_problems(find_location(args))
    if args.json:
        print_json({"ok": not problems, "problems": problems})
    else:
        print_lines(problems or ["healthy"])
    return EXIT_NEGATIVE if problems else EXIT_OK


def _find_problems(location: Location) -> list[str]:
    """Raises `StorageError` if the owner or the server cannot be reached."""
    manager = location.connect_if_open()
    if manager is None:
        return ["no process has the file open"]
    with manager:
        # This call comes first because it raises if the owner or the server cannot be reached.
        # `health()` would only list that as one more problem.
        workers = manager.workers.list()
        report = manager.health()
        hung = hung_jobs(manager)
    problems = [*other_problems(report, hung), *map(str, hung)]
    if isinstance(location, DatabaseLocation) and all(worker.stale for worker in workers):
        problems.append("no worker is running")
    return problems


def show_workers(args: Namespace) -> int:
    manager = find_location(args).connect_if_open()
    workers = []
    if manager is not None:
        with manager:
            workers = manager.workers.list()
            now = manager.now
    if args.json:
        print_json(workers)
    elif workers:
        head = ["worker", "queue", "process", "running", "completed", "failed", "last seen"]
        rows = [_worker_row(worker, now) for worker in workers]
        # A narrow terminal may omit the last sign of life only if no worker is stale.
        optional = ["failed"] if any(w.stale for w in workers) else ["last seen", "failed"]
        print_table([*head, "started"], rows, head[3:-1], optional)
    if not workers:
        say("no worker is running" if manager else "no process has the file open")
    return EXIT_OK if workers else EXIT_NEGATIVE


def _worker_row(worker: WorkerInfo, now: datetime) -> list[str]:
    seen = f"{time_span((now - worker.last_seen).total_seconds())} ago"
    return [
        worker.name,
        ", ".join(worker.queues),
        f"{worker.host}:{worker.pid}",
        slots(len(worker.job_ids), worker.concurrency, worker.overdue),
        f"{worker.processed:,}",
        f"{worker.failed:,}",
        Alert(f"{seen} (stale)") if worker.stale else seen,
        f"{time_span((now - worker.started_at).total_seconds())} ago",
    ]
