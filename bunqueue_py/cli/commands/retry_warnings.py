"""`KeptOptions`: the warning of `retry` about jobs whose options differ from their task's."""

from __future__ import annotations

import json
from argparse import Namespace
from typing import Any

from bunqueue_py._util.durations import to_ms
from bunqueue_py.cli.app import App, tasks_by_queue
from bunqueue_py.cli.output import command_line, say
from bunqueue_py.client.base_manager import BaseManager
from bunqueue_py.client.queue import queue_without_creating
from bunqueue_py.errors import BunqueueError
from bunqueue_py.job import Job
from bunqueue_py.model.options import Options
from bunqueue_py.tasks.task import Task

PAGE_SIZE = 500
MAX_CHECKED = 10_000
"""How many dead letters of a queue are checked. More would delay a large retry, because the engine
filters the dead letters again for each page."""
MAX_JQ_DIGITS = 15
"""Every version of jq prints an integer of this length unchanged."""


class KeptOptions:
    """Warns, once for each task, if a retried job keeps a `timeout` or `attempts` that differs from
    what its task now declares."""

    def __init__(self, args: Namespace, app: App | None) -> None:
        self._args = args
        self._tasks = tasks_by_queue(app)
        self._warned: set[tuple[str, str]] = set()

    def check(self, job: Job) -> None:
        task = self._tasks.get(job.queue, {}).get(job.name)
        if task is None or (job.queue, job.name) in self._warned:
            return
        if differences := _differences(job._options, task):  # noqa: SLF001
            self._warned.add((job.queue, job.name))
            say(f"warning: job {job.id} of {job.name!r} keeps {' and '.join(differences)}")
            say(f"to enqueue such a job anew instead of retrying it: {self._way_to_enqueue(job)}")
            say("if the job has been retried, let it fail first, or its work may be done twice")

    def _way_to_enqueue(self, job: Job) -> str:
        if not _has_plain_data(job):
            return f"call the task's delay(**tasks.manager.get_job({job.id!r}).data) in Python"
        show = command_line(self._args, "job", job.id, "--json")
        add = command_line(self._args, "add", job.queue, job.name, "-")
        return f"{show} | jq .data | {add}"

    def check_dead_letters(self, manager: BaseManager, queue: str, filters: dict[str, Any]) -> None:
        if queue not in self._tasks:
            return
        dlq = queue_without_creating(queue, manager).dlq
        for offset in range(0, MAX_CHECKED, PAGE_SIZE):
            entries = dlq.entries(offset=offset, limit=PAGE_SIZE, **filters)
            for entry in entries:
                self.check(entry.job)
            if len(entries) < PAGE_SIZE:
                return


def _has_plain_data(job: Job) -> bool:
    """Whether the data passes through JSON and jq unchanged. Bytes would arrive as their `repr`,
    and jq before version 1.7 rounds large integers."""
    try:
        text = json.dumps(job.data, allow_nan=False)
        return bool(json.loads(text, parse_int=_small_integer) == job.data)
    except (BunqueueError, TypeError, ValueError):
        return False


def _small_integer(digits: str) -> int | None:
    return int(digits) if len(digits.lstrip("-")) <= MAX_JQ_DIGITS else None


def _differences(kept: Options, task: Task[..., Any]) -> list[str]:
    declared = task._options  # noqa: SLF001
    timeout = declared.get("timeout")
    timeout_ms = None if timeout is None else to_ms(timeout, "timeout")
    pairs = {
        "timeout": (_seconds(kept.timeout_ms), _seconds(timeout_ms)),
        "attempts": (kept.attempts, declared.get("attempts") or Options().attempts),
    }
    if task._at_most_once:  # noqa: SLF001
        del pairs["attempts"]  # The workers allow one call, whatever the job's options are.
    return [
        f"{name}={old} (its task now has {new})" for name, (old, new) in pairs.items() if old != new
    ]


def _seconds(ms: int | None) -> str | None:
    return None if ms is None else f"{ms / 1000:.12g}"
