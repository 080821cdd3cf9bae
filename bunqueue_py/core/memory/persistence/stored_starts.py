"""Stores the starts that count against rate limits, so that the limits survive a restart.

Each start has a row, since its job may be deleted long before it leaves the limit's window. A new
start takes over the row of one that has left, so it costs one write, and no clean-up is needed.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from typing import Any

from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.stored_times import START_KIND
from bunqueue_py.core.model.limits import Limits


def _key(queue: str, group: str | None, number: int) -> str:
    return f"{queue}\0{group or ''}\0{number}"


def _write(queue: QueueState, group: str | None, number: int, at_ms: int | None) -> None:
    assert queue.shard.dirty is not None
    body = None if at_ms is None else [at_ms]
    queue.shard.dirty.mark_metadata(START_KIND, _key(queue.name, group, number), body)


def store_start(queue: QueueState, group: str | None, limits: Limits, at_ms: int) -> None:
    """Stores a start that `limits` has counted. The shard's lock is held."""
    if queue.shard.dirty is None or limits.window is None:
        return
    rows = limits.rows
    number = next(iter(rows), None)
    if number is None or rows[number] + limits.window.per_ms > at_ms:
        number = len(rows)
        while number in rows:
            number += 1
    rows[number] = at_ms
    rows.move_to_end(number)
    _write(queue, group, number, at_ms)


def delete_start(queue: QueueState, group: str | None, limits: Limits, at_ms: int) -> None:
    """Deletes one stored start of that time, if there is one."""
    rows = limits.rows
    number = next((each for each in reversed(rows) if rows[each] == at_ms), None)
    if number is not None:
        del rows[number]
        _write(queue, group, number, None)


def delete_starts(queue: QueueState, group: str | None, limits: Limits) -> None:
    while limits.rows:
        _write(queue, group, limits.rows.popitem()[0], None)


class StoredStarts:
    """The starts that a restart reads from the storage."""

    def __init__(self) -> None:
        self._rows: dict[tuple[str, str | None], list[tuple[int, int]]] = defaultdict(list)

    def read(self, key: str, body: Any) -> None:
        """Raises `ValueError` and the like for a malformed row."""
        queue, group, number = key.split("\0")
        (at_ms,) = body
        self._rows[queue, group or None].append((int(at_ms), int(number)))

    def restore(self, queue: QueueState, group: str | None, limits: Limits, now: int) -> bool:
        """Fills the window of the rate limit. Returns False if it has no stored starts."""
        window = limits.window
        assert window is not None
        rows = sorted(self._rows.pop((queue.name, group), ()))
        # A start is in the future if the clock was set back.
        limits.rows.update((number, min(at_ms, now)) for at_ms, number in rows)
        oldest_ms = max(window.oldest_ms, now - window.per_ms + 1)
        window.starts.extend([ms for ms in limits.rows.values() if ms >= oldest_ms][-window.max :])
        return bool(rows)

    def unused_keys(self) -> Iterable[str]:
        """The keys of the rows that `restore` has not taken, since their rate limits have ended."""
        return [
            _key(queue, group, number)
            for (queue, group), rows in self._rows.items()
            for _, number in rows
        ]
