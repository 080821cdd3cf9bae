"""Reads and changes the retention settings that the database file stores."""

from __future__ import annotations

from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.engine.retention import KEEP_ALL, NamedRetention
from bunqueue_py.core.memory.ops.locking import transact
from bunqueue_py.core.memory.ops.trimming import trim_completed
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.storage import Recovered
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import ValidationError

RETENTION_KIND = "retention"
"""The kind of the metadata rows that have the settings. A row's key is the name of a setting, and
its body is a list with the value, because the body `None` would delete the row."""

_log = get_logger("bunqueue_py.storage")


def stored_retention(recovered: Recovered) -> NamedRetention:
    """Returns the file's settings. A damaged setting gets the value that deletes least."""
    stored: NamedRetention = {}
    for kind, name, body in recovered.metadata:
        if kind != RETENTION_KIND:
            continue
        try:
            (value,) = body
            stored |= ManagerConfig(**{name: value})._named_retention()
        except (TypeError, ValueError, ValidationError):
            _log.warning("the stored setting %r is damaged: pass it in a ManagerConfig", name)
            if name in KEEP_ALL:
                stored[name] = KEEP_ALL[name]
    return stored


def open_retention(state: State, recovered: Recovered) -> None:
    """Stores the settings that this process names, and applies all stored settings. Called before
    the jobs are loaded."""
    session = state.writer.session
    stored = stored_retention(recovered)
    named = state.retention.named
    if session.is_for_command and not stored:
        # An earlier release may have written the file, under limits that it did not store.
        state.retention.fallback = KEEP_ALL
    state.follow_retention(stored | named)
    rows = [(RETENTION_KIND, name, [value]) for name, value in named.items()]
    session.prepare_loading(state.options.default, rows)


def change_retention(state: State, named: NamedRetention) -> NamedRetention:
    """Stores and applies the settings that a connected process names. Returns all settings."""
    shard = state.shards.shards[0]

    def change(_: int) -> None:
        if shard.dirty is not None:
            for name, value in named.items():
                shard.dirty.mark_metadata(RETENTION_KIND, name, [value])
        state.follow_retention(state.retention.named | named)

    transact(state, shard, change)
    trim_completed(state)
    return state.retention.named
