"""Following one job with `job.watch()`."""

import asyncio
from contextlib import contextmanager
from unittest.mock import patch

import pytest

from bunqueue_py import BunqueueError, JobNotFoundError, ValidationError
from tests.support.waiting import TIMEOUT

HOUR = 3600


@contextmanager
def plain(job, **options):
    """Yields a function that returns the next snapshot, or `None` at the end."""
    snapshots = iter(job.watch(**options))
    yield lambda: next(snapshots, None)


@contextmanager
def awaited(job, **options):
    loop, snapshots = asyncio.new_event_loop(), aiter(job.watch(**options))

    async def following():
        return await asyncio.wait_for(anext(snapshots, None), TIMEOUT)

    try:
        yield lambda: loop.run_until_complete(following())
    finally:
        loop.run_until_complete(snapshots.aclose())
        loop.run_until_complete(asyncio.sleep(0))
        loop.close()


both_loops = pytest.mark.parametrize("watching", [plain, awaited])


@both_loops
@pytest.mark.threads
def test_each_change_of_state_attempts_or_progress_gives_a_snapshot(manager, watching):
    job = manager.push("q", {"rows": 3}, backoff=0)
    with watching(job, interval=0.01) as following:

        def status():
            now = following()
            return now.state, now.attempts_made, now.progress, now.progress_message

        assert status() == ("waiting", 0, 0, None)
        manager.fail(manager.pull("q"), "busy")
        assert status() == ("waiting", 1, 0, None)
        run = manager.pull("q")
        assert status()[0] == "active"
        assert not manager.stats().listeners.each
        run.update_progress(50, "half")
        assert status()[2:] == (50, "half")
        manager.ack(run, "done")
        last = following()
        assert (last.state, last.data, last.return_value) == ("completed", {"rows": 3}, "done")
        assert following() is None
    assert [each.state for each in job.watch()] == ["completed"]


ENDS = {
    "completed": lambda manager, job: manager.ack(manager.pull("q"), 7),
    "failed": lambda manager, job: manager.fail(manager.pull("q"), "declined"),
    "cancelled": lambda manager, job: job.discard(),
}


@both_loops
@pytest.mark.threads
@pytest.mark.parametrize("is_deleted", [False, True])
@pytest.mark.parametrize("state", ENDS)
def test_the_end_comes_without_waiting_for_the_interval(manager, watching, state, is_deleted):
    removal = {"remove_on_complete": is_deleted, "remove_on_fail": is_deleted}
    job = manager.push("q", "data", attempts=1, **removal)
    with watching(job, interval=HOUR) as following:
        following()
        ENDS[state](manager, job)
        last = following()
        assert following() is None
    assert (last.state, last.data, last.finished_at is not None) == (state, "data", True)
    assert last.return_value == (7 if state == "completed" else None)
    assert (last.error == "declined") == (state == "failed")


@both_loops
@pytest.mark.threads
def test_a_job_that_is_removed_without_an_outcome_raises(manager, watching):
    job = manager.push("q")
    with watching(job, interval=HOUR) as following:
        following()
        job.remove()
        with pytest.raises(JobNotFoundError):
            following()


@pytest.mark.threads
def test_the_watchers_of_one_event_loop_share_a_read_without_data(manager):
    jobs = manager.push_batch("q", [("export", n) for n in range(20)])
    engine = type(manager.backend)

    async def watch_all(read):
        async def follow(job):
            return [each.state async for each in job.watch(0.02)]

        watchers = asyncio.gather(*map(follow, jobs))
        while not any(len(call.args[1]) > 1 for call in read.call_args_list):
            await asyncio.sleep(0.01)
        await asyncio.to_thread(lambda: [job.cancel() for job in jobs])
        return await watchers

    with patch.object(engine, "get_many", autospec=True, side_effect=engine.get_many) as read:
        seen = asyncio.run(asyncio.wait_for(watch_all(read), TIMEOUT))
    assert seen == [["waiting", "cancelled"]] * 20
    assert not any(call.args[2] for call in read.call_args_list if len(call.args[1]) > 1)


@both_loops
def test_on_a_harness_a_watch_ends_as_a_wait_for_the_result_does(h, watching):
    job = h.manager.push("q")
    with watching(job) as following:
        assert following().state == "waiting"
        with pytest.raises(BunqueueError) as of_watch:
            following()
    with pytest.raises(type(of_watch.value)):
        job.result()
    h.worker("q", lambda job: 7)
    h.waits_run_jobs = True
    with watching(job) as following:
        assert [following().state, following().return_value] == ["waiting", 7]


def test_the_interval_must_be_positive(queue):
    with pytest.raises(ValidationError, match="interval"):
        queue.add("export").watch(0)
