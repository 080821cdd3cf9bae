"""A manager and its file: paths, backup, verify, the read-only view, the default manager."""

from __future__ import annotations

import errno
import gc
import os
import subprocess
import sys
import textwrap
import threading
import traceback
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from bunqueue_py import (
    Ack,
    JobSpec,
    JobState,
    ManagerClosedError,
    ManagerConfig,
    MemoryStorage,
    Queue,
    QueueManager,
    Report,
    SerializationError,
    SqliteStorage,
    StorageError,
    StorageLockedError,
    Tasks,
    ValidationError,
    configure,
)
from bunqueue_py.testing import Harness
from tests.support.internals import memory_engine
from tests.support.journal import never_committing


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "jobs.db"


def opened(storage: Any) -> QueueManager:
    return QueueManager(storage, background=False)


# -- paths -----------------------------------------------------------------------------------------


@pytest.mark.parametrize("made", [str, Path, os.fsencode, SqliteStorage])
def test_the_file_can_be_given_as_text_as_path_or_as_storage(path: Path, made: Any) -> None:
    with opened(made(str(path))) as manager:
        manager.push("q", 1)
        assert repr(str(path)) in repr(manager)
    with opened(path) as manager:
        assert manager.pull("q").data == 1


def test_two_managers_cannot_use_the_same_file_or_storage(path: Path) -> None:
    storage = SqliteStorage(path)
    with opened(storage):
        for second in (storage, path):
            with pytest.raises(StorageLockedError):
                opened(second)
    with opened(storage), opened(None):
        pass


@pytest.mark.parametrize("runs", [True, False])
def test_opening_a_file_leaves_the_garbage_collector_as_it_was(path: Path, runs: bool) -> None:
    before = gc.isenabled()
    try:
        (gc.enable if runs else gc.disable)()
        with opened(path):
            assert gc.isenabled() is runs
    finally:
        (gc.enable if before else gc.disable)()


def test_the_garbage_collector_does_not_run_while_jobs_are_read(path: Path) -> None:
    with opened(path) as manager:
        manager.push_batch("q", [("n", 1)] * 5000)
    phases: list[str] = []
    thresholds = gc.get_threshold()
    # Unless it is paused, the collector now runs after every 100 new objects.
    gc.set_threshold(100)
    gc.callbacks.append(lambda phase, _: phases.append(phase))
    try:
        manager = opened(path)
    finally:
        gc.callbacks.pop()
        gc.set_threshold(*thresholds)
    manager.close()
    assert phases.count("start") < 25


@pytest.mark.posix
def test_a_file_whose_lock_file_was_deleted_still_accepts_only_one_manager(path: Path) -> None:
    lock = path.with_name("jobs.db.lock")
    with opened(path) as first:
        lock.unlink()
        with pytest.raises(StorageLockedError, match="a file serves one manager at a time"):
            opened(path)
        job = first.push("q", 1)
        first.flush()
        assert first.health().ok
    with opened(path) as second:
        assert second.pull("q").id == job.id
    assert not lock.exists()


@pytest.mark.slow
@pytest.mark.posix
def test_an_idle_manager_notices_that_another_manager_took_its_file(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    import fcntl

    # Check the ownership more often. By default, an idle manager checks it only once a minute.
    monkeypatch.setattr("bunqueue_py.core.writer._GUARD_IDLE", 0.1)
    manager = QueueManager(path)
    lock = path.with_name("jobs.db.lock")
    # Take only the lock file, as an older release does. Replace it atomically, so that the manager
    # never finds it missing or unlocked.
    with open(path.with_name("other.lock"), "w") as other:
        fcntl.flock(other, fcntl.LOCK_EX)
        os.replace(other.name, lock)
        pause = threading.Event()
        for _ in range(600):
            if not manager.health().ok:
                break
            pause.wait(0.1)
        assert "two managers have the database open" in manager.health().problems[0]
        with pytest.raises(StorageError, match="two managers"):
            manager.push("q", durable=True)
    manager.flush()
    assert manager.health().ok
    manager.close()


def test_a_missing_folder_is_named(tmp_path: Path) -> None:
    with pytest.raises(StorageError, match="no-such-folder"):
        opened(tmp_path / "no-such-folder" / "jobs.db")


ADDRESS = "mysql://ann:secret@db/x"


@pytest.mark.parametrize(
    "use",
    [
        QueueManager,
        SqliteStorage,
        configure,
        QueueManager.open_readonly,
        Harness,
        lambda given: SqliteStorage("jobs.db").backup(given),
        lambda given: SqliteStorage("jobs.db").verify(given),
    ],
)
@pytest.mark.parametrize(
    "given",
    [
        ADDRESS,
        Path(ADDRESS),
        Path("/app", ADDRESS),
        ADDRESS.encode(),
        f"DATABASE_URL={ADDRESS}",
        ADDRESS + "\0",
        ADDRESS + "\ud800",
    ],
)
def test_a_server_url_is_refused_without_showing_its_password(use: Any, given: Any) -> None:
    with pytest.raises(ValidationError, match="not an address") as caught:
        use(given)
    reported = "".join(traceback.format_exception_only(caught.type, caught.value))
    assert "secret" not in reported
    assert caught.value.__cause__ is caught.value.__context__ is None


@pytest.mark.posix
@pytest.mark.parametrize("folder", ["mail:/ann@example.com", "mail:", "a:b"])
def test_a_folder_whose_name_looks_like_a_url_is_accepted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, folder: str
) -> None:
    (tmp_path / folder).mkdir(parents=True)
    monkeypatch.chdir(tmp_path)
    for place in (Path(folder, "1.db"), tmp_path / folder / "2.db", f"{tmp_path}/{folder}//3.db"):
        with QueueManager(place) as manager:
            manager.push("q")
    assert len(list(Path(folder).glob("?.db"))) == 3


@pytest.mark.parametrize("given", [[ADDRESS], {"url": ADDRESS}])
def test_an_invalid_storage_is_refused_without_showing_a_password(given: Any) -> None:
    with pytest.raises(ValidationError, match="storage must be") as caught:
        QueueManager(given)
    assert "secret" not in str(caught.value)


@pytest.mark.parametrize(
    ("url", "hint"),
    [
        ("sqlite:///jobs.db", "write 'jobs.db'"),
        ("sqlite:////var/jobs.db?timeout=5", "write '/var/jobs.db'"),
        ("sqlite+pysqlite:///jobs.db", "write 'jobs.db'"),
        ("file:///var/jobs.db", "write '/var/jobs.db'"),
        ("sqlite://", "None keeps jobs in memory"),
        ("sqlite:///:memory:", "None keeps jobs in memory"),
    ],
)
def test_the_error_for_a_file_url_names_its_path(url: str, hint: str) -> None:
    with pytest.raises(ValidationError, match=f"must be a path, not a URL .*: {hint}"):
        QueueManager(url)


# -- backup ----------------------------------------------------------------------------------------


def test_a_max_data_bytes_too_large_for_sqlite_is_refused_and_creates_no_file(
    path: Path,
) -> None:
    too_much = ManagerConfig(max_data_bytes=1_000_000_001)
    with pytest.raises(ValidationError, match="max_data_bytes must be at most 1,000,000,000 on"):
        QueueManager(path, config=too_much)
    assert not path.exists()
    with QueueManager(path, config=ManagerConfig(max_data_bytes=1_000_000_000)) as manager:
        manager.push("q", 1)
    with QueueManager(config=too_much) as manager:
        manager.push("q", 1)


class Zeros:
    """Encodes a number as that many bytes, which take no memory until they are read."""

    name = "zeros"

    def dumps(self, value: int) -> bytes:
        return bytes(value)

    def loads(self, data: bytes) -> int:
        return len(data)


@pytest.mark.parametrize("too_long", [999_999_968, 1_000_000_000])
def test_a_payload_too_long_for_sqlite_is_refused_and_affects_no_other_job(
    path: Path, too_long: int
) -> None:
    config = ManagerConfig(serializer=Zeros(), max_data_bytes=1_000_000_000)
    with QueueManager(path, config=config) as manager:
        held = manager.push_batch("q", [("n", 1), ("n", 1), ("n", 1)])
        for add in (
            lambda n: manager.push("q", n),
            lambda n: manager.push("q", n, custom_id="a"),
            lambda n: manager.push_batch("q", [("n", n)]),
            lambda n: manager.update_data(held[2], n),
            lambda n: Queue("q", manager).schedulers.upsert("s", every=60, job=JobSpec("n", n)),
        ):
            with pytest.raises(SerializationError, match="the limit max_data_bytes is"):
                add(too_long)
        first, second, third = manager.pull_batch("q", 3)
        manager.ack(first, too_long)
        manager.ack_batch([Ack(second, too_long)])
        for job in (first, second):
            with pytest.raises(SerializationError, match="the limit max_data_bytes is"):
                job.result()
        manager.ack(third)
        manager.flush()


def test_the_payload_of_a_schedule_has_a_lower_bound_on_a_file(path: Path) -> None:
    config = ManagerConfig(serializer=Zeros(), max_data_bytes=1_000_000_000)
    bound = pytest.raises(SerializationError, match="the limit max_data_bytes is 700,000,000")
    with QueueManager(path, config=config) as manager, bound:
        Queue("q", manager).schedulers.upsert("s", every=60, job=JobSpec("n", 750_000_000))


def test_a_backup_has_every_job_accepted_before_it_and_can_be_opened(path: Path) -> None:
    copy = path.with_name("copy.db")
    with opened(path) as manager:
        for n in range(10):
            manager.push("q", n)
        manager.backup(copy)
        manager.push("q", "after")
    with opened(copy) as manager:
        assert [manager.pull("q").data for _ in range(10)] == list(range(10))
        assert manager.pull("q") is None


def test_a_backup_replaces_an_older_one(path: Path) -> None:
    copy = path.with_name("copy.db")
    with opened(path) as manager:
        for n in range(3):
            manager.push("q", n)
            manager.backup(str(copy))
    with opened(copy) as manager:
        assert manager.counts("q").waiting == 3


def test_a_backup_does_not_replace_a_foreign_file(path: Path) -> None:
    target = path.with_name("letters.txt")
    target.write_text("dear Ada")
    with opened(path) as manager, pytest.raises(StorageError, match="not replaced"):
        manager.backup(target)
    assert target.read_text() == "dear Ada"


# -- verify ----------------------------------------------------------------------------------------


def test_verify_counts_every_accepted_job(path: Path) -> None:
    with opened(path) as manager:
        manager.push("q", 1)
        manager.ack(manager.pull("q"), 2)
        manager.push("q", 3)
        report = manager.verify()
    assert isinstance(report, Report)
    assert report.ok, report.problems
    assert report.jobs is not None
    assert (report.jobs.waiting, report.jobs.completed) == (1, 1)


@pytest.mark.parametrize("storage", [None, MemoryStorage()])
def test_a_manager_in_memory_refuses_backup_and_verify(storage: Any, path: Path) -> None:
    with opened(storage) as manager:
        manager.flush()
        for call in (lambda: manager.backup(path), manager.verify):
            with pytest.raises(ValidationError, match=r"has none: open it as"):
                call()
    assert not path.exists()


def test_a_closed_manager_refuses_backup_and_verify(path: Path) -> None:
    with opened(path) as manager:
        pass
    for call in (lambda: manager.backup(f"{path}2"), manager.verify, manager.flush):
        with pytest.raises(ManagerClosedError):
            call()


# -- a view ----------------------------------------------------------------------------------------


def test_open_readonly_works_beside_the_owner(path: Path) -> None:
    with opened(path) as manager:
        job = manager.push("q", {"n": 1})
        manager.flush()
        with QueueManager.open_readonly(path) as view:
            assert view.counts("q").waiting == 1
            assert view.get_job(job.id).data == {"n": 1}  # type: ignore[union-attr]
            with pytest.raises(StorageError):
                view.push("q", 2)
        manager.ack(manager.pull("q"), "done")
        manager.flush()
        with QueueManager.open_readonly(str(path)) as view:
            assert view.get_state(job.id) is JobState.COMPLETED
            assert view.get_result(job.id) == "done"


def test_open_readonly_creates_no_file(path: Path) -> None:
    with pytest.raises(StorageError):
        QueueManager.open_readonly(path)
    assert list(path.parent.iterdir()) == []


# -- the default manager ---------------------------------------------------------------------------


def run(code: str, folder: Path, **environment: str) -> None:
    done = subprocess.run(
        [sys.executable, "-c", textwrap.dedent(code)],
        cwd=folder,
        env={**os.environ, **environment},
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert not done.returncode, done.stdout + done.stderr


@pytest.mark.slow
def test_the_default_manager_opens_the_file_of_the_environment_variable(tmp_path: Path) -> None:
    run(
        "from bunqueue_py import Queue; Queue('q').add('n', 1)",
        tmp_path,
        BUNQUEUE_DATA_PATH="jobs.db",
    )
    run(
        """
        from bunqueue_py import Queue, get_default_manager
        assert Queue("q").counts().waiting == 1
        assert "jobs.db" in repr(get_default_manager())
        """,
        tmp_path,
        BUNQUEUE_DATA_PATH="jobs.db",
    )
    with opened(tmp_path / "jobs.db") as manager:
        assert manager.pull("q").data == 1


@pytest.mark.slow
@pytest.mark.parametrize("wrong", [":memory:", "nowhere/jobs.db", "folder", "letters.txt", "a/"])
def test_an_error_opening_the_default_file_names_the_variable_and_is_raised(
    tmp_path: Path, wrong: str
) -> None:
    (tmp_path / "folder").mkdir()
    (tmp_path / "letters.txt").write_text("dear Ada, " * 1000)
    run(
        """
        from bunqueue_py import BunqueueError, Queue, get_default_manager
        for use in (get_default_manager, lambda: Queue("q").add("n")):
            try:
                use()
            except BunqueueError as error:
                assert str(error).startswith("BUNQUEUE_DATA_PATH: "), error
            else:
                raise AssertionError("it was taken")
        """,
        tmp_path,
        BUNQUEUE_DATA_PATH=wrong,
    )
    assert (tmp_path / "letters.txt").read_text().startswith("dear Ada")


@pytest.mark.slow
def test_a_url_in_the_variable_is_refused_without_showing_its_password(tmp_path: Path) -> None:
    run(
        """
        import traceback
        from bunqueue_py import Queue, ValidationError
        try:
            Queue("q").add("n")
        except ValidationError as error:
            told = "".join(traceback.format_exception(error))
            assert "BUNQUEUE_DATA_PATH: " in told and "secret" not in told, told
        else:
            raise AssertionError("it was taken")
        """,
        tmp_path,
        BUNQUEUE_DATA_PATH=ADDRESS,
    )
    assert list(tmp_path.iterdir()) == []


@pytest.mark.slow
def test_an_empty_variable_is_ignored(tmp_path: Path) -> None:
    run("from bunqueue_py import Queue; Queue('q').add('n')", tmp_path, BUNQUEUE_DATA_PATH="")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.slow
@pytest.mark.parametrize("storage", ['"chosen.db"', 'SqliteStorage("chosen.db")'])
def test_configure_takes_precedence_over_the_variable(tmp_path: Path, storage: str) -> None:
    run(
        f"""
        import os
        from bunqueue_py import Queue, SqliteStorage, ValidationError, configure
        for wrong in (5, ":memory:", SqliteStorage):
            try:
                configure(wrong)
            except ValidationError:
                pass
            else:
                raise AssertionError(wrong)
        configure({storage}, keep_completed=5)
        assert not os.path.exists("chosen.db"), "nothing is opened before the first use"
        Queue("q").add("n")
        """,
        tmp_path,
        BUNQUEUE_DATA_PATH="other.db",
    )
    assert {each.name for each in tmp_path.iterdir()} - {"chosen.db.lock"} == {"chosen.db"}


@pytest.mark.slow
@pytest.mark.usefixtures("unmeasured")
def test_a_python_without_sqlite_supports_only_queues_in_memory(tmp_path: Path) -> None:
    run(
        """
        import sys
        sys.modules["_sqlite3"] = None  # as in a Python built without it
        from bunqueue_py import QueueManager, StorageError, Worker
        with QueueManager() as manager, Worker("q", lambda job: job.data + 1, manager=manager):
            assert manager.push("q", 1).result(20) == 2
        for use in (QueueManager, QueueManager.open_readonly):
            open("jobs.db", "w").close()
            try:
                use("jobs.db")
            except StorageError as error:
                assert "SQLite library of this Python is missing" in str(error), error
            else:
                raise AssertionError("it was taken")
        """,
        tmp_path,
    )


@pytest.mark.parametrize("use", [QueueManager, SqliteStorage, Tasks])
@pytest.mark.parametrize(
    "text",
    [
        "service=shop",
        "sslmode=require password=hunter2",
        " dbname = shop",
        "'password=hunter2 host=/var/run/postgresql'",
        "keepalives=1 password=hunter2",
        "Server=db;Password=hunter2",
        "Data Source=jobs.db",
        "${DATABASE_URL}",
        "${DATA:-/data}/jobs.db",
        "$DATABASE_URL",
        "$(DATABASE_URL)",
        "%DATABASE_URL%",
        "{{ database_url }}",
    ],
)
def test_a_connection_string_or_unexpanded_variable_does_not_become_a_file(
    use: Any, text: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ValidationError, match="looks like") as raised:
        use(text)
    assert "hunter2" not in str(raised.value)
    assert not os.listdir()


def test_files_with_suspicious_names_open_if_they_exist_or_are_clearly_paths(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    os.mkdir("year=2026")
    os.mkdir("user=ann")
    names = ["year=2026/jobs.db", "user=ann/jobs", "./x=y", "a=1 b=2.db", "cost$.db"]
    for name in (*names, "./service=shop", "service=shop", "./${URL}", "${URL}"):
        QueueManager(name).close()
        assert os.path.exists(name)


@pytest.mark.posix
def test_a_file_system_without_locks_is_named(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errno.ENOLCK, "No locks available")

    monkeypatch.setattr("fcntl.flock", refuse)
    with pytest.raises(StorageError, match="local disk"):
        QueueManager(path)


def test_the_events_of_a_manager_can_be_replaced_in_a_test() -> None:
    with QueueManager(background=False) as manager:
        real = manager.events
        with mock.patch.object(manager, "events") as fake:
            assert manager.events is fake
        assert manager.events is real


def test_a_commit_leaves_the_dependents_to_the_call_that_failed_their_job(path: Path) -> None:
    """If the writer took that work, `fail` could return while the dependents still wait."""
    with never_committing(path) as manager:
        dependent = manager.push("q", depends_on=[manager.push("q", attempts=1)])
        job = manager.pull("q")
        shard = memory_engine(manager).state.shards.of("q")
        is_left = []

        def commit_meanwhile() -> None:
            manager.flush()
            is_left.append(bool(shard.after))

        shard.after.append(commit_meanwhile)
        manager.fail(job, "no")
        assert is_left == [True]
        assert dependent.refresh().state == "failed"


@pytest.mark.parametrize("share", [False, True])
def test_a_second_manager_of_one_process_is_told_to_reuse_the_first(
    path: Path, share: bool
) -> None:
    with (
        QueueManager(path),
        pytest.raises(StorageLockedError, match="reuse that manager") as raised,
    ):
        QueueManager(path, share=share)
    assert "share=True" not in str(raised.value)
