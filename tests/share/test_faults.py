"""A shared file whose socket, file or processes fail, and what the owner keeps for others."""

from __future__ import annotations

import asyncio
import gc
import os
import shutil
import socket
import sqlite3
import subprocess
import sys
import threading
import tracemalloc
import weakref
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    JobSpec,
    JsonSerializer,
    ManagerClosedError,
    ManagerConfig,
    Queue,
    QueueManager,
    SerializationError,
    SqliteStorage,
    StorageError,
    StorageLockedError,
    WaitTimeoutError,
    Worker,
)
from bunqueue_py.share import engine, links, server, sockets
from bunqueue_py.share.channel import OwnerSilent
from tests.share.programs import OWNER, Program, address_file, impatient, problems, program
from tests.support import ROOT
from tests.support.faulty_disk import Disk
from tests.support.waiting import TIMEOUT, Gate, until

pytestmark = pytest.mark.slow
on_linux = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")


@pytest.fixture(autouse=True)
def short_periods(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "CHECK_S", 0.05)
    monkeypatch.setattr(links, "WARN_AFTER_S", 0.1)
    monkeypatch.setattr(links, "IDLE_S", 0.05)


@pytest.fixture
def other(path: Path) -> Iterator[Program]:
    """Another process that owns the file."""
    with program(path, OWNER) as started:
        assert started.read() == "open"
        yield started


@pytest.fixture
def owner(path: Path) -> Iterator[QueueManager]:
    with QueueManager(path, share=True) as manager:
        yield manager


@pytest.fixture
def joined(owner: QueueManager, path: Path) -> Iterator[QueueManager]:
    with QueueManager(path, share="join") as manager:
        yield manager


# -- one file, two paths ---------------------------------------------------------------------------


@on_linux
@pytest.mark.parametrize("share", [False, True])
def test_a_second_owner_that_uses_another_path_is_refused(
    other: Program, path: Path, share: bool
) -> None:
    twin = path.with_name("twin.db")
    path.rename(twin)  # This simulates a second mount, which would need privileges.
    with pytest.raises(StorageLockedError, match="Use the same path"):
        QueueManager(twin, share=share)
    other.kill()
    QueueManager(twin, share=share).close()


@on_linux
def test_a_closing_owner_keeps_the_locks_of_other_connections(path: Path) -> None:
    with QueueManager(path):
        reader = sqlite3.connect(path)
        reader.execute("SELECT * FROM jobs").fetchall()
    with program(path, "QueueManager(path).close(); say('closed')") as next_owner:
        assert next_owner.read() == "closed"
    # The last connection deletes the write-ahead log. If the log is still there, the next owner has
    # seen the reader's lock.
    assert os.path.exists(f"{path}-wal")
    reader.close()
    QueueManager(path).close()


@on_linux
@pytest.mark.parametrize("share", [False, True])
def test_a_file_mounted_without_its_folder_is_refused(tmp_path: Path, share: bool) -> None:
    if not shutil.which("unshare") or subprocess.run(["unshare", "-m", "true"]).returncode:
        pytest.skip("needs the right to mount")
    QueueManager(tmp_path / "jobs.db").close()
    (tmp_path / "a b.db").touch()
    code = f"import bunqueue_py as b; b.QueueManager('a b.db', share={share})"
    script = 'mount --bind jobs.db "a b.db" && exec "$0" -c "$1"'
    done = subprocess.run(
        ["unshare", "-m", "sh", "-c", script, sys.executable, code],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
    )
    assert "StorageError" in done.stderr.splitlines()[-1]
    assert "mount the folder" in done.stderr.splitlines()[-1]
    assert sorted(file.name for file in tmp_path.iterdir()) == ["a b.db", "jobs.db"]


# -- Ctrl-C in the constructor ---------------------------------------------------------------------


def interrupt_opening(path: Path) -> QueueManager:
    managers = []

    def interrupt(manager: QueueManager) -> None:
        managers.append(manager)
        raise KeyboardInterrupt

    with pytest.MonkeyPatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr("bunqueue_py.managers.queue_manager.AtExit", interrupt)
        QueueManager(path, share=True)
    return managers[0]


def test_an_owner_that_is_interrupted_while_it_opens_frees_the_file(path: Path) -> None:
    interrupt_opening(path)
    assert not address_file(path).exists()
    QueueManager(path).close()


def test_a_manager_that_is_interrupted_while_it_connects_disconnects_again(
    owner: QueueManager, path: Path
) -> None:
    with pytest.raises(ManagerClosedError):
        interrupt_opening(path).push("q")
    owner.close()
    QueueManager(path).close()


# -- no owner --------------------------------------------------------------------------------------


@pytest.mark.posix
def test_a_takeover_waits_for_a_missing_file_and_creates_none(other: Program, path: Path) -> None:
    away = path.parent / "away"
    away.mkdir()
    names = ["jobs.db-wal", "jobs.db-shm", "jobs.db"]
    with QueueManager(path, share=True) as manager:
        manager.push("q", durable=True)
        with other.frozen():
            for name in names:
                (path.parent / name).rename(away / name)
            other.kill()
        until(lambda: "Put it back" in problems(manager) or path.exists(), "a takeover was tried")
        assert not path.exists()
        with impatient(manager), pytest.raises(StorageError, match="moved away"):
            manager.counts("q")
        for name in names:
            (away / name).rename(path.parent / name)
        assert manager.counts("q").waiting == 1
        assert manager.health().ok


def test_a_takeover_is_tried_again_after_an_unexpected_error(
    other: Program, path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def broken(*args: Any, **options: Any) -> None:
        raise RuntimeError("unexpected")

    with QueueManager(path, share=True) as manager:
        manager.push("q", durable=True)
        with monkeypatch.context() as patch:
            patch.setattr(sqlite3, "connect", broken)
            other.kill()
            until(lambda: "unexpected" in problems(manager), "a takeover has failed")
        assert manager.counts("q").waiting == 1


@pytest.mark.posix
def test_a_recreated_lock_file_still_counts_the_connected_processes(
    owner: QueueManager, joined: QueueManager, path: Path
) -> None:
    lock = Path(f"{path}.lock")
    before = lock.read_text()
    lock.unlink()

    def is_back() -> bool:
        owner.push("q", durable=True)
        return lock.exists() and bool(lock.read_text())

    until(is_back, "the lock file is back")
    assert lock.read_text() == before


def test_health_is_not_ok_without_a_responsive_owner(
    other: Program, path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with QueueManager(path, share="join") as manager:
        with monkeypatch.context() as patch, other.frozen():
            patch.setattr(engine, "HEALTH_S", 0.1)
            report = manager.health()
        assert (report.ok, report.owner) == (False, other.pid)
        assert "does not answer" in report.problems[0]
        until(lambda: manager.health().ok, "the owner answers")
        other.kill()
        monkeypatch.setattr(engine, "HEALTH_S", 0.1)
        until(lambda: "has finished loading" in problems(manager), "the owner is missed")


@pytest.mark.posix
def test_an_add_that_a_frozen_owner_never_answers_goes_to_the_next_owner(
    other: Program, path: Path
) -> None:
    with QueueManager(path, share=True) as manager:
        manager.counts("q")  # This opens the connection on which the add is sent.
        with other.frozen():
            with impatient(manager), pytest.raises(StorageError, match="as soon as"):
                manager.push("q")
            other.kill()
        assert manager.counts("q").waiting == 1


def test_close_reports_that_a_frozen_owner_may_not_have_written_the_last_changes(
    other: Program, path: Path
) -> None:
    with QueueManager(path, share="join") as manager:
        manager.push("q")
        with other.frozen(), impatient(manager), pytest.raises(StorageError) as caught:
            manager.close()
    assert "may not be on disk" in str(caught.value)
    assert caught.value.accepted


def test_a_call_that_is_refused_after_its_caller_gave_up_is_logged(
    other: Program, path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with QueueManager(path, share="join") as manager:
        with other.frozen(), impatient(manager), pytest.raises(StorageError, match="as soon as"):
            manager.push("q", depends_on=["no such job"])
        until(lambda: "no such job" in caplog.text, "the refusal is logged")


@pytest.mark.posix
def test_connecting_gives_up_if_the_backlog_of_a_frozen_owner_is_full(path: Path) -> None:
    with program(path, f"import socket; socket.SOMAXCONN = 1; {OWNER}") as other:
        assert other.read() == "open"
        with other.frozen(), ExitStack() as waiting:
            for _ in range(5):
                one = waiting.enter_context(socket.socket(socket.AF_UNIX))
                one.setblocking(False)
                with sockets._address(f"{path}.sock") as address:
                    one.connect_ex(address)
            with pytest.raises(StorageLockedError):
                QueueManager(SqliteStorage(path, answer_timeout=0.1, lock_timeout=1), share="join")


@on_linux
def test_an_owner_that_does_not_ignore_sigpipe_survives_a_lost_peer(path: Path) -> None:
    code = f"import signal; signal.signal(signal.SIGPIPE, signal.SIG_DFL); {OWNER}"
    with program(path, code) as other:
        assert other.read() == "open"
        with QueueManager(path, share="join") as manager:
            manager.counts("q")
            with other.frozen(), impatient(manager), pytest.raises(StorageError):
                manager.counts("q")  # closes the connection before the owner can reply
            assert manager.push("q", 1, durable=True).data == 1


# -- a disk that fails -----------------------------------------------------------------------------


def fill_journal(manager: QueueManager) -> StorageError:
    """Adds jobs to the queue `filler` until an add raises, and returns that error."""
    with pytest.raises(StorageError, match=r"journal cannot save it.*disk I/O") as caught:
        for _ in range(100):
            manager.push("filler", "x" * 100_000)
    return caught.value


def test_changes_are_refused_while_the_disk_fails_and_the_journal_is_full(
    disk: Disk, owner: QueueManager, joined: QueueManager
) -> None:
    disk.fail()
    job = joined.push("q")  # This push succeeds, since the journal is not full yet.
    first = fill_journal(joined)
    assert first.accepted
    assert joined.get_job(first.job_id) is not None
    before = joined.counts("filler")
    for call in (joined.push, joined.pause, joined.drain, joined.pull):
        with pytest.raises(StorageError, match="was refused") as caught:
            call("filler")
        assert not caught.value.accepted
    assert (joined.counts("filler"), joined.is_paused("filler")) == (before, False)
    with pytest.raises(StorageError, match="not everything is on disk"):
        joined.flush()
    disk.mend()
    joined.flush()
    assert joined.pull("q") == job


def test_a_partly_refused_batch_reports_that_its_accepted_jobs_are_only_in_memory(
    disk: Disk, joined: QueueManager
) -> None:
    disk.fail()
    too_much_for_the_journal = [JobSpec("job", "x" * 100_000)] * 100
    with pytest.raises(StorageError, match="only in memory") as caught:
        joined.push_batch("q", [*too_much_for_the_journal, JobSpec("job", depends_on=["unknown"])])
    disk.mend()
    assert caught.value.accepted
    joined.flush()
    assert joined.counts("q").waiting == 100
    assert joined.verify().ok


def test_a_claim_that_cannot_be_logged_is_undone(
    disk: Disk, owner: QueueManager, joined: QueueManager
) -> None:
    with ThreadPoolExecutor(1) as pool:
        waits = pool.submit(joined.pull, "q", TIMEOUT)
        until(lambda: owner.backend.others_wait("q"), "the claim waits")
        disk.fail()
        with pytest.raises(StorageError, match="only in memory") as caught:
            owner.push("q", "x" * 2_000_000)  # This job does not fit into the journal.
        job = owner.get_job(caught.value.job_id)
        with pytest.raises(StorageError, match="was refused"):
            waits.result()
    assert (job.refresh().state, job.attempts_made) == ("waiting", 0)
    disk.mend()


@pytest.mark.parametrize("on_loop", [False, True])
def test_a_worker_reports_its_job_and_pauses_while_nothing_can_be_logged(
    disk: Disk, owner: QueueManager, joined: QueueManager, on_loop: bool
) -> None:
    gate, errors = Gate(), []

    async def coroutine(job: Any) -> Any:
        return await asyncio.to_thread(gate, job)

    first, second = joined.push("q", 1, attempts=1), joined.push("q", 2, attempts=1, delay=3600)
    with Worker(Queue("q", joined), coroutine if on_loop else gate, concurrency=1) as worker:
        worker.on("error", errors.append)
        gate.await_begun()
        disk.fail()
        owner.promote(second.id)
        fill_journal(joined)
        gate.open.set()
        until(lambda: first.refresh().state == "completed", "the outcome is accepted")
        until(lambda: any("was refused" in str(error) for error in errors), "a claim is refused")
        threading.Event().wait(0.2)
        assert len(errors) < 20
        assert second.refresh().state == "waiting"
        disk.mend()
        owner.flush()
        assert (first.result(TIMEOUT), second.result(TIMEOUT)) == (1, 2)


def test_a_report_that_could_not_be_logged_goes_to_the_next_owner(path: Path) -> None:
    code = """
    import pytest
    from tests.support.faulty_disk import Disk
    disk = Disk(pytest.MonkeyPatch())
    manager = QueueManager(path, share=True); say('open'); input()
    disk.fail(); say('fails'); input()
    """
    with program(path, code, PYTHONPATH=str(ROOT)) as other:
        assert other.read() == "open"
        with QueueManager(path, share=True) as manager:
            job = manager.push("q", attempts=1)
            run = manager.pull("q")
            other.go_on()
            assert other.read() == "fails"
            fill_journal(manager)
            with pytest.raises(StorageError, match="only in memory") as caught:
                manager.ack(run, "done")
            assert caught.value.accepted
            other.kill()
            assert job.result(TIMEOUT) == "done"


def test_an_add_that_was_accepted_during_a_timeout_is_not_refused_for_a_full_journal(
    disk: Disk, owner: QueueManager, joined: QueueManager
) -> None:
    def times_out_once(message: Any, *, waits: float) -> Any:
        del link.call
        raise OwnerSilent("the owner does not answer")

    disk.fail()
    fill_journal(joined)
    link = joined._engine.calls.link
    link.call = times_out_once
    with pytest.raises(StorageError, match="as soon as"):
        joined.push("q")
    until(lambda: owner.counts("q").waiting == 1, "the job is added")
    disk.mend()


# -- the socket ------------------------------------------------------------------------------------


def test_a_deleted_socket_is_created_again_and_no_run_is_lost(
    owner: QueueManager, joined: QueueManager, path: Path
) -> None:
    gate = Gate()
    with Worker(Queue("q", joined), gate):
        job = owner.push("q", 1, attempts=1)
        gate.await_begun()
        until(lambda: _delete(address_file(path)), "the address is deleted")
        with ThreadPoolExecutor(4) as pool:  # Concurrent calls need new connections.
            assert not any(pool.map(lambda _: joined.pull("empty", 0.1), range(4)))
        gate.open.set()
        assert job.result(TIMEOUT) == 1
    QueueManager(path, share="join").close()


def test_health_is_not_ok_while_no_socket_can_be_created(
    owner: QueueManager, path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    place = address_file(path)
    until(lambda: _replace_by_folder(place), "a folder is in the way")
    until(lambda: "cannot connect" in problems(owner), "the fault is reported")
    place.rmdir()
    until(lambda: owner.health().ok, "the socket is back")
    assert [record.levelname for record in caplog.records].count("ERROR") == 1


def _delete(place: Path) -> bool:
    try:
        place.unlink()
    except PermissionError:  # Windows refuses while the owner is reading the file.
        return False
    return True


def _replace_by_folder(place: Path) -> bool:
    try:
        place.unlink()
        place.mkdir()
    except OSError:  # The owner has recreated its address between the two calls.
        return False
    return True


# -- notices ---------------------------------------------------------------------------------------


def test_a_process_that_loses_events_still_gets_the_result_that_it_awaits(
    owner: QueueManager, path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bunqueue_py.core.model.mailbox.BUFFER_SIZE", 10)
    code = """
    import asyncio
    async def main():
        manager = QueueManager(path, share="join")
        manager.events.subscribe(lambda event: None, types="pushed")
        say(await manager.push("mine"))
    asyncio.run(main())
    """
    with program(path, code) as other:
        job = owner.pull("mine", TIMEOUT)
        until(lambda: job.id in owner.backend.watched("mine"), "the job is awaited")
        with other.frozen():
            for _ in range(300):  # These events also fill the socket's buffer.
                owner.push_batch("other", [("job", None)] * 5)
                threading.Event().wait(0.001)
            owner.ack(job, "done")
            owner.push_batch("other", [("job", None)] * 20)
            assert owner.stats().listeners.lost
        assert other.process.wait(TIMEOUT) == 0
        assert other.read() == "done"


def test_awaiting_a_result_that_cannot_be_decoded_raises(owner: QueueManager, path: Path) -> None:
    class Picky(JsonSerializer):
        def __init__(self) -> None:
            super().__init__()
            self.loads = lambda data: 1 / 0  # type: ignore[method-assign]

    async def wait(manager: QueueManager, job_id: str) -> None:
        await asyncio.wait_for(manager.aio.wait_for(job_id), TIMEOUT)

    job = owner.push("q")
    owner.ack(owner.pull("q"), "done")
    config = ManagerConfig(serializer=Picky())
    with (
        QueueManager(path, share="join", config=config) as manager,
        pytest.raises(SerializationError),
    ):
        asyncio.run(wait(manager, job.id))


# -- what is kept for each connection, call and worker ---------------------------------------------


def test_the_owner_ends_the_threads_of_idle_connections(
    owner: QueueManager, joined: QueueManager
) -> None:
    def serving() -> int:
        return sum(thread.name == "bunqueue-share-call" for thread in threading.enumerate())

    with ThreadPoolExecutor(10) as pool:
        pulls = [pool.submit(joined.pull, "q", TIMEOUT) for _ in range(10)]
        until(lambda: serving() > 10, "all threads wait")
        owner.push_batch("q", [("job", None)] * 10)
        assert all(pull.result() for pull in pulls)
    until(lambda: serving() <= 2, "only the notices and one connection for calls are left")
    assert joined.counts("q").active == 10


def growth(call: Callable[[], Any]) -> int:
    """By how many bytes the memory of this process grows each time that the call is repeated. The
    smaller of two measurements leaves out what is allocated only once, such as a new thread."""
    tracemalloc.start()
    try:
        sizes = []
        for _ in range(3):
            call()
            gc.collect()
            sizes.append(tracemalloc.get_traced_memory()[0])
        return min(sizes[1] - sizes[0], sizes[2] - sizes[1])
    finally:
        tracemalloc.stop()


def test_the_owner_discards_an_abandoned_iteration(joined: QueueManager) -> None:
    queue = Queue("q", joined)
    queue.add_bulk([("job", None)] * 500)
    joined.flush()
    assert growth(lambda: [next(queue.iter_jobs()) for _ in range(10)]) < 200_000


def test_the_owner_forgets_the_pulls_of_coroutines(joined: QueueManager) -> None:
    async def pull() -> None:
        for _ in range(300):
            await joined.aio.pull("q", 0.001)

    assert growth(lambda: asyncio.run(pull())) < 40_000


@pytest.mark.parametrize("then", ["awaits another", "closes"])
def test_the_owner_forgets_an_await_that_has_timed_out(
    owner: QueueManager, joined: QueueManager, then: str
) -> None:
    async def give_up(job_id: str) -> None:
        with pytest.raises(WaitTimeoutError):
            await joined.aio.wait_for(job_id, 0.001)

    first, second = owner.push("q"), owner.push("q")
    asyncio.run(give_up(first.id))
    if then == "closes":
        joined.close()
    else:
        asyncio.run(give_up(second.id))
    until(lambda: first.id not in owner.backend.watched("q"), "the owner has forgotten it")


def test_the_owner_drops_a_listener_that_ended_while_the_owner_was_frozen(
    other: Program, path: Path
) -> None:
    with QueueManager(path, share="join") as manager:
        before = manager.stats().listeners
        unsubscribe = manager.events.subscribe(print)
        assert manager.stats().listeners != before
        with other.frozen(), impatient(manager):
            with pytest.raises(StorageError):
                manager.counts("q")  # uses up the only connection
            unsubscribe()
        until(lambda: manager.stats().listeners == before, "the owner has heard of it")


def test_a_connected_manager_forgets_a_closed_worker(joined: QueueManager) -> None:
    handler = Gate()
    handler.open.set()
    with Worker(Queue("q", joined), handler):
        joined.push("q").result(TIMEOUT)
    alive = weakref.ref(handler)
    del handler
    until(lambda: gc.collect() >= 0 and alive() is None, "the handler is freed")
