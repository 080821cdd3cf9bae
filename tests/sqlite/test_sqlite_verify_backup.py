"""`backup` and `verify` of a file."""

import os
import pkgutil
import re
import shutil
import sqlite3
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from bunqueue_py import (
    JobCounts,
    Report,
    SqliteStorage,
    StorageCorruptError,
    StorageError,
    StorageFullError,
    StorageLockedError,
    ValidationError,
)
from tests.support.old_releases import export_release
from tests.support.sqlite_files import (
    as_root,
    change,
    crash_copy,
    damage,
    folder,
    garble_schema,
    look,
    managed,
    mounted,
    names,
    neighbour,
    torn_copy,
    waiting_in,
)


@pytest.fixture
def target(tmp_path: Path) -> Path:
    inner = tmp_path / "backups"
    inner.mkdir()
    return inner / "copy.db"


def backup(path: Path, target: object) -> None:
    SqliteStorage(path).backup(target)  # type: ignore[arg-type]


def verify(path: Path) -> Report:
    return SqliteStorage(path).verify()


def filled(path: Path, jobs: int = 3, size: int = 10) -> list[str]:
    """Creates a cleanly closed file with that many jobs, and returns their ids."""
    with managed(path) as manager:
        added = manager.push_batch("emails", [("welcome", "x" * size)] * jobs)
    return [job.id for job in added]


def make_related(path: Path, copy: Path) -> None:
    """Makes `copy` count as an earlier backup of the file at `path`."""
    ((identity,),) = look(path, "SELECT value FROM meta WHERE key = 'id'")
    change(copy, "UPDATE meta SET value = ? WHERE key = 'id'", identity)


def backed_up(target: Path, jobs: int) -> list[str]:
    """Creates a backup with that many jobs, and returns their ids."""
    with TemporaryDirectory() as elsewhere:
        ids = filled(Path(elsewhere, "jobs.db"), jobs)
        backup(Path(elsewhere, "jobs.db"), target)
    return ids


def ids_in(path: Path) -> list[str]:
    return [row[0] for row in look(path, "SELECT id FROM jobs ORDER BY seq")]


# -- backup ------------------------------------------------------------------------------------


def test_a_backup_of_a_file_in_use_has_every_commit_and_can_be_opened(
    path: Path, target: Path
) -> None:
    with managed(path) as manager:
        ids = [job.id for job in manager.push_batch("emails", [("welcome", "x" * 3000)] * 50)]
        backup(path, target)
        assert names(target.parent) == ["copy.db"]
        last = manager.push("emails")
    assert ids_in(target) == ids
    assert ids_in(path) == [*ids, last.id]
    assert waiting_in(target) == ids
    assert look(target, "PRAGMA journal_mode") == [("wal",)]
    assert look(target, "PRAGMA auto_vacuum") == [(2,)]


def test_a_backup_of_a_closed_file_leaves_no_trace_beside_it(path: Path, target: Path) -> None:
    ids = filled(path, 5)
    before = folder(path.parent)
    backup(path, bytes(target))
    assert folder(path.parent) == before
    assert waiting_in(target) == ids


def test_a_backup_of_a_file_left_by_a_crash_includes_its_log(
    path: Path, target: Path, tmp_path: Path
) -> None:
    with managed(path) as manager:
        job = manager.push("emails")
        cut = crash_copy(path, tmp_path / "cut.db")
    backup(cut, target)
    assert ids_in(target) == [job.id]


def test_a_backup_is_consistent_while_the_owner_writes(
    path: Path, target: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bunqueue_py.sqlite.database._PAGES", 1)
    ids = filled(path, 20, 3000)
    steps = []
    with managed(path) as manager:

        class Busy(sqlite3.Connection):
            def backup(self, *arguments: object, **options: object) -> None:
                def write(*_: object) -> None:  # This commits between the steps of the backup.
                    steps.append(manager.push("emails"))
                    manager.change_priority(ids[0], len(steps))

                options["progress"] = write
                super().backup(*arguments, **options)  # type: ignore[arg-type]

        real = sqlite3.connect
        with monkeypatch.context() as patched:
            patched.setattr(
                sqlite3,
                "connect",
                lambda *arguments, **options: real(*arguments, factory=Busy, **options),
            )
            backup(path, target)
    assert len(steps) >= 20
    assert look(target, "SELECT COUNT(*), MAX(priority) FROM jobs") == [(20, 0)]
    assert look(target, "PRAGMA integrity_check") == [("ok",)]


def test_a_backup_replaces_an_older_one_together_with_its_log(path: Path, target: Path) -> None:
    # If the old backup's write-ahead log stayed, SQLite would apply it to the new backup.
    ids = filled(path)
    other = path.with_name("other.db")
    backed_up(other, 40)
    make_related(path, other)
    with closing(sqlite3.connect(other, isolation_level=None)) as shell:
        shell.execute("UPDATE jobs SET priority = 1")
        crash_copy(other, target)
    assert names(target.parent) == ["copy.db", "copy.db-wal"]
    backup(path, target)
    assert names(target.parent) == ["copy.db"]
    assert ids_in(target) == ids


@pytest.mark.parametrize("kind", ["closed", "killed", "killed in a checkpoint", "opened backup"])
def test_a_backup_never_replaces_a_file_that_a_manager_has_used(
    path: Path, target: Path, kind: str
) -> None:
    backed_up(path, 1)
    if kind == "opened backup":
        backup(path, target)
    live = path.with_name("live.db") if "killed" in kind else target
    with managed(live) as manager:
        manager.push_batch("emails", [("welcome", "x" * 1000)] * 40)
        if kind == "killed":
            crash_copy(live, target)
        elif kind == "killed in a checkpoint":
            with closing(sqlite3.connect(live)) as connection:
                torn_copy(connection, live, target)
    with pytest.raises(StorageError, match="has been used as a queue's file"):
        backup(path, target)
    assert len(waiting_in(target)) >= 40


@pytest.mark.slow
@pytest.mark.parametrize("release", ["0.1", "0.4"])
def test_a_backup_replaces_a_backup_of_an_earlier_release_but_not_its_file(
    path: Path, tmp_path_factory: pytest.TempPathFactory, release: str
) -> None:
    old = Path(export_release(release, tmp_path_factory.mktemp("release")))
    program = "import bunqueue_py as b\nwith b.QueueManager('old.db') as m: m.backup('copy.db')"
    subprocess.run([sys.executable, "-c", program], cwd=old, check=True)
    shutil.copy(old / "old.db", path)
    ids = filled(path)
    backup(path, old / "copy.db")
    assert ids_in(old / "copy.db") == ids
    with pytest.raises(StorageError, match="has been used as a queue's file"):
        backup(path, old / "old.db")


def test_a_backup_can_replace_an_empty_file(path: Path, target: Path) -> None:
    ids = filled(path)
    target.touch()
    backup(path, target)
    assert ids_in(target) == ids


def test_a_backup_to_a_link_replaces_the_file_behind_it(path: Path, target: Path) -> None:
    ids = filled(path)
    os.symlink(target, target.with_name("link"))
    backup(path, target.with_name("link"))
    assert ids_in(target) == ids
    assert target.with_name("link").is_symlink()


def make_foreign(path: Path) -> None:
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.execute("CREATE TABLE songs (title)")


def make_text(path: Path) -> None:
    path.write_text("precious\n" * 1000)


def make_short(path: Path) -> None:
    path.write_text("x")


@pytest.mark.parametrize(
    ("make", "kind"),
    [
        (make_foreign, StorageError),
        (make_text, StorageCorruptError),
        # Only on POSIX does SQLite treat a file of one byte as an empty database.
        (make_short, StorageError if os.name == "posix" else StorageCorruptError),
    ],
)
def test_a_backup_never_replaces_a_foreign_file(
    path: Path, target: Path, make: Callable[[Path], None], kind: type[StorageError]
) -> None:
    filled(path)
    make(target)
    before = folder(target.parent)
    with pytest.raises(kind, match="target already exists and is not replaced") as caught:
        backup(path, target)
    assert type(caught.value) is kind
    assert folder(target.parent) == before


def test_a_backup_to_the_file_itself_is_refused_under_any_name(path: Path) -> None:
    ids = filled(path)
    os.symlink(path, path.with_name("link"))
    for name in ("jobs.db", "link"):
        with pytest.raises(ValidationError, match=r"must not be .*itself"):
            backup(path, path.with_name(name))
    assert ids_in(path) == ids


def test_a_backup_to_a_file_opened_by_a_manager_is_refused(path: Path, target: Path) -> None:
    filled(path)
    with managed(target) as manager:
        job = manager.push("emails")
        with pytest.raises(StorageLockedError, match="owned by"):
            backup(path, target)
    assert ids_in(target) == [job.id]


@pytest.mark.slow
def test_a_target_that_a_shell_has_open_is_refused(path: Path, target: Path) -> None:
    filled(path)
    ids = backed_up(target, 1)
    with closing(sqlite3.connect(target, isolation_level=None)) as shell:
        shell.execute("BEGIN")
        shell.execute("SELECT * FROM jobs").fetchall()
        with pytest.raises(StorageError, match="another program has it open"):
            backup(path, target)
    assert ids_in(target) == ids


@pytest.mark.parametrize("value", ["", ":memory:", 3, None])
def test_a_backup_to_an_invalid_path_is_refused(path: Path, value: object) -> None:
    filled(path)
    with pytest.raises(ValidationError, match="target"):
        backup(path, value)


def test_a_backup_to_a_missing_folder_is_refused(path: Path, tmp_path: Path) -> None:
    filled(path)
    with pytest.raises(StorageError, match="no folder"):
        backup(path, tmp_path / "nowhere" / "copy.db")


def test_a_missing_or_foreign_file_cannot_be_backed_up(
    path: Path, target: Path, tmp_path: Path
) -> None:
    with pytest.raises(StorageError, match="no such file"):
        backup(path, target)
    make_foreign(path)
    with pytest.raises(StorageError, match="another application"):
        backup(path, target)
    os.unlink(path)
    make_text(path)
    with pytest.raises(StorageCorruptError, match=re.escape(repr(str(path)))):
        backup(path, target)
    assert names(target.parent) == []


def test_damage_in_the_source_is_reported_with_the_path_of_the_source(
    path: Path, target: Path
) -> None:
    filled(path, 300)
    os.truncate(path, 8 * 4096)
    with pytest.raises(StorageCorruptError, match=re.escape(repr(str(path)))):
        backup(path, target)
    assert names(target.parent) == []


def test_a_garbled_schema_is_reported_as_corruption(path: Path, target: Path) -> None:
    filled(path)
    backup(path, target)
    for garbled in (path, target):
        garble_schema(garbled)
    report = verify(path)
    assert not report.ok
    assert "damaged" in report.problems[0]
    filled(path.with_name("other.db"))
    # First the source is damaged, and then only the target.
    for source in (path, path.with_name("other.db")):
        with pytest.raises(StorageCorruptError, match="damaged"):
            backup(source, target)


class Interrupt(BaseException):
    """Simulates Ctrl-C."""


@pytest.mark.parametrize("at", ["_copy", "sync_file", "sync_folder"])
def test_an_interrupted_backup_keeps_the_older_one(
    path: Path, target: Path, monkeypatch: pytest.MonkeyPatch, at: str
) -> None:
    newer, older = filled(path), backed_up(target, 1)
    make_related(path, target)
    module = f"bunqueue_py.sqlite.database.{at}"
    real = pkgutil.resolve_name(module)

    def broken(*arguments: object) -> None:
        real(*arguments)
        raise Interrupt

    monkeypatch.setattr(module, broken)
    with pytest.raises(Interrupt):
        backup(path, target)
    assert names(target.parent) == ["copy.db"]
    assert ids_in(target) == (newer if at == "sync_folder" else older)


@pytest.mark.posix
def test_a_kill_during_a_backup_keeps_the_older_one_and_the_next_attempt_cleans_up(
    path: Path, target: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    newer, older = filled(path), backed_up(target, 1)
    make_related(path, target)

    def child() -> None:
        monkeypatch.setattr(os, "fsync", lambda _: os.kill(os.getpid(), 9))
        backup(path, target)

    with pytest.raises(AssertionError, match="ended with -9"), neighbour(child):
        pass
    left = names(target.parent)
    assert left[0] == "copy.db"
    assert len(left) == 3, "the kill must leave a lock file and a partial copy"
    assert ids_in(target) == older
    backup(path, target)
    assert names(target.parent) == ["copy.db"]
    assert ids_in(target) == newer


@as_root
def test_a_full_disk_during_a_backup_keeps_the_older_one(path: Path, tmp_path: Path) -> None:
    filled(path, 300, 4000)
    with mounted(tmp_path / "small", "-o", "size=500k") as disk:
        ids = backed_up(disk / "copy.db", 1)
        with pytest.raises(StorageFullError, match=r"small/copy\.db"):
            backup(path, disk / "copy.db")
        assert names(disk) == ["copy.db"]
        assert ids_in(disk / "copy.db") == ids


# -- verify ------------------------------------------------------------------------------------


def test_verify_reports_the_contents_of_an_undamaged_file(path: Path) -> None:
    with managed(path) as manager:
        for n in range(5):
            manager.push("emails", "x" * 10_000)
            if n < 2:
                manager.ack(manager.pull("emails"), "x" * 10_000 * n)
        manager.fail(manager.pull("emails"), "no", unrecoverable=True)
        manager.pull("emails")
        manager.push("emails", priority=5)
        manager.push("emails", delay=3600)
        manager.push("other", depends_on=[manager.push("other")])
        during = verify(path)
        expected = manager.counts()
        assert during.log_bytes > 0
    after = verify(path)
    assert expected == JobCounts(2, 1, 1, 1, 1, 2, 1)
    assert during.jobs == expected
    for report in (during, after):
        assert report.ok
        assert report.problems == ()
        assert [(report.schema_version,)] == look(path, "PRAGMA user_version")
    assert after.log_bytes == 0
    assert after.file_bytes == path.stat().st_size


def test_verify_changes_nothing_and_makes_no_file(path: Path) -> None:
    filled(path, 0)
    before = folder(path.parent)
    assert verify(path).jobs == JobCounts()
    assert folder(path.parent) == before


ORPHANS = {
    "1 payloads that belong to no job, for example x": "INSERT INTO payloads VALUES ('x', x'00')",
    "1 results that belong to no job, for example x": "INSERT INTO results VALUES ('x', x'00')",
    "2 jobs without a payload, for example": "UPDATE jobs SET data = 0 WHERE id <> :id",
    "1 jobs that have their payload twice, for example :id": (
        "INSERT INTO payloads VALUES (:id, x'00')"
    ),
    "1 jobs that have their result twice, for example :id": (
        "INSERT INTO results VALUES (:id, x'00')"
    ),
    "1 jobs in a state that does not exist, for example :id": (
        "UPDATE jobs SET state = 6 WHERE id = :id"
    ),
    "there is no table rest": "DROP TABLE rest",
}


@pytest.mark.parametrize(("problem", "statement"), ORPHANS.items())
def test_verify_reports_inconsistent_rows(path: Path, problem: str, statement: str) -> None:
    with managed(path) as manager:
        job = manager.push_batch("emails", [("welcome", 1)] * 3)[0]
        manager.ack(manager.pull("emails"), 1)
    change(path, statement.replace(":id", f"'{job.id}'"))
    report = verify(path)
    assert not report.ok
    assert report.problems[0].startswith(problem.replace(":id", job.id))
    assert report.jobs is not None


def test_verify_names_damaged_rows_and_counts_the_others(path: Path) -> None:
    ids = filled(path, 5)
    change(path, "UPDATE jobs SET meta = '[' WHERE id IN (?, ?)", ids[1], ids[3])
    report = verify(path)
    assert len(report.problems) == 2
    assert all(ids[n] in problem for n, problem in zip((1, 3), report.problems, strict=True))
    assert report.jobs == JobCounts(waiting=5)


def test_verify_reports_only_the_first_of_many_problems(path: Path) -> None:
    filled(path, 200)
    change(path, "UPDATE jobs SET meta = '['")
    assert len(verify(path).problems) == 100


def test_verify_returns_corruption_instead_of_raising(path: Path) -> None:
    ids = filled(path, 300, 100)
    content = path.read_bytes()
    leaf = next(
        at
        for at in range(0, len(content), 4096)
        if content[at] == 13 and ids[150].encode() in content[at : at + 4096]
    )
    damage(path, leaf, b"\xff" * 4096)
    report = verify(path)
    assert not report.ok
    assert report.jobs is None
    assert len(report.problems) > 1  # The report keeps the problems found before the fatal one.
    assert "damaged" in report.problems[-1]
    os.truncate(path, 4 * 4096)
    report = verify(path)
    assert not report.ok
    assert report.schema_version is None
    assert "damaged" in report.problems[0]
    make_text(path)
    assert "not an SQLite database" in verify(path).problems[0]


@pytest.mark.parametrize("missing", [1, 100, 3_000])
@pytest.mark.parametrize("has_empty_log", [False, True])
def test_verify_finds_a_cut_in_the_last_page(path, target, missing, has_empty_log):
    with managed(path) as manager:
        manager.push("mail", "x" * 20_000)
        manager.backup(target)
    os.truncate(target, target.stat().st_size - missing)
    if has_empty_log:  # A program that has looked into the backup leaves one.
        Path(f"{target}-wal").touch()
    assert "the end of the file is missing" in SqliteStorage(target).verify().problems


def test_verify_accepts_a_backup_that_a_transfer_has_padded(path, target):
    with managed(path) as manager:
        manager.backup(target)
    os.truncate(target, target.stat().st_size + 512)
    assert SqliteStorage(target).verify().ok


def test_verify_finds_an_index_that_does_not_fit_its_table(path: Path) -> None:
    # The quick check at opening does not find this damage.
    filled(path)
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.execute("UPDATE jobs SET state = 3")
        connection.execute("PRAGMA writable_schema = ON")
        connection.execute("UPDATE sqlite_schema SET sql = replace(sql, 'state = 3', 'state = 0')")
        connection.execute("PRAGMA writable_schema = RESET")
    report = verify(path)
    assert not report.ok
    assert "completed" in report.problems[0]


@pytest.mark.parametrize("make", [make_foreign, Path.touch, lambda path: None])
def test_verify_raises_for_a_foreign_file(path: Path, make: Callable[[Path], None]) -> None:
    make(path)
    with pytest.raises(StorageError, match=re.escape(repr(str(path)))):
        verify(path)


def test_running_out_of_memory_is_not_reported_as_damage(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object) -> None:
        raise MemoryError

    filled(path)
    monkeypatch.setattr("bunqueue_py.sqlite.rows.RowDecoder.row", fail)
    with pytest.raises(MemoryError):
        verify(path)


def test_verify_does_not_count_a_queue_whose_rows_are_all_damaged(path: Path) -> None:
    filled(path, 1)
    for before, after, statement in (
        ("state INTEGER NOT NULL", "state", "SELECT 1"),
        ("state,", "state INTEGER NOT NULL,", "UPDATE jobs SET state = NULL"),
    ):
        with closing(sqlite3.connect(path, isolation_level=None)) as connection:
            connection.execute(statement)
            connection.execute("PRAGMA writable_schema = ON")
            connection.execute("UPDATE sqlite_schema SET sql = replace(sql, ?, ?)", (before, after))
    report = verify(path)
    assert not report.ok
    assert report.jobs == JobCounts()
