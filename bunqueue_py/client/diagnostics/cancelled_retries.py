"""Warns when `retry_all` is about to retry jobs that were cancelled or discarded."""

from __future__ import annotations

from weakref import WeakKeyDictionary

from bunqueue_py._util.loggers import get_logger
from bunqueue_py.engines.interface import Engine
from bunqueue_py.model.failure import CANCELLED_REASONS
from bunqueue_py.model.search import JobFilter

_log = get_logger("bunqueue_py")

_warned_queues: WeakKeyDictionary[Engine, set[str]] = WeakKeyDictionary()


def warn_of_cancelled_jobs(engine: Engine, queue: str, wanted: JobFilter) -> None:
    """Logs a warning, once for each queue, if the dead letters that match `wanted` include
    cancelled or discarded jobs. A caller who selects by reason or cause gets no warning."""
    if wanted.reason or wanted.cause or queue in _warned_queues.get(engine, ()):
        return
    # First check whether the queue has any cancelled or discarded dead letters. That is much
    # cheaper than applying the filter.
    if engine.dead_letter_stats(queue).by_reason.keys().isdisjoint(CANCELLED_REASONS):
        return
    groups = engine.dead_letter_causes(queue, wanted)
    if count := sum(group.count for group in groups if group.cause in CANCELLED_REASONS):
        _warned_queues.setdefault(engine, set()).add(queue)
        _log.warning(
            "retry_all() also runs cancelled and discarded jobs, and has found %d in queue %r: "
            "pass skip_cancelled=True to leave them out, or False to retry them without a warning",
            count,
            queue,
        )
