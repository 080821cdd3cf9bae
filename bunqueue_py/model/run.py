"""`Run`: what this process knows about one execution of a job."""

from __future__ import annotations

from typing import Any, NoReturn

from bunqueue_py.model.cancel import Cancellation
from bunqueue_py.model.steps import RunNote


class Run:
    """The state of one run. A snapshot that has a token keeps it in `Job._run`.

    The defaults belong to the class, because every claim creates a run, and an `__init__` would
    slow empty jobs down.
    """

    #: set when the run uses steps
    steps: RunNote | None = None
    #: set by the first read of `Job.cancelled`
    cancellation: Cancellation | None = None
    #: when the handler started; `None` before that, and after the handler has ended
    handler_since_ns: int | None = None
    #: how long the handler ran, without the time that the job was prefetched or its ack held
    handler_ns = 0
    #: where observers keep their state for one call of a handler. The runs of a batch share it
    notes: dict[str, Any] | None = None

    @property
    def is_in_handler(self) -> bool:
        """Whether the handler has started and has not ended."""
        return self.handler_since_ns is not None

    @property
    def was_interrupted(self) -> bool:
        """Whether `job.cancelled.raise_if_set()` has raised for a shutdown."""
        return self.cancellation is not None and bool(self.cancellation._interruptions)


class _NoRun(Run):
    def __setattr__(self, name: str, value: object) -> NoReturn:
        raise AttributeError("a job that was only looked up has no run")


NO_RUN: Run = _NoRun()
"""Shared by snapshots that are made without a token, so that adding a job creates no run."""
