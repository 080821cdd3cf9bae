"""Moves PostgreSQL's own sequences past the numbers that their tables already hold.

Logical replication copies rows but not sequences. Numbers would then be given out twice: jobs
could not finish, listeners would miss events, and new jobs would overtake old ones.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import StorageError

_log = get_logger("bunqueue_py.postgres")

_IDENTITIES = {
    "new_event": "id",
    **dict.fromkeys(
        ("queue", "outcome", "edge", "lane_change", "scheduled_job", "worker", "webhook"), "number"
    ),
}
_SEQUENCES = {
    # the step of each, and the columns that hold its numbers
    "positions": (131_072, ("job.arrival", "event.id", "schedule.version", "lane.turn")),
    **{f"{table}_{name}_seq": (1, (f"{table}.{name}",)) for table, name in _IDENTITIES.items()},
}
_INDEXED = ("event.id", "new_event.id", "outcome.number")


def _highest(columns: tuple[str, ...], *, exact: bool) -> str:
    """Returns an SQL expression for the highest number in these columns. Unless `exact` is set, the
    expression reads only a sample of a column that has no index."""
    parts = []
    for column in columns:
        table, name = column.split(".")
        limit = "" if exact or column in _INDEXED else " limit 1000"
        parts.append(f"(select max({name}) from (select {name} from $.{table}{limit}) sample)")
    return f"greatest({', '.join(parts)})"


# This query names the sequences that are behind their tables. A sequence that was just restarted
# has no last value, so only `nextval` shows its position.
_BEHIND = " union all ".join(
    f"select '{name}' from (select {_highest(columns, exact=False)} highest) h where case"
    f" when highest >= coalesce(pg_sequence_last_value('$.{name}') + {step}, 0)"
    f" then nextval('$.{name}') <= highest end"
    for name, (step, columns) in _SEQUENCES.items()
)


def catch_up(value: Callable[[str], Any], place: str) -> None:
    """Advances the sequences that are behind their tables, or raises `StorageError` if this role
    may not set them. `value` returns the only value of a query, in which `$.` stands for the
    schema."""
    behind = value(f"array({_BEHIND})")
    for name in behind:
        if not value(f"has_sequence_privilege('$.{name}', 'update')"):
            raise StorageError(
                f"the sequence {name} of {place} is behind its table, as after logical "
                "replication: open the schema once with the role that owns it"
            )
        value(
            f"select setval('$.{name}', highest) "
            f"from (select {_highest(_SEQUENCES[name][1], exact=True)} highest) h "
            f"where nextval('$.{name}') <= highest"
        )
    if behind:
        _log.warning("%s: advanced sequences that were behind: %s", place, ", ".join(behind))
