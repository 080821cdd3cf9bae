"""A file works without a usable temporary folder, as in a container whose root is read-only."""

import os
import shutil
import sqlite3
import subprocess
import sys
import tempfile

import pytest

from bunqueue_py.sqlite.connection import read_transaction
from tests.support import ROOT
from tests.support.journal import leave_unflushed
from tests.support.manual import blocks_of
from tests.support.sqlite_files import change, damage, look, make_file, managed, waiting_in

#: Makes every temporary folder and the current folder read-only, except for the volume `$1`.
CONTAINER = """
set -e
mount --bind "$1" "$1"
for folder in /tmp /var/tmp /usr/tmp; do
  if [ -d $folder ]; then mount --rbind $folder $folder; mount -o remount,ro,bind $folder; fi
done
cd /tmp
unset TMPDIR TEMP TMP SQLITE_TMPDIR
shift
exec "$@"
"""
HAS_NO_TEMPORARY_FOLDER = """
import contextlib, tempfile
with contextlib.suppress(FileNotFoundError):
    raise SystemExit(f"{tempfile.gettempdir()} is writable")
"""
MANY_ROWS = """
import sys
from bunqueue_py import Queue, QueueManager, Worker

with QueueManager(sys.argv[1], share=True) as owner, QueueManager(sys.argv[1], share=True) as other:
    Queue("mail", other).add_bulk([("send", "x" * 100)] * 3000)
    owner.flush()
    with Worker(Queue("mail", owner), lambda job: "sent"):
        Queue("mail", other).wait_until_empty(timeout=60)
    owner.flush()
    assert owner.health().ok, owner.health().problems
"""
COMMANDS = """
import sys
from bunqueue_py import SqliteStorage
from bunqueue_py.cli import main

file, copy = sys.argv[1], sys.argv[1] + ".copy"
for command in (["status"], ["jobs"], ["backup", copy], ["restore", copy, "--yes"]):
    assert main([*command, "--at", file]) == 0, command
assert SqliteStorage(file).verify().problems == ()
"""
COPY_THE_JOB = """
WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 25000)
INSERT INTO jobs SELECT substr(id, 1, 24) || printf('%012x', i), queue, seq + i, state, priority,
    run_at, entered, meta, data, result FROM n, (SELECT * FROM jobs LIMIT 1)
"""


def make_large_file(path):
    with managed(path) as manager:
        manager.push("mail" * 25, "x")  # With a long name, fewer jobs exceed SQLite's sort buffer.
    change(path, COPY_THE_JOB)


@pytest.fixture
def in_container(path):
    """Returns a function that runs a program, with `path` as its argument, and returns stdout."""
    if shutil.which("unshare") is None:
        pytest.skip("needs unshare")
    container = ["unshare", "-m" if os.geteuid() == 0 else "-rm", "sh", "-c", CONTAINER, "sh"]
    container.append(str(path.parent))
    if subprocess.run([*container, "true"], capture_output=True).returncode:
        pytest.skip("this user may not mount file systems")

    def run(program):
        command = [*container, sys.executable, "-c", HAS_NO_TEMPORARY_FOLDER + program, path]
        done = subprocess.run(command, capture_output=True, text=True, timeout=120)
        assert done.returncode == 0, done.stderr
        return done.stdout

    return run


@pytest.mark.slow
@pytest.mark.posix
def test_the_programs_of_the_readme_run_on_a_file(in_container, path):
    blocks = blocks_of((ROOT / "README.md").read_text(encoding="utf-8"))
    program = "\n".join(block.code for block in blocks if "with QueueManager()" in block.code)
    on_file = program.replace("with QueueManager()", f"with QueueManager({str(path)!r})")
    assert in_container(on_file) == "resized dog.png\n"
    assert path.exists()


@pytest.mark.slow
@pytest.mark.posix
def test_a_shared_file_commits_many_rows_at_once(in_container, path):
    in_container(MANY_ROWS)
    assert waiting_in(path) == []


@pytest.mark.slow
@pytest.mark.posix
def test_a_large_file_is_viewed_verified_backed_up_and_restored(in_container, path):
    make_large_file(path)
    assert "25,001" in in_container(COMMANDS)


VERIFY = """
import sys
from bunqueue_py import SqliteStorage

report = SqliteStorage(sys.argv[1]).verify()
print(report.jobs.total, *report.problems, sep="\\n")
"""


@pytest.mark.slow
@pytest.mark.posix
def test_verify_reports_only_the_real_damage_of_a_large_file(in_container, path):
    make_large_file(path)
    change(path, "CREATE TABLE orders (item)")
    ((page,),) = look(path, "SELECT rootpage FROM sqlite_master WHERE name = 'orders'")
    damage(path, (page - 1) * 4096, bytes(4096))
    printed = in_container(VERIFY)
    assert printed.startswith("25001\n*** in database")
    assert "the disk" not in printed


def test_a_read_sorts_in_the_temporary_folder_unless_that_fails(path):
    """Sorting in memory would need as much memory as the rows have."""
    stores = []

    def sort(connection):
        stores.append(connection.execute("PRAGMA temp_store").fetchone()[0])
        if len(stores) == 1:
            raise sqlite3.OperationalError("database or disk is full")

    read_transaction(str(make_file(path)), sort)
    assert stores == [0, 2]  # SQLite's default, then memory


def no_temporary_folder():
    raise FileNotFoundError("No usable temporary directory found")


@pytest.mark.parametrize("variable", ["TMPDIR", "TMP"])
def test_changes_saved_in_a_temporary_folder_are_found_after_it_has_filled_up(
    path, variable, monkeypatch
):
    temporary = path.with_name("temporary")
    temporary.mkdir()
    monkeypatch.setenv(variable, str(temporary))
    monkeypatch.setattr(tempfile, "tempdir", str(temporary))
    leave_unflushed(path, lambda manager: manager.push("mail"), temporary)
    monkeypatch.setattr(tempfile, "gettempdir", no_temporary_folder)
    assert len(waiting_in(path)) == 1


def test_a_file_opens_without_a_temporary_folder(path, monkeypatch):
    monkeypatch.setattr(tempfile, "gettempdir", no_temporary_folder)
    with managed(path) as manager:
        job = manager.push("mail")
    assert waiting_in(path) == [job.id]
