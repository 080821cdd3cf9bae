"""What the stress tests have in common."""

from __future__ import annotations

from collections.abc import Callable

from bunqueue_py import (
    QueueManager,
)

Rounds = Callable[[int, int], int]

PATIENCE = 120


def step(manager: QueueManager) -> None:
    """Passes of the scheduler until nothing is due now."""
    now = manager._state.now()
    manager.run_pending()
    while manager._state.alarm.due_ms <= now:
        manager.run_pending()
