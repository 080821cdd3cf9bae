"""The options `--payloads-on-disk` and `--backlog-on-disk` of the tests."""

from bunqueue_py.core import reader
from bunqueue_py.core.memory.registries import payloads
from bunqueue_py.core.memory.shard import dirty, tail
from bunqueue_py.core.model import job_record, rows
from bunqueue_py.sqlite import commits, journal_records
from bunqueue_py.sqlite import rows as sqlite_rows
from tests.support import storage_check


def force_payloads_to_disk():
    """Affects only this process. Results get rows of their own too, as they have the same limit."""
    payloads.RECENT_BYTES = 0
    job_record.TINY_BYTES = 0
    for module in (commits, dirty, rows, journal_records, reader, sqlite_rows, storage_check):
        module.INLINE_BYTES = 0


def force_backlog_to_disk(set_value=setattr):
    """Affects only this process. Short payloads stay in the rows of their jobs."""
    set_value(payloads, "RECENT_BYTES", 0)
    set_value(job_record, "TINY_BYTES", 0)
    set_value(tail, "HEAD", 0)
    set_value(tail, "SHARED_BYTES", 0)
    set_value(tail, "PAGE", 2)
