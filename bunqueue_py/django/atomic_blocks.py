# Django ships no types.
# mypy: disable-error-code="import-untyped,import-not-found"
"""Follows Django's `atomic` blocks, so that a job which is added in one exists only if it commits.

`follow_atomic_blocks` wraps the two methods of Django's `Atomic`. `on_commit` alone would not do:

- Django runs no more callbacks after one has raised, and none at all in a `TestCase`.
- A coroutine cannot see the connection of the thread that has opened the block around it.

Each open block is an `AtomicBlock`. The blocks of one transaction share a `HeldLog`, which follows
the connection's savepoints, whether a nested block or the application sets them.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import wraps
from typing import TYPE_CHECKING, Any

from django.db.backends.base.base import BaseDatabaseWrapper
from django.db.transaction import Atomic, get_connection

from bunqueue_py.core.api.joined_transactions import HeldJobs, ImplicitBlock, implicit_blocks
from bunqueue_py.transactions.held_log import HeldLog

if TYPE_CHECKING:
    from bunqueue_py.core.api.manager import Manager
    from bunqueue_py.core.engine.interface import Transaction

_STACK = "_bunqueue_blocks"
"""The attribute of a Django connection that lists its blocks. A `TestCase`'s block is `None`."""
_ABORTED = 3
"""libpq's status of a transaction in which a statement has failed."""


class AtomicBlock(ImplicitBlock):
    """An `atomic` block of the application. `outer` is the application's block around this one, on
    the same connection.

    `commits` says whether the end of this block commits. If an outermost block does not, the
    transaction is a test's, or the application manages it by hand.
    """

    def __init__(self, connection: Any, outer: AtomicBlock | None) -> None:
        super().__init__()
        self.connection = connection
        self.is_outermost = outer is None
        self.commits = len(connection.atomic_blocks) == 1 and connection.commit_on_exit
        self.log: HeldLog = HeldLog() if outer is None else outer.log
        #: for each manager, how it joins this transaction; `None` if it is in another database
        self.joined: dict[Manager, Transaction | None] = {} if outer is None else outer.joined
        self._process = os.getpid()

    def applies(self) -> bool:
        # A forked child inherits the block, but never ends it.
        return super().applies() and self._process == os.getpid()

    def _one_for_each_database(self) -> list[AtomicBlock]:
        """Returns a block of each of the caller's transactions, outermost first."""
        blocks: dict[HeldLog, AtomicBlock] = {}
        for block in reversed(implicit_blocks()):
            if isinstance(block, AtomicBlock):
                blocks.setdefault(block.log, block)
        return list(blocks.values()) or [self]

    # The imports in these methods load the engines' rules, which a project that adds no jobs does
    # not need.

    def transaction_for(self, manager: Manager) -> Transaction:
        from bunqueue_py.django.atomic_adds import transaction_in

        return transaction_in(self._one_for_each_database(), manager)

    def held_jobs(self, manager: Manager) -> HeldJobs | None:
        logs = [block.log for block in self._one_for_each_database()]
        if not logs[0]:
            return None
        from bunqueue_py.transactions.held_view import HeldView

        return HeldView(manager, logs)

    def write_before_commit(self) -> Callable[[], None]:
        """Writes the jobs that belong in this block's own database. Returns a function that wakes
        their workers."""
        if not self.log or self.connection.vendor != "postgresql":
            return lambda: None
        from bunqueue_py.django.atomic_adds import write_in_own_database

        return write_in_own_database(self)

    def end(self, *, is_kept: bool) -> None:
        self.close()
        if self.is_outermost:
            self.log.end(is_committed=is_kept)


def follow_atomic_blocks() -> None:
    """Makes all adds of this process heed `atomic`. Further calls do nothing."""
    if not hasattr(Atomic, _STACK):
        setattr(Atomic, _STACK, ())
        Atomic.__enter__ = _entering(Atomic.__enter__)
        Atomic.__exit__ = _exiting(Atomic.__exit__)
        for name, note in [
            ("savepoint", HeldLog.set_savepoint),
            ("savepoint_commit", HeldLog.release_savepoint),
            ("savepoint_rollback", HeldLog.roll_back_to),
        ]:
            setattr(BaseDatabaseWrapper, name, _noting(getattr(BaseDatabaseWrapper, name), note))


def _noting(method: Callable[..., Any], note: Callable[[HeldLog, str], None]) -> Callable[..., Any]:
    """Wraps a method that returns or takes the name of a savepoint."""

    @wraps(method)
    def wrapper(connection: Any, *args: Any, **kwargs: Any) -> Any:
        result = method(connection, *args, **kwargs)
        name = next(iter([*args, *kwargs.values()]), result)
        for block in vars(connection).get(_STACK, ()):
            if name is not None and block is not None and block.is_outermost:
                note(block.log, name)
        return result

    return wrapper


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
    def prepare_commit(atomic: Any, block: AtomicBlock) -> None:
        try:
            wake_workers = block.write_before_commit()
        except BaseException as error:
            leave(atomic, type(error), error, error.__traceback__)
            raise

        def after_commit() -> None:
            wake_workers()
            block.end(is_kept=True)

        # Run first, since Django skips the callbacks after one that raises.
        connection = block.connection
        connection.on_commit(after_commit)
        connection.run_on_commit.insert(0, connection.run_on_commit.pop())

    @wraps(leave)
    def __exit__(atomic: Any, kind: object, *rest: object) -> None:
        connection = get_connection(atomic.using)
        stack = vars(connection).get(_STACK)
        block = stack.pop() if stack else None
        if block is None:
            leave(atomic, kind, *rest)
            return
        succeeds = kind is None and _can_commit(connection)
        try:
            if succeeds and block.commits:
                prepare_commit(atomic, block)
            leave(atomic, kind, *rest)
            block.end(is_kept=succeeds)
        finally:
            block.end(is_kept=False)
        if block.is_outermost and block.log.error is not None:
            raise block.log.error

    return __exit__
