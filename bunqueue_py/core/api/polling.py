"""Waiting for a condition that no event announces."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from bunqueue_py.core.api.awaiting import check_for_deadlock

_FIRST_PAUSE_MS = 4
_LONGEST_PAUSE_MS = 500


def next_pause_ms(waited_ms: int, timeout_ms: int | None) -> int:
    """How long to sleep before the next poll; 0 once the timeout has passed."""
    pause_ms = min(max(_FIRST_PAUSE_MS, waited_ms // 4), _LONGEST_PAUSE_MS)
    if timeout_ms is None:
        return pause_ms
    return max(0, min(pause_ms, timeout_ms - waited_ms))


async def poll_async(is_over: Callable[[], Awaitable[bool]], timeout_ms: int | None) -> bool:
    """Returns whether `is_over` became true in time, by the clock of the event loop."""
    import asyncio

    now = asyncio.get_running_loop().time
    began = now()
    while not await is_over():
        pause_ms = next_pause_ms(int((now() - began) * 1000), timeout_ms)
        if not pause_ms:
            return False
        await asyncio.sleep(pause_ms / 1000)
        # A test may have replaced `asyncio.sleep` by a mock, which lets no worker run. Such a
        # patch leaves `asyncio.tasks.sleep` intact.
        await asyncio.tasks.sleep(0)
        check_for_deadlock()
    return True
