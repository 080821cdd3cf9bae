"""`Run`: what this process knows about one execution of a job."""

from __future__ import annotations

from typing import Any

from bunqueue_py.core.model.cancellation import Cancellation
from bunqueue_py.core.model.steps import RunNote

Wait = list[str] | str
"""What a handler waits for: the ids of jobs, or the name of a queue that must become empty."""


ON_TIMEOUT = "on timeout"
"""The key in `Run.notes` for a function that the worker calls if the run times out."""


class Run:
    """The state of one run. A snapshot that has a token keeps it in `Job._run`."""

    __slots__ = (
        "awaited",
        "cancellation",
        "handler_ns",
        "handler_since_ns",
        "late_ms",
        "listed",
        "notes",
        "steps",
    )

    #: set when the run uses steps
    steps: RunNote | None
    #: set by the first read of `Job.cancelled`
    cancellation: Cancellation | None
    #: when the handler started; `None` before that, and after the handler has ended
    handler_since_ns: int | None
    #: how long the handler ran, without the time that the job was prefetched or its ack held
    handler_ns: int
    #: when a progress report whose event was throttled was last sent again. Reset to `None` once a
    #: report gets its event at once
    late_ms: int | None
    #: set by `edges_of`: the edges of the job's snapshot, and the list that was made of them
    listed: tuple[object, list[tuple[str, int]]]
    #: where observers keep their state for one call of a handler. The runs of a batch share it
    notes: dict[str, Any] | None
    #: for each wait that the handler is in, what it waits for
    awaited: list[Wait] | None

    def call_notes(self) -> dict[str, Any]:
        """Returns `notes`, and creates the dict if necessary."""
        if self.notes is None:
            self.notes = {}
        return self.notes

    def note_wait(self, wait: Wait, begins: bool) -> None:
        """Records that the handler begins or ends this wait."""
        first: list[Wait] = []
        waits = self.awaited = first if self.awaited is None else self.awaited
        if begins:
            waits.append(wait)
        elif wait in waits:
            waits.remove(wait)

    @property
    def is_in_handler(self) -> bool:
        """Whether the handler has started and has not ended."""
        return self.handler_since_ns is not None

    @property
    def has_seen_close(self) -> bool:
        """Whether the handler has found `job.cancelled` set for a close."""
        return self.cancellation is not None and bool(self.cancellation._sightings)

    @property
    def was_interrupted(self) -> bool:
        """Whether `job.cancelled.raise_if_set()` has raised in the handler for a close."""
        return self.cancellation is not None and self.cancellation._has_raised

    def forget_close(self) -> None:
        """Lets the run's outcome count, although its handler has noticed a close."""
        if self.cancellation is not None:
            self.cancellation._sightings.clear()
            self.cancellation._has_raised = False


def new_run() -> Run:
    """Creates an empty `Run`. Every claim needs one, and this costs less than an `__init__`."""
    run = Run()
    run.steps = run.cancellation = run.handler_since_ns = run.late_ms = run.notes = None
    run.awaited = None
    run.handler_ns = 0
    return run


NO_RUN = new_run()
"""Shared by snapshots that are made without a token, so that adding a job creates no run."""
