"""The tables, their versions, and the migration of older files."""

import json
import logging
import os
import sqlite3
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from bunqueue_py import Queue, QueueManager, SchemaVersionError, StorageCorruptError, StorageError
from bunqueue_py.sqlite import database, migration, migration_steps
from bunqueue_py.sqlite.connection import Header, read_header
from bunqueue_py.sqlite.database import open_database
from bunqueue_py.sqlite.migration_steps import MigrationStep
from bunqueue_py.sqlite.reader import Reader, count_jobs
from tests.support.sqlite_files import (
    add_job,
    close_database,
    make_file,
    names,
    neighbour,
    opened,
    read_elsewhere,
)

# -- a made-up history: what is version 1 today, and two later versions --------------------------

NEXT, LAST = database.VERSION + 1, database.VERSION + 2


def add_colour(connection: sqlite3.Connection) -> None:
    connection.execute("ALTER TABLE jobs ADD COLUMN colour TEXT")
    connection.execute("UPDATE jobs SET colour = 'red'")


def colour_by_seq(connection: sqlite3.Connection) -> None:
    connection.execute("CREATE INDEX coloured ON jobs (colour, seq)")
    connection.execute("UPDATE jobs SET colour = colour || seq")


STEPS = {NEXT: add_colour, LAST: colour_by_seq}


@contextmanager
def opened_by_later_release(path, to, steps=STEPS):
    """Yields the version that the file had, while the migrated file is open."""
    with ExitStack() as stack:
        with (
            mock.patch.object(database, "VERSION", to),
            mock.patch.dict(migration_steps.STEPS, steps),
        ):
            connection = stack.enter_context(closing(open_database(str(path)).connection))
            version = migration.migrate(connection, str(path))
        yield version
        database.mark_as_closed(connection, str(path))


def migrated(path, to=LAST, steps=STEPS):
    """Opens and closes the file. Returns its earlier version, or 0 if it needed no migration."""
    with opened_by_later_release(path, to, steps) as before:
        return 0 if before == to else before


def ask(path: Path, query: str) -> Any:
    with closing(sqlite3.connect(path)) as connection:
        return connection.execute(query).fetchone()[0]


# -- creation ----------------------------------------------------------------------------------


def test_a_new_database_has_every_table_and_the_version(path: Path) -> None:
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        database.create_tables(connection)
        assert database.missing_tables(connection) == []
        assert read_header(connection).version == database.VERSION
        assert connection.execute("PRAGMA application_id").fetchone() == (database.APPLICATION_ID,)
        assert connection.execute("PRAGMA journal_mode").fetchone() == ("wal",)
        assert connection.execute("PRAGMA auto_vacuum").fetchone() == (2,)


def test_creation_that_fails_half_way_leaves_nothing(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        monkeypatch.setattr(database, "_TABLES", (*database._TABLES, "CREATE TABLE broken ("))
        with pytest.raises(sqlite3.OperationalError):
            database.create_tables(connection)
        monkeypatch.undo()
        assert not connection.in_transaction
        assert database.missing_tables(connection) == list(database.TABLES)
        assert read_header(connection).version == 0
        database.create_tables(connection)
        assert database.missing_tables(connection) == []


def test_a_change_of_the_tables_needs_a_new_version() -> None:
    # A change of a table needs a new VERSION, a migration, and then a new value here.
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as connection:
        database.create_tables(connection)
        columns = {
            table: ",".join(
                row[0]
                for row in connection.execute("SELECT name FROM pragma_table_info(?)", (table,))
            )
            for table in database.TABLES
        }
    assert database.VERSION == 7
    assert columns == {
        "meta": "key,value",
        "jobs": "id,queue,seq,state,priority,run_at,entered,meta,data,result",
        "payloads": "id,data",
        "results": "id,data",
        "rest": "kind,key,body",
    }


def test_the_migrations_lead_to_this_version_without_a_gap() -> None:
    assert list(migration_steps.STEPS) == list(range(2, database.VERSION + 1))


def test_a_meta_value_can_be_replaced_and_is_none_if_absent(path: Path) -> None:
    with opened(path) as connection:
        assert database.read_meta(connection, "serializer") is None
        database.write_meta(connection, "serializer", "json")
        database.write_meta(connection, "serializer", "pickle")
        database.write_meta(connection, "number", 3)
        assert database.read_meta(connection, "serializer") == "pickle"
        assert database.read_meta(connection, "number") == 3


# -- migration ---------------------------------------------------------------------------------


def test_an_older_file_is_migrated_step_by_step_after_a_backup(
    path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    make_file(path, jobs=5)
    with caplog.at_level(logging.INFO, "bunqueue_py"):
        assert migrated(path) == database.VERSION
    assert "older schema" in caplog.text
    copy = path.with_name(f"jobs.db.v{database.VERSION}.bak")
    assert names(path.parent) == ["jobs.db", copy.name]
    assert ask(path, "PRAGMA user_version") == LAST
    assert ask(path, "SELECT group_concat(colour) FROM jobs") == "red0,red1,red2,red3,red4"
    assert ask(copy, "PRAGMA user_version") == database.VERSION
    with opened(copy) as connection:  # The backup is a usable file.
        assert connection.execute("SELECT COUNT(*) FROM jobs").fetchone() == (5,)
    assert migrated(path) == 0


def test_the_new_version_is_in_the_file_itself_not_only_in_its_log(path: Path) -> None:
    make_file(path)
    with opened_by_later_release(path, NEXT):
        assert read_elsewhere(path)[60:64] == NEXT.to_bytes(4, "big")


def test_a_partly_migrated_file_gets_only_the_missing_steps(path: Path) -> None:
    make_file(path, jobs=1)
    assert migrated(path, NEXT) == database.VERSION
    assert ask(path, "SELECT colour FROM jobs") == "red"
    assert migrated(path, LAST) == NEXT
    assert ask(path, "SELECT colour FROM jobs") == "red0"
    assert names(path.parent) == [
        "jobs.db",
        f"jobs.db.v{database.VERSION}.bak",
        f"jobs.db.v{NEXT}.bak",
    ]


def test_a_new_file_has_nothing_to_migrate(path: Path) -> None:
    assert migrated(path, database.VERSION, {}) == 0
    assert names(path.parent) == ["jobs.db"]


def broken(connection: sqlite3.Connection) -> None:
    connection.execute("UPDATE jobs SET colour = 'blue'")
    connection.execute("SELECT nonsense")


class Interrupt(BaseException):
    """Simulates Ctrl-C."""


def interrupted(connection: sqlite3.Connection) -> None:
    connection.execute("DROP TABLE results")
    raise Interrupt


@pytest.mark.parametrize(("step", "kind"), [(broken, StorageError), (interrupted, Interrupt)])
def test_a_failed_migration_keeps_the_old_version_and_the_backup(
    path: Path, step: MigrationStep, kind: type[BaseException]
) -> None:
    make_file(path, jobs=5)
    with pytest.raises(kind):
        migrated(path, steps={NEXT: add_colour, LAST: step})
    copy = f"jobs.db.v{database.VERSION}.bak"
    assert names(path.parent) == ["jobs.db", copy]
    with opened(path) as connection:  # The file still opens with its old version.
        assert read_header(connection).version == database.VERSION
        assert connection.execute("SELECT COUNT(*) FROM jobs").fetchone() == (5,)
    assert migrated(path) == database.VERSION


@pytest.mark.posix
def test_a_kill_during_a_migration_keeps_the_old_version(path: Path) -> None:
    make_file(path, jobs=500)

    def kill(connection: sqlite3.Connection) -> None:
        # A small cache makes the update spill into the write-ahead log before the kill.
        connection.execute("PRAGMA cache_size = 5")
        connection.execute("UPDATE jobs SET seq = -1, data = zeroblob(4000)")
        os.kill(os.getpid(), 9)

    def child() -> None:
        migrated(path, steps={NEXT: add_colour, LAST: kill})

    with pytest.raises(AssertionError, match="ended with -9"), neighbour(child):
        pass
    assert "jobs.db-wal" in names(path.parent)
    owner = open_database(str(path))
    assert owner.clean  # No job has run since the last regular close.
    assert owner.connection.execute("SELECT MIN(seq), MAX(seq) FROM jobs").fetchone() == (0, 499)
    close_database(owner.connection, str(path))
    assert migrated(path) == database.VERSION
    assert ask(path, "SELECT COUNT(*) FROM jobs WHERE colour LIKE 'red%'") == 500


def test_a_file_is_not_migrated_if_its_backup_fails(path: Path) -> None:
    make_file(path, jobs=2)
    copy = path.with_name(f"jobs.db.v{database.VERSION}.bak")
    copy.mkdir()  # A folder at this path makes the backup fail.
    (copy / "file").touch()
    with pytest.raises(StorageError, match=r"Is a directory|not empty|Access (is )?denied"):
        migrated(path)
    assert ask(path, "PRAGMA user_version") == database.VERSION
    assert names(path.parent) == ["jobs.db", copy.name]


def test_the_backup_of_a_failed_migration_is_replaced_by_the_next(path: Path) -> None:
    make_file(path, jobs=2)
    with pytest.raises(StorageError):
        migrated(path, steps={NEXT: add_colour, LAST: broken})
    with opened(path) as connection:
        add_job(connection, 7)
    migrated(path)
    copy = path.with_name(f"jobs.db.v{database.VERSION}.bak")
    assert ask(copy, "SELECT COUNT(*) FROM jobs") == 3


@pytest.mark.parametrize(
    ("version", "kind"), [(0, StorageCorruptError), (-3, StorageCorruptError), (99, None)]
)
def test_impossible_and_newer_versions_have_different_errors(
    version: int, kind: type[StorageError] | None
) -> None:
    with pytest.raises(kind or SchemaVersionError, match=str(version)):
        database.check_header(Header(database.APPLICATION_ID, version, 9), "/data/jobs.db")


def test_a_reader_continues_while_its_file_is_migrated(path: Path) -> None:
    make_file(path, jobs=5)
    reader = Reader(str(path))
    counts = reader.read(lambda connection: count_jobs(connection, 0))
    assert counts["emails"].waiting == 5
    with opened_by_later_release(path, NEXT), pytest.raises(SchemaVersionError, match="newer"):
        reader.read(lambda connection: count_jobs(connection, 0))
    with pytest.raises(SchemaVersionError, match="newer"):
        reader.read(lambda connection: count_jobs(connection, 0))


def meta_of(path: Path, job_id: str) -> list[Any]:
    with closing(sqlite3.connect(path)) as connection:
        (text,) = connection.execute("SELECT meta FROM jobs WHERE id = ?", (job_id,)).fetchone()
    return json.loads(text)


def test_fields_written_by_a_newer_release_are_ignored_and_kept(tmp_path: Path) -> None:
    path = tmp_path / "jobs.db"
    with QueueManager(path, background=False) as manager:
        job = Queue("q", manager).add("old", 5, attempts=2, tags=["t"])
    meta = meta_of(path, job.id)
    options, extras = json.loads(meta[1]), meta[-1]
    meta[1] = json.dumps({**options, "region": ["eu", 1]})
    meta[-1] = {**extras, "seen_by": {"ada": 3}}
    with closing(sqlite3.connect(path)) as connection, connection:
        connection.execute("UPDATE jobs SET meta = ? WHERE id = ?", (json.dumps(meta), job.id))

    with QueueManager(path, background=False) as manager:
        queue = Queue("q", manager)
        assert queue.counts().failed == 0
        found = queue.get_job(job.id)
        assert found is not None
        assert (found.data, found.max_attempts, found.tags) == (5, 2, ("t",))
        queue.change_priority(job.id, 7)
        manager.fail(manager.pull("q"), "no")
    meta = meta_of(path, job.id)
    assert json.loads(meta[1]) == {**options, "region": ["eu", 1]}
    assert meta[-1]["seen_by"] == {"ada": 3}
    assert meta[-1]["tags"] == ["t"]
