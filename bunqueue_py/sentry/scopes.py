"""What Sentry collects during a run, and the event that is made of it."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

import sentry_sdk
from sentry_sdk.scope import Scope, ScopeType
from sentry_sdk.serializer import serialize

from bunqueue_py.core.job import Job
from bunqueue_py.core.model.failure import plain_attribute
from bunqueue_py.core.model.tracebacks import is_caller_module

_REPORTED_BY = "_bunqueue_reported_by"
#: the parts of an event that a worker process passes to its parent
_MERGED_PARTS = ("tags", "contexts", "extra")
_REPLACED_PARTS = ("breadcrumbs", "user", "fingerprint", "level", "transaction")


class RunScopes:
    """Sentry's two scopes for one call of a handler. They outlive the call, because the engine
    decides only afterwards whether a failure is permanent. In a batch, `job` is the first job."""

    def __init__(self, program_scope: Scope, job: Job) -> None:
        self._token = str(job.token)
        self._from_child: dict[str, Any] = {}
        self._current = Scope(ty=ScopeType.CURRENT)
        self._isolation = program_scope.fork()
        self._isolation.clear_breadcrumbs()
        self._isolation.set_new_propagation_context()
        self._isolation.set_transaction_name(job.name, source="task")
        for name, value in job_tags(job.id, job.name, job.queue).items():
            self._isolation.set_tag(name, value)
        self._isolation.add_event_processor(partial(_process_event_of_run, self._token))

    def enter(self) -> None:
        """Sets the scopes for the rest of the current context."""
        Scope.set_isolation_scope(self._isolation)
        Scope.set_current_scope(self._current)

    def report(self, job: Job, error: BaseException) -> None:
        """Sends the event of a permanent failure. Call it in a new context."""
        # The handler may have captured the exception, and the jobs of a batch may share it.
        if reporting_run(error) == self._token:
            return
        self.enter()
        with sentry_sdk.new_scope() as scope:
            scope.add_event_processor(partial(self._complete_event, job))
            sentry_sdk.capture_exception(error)
        _mark_reported(error, self._token)
        # If a Django task has returned no JSON, Django logs the cause instead of the error.
        cause = plain_attribute(error, "__cause__")
        if cause is not None and reporting_run(cause) is None:
            _mark_reported(cause, f"cause in {self._token}")

    def _complete_event(self, job: Job, event: Any, hint: Any) -> Any:
        for part, value in self._from_child.items():
            event[part] = {**event.get(part, {}), **value} if part in _MERGED_PARTS else value
        event.setdefault("tags", {}).update(job_tags(job.id, job.name, job.queue))
        event.setdefault("contexts", {})["job"] = {"id": job.id, "attempt": job.attempt}
        for exception in event.get("exception", {}).get("values", [])[-1:]:
            mechanism = exception.get("mechanism") or {}
            exception["mechanism"] = {**mechanism, "type": "bunqueue_py", "handled": False}
        return event

    def pack(self, error: BaseException) -> dict[str, Any]:
        """Returns the content of the scopes as JSON values. Call it in a new context."""
        scope = self._isolation.fork()
        scope.update_from_scope(self._current)
        # A scope has no public way to read it, other than to apply it to an event.
        event: Any = scope.apply_to_event({}, {}) or {}
        parts = {part: event[part] for part in _MERGED_PARTS + _REPLACED_PARTS if part in event}
        return {"parts": serialize(parts), "is_reported": reporting_run(error) == self._token}

    def unpack(self, error: BaseException, packed: dict[str, Any]) -> None:
        self._from_child = packed["parts"]
        if packed["is_reported"]:
            _mark_reported(error, self._token)


def job_tags(job_id: str, name: str, queue: str) -> dict[str, str]:
    return {"job_id": job_id, "task": name, "queue": queue}


def reporting_run(error: BaseException | None) -> object:
    """Identifies the run that has passed the exception to Sentry; `None` if no run has."""
    return plain_attribute(error, _REPORTED_BY)


def _mark_reported(error: BaseException, run: str) -> None:
    # The application's class may forbid assignments, as a frozen dataclass does.
    object.__setattr__(error, _REPORTED_BY, run)


def _process_event_of_run(token: str, event: Any, hint: Any) -> Any:
    _, error, _ = hint.get("exc_info") or (None, None, None)
    if error is not None:
        _mark_reported(error, token)
    # The frames that call a handler have the job's data among their arguments.
    remove_locals(event, is_caller_module)
    return event


def remove_locals(event: Any, is_affected: Callable[[str], bool]) -> None:
    """Removes the local variables from the frames of those modules that are affected."""
    for part in ("exception", "threads"):
        values = event.get(part) or []
        for value in values.get("values", []) if isinstance(values, dict) else values:
            frames = (value.get("stacktrace") or {}).get("frames")
            # Sentry replaces a very long list of frames with a placeholder.
            for frame in frames if isinstance(frames, list) else ():
                if is_affected(frame.get("module") or ""):
                    frame.pop("vars", None)
