"""A process of an earlier release and one of this version open the same shared file. Their
protocols differ, so they behave as docs/several_processes.md says under "Upgrading the library"."""

import io
import os
import shutil
import subprocess
import sys
import zipfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from bunqueue_py import QueueManager, SqliteStorage, StorageLockedError
from tests.support import ROOT
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.slow, pytest.mark.posix]  # that release shares no file on Windows

RELEASE = "0dd773a"
PROGRAM = """
import sys
from bunqueue_py import QueueManager, SqliteStorage, StorageLockedError

try:
    manager = QueueManager(SqliteStorage(sys.argv[1], lock_timeout=0.5), share=True)
except StorageLockedError as error:
    print("refused:", error, flush=True)
else:
    print("open", flush=True)
    for line in sys.stdin:
        print(manager.push("q", line.strip()).data, flush=True)
    manager.close()
"""


@pytest.fixture(scope="module")
def old_package(tmp_path_factory):
    """A folder with the package as that release has it, from the history of the repository."""
    command = ["git", "archive", "--format=zip", RELEASE, "bunqueue_py"]
    root = ROOT
    done = shutil.which("git") and subprocess.run(command, cwd=root, capture_output=True)
    if not done or done.returncode:
        pytest.skip(f"needs a clone of the repository that has commit {RELEASE}")
    folder = tmp_path_factory.mktemp("release")
    zipfile.ZipFile(io.BytesIO(done.stdout)).extractall(folder)
    return folder


@contextmanager
def old_process(package, path):
    """Yields the process and the first line that it prints."""
    with subprocess.Popen(
        [sys.executable, "-c", PROGRAM, os.fspath(path)],
        cwd=package,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        try:
            yield process, process.stdout.readline().strip()
        finally:
            process.kill()


def add(process, data):
    print(data, file=process.stdin, flush=True)
    assert process.stdout.readline().strip() == data


def test_a_new_process_is_refused_while_an_old_one_owns_the_file(old_package, tmp_path, caplog):
    path = tmp_path / "jobs.db"
    with old_process(old_package, path) as (old, first_line):
        assert first_line == "open"
        with pytest.raises(StorageLockedError, match=r"protocol 4 .* this one .* protocol"):
            QueueManager(SqliteStorage(path, lock_timeout=0.2), share=True)
        assert "waiting for the owner" in caplog.text
        add(old, "the old owner still works")


def test_an_old_process_is_refused_while_a_new_one_owns_the_file(old_package, tmp_path):
    path = tmp_path / "jobs.db"
    with QueueManager(path, share=True) as manager, old_process(old_package, path) as (_, line):
        assert line.startswith("refused:")
        assert "the versions are incompatible" in line
        assert manager.health().ok


def test_a_new_process_gets_all_jobs_when_the_old_ones_have_exited(old_package, tmp_path, caplog):
    path = tmp_path / "jobs.db"
    with (
        ThreadPoolExecutor(1) as pool,
        old_process(old_package, path) as (owner, _),
        old_process(old_package, path) as (survivor, _),
    ):
        opening = pool.submit(QueueManager, SqliteStorage(path, lock_timeout=TIMEOUT), share=True)
        until(lambda: "waiting for the owner" in caplog.text, "the new process waits")
        add(survivor, "before the kill")
        owner.kill()
        add(survivor, "after the kill")
        assert not opening.done()
        survivor.stdin.close()
        with opening.result(TIMEOUT) as manager:
            assert [job.data for job in manager.get_jobs("q")] == [
                "before the kill",
                "after the kill",
            ]


def test_the_old_release_refuses_a_migrated_file_and_leaves_it_untouched(old_package, tmp_path):
    path = tmp_path / "jobs.db"
    with old_process(old_package, path) as (old, _):
        add(old, "kept")
        old.communicate()
    with QueueManager(path) as manager:
        assert manager.pull("q").data == "kept"
    before = path.read_bytes()
    command = [sys.executable, "-c", PROGRAM, os.fspath(path)]
    done = subprocess.run(command, cwd=old_package, capture_output=True, text=True, timeout=TIMEOUT)
    assert ("SchemaVersionError" in done.stderr, path.read_bytes()) == (True, before)
