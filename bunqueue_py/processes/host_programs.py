"""Deals with host programs in which `multiprocessing` refuses to start a process."""

from __future__ import annotations

import multiprocessing
import sys
from contextlib import suppress
from typing import Any

from bunqueue_py.core.engine.interface import Engine

DAEMONIC = (
    'queue {!r} has executor="process", but Python lets no daemonic process start others. Run '
    "its worker separately with `bunqueue-py run`, or start Hypercorn with `--workers 0`"
)
DAEMONIC_CHECK_MS = 2_000
"""How often a worker in a daemonic process, which cannot run its jobs, checks whether the queue has
ready jobs that no other worker can run either."""


def forbids_children() -> bool:
    # multiprocessing uses an `assert` to stop a daemonic process from starting children.
    # `python -O` skips assertions, so children are allowed there.
    return __debug__ and multiprocessing.current_process().daemon


def has_stranded_jobs(engine: Engine, queue: str) -> bool:
    """Whether the queue has ready jobs that nobody can run, because it has no live worker with a
    concurrency above 0."""
    if any(queue in w.queues and w.concurrency and not w.stale for w in engine.worker_infos()):
        return False
    counts = engine.counts(queue)
    return counts.waiting + counts.prioritized > 0


class _WithoutFileno:
    fileno = None

    def __init__(self, stream: object) -> None:
        self._stream = stream

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


def start_tracker_if_stderr_is_captured() -> None:
    """Starts multiprocessing's resource tracker early if `sys.stderr.fileno()` is negative, as in a
    Textual application. multiprocessing would try to pass that invalid descriptor to the tracker
    process and fail, so the stream's `fileno` is hidden while the tracker starts."""
    stream = sys.stderr
    with suppress(Exception):  # The application's stream may raise anything.
        if sys.platform != "win32" and stream.fileno() < 0:
            from multiprocessing import resource_tracker

            sys.stderr = substitute = _WithoutFileno(stream)
            try:
                resource_tracker.ensure_running()
            finally:
                # If the application has replaced `sys.stderr` meanwhile, keep its new stream.
                if sys.stderr is substitute:
                    sys.stderr = stream
