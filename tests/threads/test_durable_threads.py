"""Durable calls of many threads share commits, and none returns before its own commit."""

from __future__ import annotations

import threading
import time
import types
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    JobState,
    ManagerClosedError,
    QueueManager,
    SqliteStorage,
    StorageError,
    Worker,
)
from bunqueue_py.core.memory.ops import pull
from tests.support.faulty_disk import Disk, on_disk
from tests.support.internals import memory_engine
from tests.threads.interruption import PACKAGE, Trap

THREADS = 16
HOUR = 3600
COMPLETED = 3
"""The state of a completed job in the file."""


def together(what: Callable[[int], Any], number: int = THREADS) -> list[threading.Thread]:
    threads = [threading.Thread(target=what, args=(i,)) for i in range(number)]
    for thread in threads:
        thread.start()
    return threads


def joined(threads: list[threading.Thread]) -> None:
    for thread in threads:
        thread.join(60)
        assert not thread.is_alive()


def waiting(manager: QueueManager, number: int) -> None:
    """Waits until that number of calls waits for a commit."""
    coordinator = memory_engine(manager).state.writer._coordinator
    pause = threading.Event()
    for _ in range(6000):
        if len(coordinator._waits) >= number:
            return
        pause.wait(0.01)
    raise AssertionError(f"only {len(coordinator._waits)} of {number} wait")


def stall_writer(manager: QueueManager, disk: Disk) -> None:
    """Stops the disk in a commit of the writer, so that no call writes a commit itself. The
    storage needs a long `max_lag`, or calls would be throttled before they wait for a commit."""
    disk.gate.clear()
    manager.pause("other")
    assert disk.reached.wait(60)


def test_concurrent_durable_pushes_share_a_commit(disk: Disk, tmp_path: Path) -> None:
    with QueueManager(SqliteStorage(tmp_path / "jobs.db", max_lag=HOUR)) as manager:
        manager.push("warm", durable=True)
        before = memory_engine(manager).state.writer.health().commits
        stall_writer(manager, disk)
        threads = together(lambda i: manager.push("q", i, durable=True))
        waiting(manager, THREADS)
        assert all(thread.is_alive() for thread in threads)
        disk.gate.set()
        joined(threads)
        # One commit was already running when the calls arrived, and one more serves all of them.
        assert memory_engine(manager).state.writer.health().commits <= before + 2
        assert len(on_disk(tmp_path / "jobs.db")) == THREADS + 1


@pytest.mark.slow
def test_continuous_durable_pushes_need_far_fewer_commits_than_pushes(
    disk: Disk, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Make each commit slow. Calls share a commit only if they arrive during the previous one, and a
    # commit to a RAM disk takes almost no time.
    monkeypatch.setattr(disk, "begin_commit", lambda: time.sleep(0.02))
    path = tmp_path / "jobs.db"
    each = 25
    missing: list[str] = []
    with QueueManager(SqliteStorage(path, flush_interval=HOUR, max_lag=HOUR)) as manager:

        def push(i: int) -> None:
            for n in range(each):
                job = manager.push(f"q{i}", n, durable=True)
                if n % 5 == 0 and job.id not in on_disk(path):
                    missing.append(job.id)

        joined(together(push))
        assert not missing
        commits = memory_engine(manager).state.writer.health().commits
        assert commits <= THREADS * each / 3, commits


def test_concurrent_durable_acks_share_a_commit(disk: Disk, tmp_path: Path) -> None:
    with QueueManager(SqliteStorage(tmp_path / "jobs.db", max_lag=HOUR)) as manager:
        manager.push_batch("q", [("n", i) for i in range(3)])
        jobs = [manager.push("d", i, durable=True) for i in range(THREADS)]
        held = manager.pull_batch("d", THREADS)
        manager.flush()
        before = memory_engine(manager).state.writer.health().commits
        stall_writer(manager, disk)
        threads = together(lambda i: manager.ack(held[i], i))
        waiting(manager, THREADS)
        disk.gate.set()
        joined(threads)
        assert memory_engine(manager).state.writer.health().commits <= before + 2
        states = on_disk(tmp_path / "jobs.db")
        assert {states[job.id] for job in jobs} == {COMPLETED}


def test_a_failed_commit_raises_in_all_waiting_threads_but_their_jobs_are_accepted(
    disk: Disk, tmp_path: Path
) -> None:
    path = tmp_path / "jobs.db"
    with QueueManager(SqliteStorage(path, max_lag=HOUR)) as manager:
        errors: list[StorageError] = []

        def push(i: int) -> None:
            try:
                manager.push("q", i, durable=True)
            except StorageError as error:
                errors.append(error)

        stall_writer(manager, disk)
        threads = together(push)
        waiting(manager, THREADS)
        disk.fail()
        disk.gate.set()
        joined(threads)
        assert len(errors) == THREADS
        accepted = {error.job_id for error in errors if error.accepted}
        assert accepted == {job.id for job in manager.get_jobs("q", [JobState.WAITING])}
        disk.mend()
        manager.flush()
        assert accepted == on_disk(path).keys()


def test_every_durable_push_that_waits_during_close_returns_or_raises_correctly(
    disk: Disk, tmp_path: Path
) -> None:
    path = tmp_path / "jobs.db"
    manager = QueueManager(SqliteStorage(path, max_lag=HOUR))
    kept: list[str] = []
    refused: list[int] = []

    def push(i: int) -> None:
        try:
            kept.append(manager.push("q", i, durable=True).id)
        except ManagerClosedError:
            refused.append(i)

    stall_writer(manager, disk)
    threads = together(push)
    waiting(manager, THREADS)
    closer = threading.Thread(target=manager.close)
    closer.start()
    disk.gate.set()
    joined([closer, *threads])
    assert len(kept) + len(refused) == THREADS
    assert on_disk(path).keys() == set(kept)


def test_any_mix_of_durable_jobs_run_by_workers_is_saved_to_disk(
    disk: Disk, tmp_path: Path
) -> None:
    path = tmp_path / "jobs.db"
    with QueueManager(SqliteStorage(path, max_lag=HOUR)) as manager:
        done: list[str] = []
        told_early: list[str] = []

        def tell(job: Any, result: Any) -> None:
            if job.data and on_disk(path).get(job.id) != COMPLETED:
                told_early.append(job.id)
            done.append(job.id)

        worker = Worker("q", lambda job: job.data, manager=manager, concurrency=4, prefetch=8)
        worker.on("completed", tell)
        with worker:
            together_pushed = together(
                lambda i: [manager.push("q", n % 2, durable=bool(n % 2)) for n in range(6)], 4
            )
            joined(together_pushed)
            manager.wait_until_empty("q", 60)
        assert len(done) == 24
        assert not told_early


def test_a_slow_disk_refuses_no_job(
    disk: Disk, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bunqueue_py.core.writer.MAX_UNWRITTEN", 20)
    storage = SqliteStorage(tmp_path / "jobs.db", max_lag=HOUR)
    with QueueManager(storage) as manager:

        def split(job: Any) -> None:
            manager.push_batch("parts", [("part", n) for n in range(30)])
            manager.push("parts")

        disk.gate.clear()
        try:
            with Worker("whole", split, manager=manager):
                manager.push("whole", attempts=1).result(60)
            manager.push("parts")
        finally:
            disk.gate.set()
        manager.flush()
        assert manager.counts("parts").waiting == 32


def test_a_lone_durable_call_commits_on_its_own_thread(disk: Disk, tmp_path: Path) -> None:
    path, threads = tmp_path / "jobs.db", set()
    with QueueManager(SqliteStorage(path, flush_interval=HOUR, max_lag=HOUR)) as manager:
        manager.push("q", durable=True)
        disk.fails = lambda: threads.add(threading.current_thread())
        assert manager.push("q", "x" * 10_000, durable=True).id in on_disk(path)
        assert threads == {threading.current_thread()}


@pytest.mark.slow
def test_the_writer_takes_over_a_commit_that_ctrl_c_stops_at_any_line(tmp_path: Path) -> None:
    path = tmp_path / "jobs.db"
    places = ("sqlite", "core/storage", "core/session", "core/writer", "core/commit_coordinator")
    swept = tuple(str(Path(PACKAGE, place)) for place in places)
    with QueueManager(SqliteStorage(path, flush_interval=0.002)) as manager:
        stopped_in = set()
        for at in range(1, 10_000):
            with suppress(KeyboardInterrupt), Trap(at, KeyboardInterrupt, swept) as trap:
                manager.push("q", "x" * 10_000, durable=True)
            added = manager.counts("q").waiting
            manager.flush(30)
            assert len(on_disk(path)) == added, trap.hit
            if trap.hit is not None:
                stopped_in.add(trap.hit.split()[-1])
            # The trap can also miss because the writer thread committed first. So a miss ends the
            # loop only after the trap has interrupted `succeeded`, near the end of a commit.
            elif "(succeeded)" in stopped_in:
                break
        assert "(succeeded)" in stopped_in
        assert manager.health().ok


class Shutdown(Exception):
    """What an application's signal handler raises."""


@pytest.mark.parametrize("error", [Shutdown, TimeoutError])
@pytest.mark.parametrize(
    ("statement", "background"),
    [("COMMIT", True), ("COMMIT", False), ("PRAGMA wal_checkpoint", True)],
)
def test_the_exception_of_a_signal_handler_in_a_durable_add_reaches_the_program(
    statement: str, error: type[Exception], background: bool, disk: Disk, tmp_path: Path
) -> None:
    path = tmp_path / "jobs.db"
    storage = SqliteStorage(path, flush_interval=HOUR, max_lag=HOUR)
    with QueueManager(storage, background=background) as manager:
        interrupt(disk, {statement: error})
        with pytest.raises(error):
            add_durable_jobs(manager)
        assert manager.health().ok
        manager.push("q", durable=True)
        assert len(on_disk(path)) == manager.counts("q").waiting


def test_a_second_signal_during_the_rollback_does_not_fail_the_next_add(
    disk: Disk, tmp_path: Path
) -> None:
    path = tmp_path / "jobs.db"
    with QueueManager(SqliteStorage(path, flush_interval=HOUR, max_lag=HOUR)) as manager:
        interrupt(disk, {"COMMIT": KeyboardInterrupt, "ROLLBACK": SystemExit})
        with pytest.raises(SystemExit):
            add_durable_jobs(manager)
        manager.push("q", durable=True)
        assert len(on_disk(path)) == manager.counts("q").waiting


def add_durable_jobs(manager: QueueManager) -> None:
    for _ in range(1000):
        manager.push("q", "x" * 10_000, durable=True)


def interrupt(disk: Disk, errors: dict[str, type[BaseException]]) -> None:
    """Raises each error once, on the main thread, before the statement that begins like its key."""
    execute = disk.connection.execute

    def interrupted(text: str, *parameters: Any) -> Any:
        for beginning in list(errors):
            if text.startswith(beginning) and threading.current_thread() is threading.main_thread():
                raise errors.pop(beginning)
        return execute(text, *parameters)

    disk.connection.execute = interrupted


def test_a_commit_requeues_the_job_of_an_abandoned_coroutine_without_waiting_for_itself(
    tmp_path: Path,
) -> None:
    @types.coroutine
    def never_ends(call: object) -> Any:
        yield

    with QueueManager(tmp_path / "jobs.db", background=False) as manager:
        manager.push("q")
        state, jobs = memory_engine(manager).state, manager.pull_batch("q", 1)
        coroutine = pull._prepare_to_run_async(state, state.queues["q"], jobs, never_ends)
        coroutine.send(None)
        coroutine.close()
        memory_engine(manager).state.writer.step()
        assert manager.health().ok
        assert manager.counts("q").waiting == 1


@pytest.mark.slow
def test_many_small_commits_overwrite_a_short_log(tmp_path: Path) -> None:
    with QueueManager(tmp_path / "jobs.db") as manager:
        for _ in range(300):
            manager.push("q", durable=True)
        assert (tmp_path / "jobs.db-wal").stat().st_size < 1_500_000
