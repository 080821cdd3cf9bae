"""A damaged file does not cost its owner the last good backup, and reading it does no harm."""

import os
import shutil
from contextlib import suppress

import pytest

from bunqueue_py import QueueManager, SqliteStorage, StorageCorruptError, StorageError
from tests.support.sqlite_files import change, crash_copy, damage, look, managed, names, waiting_in

PAGE = 4096


@pytest.fixture
def backup(path):
    """A good backup of a closed file with 500 jobs."""
    (path.parent / "backups").mkdir()
    target = path.parent / "backups" / "copy.db"
    with managed(path) as manager:
        manager.push_batch("mail", [("welcome", f"customer {n}") for n in range(500)])
        manager.backup(target)
    return target


def zero_a_page_of_jobs(path):
    damage(path, path.read_bytes().index(b"customer 250") // PAGE * PAGE, bytes(PAGE))


def change_an_id(path):
    """Only the comparison of the table with its index finds this damage."""
    ((job_id,),) = look(path, "SELECT id FROM jobs WHERE seq = 250")
    damage(path, path.read_bytes().index(f"{job_id}mail".encode()), b"z")


def cut_the_last_page(path):
    os.truncate(path, path.stat().st_size - 1)


def drop_a_table(path):
    change(path, "DROP TABLE rest")


def change_the_name_of_a_column(path):
    damage(path, path.read_bytes().index(b"priority INTEGER"), b"q")


def change_the_case_of_a_table(path):
    damage(path, path.read_bytes().index(b"tablemetameta"), b"tableMeta")


def zero_a_page_of_the_application(path):
    change(path, "CREATE TABLE people (name)")
    ((page,),) = look(path, "SELECT rootpage FROM sqlite_master WHERE name = 'people'")
    damage(path, (page - 1) * PAGE, bytes(PAGE))


with_damage = pytest.mark.parametrize(
    "break_file",
    [
        zero_a_page_of_jobs,
        change_an_id,
        cut_the_last_page,
        drop_a_table,
        change_the_case_of_a_table,
        change_the_name_of_a_column,
        zero_a_page_of_the_application,
    ],
)


@with_damage
def test_a_damaged_copy_replaces_no_backup(path, backup, break_file):
    before = backup.read_bytes()
    break_file(path)
    with pytest.raises(StorageCorruptError, match=r"older backup .* was kept"):
        SqliteStorage(path).backup(backup)
    assert (backup.read_bytes(), names(backup.parent)) == (before, ["copy.db"])


@with_damage
@pytest.mark.parametrize("exists", [False, True], ids=["new", "empty"])
def test_a_damaged_copy_is_written_under_a_new_name(path, backup, break_file, exists, caplog):
    target = backup.with_name("new.db")
    if exists:
        target.touch()
    break_file(path)
    SqliteStorage(path).backup(target)
    assert b"customer 400" in target.read_bytes()
    (record,) = caplog.records
    assert (record.levelname, "is damaged" in record.message) == ("ERROR", True)


def test_the_backup_still_verifies_after_any_page_of_the_file_is_lost(path, backup):
    sound = path.read_bytes()
    for offset in range(0, len(sound), PAGE):
        path.write_bytes(sound)
        damage(path, offset, bytes(PAGE))
        with suppress(StorageError):
            SqliteStorage(path).backup(backup)
        assert SqliteStorage(backup).verify().ok, offset


def test_a_sound_copy_replaces_a_damaged_backup(path, backup):
    zero_a_page_of_jobs(backup)
    SqliteStorage(path).backup(backup)
    assert SqliteStorage(backup).verify().ok


def test_an_unreadable_row_does_not_stop_the_backups(path, backup):
    change(path, "UPDATE jobs SET meta = '{' WHERE seq = 1")
    change(path, "DELETE FROM jobs WHERE seq > 3")
    SqliteStorage(path).backup(backup)
    assert len(waiting_in(backup)) == 2


@pytest.mark.parametrize(
    ("table", "column"),
    [("jobs", "id"), ("jobs", "queue"), ("jobs", "meta"), ("payloads", "id"), ("results", "id")],
)
def test_verify_reports_text_that_is_not_utf_8(path, table, column):
    with managed(path) as manager:
        manager.push("mail", "x" * 5000)
        manager.ack(manager.pull("mail"), "x" * 5000)
    change(path, f"UPDATE {table} SET {column} = {column} || CAST(x'ff' AS TEXT)")
    report = SqliteStorage(path).verify()
    assert (report.ok, report.jobs.completed) == (False, 1)


READERS = {
    "verify": lambda path: SqliteStorage(path).verify(),
    "backup": lambda path: SqliteStorage(path).backup(path.with_name("copy.db")),
    "view": lambda path: QueueManager.open_readonly(path).close(),
}


@pytest.mark.parametrize("content", [b"", b"\n"], ids=["empty", "one byte"])
@pytest.mark.parametrize("reader", READERS)
def test_reading_an_emptied_file_leaves_its_log_alone(path, reader, content):
    with managed(path) as manager:
        job = manager.push("mail")
        crashed = crash_copy(path, path.with_name("crashed.db"))
    right = shutil.copy(crashed, path.with_name("right.db"))
    crashed.write_bytes(content)
    with suppress(StorageError):
        READERS[reader](crashed)
    shutil.copy(right, crashed)
    assert waiting_in(crashed) == [job.id]
