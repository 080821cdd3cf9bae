"""`Failures`: decides which errors of handlers and listeners are raised in the test."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from enum import Enum
from traceback import extract_tb
from typing import TYPE_CHECKING, Any

from bunqueue_py.core.job import Job
from bunqueue_py.core.model.failure import describe
from bunqueue_py.core.model.links import FAIL, WAIT, LinksRow, policy_of
from bunqueue_py.errors import JobFailedError, JobNotFoundError, StepFailedError
from bunqueue_py.testing.event_loops import BlockedLoopError
from bunqueue_py.types import FailureReason, JobState

if TYPE_CHECKING:
    from bunqueue_py.testing.simulation import Simulation


_ENDING_MODULES = ("_pytest.outcomes", "bdb")
"""The exceptions of these modules end the test: `pytest.fail`, or `quit` in a debugger."""
_ADVICE = "If the test expects this, pass raise_errors=False. "


class Raising(Enum):
    """Which failures of jobs a call raises."""

    LATER = "none, as in production; a later call or the close raises a failed assert"
    NONE = "none, since the test expects them"
    FIRST_ATTEMPTS = "each failure of a first attempt"
    EXCEPTIONS = "the exceptions of handlers that fail their jobs permanently"
    PERMANENT = "all permanent failures"


class Failures:
    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        #: the last exception of each job's handler
        self._errors: dict[str, BaseException] = {}
        #: the jobs whose last failure the test has caused with `fail_next`
        self._injected: set[str] = set()
        #: by job, to read its edges only once if many of its dependencies fail
        self._known_edges: dict[str, dict[str, int]] = {}
        #: the jobs that an ignored failure fails in turn, until their events are checked
        self._ignored_in_turn: set[str] = set()
        #: ends the test, whichever call is running
        self._interrupt: BaseException | None = None
        self._failed_assert: BaseException | None = None
        self._error_of_listener: BaseException | None = None

    def raise_in_test(self, error: BaseException) -> None:
        """Saves the error, so that the harness raises it in the test after the current job."""
        self._interrupt = error

    def handler_raised(self, job: Job, error: BaseException) -> None:
        self._errors[job.id] = error
        is_injected = error is self._simulation.injected_errors.last_raised
        if is_injected or self._passes_on_injected(job, error):
            self._injected.add(job.id)
        else:
            self._injected.discard(job.id)
        for leaf in _leaves(error):
            if _ends_test(leaf):
                self.raise_in_test(leaf)
            elif issubclass(type(leaf), AssertionError) and not is_injected:
                self._failed_assert = _first(self._failed_assert, leaf)

    def result_not_stored(self, error: BaseException) -> None:
        """Saves the error like a failed assertion, since no failure of the job reports it."""
        self._failed_assert = _first(self._failed_assert, error)

    def _passes_on_injected(self, job: Job, error: BaseException) -> bool:
        """Whether the error only reports that another job has failed by an injected error."""
        if isinstance(error, StepFailedError):
            return self._children_of_steps(job.id).get(error.name) in self._injected
        return isinstance(error, JobFailedError) and error.job_id in self._injected

    def _children_of_steps(self, job_id: str) -> dict[str, str]:
        """Returns the id of each child that the job has started, by the name of its step."""
        with suppress(JobNotFoundError):
            steps = self._simulation.manager_of(job_id).job_steps(job_id)
            return {step.name: step.value for step in steps if step.kind == "start"}
        return {}

    def listener_raised(self, error: BaseException) -> None:
        if any(map(_ends_test, _leaves(error))):
            self.raise_in_test(error)
        else:
            self._error_of_listener = _first(self._error_of_listener, error)

    def raise_saved(self, raising: Raising) -> None:
        """Raises what a handler or a listener has left for the test."""
        error, self._interrupt = self._interrupt, None
        if raising is not Raising.LATER:
            failed_assert = None if raising is Raising.NONE else self._failed_assert
            error = _first(error, failed_assert, self._error_of_listener)
            self._failed_assert = self._error_of_listener = None
        if error is not None:
            raise error

    def raise_failure(self, job_id: str, details: dict[str, Any], raising: Raising) -> None:
        """Raises the error of a `failed` event with these details, if the call asks for it."""
        if raising is Raising.FIRST_ATTEMPTS:
            # An add may also run the retry of an unrelated job.
            if details["attempt"] == 1:
                raise self._cause(job_id, details, "")
        elif details["terminal"] and not self._is_injected(job_id, details):
            is_wanted = (
                raising is Raising.PERMANENT or self._exception_of(job_id, details) is not None
            )
            if is_wanted and not self._is_ignored(job_id):
                raise self._cause(job_id, details, _ADVICE)

    def _exception_of(self, job_id: str, details: dict[str, Any]) -> BaseException | None:
        """Returns `None` if no handler has raised the error, as for a timeout or a lost lock."""
        error = self._errors.get(job_id)
        is_same = error is not None and describe(error)[0] == str(details["error"])
        return error if is_same else None

    def _is_injected(self, job_id: str, details: dict[str, Any]) -> bool:
        """Whether the test has injected this permanent failure, or one that has caused it."""
        if details["reason"] == FailureReason.DEPENDENCY_FAILED:
            suspects = self._injected.intersection(_edges(self._links_of(job_id)))
            states = map(self._simulation.manager_of(job_id).get_state, suspects)
            is_injected = any(state in (JobState.FAILED, JobState.UNKNOWN) for state in states)
        else:
            is_injected = (
                job_id in self._injected and self._exception_of(job_id, details) is not None
            )
        (self._injected.add if is_injected else self._injected.discard)(job_id)
        return is_injected

    def _is_ignored(self, job_id: str) -> bool:
        """Whether each way from the job to the end of its flow has a job that goes on after the
        failure."""
        if job_id in self._ignored_in_turn:
            self._ignored_in_turn.remove(job_id)
            return True
        above = self._simulation.manager_of(job_id)._engine.dependents_above(job_id)
        failing = [job_id]
        seen = {job_id}
        for each in failing:
            policies = self._policies(each, above.get(each, []))
            if not policies or WAIT in policies.values():
                return False
            others = {other for other, policy in policies.items() if policy == FAIL} - seen
            seen |= others
            failing += others
        self._ignored_in_turn.update(failing[1:])
        return True

    def _policies(self, job_id: str, dependents: list[str]) -> dict[str, int]:
        """Maps each job that needs this one to what it does if this one fails."""
        own = self._links_of(job_id)
        # A parent that has completed is not among the dependents.
        policies = {} if own is None or own.parent_id is None else {own.parent_id: own.on_failure}
        for other in dependents:
            if job_id not in self._known_edges.get(other, ()):
                self._known_edges[other] = _edges(self._links_of(other))
            if job_id in self._known_edges[other]:
                policies[other] = policy_of(self._known_edges[other][job_id])
        # Only the engine ignores the failure of a step's child, and not the application.
        if own and own.parent_id and job_id in self._children_of_steps(own.parent_id).values():
            policies[own.parent_id] = FAIL
        return policies

    def _links_of(self, job_id: str) -> LinksRow | None:
        job = self._simulation.find_job(job_id)
        return None if job is None or job._extras is None else job._extras.links

    def _cause(self, job_id: str, details: dict[str, Any], advice: str) -> BaseException:
        """The exception with which a job has failed: its handler's own, if there is one."""
        error = self._exception_of(job_id, details)
        if error is None:
            job = self._simulation.manager_of(job_id).get_job(job_id)
            stack = () if job is None else job.stacktrace
            # The event has a reason only if the failure is permanent.
            attempts = [] if job is None else job.failed_attempts
            reason = details.get("reason") or (attempts[-1].reason if attempts else "unknown")
            return JobFailedError(job_id, str(reason), str(details["error"]), stack)
        if hasattr(error, "add_note") and details["terminal"]:
            recorded = self._simulation.jobs.get(job_id)
            name = "job" if recorded is None else recorded.name
            # The advice comes first, since `pytest.raises(match=...)` may match the note's end.
            error.add_note(f"{advice}{name!r} ({job_id}) failed permanently: {details['reason']}")
        return error


def _edges(links: LinksRow | None) -> dict[str, int]:
    return links.edges if links is not None and isinstance(links.edges, dict) else {}


def _first(*errors: BaseException | None) -> BaseException | None:
    return next((error for error in errors if error is not None), None)


def _leaves(error: BaseException) -> Iterator[BaseException]:
    """Yields the error, or the errors in it if it is a group, as from a `TaskGroup`."""
    if any(base.__name__ == "BaseExceptionGroup" for base in type(error).__mro__):
        for inner in error.exceptions:  # type: ignore[attr-defined]
            yield from _leaves(inner)
    else:
        yield error


def _ends_test(error: BaseException) -> bool:
    """Whether the error is Ctrl-C, one of pytest's own, `quit` in a debugger, or a mistake in the
    use of the harness."""
    kind = type(error)
    if issubclass(kind, SystemExit):
        # From Python 3.14, pdb quits with `sys.exit`. It runs inside bdb's `trace_dispatch`.
        return any(at.name == "trace_dispatch" for at in extract_tb(error.__traceback__))
    is_of_tools = any(base.__module__ in _ENDING_MODULES for base in kind.__mro__)
    return is_of_tools or issubclass(kind, (KeyboardInterrupt, BlockedLoopError))
