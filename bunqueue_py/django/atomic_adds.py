"""Decides how a job that is added inside `atomic` takes part in the transaction."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import Any

from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.engine.interface import Transaction
from bunqueue_py.django.atomic_blocks import AtomicBlock
from bunqueue_py.errors import ValidationError
from bunqueue_py.managers.storages import checked_storage
from bunqueue_py.managers.suites import is_harness
from bunqueue_py.postgres.storage import AliasStorage, PostgresStorage
from bunqueue_py.transactions.held_adds import HeldAdd, HoldingTransaction
from bunqueue_py.transactions.held_writes import OpenManagers

_OPT_OUT = "`with bunqueue_py.django.ignoring_atomic():`, which adds the job at once"


def transaction_in(blocks: list[AtomicBlock], manager: Manager) -> Transaction:
    """Returns what takes the manager's jobs. `blocks` has a block of each open transaction."""
    block, *others = blocks
    # With autocommit off, the application commits by hand, at a time that no block reports. A job
    # that joins one transaction could outlive the rollback of another, though.
    if not (others or block.connection.commit_on_exit) and (joined := _joined(block, manager)):
        return joined
    return HoldingTransaction(manager, partial(_check_and_keep, blocks))


def write_in_own_database(block: AtomicBlock) -> Callable[[], None]:
    """Writes the held jobs whose queues are in the PostgreSQL database of the block, which is about
    to commit. Returns a function that wakes their workers."""
    adds = block.log.last_to_commit()
    with closing(OpenManagers()) as managers:
        targets = {
            manager: managers.call(manager, partial(_joined, block))
            for manager in {add.manager for add in adds}
            if manager.backend.uses_network
        }
        writes = [(add, target) for add in adds if (target := targets.get(add.manager))]
        if not writes:
            return lambda: None
        from bunqueue_py.postgres.before_commit import write_before_commit

        # A deferred constraint then raises Django's `IntegrityError`, as it would at the commit.
        with block.connection.wrap_database_errors:
            return write_before_commit(block.connection.connection, writes)


def _joined(block: AtomicBlock, manager: Manager) -> Transaction | None:
    """Returns the `Transaction` through which the manager's jobs are written in the block. A
    harness has none, since it would record a job even if that is rolled back."""
    return None if is_harness(manager) else _probed(block, manager)


def _probed(block: AtomicBlock, manager: Manager) -> Transaction | None:
    """Returns the engine's `Transaction` if the block is on the manager's PostgreSQL database."""
    engine = manager.backend
    if block.connection.vendor != "postgresql" or not engine.uses_network:
        return None
    engine.check_open()
    if manager not in block.joined:
        try:
            # Pass the driver's connection, since Django's refuses the thread of a coroutine.
            block.joined[manager] = engine.transaction(block.connection.connection)
        except ValidationError:
            block.joined[manager] = None
    return block.joined[manager]


def _check_and_keep(blocks: list[AtomicBlock], add: HeldAdd) -> None:
    if not all(block.connection.commit_on_exit for block in blocks):
        raise ValidationError(
            "autocommit is off, so the end of atomic() does not commit, and the job cannot wait "
            f"for it. Add the job after your commit, or use {_remedy(blocks, add.manager)}"
        )
    if any(job._options.durable for job in add.jobs) and not (  # noqa: SLF001
        len(blocks) == 1 and _is_own_database(blocks[0], add.manager)
    ):
        raise ValidationError(
            "durable=True cannot be kept inside atomic(): the job is added after the commit, and "
            f"a crash in between would lose it. Use {_remedy(blocks, add.manager)}"
        )
    add.open_transactions = len(blocks)
    for block in blocks:
        block.log.keep(add)


def _storage_of(manager: Manager) -> object:
    """Returns the manager's storage, or the one that it replaces in a test."""
    source = getattr(manager, "_replaced_storage", None) or getattr(manager, "_source", None)
    return checked_storage(source)


def _is_own_database(block: AtomicBlock, manager: Manager) -> bool:
    """Whether the application keeps the manager's jobs in the block's database."""
    storage = _storage_of(manager)
    if manager.backend.uses_network or not isinstance(storage, PostgresStorage):
        return _probed(block, manager) is not None
    # A test has replaced PostgreSQL with memory, and perhaps Django's database with SQLite.
    if isinstance(storage, AliasStorage):
        return bool(storage._alias == block.connection.alias)  # noqa: SLF001
    return bool(block.connection.vendor == "postgresql")


def _remedy(blocks: list[AtomicBlock], manager: Manager) -> str:
    for block in blocks:
        if _is_own_database(block, manager) or _can_have_outbox(block.connection, manager):
            return (
                f"`with manager.joining(django.db.connections[{block.connection.alias!r}]):`, "
                "which writes the job in that transaction"
            )
    return _OPT_OUT


def _can_have_outbox(connection: Any, manager: Manager) -> bool:
    if connection.vendor != "sqlite" or isinstance(_storage_of(manager), PostgresStorage):
        return False
    return is_harness(manager) or not connection.is_in_memory_db()
