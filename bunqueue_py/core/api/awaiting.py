"""Records what a handler waits for, and looks for a deadlock while it waits.

`core/workers/waiting_handlers.py` reads the records. Outside of handlers, these functions do
nothing.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import copy_context
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, TypeVar

from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.rows import CURRENT_JOB
from bunqueue_py.core.model.run import Wait
from bunqueue_py.errors import StorageError, WaitTimeoutError

if TYPE_CHECKING:
    from bunqueue_py.core.engine.interface import Engine

T = TypeVar("T")

MAX_IDS = 256
"""How many jobs of one wait are recorded. The wait records later ones as these finish."""

FIRST_CHECK_MS, LONGEST_PART_MS = 1_000, 30_000
"""A handler looks for a deadlock at most once in `FIRST_CHECK_MS`, so a quick wait costs nothing. A
long wait looks ever more rarely."""

_NEXT_CHECK = "next check for a deadlock"
_OUTSIDE_OF_HANDLERS = nullcontext()


def _job_of_handler() -> Job | None:
    job = CURRENT_JOB.get()
    return job if isinstance(job, Job) and job._run.is_in_handler else None


def awaiting(
    job_ids: Iterable[str] = (), *, queue: str | None = None
) -> AbstractContextManager[None]:
    """Returns a context manager for the time in which the caller waits for these jobs, or for all
    jobs of the queue. A caller that stays in the block for long must call `check_for_deadlock`."""
    job = _job_of_handler()
    if job is None:
        return _OUTSIDE_OF_HANDLERS
    return _recorded(job, queue or list(islice(job_ids, MAX_IDS)))


@contextmanager
def _recorded(job: Job, wait: Wait) -> Iterator[None]:
    job._manager._note_wait(job, wait, True)
    try:
        check_for_deadlock()
        yield
    finally:
        job._manager._note_wait(job, wait, False)


def check_for_deadlock() -> None:
    """Raises `JobStateError` if the caller is a handler whose recorded waits can never end."""
    job = _job_of_handler()
    if job is None or job.token is None:
        return
    notes = job._run.call_notes()
    now = elapsed.monotonic()
    # A little sooner than the first part of a wait ends, so that its check is never skipped.
    interval_s = 0.9 * FIRST_CHECK_MS / 1000
    if now >= notes.setdefault(_NEXT_CHECK, now + interval_s):
        notes[_NEXT_CHECK] = now + interval_s
        job._manager._refuse_deadlock(job)


def _parts(engine: Engine, timeout_ms: int | None) -> Iterator[int]:
    """Yields the timeouts of the parts of a handler's wait, except for the last part. A `Harness`
    needs no parts, since it raises by itself for a wait that cannot end."""
    if not engine.runs_threads or _job_of_handler() is None:
        return
    part_ms, total_ms = FIRST_CHECK_MS, 0
    while timeout_ms is None or total_ms + part_ms < timeout_ms:
        yield part_ms
        total_ms += part_ms
        part_ms = min(2 * part_ms, LONGEST_PART_MS)


def wait_in_parts(engine: Engine, wait: Callable[[int | None], T], timeout_ms: int | None) -> T:
    """Returns `wait(timeout_ms)`. In a handler, interrupts the wait to look for a deadlock."""
    for part_ms in _parts(engine, timeout_ms):
        try:
            return wait(part_ms)
        except WaitTimeoutError:
            timeout_ms = timeout_ms and timeout_ms - part_ms
        except StorageError:
            break  # A short wait gives up sooner in an outage than the caller's would.
        check_for_deadlock()
    return wait(timeout_ms)


async def await_in_parts(
    engine: Engine, wait: Callable[[int | None], Awaitable[T]], timeout_ms: int | None
) -> T:
    """Returns `await wait(timeout_ms)`, as `wait_in_parts` does."""
    for part_ms in _parts(engine, timeout_ms):
        try:
            return await wait(part_ms)
        except WaitTimeoutError:
            timeout_ms = timeout_ms and timeout_ms - part_ms
        except StorageError:
            break
        await engine.off_loop_if_possible(partial(copy_context().run, check_for_deadlock))
    return await wait(timeout_ms)
