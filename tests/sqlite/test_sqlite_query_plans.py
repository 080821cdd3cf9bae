"""The writer finds rows by their key. Query plans differ between versions of SQLite, so CI also
runs these tests on the oldest supported version."""

import re
import sqlite3
from contextlib import closing

import pytest

from bunqueue_py.sqlite import database
from bunqueue_py.sqlite.rows import MAX_ROWS, Statements, create_pair_view

SQL = Statements(32_766)
WHOLE_KEY = re.compile(r"SEARCH .*\((id=\?|kind=\? AND key=\?)\)")


@pytest.fixture
def connection():
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as opened:
        database.create_tables(opened)
        yield opened


def table_reads(connection, text, values):
    """Returns the steps of the query plan that read a table, rather than the given values."""
    tables = {name for (name,) in connection.execute("SELECT tbl_name FROM sqlite_master")}
    steps = [row[3] for row in connection.execute(f"EXPLAIN QUERY PLAN {text}", values)]
    return [step for step in steps if tables.intersection(step.split())]


@pytest.mark.parametrize("rows", [1, 2, 20, MAX_ROWS])
@pytest.mark.parametrize("name", vars(SQL))
def test_a_statement_of_the_writer_scans_no_table(connection, name, rows):
    statement = getattr(SQL, name)
    values = ["x"] * statement.width * min(rows, statement.max_rows)
    reads = table_reads(connection, *statement.filled(values))
    # A search by `kind` alone would still read all logs.
    assert all(map(WHOLE_KEY.match, reads)), reads
    assert reads or name.startswith("put_")


def test_writing_a_job_together_with_metadata_scans_no_table(connection):
    text = create_pair_view(connection, SQL)
    assert table_reads(connection, text, ["x"] * text.count("?")) == []
