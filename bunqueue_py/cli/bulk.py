"""`remove --all` and `cancel --all`. They select ids first and change only those jobs, so that a
job which is added during the confirmation is safe."""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Callable, Sequence

from bunqueue_py._util.display import counted
from bunqueue_py._util.durations import datetime_to_ms, to_ms
from bunqueue_py.cli.inputs import require_queues
from bunqueue_py.cli.location import find_location
from bunqueue_py.cli.output import say
from bunqueue_py.cli.progress import showing_progress
from bunqueue_py.cli.values import STATES, UNFINISHED
from bunqueue_py.client.cancel_order import MAX_CANCEL_BATCH, in_cancel_order
from bunqueue_py.model.search import SearchTerms, job_filter
from bunqueue_py.types import JobState

MAX_MATCHES = 1_000_000
BATCH = 500


def select(args: Namespace, terms: SearchTerms) -> list[str]:
    """Prints how many jobs the options select, and returns their ids, newest first."""
    wanted = job_filter(terms)
    age_ms = to_ms(args.older_than or 0, "--older-than")
    with find_location(args).open_for_reading() as manager:
        require_queues([args.all], manager.queues())
        until_ms = datetime_to_ms(manager.now, "now") - age_ms if age_ms else None
        ids = manager._engine.select_ids(args.all, _states(args), wanted, until_ms, MAX_MATCHES)
    kind = args.state or "unfinished"
    say(f"found {counted(len(ids), f'{kind} job')} in {args.all}")
    if len(ids) == MAX_MATCHES:
        say(f"there may be more: one call selects the newest {MAX_MATCHES:,}")
    return ids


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


def cancel(args: Namespace, ids: Sequence[str], reason: str) -> int:
    """Returns how many of the jobs were cancelled."""
    states = _states(args)
    with find_location(args).open_for_writing() as manager:
        engine = manager._engine
        return _in_batches(
            "cancelled",
            in_cancel_order(engine, [args.all], ids),
            min(BATCH, MAX_CANCEL_BATCH),
            lambda part: engine.cancel_jobs(args.all, part, states, reason),
        )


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
