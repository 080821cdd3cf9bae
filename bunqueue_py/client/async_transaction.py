"""`AsyncTransaction`: the state of an `async with manager.aio.joining(...)` block."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NoReturn, TypeVar

from bunqueue_py.errors import ValidationError
from bunqueue_py.storage.async_connections import ConnectionBridge

if TYPE_CHECKING:
    from bunqueue_py.client.base_manager import BaseManager
    from bunqueue_py.engines.interface import Transaction

_T = TypeVar("_T")


class AsyncTransaction:
    """Runs the asynchronous adds of the block in the application's transaction. Synchronous adds
    arrive at `push`, `push_batch` and `add_flows`, which refuse them."""

    def __init__(self, manager: BaseManager, connection: Any) -> None:
        import asyncio

        self._manager = manager
        self._bridge = ConnectionBridge(connection, in_lockstep=not manager.backend.runs_threads)
        #: a connection can run only one statement at a time
        self._turn = asyncio.Lock()
        self._has_ended = False
        self._transaction: Transaction | None = None

    async def begin(self) -> Transaction:
        """Checks the connection, once. Raises like `QueueManager.joining`."""
        if self._transaction is None:
            engine = self._manager.backend
            self._transaction = await self._bridge.run(lambda: engine.transaction(self._bridge))
        return self._transaction

    async def end(self) -> None:
        """Waits for the adds that have been called, so that none writes after the commit."""
        import asyncio

        try:
            await asyncio.sleep(0)  # an add in a task that was just created has not begun yet
            async with self._turn:
                pass
        finally:
            self._has_ended = True

    async def add(self, call: Callable[[], _T]) -> _T:
        """Makes a call of the manager that adds jobs."""

        def in_transaction() -> _T:
            with self._manager._adding_to(transaction):
                return call()

        async with self._turn:
            if self._has_ended:
                raise ValidationError("the aio.joining() block ended before the job was added")
            transaction = await self.begin()
            return await self._bridge.run(in_transaction)

    def push(self, *arguments: Any) -> NoReturn:
        raise _refusal("`await task.aio.delay(...)`, `queue.aio.add` or `manager.aio.push`")

    def push_batch(self, *arguments: Any) -> NoReturn:
        raise _refusal("`await queue.aio.add_bulk(...)` or `manager.aio.push_batch`")

    def add_flows(self, *arguments: Any, chain: bool) -> NoReturn:
        raise _refusal("`await queue.aio.add(...)` with depends_on, or add the flow afterwards")


def _refusal(instead: str) -> ValidationError:
    return ValidationError(
        f"a synchronous call cannot write to the transaction of aio.joining(): use {instead}"
    )
