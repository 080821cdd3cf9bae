"""Opening a file: valid paths, new files, and files that are refused and not changed."""

import errno
import gc
import logging
import os
import re
import sqlite3
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from bunqueue_py import (
    QueueManager,
    SchemaVersionError,
    StorageCorruptError,
    StorageError,
    StorageFullError,
    ValidationError,
)
from bunqueue_py.managers.file_paths import MAX_PATH_BYTES, absolute
from bunqueue_py.sqlite import connection as connection_module
from bunqueue_py.sqlite import database, fork_safety
from bunqueue_py.sqlite.connection import (
    connect_immutable,
    connect_writable,
    enable_wal,
    explained,
    open_connection,
    read_header,
    read_transaction,
)
from bunqueue_py.sqlite.database import check_serializer, checkpoint, open_database
from bunqueue_py.sqlite.fork_safety import inherit
from bunqueue_py.sqlite.paths import usable_path
from tests.support.sqlite_files import (
    add_job,
    as_root,
    close_database,
    crash_copy,
    damage,
    folder,
    garble_schema,
    make_file,
    mounted,
    names,
    neighbour,
    opened,
    read_elsewhere,
    remount,
    torn_copy,
)


def make_unclean(path: Path, jobs: int = 0) -> Path:
    """Makes a file whose owner seems to have been killed, with nothing in the write-ahead log."""
    make_file(path, jobs)
    connection = sqlite3.connect(path)
    connection.execute("UPDATE meta SET value = 0 WHERE key = 'clean'")
    connection.commit()
    connection.close()
    return path


ODD_NAMES = [
    "plain.db",
    "with space.db",
    pytest.param("what?.db", marks=pytest.mark.posix),
    "50%.db",
    "%41%00.db",
    "a#b&c=d;e.db",
    pytest.param('quote\'d "twice".db', marks=pytest.mark.posix),
    pytest.param("new\nline.db", marks=pytest.mark.posix),
    "naïve Übung 日本.db",
    pytest.param("back\\slash.db", marks=pytest.mark.posix),
    pytest.param(
        "not utf-8 \udcff\udcfe.db",
        marks=pytest.mark.skipif(sys.platform != "linux", reason="only Linux takes any bytes"),
    ),
    " .db",
    pytest.param("?mode=memory", marks=pytest.mark.posix),
    "no suffix",
]


class OddPath:
    """A path-like object whose `__fspath__` can return a value of any type."""

    def __init__(self, path: object) -> None:
        self.path = path

    def __fspath__(self) -> object:
        return self.path


def count(connection: sqlite3.Connection) -> int:
    number: int = connection.execute("SELECT COUNT(*) FROM jobs").fetchone()[0]
    return number


# -- the path ----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("value", "says"),
    [
        ("", "None keeps jobs in memory"),
        (b"", "None keeps jobs in memory"),
        (":memory:", "None keeps jobs in memory"),
        (b":memory:", "None keeps jobs in memory"),
        ("file:jobs.db", "rather than a URI"),
        ("file::memory:?cache=shared", "rather than a URI"),
        ("jobs\0.db", "NUL"),
        (b"jobs\0.db", "NUL"),
        # These cases are for POSIX only, because Windows accepts a lone surrogate in a file name.
        pytest.param("jobs\ud83d.db", "encoded", marks=pytest.mark.posix),
        (OddPath(3), "must be a path"),
        pytest.param(OddPath("jobs\ud83d.db"), "encoded", marks=pytest.mark.posix),
        ("data/", "rather than a folder"),
        (3, "must be a path"),
        (True, "must be a path"),
        (None, "must be a path"),
        (["jobs.db"], "must be a path"),
        ("x" * 231, "230"),
        ("d/" * 240 + "x", f"{MAX_PATH_BYTES}"),
        ("ü" * 116, "230"),
    ],
)
def test_an_invalid_path_is_refused_before_any_file_is_accessed(value: object, says: str) -> None:
    with pytest.raises(ValidationError, match=says) as caught:
        absolute(value)  # type: ignore[arg-type]
    assert "storage" in str(caught.value)


def test_a_relative_path_is_resolved_when_it_is_given(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "later").mkdir()
    monkeypatch.chdir(tmp_path)
    given = absolute("jobs.db")
    monkeypatch.chdir(tmp_path / "later")
    assert usable_path(given) == str((tmp_path / "jobs.db").resolve())
    assert absolute("jobs.db") != given


@pytest.mark.posix
def test_a_relative_path_in_a_folder_that_is_gone_is_a_clear_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    gone = tmp_path / "gone"
    gone.mkdir()
    monkeypatch.chdir(gone)
    gone.rmdir()
    with pytest.raises(StorageError, match="relative to the current folder"):
        absolute("jobs.db")
    # An absolute path still works, for example in a daemon whose current folder was removed.
    whole = str(tmp_path / "jobs.db")
    assert absolute(whole) == whole


def test_every_spelling_of_a_path_leads_to_the_same_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    make_file(tmp_path / "jobs.db")
    os.symlink(tmp_path / "jobs.db", tmp_path / "link.db")
    os.symlink(tmp_path, tmp_path / "here")
    ways = (
        "jobs.db",
        "./jobs.db",
        b"jobs.db",
        Path("jobs.db"),
        tmp_path / "jobs.db",
        "link.db",
        "here/jobs.db",
        "here/../" + tmp_path.name + "/jobs.db",
    )
    assert {usable_path(absolute(way)) for way in ways} == {str(tmp_path.resolve() / "jobs.db")}


def test_a_link_to_a_missing_file_creates_that_file(tmp_path: Path) -> None:
    os.symlink(tmp_path / "real.db", tmp_path / "link.db")
    with opened(usable_path(absolute(tmp_path / "link.db"))):
        pass
    assert names(tmp_path) == ["link.db", "real.db"]


def test_a_folder_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ValidationError, match="is a folder"):
        usable_path(str(tmp_path))


@pytest.mark.posix
def test_anything_but_a_regular_file_is_refused(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(ValidationError, match="device, pipe or socket"):
        usable_path(str(tmp_path / "pipe"))
    with pytest.raises(ValidationError, match="device, pipe or socket"):
        usable_path("/dev/null")
    os.symlink(tmp_path / "loop", tmp_path / "loop")
    with pytest.raises(StorageError, match="cannot be reached"):
        usable_path(str(tmp_path / "loop"))


def test_a_missing_folder_is_named_and_not_created(tmp_path: Path) -> None:
    named = re.escape(f"there is no folder {str(tmp_path / 'nowhere')!r}")
    with pytest.raises(StorageError, match=named):
        usable_path(str(tmp_path / "nowhere" / "jobs.db"))
    with pytest.raises(StorageError, match="expanduser"):
        usable_path(absolute("~/jobs.db"))
    assert names(tmp_path) == []


@pytest.mark.posix
def test_a_file_where_a_folder_should_be_is_a_clear_error(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(StorageError, match="Not a directory"):
        usable_path(str(tmp_path / "file" / "jobs.db"))


def test_a_file_with_a_second_hard_link_is_refused(tmp_path: Path) -> None:
    # Each name would get its own write-ahead log and its own lock.
    make_file(tmp_path / "jobs.db")
    os.link(tmp_path / "jobs.db", tmp_path / "same.db")
    for name in ("jobs.db", "same.db"):
        with pytest.raises(StorageError, match="hard links"):
            usable_path(str(tmp_path / name))


@pytest.mark.parametrize(
    ("refused", "says"), [("data", "files cannot be created"), ("jobs.db", "open_readonly")]
)
def test_a_file_or_folder_without_write_permission_is_refused_by_name(
    path: Path, monkeypatch: pytest.MonkeyPatch, refused: str, says: str
) -> None:
    make_file(path)
    real = os.access
    monkeypatch.setattr(
        os, "access", lambda p, mode: os.path.basename(p) != refused and real(p, mode)
    )
    with pytest.raises(StorageError, match=says):
        usable_path(str(path))


@pytest.mark.parametrize("name", ODD_NAMES)
def test_file_names_may_have_any_characters(path: Path, name: str) -> None:
    odd = usable_path(absolute(path.with_name(name)))
    with opened(odd) as connection:
        add_job(connection, 1)
        assert read_transaction(odd, count) == 1  # The owner still has the file open.
    assert names(path.parent) == [name]
    assert read_transaction(odd, count) == 1
    assert names(path.parent) == [name]


# -- a new file --------------------------------------------------------------------------------


def test_a_new_file_has_application_id_and_version_in_its_first_page(path: Path) -> None:
    owner = open_database(str(path))
    assert owner.clean
    content = read_elsewhere(path)
    assert content[:16] == b"SQLite format 3\0"
    assert content[60:64] == database.VERSION.to_bytes(4, "big")
    assert content[68:72] == b"bqpy"
    close_database(owner.connection, str(path))
    assert names(path.parent) == ["jobs.db"]


def test_the_owners_connection_is_set_up_for_durability(path: Path) -> None:
    connection = open_database(str(path)).connection

    def pragma(name: str) -> object:
        return connection.execute(f"PRAGMA {name}").fetchone()[0]

    assert pragma("journal_mode") == "wal"
    assert pragma("synchronous") == 2
    assert pragma("wal_autocheckpoint") == 0
    assert pragma("auto_vacuum") == 2
    assert pragma("busy_timeout") == 5000
    assert pragma("fullfsync") == 1
    assert connection.isolation_level is None
    close_database(connection, str(path))


@pytest.mark.parametrize("with_setting", [False, True])
def test_an_empty_file_or_database_gets_the_tables(path: Path, with_setting: bool) -> None:
    path.touch()
    inode = path.stat().st_ino
    with opened(path) as connection:
        add_job(connection, 1)
    assert path.stat().st_ino == inode
    os.unlink(path)
    with closing(sqlite3.connect(path)) as foreign:
        foreign.execute(f"PRAGMA auto_vacuum = {'INCREMENTAL' if with_setting else 'NONE'}")
        foreign.execute("VACUUM")
    assert path.stat().st_size >= 512
    with opened(path) as connection:
        add_job(connection, 1)
        assert connection.execute("PRAGMA auto_vacuum").fetchone() == (2,)


def test_unused_space_can_be_removed_from_the_file(path: Path) -> None:
    make_file(path, jobs=500, size=2000)
    big = path.stat().st_size
    with opened(path) as connection:
        connection.execute("DELETE FROM jobs")
        connection.executescript("PRAGMA incremental_vacuum(10000)")
    assert path.stat().st_size < big / 10


def test_a_file_whose_creation_was_killed_gets_its_tables_at_the_next_opening(
    path: Path, tmp_path: Path
) -> None:
    connection = connect_writable(str(path), create=True)
    enable_wal(connection, str(path))
    cut = crash_copy(path, tmp_path / "cut.db")
    connection.close()
    owner = open_database(str(cut))
    assert owner.clean
    close_database(owner.connection, str(cut))


def test_a_kill_before_the_first_checkpoint_loses_nothing(path: Path, tmp_path: Path) -> None:
    # All data are in the write-ahead log, and the file's header still describes an empty database.
    connection = connect_writable(str(path), create=True)
    enable_wal(connection, str(path))
    database.create_tables(connection)
    add_job(connection, 1)
    cut = crash_copy(path, tmp_path / "cut.db")
    connection.close()
    with closing(connect_immutable(str(cut))) as frozen:
        assert read_header(frozen).blank
    owner = open_database(str(cut))
    assert not owner.clean
    assert count(owner.connection) == 1
    close_database(owner.connection, str(cut))


def test_a_kill_in_a_checkpoint_loses_nothing(path: Path, tmp_path: Path) -> None:
    make_file(path)
    owner = open_database(str(path)).connection
    database.write_meta(owner, "clean", 0)
    for number in range(50):
        add_job(owner, number, data=bytes(1000))
    cut = torn_copy(owner, path, tmp_path / "cut.db")
    owner.close()
    with closing(connect_immutable(str(cut))) as frozen, pytest.raises(sqlite3.DatabaseError):
        read_header(frozen)
    again = open_database(str(cut))
    assert not again.clean
    assert count(again.connection) == 50
    assert again.connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
    close_database(again.connection, str(cut))


@pytest.mark.parametrize("application", [0, 7])
def test_a_foreign_file_with_an_interrupted_checkpoint_is_refused_unchanged(
    path: Path, application: int
) -> None:
    other = path.with_name("other.db")
    with closing(sqlite3.connect(other, isolation_level=None)) as connection:
        connection.execute("PRAGMA journal_mode = WAL")
        connection.execute("PRAGMA wal_autocheckpoint = 0").fetchall()
        connection.execute(f"PRAGMA application_id = {application}")
        connection.execute("CREATE TABLE things (id)")
        connection.execute("INSERT INTO things VALUES (zeroblob(50000))")
        torn_copy(connection, other, path)
    other.unlink()
    before = folder(path.parent)
    with pytest.raises(StorageError, match="another application"):
        open_database(str(path))
    after = folder(path.parent)
    # Ignore the -shm file. Only the write-ahead log shows which application owns the database, and
    # SQLite must create the -shm file to read the log.
    after.pop("jobs.db-shm")
    assert after == before


def test_a_file_system_without_write_ahead_logs_is_refused() -> None:
    # An in-memory database also refuses a write-ahead log, so it stands in for such a file system.
    with (
        closing(sqlite3.connect(":memory:", isolation_level=None)) as connection,
        pytest.raises(StorageError, match=r"/data/jobs\.db.*write-ahead log.*'memory'"),
    ):
        enable_wal(connection, "/data/jobs.db")


def test_a_too_old_sqlite_is_named(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sqlite3, "sqlite_version_info", (3, 32, 3))
    monkeypatch.setattr(sqlite3, "sqlite_version", "3.32.3")
    with pytest.raises(StorageError, match=r"3\.32\.3.*3\.33"):
        open_database(str(path))
    assert names(path.parent) == []


def test_an_sqlite_without_json_functions_is_named(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    connect = sqlite3.connect

    def refuse_json(action: int, _: object, name: object, *more: object) -> int:
        is_json = action == sqlite3.SQLITE_FUNCTION and str(name).startswith("json")
        return sqlite3.SQLITE_DENY if is_json else sqlite3.SQLITE_OK

    def connect_without_json(database: str, **options) -> sqlite3.Connection:
        connection = connect(database, **options)
        connection.set_authorizer(refuse_json)
        return connection

    monkeypatch.setattr(sqlite3, "sqlite_version_info", (3, 37, 2))
    monkeypatch.setattr(sqlite3, "connect", connect_without_json)
    with pytest.raises(StorageError, match="JSON functions"):
        open_database(str(path))
    assert names(path.parent) == []


# -- foreign files ------------------------------------------------------------------------------


def refuses(path: Path, kind: type[StorageError], says: str) -> None:
    """Asserts that opening raises this error and changes no file in the folder."""
    before = folder(path.parent)
    with pytest.raises(kind, match=says) as caught:
        open_database(str(path))
    assert type(caught.value) is kind
    assert repr(str(path)) in str(caught.value)
    assert folder(path.parent) == before


def make_foreign(path: Path, *, application_id: int = 0, log: bool = False) -> None:
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        if log:
            connection.execute("PRAGMA journal_mode = WAL")
        connection.execute(f"PRAGMA application_id = {application_id}")
        connection.execute("CREATE TABLE songs (title)")
        connection.execute("INSERT INTO songs VALUES ('x')")


@pytest.mark.parametrize("application_id", [0, 0x0F055112])
@pytest.mark.parametrize("log", [False, True])
def test_a_database_of_another_application_is_refused_untouched(
    path: Path, application_id: int, log: bool
) -> None:
    make_foreign(path, application_id=application_id, log=log)
    refuses(path, StorageError, rf"another application.*{application_id:#x}")


def test_a_foreign_database_in_use_is_refused_and_its_log_unchanged(
    path: Path, tmp_path: Path
) -> None:
    source = tmp_path / "source.db"
    with closing(sqlite3.connect(source, isolation_level=None)) as connection:
        connection.execute("PRAGMA journal_mode = WAL")
        connection.execute("CREATE TABLE songs (title)")
        crash_copy(source, path)
    # All data are in the write-ahead log. The file itself is one page without a table.
    with closing(connect_immutable(str(path))) as frozen:
        assert read_header(frozen).blank
    before = folder(path.parent)
    with pytest.raises(StorageError, match="another application"):
        open_database(str(path))
    after = folder(path.parent)
    after.pop("jobs.db-shm", None)  # SQLite must create this index to read the write-ahead log.
    assert after == before


def test_a_foreign_database_is_recognized_by_its_first_page(path: Path, tmp_path: Path) -> None:
    source = tmp_path / "source.db"
    make_foreign(source, log=True)
    with closing(sqlite3.connect(source, isolation_level=None)) as connection:
        connection.execute("INSERT INTO songs VALUES ('y')")
        crash_copy(source, path)
    assert names(path.parent) == ["jobs.db", "jobs.db-wal"]
    # Reading the write-ahead log would create a -shm file, which `refuses` would notice.
    refuses(path, StorageError, "another application")


@pytest.mark.parametrize(
    "content",
    [
        b"x",
        b"hello, world\n" * 400,
        bytes(8192),
        b"SQLite format 3\0",
        b"SQLite format 3\0" + bytes(84),
        b"SQLite format 3\0" + bytes(8176),
        b"\x7fELF" + bytes(range(256)) * 20,
    ],
)
def test_a_non_database_file_is_refused_untouched(path: Path, content: bytes) -> None:
    path.write_bytes(content)
    refuses(path, StorageCorruptError, "not an SQLite database|damaged")


def test_a_database_of_a_newer_release_is_refused_untouched(path: Path) -> None:
    make_file(path, jobs=3)
    with closing(sqlite3.connect(path)) as connection:
        connection.execute(f"PRAGMA user_version = {database.VERSION + 1}")
    assert names(path.parent) == ["jobs.db"]
    refuses(path, SchemaVersionError, f"version {database.VERSION + 1}.*newer")


def test_a_newer_version_that_is_only_in_the_log_is_refused_too(path: Path, tmp_path: Path) -> None:
    source = make_file(tmp_path / "source.db")
    with closing(sqlite3.connect(source, isolation_level=None)) as connection:
        connection.execute(f"PRAGMA user_version = {database.VERSION + 1}")
        crash_copy(source, path)
    before = folder(path.parent)
    with pytest.raises(SchemaVersionError, match="newer"):
        open_database(str(path))
    after = folder(path.parent)
    after.pop("jobs.db-shm", None)
    assert after == before


def test_an_impossible_version_is_reported_as_corruption(path: Path) -> None:
    make_file(path)
    damage(path, 60, bytes(4))
    refuses(path, StorageCorruptError, "never existed")


# -- after a crash -----------------------------------------------------------------------------


def test_a_regularly_closed_file_is_not_checked(
    path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    make_file(path, jobs=3)
    with caplog.at_level(logging.INFO, "bunqueue_py"):
        owner = open_database(str(path))
    assert owner.clean
    assert caplog.messages == []
    close_database(owner.connection, str(path))


def test_after_a_crash_the_file_is_checked_and_its_log_read(
    path: Path, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with opened(path) as connection:
        for number in range(10):
            add_job(connection, number)
        cut = crash_copy(path, tmp_path / "cut.db")
    with caplog.at_level(logging.INFO, "bunqueue_py"):
        owner = open_database(str(cut))
    assert not owner.clean
    assert count(owner.connection) == 10
    assert "not closed cleanly" in caplog.text
    assert str(cut) in caplog.text
    close_database(owner.connection, str(cut))
    owner = open_database(str(cut))
    assert owner.clean
    close_database(owner.connection, str(cut))


def test_a_file_is_marked_unclean_as_soon_as_it_is_opened(path: Path, tmp_path: Path) -> None:
    make_file(path)
    with opened(path):
        cut = crash_copy(path, tmp_path / "cut.db")
    owner = open_database(str(cut))
    assert not owner.clean
    close_database(owner.connection, str(cut))


def page_of(path: Path, table: str) -> int:
    """The offset of the table's root page."""
    with closing(sqlite3.connect(path)) as connection:
        root, size = connection.execute(
            "SELECT rootpage, page_size FROM sqlite_schema, pragma_page_size() WHERE name = ?",
            (table,),
        ).fetchone()
    return int((root - 1) * size)


def test_a_damaged_page_found_after_a_crash_refuses_the_file_untouched(path: Path) -> None:
    make_unclean(path, jobs=300)
    damage(path, page_of(path, "jobs"), b"\xff" * 4096)
    refuses(path, StorageCorruptError, "damaged")


def test_a_damaged_index_found_after_a_crash_refuses_the_file_untouched(path: Path) -> None:
    make_unclean(path, jobs=300)
    damage(path, page_of(path, "sqlite_autoindex_jobs_1") + 4000, b"\xff" * 96)
    refuses(path, StorageCorruptError, r"damaged, and has not been touched: .*Salvaging")


@pytest.mark.parametrize("make", [make_file, make_unclean])
def test_a_garbled_schema_is_reported_as_corruption(
    path: Path, make: Callable[[Path], Path]
) -> None:
    make(path)
    garble_schema(path)
    refuses(path, StorageCorruptError, "damaged")
    with pytest.raises(StorageCorruptError, match="damaged"):
        read_transaction(str(path), count)


@pytest.mark.parametrize("keep", [0.9, 0.5, 0.1])
@pytest.mark.parametrize("clean", [True, False])
def test_a_truncated_file_is_refused_untouched(path: Path, keep: float, clean: bool) -> None:
    (make_file if clean else make_unclean)(path, 300)
    os.truncate(path, int(path.stat().st_size * keep) // 4096 * 4096)
    refuses(path, StorageCorruptError, "damaged")


def test_a_file_truncated_in_its_first_page_is_refused_untouched(path: Path) -> None:
    make_file(path, jobs=10)
    os.truncate(path, 300)
    refuses(path, StorageCorruptError, "damaged|not an SQLite database")


def test_an_empty_file_with_a_nonempty_log_is_refused_untouched(path: Path, tmp_path: Path) -> None:
    with opened(tmp_path / "source.db") as connection:
        add_job(connection, 1)
        crash_copy(tmp_path / "source.db", path)
    os.truncate(path, 0)  # SQLite by itself would throw the log away
    refuses(path, StorageCorruptError, "truncated or replaced")


def test_the_log_of_a_deleted_file_does_not_damage_a_new_one(path: Path, tmp_path: Path) -> None:
    with opened(tmp_path / "source.db") as connection:
        add_job(connection, 1)
        crash_copy(tmp_path / "source.db", path)
    os.unlink(path)
    owner = open_database(str(path))
    assert owner.clean
    assert count(owner.connection) == 0
    close_database(owner.connection, str(path))
    assert names(path.parent) == ["jobs.db"]


def test_a_missing_table_is_reported_as_corruption(path: Path) -> None:
    make_file(path)
    with closing(sqlite3.connect(path)) as connection:
        connection.execute("DROP TABLE results")
    assert names(path.parent) == ["jobs.db"]
    refuses(path, StorageCorruptError, "no table results")


def commit_one_by_one(path: Path, target: Path, jobs: int) -> Path:
    with opened(path) as connection:
        for number in range(jobs):
            add_job(connection, number)
        return crash_copy(path, target)


def test_a_truncated_log_recovers_all_commits_before_the_cut(path: Path, tmp_path: Path) -> None:
    cut = commit_one_by_one(path, tmp_path / "whole.db", 12)
    log = Path(f"{cut}-wal").read_bytes()
    seen = []
    for size in range(len(log) - 8192, len(log) + 1, 512):
        target = tmp_path / "cut.db"
        target.write_bytes(cut.read_bytes())
        Path(f"{target}-wal").write_bytes(log[:size])
        owner = open_database(str(target))
        numbers = [row[0] for row in owner.connection.execute("SELECT seq FROM jobs ORDER BY seq")]
        close_database(owner.connection, str(target))
        assert numbers == list(range(len(numbers)))
        seen.append(len(numbers))
    assert seen == sorted(seen)
    assert seen[-1] == 12
    assert seen[0] < 12


def test_damage_in_the_log_loses_only_later_commits(path: Path, tmp_path: Path) -> None:
    cut = commit_one_by_one(path, tmp_path / "cut.db", 12)
    log = Path(f"{cut}-wal")
    damage(log, log.stat().st_size // 2, b"\xff" * 100)
    owner = open_database(str(cut))
    numbers = [row[0] for row in owner.connection.execute("SELECT seq FROM jobs ORDER BY seq")]
    assert numbers == list(range(len(numbers)))
    assert 0 < len(numbers) < 12
    close_database(owner.connection, str(cut))


@pytest.mark.slow
def test_an_unfinished_transaction_of_another_program_is_rolled_back(
    path: Path, tmp_path: Path
) -> None:
    # Another program switched the log off and was killed during a change.
    make_file(path, jobs=300, size=2000)
    with closing(sqlite3.connect(path, isolation_level=None)) as shell:
        shell.execute("PRAGMA journal_mode = DELETE")
        shell.execute("PRAGMA cache_size = 5")
        shell.execute("BEGIN")
        shell.execute("UPDATE jobs SET seq = -1, data = zeroblob(2000)")
        cut = crash_copy(path, tmp_path / "cut.db")
    assert Path(f"{cut}-journal").stat().st_size > 512
    owner = open_database(str(cut))
    assert owner.connection.execute("SELECT MIN(seq) FROM jobs").fetchone() == (0,)
    assert count(owner.connection) == 300
    close_database(owner.connection, str(cut))


def test_a_close_that_fails_still_closes_and_the_file_counts_as_unclean(path: Path) -> None:
    owner = open_database(str(path))
    with closing(open_connection(str(path), "mode=rw")) as other:
        other.execute("BEGIN IMMEDIATE")
        owner.connection.execute("PRAGMA busy_timeout = 1")
        with pytest.raises(StorageError, match="another program holds it locked"):
            close_database(owner.connection, str(path))
        with pytest.raises(sqlite3.ProgrammingError, match="closed"):
            owner.connection.execute("SELECT 1")
    again = open_database(str(path))
    assert not again.clean
    close_database(again.connection, str(path))


def test_checkpoint_reports_whether_a_reader_kept_it_from_emptying_the_log(path: Path) -> None:
    with opened(path) as connection:
        add_job(connection, 1)
        assert checkpoint(connection)
        with closing(open_connection(str(path), "mode=ro")) as reader:
            reader.execute("BEGIN")
            assert count(reader) == 1
            add_job(connection, 2)
            assert not checkpoint(connection, timeout_ms=1)
            assert connection.execute("PRAGMA busy_timeout").fetchone() == (5000,)
        assert checkpoint(connection)


def test_the_serializers_name_is_compared(path: Path) -> None:
    with opened(path) as connection:
        check_serializer(connection, "pickle", str(path))
        database.write_meta(connection, "serializer", "json")
        check_serializer(connection, "json", str(path))
        with pytest.raises(StorageError, match=r"'json'.*'pickle'"):
            check_serializer(connection, "pickle", str(path))


@pytest.mark.posix
def test_a_refused_file_is_not_kept_open(path: Path) -> None:
    path.write_bytes(b"hello" * 1000)
    before = sorted(os.listdir("/dev/fd"))
    for _ in range(3):
        with pytest.raises(StorageCorruptError):
            open_database(str(path))
    assert sorted(os.listdir("/dev/fd")) == before


# -- locks of SQLite's own ---------------------------------------------------------------------


def test_reading_a_file_does_not_release_the_locks_of_its_owner_in_the_same_process(
    path: Path,
) -> None:
    # On POSIX, closing any descriptor of a file releases the process's locks on it. So the header
    # must not be read with open().
    with opened(path) as connection:
        add_job(connection, 1)
        with closing(connect_immutable(str(path))) as frozen:
            read_header(frozen)
        read_transaction(str(path), count)
        usable_path(str(path))

        # SQLite allows this change only if no other connection holds a lock. The test needs a new
        # process, because a forked child would inherit SQLite's state.
        code = "import sqlite3, sys; c = sqlite3.connect(sys.argv[1], timeout=0); "
        code += "c.execute('PRAGMA journal_mode = DELETE')"
        intruder = subprocess.run(
            [sys.executable, "-ISc", code, str(path)], capture_output=True, text=True, check=False
        )
        assert "database is locked" in intruder.stderr


def test_an_inherited_connection_is_never_closed_even_when_python_clears_its_modules(
    path: Path,
) -> None:
    connection = open_connection(str(path), "mode=rwc")
    before = sys.getrefcount(connection)
    inherit(str(path), connection)
    del fork_safety._inherited[str(path)]
    assert sys.getrefcount(connection) == before + 1
    import ctypes

    # Undo the leak, which only a forked child needs.
    ctypes.pythonapi.Py_DecRef(ctypes.py_object(connection))
    connection.close()


@pytest.mark.slow
@pytest.mark.posix
def test_a_forked_child_does_not_damage_the_log_of_a_later_owner(path: Path) -> None:
    # If the child closed its inherited connection as the file's last user, SQLite would delete the
    # later owner's write-ahead log.
    held = [open_database(str(path)).connection]

    def forget() -> None:
        inherit(str(path), held[0])
        held.clear()
        gc.collect()  # A connection is in a reference cycle, so only the collector would free it.

    def succeed() -> None:
        successor = open_database(str(path)).connection
        add_job(successor, 1)
        inherit(str(path), successor)

    with neighbour(lambda: None, forget) as child:
        close_database(held.pop(), str(path))
        with neighbour(succeed) as successor:
            successor.kill()
        assert child.finish() == 0
    with opened(path) as connection:
        assert count(connection) == 1


# -- errors of SQLite ---------------------------------------------------------------------------


class Told(sqlite3.OperationalError):
    """An SQLite error, optionally with the error code that Python 3.11 and later provide."""

    def __init__(self, message: str, code: int | None = None) -> None:
        super().__init__(message)
        if code is not None:
            self.sqlite_errorcode = code


@pytest.mark.parametrize(
    ("message", "code", "kind", "says"),
    [
        ("database or disk is full", 13, StorageFullError, "free some space"),
        ("attempt to write a readonly database", 8, StorageError, "read-only"),
        ("disk I/O error", 10, StorageError, "the system log"),
        ("database disk image is malformed", 11, StorageCorruptError, "backup"),
        ("malformed database schema (jobs)", 11, StorageCorruptError, "backup"),
        ("file is not a database", 26, StorageCorruptError, "not an SQLite database"),
        ("unable to open database file", 14, StorageError, "folder"),
        ("database is locked", 5, StorageError, "another program"),
        ("database table is locked", 6, StorageError, "another program"),
        ("locking protocol", 15, StorageError, "another program"),
        ("access permission denied", 3, StorageError, "denied"),
        ("no such column: x", 1, StorageError, "no such column: x"),
    ],
)
@pytest.mark.parametrize("with_code", [True, False])
def test_each_error_says_what_happened_to_which_file_and_what_to_do(
    message: str, code: int, kind: type[StorageError], says: str, with_code: bool
) -> None:
    error = explained(Told(message, code if with_code else None), "/data/jobs.db")
    assert type(error) is kind
    assert says in str(error)
    assert "/data/jobs.db" in str(error)
    assert message in str(error)
    assert not error.accepted


def test_extended_error_codes_change_the_message_only_where_that_helps() -> None:
    moved = explained(Told("attempt to write a readonly database", 1032), "/data/jobs.db")
    assert "moved, replaced or deleted" in str(moved)
    busy = explained(Told("database is locked", 261), "/data/jobs.db")
    assert "another program" in str(busy)


def test_an_io_error_on_a_full_disk_is_reported_as_disk_full(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(connection_module, "_is_disk_full", lambda path: True)
    error = explained(Told("disk I/O error", 4874), "/data/jobs.db")
    assert type(error) is StorageFullError


def test_errors_of_the_system_are_explained_too() -> None:
    full = explained(OSError(errno.ENOSPC, "No space left on device"), "/data/jobs.db")
    assert type(full) is StorageFullError
    denied = explained(PermissionError(errno.EACCES, "Permission denied"), "/data/jobs.db")
    assert type(denied) is StorageError
    assert "Permission denied" in str(denied)


# -- real faults -------------------------------------------------------------------------------


def provoke(call: Callable[[], object], path: Path) -> StorageError:
    with pytest.raises(sqlite3.Error) as caught:
        call()
    return explained(caught.value, str(path))


def test_a_database_at_its_maximum_size_is_reported_as_full(path: Path) -> None:
    with opened(path) as connection:
        connection.execute("PRAGMA max_page_count = 20").fetchall()
        error = provoke(lambda: add_job(connection, 1, data=bytes(200_000)), path)
        assert type(error) is StorageFullError
        connection.execute("PRAGMA max_page_count = 1000000").fetchall()
        add_job(connection, 1, data=bytes(200_000))


def test_a_lock_held_by_another_program_is_reported(path: Path) -> None:
    with opened(path) as connection, closing(open_connection(str(path), "mode=rw")) as other:
        other.execute("BEGIN IMMEDIATE")
        connection.execute("PRAGMA busy_timeout = 1")
        error = provoke(lambda: add_job(connection, 1), path)
        assert type(error) is StorageError
        assert "another program" in str(error)
        other.execute("ROLLBACK")
        add_job(connection, 1)


def test_opening_a_file_locked_by_another_program_raises(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_file(path)
    real = connection_module.open_connection
    monkeypatch.setattr(
        connection_module, "open_connection", lambda path, query: real(path, query, 0.001)
    )
    with closing(sqlite3.connect(path, isolation_level=None)) as other:
        other.execute("BEGIN IMMEDIATE")
        with pytest.raises(StorageError, match="another program holds it locked"):
            QueueManager(path)


@as_root
def test_a_full_disk_is_reported_and_writing_continues_when_there_is_room(tmp_path: Path) -> None:
    with mounted(tmp_path / "small", "-o", "size=1m") as disk:
        path = disk / "jobs.db"
        owner = open_database(str(path))
        connection = owner.connection
        written = 0
        with pytest.raises(sqlite3.Error) as caught:
            while True:
                add_job(connection, written, data=bytes(20_000))
                written += 1
        assert type(explained(caught.value, str(path))) is StorageFullError
        assert not connection.in_transaction
        assert count(connection) == written
        remount(disk, "size=4m")
        add_job(connection, written, data=bytes(20_000))
        close_database(connection, str(path))
        assert read_transaction(str(path), count) == written + 1


@as_root
def test_creating_a_file_on_a_full_disk_raises_and_can_be_repeated_later(
    tmp_path: Path,
) -> None:
    with mounted(tmp_path / "small", "-o", "size=1m") as disk:
        with open(disk / "ballast", "wb", buffering=0) as ballast:
            try:
                while True:
                    ballast.write(bytes(4096))
            except OSError:
                pass
        with pytest.raises(StorageFullError, match="free some space"):
            open_database(str(disk / "jobs.db"))
        os.unlink(disk / "ballast")
        owner = open_database(str(disk / "jobs.db"))
        assert owner.clean
        close_database(owner.connection, str(disk / "jobs.db"))


@as_root
def test_on_a_read_only_file_system_nothing_is_opened_for_writing_and_reading_works(
    tmp_path: Path,
) -> None:
    with mounted(tmp_path / "disk") as disk:
        path = make_file(disk / "jobs.db", jobs=3)
        remount(disk, "ro")
        with pytest.raises(StorageError, match=r"cannot be written to.*open_readonly"):
            usable_path(str(path))
        with pytest.raises(StorageError, match="files cannot be created"):
            usable_path(str(disk / "new.db"))
        with pytest.raises(StorageError, match=r"cannot be opened|read-only"):
            open_database(str(path))
        assert read_transaction(str(path), count) == 3


@as_root
def test_a_crashed_file_on_a_read_only_file_system_is_a_clear_error(
    path: Path, tmp_path: Path
) -> None:
    # SQLite needs an index file to read a write-ahead log, and cannot create one here.
    with opened(path) as connection:
        add_job(connection, 1)
        with mounted(tmp_path / "disk") as disk:
            cut = crash_copy(path, disk / "jobs.db")
            remount(disk, "ro")
            with pytest.raises(StorageError, match="create files beside it"):
                read_transaction(str(cut), count)
