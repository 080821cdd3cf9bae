"""A storage that has only the methods of the protocol `Storage`, and the contract that tests it."""

import asyncio
import logging
import os
import re
import signal
import sqlite3
import subprocess
import sys
import threading
from contextlib import ExitStack, closing

import pytest

import bunqueue_py
from bunqueue_py import (
    ManagerConfig,
    MemoryStorage,
    PickleSerializer,
    Queue,
    QueueManager,
    SqliteStorage,
    Storage,
    StorageCorruptError,
    StorageError,
    StorageLockedError,
    StorageRow,
    Tasks,
    ValidationError,
)
from bunqueue_py.core import storage as base
from bunqueue_py.managers import default_manager
from bunqueue_py.testing import Harness, StorageContract
from tests.support import ROOT
from tests.support.own_storage import CODE, Recording, TableStorage
from tests.support.payloads import force_backlog_to_disk
from tests.support.waiting import TIMEOUT, until

METHODS = [name for name in vars(Storage) if not name.startswith("_")]

ARCHIVE = ManagerConfig(keep_completed=None, max_completed_bytes=0, keep_results=0)


def forwarding(path, *, hides_session=False):
    """Returns an object that has only the protocol's methods, and passes each on to SQLite."""
    inner = SqliteStorage(path)
    members = {name: staticmethod(getattr(inner, name)) for name in METHODS}
    if hides_session:
        members["open"] = lambda self, *arguments: list(inner.open(*arguments))
    return type("Forwarding", (), members)()


class TestThePage(StorageContract):
    def make_storage(self, folder):
        return TableStorage(folder / "rows.db")


class TestSqlite(StorageContract):
    def make_storage(self, folder):
        return SqliteStorage(folder / "jobs.db")


class TestSqliteThroughItsRowsAlone(StorageContract):
    def make_storage(self, folder):
        return forwarding(folder / "jobs.db", hides_session=True)


class TestAStorageThatRecords(StorageContract):
    def make_storage(self, folder):
        return Recording(folder / "rows.db")


# -- the contract finds broken storages ------------------------------------------------------------

#: For each mistake: a text of the page's code, its replacement, and the test that must fail.
MISTAKES = [
    ("with self.lock, self.db:", "with self.lock:", "the_next_opening"),
    ("key, queue,", "key COLLATE NOCASE, queue,", "the_next_opening"),
    ('?)", row)', '?)", row._replace(body=row.body[:65535]))', "the_next_opening"),
    ('?)", row)', '?)", row._replace(entered=row.entered % 2**31))', "the_next_opening"),
    ('"REPLACE INTO', '"INSERT OR IGNORE INTO', "a_commit_replaces"),
    ("DELETE FROM rows WHERE", "DELETE FROM rows WHERE FALSE AND", "a_commit_replaces"),
    ('select("kind = ? AND key = ?", kind, key)', 'select("key = ?", key)', "read_returns"),
    ("ORDER BY entered, seq", "ORDER BY seq", "scan_returns"),
    ("seq) > (?", "seq) >= (?", "scan_returns"),
    ("entered <= ?", "entered < ?", "scan_returns"),
    ("state = ?", "?", "scan_returns"),
    ("LIMIT ?", "LIMIT 9 + 0 * ?", "scan_returns"),
    ("(self.path, check", "(self.path, isolation_level=None, check", "a_failed_commit"),
    ("(self.path, check", "(self.path, isolation_level=None, check", "a_kill_during"),
    ("BEGIN EXCLUSIVE", "BEGIN", "a_second_opening"),
    ("(self.path, check_same_thread=False)", "(self.path)", "threads_read"),
    ("return False", "return True", "a_kill_keeps"),
    ("self.owner.close()", "TableStorage.leaked = self.owner", "a_manager_finds"),
]


@pytest.fixture
def closing_connections(monkeypatch):
    """Closes the connections that a broken storage leaves open, of which Python 3.13 warns."""
    connect = sqlite3.connect
    with ExitStack() as stack:
        monkeypatch.setattr(
            sqlite3, "connect", lambda *a, **k: stack.enter_context(closing(connect(*a, **k)))
        )
        yield


@pytest.mark.usefixtures("closing_connections")
@pytest.mark.parametrize(("right", "wrong", "test"), MISTAKES)
def test_the_contract_fails_for_a_broken_storage(tmp_path, right, wrong, test):
    assert CODE.count(right) == 1
    names = {}
    exec(CODE.replace(right, wrong), names)
    contract = StorageContract()
    contract.make_storage = lambda folder: names["TableStorage"](folder / "rows.db")
    (name,) = (name for name in dir(contract) if name.startswith(f"test_{test}"))
    with pytest.raises((AssertionError, sqlite3.ProgrammingError, StorageLockedError)):
        getattr(contract, name)(tmp_path)


def test_the_contract_fails_for_records_that_outlive_their_commit(tmp_path):
    class Replaying(Recording):
        commit = TableStorage.commit

    contract = StorageContract()
    contract.make_storage = lambda folder: Replaying(folder / "rows.db")
    with pytest.raises(AssertionError, match="the rows after a kill"):
        contract.test_a_kill_keeps_commits_and_accepted_records(tmp_path)


def test_the_contract_needs_a_storage(tmp_path):
    with pytest.raises(NotImplementedError, match="must define make_storage"):
        StorageContract().test_scan_returns_a_sorted_page(tmp_path)


# -- the protocol ----------------------------------------------------------------------------------


def test_the_protocol_and_its_page_are_short():
    assert len(METHODS) <= 8
    assert len([line for line in CODE.splitlines() if line.strip()]) < 50
    page = (ROOT / "docs" / "own_storage.md").read_text(encoding="utf-8")
    assert len(page.split()) < 600


def test_the_core_knows_neither_sqlite_nor_a_missing_storage():
    files = (ROOT / "bunqueue_py" / "core").rglob("*.py")
    mistake = re.compile(r"import sqlite3|state\.storage is\b")
    assert [file.name for file in files if mistake.search(file.read_text(encoding="utf-8"))] == []


def test_a_subclass_of_memory_storage_that_commits_gets_the_changes():
    class Kept(MemoryStorage):
        def commit(self, changes):
            kinds.update(kind for kind, _, row in changes if row)

    kinds = set()
    with QueueManager(Kept()) as manager:
        manager.push("q")
    assert {"job", "data"} <= kinds


def test_a_memory_storage_has_the_methods_and_keeps_nothing():
    storage = MemoryStorage()
    changes = bunqueue_py.StorageChanges(1, ())
    assert storage.record(changes)
    storage.commit(changes)
    scan = bunqueue_py.StorageScan("job", "q")
    assert [*storage.open("json", None), *storage.read("job", ["a"]), *storage.scan(scan)] == []
    storage.close()


@pytest.mark.parametrize("make", [SqliteStorage, forwarding])
def test_sqlite_encodes_no_opaque_bytes_for_jobs(path, monkeypatch, make):
    monkeypatch.setattr(base, "_packed", None)
    monkeypatch.setattr(base, "_unpacked", None)
    with QueueManager(make(path), config=ARCHIVE) as manager:
        job = manager.push("q", 1)
        manager.ack(manager.pull("q"), 2)
    with QueueManager(make(path), config=ARCHIVE) as manager:
        assert (manager.get_job(job.id).data, manager.get_result(job.id)) == (1, 2)


def test_an_object_that_lacks_a_method_is_refused_by_name(path):
    storage = forwarding(path)
    del type(storage).scan
    with pytest.raises(ValidationError, match=r"Forwarding is no Storage.*: scan$"):
        QueueManager(storage)
    with pytest.raises(ValidationError, match="the methods of Storage"):
        QueueManager(TableStorage)


def test_tasks_and_configure_take_a_storage(path, monkeypatch):
    storage = TableStorage(path)
    with closing(Tasks(storage)) as tasks:
        tasks.manager.push("q", 1)
    for name in ("_settings", "_arguments", "_manager"):
        monkeypatch.setattr(default_manager, name, None)
    bunqueue_py.configure(storage)
    assert bunqueue_py.Queue("q").counts().waiting == 1
    with closing(default_manager._manager):
        bunqueue_py.configure(storage)
        with pytest.raises(bunqueue_py.BunqueueError, match="other settings"):
            bunqueue_py.configure(TableStorage(path))


@pytest.mark.parametrize("make", [QueueManager, lambda storage: Tasks(storage).manager])
def test_a_storage_that_is_path_like_is_not_taken_for_a_file(path, make):
    class PathLikeStorage(TableStorage):
        def __fspath__(self):
            return str(self.path)

    with make(PathLikeStorage(path)) as manager:
        manager.push("q", 1)
    with QueueManager(TableStorage(path)) as manager:
        assert manager.counts("q").waiting == 1


def test_a_harness_crashes_and_starts_again_on_a_storage(path):
    with Harness(TableStorage(path)) as harness:
        first = harness.manager.push("q", 1)
        harness.manager.pull("q")
        harness.crash_and_restart()
        assert harness.manager.get_job(first.id).stall_count == 1
        with pytest.raises(ValidationError, match=r"join\(\) is not available"):
            harness.join()
    with Harness(TableStorage(path)) as harness:
        assert harness.manager.push("q", 2).id != first.id


def test_the_features_of_a_file_are_refused(path):
    def refused(feature):
        return pytest.raises(ValidationError, match=f"{feature}.* not available on TableStorage")

    with refused("share"):
        QueueManager(TableStorage(path), share=True)
    with refused("open_readonly"):
        QueueManager.open_readonly(TableStorage(path))
    with QueueManager(TableStorage(path)) as manager, closing(sqlite3.connect(":memory:")) as db:
        with refused("backup"):
            manager.backup(path.with_name("copy.db"))
        with refused("verify"):
            manager.verify()
        with refused("joining"), manager.joining(db):
            pass


# -- what the manager does with the rows -----------------------------------------------------------


def rows_in(path, kind):
    with closing(sqlite3.connect(path)) as db:
        found = db.execute("SELECT * FROM rows WHERE kind = ?", (kind,))
        return [StorageRow(*row) for row in found]


def set_body(path, kind, body):
    with closing(sqlite3.connect(path)) as db, db:
        db.execute("UPDATE rows SET body = ? WHERE kind = ?", (body, kind))


def test_a_call_returns_after_its_commit_unless_the_storage_has_recorded_it(path):
    with QueueManager(TableStorage(path)) as manager:
        job = manager.push("q")
        (row,) = rows_in(path, "job")
        assert (row.key, row.queue, row.seq, row.body[0]) == (job.id, "q", 1, base.ROW_VERSION)
        asyncio.run(manager.aio.push("q"))
        assert len(rows_in(path, "job")) == 2
    storage = Recording(path)
    with QueueManager(storage) as manager, storage.lock:
        manager.push("q")
        assert len(rows_in(path, "job")) == 2
    assert len(rows_in(path, "job")) == 3


KILLED = """
import os, sys, threading
from bunqueue_py import QueueManager
from tests.support import own_storage

manager = QueueManager(getattr(own_storage, sys.argv[1])(sys.argv[2]))

def work(queue):
    while True:
        os.write(1, f"added {manager.push(queue, 1).id}\\n".encode())
        job = manager.pull(queue)
        manager.ack(job, 2)
        os.write(1, f"completed {job.id}\\n".encode())

for queue in "abc":
    threading.Thread(target=work, args=[queue]).start()
threading.Event().wait()
"""


@pytest.mark.slow
@pytest.mark.posix
@pytest.mark.parametrize("kind", [TableStorage, Recording])
def test_a_kill_loses_no_change_whose_call_has_returned(path, kind):
    command = [sys.executable, "-c", KILLED, kind.__name__, str(path)]
    for lines in (50, 170, 400):
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=ROOT) as child:
            reported = [child.stdout.readline() for _ in range(lines)]
            os.kill(child.pid, signal.SIGKILL)
            reported += child.stdout.readlines()
        with QueueManager(kind(path), background=False) as manager:
            for what, job_id in map(str.split, reported):
                assert manager.get_job(job_id).data == 1
                assert what == "added" or manager.get_result(job_id) == 2


def test_a_record_that_raises_leaves_the_change_to_the_commit(path):
    storage = TableStorage(path)
    storage.record = lambda changes: 1 / 0
    with QueueManager(storage) as manager:
        manager.push("q")
        manager.pause("q")
        assert len(rows_in(path, "job")) == len(rows_in(path, "queue")) == 1


def test_ctrl_c_cannot_interrupt_a_commit(path):
    threads = set()

    class Watched(TableStorage):
        def commit(self, changes):
            threads.add(threading.current_thread())
            super().commit(changes)

    with QueueManager(Watched(path)) as manager:
        threads.clear()
        for _ in range(20):
            manager.push("q", durable=True)
    assert threading.main_thread() not in threads


def test_long_queues_and_their_data_stay_in_memory(path, monkeypatch):
    force_backlog_to_disk(monkeypatch.setattr)
    storage = TableStorage(path)
    storage.read = storage.scan = None
    for _ in range(2):
        with QueueManager(storage) as manager:
            manager.push_batch("q", [("n", n) for n in range(9)])
            assert [job.data for job in manager.pull_batch("q", 5)] == [0, 1, 2, 3, 4]


@pytest.mark.parametrize("size", [1, 9000])
def test_archived_jobs_are_read_retried_and_deleted_with_all_their_rows(path, size):
    def handler(job):
        return bunqueue_py.steps.run("once", lambda: job.data * 2)

    with Harness(TableStorage(path), config=ARCHIVE) as harness:
        manager = harness.manager
        jobs = [manager.push("q", letter * size) for letter in "ab"]
        with harness.worker("q", handler):
            harness.run_until_idle()
        harness.crash_and_restart()
        assert manager.get_job(jobs[0].id).data == "a" * size
        assert manager.get_result(jobs[0].id) == "aa" * size
        assert manager.get_job("\udc80\0") is manager.get_result("\udc80\0") is None
        assert len(manager.job_steps(jobs[1].id)) == 1
        manager.retry(jobs[0].id)
        assert [row.key for row in rows_in(path, "result")] == [jobs[1].id]
        manager.remove(jobs[0].id)
        bunqueue_py.Queue("q", manager).clean(0, state="completed")
    assert [rows_in(path, kind) for kind in ("job", "data", "result", "step")] == [[]] * 4


@pytest.mark.parametrize("background", [True, False])
def test_a_failing_storage_is_reported_and_the_changes_are_committed_later(path, background):
    def fail(*arguments):
        raise ConnectionResetError("the server is gone")

    storage = TableStorage(path)
    with QueueManager(storage, config=ARCHIVE, background=background) as manager:
        storage.commit = storage.read = fail
        with pytest.raises(StorageError, match="writing failed with ConnectionReset") as caught:
            manager.push("q")
        assert caught.value.accepted
        with pytest.raises(StorageError, match="was refused"):
            manager.push("q")
        with pytest.raises(StorageError, match="reading failed with ConnectionReset"):
            manager.get_job("unknown")
        assert "the server is gone" in manager.health().storage.error
        del storage.commit, storage.read
        manager.flush()
        until(lambda: manager.health().storage.error is None, "writing works", TIMEOUT)
    assert len(rows_in(path, "job")) == 1


@pytest.mark.parametrize("method", ["commit", "close"])
def test_a_failure_at_the_opening_or_the_close_is_reported_and_frees_the_storage(path, method):
    def fail(*arguments):
        getattr(TableStorage, method)(storage, *arguments)
        raise ConnectionResetError

    storage = TableStorage(path)
    setattr(storage, method, fail)
    with pytest.raises(StorageError, match="ConnectionResetError"):
        QueueManager(storage).close()
    QueueManager(TableStorage(path)).close()


def test_another_serializer_a_newer_release_and_changed_bytes_are_refused(path):
    QueueManager(TableStorage(path)).close()
    config = ManagerConfig(serializer=PickleSerializer(allow_unsafe=True))
    with pytest.raises(StorageError, match="written with the serializer 'json'"):
        QueueManager(TableStorage(path), config=config)
    (row,) = rows_in(path, "opening")
    set_body(path, "opening", bytes([base.ROW_VERSION + 1]) + row.body[1:])
    with pytest.raises(StorageError, match="newer release"):
        QueueManager(TableStorage(path))
    set_body(path, "opening", row.body[:-1])
    with pytest.raises(StorageCorruptError, match="as it was given"):
        QueueManager(TableStorage(path))


@pytest.mark.parametrize("damage", ["UPDATE rows SET body = x'01' WHERE kind = 'job'", None])
def test_a_damaged_job_becomes_a_dead_letter_and_a_damaged_setting_is_skipped(path, caplog, damage):
    with QueueManager(TableStorage(path)) as manager:
        job = manager.push("q", "kept")
        manager.pause("q")
    set_body(path, "queue", b"")
    with closing(sqlite3.connect(path)) as db, db:
        db.execute(damage or "DELETE FROM rows WHERE kind = 'data'")
    with caplog.at_level(logging.ERROR), QueueManager(TableStorage(path)) as manager:
        assert not manager.is_paused("q")
        assert manager.counts("q").failed == 1
        assert not damage or manager.get_job(job.id).data == "kept"
    assert "'queue' of 'q' cannot be parsed" in caplog.text


def test_the_next_opening_knows_whether_the_manager_has_closed(path):
    def was_clean(manager):
        return manager.backend.state.writer.session.recovered.clean

    with Harness(TableStorage(path)) as harness:
        assert was_clean(harness.manager)
        harness.crash_and_restart()
        assert not was_clean(harness.manager)
    with QueueManager(TableStorage(path)) as manager:
        assert was_clean(manager)


def test_a_storage_may_limit_the_length_of_a_body(path):
    storage = TableStorage(path)
    storage.max_value_bytes = 1000
    with pytest.raises(ValidationError, match="max_data_bytes must be at most 1,000"):
        QueueManager(storage)


LONG_NAME = "Акционерное общество " * 6


def test_a_long_name_gets_a_short_key_also_in_a_row_of_version_1(path):
    def is_paused():
        with QueueManager(TableStorage(path)) as manager:
            return Queue("mail", manager).groups[LONG_NAME].is_paused

    with QueueManager(TableStorage(path)) as manager:
        Queue("mail", manager).groups[LONG_NAME].pause()
    (row,) = rows_in(path, "group")
    assert (len(row.key) <= base.MAX_KEY_LENGTH, is_paused()) == (True, True)

    _, key, value = base.decoded_metadata(row)
    body = b"\1" + base.encoded_metadata("group", "", base.json_of(value)).body[1:]
    with closing(sqlite3.connect(path)) as db, db:
        update = "UPDATE rows SET key = ?, body = ? WHERE kind = 'group'"
        db.execute(update, (base.escaped(key), body))
    assert [is_paused(), is_paused()] == [True, True]
    assert [each.key for each in rows_in(path, "group")] == [row.key]


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda row: row._replace(key=row.key[:100]), r"the row \('step', .* is missing"),
        (lambda row: row._replace(queue=row.queue[:255]), r"the field 'queue': .* length 256"),
        (lambda row: row._replace(body=memoryview(row.body)), "the type of the field 'body'"),
    ],
)
def test_the_contract_names_what_a_storage_has_changed(tmp_path, change, message):
    class Changing(TableStorage):
        def open(self, serializer, clock):
            return map(change, super().open(serializer, clock))

    contract = StorageContract()
    contract.make_storage = lambda folder: Changing(folder / "rows.db")
    with pytest.raises(AssertionError, match=message):
        contract.test_the_longest_and_the_most_unusual_names_are_kept(tmp_path)
