"""`remove --all` and `cancel --all`. They select ids first and change only those jobs, so that a
job which is added during the confirmation is safe."""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from bunqueue_py._arguments import datetime_to_ms, to_ms
from bunqueue_py.cli.location import find_location
from bunqueue_py.cli.output import say
from bunqueue_py.cli.progress_line import showing_progress
from bunqueue_py.cli.typed_inputs import require_queues
from bunqueue_py.cli.typed_values import STATES, UNFINISHED
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.model.search import SearchTerms, job_filter
from bunqueue_py.core.model.selection import Load, Order, Scope, Window, turns_among, unless_named
from bunqueue_py.core.model.sequences import Turn
from bunqueue_py.core.model.states import FINISHED
from bunqueue_py.core.util.display import counted
from bunqueue_py.reports.changes import Changes
from bunqueue_py.types import JobState

MAX_MATCHES = 1_000_000


def selected_queues(args: Namespace, manager: Manager) -> list[str]:
    """The queue of `--all`, which must exist, or every queue for `--all-queues`."""
    existing = manager.queues()
    if args.all is None:
        return existing
    require_queues([args.all], existing)
    return [args.all]


class Selected(NamedTuple):
    """The queue of each job by its id, with each queue's oldest job first; when the jobs were
    selected; and the turns of those that have a sequence."""

    queue_by_id: dict[str, str]
    seen_ms: int
    turns: dict[str, Turn]


def select(args: Namespace, terms: SearchTerms) -> Selected:
    """Selects the jobs that the options name, and prints their number."""
    wanted = job_filter(terms)
    age_ms = to_ms(args.older_than or 0, "--older-than")
    kind = f"{args.state or 'unfinished'} job"
    states = [JobState(name) for name in STATES.get(args.state, UNFINISHED)]
    selected: dict[str, str] = {}
    turns: dict[str, Turn] = {}
    with find_location(args).open_for_reading() as manager:
        until_ms = datetime_to_ms(manager.now, "now") - age_ms if age_ms else None
        for queue in selected_queues(args, manager):
            scope = Scope(queue, states, until_ms, unless_named(wanted))
            window = Window(Order.NEWEST, Load.IDS, limit=MAX_MATCHES)
            found = manager._engine.select(scope, wanted, window)  # noqa: SLF001
            ids = found.ids
            turns |= turns_among(found.linked)
            selected |= dict.fromkeys(reversed(ids), queue)
            if ids or args.all is not None:
                say(f"found {counted(len(ids), kind)} in {queue}")
            if len(ids) == MAX_MATCHES:
                say(f"there may be more: one call selects the newest {MAX_MATCHES:,}")
        seen_ms = datetime_to_ms(manager.now, "now")
    if args.all is None:
        say(f"found {counted(len(selected), kind)} in all queues together")
    return Selected(selected, seen_ms, turns)


def remove_selected(args: Namespace, selected: Selected) -> Changes:
    with _changing(args, "removed", selected) as changes:
        if args.state in FINISHED:
            changes.remove_finished(list(selected.queue_by_id), JobState(args.state))
        else:
            changes.remove_unfinished(selected.queue_by_id, selected.turns)
    return changes


def cancel_selected(args: Namespace, selected: Selected, reason: str) -> Changes:
    with _changing(args, "cancelled", selected) as changes:
        changes.cancel(selected.queue_by_id, selected.turns, reason)
    return changes


@contextmanager
def _changing(args: Namespace, action: str, selected: Selected) -> Iterator[Changes]:
    with find_location(args).open_for_writing() as manager:
        changes = Changes(manager.backend, selected.seen_ms)
        with showing_progress(action, len(selected.queue_by_id), lambda: changes.done):
            yield changes
