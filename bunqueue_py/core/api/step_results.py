"""Reading the value of one step or signal from outside of its job."""

from __future__ import annotations

from threading import Lock
from typing import TYPE_CHECKING, Any

from bunqueue_py.core.api.awaiting import check_for_deadlock
from bunqueue_py.core.api.polling import next_pause_ms
from bunqueue_py.core.api.sequence_waits import hold_before, refuse_own_sequence
from bunqueue_py.core.model.sequences import Hold
from bunqueue_py.core.model.states import FINISHED
from bunqueue_py.core.model.steps import StepRow, read_failure, value_of
from bunqueue_py.errors import (
    JobNotFoundError,
    JobStateError,
    SerializationError,
    StepFailedError,
    WaitTimeoutError,
)
from bunqueue_py.types import JobState

if TYPE_CHECKING:
    from bunqueue_py.core.api.manager import Manager


def has_equal_signal(manager: Manager, job_id: str, name: str, encoded: bytes | None) -> bool:
    """Whether the job has already received the signal `name` with a value equal to `encoded`.
    Compares the decoded values. The engines compare only bytes, which can differ for equal dicts or
    sets whose items are in another order."""
    if encoded is None:
        return False
    try:
        rows = manager._engine.read_steps(job_id)
    except JobNotFoundError:
        return False
    row = next((row for row in rows if row[:3] == ("signal", name, "done")), None)
    try:
        return row is not None and bool(value_of(row, manager.decode) == manager.decode(encoded))
    except Exception:  # The application's serializer or `__eq__` may raise anything.
        return False


class StepWait:
    """Waits until a job has stored the named step, for one call of `step_result`. Polls, because
    storing a step emits no event."""

    def __init__(self, manager: Manager, job_id: str, name: str, timeout_ms: int | None) -> None:
        self._manager = manager
        self._job_id = job_id
        self._name = name
        self.timeout_ms = timeout_ms
        self._row: StepRow | None = None
        self._state = JobState.UNKNOWN
        self._hold: Hold | None = None

    def wait(self) -> Any:
        clock = self._manager._engine.clock
        never_released = Lock()
        never_released.acquire()
        began = clock.timeline_ms()
        while not self.is_over() and (
            pause_ms := next_pause_ms(clock.timeline_ms() - began, self.timeout_ms)
        ):
            clock.wait(never_released, pause_ms)
            check_for_deadlock()
        return self.outcome()

    def is_over(self) -> bool:
        """Polls once. Returns whether the step is stored, or the job has finished or is held."""
        # The state is read first. Otherwise a job that stores the step and finishes between the
        # two reads would seem to have finished without the step.
        self._state = self._manager.get_state(self._job_id)
        rows = self._manager._engine.read_steps(self._job_id)
        # Several rows can have this name. Ignore "result" rows: they hold a child job's result,
        # under the name of the step that started the child. Prefer the job's own step to a signal,
        # since anyone can send a signal with any name.
        named = [row for row in rows if row.name == self._name and row.kind != "result"]
        row = min(named, key=lambda row: row.kind == "signal", default=None)
        self._row = None if row is None or row.status == "open" else row
        self._hold = None
        if self._row is None and self._state is JobState.WAITING:
            refuse_own_sequence(self._manager._engine, self._job_id)
            self._hold = hold_before(self._manager._engine, self._job_id)
        return self._row is not None or self._state in FINISHED or self._hold is not None

    def outcome(self) -> Any:
        """Returns the step's value, as `is_over` last read it. Raises if the step has failed, was
        not stored, or cannot be decoded."""
        manager = self._manager
        job_id = self._job_id
        name = self._name
        row = self._row
        if self._hold is not None:
            raise self._hold.error()
        if row is None and self._state in FINISHED:
            ended = "was cancelled" if self._state is JobState.CANCELLED else f"has {self._state}"
            raise JobStateError(
                f"job {job_id} {ended} without storing the step {name!r}", job_id=job_id
            )
        if row is None:
            why = manager.why_waiting(job_id) or f"it is {self._state}"
            raise WaitTimeoutError(
                f"job {job_id} did not store the step {name!r} within the time given: {why}"
            )
        # Write the step to disk before returning its value. Otherwise it could run again after a
        # crash, and produce another value.
        manager._engine.flush(None)
        if row.status == "failed":
            raise StepFailedError(name, read_failure(row)[0])
        try:
            return value_of(row, manager.decode)
        except SerializationError as error:
            raise SerializationError(
                f"step {name!r} of job {job_id} cannot be read here. The process that reads a step "
                f"must know the class of its value, so register the class here too: {error}"
            ) from error
