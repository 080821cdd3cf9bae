"""`remove --all` and `cancel --all`. They select ids first and change only those jobs, so that a
job which is added during the confirmation is safe."""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Callable, Sequence
from itertools import groupby

from bunqueue_py._util.display import counted
from bunqueue_py._util.durations import datetime_to_ms, to_ms
from bunqueue_py.cli.inputs import require_queues
from bunqueue_py.cli.location import find_location
from bunqueue_py.cli.output import say
from bunqueue_py.cli.progress import showing_progress
from bunqueue_py.cli.values import STATES, UNFINISHED
from bunqueue_py.client.base_manager import BaseManager
from bunqueue_py.client.cancel_order import MAX_CANCEL_BATCH, in_cancel_order
from bunqueue_py.model.search import SearchTerms, job_filter
from bunqueue_py.types import JobState

MAX_MATCHES = 1_000_000
BATCH = 500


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
            ids = manager._engine.select_ids(queue, _states(args), wanted, until_ms, MAX_MATCHES)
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
    missing = 0

    def remove_batch(part: Sequence[str]) -> int:
        nonlocal missing
        removed = manager._engine.remove_jobs(args.all, part, states)
        if removed < len(part):
            kept = manager._engine.get_many(part)
            missing += len(part) - removed - len(kept)
        return removed

    with find_location(args).open_for_writing() as manager:
        done = _in_batches("removed", ids, BATCH, remove_batch)
    return done, missing


def cancel(args: Namespace, queue_by_id: dict[str, str], reason: str) -> int:
    """Returns how many of the jobs were cancelled."""
    states = _states(args)

    def cancel_batch(part: Sequence[str]) -> int:
        return sum(
            engine.cancel_jobs(queue, list(ids), states, reason)
            for queue, ids in groupby(part, queue_by_id.__getitem__)
        )

    with find_location(args).open_for_writing() as manager:
        engine = manager._engine
        ordered = in_cancel_order(engine, sorted(set(queue_by_id.values())), list(queue_by_id))
        return _in_batches("cancelled", ordered, min(BATCH, MAX_CANCEL_BATCH), cancel_batch)


def _states(args: Namespace) -> list[JobState]:
    return [JobState(name) for name in STATES.get(args.state, UNFINISHED)]


def _in_batches(
    action: str, ids: Sequence[str], size: int, change: Callable[[Sequence[str]], int]
) -> int:
    done = 0
    with showing_progress(action, len(ids), lambda: done):
        for start in range(0, len(ids), size):
            done += change(ids[start : start + size])
    return done
