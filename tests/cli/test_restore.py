"""The commands `restore` and `upgrade` on a file, and which commands upgrade a file."""

import json
import os
import shutil
import sqlite3
import sys
import tempfile
import zlib
from contextlib import closing, suppress
from functools import partial

import pytest

from bunqueue_py import QueueManager, SqliteStorage, StorageCorruptError, StorageLockedError
from bunqueue_py.sqlite.database import VERSION
from tests.released.releases import HERE, STORIES, assert_same, copied, story_after_migration
from tests.released.table import story
from tests.support.commands import clock_in_the_past, files, run_command
from tests.support.sqlite_files import kill_with_a_journal

OLD_RELEASES = [("0.1", 2), ("0.2", 3)]


@pytest.fixture
def command(capsys, monkeypatch):
    return partial(run_command, capsys, monkeypatch)


@pytest.fixture
def run(path, command):
    return partial(command, "--at", path)


@pytest.fixture
def backup(path, tmp_path_factory):
    """A backup with the job "early". The file beside it has crashed: the job "logged" is only in
    its log, and the queue is paused only in its unflushed changes."""
    live = tmp_path_factory.mktemp("live") / "jobs.db"
    with QueueManager(live, background=False) as manager:
        manager.push("q", name="early", durable=True)
        manager.backup(live.with_name("backup.db"))
        manager.push("q", name="logged", durable=True)
        for ending in ("", "-wal"):
            shutil.copyfile(f"{live}{ending}", f"{path}{ending}")
    released = (HERE / "0.2/unflushed.sqlite.unflushed.jsonl").read_text().splitlines()
    (pause,) = [line for line in released if line.startswith('["rest"') and '"paused"' in line]
    head = {**json.loads(released[0]), "changes": 1, "opening": 1, "database": str(path)}
    path.with_name("jobs.db.unflushed.jsonl").write_text(f"{json.dumps(head)}\n{pause}\n")
    return live.with_name("backup.db")


OLD, NEW = (["early", "logged"], True), (["early"], False)


def state_of(path, **options):
    try:
        with QueueManager(SqliteStorage(path, **options), background=False) as manager:
            return sorted(job.name for job in manager.get_jobs("q")), manager.is_paused("paused")
    except StorageCorruptError:
        return "damaged"


def version_of(path):
    return SqliteStorage(path).verify().schema_version


def stored(path):
    """The files and their contents, except for the `-shm` file, which any reader may create."""
    return {name: data for name, data in files(path).items() if not name.endswith("-shm")}


# -- restore ---------------------------------------------------------------------------------------


def test_a_restore_after_a_crash_gives_the_backup_and_keeps_the_old_files(run, path, backup):
    before, backup_before = files(path), files(backup)
    code, out, err = run("restore", backup, "--yes", "--json")
    aside = f"{path}.replaced-1"
    assert (code, "1 job" in err) == (0, True)
    assert json.loads(out) == {"restored": str(path), "version": VERSION, "set_aside": aside}
    kept = {name.replace(".db", ".db.replaced-1"): data for name, data in before.items()}
    assert files(path) == {**kept, "jobs.db": path.read_bytes()}
    assert (state_of(path), state_of(aside), files(backup)) == (NEW, OLD, backup_before)
    assert "replaced-2" in run("restore", aside, "-y")[2]
    assert state_of(path) == OLD


def test_a_restore_says_when_it_creates_a_new_file(command, path, backup):
    new = path.with_name("jbos.db")
    code, out, err = command("restore", backup, "--at", new, "--yes", "--json")
    assert (code, "creates a new file" in err) == (0, True)
    assert json.loads(out) == {"restored": str(new), "version": VERSION, "set_aside": None}
    assert "new file" not in command("restore", backup, "--at", new, "--yes")[2]


def test_a_backup_with_swapped_paths_does_not_replace_a_restored_file(command, path, backup):
    assert command("restore", backup, "--at", path, "--yes")[0] == 0
    code, _, err = command("backup", path, "--at", backup)
    assert (code, "swapped" in err) == (3, True)


@pytest.mark.slow
def test_a_restore_sets_the_journal_aside_with_the_file(run, path, tmp_path):
    kill_with_a_journal(path, tmp_path / "backup.db")
    assert run("restore", tmp_path / "backup.db", "-y")[0] == 0
    assert (os.path.exists(f"{path}.recent"), state_of(path)) == (False, NEW)
    assert run("restore", f"{path}.replaced-1", "-y")[0] == 0
    assert state_of(path) == state_of(f"{path}.replaced-1") == (["early", "recent"], False)


DAMAGE = {
    "none": lambda path: None,
    "overwritten": lambda path: path.write_bytes(b"x" * 5_000),
    "emptied": lambda path: path.write_bytes(b""),
    "truncated": lambda path: os.truncate(path, 100),
    "cut": lambda path: os.truncate(path, path.stat().st_size - 1),
    "missing": os.unlink,
}


@pytest.mark.slow
@pytest.mark.parametrize("damage", DAMAGE)
def test_a_kill_at_any_point_leaves_the_old_or_the_new_state(
    run, path, backup, damage, tmp_path_factory
):
    DAMAGE[damage](path)
    snapshots = [files(path)]

    def take_snapshot(frame, event, function):
        # A kill leaves the files as they are between two calls of the system or of SQLite.
        calls = ("execute", "close", "replace", "rename", "unlink", "fsync", "backup", "open")
        if event == "c_return" and function.__name__ in calls:
            with suppress(PermissionError):  # Windows cannot read what SQLite has locked
                if (now := files(path)) != snapshots[-1]:
                    snapshots.append(now)

    sys.setprofile(take_snapshot)
    try:
        assert run("restore", backup, "-y")[0] == 0
    finally:
        sys.setprofile(None)

    def unpacked(snapshot):
        folder = tmp_path_factory.mktemp("killed")
        for name, data in snapshot.items():
            (folder / name).write_bytes(data)
        return folder / "jobs.db"

    states = [state_of(unpacked(snapshot)) for snapshot in snapshots]
    switch = states.index(NEW)
    assert switch > 5
    assert states == [states[0]] * switch + [NEW] * (len(states) - switch)
    assert damage != "none" or states[0] == OLD
    for snapshot in snapshots:
        again = unpacked(snapshot)
        assert (run("restore", backup, "-y", "--at", again)[0], state_of(again)) == (0, NEW)


def test_a_restore_creates_a_missing_file(command, backup, tmp_path):
    code, out, _ = command("restore", backup, "--at", tmp_path / "new.db", "-y", "--json")
    assert (code, json.loads(out)["set_aside"], state_of(tmp_path / "new.db")) == (0, None, NEW)


@pytest.mark.parametrize("knows_folder", [True, False])
def test_unflushed_changes_in_another_folder_are_not_applied_to_the_backup(
    command, path, backup, tmp_path_factory, monkeypatch, knows_folder
):
    folder = tmp_path_factory.mktemp("unflushed")
    name = f"{path.name}-{zlib.crc32(bytes(path)):08x}.unflushed.jsonl"
    shutil.move(f"{path}.unflushed.jsonl", folder / name)
    if knows_folder:
        monkeypatch.setattr(tempfile, "tempdir", str(folder))
    assert command("restore", backup, "-y", "--at", path)[0] == 0
    monkeypatch.setattr(tempfile, "tempdir", str(folder))
    assert state_of(path) == NEW
    assert state_of(f"{path}.replaced-1") == (OLD[0], knows_folder)


@pytest.mark.parametrize("share", [False, True])
def test_a_file_that_a_manager_has_open_is_not_replaced(run, path, backup, share):
    with QueueManager(path, share=share):
        code, _, err = run("restore", backup, "-y")
    assert (code, str(os.getpid()) in err, "stop every process" in err) == (3, True, True)
    assert state_of(path) == OLD


@pytest.mark.slow
def test_a_file_that_another_program_has_open_is_not_replaced(run, path, backup):
    with closing(sqlite3.connect(path)) as viewer:
        viewer.execute("SELECT * FROM jobs").fetchall()
        code, _, err = run("restore", backup, "-y")
    assert (code, "another program" in err) == (3, True)
    assert (list(path.parent.glob("*.re*")), state_of(path)) == ([], OLD)


def test_a_restore_needs_confirmation_and_owns_the_file_meanwhile(run, path, backup, monkeypatch):
    before = files(path)
    code, _, err = run("restore", backup)
    assert (code, "--yes" in err, files(path)) == (2, True, before)

    def decline(question):
        with pytest.raises(StorageLockedError):
            QueueManager(path)
        return False

    monkeypatch.setattr("bunqueue_py.cli.storage.confirm", decline)
    assert (run("restore", backup)[0], files(path)) == (1, before)


@pytest.mark.parametrize(
    "change",
    [
        "DROP TABLE payloads",
        "UPDATE jobs SET meta = '{'",
        "PRAGMA application_id = 7",
        f"PRAGMA user_version = {VERSION + 1}",
        *("overwritten", "emptied", "truncated", "cut", "missing"),
    ],
)
def test_an_unusable_backup_changes_nothing(run, path, backup, change):
    if change in DAMAGE:
        DAMAGE[change](backup)
    else:
        with closing(sqlite3.connect(backup, isolation_level=None)) as connection:
            connection.execute(change)
    before = files(path)
    code, _, err = run("restore", backup, "-y")
    assert (code, "backup.db" in err, files(path)) == (3, True, before)


def test_a_restore_refuses_the_wrong_target(command, path, backup):
    other = path.with_name("shop.db")
    with closing(sqlite3.connect(other)) as connection:
        connection.execute("CREATE TABLE orders (id)")
    before = files(path)
    for target, expected, text in ((other, 3, "another application"), (backup, 2, "itself")):
        code, _, err = command("restore", backup, "-y", "--at", target)
        assert (code, text in err, files(path)) == (expected, True, before)


@pytest.mark.posix
def test_a_restore_keeps_permissions_and_follows_a_link(command, path, backup):
    path.chmod(0o640)
    (link := path.with_name("link.db")).symlink_to(path)
    assert command("restore", backup, "-y", "--at", link)[0] == 0
    modes = {os.stat(name).st_mode & 0o777 for name in (path, f"{path}.replaced-1")}
    assert (modes, link.is_symlink(), state_of(path)) == ({0o640}, True, NEW)


# -- upgrade ---------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("name", ["everything.sqlite", "killed.sqlite", "unflushed.sqlite"])
@pytest.mark.parametrize(("release", "version"), OLD_RELEASES)
def test_an_upgrade_keeps_everything_and_a_restore_rolls_it_back(
    command, tmp_path, release, version, name
):
    folder = HERE / release
    path = copied(folder, name, tmp_path)
    run, copy = partial(command, "--at", path), f"{path}.v{version}.bak"
    levels = {"from": {"version": version}, "to": {"version": VERSION}}
    assert json.loads(run("upgrade", "--json")[1]) == {"upgraded": True, **levels, "backup": copy}
    assert version_of(path) == VERSION
    expected = story_after_migration(folder, name)
    if name == "unflushed.sqlite":  # The upgrade has applied the changes, so a view sees them.
        expected["the view differed in"] = {part: [] for part in expected["opened"]}
    assert_same(story(release, path), expected)
    assert (run("restore", copy, "-y")[0], version_of(path)) == (0, version)
    if name != "unflushed.sqlite":
        expected = STORIES[folder][name]
    assert_same(story(release, path), expected)


def test_an_upgrade_fires_no_schedule_and_says_what_it_did(run, path):
    with QueueManager(path, clock=clock_in_the_past(days=1), background=False) as manager:
        manager.schedulers.upsert("q", "sync", every=60, catch_up=True)
        manager.push("q", ttl=1)
        assert run("upgrade")[::2] == (0, f"nothing to upgrade: the schema has version {VERSION}\n")
        manager.flush()
        with closing(sqlite3.connect(path)) as connection:
            connection.execute("PRAGMA user_version = 3")
        assert (run("upgrade")[0], version_of(path)) == (3, 3)
    with closing(sqlite3.connect(path)) as connection:
        before = rows_of(connection)
        assert f"from version 3 to version {VERSION}" in run("upgrade")[2]
        assert rows_of(connection) == before


def rows_of(connection):
    return [row for row in connection.iterdump() if "'openings'" not in row]


def test_an_upgrade_creates_no_file(run, path):
    assert (run("upgrade")[0], files(path)) == (3, {})


@pytest.mark.slow
@pytest.mark.parametrize("name", ["everything.sqlite", "killed.sqlite"])
@pytest.mark.parametrize(("release", "version"), OLD_RELEASES)
def test_only_a_command_that_writes_upgrades_a_file(
    command, tmp_path, tmp_path_factory, caplog, release, version, name
):
    path, copy = copied(HERE / release, name, tmp_path), tmp_path_factory.mktemp("to") / "copy.db"
    run, before = partial(command, "--at", path), stored(path)
    job = json.loads(run("jobs", "--json")[1])[0]
    for arguments in (["status"], ["job", job["id"]], ["backup", copy]):
        assert run(*arguments)[0] == 0
    assert run("schedules")[0] in (0, 1)
    assert [run(name)[0] for name in ("health", "workers", "events")] == [1, 1, 3]
    assert (stored(path), version_of(copy)) == (before, version)
    assert (run("pause", job["queue"])[0], version_of(path)) == (0, VERSION)
    (record,) = [record for record in caplog.records if "upgraded" in record.message]
    assert (record.levelname, f".v{version}.bak" in record.message) == ("WARNING", True)
