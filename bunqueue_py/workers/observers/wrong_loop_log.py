"""Logs advice when an async handler fails because it runs on the library's event loop, but uses an
object that belongs to another loop."""

from __future__ import annotations

from collections.abc import Sequence

from bunqueue_py._util.loggers import get_logger
from bunqueue_py.job import Job
from bunqueue_py.workers.observers.runs import RunEnd, RunObserver

_log = get_logger("bunqueue_py.worker")

_SIGNS = ("a different loop", "a different event loop", "should be used inside a task")
"""Parts of the error messages that asyncio's futures, its locks and aiohttp give when they are used
on the wrong event loop."""


class WrongLoopLog(RunObserver):
    wants_completed = False
    is_enabled = False

    def ended(self, jobs: Sequence[Job], end: RunEnd) -> None:
        if not self.is_enabled or end.failure is None:
            return
        # A client library may wrap the error in its own exception, so search the traceback too.
        text = "\n".join((end.failure.error, *end.failure.stack))
        if any(sign in text for sign in _SIGNS):
            self.is_enabled = False
            message = (
                "job %r (%s) has used an object of another event loop, and each retry repeats the "
                "work before that error. To run handlers on your application's loop, start the "
                "workers with `async with`, or with an AsyncExitStack in a start hook"
            )
            _log.warning(message, jobs[0].name, jobs[0].id)
