"""The blocks of `manager.joining(...)` and `manager.aio.joining(...)`."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import TYPE_CHECKING, Any, TypeVar

from bunqueue_py.core.api.joined_transactions import AsyncAdds
from bunqueue_py.errors import ValidationError
from bunqueue_py.transactions.connections import ConnectionBridge, is_async_connection
from bunqueue_py.transactions.outbox_table import beginning_before_savepoints

if TYPE_CHECKING:
    from bunqueue_py.core.api.manager import Manager
    from bunqueue_py.core.engine.interface import Transaction
    from bunqueue_py.core.job import Job
    from bunqueue_py.core.model.flow_node import FlowPlan

_T = TypeVar("_T")


@contextmanager
def joining(manager: Manager, connection: Any) -> Iterator[None]:
    manager.backend.check_open()
    if is_async_connection(connection):
        raise ValidationError(
            f"{type(connection).__name__} is asynchronous: use "
            "`async with manager.aio.joining(connection):`"
        )
    transaction = manager.backend.transaction(connection)
    with manager._adding_to(transaction), beginning_before_savepoints(connection):
        yield


@asynccontextmanager
async def joining_async(manager: Manager, connection: Any) -> AsyncIterator[None]:
    manager.backend.check_open()
    transaction = AsyncTransaction(manager, connection)
    await transaction.begin()
    with manager._adding_to(transaction), beginning_before_savepoints(connection):
        try:
            yield
        finally:
            await transaction.end()


class AsyncTransaction(AsyncAdds):
    """Adds the jobs of a `manager.aio.joining()` block in the application's database transaction.

    Asynchronous calls go through `add`. Synchronous calls go through `push`, `push_batch` and
    `add_flows`. These three would block the event loop, so they raise `ValidationError`, except in
    code that SQLAlchemy calls, such as a flush listener.
    """

    def __init__(self, manager: Manager, connection: object) -> None:
        import asyncio

        self._manager = manager
        self._bridge = ConnectionBridge(connection, in_lockstep=not manager.backend.runs_threads)
        #: makes adds run one at a time, since a connection can run only one statement at a time
        self._turn = asyncio.Lock()
        #: the asyncio task that is adding jobs now, and holds the lock `_turn`; otherwise `None`
        self._adding: asyncio.Task[Any] | None = None
        self._has_ended = False
        self._transaction: Transaction | None = None

    async def begin(self) -> Transaction:
        """Returns the engine's `Transaction` for the connection. The first call creates it, which
        checks the connection and raises like `QueueManager.joining`."""
        if self._transaction is None:
            engine = self._manager.backend
            self._transaction = await self._bridge.run(lambda: engine.transaction(self._bridge))
        return self._transaction

    async def end(self) -> None:
        """Waits for all pending calls of `add`, and makes later calls fail, so that no job is
        written after the application has committed."""
        import asyncio

        try:
            await asyncio.sleep(0)  # Let tasks that were just created begin their adds.
            async with self._turn:
                pass
        finally:
            self._has_ended = True

    async def add(self, call: Callable[[], _T]) -> _T:
        """Runs `call`, which adds jobs through the manager, in the application's transaction. Waits
        for earlier adds first."""
        import asyncio

        def in_transaction() -> _T:
            with self._manager._adding_to(transaction):
                return call()

        if self._adding is asyncio.current_task():
            # The SQL statement of a running add has triggered a listener that adds a job too.
            # Waiting for the running add would deadlock.
            raise ValidationError("an SQLAlchemy listener cannot add a job during another add")
        async with self._turn:
            if self._has_ended:
                raise ValidationError("the aio.joining() block ended before the job was added")
            self._adding = asyncio.current_task()
            try:
                transaction = await self.begin()
                return await self._bridge.run(in_transaction)
            finally:
                self._adding = None

    def push(self, *arguments: Any) -> Job:
        instead = "`await task.aio.delay(...)`, `queue.aio.add` or `manager.aio.push`"
        return self._add_synchronously(lambda to: to.push(*arguments), instead)

    def push_batch(self, *arguments: Any) -> list[Job]:
        instead = "`await queue.aio.add_bulk(...)` or `manager.aio.push_batch`"
        return self._add_synchronously(lambda to: to.push_batch(*arguments), instead)

    def add_flows(self, plan: FlowPlan, *, chain: bool) -> list[Job]:
        instead = "`await flows.aio.add(...)`, or `task.aio` for a pipeline"
        return self._add_synchronously(lambda to: to.add_flows(plan, chain=chain), instead)

    def _add_synchronously(self, write: Callable[[Transaction], _T], instead: str) -> _T:
        def call() -> _T:
            assert self._transaction is not None
            return write(self._transaction)

        return self._bridge.wait_in_sqlalchemy(lambda: self.add(call), _refusal(instead))


def _refusal(instead: str) -> ValidationError:
    return ValidationError(
        f"a synchronous call cannot write to the transaction of aio.joining(): use {instead}"
    )
