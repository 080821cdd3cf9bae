# Django ships no types.
# mypy: disable-error-code="import-untyped,import-not-found"
"""Follows Django's `atomic` blocks, so that a job which is added in one exists only if it commits.

`follow_atomic_blocks` wraps the two methods of Django's `Atomic`. `on_commit` alone would not do:

- Django runs no more callbacks after one has raised, and none at all in a `TestCase`.
- A coroutine cannot see the connection of the thread that has opened the block around it.

Each open block is an `AtomicBlock`, which keeps the adds that were made in it. If the block is
rolled back, it drops them. Otherwise it passes them to the block around it, or releases them.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial, wraps
from typing import TYPE_CHECKING, Any

from django.db.transaction import Atomic, get_connection

from bunqueue_py.core.api.adds import ImplicitBlock, implicit_blocks
from bunqueue_py.core.util.locks import unranked_lock

if TYPE_CHECKING:
    from bunqueue_py.core.api.base_manager import BaseManager
    from bunqueue_py.core.engine.interface import Transaction
    from bunqueue_py.transactions.held_adds import HeldAdd

_STACK = "_bunqueue_blocks"
"""The attribute of a Django connection that lists its blocks. A `TestCase`'s block is `None`."""
_ABORTED = 3
"""libpq's status of a transaction in which a statement has failed."""


class Waiting:
    """An add, and the number of databases that have yet to commit before it is released."""

    def __init__(self, add: HeldAdd, databases: int) -> None:
        self.add = add
        self.databases = databases


class AtomicBlock(ImplicitBlock):
    """An `atomic` block of the application.

    - `outer`: the application's block around this one, on the same connection.
    - `commits`: whether the end of this block commits. If it has no `outer` and does not commit,
      the transaction is a test's, or the application manages it by hand.
    """

    def __init__(self, connection: Any, outer: AtomicBlock | None) -> None:
        super().__init__()
        self.connection = connection
        self.outer = outer
        self.outermost: AtomicBlock = self if outer is None else outer.outermost
        self.commits = len(connection.atomic_blocks) == 1 and connection.commit_on_exit
        #: for each manager, how it joins this transaction; `None` if it is in another database
        self.joined: dict[BaseManager, Transaction | None] = {}
        #: the first error of the adds that this block has released
        self.error: Exception | None = None
        self._process = os.getpid()
        self._waiting: list[Waiting] = []
        self._is_kept = False
        # A coroutine that was started in the block may add a job on another thread as it ends.
        self._lock = unranked_lock()

    def applies(self) -> bool:
        # A forked child inherits the block, but never ends it.
        return super().applies() and self._process == os.getpid()

    def transaction_for(self, manager: BaseManager) -> Transaction:
        # This import loads the engines' rules, which a project that adds no jobs does not need.
        from bunqueue_py.django.atomic_adds import transaction_in

        innermost: dict[str, AtomicBlock] = {}
        for block in implicit_blocks():
            if isinstance(block, AtomicBlock):
                innermost.setdefault(block.connection.alias, block)
        return transaction_in(list(innermost.values()) or [self], manager)

    def keep(self, waiting: list[Waiting]) -> None:
        """Keeps the adds until this block ends."""
        with self._lock:
            if self.is_open:
                self._waiting += waiting
                return
        if self._is_kept and (error := self._pass_on(waiting)):
            raise error

    def end(self, *, is_kept: bool) -> None:
        """Passes the adds on, or drops them. Only the first call has an effect."""
        with self._lock:
            if not self.is_open:
                return
            self._is_kept = is_kept
            self.close()
            waiting, self._waiting = self._waiting, []
        if is_kept and waiting:
            self.error = self._pass_on(waiting)

    def _pass_on(self, waiting: list[Waiting]) -> Exception | None:
        from bunqueue_py.transactions.held_adds import release

        if self.outer is not None:
            self.outer.keep(waiting)
            return None
        for each in waiting:
            each.databases -= 1
        return release([each.add for each in waiting if not each.databases])


def follow_atomic_blocks() -> None:
    """Makes all adds of this process heed `atomic`. Further calls do nothing."""
    if not hasattr(Atomic, _STACK):
        setattr(Atomic, _STACK, ())
        Atomic.__enter__ = _entering(Atomic.__enter__)
        Atomic.__exit__ = _exiting(Atomic.__exit__)


def _entering(enter: Callable[[Any], None]) -> Callable[[Any], None]:
    @wraps(enter)
    def __enter__(atomic: Any) -> None:
        enter(atomic)
        connection = get_connection(atomic.using)
        stack: list[AtomicBlock | None] = vars(connection).setdefault(_STACK, [])
        if atomic._from_testcase:  # noqa: SLF001
            stack.append(None)
            return
        outer = stack[-1] if stack else None
        block = AtomicBlock(connection, outer if outer and outer.applies() else None)
        stack.append(block)
        block.open()

    return __enter__


def _can_commit(connection: Any) -> bool:
    if connection.needs_rollback or connection.closed_in_transaction:
        return False
    # If the application has caught the error of a raw statement, PostgreSQL answers COMMIT with a
    # rollback, which Django takes for a commit.
    info = getattr(connection.connection, "info", None)
    return getattr(info, "transaction_status", None) != _ABORTED


def _exiting(leave: Callable[..., None]) -> Callable[..., None]:
    @wraps(leave)
    def __exit__(atomic: Any, kind: object, *rest: object) -> None:
        connection = get_connection(atomic.using)
        stack = vars(connection).get(_STACK)
        block = stack.pop() if stack else None
        if block is None:
            leave(atomic, kind, *rest)
            return
        succeeds = kind is None and _can_commit(connection)
        if succeeds and block.commits:
            # Run first, since Django skips the callbacks after one that raises.
            connection.on_commit(partial(block.end, is_kept=True))
            connection.run_on_commit.insert(0, connection.run_on_commit.pop())
        try:
            leave(atomic, kind, *rest)
            block.end(is_kept=succeeds)
        finally:
            block.end(is_kept=False)
        if block.error is not None:
            raise block.error

    return __exit__
