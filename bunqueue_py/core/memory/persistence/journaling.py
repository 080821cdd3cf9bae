"""Writes the unsaved changes ("marks") of the shards to the journal, so that they survive if the
process is killed."""

from __future__ import annotations

from collections.abc import Sequence

from bunqueue_py.core.memory.shard.dirty import Dirty
from bunqueue_py.core.memory.shard.shard import Shard
from bunqueue_py.core.writer import Recorder


def journal_shard(journal: Recorder, shard: Shard) -> bool | None:
    """Writes the unsaved changes of one locked shard to the journal, with a fast path for a change
    of a single job's row.

    Returns `True` on success, `False` if the journal is full, and `None` if nothing was written
    because other shards have unsaved changes too. The caller may ignore the result if
    `try_to_journal` runs after the shard's lock is released.
    """
    dirty = shard.dirty
    if dirty is not None and len(journal.behind) == 1:
        row = dirty.release_only_row()
        if row is not None and journal.write_row(row):
            dirty.changed.clear()
            dirty.inline.clear()
            dirty.touched = False
            journal.behind.discard(shard.index)
            return True
    return journal_shards(journal, (shard,))


def journal_shards(journal: Recorder, held: Sequence[Shard]) -> bool | None:
    """Writes the unsaved changes of the locked shards `held` to the journal as one record, and
    returns whether the journal had room. Writes nothing and returns `None` if other shards have
    unsaved changes too: those changes may be older, and must be in the same record."""
    indexes = [shard.index for shard in held]
    if not journal.behind.issubset(indexes):
        return None
    touched = [shard.dirty for shard in held if shard.dirty is not None and shard.dirty.touched]
    # Clear the shards' changes only after the journal has them, so that Ctrl-C loses none.
    if not journal.write(list(map(Dirty.release, touched))):
        return False
    for dirty in touched:
        dirty.clear()
    journal.behind.difference_update(indexes)
    return True
