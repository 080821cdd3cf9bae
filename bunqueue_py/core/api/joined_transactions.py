"""Tracks the active `with manager.joining(connection):` blocks. Jobs that are added inside such a
block become part of the connection's transaction.

A framework's transactions, such as Django's `atomic`, are tracked here too, as `ImplicitBlock`s.
So an add outside of all blocks reads only one variable.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from bunqueue_py.core.job import Job
from bunqueue_py.core.model.rows import current_snapshot
from bunqueue_py.errors import ValidationError

if TYPE_CHECKING:
    from bunqueue_py.core.api.manager import Manager
    from bunqueue_py.core.engine.interface import Transaction


_T = TypeVar("_T")

BLOCKS: ContextVar[tuple[dict[Manager, Transaction] | ImplicitBlock, ...]] = ContextVar(
    "bunqueue_py transactions", default=()
)
"""One dict for each active `with manager.joining(...)` block, innermost first. A dict is emptied
when its block ends. Otherwise an asyncio task that was created in the block, and has inherited this
tuple, would keep adding jobs to the old transaction. The tuple also has the `ImplicitBlock`s."""

_ENDED_ELSEWHERE = (
    "a joining() block ended in another context than it began in, as in a FastAPI dependency that "
    "is a plain def. Jobs that were added in other contexts, such as the route, were not part of "
    "the transaction. Enter joining() in the function that adds the jobs"
)


@contextmanager
def in_block(block: dict[Manager, Transaction]) -> Iterator[None]:
    BLOCKS.set((block, *BLOCKS.get()))
    try:
        yield
    except Exception:
        _check_context(block)
        raise
    else:
        _check_context(block)
    finally:
        block.clear()
        # Remove the blocks that have ended. `BLOCKS.reset` cannot be used, because it raises if a
        # framework ends the block in another context than it began in.
        BLOCKS.set(tuple(filter(None, BLOCKS.get())))


def _check_context(block: dict[Manager, Transaction]) -> None:
    if not any(each is block for each in BLOCKS.get()):
        raise ValidationError(_ENDED_ELSEWHERE)


class AsyncAdds(ABC):
    """A `Transaction` on an asynchronous connection."""

    @abstractmethod
    async def add(self, call: Callable[[], _T]) -> _T:
        """Runs `call`, which adds jobs through the manager, without blocking the event loop."""


class _ForAllManagers(dict["Manager", "Transaction"]):
    """A `joining` block for all managers. It creates each manager's `Transaction` on first use."""

    def __init__(self, make: Callable[[Manager], Any]) -> None:
        self._make: Callable[[Manager], Any] | None = make

    def __bool__(self) -> bool:
        return self._make is not None

    def get(self, manager: Manager) -> Transaction | None:  # type: ignore[override]
        if self._make is not None and manager not in self:
            self[manager] = self._make(manager)
        return super().get(manager)

    def clear(self) -> None:
        self._make = None
        super().clear()


def adding_with_all_managers(make: Callable[[Manager], Any]) -> AbstractContextManager[None]:
    """Returns a context manager inside which jobs are added in a transaction, whichever manager
    adds them. `make` creates a manager's `Transaction` on first use.

    All managers are covered, since a handler may add jobs through a manager other than its
    worker's. In a worker process a handler always does so, and that manager may not be open yet.
    """
    return in_block(_ForAllManagers(make))


class HeldJobs(Protocol):
    """The jobs that the caller's open transactions hold until they commit."""

    def by_id(self, job: Job | str, /) -> Job | None: ...
    def by_custom_id(self, queue: str, custom_id: str, /) -> Job | None: ...

    def withdraw(self, job: Job | str, queue: str | None, change: Callable[[], bool], /) -> bool:
        """Withdraws a held job, and returns False if it was withdrawn before. For any other job,
        returns the result of `change`, which cancels or removes it."""


class ImplicitBlock:
    """A block that decides where new jobs go unless a `joining` block does.
    An instance of this base class stands for `ignoring_atomic`."""

    def __init__(self) -> None:
        self.is_open = False
        self._job_id = _current_job_id()

    def __bool__(self) -> bool:
        return self.is_open

    def get(self, manager: Manager) -> None:
        """Returns the transaction of `manager.joining`, of which this block has none."""

    def open(self) -> None:
        self.is_open = True
        BLOCKS.set((self, *filter(None, BLOCKS.get())))

    def close(self) -> None:
        self.is_open = False
        BLOCKS.set(tuple(filter(None, BLOCKS.get())))

    def applies(self) -> bool:
        """Whether the caller is in this block. A handler is not in a block that was opened outside
        its job, although it may have inherited the context, as on a `Harness`."""
        return self.is_open and _current_job_id() in (None, self._job_id)

    def transaction_for(self, manager: Manager) -> Transaction:
        """Returns what takes the manager's new jobs."""
        raise NotImplementedError

    def held_jobs(self, manager: Manager) -> HeldJobs | None:
        """Returns the manager's jobs that this block and those around it hold, if there are any."""
        return None


def _current_job_id() -> str | None:
    job = current_snapshot()
    return None if job is None else job._id


def implicit_blocks() -> list[ImplicitBlock]:
    """Returns the caller's implicit blocks, innermost first."""
    return [each for each in BLOCKS.get() if isinstance(each, ImplicitBlock) and each.applies()]


def deciding_block() -> ImplicitBlock | None:
    """Returns the innermost implicit block, unless the caller is inside `ignoring_atomic`."""
    blocks = implicit_blocks()
    return blocks[0] if blocks and ImplicitBlock not in map(type, blocks) else None


def held_jobs(manager: Manager) -> HeldJobs | None:
    """Returns the manager's jobs that the caller's blocks hold, if there are any."""
    for block in implicit_blocks():
        if type(block) is not ImplicitBlock:
            return block.held_jobs(manager)
    return None


@contextmanager
def ignoring_atomic() -> Iterator[None]:
    """Inside this block, jobs are added at once, even inside Django's `atomic`. Such a job may
    start before the commit, and survives a rollback. `manager.joining` takes precedence."""
    block = ImplicitBlock()
    block.open()
    try:
        yield
    finally:
        block.close()
