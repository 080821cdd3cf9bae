"""Jobs and results that are no longer in memory are read from the file."""

from __future__ import annotations

import asyncio
import sqlite3
import threading
from collections.abc import Callable
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from bunqueue_py import (
    Deduplication,
    Job,
    JobNotFoundError,
    JobState,
    JobStateError,
    KeepJobs,
    ManagerConfig,
    Queue,
    QueueManager,
    ResultExpiredError,
    StorageCorruptError,
    StorageError,
)
from bunqueue_py.core.memory.shard.dirty import Dirty
from bunqueue_py.core.reader import Reader
from bunqueue_py.testing import VirtualClock
from tests.support.checks import break_off, check
from tests.support.faulty_disk import Disk
from tests.support.internals import memory_engine

LONG = "x" * 5_000


@pytest.fixture
def path(tmp_path: Path) -> str:
    return str(tmp_path / "jobs.db")


def opened(path: str | None, clock: VirtualClock | None = None, **config: Any) -> QueueManager:
    return QueueManager(
        path, config=ManagerConfig(**config), clock=clock or VirtualClock(), background=False
    )


def finish(manager: QueueManager, data: Any = None, result: Any = None, **options: Any) -> Job:
    job = manager.push("q", data, **options)
    manager.ack(manager.pull("q"), result)
    return job


def on_disk(path: str) -> set[str]:
    with closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as connection:
        return {row[0] for row in connection.execute("SELECT id FROM jobs")}


def archived(manager: QueueManager, data: Any = None, result: Any = None, **options: Any) -> Job:
    """A completed job that only the file has."""
    job = finish(manager, data, result, **options)
    manager.flush()
    finish(manager, "pushes it out")
    assert job.id not in memory_engine(manager).state.index
    return job


# -- results ---------------------------------------------------------------------------------------

READS: dict[str, Callable[[QueueManager, Job], Any]] = {
    "get_result": lambda manager, job: manager.get_result(job.id),
    "wait_for": lambda manager, job: manager.wait_for(job.id, 1),
    "Job.result": lambda manager, job: job.result(1),
    "return_value": lambda manager, job: job.refresh().return_value,
    "await": lambda manager, job: asyncio.run(manager.wait_for_async(job.id)),
}


@pytest.mark.parametrize("read", READS.values(), ids=READS)
@pytest.mark.parametrize("result", [0, "short", LONG])
@pytest.mark.parametrize("written", [False, True])
def test_a_result_evicted_from_memory_is_read_from_the_file(
    path: str, read: Callable[[QueueManager, Job], Any], result: Any, written: bool
) -> None:
    with opened(path, keep_results=0) as manager:
        job = finish(manager, result=result)
        if written:
            manager.flush()
        assert len(memory_engine(manager).state.results) == 0
        assert read(manager, job) == result


@pytest.mark.parametrize("read", READS.values(), ids=READS)
def test_without_a_file_a_kept_job_has_its_result(
    read: Callable[[QueueManager, Job], Any],
) -> None:
    with opened(None, keep_results=0) as manager:
        assert read(manager, finish(manager, result=1)) == 1


@pytest.mark.parametrize("result", [None, 7, LONG])
def test_results_can_be_read_after_a_restart(path: str, result: Any) -> None:
    with opened(path) as manager:
        job = finish(manager, result=result)
    with opened(path) as manager:
        assert manager.get_result(job.id) == result
        assert manager.wait_for(job.id, 0) == result


def test_deleting_a_surplus_job_deletes_its_result_in_the_file(path: str) -> None:
    with opened(path, keep_completed=1, keep_results=0) as manager:
        first = finish(manager, result=LONG)
        manager.flush()
        finish(manager)
        assert manager.get_job(first.id) is None
        for written in (False, True):
            with pytest.raises(ResultExpiredError):
                manager.get_result(first.id)
            if not written:
                manager.flush()
        assert first.id not in on_disk(path)


def test_the_result_of_a_job_that_ran_again_is_the_new_one(path: str) -> None:
    with opened(path, keep_results=0) as manager:
        job = finish(manager, result=LONG)
        manager.flush()
        manager.retry(job.id)
        assert manager.get_result(job.id) is None
        manager.ack(manager.pull("q"), 2)
        assert manager.get_result(job.id) == 2
        manager.flush()
        assert manager.get_result(job.id) == 2


def test_a_failing_read_of_the_file_raises(path: str, monkeypatch: pytest.MonkeyPatch) -> None:
    with opened(path, keep_results=0) as manager:
        job = finish(manager, result=1)
        manager.flush()

        def broken(job_id: str) -> None:
            raise StorageError("the disk is gone")

        monkeypatch.setattr(
            type(memory_engine(manager).state.storage),
            "read",
            lambda self, kind, keys: broken(*keys),
        )
        with pytest.raises(StorageError, match="the disk is gone"):
            manager.get_result(job.id)
        assert manager.get_state(job.id) is JobState.COMPLETED


# -- completed jobs beyond memory ------------------------------------------------------------------

ALL: dict[str, Any] = {"keep_completed": None, "max_completed_bytes": 0}


@pytest.mark.parametrize("size", [10, 5_000])
def test_if_all_jobs_are_kept_an_evicted_job_is_found_in_the_file(path: str, size: int) -> None:
    data, result = "d" * size, "r" * size
    clock = VirtualClock()
    with opened(path, clock, **ALL) as manager:
        job = archived(manager, data, result, priority=3, tags=("a",), custom_id="c")
        for _ in range(2):  # The first round has the job's tombstone, and the second does not.
            found = manager.get_job(job.id)
            assert found is not None
            assert (found.data, found.priority, found.tags) == (data, 3, ("a",))
            assert found.custom_id == "c"
            assert found.finished_at == manager.now
            assert manager.get_state(job.id) is JobState.COMPLETED
            assert manager.get_result(job.id) == result
            assert manager.wait_for(job.id, 0) == result
            assert job.refresh().return_value == result
            memory_engine(manager).state.tombstones._chunks[0].clear()
            memory_engine(manager).state.results.drop(job.id)


def test_a_job_that_is_only_in_the_file_survives_a_restart_and_is_evicted_again(
    path: str,
) -> None:
    with opened(path, **ALL) as manager:
        job = archived(manager, 1, 2)
    with opened(path, **ALL) as manager:
        assert job.id not in memory_engine(manager).state.index
        assert manager.get_job(job.id).data == 1  # type: ignore[union-attr]
        assert manager.get_result(job.id) == 2
    assert job.id in on_disk(path)


def test_lowering_keep_completed_deletes_surplus_jobs_from_the_file(path: str) -> None:
    with opened(path, **ALL) as manager:
        for n in range(20):
            finish(manager, n)
            manager.flush()
        assert len(memory_engine(manager).state.index) < 20
    assert len(on_disk(path)) == 20
    with opened(path, keep_completed=5, max_completed_bytes=1 << 20) as manager:
        manager.flush()
        assert len(on_disk(path)) == 5


@pytest.mark.usefixtures("as_if_journaled")
def test_a_job_is_not_evicted_before_it_is_written(path: str, disk: Disk) -> None:
    with opened(path, **ALL) as manager:
        disk.fail()
        waiting = [finish(manager, n, n) for n in range(10)]
        finish(manager, "more")
        assert all(job.id in memory_engine(manager).state.index for job in waiting)
        disk.mend()
        manager.flush()
        finish(manager, "more")
        assert not any(job.id in memory_engine(manager).state.index for job in waiting)
        assert [manager.get_result(job.id) for job in waiting] == list(range(10))


@pytest.mark.usefixtures("as_if_journaled")
def test_changes_made_while_the_disk_fails_take_precedence_over_the_file(
    path: str, disk: Disk
) -> None:
    with opened(path, **ALL) as manager:
        gone, again = archived(manager, LONG, LONG), archived(manager, LONG, LONG)
        disk.fail()
        manager.remove(gone)
        manager.retry(again)
        for _ in range(2):
            assert manager.get_job(gone.id) is None
            assert manager.get_result(again.id) is None
            assert manager.get_state(again.id) is JobState.WAITING
            disk.mend()
            manager.flush()
        assert on_disk(path) & {gone.id, again.id} == {again.id}


def test_without_a_file_max_completed_bytes_applies_even_if_all_jobs_are_kept() -> None:
    with opened(None, **ALL) as manager:
        job = finish(manager, 1)
        assert manager.get_job(job.id) is None
        with pytest.raises(JobNotFoundError):
            manager.remove(job.id)


def test_a_job_with_its_own_retention_is_deleted_from_the_file_too(path: str) -> None:
    with opened(path, **ALL) as manager:
        job = archived(manager, 1, remove_on_complete=KeepJobs(count=5))
        assert manager.get_job(job.id) is None
        manager.flush()
        assert job.id not in on_disk(path)


def test_counts_and_pages_include_only_jobs_in_memory(path: str) -> None:
    with opened(path, **ALL) as manager:
        job = archived(manager)
        assert manager.counts("q").completed == 1
        assert job.id not in {each.id for each in manager.get_jobs("q", "completed")}
        with QueueManager.open_readonly(path) as view:
            manager.flush()
            assert view.counts("q").completed == 2


def test_remove_deletes_a_job_that_is_only_in_the_file(path: str) -> None:
    with opened(path, **ALL) as manager:
        job = archived(manager, LONG, LONG)
        assert manager.remove(job.id)
        for written in (False, True):
            assert manager.get_job(job.id) is None
            assert manager.get_state(job.id) is JobState.UNKNOWN
            with pytest.raises(JobNotFoundError):
                manager.remove(job.id)
            if not written:
                manager.flush()
        memory_engine(manager).state.tombstones._chunks[0].clear()
        assert manager.get_result(job.id) is None
        check(manager)
    assert job.id not in on_disk(path)
    with closing(sqlite3.connect(path)) as connection:
        for table in ("payloads", "results"):
            assert not connection.execute(
                f"SELECT id FROM {table} WHERE id = ?", (job.id,)
            ).fetchall()


@pytest.mark.parametrize("data", [{"n": 1}, LONG])
def test_retry_runs_a_job_that_is_only_in_the_file(path: str, data: Any) -> None:
    with opened(path, **ALL) as manager:
        job = archived(manager, data, "first", priority=7, custom_id="c")
        assert manager.retry(job.id)
        check(manager)
        assert manager.get_state(job.id) is JobState.PRIORITIZED
        assert manager.get_result(job.id) is None
        again = manager.pull("q")
        assert (again.id, again.data, again.custom_id) == (job.id, data, "c")
        manager.ack(again, "second")
        assert manager.get_result(job.id) == "second"
        manager.flush()
    with opened(path, **ALL) as manager:
        assert manager.get_result(job.id) == "second"


def test_retry_is_refused_while_a_live_job_has_its_custom_id(path: str) -> None:
    with opened(path, **ALL) as manager:
        job = archived(manager, custom_id="c")
        manager.push("q", custom_id="c")
        with pytest.raises(JobStateError, match="custom id"):
            manager.retry(job.id)
        assert job.id not in memory_engine(manager).state.index
        assert manager.get_state(job.id) is JobState.COMPLETED
        check(manager)


CHANGES: dict[str, Callable[[QueueManager, str], Any]] = {
    "promote": lambda manager, job_id: manager.promote(job_id),
    "discard": lambda manager, job_id: manager.discard(job_id),
    "update_data": lambda manager, job_id: manager.update_data(job_id, 2),
    "change_priority": lambda manager, job_id: manager.change_priority(job_id, 2),
    "change_delay": lambda manager, job_id: manager.change_delay(job_id, 2),
}


@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)
def test_calls_for_waiting_jobs_are_refused_for_a_job_that_is_only_in_the_file(
    path: str, change: Callable[[QueueManager, str], Any]
) -> None:
    with opened(path, **ALL) as manager:
        job = archived(manager, 1)
        with pytest.raises(JobStateError, match=r"is completed.*retry"):
            change(manager, job.id)
        with pytest.raises(JobNotFoundError):
            change(manager, "no such job")
        assert manager.get_job(job.id).data == 1  # type: ignore[union-attr]


def test_another_queue_does_not_find_a_job_that_is_only_in_the_file(path: str) -> None:
    with opened(path, **ALL) as manager:
        job = archived(manager)
        for verb in (manager.remove, manager.retry, manager.promote):
            with pytest.raises(JobNotFoundError):
                verb(job.id, "another")
        assert manager.get_state(job.id) is JobState.COMPLETED


@pytest.mark.parametrize("released", [False, True])
def test_a_key_held_by_a_job_that_is_only_in_the_file_can_be_released(
    path: str, released: bool
) -> None:
    key = Deduplication("k", ttl=3600, hold="ttl")
    with opened(path, **ALL) as manager:
        job = archived(manager, LONG, deduplication=key)
        assert manager.push("q", 2, deduplication=key).id == job.id
        found = manager.get_job(job.id)
        assert found is not None
        assert found.data == LONG
        if released:
            Queue("q", manager).deduplication.release("k")
        manager.flush()
        assert manager.get_job(job.id).data == LONG  # type: ignore[union-attr]
    with opened(path, **ALL) as manager:
        assert (manager.push("q", 2, deduplication=key).id == job.id) is not released
        check(manager)


def test_many_threads_that_retry_a_job_from_the_file_run_it_once(path: str) -> None:
    with opened(path, **ALL) as manager:
        job = archived(manager, 1)
        outcomes: list[str] = []

        def retry() -> None:
            try:
                manager.retry(job.id)
                outcomes.append("retried")
            except JobStateError:
                outcomes.append("refused")

        threads = [threading.Thread(target=retry) for _ in range(4)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert sorted(outcomes) == ["refused"] * 3 + ["retried"]
        assert manager.counts("q").waiting == 1
        check(manager)


def test_a_rebuild_keeps_jobs_that_are_only_in_the_file(path: str) -> None:
    with opened(path, **ALL) as manager:
        job = archived(manager, 1, 2)
        break_off(manager)
        manager.push("q")
        manager.flush()
        assert manager.get_result(job.id) == 2
        assert manager.get_state(job.id) is JobState.COMPLETED
        check(manager)


def test_obliterate_includes_jobs_that_are_only_in_the_file(
    path: str,
) -> None:
    clock = VirtualClock()
    with opened(path, clock, **ALL) as manager:
        jobs = [archived(manager, n, LONG) for n in range(5)]
        other = manager.push("other", 1)
        manager.ack(manager.pull("other"), 2)
        manager.flush()
        clock.advance(seconds=1)
        finish(manager)
        assert other.id not in memory_engine(manager).state.index
        manager.remove(jobs[0].id)
        assert manager.obliterate("q") == 10
        assert manager.obliterate("q") == 0
        assert manager.get_state(jobs[1].id) is JobState.UNKNOWN
        manager.flush()
        assert manager.obliterate("q") == 0
        assert manager.get_result(other.id) == 2
    assert on_disk(path) == {other.id}


def test_clean_deletes_the_oldest_first_in_memory_and_file(path: str) -> None:
    clock = VirtualClock()
    with opened(path, clock, **ALL) as manager:
        jobs = []
        for n in range(6):
            jobs.append(finish(manager, n))
            manager.flush()
            clock.advance(seconds=1)
        assert jobs[3].id not in memory_engine(manager).state.index
        assert jobs[5].id in memory_engine(manager).state.index
        assert manager.clean("q", 0, state="completed", limit=2) == [j.id for j in jobs[:2]]
        assert manager.clean("q", 3, state="completed") == [j.id for j in jobs[2:4]]
        assert manager.clean("q", 0, state="completed") == [j.id for j in jobs[4:]]
    assert on_disk(path) == set()


def test_retry_all_retries_only_jobs_in_memory(path: str) -> None:
    with opened(path, **ALL) as manager:
        job = archived(manager, 1)
        assert manager.retry_all("q", "completed") == 1
        assert manager.get_state(job.id) is JobState.COMPLETED


@pytest.mark.parametrize("result", ["short", LONG], ids=["short", "long"])
@pytest.mark.usefixtures("as_if_journaled")
def test_an_evicted_result_can_be_read_while_its_commit_fails(path, disk, result) -> None:
    with opened(path, keep_results=0) as manager:
        job = manager.push("q")
        pulled = manager.pull("q")
        disk.fail()
        manager.ack(pulled, result)
        assert manager.get_result(job.id) == result
        disk.mend()


def test_a_damaged_result_does_not_refuse_a_new_dependent(path) -> None:
    with opened(path, keep_results=0) as manager:
        job = finish(manager, result=LONG)
        with patch.object(Reader, "read_result", side_effect=StorageCorruptError("damaged")):
            dependent = manager.push("q", depends_on=[job.id])
            assert manager.pull("q").id == dependent.id
            with pytest.raises(StorageCorruptError):
                manager.get_result(job.id)


# -- changes that the writer does not have yet -----------------------------------------------------


@contextmanager
def stopped_before_saving(*, has_rows: bool = True):
    """Interrupts a call between its change and its write. Other threads can see the same state
    during any call."""

    def release(dirty):
        if has_rows:
            dirty.make_rows()
        raise KeyboardInterrupt

    with (
        patch.multiple(Dirty, release=release, release_only_row=release),
        pytest.raises(KeyboardInterrupt),
    ):
        yield


@pytest.mark.parametrize("has_rows", [False, True])
@pytest.mark.parametrize("result", ["short", LONG], ids=["short", "long"])
def test_an_evicted_result_can_be_read_before_it_is_saved(path, result, has_rows) -> None:
    with opened(path, keep_results=0) as manager:
        manager.push("q")
        job = manager.pull("q")
        with stopped_before_saving(has_rows=has_rows):
            manager.ack(job, result)
        assert manager.get_result(job.id) == result


@pytest.mark.parametrize("fault", ["interrupt", "disk"])
@pytest.mark.usefixtures("as_if_journaled")
def test_a_removed_job_is_gone_although_the_file_still_has_it(path, disk, fault) -> None:
    with opened(path, **ALL) as manager:
        job = archived(manager, result="old")
        if fault == "disk":
            disk.fail()
            job.remove()
        else:
            with stopped_before_saving():
                job.remove()
        assert job.id in on_disk(path)
        assert manager.get_job(job.id) is None
        with pytest.raises(JobNotFoundError):
            job.retry()
        assert job.id not in manager.clean("q", 0, state="completed")
        disk.mend()
