"""`--alive-file`: a file for the liveness probe of one container.

The check looks only at this process. So a backlog, an outage of the storage or another machine's
worker cannot fail the probe, which would restart a healthy container. A frozen process fails it,
because the file's thread is frozen too.
"""

from __future__ import annotations

import threading
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.threads import spawn
from bunqueue_py.core.workers.control import WorkerControl
from bunqueue_py.core.workers.worker import Worker
from bunqueue_py.errors import ValidationError

_log = get_logger("bunqueue_py.worker")

INTERVAL_S = 1.0
LOOP_S = 5.0
"""An event loop is stuck if it runs nothing for this long."""


class AliveFile:
    """Within the block, touches the file every second while no worker is stuck. Does nothing
    without a path. Raises `ValidationError` if the file cannot be written."""

    def __init__(self, path: str | None, workers: Sequence[Worker]) -> None:
        self._path = None if path is None else Path(path).absolute()
        self._workers = workers
        self._stopped = threading.Event()
        if self._path is None:
            return
        try:
            self._path.touch()
        except OSError as error:
            raise ValidationError(f"--alive-file cannot be written: {error}") from None

    def __enter__(self) -> None:
        if self._path is not None:
            spawn("alive-file", self._keep_touching)

    def __exit__(self, *error: object) -> None:
        self._stopped.set()

    def _keep_touching(self) -> None:
        assert self._path is not None
        logged = None
        while not self._stopped.wait(INTERVAL_S):
            problem = next(filter(None, map(_why_stuck, self._workers)), None)
            if problem is None:
                try:
                    self._path.touch()
                except OSError as error:
                    problem = str(error)
            if problem not in (None, logged):
                _log.warning("%s is not touched, because %s", self._path, problem)
            logged = problem


def _why_stuck(worker: Worker) -> str | None:
    """Returns the reason why the worker cannot start another job, or `None` if it is not stuck."""
    if worker.is_closed:
        return None  # The shutdown has its own time limit.
    if not worker.is_running:
        return "the workers have not started yet"
    control = WorkerControl(worker)
    if (loop := control.event_loop) is not None:
        has_run = threading.Event()
        with suppress(RuntimeError):  # The loop is closed.
            loop.call_soon_threadsafe(has_run.set)
        if not has_run.wait(LOOP_S) and worker.is_running:
            return "a task blocks the event loop"
    if control.all_handlers_hang():
        return f"all handlers of queue {control.queue!r} still run after their timeouts"
    return None
