"""What `Tasks`, the Django backend and the commands add to a `Worker`."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, Protocol

from bunqueue_py.core.job import Job
from bunqueue_py.core.model.worker_options import RetryRules


class Upkeep(Protocol):
    """Periodic work that accompanies a set of workers, such as keeping their schedules stored."""

    interval_ms: int
    #: the common prefix of the ids under which the workers' schedules are stored
    prefix: str

    def start(self) -> None:
        """Called when one of the workers has started. Begins to call `update` on a thread, if the
        engine runs threads."""

    def update(self) -> None:
        """Does the periodic work once, such as storing the workers' schedules."""

    def has_other_release(self, queue: str) -> bool:
        """Whether the last update has found a worker of another release in that queue."""


class Extensions(NamedTuple):
    """The settings of a worker that are not arguments of `Worker`; see `WorkerControl.extend`."""

    #: returns the retry rules for a job name, or `None` if the worker's own rules apply
    retry_rules_of: Callable[[str], RetryRules | None] | None = None
    #: the periodic work that keeps the schedules declared in the code stored in the engine
    upkeep: Upkeep | None = None
    #: see `WorkerInfo.declarations`
    declarations: tuple[str, str] | None = None
    #: raises `UnrecoverableError` or `TypeError` if the deployed code cannot run the job, and the
    #: worker's handlers do not show that; see `ReadCheck`
    check_job: Callable[[Job], None] | None = None
    #: stops the handler of a run that the engine has ended, if the executor cannot
    stop_handler: Callable[[Job], None] | None = None
    #: whether a CLI command prints the list of running workers, in which case the worker does not
    #: log its own start
    is_announced: bool = False
    #: the names that a CLI command lists for this worker at start-up, instead of its handlers'
    #: names
    announced_names: Sequence[str] = ()
    #: whether a worker closes with `StuckWorkerError` when all its slots hang
    closes_when_stuck: bool = False
    #: the modules that the CLI command has imported, which each worker process imports too
    modules: Sequence[str] = ()
    #: whether the tasks are declared to run in worker processes. The worker's `executor` option
    #: does not show this in tests with a `Harness`
    uses_processes: bool = False
    #: by job name, a function that runs the task's `setup`, if the task has one
    setups: Mapping[str, Callable[..., None]] = {}

    def merged_with(self, added: Extensions) -> Extensions:
        """Returns a copy in which the fields that `added` sets are replaced."""
        return self._replace(**{name: value for name, value in added._asdict().items() if value})
