"""`remove --all` and `cancel --all`. They select ids first and change only those jobs, so that a
job which is added during the confirmation is safe."""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Iterator
from contextlib import contextmanager

from bunqueue_py._util.display import counted
from bunqueue_py._util.durations import datetime_to_ms, to_ms
from bunqueue_py.cli.inputs import require_queues
from bunqueue_py.cli.location import find_location
from bunqueue_py.cli.output import say
from bunqueue_py.cli.progress import showing_progress
from bunqueue_py.cli.values import STATES, UNFINISHED
from bunqueue_py.client.base_manager import BaseManager
from bunqueue_py.model.search import SearchTerms, job_filter
from bunqueue_py.model.selection import Load, Order, Scope, Window, unless_named
from bunqueue_py.model.state_words import FINISHED
from bunqueue_py.reports.changes import Changes
from bunqueue_py.types import JobState

MAX_MATCHES = 1_000_000


def selected_queues(args: Namespace, manager: BaseManager) -> list[str]:
    """The queue of `--all`, which must exist, or every queue for `--all-queues`."""
    existing = manager.queues()
    if args.all is None:
        return existing
    require_queues([args.all], existing)
    return [args.all]


def select(args: Namespace, terms: SearchTerms) -> dict[str, str]:
    """Prints how many jobs the options select. Returns the queue of each job by its id, with each
    queue's oldest job first."""
    wanted = job_filter(terms)
    age_ms = to_ms(args.older_than or 0, "--older-than")
    kind = f"{args.state or 'unfinished'} job"
    states = [JobState(name) for name in STATES.get(args.state, UNFINISHED)]
    selected: dict[str, str] = {}
    with find_location(args).open_for_reading() as manager:
        until_ms = datetime_to_ms(manager.now, "now") - age_ms if age_ms else None
        for queue in selected_queues(args, manager):
            scope = Scope(queue, states, until_ms, unless_named(wanted))
            window = Window(Order.NEWEST, Load.IDS, limit=MAX_MATCHES)
            ids = manager._engine.select(scope, wanted, window).ids  # noqa: SLF001
            selected |= dict.fromkeys(reversed(ids), queue)
            if ids or args.all is not None:
                say(f"found {counted(len(ids), kind)} in {queue}")
            if len(ids) == MAX_MATCHES:
                say(f"there may be more: one call selects the newest {MAX_MATCHES:,}")
    if args.all is None:
        say(f"found {counted(len(selected), kind)} in all queues together")
    return selected


def remove(args: Namespace, queue_by_id: dict[str, str]) -> Changes:
    with _changing(args, "removed", len(queue_by_id)) as changes:
        if args.state in FINISHED:
            changes.remove_finished(list(queue_by_id), JobState(args.state))
        else:
            changes.remove_unfinished(queue_by_id)
    return changes


def cancel(args: Namespace, queue_by_id: dict[str, str], reason: str) -> Changes:
    with _changing(args, "cancelled", len(queue_by_id)) as changes:
        changes.cancel(queue_by_id, reason)
    return changes


@contextmanager
def _changing(args: Namespace, action: str, total: int) -> Iterator[Changes]:
    with find_location(args).open_for_writing() as manager:
        changes = Changes(manager.backend)
        with showing_progress(action, total, lambda: changes.done):
            yield changes
