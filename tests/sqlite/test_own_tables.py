"""The application keeps tables in the queue's file that need its collations or functions."""

import re
import sqlite3
from contextlib import closing

import pytest

from bunqueue_py import SqliteStorage, StorageCorruptError
from bunqueue_py.cli import main
from tests.support.sqlite_files import change, damage, look, managed, waiting_in

PAGE = 4096
SCHEMAS = {
    "collation": "CREATE TABLE people (name TEXT COLLATE folded UNIQUE)",
    "collated key": "CREATE TABLE people (name TEXT COLLATE folded PRIMARY KEY) WITHOUT ROWID",
    "function": "CREATE TABLE people (name); CREATE INDEX named ON people (fold(name))",
    "partial index": "CREATE TABLE people (name);"
    "CREATE INDEX named ON people (name) WHERE fold(name) > 'b'",
    "check": "CREATE TABLE people (name CHECK (fold(name) != ''))",
    "generated column": "CREATE TABLE people (name, folded AS (fold(name)) NOT NULL)",
    "replaced function": "CREATE TABLE people (name); CREATE INDEX named ON people (lower(name))",
    "replaced collation": "CREATE TABLE people (name TEXT COLLATE NOCASE UNIQUE)",
    "replaced in a key": "CREATE TABLE people (name COLLATE NOCASE PRIMARY KEY) WITHOUT ROWID",
    "replaced in a column": "CREATE TABLE people (name, folded AS (lower(name)) UNIQUE)",
    "replaced in a condition": "CREATE TABLE people (name);"
    "CREATE INDEX named ON people (name) WHERE lower(name) = 'émile'",
    "name with digits": "CREATE TABLE '2024' (name); CREATE TABLE people (name);"
    "CREATE INDEX named ON people (lower(name))",
    "collation with a hyphen": "CREATE TABLE people (name COLLATE RTRIM UNIQUE);"
    "PRAGMA writable_schema = ON; UPDATE sqlite_master SET sql = replace(sql, 'RTRIM', '[de-DE]')",
    "compressed text": "CREATE VIRTUAL TABLE people USING fts4 "
    "(name, compress=fold, uncompress=fold)",
    "full text": "CREATE VIRTUAL TABLE people USING fts5 (name)",
    "text that is not indexed": "CREATE TABLE people (name);"
    "CREATE VIRTUAL TABLE search USING fts4 (name, content='people')",
    "added text with a boolean default": "CREATE TABLE people (name);"
    "CREATE TABLE members (id); INSERT INTO members SELECT id FROM jobs;"
    "ALTER TABLE members ADD has_paid TEXT DEFAULT FALSE",
    "added number with a default": "CREATE TABLE people (name); CREATE TABLE goods AS SELECT 1;"
    "ALTER TABLE goods ADD vat REAL NOT NULL DEFAULT 0.19",
    "tokenizer": "CREATE VIRTUAL TABLE people USING fts5 (name, tokenize = porter);"
    "PRAGMA writable_schema = ON; UPDATE sqlite_master SET sql = replace(sql, 'porter', 'jieba')",
}


def compare(a, b):
    return (a.casefold() > b.casefold()) - (a.casefold() < b.casefold())


def crashed_file(path, schema):
    """Creates a file with 100 jobs and the application's table, which was not closed cleanly."""
    with managed(path) as manager:
        jobs = manager.push_batch("mail", [("welcome", n) for n in range(100)])
    with closing(sqlite3.connect(path)) as own:
        for name in ("folded", "NOCASE"):
            own.create_collation(name, compare)
        for name in ("fold", "lower"):
            own.create_function(name, 1, str.casefold, deterministic=True)
        own.executescript(f"{schema}; INSERT INTO people VALUES ('Émile'), ('élan'), ('Ada')")
    change(path, "UPDATE meta SET value = 0 WHERE key = 'clean'")
    return [job.id for job in jobs]


def offset_of(path, table):
    ((page,),) = look(path, "SELECT rootpage FROM sqlite_master WHERE name = ?", table)
    return (page - 1) * PAGE


@pytest.mark.parametrize("schema", SCHEMAS)
def test_a_sound_file_verifies_is_backed_up_restores_and_opens(path, schema, caplog):
    ids = crashed_file(path, SCHEMAS[schema])
    copy, restored = path.with_name("copy.db"), path.with_name("restored.db")
    assert SqliteStorage(path).verify().problems == ()
    for _ in range(2):
        SqliteStorage(path).backup(copy)
    assert caplog.messages == []
    assert main(["restore", str(copy), "--at", str(restored), "--yes"]) == 0
    assert waiting_in(path) == waiting_in(restored) == ids


@pytest.mark.parametrize("schema", SCHEMAS)
def test_lost_jobs_are_found_beside_the_tables_of_the_application(path, schema):
    crashed_file(path, SCHEMAS[schema])
    start = offset_of(path, "results")
    damage(path, offset_of(path, "jobs"), path.read_bytes()[start : start + PAGE])
    assert not SqliteStorage(path).verify().ok
    with pytest.raises(StorageCorruptError):
        managed(path)


@pytest.mark.parametrize("schema", ["collation", "collated key", "function", "replaced collation"])
def test_a_lost_page_of_the_application_is_found(path, schema):
    crashed_file(path, SCHEMAS[schema])
    damage(path, offset_of(path, "people"), bytes(PAGE))
    assert not SqliteStorage(path).verify().ok
    with pytest.raises(StorageCorruptError):
        managed(path)


def test_a_schema_that_is_not_utf8_is_sound(path):
    ids = crashed_file(path, f"{SCHEMAS['collation']}; CREATE TABLE shops (kind DEFAULT 'cafe')")
    damage(path, path.read_bytes().index(b"cafe"), "café".encode("latin-1"))
    for _ in range(2):
        SqliteStorage(path).backup(path.with_name("copy.db"))
    assert waiting_in(path) == ids


@pytest.mark.parametrize("schema", ["collation", "collated key"])
@pytest.mark.parametrize("name", ["Ada", "élan"])
def test_collated_text_that_is_not_utf8_is_sound(path, schema, name):
    ids = crashed_file(path, SCHEMAS[schema])
    path.write_bytes(path.read_bytes().replace(name.encode(), name.encode()[:-1] + b"\xe9"))
    assert SqliteStorage(path).verify().problems == ()
    assert waiting_in(path) == ids


@pytest.mark.parametrize("schema", ["generated column", "tokenizer"])
def test_a_lost_page_is_found_beside_a_table_that_sqlite_cannot_check(path, schema):
    crashed_file(path, f"CREATE TABLE orders (item); {SCHEMAS[schema]}")
    damage(path, offset_of(path, "orders"), bytes(PAGE))
    assert not SqliteStorage(path).verify().ok


def test_lost_rows_of_the_application_are_found(path):
    crashed_file(path, SCHEMAS["replaced collation"])
    start = offset_of(path, "results")
    damage(path, offset_of(path, "people"), path.read_bytes()[start : start + PAGE])
    (problem, *_) = SqliteStorage(path).verify().problems
    assert problem.startswith("wrong # of entries in index")


@pytest.mark.skipif(sqlite3.sqlite_version_info < (3, 37), reason="has no strict tables")
def test_a_strict_table_with_a_boolean_default_is_sound(path):
    ids = crashed_file(path, "CREATE TABLE people (name TEXT) STRICT")
    change(path, "ALTER TABLE people ADD has_paid TEXT DEFAULT (true)")
    assert SqliteStorage(path).verify().ok
    assert waiting_in(path) == ids


def test_a_value_that_breaks_a_constraint_of_the_application_is_ignored(path):
    orders = "CREATE TABLE orders (note NOT NULL, item); INSERT INTO orders VALUES ('', 'TEAPOT')"
    ids = crashed_file(path, f"{orders}; CREATE TABLE people (name)")
    damage(path, path.read_bytes().index(b"TEAPOT") - 2, b"\x00")  # The empty note becomes NULL.
    assert SqliteStorage(path).verify().problems == ()
    assert waiting_in(path) == ids


@pytest.mark.parametrize("schema", ["check", "collation", "replaced collation"])
def test_a_lost_write_to_a_table_of_the_application_keeps_the_older_backup(path, schema):
    crashed_file(path, f"CREATE TABLE orders (item UNIQUE); {SCHEMAS[schema]}")
    start = offset_of(path, "orders")
    stale = path.read_bytes()[start : start + PAGE]
    change(path, "INSERT INTO orders VALUES ('teapot')")
    copy = path.with_name("copy.db")
    SqliteStorage(path).backup(copy)
    damage(path, start, stale)
    with pytest.raises(StorageCorruptError):
        SqliteStorage(path).backup(copy)
    assert look(copy, "SELECT item FROM orders NOT INDEXED") == [("teapot",)]


@pytest.mark.parametrize("schema", ["collation", "full text", "text that is not indexed"])
def test_a_start_after_a_crash_gives_the_tables_of_the_application_only_the_quick_check(
    path, schema, monkeypatch
):
    """The full check of a large table would delay the start by minutes."""
    ids = crashed_file(path, SCHEMAS[schema])
    statements, connect = [], sqlite3.connect

    def connect_and_trace(*args, **options):
        connection = connect(*args, **options)
        connection.set_trace_callback(statements.append)
        return connection

    monkeypatch.setattr(sqlite3, "connect", connect_and_trace)
    assert waiting_in(path) == ids
    assert any("quick_check" in text for text in statements)
    assert not any(re.search(r"integrity_check\((\d|'people)", text) for text in statements)
