"""The words that the command and the dashboard use for the states of jobs."""

from __future__ import annotations

from bunqueue_py.types import StateName

STATES_BY_WORD: dict[str, tuple[StateName, ...]] = {
    "waiting": ("waiting", "prioritized"),
    "running": ("active",),
    "later": ("delayed", "waiting-children"),
    "completed": ("completed",),
    "dead": ("failed",),
}
