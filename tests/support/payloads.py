"""The option `--payloads-on-disk` of the tests."""

from bunqueue_py.engines.memory.ops.persistence import archive
from bunqueue_py.engines.memory.registries import payloads
from bunqueue_py.engines.memory.shard import dirty
from bunqueue_py.model import rows
from bunqueue_py.storage.sqlite import journal_records, reader
from bunqueue_py.storage.sqlite import rows as sqlite_rows
from tests.support import storage_check


def force_payloads_to_disk():
    """Affects only this process. Results get rows of their own too, as they have the same limit."""
    payloads.RECENT_BYTES = 0
    for module in (archive, dirty, rows, journal_records, reader, sqlite_rows, storage_check):
        module.INLINE_BYTES = 0
