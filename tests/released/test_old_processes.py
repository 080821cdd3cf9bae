"""A process of an earlier release and one of this version open the same shared file, or the same
PostgreSQL schema. They behave as docs/operating/upgrading.md says under "A file" and "PostgreSQL".
"""

import os
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager

import pytest

from bunqueue_py import (
    PostgresStorage,
    QueueManager,
    SqliteStorage,
    StorageError,
    StorageLockedError,
)
from bunqueue_py.core.clock import SystemClock
from bunqueue_py.postgres.sql_files import CURRENT
from bunqueue_py.postgres.storage import read_only_copy
from bunqueue_py.share import sharing
from bunqueue_py.sqlite import ownership
from bunqueue_py.sqlite import storage as storage_module
from tests.postgres import tools
from tests.support.internals import memory_engine
from tests.support.storage_check import check_storage
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.slow, pytest.mark.posix]

RELEASE = "0.20"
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

WORKER_PROGRAM = """
import sys
from bunqueue_py import Queue, QueueManager, SqliteStorage, Worker

def handler(job):
    print("running", flush=True)
    return sys.stdin.readline().strip()

where = sys.argv[1]
with QueueManager(where, share=not where.startswith("postgres")) as manager:
    with Worker(Queue("q", manager), handler):
        print("open", flush=True)
        sys.stdin.readline()
        print(manager.push("q", attempts=1).result(timeout=60), flush=True)
"""
PULLING_PROGRAM = """
import sys
from bunqueue_py import QueueManager

manager = QueueManager(sys.argv[1])
manager.push("q", backoff=0)
print(manager.pull("q", lock_duration=3).id, flush=True)
sys.stdin.read()
"""
KILLED_PROGRAM = """
import os, sys
from bunqueue_py import QueueManager, SqliteStorage

manager = QueueManager(SqliteStorage(sys.argv[1], flush_interval=60, max_lag=60))
gone = manager.push("q", "gone")
manager.push("q", "dependent", depends_on=[gone])
gone.remove()
manager.push("q", "waiting")
os._exit(0)
"""
BACKLOG_PROGRAM = """
import sys
from bunqueue_py import QueueManager

with QueueManager(sys.argv[1]) as manager:
    ids = []
    for n in range(1300):
        options = {0: {"custom_id": str(n)}, 1: {"tags": ["t"]}, 2: {"ttl": 600}}.get(n % 50, {})
        ids.append(manager.push("q", [n, "x" * (5000 if n % 7 == 0 else 9)], **options).id)
        manager.push("grouped", [n], group="g", **options)
    manager.push("q", [1300], depends_on=[ids[-1]])
print("closed")
"""
LISTING_PROGRAM = """
import sys
from bunqueue_py import QueueManager

with QueueManager(sys.argv[1]) as manager:
    print(*sorted(f"{job.data}:{job.failed_reason}" for job in manager.iter_jobs("q")))
"""

url, run, role = tools.url, tools.run, tools.role


@pytest.fixture(scope="module")
def old_package(package_of):
    return package_of(RELEASE)


class SkippingClock(SystemClock):
    """A clock on which the waits of an opening can be made to pass at once."""

    skipped_ms = 0

    def effort(self):
        elapsed_ms, *rest = super().effort()
        return elapsed_ms + self.skipped_ms, *rest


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
        with pytest.raises(StorageLockedError, match=r"protocol 14, .* this one .*\(protocol"):
            QueueManager(SqliteStorage(path, lock_timeout=0.2), share=True)
        assert "waiting for the owner" in caplog.text
        add(old, "the old owner still works")


def test_an_old_process_is_refused_while_a_new_one_owns_the_file(old_package, tmp_path):
    path = tmp_path / "jobs.db"
    with QueueManager(path, share=True) as manager, old_process(old_package, path) as (_, line):
        assert line.startswith("refused:")
        assert "(protocol 14, schema 6): the versions are incompatible" in line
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


@pytest.mark.parametrize("by_command", [False, True])
@pytest.mark.parametrize(
    ("release", "version", "old_reason"),
    [("0.19", 4, "dependency_failed"), ("0.20", 6, "dependency_removed")],
)
def test_the_journal_of_a_killed_release_is_migrated_and_is_in_the_backup(
    package_of, release, version, old_reason, path, run, by_command, caplog
):
    old_package = package_of(release)
    with old_process(old_package, path, KILLED_PROGRAM) as (old, _):
        old.wait(TIMEOUT)
    if by_command:
        assert run("upgrade", "--at", str(path))[0] == 0
    with QueueManager(path) as manager:
        reasons = {job.data: job.failed_reason for job in manager.iter_jobs("q")}
    assert reasons == {"dependent": "dependency_removed", "waiting": None}
    assert "ERROR" not in caplog.text
    with old_process(old_package, f"{path}.v{version}.bak", LISTING_PROGRAM) as (_, jobs):
        assert jobs == f"dependent:{old_reason} waiting:None"


@pytest.mark.parametrize("share", [True, False])
def test_a_file_is_left_to_a_suspended_old_worker_whose_owner_has_died(
    old_package, path, share, caplog, monkeypatch
):
    monkeypatch.setattr(ownership, "OLDER_PEERS_MS", TIMEOUT * 1000)
    with (
        ThreadPoolExecutor(1) as pool,
        old_process(old_package, path) as (owner, _),
        old_process(old_package, path, WORKER_PROGRAM) as (worker, _),
    ):
        assert ask(worker) == "running"
        worker.send_signal(signal.SIGSTOP)
        owner.kill()
        owner.wait()
        opening = pool.submit(QueueManager, SqliteStorage(path, lock_timeout=0.2), share=share)
        until(lambda: "may still be running" in caplog.text, "the new process waits")
        worker.send_signal(signal.SIGCONT)
        with pytest.raises(StorageLockedError):
            opening.result(TIMEOUT)
        assert ask(worker, "finished") == "finished"
    assert not os.path.exists(f"{path}.v6.bak")


# Of 1,248 jobs without a custom id or a ttl, the migration leaves 1,000 in the head. 0.20 has
# counted the other jobs towards the head too. In the queue `q`, one job has a dependent.
@pytest.mark.parametrize(("release", "in_tail"), [("0.19", 248), ("0.20", 288)])
def test_the_long_queues_of_a_migrated_file_have_tails(package_of, release, in_tail, path):
    with old_process(package_of(release), path, BACKLOG_PROGRAM) as (process, line):
        assert line.strip() == "closed"
        process.wait()
    with QueueManager(path) as manager:
        tails = memory_engine(manager).state.tails
        assert {name: tail.totals.jobs for name, tail in tails.items()} == {
            "q": in_tail - 1,
            "grouped": in_tail,
        }
        check_storage(manager, str(path))
        for queue, count in (("q", 1301), ("grouped", 1300)):
            for number in range(count):
                job = manager.pull(queue)
                assert job.data[0] == number
                manager.ack(job)


def test_a_stale_count_of_peers_only_delays_the_migration(old_package, path, caplog, monkeypatch):
    monkeypatch.setattr(ownership, "OLDER_PEERS_MS", 300)
    with old_process(old_package, path) as (owner, _), old_process(old_package, path) as (peer, _):
        add(peer, "kept")
        peer.send_signal(signal.SIGSTOP)
        owner.kill()
    for _ in range(2):
        with QueueManager(path, share=True) as manager:
            assert [job.data for job in manager.get_jobs("q")] == ["kept"]
    assert caplog.text.count("may still be running") == 1


def test_the_wait_for_old_processes_counts_as_neither_a_timeout_nor_a_slow_load(
    old_package, path, caplog, monkeypatch
):
    with old_process(old_package, path) as (owner, _), old_process(old_package, path) as (peer, _):
        add(peer, "kept")
        peer.send_signal(signal.SIGSTOP)
        owner.kill()
    clock = SkippingClock()
    is_loading, may_load = threading.Event(), threading.Event()
    migrate = storage_module.migrate

    def migrate_later(*args):
        is_loading.set()
        may_load.wait(TIMEOUT)
        return migrate(*args)

    def open_and_count():
        storage = SqliteStorage(path, lock_timeout=10 * TIMEOUT)
        with QueueManager(storage, share=True, clock=clock) as manager:
            return manager.counts().waiting

    monkeypatch.setattr(ownership, "OLDER_PEERS_MS", 20 * TIMEOUT * 1000)
    monkeypatch.setattr(sharing, "SLOW_LOAD_MS", 10 * TIMEOUT * 1000)
    monkeypatch.setattr(storage_module, "migrate", migrate_later)
    with ThreadPoolExecutor(2) as pool:
        openings = [pool.submit(open_and_count) for _ in range(2)]
        until(lambda: caplog.text.count("may still be running") == 2, "both managers wait")
        clock.skipped_ms = ownership.OLDER_PEERS_MS
        assert is_loading.wait(TIMEOUT)
        # The other manager finds an owner that does not listen yet, and must keep trying.
        wait(openings, timeout=0.5)
        may_load.set()
        assert [opening.result(TIMEOUT) for opening in openings] == [1, 1]
    assert "to load" not in caplog.text


def ask(process, line=""):
    print(line, file=process.stdin, flush=True)
    return process.stdout.readline().strip()


def test_old_processes_are_refused_once_a_new_one_has_migrated_the_schema(old_package, url):
    with (
        old_process(old_package, url, POSTGRES_PROGRAM) as (old, job_id),
        QueueManager(url) as manager,
    ):
        assert (manager.get_job(job_id).data, manager.signal(job_id, "go")) == ("old", True)
        until(lambda: ask(old).startswith("refused:"), "the old process notices")
        with old_process(old_package, url, POSTGRES_PROGRAM) as (_, line):
            assert f"has version {CURRENT.version}, and this release knows 7" in line
        assert (manager.counts().waiting, manager.verify().problems) == (1, ())


@pytest.mark.parametrize("is_busy", [True, False])
def test_a_schema_is_not_migrated_beside_an_old_worker(old_package, url, is_busy):
    with old_process(old_package, url, WORKER_PROGRAM) as (worker, _):
        if is_busy:
            assert ask(worker) == "running"
        with pytest.raises(StorageError, match=r"cannot be upgraded now: .* older release"):
            QueueManager(PostgresStorage(url, timeout=1))
        if not is_busy:
            assert ask(worker) == "running"
        assert ask(worker, "finished") == "finished"
        worker.wait(TIMEOUT)
    with QueueManager(url) as manager:
        assert manager.counts().completed == 1


def test_the_migration_waits_until_the_lock_of_a_killed_process_has_expired(
    old_package, url, sql, schema
):
    with old_process(old_package, url, PULLING_PROGRAM) as (_, job_id):
        (expiry,) = sql(f"select beat_ms + lease_ms from {schema}.job").fetchone()
    with QueueManager(url) as manager:
        assert sql(f"select {schema}._now()").fetchone()[0] >= expiry
        assert manager.pull("q", timeout=TIMEOUT).id == job_id


def test_the_refusal_says_how_long_the_lock_of_a_killed_process_lasts(old_package, url):
    program = PULLING_PROGRAM.replace("lock_duration=3", "lock_duration=3600")
    with old_process(old_package, url, program) as (_, job_id):
        pass
    with pytest.raises(StorageError, match=rf"{job_id} for another 3\d{{3}} s.*locks have expired"):
        QueueManager(PostgresStorage(url, timeout=1))


@pytest.mark.parametrize(("release", "version"), [("0.19", 2), ("0.20", 7)])
def test_readers_do_not_migrate_a_schema_and_keep_their_rights(
    package_of, release, version, url, run, sql, schema, role
):
    readers_url = f"{url}&options=-c%20role%3D{role}"
    storage = PostgresStorage(readers_url)
    storage._reads_only = True
    with old_process(package_of(release), url, POSTGRES_PROGRAM) as (old, job_id):
        sql(f"grant usage on schema {schema} to {role}")
        sql(f"grant select on all tables in schema {schema} to {role}")
        for command in (["status"], ["jobs"], ["job", job_id]):
            assert run("--at", readers_url, *command)[0] == 0
        with QueueManager(storage) as reader:
            assert (reader.job_steps(job_id), ask(old)) == ([], "works")
            assert reader.verify().problems == ()
            assert sql(f"select version from {schema}.bunqueue_schema").fetchone() == (version,)
            with QueueManager(url) as manager:
                manager.signal(job_id, "go")
            assert [step.name for step in reader.job_steps(job_id)] == ["go"]


def test_reading_commands_show_the_worker_of_a_release_that_reports_less(package_of, url, run):
    with old_process(package_of("0.5"), url, WORKER_PROGRAM) as (worker, _):
        assert ask(worker) == "running"
        with QueueManager(read_only_copy(PostgresStorage(url))) as reader:
            until(reader.workers.list, "the worker has reported")
        with old_process(package_of("0.5"), url, POSTGRES_PROGRAM) as (_, waiting_id):
            for command in (["status"], ["health"], ["workers"], ["job", waiting_id]):
                assert run("--at", url, *command)[0] == 0


def test_a_reading_command_asks_for_the_upgrade_of_the_first_schema(package_of, url, run):
    with old_process(package_of("0.2"), url, POSTGRES_PROGRAM) as (old, _):
        old.communicate()
    code, _, error = run("status", "--at", url)
    assert (code, "`bunqueue-py upgrade`" in error) == (3, True)
    assert [run(command, "--at", url)[0] for command in ("upgrade", "status")] == [0, 0]
