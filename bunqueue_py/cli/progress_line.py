"""The line that shows on a terminal how far a bulk command is."""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from bunqueue_py.cli.output import is_terminal, print_to
from bunqueue_py.core.util.threads import spawn
from bunqueue_py.errors import BunqueueError

INTERVAL_S = 0.5


@contextmanager
def showing_progress(action: str, total: int, count_done: Callable[[], int]) -> Iterator[None]:
    """Shows a line such as "retried 5 of 20" on the terminal during the `with` block, and erases it
    afterwards. A thread updates the line, because the block may be one long call."""
    if total < 2 or not is_terminal(sys.stderr):
        yield
        return
    has_ended = threading.Event()

    def line(done: int) -> str:
        return f"{action} {done:,} of {total:,}"

    def refresh() -> None:
        done = 0
        while not has_ended.wait(INTERVAL_S):
            # If the queue is unavailable, the block itself reports the error.
            with suppress(BunqueueError):
                # Workers change the counts too, which must not move the progress backwards.
                done = min(total, max(done, count_done()))
                print_to(sys.stderr, f"{line(done)}\r")

    print_to(sys.stderr, f"{line(0)}\r")
    thread = spawn("progress", refresh)
    try:
        yield
    finally:
        has_ended.set()
        thread.join(INTERVAL_S)
        print_to(sys.stderr, " " * len(line(total)) + "\r")


@contextmanager
def showing_decrease(action: str, total: int, count_left: Callable[[], int]) -> Iterator[None]:
    """Shows a progress line during the `with` block. The progress is estimated from the decrease of
    `count_left()`, such as the number of dead letters during a retry."""
    at_start = count_left()
    with showing_progress(action, total, lambda: at_start - count_left()):
        yield
