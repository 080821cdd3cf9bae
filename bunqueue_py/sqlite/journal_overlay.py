"""Lets a read-only connection see the changes in the journal of a dead process.

SQLite looks for a name among a connection's temporary objects first. So temporary views with the
names of the tables show the changed rows to all queries, while the file stays as it is.
"""

from __future__ import annotations

from collections.abc import Sequence

from bunqueue_py.sqlite import journal, unflushed
from bunqueue_py.sqlite.connection import Connection
from bunqueue_py.sqlite.rows import COLUMNS
from bunqueue_py.sqlite.unflushed import Entry

_TABLES = (
    ("job", "jobs", COLUMNS[:1], COLUMNS),
    ("payload", "payloads", ("id",), ("id", "data")),
    ("result", "results", ("id",), ("id", "data")),
    ("rest", "rest", ("kind", "key"), ("kind", "key", "body")),
)
"""For each kind of entry: its table, the table's primary key, and its columns."""


def use_memory(connection: Connection) -> None:
    """Keeps temporary tables out of the temporary folder, which may be read-only or full. In a
    transaction, SQLite allows this change only before anything has used temporary storage."""
    connection.execute("PRAGMA temp_store = MEMORY")


def overlay(connection: Connection, entries: Sequence[Entry], database_path: str) -> None:
    """Makes later queries of this connection see the database with these changes."""
    if not entries:
        return
    execute = connection.execute
    use_memory(connection)
    path = database_path + journal.SUFFIX
    for kind, table, key_columns, columns in _TABLES:
        key, names = ", ".join(key_columns), ", ".join(columns)
        typed_key = ", ".join(f"{name} TEXT" for name in key_columns)
        execute(f"CREATE TEMP TABLE keys_of_{table} ({typed_key}, PRIMARY KEY ({key}))")
        with unflushed.reporting_damage(path, database_path):
            marks = ", ".join("?" * len(key_columns))
            connection.executemany(
                f"INSERT OR IGNORE INTO keys_of_{table} VALUES ({marks})",
                [entry[1 : 1 + len(key_columns)] for entry in entries if entry[0] == kind],
            )
        # The columns need the types of the stored ones, or SQLite cannot use indexes in the view.
        execute(f"CREATE TEMP TABLE {table} AS SELECT {names} FROM main.{table} LIMIT 0")
        execute(f"CREATE UNIQUE INDEX temp.key_of_{table} ON {table} ({key})")
    # A change may keep the result that the job's stored row has.
    names = ", ".join(COLUMNS)
    execute(f"INSERT INTO temp.jobs SELECT {names} FROM main.jobs WHERE id IN keys_of_jobs")
    unflushed.apply_entries(connection, entries, path, database_path)
    for _, table, key_columns, columns in _TABLES:
        names = ", ".join(columns)
        is_same = " AND ".join(f"changed.{name} = stored.{name}" for name in key_columns)
        execute(f"ALTER TABLE temp.{table} RENAME TO changed_{table}")
        execute(
            f"CREATE TEMP VIEW {table} AS SELECT {names} FROM main.{table} stored "
            f"WHERE NOT EXISTS (SELECT 1 FROM keys_of_{table} changed WHERE {is_same}) "
            f"UNION ALL SELECT {names} FROM changed_{table}"
        )
