"""Warns when a custom id or a deduplication key drops a call that was probably meant to run.

What is enqueued never changes here, because programs may share a key on purpose.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any

from bunqueue_py._util.loggers import get_logger
from bunqueue_py.errors import BunqueueError
from bunqueue_py.job import Job, UncommittedJob
from bunqueue_py.model.options import JobSpec
from bunqueue_py.model.row_spec import RowSpec
from bunqueue_py.model.rows import current_snapshot
from bunqueue_py.types import Deduplication, JobState

if TYPE_CHECKING:
    from bunqueue_py.tasks.task import Task

_log = get_logger("bunqueue_py")

_KEYS_REMEMBERED = 1_000
_SHARED_KEY = (
    "%s, because the tasks %r and %r use the same key %r, and a key applies to the whole queue %r. "
    "Put the task's name into the key, or declare unique_by in the decorator"
)
_FIXED_KEY = (
    "a call of %r has added no job, although its data%s differs from that of job %s: the key %r in "
    "the decorator is the same for all calls, and is no template. To compute the key from the "
    "arguments, %s"
)
_OTHER_DATA = (
    "a call of %r has added no job, although its data%s differs from that of job %s, which holds "
    "the key %r. If both calls should run, put what tells them apart into the key%s"
)


class KeyWarnings:
    """Logs each kind of warning once for each task."""

    def __init__(self) -> None:
        self._logged: set[tuple[str, str, str]] = set()
        #: by queue and deduplication key: the task and the id of the last job that took the key
        self._holders: dict[tuple[str, str], tuple[str, str]] = {}

    def job_to_replace(self, task: Task[..., Any, Any], options: dict[str, Any]) -> Job | None:
        """The job of another task that an add with these options may replace. An engine does not
        report what it has replaced, so this knows only the recent jobs of this process."""
        terms = options.get("deduplication")
        if not isinstance(terms, Deduplication) or terms.mode != "replace":
            return None
        name, job_id = self._holders.get((task.queue, str(terms.key)), (task.name, ""))
        if name == task.name or (task.queue, task.name, _SHARED_KEY) in self._logged:
            return None
        with suppress(BunqueueError):  # A warning must not make the add fail.
            job = task._tasks.manager.get_job(job_id)
            if job is not None and job.state is not JobState.ACTIVE and job.finished_at is None:
                return job
        return None

    def check(
        self, task: Task[..., Any, Any], spec: JobSpec, job: Job, to_replace: Job | None = None
    ) -> None:
        """Warns if a key has probably dropped this call, or replaced another task's job, by
        mistake. `job` is what adding `spec` has returned, and `to_replace` is the other task's job
        that held the key before."""
        if isinstance(job, UncommittedJob):
            return  # Only the commit decides whether it is a duplicate.
        terms = spec.options.get("deduplication")
        if job.duplicate:
            self._check_duplicate(task, spec, job)
        elif terms is not None:
            if len(self._holders) >= _KEYS_REMEMBERED:
                self._holders.clear()
            self._holders[task.queue, terms.key] = task.name, job.id
            if to_replace is not None:
                lost = f"a call of {task.name!r} has replaced a job of {to_replace.name!r}"
                self._warn(
                    task, _SHARED_KEY, lost, to_replace.name, task.name, terms.key, job.queue
                )

    def _check_duplicate(self, task: Task[..., Any, Any], spec: JobSpec, holder: Job) -> None:
        custom_id = spec.options.get("custom_id")
        terms = spec.options.get("deduplication")
        if terms is None or (custom_id is not None and holder.custom_id == custom_id):
            option, key = "custom_id", custom_id
        else:
            option, key = "deduplication", terms.key
        running = current_snapshot()
        # After a restart, a deleted job that still holds its key has no name.
        if holder.name and holder.name != spec.name:
            lost = f"a call of {task.name!r} has added no job"
            self._warn(task, _SHARED_KEY, lost, holder.name, task.name, key, holder.queue)
        elif running is not None and running._id == holder.id:
            text = (
                "%r has enqueued itself under the key %r, which its running job still holds, so no "
                "job was added. Make the key differ, for example by the page, or declare "
                "unique_by with debounce=0"
            )
            self._warn(task, text, task.name, key)
        else:
            self._check_data(task, spec, holder, option)

    def _check_data(
        self, task: Task[..., Any, Any], spec: JobSpec, holder: Job, option: str
    ) -> None:
        value = spec.options[option]
        terms = value if option == "deduplication" else None
        has_ttl = terms is not None and terms.ttl is not None  # `unique_by` cannot have one.
        # A key that is not among the task's options is from `unique_by` or a hook.
        is_from_using = value is task._options.get(option)
        if task._declares(option, value):
            text = _FIXED_KEY
            advice = "pass deduplication= to using()" if has_ttl else "declare unique_by"
        elif terms is not None and is_from_using and terms.mode == "skip":
            text = _OTHER_DATA
            advice = "" if has_ttl else ". To drop such calls on purpose, declare unique_by"
        elif terms is None and is_from_using and isinstance(spec, RowSpec):
            text = _OTHER_DATA
            advice = ". The map yields that job's result for this row. To label a map, use tags"
        else:
            return
        is_logged = (task.queue, task.name, text) in self._logged
        if not is_logged and _have_other_data(task, spec, holder):
            hooks = ", after the enqueuing hooks," if task._tasks._enqueue_hooks else ""
            key = value if terms is None else terms.key
            self._warn(task, text, task.name, hooks, holder.id, key, advice)

    def _warn(self, task: Task[..., Any, Any], text: str, *arguments: object) -> None:
        if (task.queue, task.name, text) not in self._logged:
            self._logged.add((task.queue, task.name, text))
            _log.warning(text, *arguments)


def _have_other_data(task: Task[..., Any, Any], spec: JobSpec, holder: Job) -> bool:
    if holder.state is JobState.UNKNOWN:
        return False  # A deleted job can hold a key, and its data is gone.
    try:
        # NaN is unequal to itself, and equal sets may be encoded in different orders.
        encode = task._tasks.manager.backend.encode
        return bool(spec.data != holder.data) and encode(spec.data) != encode(holder.data)
    except Exception:  # The application's classes may raise anything when they are compared.
        return False
