"""Decides how a job that is added inside `atomic` takes part in the transaction."""

from __future__ import annotations

from functools import partial
from typing import Any

from bunqueue_py._storages import checked_storage
from bunqueue_py.core.api.base_manager import BaseManager
from bunqueue_py.core.engine.interface import Transaction
from bunqueue_py.default_manager import is_harness
from bunqueue_py.django.atomic_blocks import AtomicBlock, Waiting
from bunqueue_py.errors import ValidationError
from bunqueue_py.postgres.storage import AliasStorage, PostgresStorage
from bunqueue_py.transactions.held_adds import HeldAdd, HoldingTransaction, JoinedTransaction

_OPT_OUT = "`with bunqueue_py.django.ignoring_atomic():`, which adds the job at once"


def transaction_in(blocks: list[AtomicBlock], manager: BaseManager) -> Transaction:
    """Returns what takes the manager's jobs. `blocks` has the innermost block of each database.

    A job that joins one transaction could outlive the rollback of another, so it joins only if no
    other is open. It does not join the transaction of a `TestCase`, which never commits. Nor does
    it join on a harness, which would record the job even if it is rolled back.
    """
    block, *others = blocks
    joined = None if others or is_harness(manager) else _joined(block, manager)
    if joined is not None and not block.connection.commit_on_exit:
        return joined  # The application commits by hand, at a time that no block reports.
    if joined is not None and block.outermost.commits:
        return JoinedTransaction(manager, joined, partial(_keep, blocks))
    return HoldingTransaction(manager, partial(_check_and_keep, blocks))


def _keep(blocks: list[AtomicBlock], add: HeldAdd) -> None:
    waiting = Waiting(add, len(blocks))
    for block in blocks:
        block.keep([waiting])


def _joined(block: AtomicBlock, manager: BaseManager) -> Transaction | None:
    """Returns the engine's `Transaction` if the block is on the manager's PostgreSQL database."""
    if block.connection.vendor != "postgresql" or not manager.backend.uses_network:
        return None
    known = block.outermost.joined
    if manager not in known:
        try:
            # Pass the driver's connection, since Django's refuses the thread of a coroutine.
            known[manager] = manager.backend.transaction(block.connection.connection)
        except ValidationError:
            known[manager] = None
    return known[manager]


def _check_and_keep(blocks: list[AtomicBlock], add: HeldAdd) -> None:
    if not all(block.connection.commit_on_exit for block in blocks):
        raise ValidationError(
            "autocommit is off, so the end of atomic() does not commit, and the job cannot wait "
            f"for it. Add the job after your commit, or use {_remedy(blocks, add.manager)}"
        )
    # In a test, accept a job that would join the transaction in production.
    if any(job._options.durable for job in add.jobs) and not (  # noqa: SLF001
        len(blocks) == 1 and _is_own_database(blocks[0], add.manager)
    ):
        raise ValidationError(
            "durable=True cannot be kept inside atomic(): the job is added after the commit, and "
            f"a crash in between would lose it. Use {_remedy(blocks, add.manager)}"
        )
    _keep(blocks, add)


def _storage_of(manager: BaseManager) -> object:
    """Returns the manager's storage, or the one that it replaces in a test."""
    source = getattr(manager, "_replaced_storage", None) or getattr(manager, "_source", None)
    return checked_storage(source)


def _is_own_database(block: AtomicBlock, manager: BaseManager) -> bool:
    """Whether the application keeps the manager's jobs in the block's database."""
    storage = _storage_of(manager)
    if manager.backend.uses_network or not isinstance(storage, PostgresStorage):
        return _joined(block, manager) is not None
    # A test has replaced PostgreSQL with memory, and perhaps Django's database with SQLite.
    if isinstance(storage, AliasStorage):
        return bool(storage._alias == block.connection.alias)  # noqa: SLF001
    return bool(block.connection.vendor == "postgresql")


def _remedy(blocks: list[AtomicBlock], manager: BaseManager) -> str:
    for block in blocks:
        if _is_own_database(block, manager) or _can_have_outbox(block.connection, manager):
            return (
                f"`with manager.joining(django.db.connections[{block.connection.alias!r}]):`, "
                "which writes the job in that transaction"
            )
    return _OPT_OUT


def _can_have_outbox(connection: Any, manager: BaseManager) -> bool:
    if connection.vendor != "sqlite" or isinstance(_storage_of(manager), PostgresStorage):
        return False
    return is_harness(manager) or not connection.is_in_memory_db()
