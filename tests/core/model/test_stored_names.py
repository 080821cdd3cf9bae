"""The names under which files, outboxes and PostgreSQL store a job's extras and options.

Most are derived from the names of fields, so renaming a field would make stored jobs lose its
value. Add the name of a new field here, and never change or delete a stored name.
"""

import json

from bunqueue_py.core.model.codec import extras_parts, options_text
from bunqueue_py.core.model.job_record import ExtrasRow
from bunqueue_py.core.model.options import OPTION_FIELDS, Options, PerJobOptions

EXTRAS = {
    "by_wall_clock": "anchored",
    "attempts": "attempts",
    "dlq_retries": "retries",
    "failure": "failure",
    "group": "group",
    "last_retry_ms": "retried",
    "dead_letter": "letter",
    "progress": "progress",
    "progress_message": "message",
    "refused_ms": "refused",
    "parked_until_ms": "parked",
    "last_run": "last_run",
    "run_lock": "lock",
    "stall_count": "stalls",
    "tags": "tags",
    "timeline": "timeline",
    "trace": "trace",
    "links": "links",
    "step_state": "steps",
    "lost_unstarted": "lost_unstarted",
    "ends_flow": "ends_flow",
    "first_call_ms": "first_call",
    "is_replaced": "replaced",
    "failed_job": "failed_job",
    "lapses": "lapses",
    "rate_limited": "rate_limited",
    "sequence": "sequence",
    "turn": "turn",
}
"""The stored name of each field of `ExtrasRow`."""

SETTINGS = {
    "attempts",
    "backoff",
    "durable",
    "lifo",
    "map_checkpoint",
    "map_process",
    "map_row",
    "max_wait_ms",
    "sequence_on_fail",
    "module",
    "planned_ms",
    "remove_on_complete",
    "remove_on_fail",
    "repeat",
    "series",
    "stack_trace_limit",
    "stall_timeout_ms",
    "timeout_ms",
    "ttl_ms",
}

IN_OUTBOX = {
    "delay_ms",
    "depends_on",
    "group",
    "group_limit",
    "on_dependency_failure",
    "sequence",
    "run_at_wall_ms",
    "tags",
    "trace",
}


def test_extras_keep_their_stored_names() -> None:
    values = {"attempts": [], "links": (None, 0, 0)}
    stored = {}
    for field in set(ExtrasRow._fields) - {"unknown"}:
        (stored[field],) = extras_parts(ExtrasRow(**{field: values.get(field, "changed")}))
    assert stored == EXTRAS


def test_settings_keep_their_stored_names() -> None:
    options = Options(**{field: 12_345 for field in OPTION_FIELDS if field != "unknown"})
    assert json.loads(options_text(options)).keys() == SETTINGS


def test_per_job_options_keep_their_names_in_an_outbox() -> None:
    assert set(PerJobOptions._fields) == IN_OUTBOX
