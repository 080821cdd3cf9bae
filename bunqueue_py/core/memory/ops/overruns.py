"""Ends overruns; see `core/memory/shard/overruns.py`."""

from __future__ import annotations

from collections.abc import Sequence

from bunqueue_py.core.memory.ops.failure_calls import start_held_calls
from bunqueue_py.core.memory.ops.locking import NO_WAIT, check_open, transact
from bunqueue_py.core.memory.state import State


def end_overruns(state: State, queue_name: str, tokens: Sequence[str]) -> None:
    queue = state.queues.get(queue_name)
    if queue is None:
        check_open(state)
        return

    def end(now: int) -> None:
        for overrun in filter(None, map(queue.overruns.by_token.get, tokens)):
            start_held_calls(state, overrun.calls, now)
        queue.wake(queue.end_overruns(tokens, now), now)

    transact(state, queue.shard, end, NO_WAIT)


def end_overruns_of(state: State, process: int) -> None:
    """Ends the overruns of a connected process that has died."""
    for queue in list(state.queues.values()):
        overruns = queue.overruns.by_token.copy()
        if tokens := [token for token, each in overruns.items() if each.process == process]:
            end_overruns(state, queue.name, tokens)
