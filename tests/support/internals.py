"""The engine behind a manager, for tests that check a data structure or inject a fault."""

from bunqueue_py.core.engine.interface import ClaimSpec
from bunqueue_py.core.memory.engine import MemoryEngine


def memory_engine(manager):
    """For a manager that is connected to an owner in this process, returns the owner's engine."""
    engine = manager.backend
    engine = getattr(engine, "owner", None) or getattr(manager, "_owner", None) or engine
    assert isinstance(engine, MemoryEngine)
    return engine


def postgres_engine(manager):
    """Returns `None` if the manager has another engine."""
    return manager.backend if hasattr(manager.backend, "db") else None


def claim_with_prefetch(
    engine, queue, limit, *, lease_ms=30_000, holder="w", handle=None, timeout_ms=None, **terms
):
    """Claims jobs as a worker's thread does: only the first job counts as started."""
    claim = ClaimSpec(queue, limit, lease_ms, holder, prefetch=True, **terms)
    return engine.claim(claim, handle or engine.wait_handle(), timeout_ms)
