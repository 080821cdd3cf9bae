"""`remove --all` and `cancel --all`. They select ids first and change only those jobs, so that a
job which is added during the confirmation is safe."""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Sequence

from bunqueue_py._util.display import counted
from bunqueue_py._util.durations import datetime_to_ms, to_ms
from bunqueue_py.cli.inputs import require_queues
from bunqueue_py.cli.location import find_location
from bunqueue_py.cli.output import say
from bunqueue_py.cli.progress import showing_progress
from bunqueue_py.cli.values import STATES, UNFINISHED
from bunqueue_py.client.base_manager import BaseManager
from bunqueue_py.engines.values import Refusals
from bunqueue_py.model.bulk import batches, cancel_all
from bunqueue_py.model.failure import cancellation
from bunqueue_py.model.search import SearchTerms, job_filter
from bunqueue_py.model.selection import Load, Order, Scope, Window, unless_named
from bunqueue_py.reports.flow_status import unfinished_in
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
    queue's newest job first."""
    wanted = job_filter(terms)
    age_ms = to_ms(args.older_than or 0, "--older-than")
    kind = f"{args.state or 'unfinished'} job"
    selected: dict[str, str] = {}
    with find_location(args).open_for_reading() as manager:
        until_ms = datetime_to_ms(manager.now, "now") - age_ms if age_ms else None
        for queue in selected_queues(args, manager):
            scope = Scope(queue, _states(args), until_ms, unless_named(wanted))
            window = Window(Order.NEWEST, Load.IDS, limit=MAX_MATCHES)
            ids = manager._engine.select(scope, wanted, window).ids  # noqa: SLF001
            selected |= dict.fromkeys(ids, queue)
            if ids or args.all is not None:
                say(f"found {counted(len(ids), kind)} in {queue}")
            if len(ids) == MAX_MATCHES:
                say(f"there may be more: one call selects the newest {MAX_MATCHES:,}")
    if args.all is None:
        say(f"found {counted(len(selected), kind)} in all queues together")
    return selected


def remove(args: Namespace, ids: Sequence[str]) -> tuple[int, int]:
    """Returns how many of the jobs were removed, and how many no longer existed."""
    states = _states(args)
    done = 0
    missing = 0
    with (
        find_location(args).open_for_writing() as manager,
        showing_progress("removed", len(ids), lambda: done),
    ):
        for batch in batches(ids):
            refused = manager._engine.remove_jobs(batch, Scope(args.all, states))  # noqa: SLF001
            done += len(batch) - len(refused)
            missing += sum(each.state is JobState.UNKNOWN for each in refused.values())
    return done, missing


def cancel(args: Namespace, queue_by_id: dict[str, str], reason: str) -> int:
    """Returns how many of the jobs were cancelled."""
    states = _states(args)
    done = 0

    def cancel_batch(batch: Sequence[str]) -> Refusals:
        nonlocal done
        refused = manager._engine.cancel_jobs(batch, Scope(None, states), cancellation(reason))  # noqa: SLF001
        done += len(batch) - len(refused)
        return refused

    with find_location(args).open_for_writing() as manager:
        unfinished = unfinished_in(manager._engine, set(queue_by_id.values()))  # noqa: SLF001
        with showing_progress("cancelled", len(queue_by_id), lambda: done):
            return cancel_all(cancel_batch, reversed(queue_by_id), unfinished)


def _states(args: Namespace) -> list[JobState]:
    return [JobState(name) for name in STATES.get(args.state, UNFINISHED)]
