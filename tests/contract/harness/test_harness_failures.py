"""The harness causes failures on demand: errors, lost locks, lost workers, crashes."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    Backoff,
    BunqueueError,
    JobNotFoundError,
    JobStateError,
    LockError,
    QueueManager,
    SqliteStorage,
    StorageLockedError,
    Tasks,
    UnrecoverableError,
    ValidationError,
)
from bunqueue_py.testing import CrashReport, Harness, hang
from tests.support.checks import check
from tests.support.internals import memory_engine
from tests.support.storage_check import check_storage

pytestmark = pytest.mark.not_on(
    "file shared", reason="it chooses memory or a file for the harness itself"
)

Make = Callable[..., Harness]
ONCE = Backoff.fixed(10, jitter=0)


# The "sqlite" case is marked `extra`, because it only repeats other cases unless the engine is
# memory.
@pytest.fixture(params=["memory", pytest.param("sqlite", marks=pytest.mark.extra)])
def make(request: pytest.FixtureRequest, tmp_path: Path) -> Make:
    storage = None if request.param == "memory" else tmp_path / "jobs.db"
    return lambda **options: Harness(storage, **options)


# -- errors ----------------------------------------------------------------------------------------


def test_fail_next_fails_the_next_runs_without_calling_the_handler(make: Make) -> None:
    with make() as h:
        q = h.queue("q")
        ran: list[int] = []
        h.worker(q, lambda job: ran.append(job.attempt))
        h.worker("other", lambda job: ran.append(100))
        h.fail_next(q, ConnectionError("down"), times=2)
        job = q.add("a", backoff=ONCE)
        h.queue("other").add("b")
        h.drain()
        assert ran == [100, 3]
        assert job.refresh().attempts_made == 2
        assert [event.error for event in h.timeline(job) if event.type == "failed"] == [
            "ConnectionError: down",
            "ConnectionError: down",
        ]


@pytest.mark.parametrize(
    ("error", "text"),
    [
        ("the disk is full", "RuntimeError: the disk is full"),
        (KeyError, "KeyError"),
        (ValueError("no"), "ValueError: no"),
    ],
)
def test_fail_next_accepts_text_exception_classes_and_instances(error: Any, text: str) -> None:
    with Harness() as h:
        h.worker("q", lambda job: None)
        h.fail_next("q", error)
        job = h.queue("q").add("a", attempts=1)
        h.run_until_idle()
        assert job.refresh().error == text


def test_each_run_gets_the_oldest_error_for_its_name() -> None:
    with Harness() as h:
        h.worker("q", lambda job: None)
        h.fail_next("q", KeyError, times=2, name="b")
        h.fail_next("q", OSError)
        jobs = [h.queue("q").add(name, attempts=1) for name in "baabb"]
        h.run_until_idle()
        errors = [job.refresh().error for job in jobs]
        assert errors == ["KeyError", "OSError", None, "KeyError", None]


def test_fail_next_fails_one_task_of_a_pipeline() -> None:
    with Harness() as h:
        tasks = Tasks(h.manager)

        @tasks.task
        def render() -> int:
            return 1

        @tasks.task
        async def upload(pages: int) -> int:
            return pages

        with pytest.raises(ValidationError, match="only with a queue"):
            h.fail_next(upload, OSError, name="other")
        h.fail_next(upload, OSError)
        job = upload.delay(render.result_of())
        with tasks.workers():
            report = asyncio.run(h.aio.drain())
        assert [each.attempts_made for each in report.completed] == [0, 1]
        assert job.result() == 1


@pytest.mark.parametrize("is_block", [False, True])
def test_the_close_raises_for_errors_of_a_queue_that_never_existed(is_block: bool) -> None:
    h = Harness()
    for queue in ("upload", "upload", "idle", "deleted"):
        h.fail_next(queue, OSError)
    h.worker("idle", lambda job: None)
    h.queue("deleted").add("a")
    h.queue("deleted").obliterate()
    with pytest.raises(ValidationError, match="'upload' never existed"):
        h.__exit__(None, None, None) if is_block else h.close()
    h.close()


def test_an_unrecoverable_error_ends_the_job_at_once() -> None:
    with Harness() as h:
        h.worker("q", lambda job: None)
        h.fail_next("q", UnrecoverableError("gone"))
        job = h.queue("q").add("a")
        h.run_until_idle()
        h.assert_failed(job, "unrecoverable")


@pytest.mark.engine_independent
@pytest.mark.parametrize("error", [3, None, int, object()])
def test_fail_next_refuses_anything_but_an_error(error: Any) -> None:
    with Harness() as h, pytest.raises(ValidationError, match="exception or text"):
        h.fail_next("q", error)


@pytest.mark.engine_independent
@pytest.mark.parametrize("times", [0, -1, 1.5, True])
def test_fail_next_refuses_an_invalid_number_of_times(times: Any) -> None:
    with Harness() as h, pytest.raises(ValidationError, match="times"):
        h.fail_next("q", "no", times=times)


# -- locks -----------------------------------------------------------------------------------------


def test_an_expired_lock_counts_as_an_attempt_and_the_job_runs_again(make: Make) -> None:
    with make() as h:
        q = h.queue("q")
        h.worker(q, lambda job: hang() if job.attempt == 1 else "done", concurrency=2)
        job = q.add("a", backoff=ONCE)
        h.run_until_idle()
        h.expire_lock(job)
        assert job.refresh().state == "delayed"
        assert (job.attempts_made, job.stall_count) == (1, 1)
        assert "no heartbeat for 30 s" in (job.error or "")
        h.advance(seconds=10)
        assert job.result(timeout=0) == "done"


def test_a_handler_sees_that_its_lock_expired(make: Make) -> None:
    with make() as h:
        q = h.queue("q")
        seen: list[Any] = []

        def work(job: Any) -> str:
            if job.attempt == 1:
                h.expire_lock(job)
                with pytest.raises(LockError):
                    job.update_progress(50)
                seen.append(job.extend_lock(30))
            return f"run {job.attempt}"

        h.worker(q, work)
        job = q.add("a")
        h.run_until_idle()
        assert seen == [False]
        # The handler has done its work, so its late ack completes the job, which does not run
        # again.
        assert job.result(timeout=0) == "run 1"
        assert h.drain().runs == 0


def test_a_job_that_lost_its_lock_and_returned_an_invalid_result_does_not_run_again(
    make: Make,
) -> None:
    with make() as h:
        q = h.queue("q")

        def work(job: Any) -> object:
            h.expire_lock(job)
            return object()

        h.worker(q, work)
        job = q.add("a", backoff=ONCE)
        h.run_until_idle(raise_errors=False)
        # Another run would repeat the handler's work.
        assert job.refresh().state == "completed"
        assert h.drain(raise_errors=False).runs == 0


def test_the_lock_of_a_job_pulled_by_hand_expires_too() -> None:
    with Harness() as h:
        q = h.queue("q")
        q.add("a", backoff=ONCE)
        held = h.manager.pull(q, lock_duration=3600)
        assert held is not None
        h.expire_lock(held.id)
        assert held.refresh().state == "delayed"


def test_expiring_the_lock_of_a_job_without_one_is_refused() -> None:
    with Harness() as h:
        q = h.queue("q")
        job = q.add("a", delay=5)
        with pytest.raises(JobStateError, match=r"is delayed, due in 0:00:05: only an active job"):
            h.expire_lock(job)
        q.promote(job)
        assert h.manager.pull(q, lock_duration=None) is not None
        with pytest.raises(JobStateError, match="without a lock"):
            h.expire_lock(job)
        with pytest.raises(JobNotFoundError):
            h.expire_lock("no such id")
        with pytest.raises(ValidationError):
            h.expire_lock(7)  # type: ignore[arg-type]
        check(h.manager)


# -- lost workers ----------------------------------------------------------------------------------


def test_the_jobs_of_a_lost_worker_run_elsewhere_when_their_locks_run_out(make: Make) -> None:
    with make() as h:
        q = h.queue("q")
        lost = h.worker(q, lambda job: h.hang(), concurrency=2)
        jobs = q.add_bulk([("a", 1), ("a", 2), ("a", 3)])
        h.run_until_idle()
        h.lose_worker(lost)
        h.worker(q, lambda job: job.data)
        h.advance(seconds=29)
        assert [job.refresh().state for job in jobs] == ["active", "active", "completed"]
        h.advance(seconds=1)
        assert jobs[0].refresh().stall_count == 1
        h.drain()
        assert [job.result(timeout=0) for job in jobs] == [1, 2, 3]
        assert lost.is_closed
        assert lost.close() is True


def test_results_of_handlers_of_a_lost_worker_are_ignored(make: Make) -> None:
    with make() as h:
        q = h.queue("q")
        done: list[int] = []

        def work(job: Any) -> Any:
            done.append(job.attempt)
            if job.attempt == 1:
                h.lose_worker(first)
                if job.name == "raises":
                    raise OSError("no event is sent")
            return "result"

        for name in ("returns", "raises"):
            first = h.worker(q, work)
            job = q.add(name)
            h.run_until_idle()
            assert job.refresh().state == "active"
            assert job.error is None
            h.worker(q, work)
            h.drain()
            assert job.refresh().attempts_made == 1
            assert job.return_value == "result"
            first = h.manager.backend.attached()[0]  # type: ignore[attr-defined]
            first.close()
        assert done == [1, 2, 1, 2]


def test_the_group_concurrency_of_a_lost_worker_no_longer_counts() -> None:
    with Harness() as h:
        q = h.queue("q")
        lost = h.worker(q, lambda job: hang(), group_concurrency=1, concurrency=3)
        q.add("a", 1, group="g")
        q.add("a", 2, group="g")
        h.run_until_idle()
        assert q.counts().active == 1
        h.lose_worker(lost)
        h.worker(q, lambda job: None)
        h.run_until_idle()
        assert q.counts().completed == 1


def test_only_a_worker_of_this_harness_can_be_lost() -> None:
    with Harness() as h, Harness() as other:
        worker = h.worker("q", lambda job: None)
        with pytest.raises(ValidationError, match="runs in this harness"):
            other.lose_worker(worker)
        worker.close()
        with pytest.raises(ValidationError, match="runs in this harness"):
            h.lose_worker(worker)


# -- crashes ---------------------------------------------------------------------------------------


@pytest.mark.differs_on("postgres", "Crashes", reason="jobs wait for their leases")
def test_a_crash_during_a_run_counts_as_an_attempt_and_the_job_runs_again(tmp_path: Path) -> None:
    with Harness(tmp_path / "jobs.db") as h:
        orders = h.queue("orders")
        done: list[str] = []

        def pay(job: Any) -> Any:
            done.append(f"{job.name} {job.attempt}")
            if job.name == "pay" and job.attempt == 1:
                return hang()  # the process will die here
            return "done"

        h.worker(orders, pay)
        job, later = orders.add("pay", {"order": 7}), orders.add("late", delay=3600)
        finished = orders.add("soon", priority=9)
        orders.add("gone", priority=9, remove_on_complete=True)
        h.run_until_idle()
        report = h.crash_and_restart()
        assert set(report.kept) == {job.id, later.id, finished.id}
        assert report.lost == []
        assert "jobs recovered: 3" in str(report)
        assert job.refresh().attempts_made == job.stall_count == 1
        assert job.data == {"order": 7}
        h.drain()
        assert done == ["soon 1", "gone 1", "pay 1", "pay 2", "late 1"]
        assert job.result(timeout=0) == "done"
        check_storage(h.manager, str(tmp_path / "jobs.db"))


@pytest.mark.not_on("postgres", reason="it is about a file, or about memory")
def test_after_a_crash_the_file_has_the_last_commit(tmp_path: Path) -> None:
    """A crash does not write changes that are only in memory."""
    path = tmp_path / "jobs.db"
    with Harness(path) as h:
        q = h.queue("q")
        kept = q.add("kept", durable=True)
        record = memory_engine(h.manager).state.index[kept.id]
        record.attempts_made = 2  # This change is not marked, so it is never written.
        closed: list[str] = []
        worker = h.worker(q, lambda job: None)
        worker.on("error", lambda error: closed.append("closed"))
        assert h.crash_and_restart().kept == [kept.id]
        assert kept.refresh().attempts_made == 0
        assert closed == []


@pytest.mark.not_on("postgres", reason="it is about a file, or about memory")
def test_a_crash_releases_the_lock_of_the_file(tmp_path: Path) -> None:
    path = tmp_path / "jobs.db"
    with Harness(SqliteStorage(path)) as h:
        job = h.queue("q").add("a", [1])
        h.crash_and_restart()
        h.crash_and_restart()
        with pytest.raises(StorageLockedError):
            QueueManager(path)
    with QueueManager(path, background=False) as manager:
        assert manager.get_job(job.id).data == [1]
        assert manager.verify().ok


def test_finished_jobs_results_and_limits_survive_a_crash(tmp_path: Path) -> None:
    with Harness(tmp_path / "jobs.db") as h:
        q = h.queue("q")

        def work(job: Any) -> Any:
            if job.name == "bad":
                raise UnrecoverableError("no")
            return {"n": job.data}

        h.worker(q, work)
        good, bad = q.add("good", 3), q.add("bad")
        h.run_until_idle(raise_errors=False)
        q.pause()
        h.crash_and_restart()
        assert good.result(timeout=0) == {"n": 3}
        h.assert_completed(good)
        h.assert_failed(bad, "unrecoverable")
        assert q.is_paused
        assert len(q.dlq) == 1
        waiting = q.add("good", 4)
        assert h.drain().waits == [waiting]
        q.resume()
        h.drain()
        assert waiting.result(timeout=0) == {"n": 4}


def test_ids_are_not_repeated_after_a_crash(make: Make) -> None:
    with make() as h:
        before = h.queue("q").add("a")
        h.crash_and_restart()
        assert h.queue("q").add("a").id > before.id


def test_workers_continue_with_their_handlers_and_listeners_after_a_crash(make: Make) -> None:
    with make() as h:
        q = h.queue("q")
        reported: list[Any] = []
        worker = h.worker(q, lambda job: job.data, name="w", concurrency=2)
        worker.on("completed", lambda job, result: reported.append(result))
        lost = h.worker(q, lambda job: hang())
        closed = h.worker(q, lambda job: reported.append("closed"))
        closed.close()
        h.lose_worker(lost)
        h.crash_and_restart()
        assert worker.is_running
        assert lost.is_running
        assert not closed.is_running
        lost.close()
        q.add("a", 5)
        h.run_until_idle()
        assert reported == [5]


@pytest.mark.not_on("postgres", reason="it is about a file, or about memory")
def test_a_crash_in_memory_loses_all_jobs_and_warns() -> None:
    with Harness() as h:
        q = h.queue("q")
        h.worker(q, lambda job: None)
        done = q.add("a")
        h.run_until_idle()
        job = q.add("b", delay=5)
        h.advance(seconds=1)
        report = h.crash_and_restart()
        assert report == CrashReport([], [job.id], True)
        assert "keeps everything in memory" in str(report)
        assert q.counts().total == 0
        with pytest.raises(
            AssertionError, match=r"no longer exists(.|\n)*dropped(.|\n)*Harness\(path"
        ):
            h.assert_completed(job)
        h.assert_completed(done)  # This job completed before the crash.
        h.advance(hours=1)
        assert h.now.hour == 1
        assert h.added(q) == [done, job]


def test_events_continue_after_a_crash(tmp_path: Path) -> None:
    with Harness(tmp_path / "jobs.db") as h:
        q = h.queue("q")
        job = q.add("a", delay=60)
        h.crash_and_restart()
        h.worker(q, lambda job: None)
        h.drain()
        assert [e.type for e in h.timeline(job)] == ["pushed", "active", "completed"]


def test_crash_and_restart_is_refused_within_a_handler() -> None:
    with Harness() as h:
        h.worker("q", lambda job: h.crash_and_restart())
        h.queue("q").add("a", attempts=1)
        with pytest.raises(BunqueueError, match=r"return hang\(\)"):
            h.drain()
        h.manager.events.subscribe(lambda event: h.crash_and_restart(), types="paused")
        h.queue("q").pause()
        with pytest.raises(BunqueueError, match=r"return hang\(\)"):
            h.run_until_idle()
        assert h.queue("q").is_paused


@pytest.mark.differs_on("postgres", "Crashes", reason="jobs wait for their leases")
def test_a_job_that_always_kills_its_process_becomes_a_dead_letter(
    tmp_path: Path,
) -> None:
    with Harness(tmp_path / "jobs.db") as h:
        q = h.queue("q")
        h.worker(q, lambda job: hang())
        job = q.add("bomb", attempts=3, backoff=ONCE)
        for _ in range(3):
            h.advance(seconds=10)
            h.crash_and_restart()
        h.assert_failed(job, "worker_lost")


def test_a_waiting_time_includes_the_time_before_a_crash(tmp_path: Path) -> None:
    with Harness(tmp_path / "jobs.db") as h:
        q = h.queue("q")
        h.worker(q, lambda job: job.now)
        job = q.add("a", delay=timedelta(days=2))
        h.advance(days=1)
        h.crash_and_restart()
        h.advance(hours=23)
        assert job.refresh().state == "delayed"
        h.advance(hours=1)
        assert job.result(timeout=0) == h.now
