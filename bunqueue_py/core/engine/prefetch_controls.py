"""Makes the jobs that this process has prefetched obey its own calls.

An engine in another process cannot tell which prefetched jobs have started, so it counts them as
running. The workers can tell. They requeue such jobs after a call that may stop them, and before a
call that deletes waiting jobs.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import wraps
from typing import Any, Protocol, TypeVar
from weakref import WeakValueDictionary

from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.states import READY
from bunqueue_py.types import JobState

_E = TypeVar("_E", bound=type[Engine])
_Method = Callable[..., Any]

_CHANGES_OF_A_QUEUE = (
    "cool_down",
    "obliterate",
    "set_concurrency",
    "set_group_paused",
    "set_paused",
    "set_rate",
    "set_worker_group_concurrency",
)
_RETRIES = ("retry_completed", "retry_dead_letters", "retry_job", "retry_jobs")
"""After these calls, the dependents of the jobs must wait again, in whichever queue they are."""


class Prefetcher(Protocol):
    """What holds the prefetched jobs of one worker."""

    _engine: Engine
    _queue: str

    def requeue_prefetched(self) -> list[Job]:
        """Requeues and returns the jobs that have not started. Of a claim that is under way, only
        the first job may still start."""

    def without_prefetch(self) -> AbstractContextManager[list[Job]]:
        """Requeues and yields the jobs that have not started. Prefetches none during the block."""


_prefetchers = WeakValueDictionary[int, Prefetcher]()


def register(prefetcher: Prefetcher) -> None:
    _prefetchers[id(prefetcher)] = prefetcher


def _prefetchers_of(engine: Engine, queue: str | None) -> list[Prefetcher]:
    """Returns those of the queue (`None`: of all queues) that use the engine's storage."""
    return [
        prefetcher
        for reference in _prefetchers.valuerefs()
        if (prefetcher := reference()) is not None
        and queue in (None, prefetcher._queue)
        and _have_same_storage(prefetcher._engine, engine)
        and not prefetcher._engine.is_forked
    ]


def _have_same_storage(one: Engine, other: Engine) -> bool:
    return one is other or (one.location is not None and one.location == other.location)


def _then_requeues(method: _Method, *, names_queue: bool) -> _Method:
    @wraps(method)
    def call(engine: Engine, /, *args: Any, **options: Any) -> Any:
        result = method(engine, *args, **options)
        for prefetcher in _prefetchers_of(engine, args[0] if names_queue else None):
            if not prefetcher._engine.sees_each_start:
                prefetcher.requeue_prefetched()
        return result

    return call


@contextmanager
def _no_prefetch(engine: Engine, queue: str) -> Iterator[list[str]]:
    with ExitStack() as stack:
        bans = [each.without_prefetch() for each in _prefetchers_of(engine, queue)]
        yield [job.id for ban in bans for job in stack.enter_context(ban)]


def _drain_with_prefetched(drain: _Method) -> _Method:
    @wraps(drain)
    def call(engine: Engine, queue: str, /, *, delayed: bool) -> Any:
        with _no_prefetch(engine, queue):
            return drain(engine, queue, delayed=delayed)

    return call


def _clean_with_prefetched(clean: _Method) -> _Method:
    @wraps(clean)
    def call(engine: Engine, queue: str, age_ms: int, state: JobState, limit: int, /) -> Any:
        if state not in READY:
            return clean(engine, queue, age_ms, state, limit)
        with _no_prefetch(engine, queue) as requeued:
            return clean(engine, queue, age_ms, state, limit, requeued)

    return call


def obeyed_by_own_workers(engine_class: _E) -> _E:
    """Wraps those operations of an engine that concern jobs which have not started."""
    for name in _CHANGES_OF_A_QUEUE + _RETRIES:
        method = _then_requeues(getattr(engine_class, name), names_queue=name not in _RETRIES)
        setattr(engine_class, name, method)
    for name, wrap in ("drain", _drain_with_prefetched), ("clean", _clean_with_prefetched):
        setattr(engine_class, name, wrap(getattr(engine_class, name)))
    return engine_class
