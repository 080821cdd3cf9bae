"""A handler's error that comes after the end of its run."""

import asyncio

import pytest

from bunqueue_py import (
    BatchOptions,
    DelayJob,
    Queue,
    QueueManager,
    RateLimited,
    WaitForChildren,
    Worker,
)
from bunqueue_py.testing import Harness
from tests.support.waiting import TIMEOUT


@pytest.mark.parametrize("is_removed", [False, True])
def test_an_error_after_the_handlers_own_ack_is_logged_once_a_minute(caplog, is_removed):
    def build(job):
        h.manager.ack(job)
        raise OSError("no compiler")

    with Harness() as h:
        errors = []
        h.worker("q", build).on("error", errors.append)
        jobs = [h.queue("q").add("build", remove_on_complete=is_removed) for _ in range(2)]
        h.drain()
    (record,) = caplog.records
    assert f"'build' raised after job {jobs[0].id} was acked" in record.getMessage()
    assert "OSError: no compiler" in caplog.text
    assert not errors


@pytest.mark.parametrize("error", [DelayJob(5), RateLimited(5), WaitForChildren()], ids=repr)
def test_a_postponement_after_the_handlers_own_ack_is_logged(caplog, error):
    def build(job):
        h.manager.ack(job)
        raise error

    with Harness() as h:
        h.worker("q", build)
        job = h.queue("q").add("build")
        h.drain()
    assert f"'build' raised after job {job.id} was acked" in caplog.text
    assert type(error).__name__ in caplog.text


@pytest.mark.parametrize("end", ["timeout", "cancel", "fail", "release"])
def test_other_late_errors_are_not_logged(caplog, end):
    def build(job):
        if end == "timeout":
            h.advance(seconds=2)
        elif end == "release":
            h.manager.release(job, delay=60)
        else:
            getattr(h.manager, end)(job, "stopped")
        raise OSError("too late")

    with Harness() as h:
        h.worker("q", build)
        h.queue("q").add("build", timeout=1, attempts=1, remove_on_fail=True)
        h.run_until_idle(raise_errors=False)
    assert "too late" not in caplog.text


def test_an_error_is_not_logged_if_another_run_has_completed_the_stalled_job(caplog):
    def build(job):
        h.manager.fail(job, "stands for a stall")
        h.manager.ack(h.manager.pull("q"))
        worker._executor._end_reasons.clear()  # On PostgreSQL, that notice can come late.
        raise OSError("too late")

    with Harness() as h:
        worker = h.worker("q", build)
        job = h.queue("q").add("build", backoff=0)
        h.run_until_idle(raise_errors=False)
        assert (job.refresh().state, job.attempts_made) == ("completed", 1)
    assert "too late" not in caplog.text


@pytest.mark.parametrize(
    ("acked", "level"), [([0], "WARNING"), ([1], "WARNING"), ([0, 1], "ERROR")]
)
def test_the_error_of_a_batch_is_logged_once(caplog, acked, level):
    def build(jobs):
        for number in acked:
            h.manager.ack(jobs[number])
        raise OSError("no compiler")

    with Harness() as h:
        h.worker("q", build, batch=BatchOptions(2, 0))
        h.queue("q").add_bulk([("build", 1), ("build", 2)])
        h.run_until_idle(raise_errors=False)
    assert [record.levelname for record in caplog.records] == [level]
    assert "no compiler" in caplog.text


@pytest.mark.parametrize("is_async", [False, True])
def test_a_real_worker_logs_the_error(caplog, is_async):
    def build(job):
        manager.ack(job)
        raise OSError("no compiler")

    async def build_async(job):
        await manager.aio.ack(job)
        await asyncio.sleep(0.01)
        raise OSError("no compiler")

    with QueueManager() as manager, Worker(Queue("q", manager), build_async if is_async else build):
        manager.push("q").result(TIMEOUT)
    assert "OSError: no compiler" in caplog.text


def test_a_handler_may_return_the_outcome_of_its_ack(caplog):
    with Harness() as h:
        h.worker("q", lambda job: h.manager.ack(job))
        h.queue("q").add("build")
        h.drain()
    assert not caplog.records
