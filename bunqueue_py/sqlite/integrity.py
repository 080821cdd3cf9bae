"""Checks the integrity of a file that may also have tables of the application.

SQLite can refuse to check the application's tables, or report their sound rows as damaged. The
causes are bugs in SQLite, and collations or functions that only the application's connections
have. So only a broken page or a wrong row count is damage in such a table.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from bunqueue_py.sqlite.connection import Connection, code_of, sqlite3

_TABLES = "SELECT name, quote(name), rootpage = 0 FROM sqlite_master WHERE type = 'table'"
"""Lists each table's name, its quoted name, and whether the table is virtual."""

_COLLATIONS = """SELECT DISTINCT coll FROM sqlite_master AS object, pragma_index_xinfo(object.name)
WHERE upper(coll) NOT IN ('BINARY', 'NOCASE', 'RTRIM') AND coll NOT GLOB '*[^0-9A-Za-z_]*'"""
"""Lists the application's collations. Leaves out a name with a character such as a hyphen, because
Python 3.10 cannot register a collation under that name."""

_FALSE_ALARMS = """SELECT 'wrong # of entries in index ' || list.name
FROM sqlite_master AS object, pragma_index_list(object.name) AS list WHERE list.partial"""
"""Lists the report of a wrong count for each partial index. SQLite miscounts a sound partial index
if the application has replaced a built-in function such as `lower`."""


def find_damage(connection: Connection, check: str, queue_tables: Collection[str]) -> list[str]:
    """Returns the first broken page or wrong row count, or else the problems of the queue's tables.
    `check` is "integrity_check" or "quick_check". Never write with `connection` afterwards, since
    it may have dummy collations."""
    if _try_check(connection, f"{check}(1)") == ["ok"]:
        return []
    # SQLite refuses to check the pages while a collation is missing. The check of pages compares no
    # text, so a dummy collation is enough.
    for (name,) in connection.execute(_COLLATIONS).fetchall():
        connection.create_collation(name, lambda a, b: 0)
    false_alarms = [text for (text,) in connection.execute(_FALSE_ALARMS)]
    for text in _check_pages_and_other_tables(connection, check, queue_tables):
        is_page_or_count = text.startswith(("*** in database", "wrong # of entries"))
        if is_page_or_count and text not in false_alarms:
            return [text]
    return [text for text in _check_queue_tables(connection, queue_tables) if text != "ok"]


def _check_pages_and_other_tables(
    connection: Connection, check: str, queue_tables: Collection[str]
) -> Iterator[str]:
    """Yields SQLite's first report about the whole file, which names a broken page if there is one.
    Then yields the reports about each table of the application."""
    yield from _try_check(connection, "quick_check(1)")
    for name, quoted, is_virtual in connection.execute(_TABLES).fetchall():
        if name not in queue_tables and not is_virtual:
            reports = _try_check(connection, f"{check}({quoted})")
            # The quick check may still work, since it does not call the functions of an index.
            yield from reports or _try_check(connection, f"quick_check({quoted})")


def _check_queue_tables(connection: Connection, queue_tables: Collection[str]) -> Iterator[str]:
    """Yields the reports about the queue's tables, the schema and the free pages."""
    names = [name for name, _, _ in connection.execute(_TABLES) if name in queue_tables]
    for name in [*sorted(names), "sqlite_master"]:
        yield from _check(connection, f"integrity_check({name})")


def _try_check(connection: Connection, pragma: str) -> list[str]:
    """Returns the reports of the check, or none if it needs the application's code."""
    try:
        return _check(connection, pragma)
    except (UnicodeDecodeError, SystemError):
        # Python raises either error if the text for a dummy collation is not UTF-8.
        return []
    except sqlite3.OperationalError as error:
        # The code 1 is SQLite's generic error. Python 3.10 gives no code for that error.
        if code_of(error) not in (1, None):
            raise
        return []


def _check(connection: Connection, pragma: str) -> list[str]:
    return [str(text) for (text,) in connection.execute(f"PRAGMA {pragma}").fetchall()]
