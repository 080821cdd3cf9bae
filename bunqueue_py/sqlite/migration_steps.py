"""What changes in a file from one version of the schema to the next.

A step must keep its effect for ever, so it spells out the stored format instead of using the
current encoder. It skips damaged rows, which the manager reports when it loads them.
"""

from __future__ import annotations

import json
from array import array
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from bunqueue_py.sqlite.connection import Connection
from bunqueue_py.sqlite.rows import text_of, to_json
from bunqueue_py.sqlite.unflushed import MALFORMED

MigrationStep = Callable[[Connection], None]


def _lock_out_older_releases(connection: Connection) -> None:
    """Changes no row. Older releases would misread what the new version adds: dependencies in
    version 2, the details of attempts and paused schedulers in version 3, and steps in version
    4."""


def _keep_dead_letters(connection: Connection) -> None:
    """Migrates to version 5, in which dead letters have no limits by default, and two kinds of
    failure have a reason of their own."""
    expiring_queues = set()

    def change_settings(queue: str, body: Any) -> None:
        # A queue with any setting of its own has stored the former defaults too.
        settings = body["dlq"]
        if settings[3] is None:
            settings.append(True)  # The user has asked for no maximum age.
        elif settings[3] == 604_800_000:
            settings[3] = None
        if settings[4] == 10_000:
            settings[4] = None
        if settings[3] is not None:
            expiring_queues.add(queue)

    def change_dead_letter(queue: str, meta: Any) -> None:
        extras = meta[8]
        _give_own_reason(extras["failure"])
        if queue not in expiring_queues:
            extras["letter"][1] = None

    _change_metadata(connection, "queue", change_settings)
    _change_metadata(connection, "proof", lambda _, tombstone: _give_own_reason(tombstone[3]))
    _change_jobs(connection, "state = 4", change_dead_letter)


def _give_own_reason(failure: list[Any]) -> None:
    reason, error, _ = failure
    # After "failed: " comes the dependency's own error, which may mention an earlier removal.
    if reason == "dependency_failed" and " was removed " in error.partition("failed: ")[0]:
        failure[0] = "dependency_removed"
    elif reason == "ttl_expired" and error.startswith("waited for other jobs"):
        failure[0] = "dependency_timeout"


def _add_cancelled_jobs_and_tails(connection: Connection) -> None:
    """Migrates to version 6, which has a state for cancelled jobs, and an index for the tails of
    long queues."""
    _give_cancelled_jobs_a_state(connection)
    _mark_tails(connection)
    connection.execute(
        "CREATE INDEX IF NOT EXISTS tail ON jobs (queue, seq, result) WHERE result < -1 "
        "AND state = 0 AND typeof(queue) = 'text' AND typeof(seq) = 'integer' "
        "AND +seq BETWEEN 1 AND 17592186044415"
    )


_HEAD = 1000
_UNCHANGED_JOBS = """SELECT rowid, CAST(queue AS BLOB), entered,
        CAST(meta AS BLOB), CASE WHEN typeof(data) = 'blob' THEN length(data)
            ELSE (SELECT length(p.data) FROM payloads p WHERE p.id = jobs.id) END
    FROM jobs WHERE state = 0 AND priority = 0 AND run_at = entered ORDER BY rowid"""
_OWN_ORDER_OR_INDEX = {"lifo", "ttl_ms", "repeat", "series", "planned_ms"}


def _mark_tails(connection: Connection) -> None:
    """Moves the jobs behind the head of each queue's longest lane to the queue's tail."""
    # For each queue and group, the arrays have the rowid and the mark of each job, in turn.
    lanes: dict[bytes, dict[str | None, array[int]]] = defaultdict(dict)
    for rowid, queue, entered, meta, size in connection.execute(_UNCHANGED_JOBS):
        with suppress(*MALFORMED, AttributeError):
            if (extras := _extras_if_plain(json.loads(text_of(meta)), entered)) is not None:
                mark = -2 - size - sum(map(len, extras.get("tags", ())))
                lanes[queue].setdefault(extras.get("group"), array("q")).extend((rowid, mark))
    for queue, by_group in lanes.items():
        jobs = max(by_group.values(), key=len)[2 * _HEAD :]
        # The queues whose names begin with a slash have the deliveries of webhooks.
        if jobs and not queue.startswith(b"/") and _has_distinct_numbers(connection, queue):
            marks = zip(jobs[1::2], jobs[::2], strict=True)
            connection.executemany("UPDATE jobs SET result = ? WHERE rowid = ?", marks)


def _extras_if_plain(meta: Any, entered: int) -> dict[str, Any] | None:
    """Returns the extras of a job that has been ready since it was added, runs in the order of its
    arrival, and needs no index but its lane. Returns `None` for any other job."""
    _, options, *more = meta
    if not _OWN_ORDER_OR_INDEX.isdisjoint(json.loads(options or "{}")):
        return None
    if not more:
        return {}
    *fields, extras = more
    is_new = fields == [entered, None, 0, -1, None, None]
    return extras if is_new and extras.keys() <= {"tags", "trace", "group"} else None


def _has_distinct_numbers(connection: Connection, queue: bytes) -> bool:
    """Whether no two unfinished jobs of the queue have one admission number. Otherwise the manager
    must load the jobs, to give them new numbers."""
    query = """SELECT COUNT(*) = COUNT(DISTINCT seq) AND MIN(seq) > 0 FROM jobs
        WHERE queue = CAST(? AS TEXT) AND state < 3"""
    return bool(connection.execute(query, (queue,)).fetchone()[0])


def _give_cancelled_jobs_a_state(connection: Connection) -> None:
    """Gives each cancelled or discarded job the state 5."""

    def rename_last_step(queue: str, meta: Any) -> None:
        timeline = meta[8]["timeline"]
        if timeline[-1][0] == "failed":
            timeline[-1][0] = "cancelled"

    query = "SELECT rowid, CAST(meta AS BLOB) FROM jobs WHERE state = 4"
    cancelled = [(rowid,) for rowid, meta in connection.execute(query) if _is_cancelled(meta)]
    connection.executemany("UPDATE jobs SET state = 5 WHERE rowid = ?", cancelled)
    _change_jobs(connection, "state = 5", rename_last_step)


def _is_cancelled(meta: bytes) -> bool:
    with suppress(*MALFORMED, AttributeError):
        return json.loads(text_of(meta))[8]["failure"][0] in ("cancelled", "discarded")
    return False


STEPS: dict[int, MigrationStep] = {
    2: _lock_out_older_releases,
    3: _lock_out_older_releases,
    4: _lock_out_older_releases,
    5: _keep_dead_letters,
    6: _add_cancelled_jobs_and_tails,
    7: _lock_out_older_releases,
}
"""For each version, the function that migrates a file from the version before. All steps run in one
transaction, so a step neither begins nor ends one."""

_Change = Callable[[str, Any], None]
"""Gets a row's queue or key, and changes the row's parsed JSON in place."""


def _change_metadata(connection: Connection, kind: str, change: _Change) -> None:
    query = "SELECT CAST(key AS BLOB), CAST(body AS BLOB) FROM rest WHERE kind = ?"
    for key, body in connection.execute(query, (kind,)).fetchall():
        if (changed := _changed(key, body, change)) is not None:
            update = "UPDATE rest SET body = ? WHERE kind = ? AND key = ?"
            connection.execute(update, (changed, kind, text_of(key)))


def _change_jobs(connection: Connection, condition: str, change: _Change) -> None:
    query = "SELECT CAST(queue AS BLOB), CAST(meta AS BLOB) FROM jobs WHERE rowid = ?"
    for (rowid,) in connection.execute(f"SELECT rowid FROM jobs WHERE {condition}").fetchall():
        queue, meta = connection.execute(query, (rowid,)).fetchone()
        if (changed := _changed(queue, meta, change)) is not None:
            connection.execute("UPDATE jobs SET meta = ? WHERE rowid = ?", (changed, rowid))


def _changed(name: bytes, stored: bytes, change: _Change) -> str | bytearray | None:
    """Returns the changed JSON, or `None` if the row lacks what `change` looks for."""
    with suppress(*MALFORMED, AttributeError):
        value = json.loads(text_of(stored))
        change(text_of(name), value)
        return to_json(value)
    return None
