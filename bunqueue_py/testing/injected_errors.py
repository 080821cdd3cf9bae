"""The errors that `Harness.fail_next` has planned for later runs."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Protocol, runtime_checkable

from bunqueue_py.core.job import Job
from bunqueue_py.core.model.checks import checked_name, name_of_queue
from bunqueue_py.core.util.values import is_instance_without_import
from bunqueue_py.errors import ValidationError


@runtime_checkable
class DjangoTask(Protocol):
    @property
    def queue_name(self) -> str: ...
    @property
    def module_path(self) -> str: ...


def queue_and_name(target: Any, name: str | None) -> tuple[str, str | None]:
    """Returns the queue's name and the job name for a task, or for a queue and optional `name`."""
    is_task = is_instance_without_import(target, "bunqueue_py.tasks.task.Task")
    if not (is_task or isinstance(target, DjangoTask)):
        return name_of_queue(target), None if name is None else checked_name(name, "name")
    if name is not None:
        raise ValidationError("a task has its own name: pass name= only with a queue")
    if is_task:
        return target.queue, target.name
    return target.queue_name, target.module_path


@dataclass(eq=False)
class InjectedError:
    queue: str
    name: str | None
    error: BaseException | type[BaseException]
    times: int


class InjectedErrors:
    def __init__(self) -> None:
        self.pending: list[InjectedError] = []
        self.last_raised: BaseException | None = None

    def raise_for(self, job: Job) -> None:
        """Raises the oldest error that applies to the job, if there is one."""
        for injected in self.pending:
            if injected.queue == job.queue and injected.name in (None, job.name):
                injected.times -= 1
                if not injected.times:
                    self.pending.remove(injected)
                error = injected.error
                self.last_raised = error() if isinstance(error, type) else error
                raise self.last_raised

    def take_unusable(self, used_queues: set[str]) -> list[str]:
        """Forgets the pending errors, and returns those of their queues that never existed."""
        queues = {injected.queue for injected in self.pending}
        self.pending.clear()
        return sorted(queues - used_queues)
