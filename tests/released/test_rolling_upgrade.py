"""A process of an earlier release and one of this version open the same shared file, or the same
PostgreSQL schema. They behave as docs/operating/upgrading.md says under "A file" and "PostgreSQL".

Releases that work beside this version are tested in test_shared_file.py and test_ledger.py.
"""

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from bunqueue_py import (
    JobNotFoundError,
    PostgresStorage,
    QueueManager,
    SqliteStorage,
    StorageLockedError,
    __version__,
)
from tests.engines.postgres import tools
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.slow, pytest.mark.posix]  # Version 0.2 shares no file on Windows

#: A release with another protocol and other schemas than today's. It reads its version from the
#: installed distribution, so here it reports today's.
RELEASE = "0.2"
#: A release with today's schema, but another protocol and other journal records.
PROTOCOL_8_RELEASE = "0.4"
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
POSTGRES_PROGRAM = """
import sys
from bunqueue_py import QueueManager, SchemaVersionError

try:
    with QueueManager(sys.argv[1]) as manager:
        print(manager.push("q", "old").id, flush=True)
        for line in sys.stdin:
            manager.counts()
            print("works", flush=True)
except SchemaVersionError as error:
    print("refused:", error, flush=True)
"""

url, run = tools.url, tools.run


@pytest.fixture(scope="module")
def old_package(package_of):
    return package_of(RELEASE)


@pytest.fixture(scope="module")
def protocol_8_package(package_of):
    return package_of(PROTOCOL_8_RELEASE)


@contextmanager
def old_process(package, path, program=PROGRAM):
    """Yields the process and the first line that it prints."""
    with subprocess.Popen(
        [sys.executable, "-c", program, os.fspath(path)],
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
        assert "(protocol 4, schema 3): the versions are incompatible" in line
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


def test_a_release_of_protocol_8_and_this_one_own_a_file_one_after_the_other(
    protocol_8_package, tmp_path
):
    path = tmp_path / "jobs.db"
    with old_process(protocol_8_package, path) as (owner, _):
        add(owner, "before the kill")
        with pytest.raises(StorageLockedError, match=f"0.1.0, and this one {__version__}"):
            QueueManager(SqliteStorage(path, lock_timeout=0.2), share=True)
    with (
        QueueManager(path, share=True) as manager,
        old_process(protocol_8_package, path) as (_, line),
    ):
        assert line.startswith("refused:")
        assert f"runs bunqueue_py {__version__} (protocol " in line
        assert "this one a version before 0.8 (protocol 8, schema 4)" in line
        assert manager.ack(manager.pull("q")).applied
    with old_process(protocol_8_package, path) as (owner, _):
        add(owner, "after the rollback")
        owner.communicate()
    with QueueManager(path) as manager:
        assert {job.data: job.state for job in manager.iter_jobs("q")} == {
            "before the kill": "completed",
            "after the rollback": "waiting",
        }


def ask(process):
    print(file=process.stdin, flush=True)
    return process.stdout.readline().strip()


def test_old_processes_are_refused_once_a_new_one_has_migrated_the_schema(old_package, url):
    with (
        old_process(old_package, url, POSTGRES_PROGRAM) as (old, job_id),
        QueueManager(url) as manager,
    ):
        assert (manager.get_job(job_id).data, manager.signal(job_id, "go")) == ("old", True)
        until(lambda: ask(old).startswith("refused:"), "the old process notices")
        with old_process(old_package, url, POSTGRES_PROGRAM) as (_, line):
            assert "has version 2, and this release knows 1" in line
        assert (manager.counts().waiting, manager.verify().problems) == (1, ())


def test_readers_do_not_migrate_a_schema_and_keep_their_rights(old_package, url, run, sql, schema):
    role = f"{schema}_reader"
    readers_url = f"{url}&options=-c%20role%3D{role}"
    storage = PostgresStorage(readers_url)
    storage._reads_only = True
    with old_process(old_package, url, POSTGRES_PROGRAM) as (old, job_id):
        sql(f"create role {role}; grant usage on schema {schema} to {role}")
        try:
            sql(f"grant select on all tables in schema {schema} to {role}")
            for command in (["status"], ["jobs"], ["job", job_id]):
                assert run("--at", readers_url, *command)[0] == 0
            with QueueManager(storage) as reader:
                assert (reader.job_steps(job_id), ask(old)) == ([], "works")
                assert reader.verify().problems == ()
                with pytest.raises(JobNotFoundError):
                    reader.job_steps("nothing")
                assert sql(f"select version from {schema}.bunqueue_schema").fetchone() == (1,)
                with QueueManager(url) as manager:
                    manager.signal(job_id, "go")
                assert [step.name for step in reader.job_steps(job_id)] == ["go"]
        finally:
            sql(f"drop owned by {role}; drop role {role}")
