"""`Worker(on_failure=...)`: a stored call for each permanent failure in the worker's queue."""

import asyncio
import threading

import pytest

from bunqueue_py import (
    BatchOptions,
    FlowNode,
    FlowProducer,
    Queue,
    QueueManager,
    UnrecoverableError,
    ValidationError,
    Worker,
)
from bunqueue_py.core.workers.closing import Closing
from bunqueue_py.core.workers.coroutines import AsyncExecutor
from bunqueue_py.testing import Harness, hang
from tests.support.waiting import TIMEOUT, until

CALLS = "q:on_failure"


def fail(job):
    raise UnrecoverableError("broken")


@pytest.fixture
def h():
    with Harness(raise_errors=False) as harness:
        yield harness


def test_each_kind_of_permanent_failure_is_reported_once(h):
    def handle(job):
        if job.name in ("hangs", "lost"):
            return hang()
        if job.name == "raises" or job.attempt == 1:
            raise ConnectionError("no route")

    queue, failed = h.queue("q"), []
    queue.add("raises", {"n": 1})
    queue.add("recovers")
    queue.add("hangs", timeout=10, attempts=1)
    lost = queue.add("lost", attempts=1)
    queue.add("expires", ttl=5, group="paused")
    queue.groups["paused"].pause()
    FlowProducer(h.manager).add(FlowNode("q", "parent", children=[FlowNode("other", "child")]))
    h.worker("other", fail)
    h.worker(queue, handle, concurrency=3, on_failure=failed.append)
    queue.add("cancelled", delay=60).cancel()
    h.run_until_idle()
    h.expire_lock(lost)
    h.advance(hours=1)
    assert sorted((job.name, job.state) for job in failed) == [
        ("cancelled", "cancelled"),
        *((name, "failed") for name in ("expires", "hangs", "lost", "parent", "raises")),
    ]
    [job] = [job for job in failed if job.name == "raises"]
    assert (job.queue, job.data, job.error) == ("q", {"n": 1}, "ConnectionError: no route")
    assert h.manager.counts(CALLS).total == 0


def test_only_a_worker_with_on_failure_gets_the_call(h):
    queue, seen, failed = h.queue("q"), [], []
    h.worker(queue, fail, on_failure=failed.append).close()
    queue.add("x")
    h.manager.fail(h.manager.pull(queue), UnrecoverableError("broken"))
    assert h.manager.pull(queue) is None
    h.worker(queue, {"*": seen.append})
    h.worker(queue, seen.append, batch=BatchOptions(5))
    h.advance(hours=2)
    assert (seen, failed) == ([], [])
    h.worker(queue, fail, on_failure=failed.append)
    h.run_until_idle()
    assert [job.name for job in failed] == ["x"]


@pytest.mark.parametrize("size", [10, 100_000])
def test_the_call_and_the_setting_survive_a_crash_and_the_jobs_removal(tmp_path, size):
    with Harness(tmp_path / "jobs.db", raise_errors=False) as h:
        queue, failed = h.queue("q"), []
        h.worker(queue, fail, on_failure=failed.append).close()
        queue.add("x", "d" * size, remove_on_fail=True)
        h.advance(hours=2)
        h.crash_and_restart()
        h.manager.fail(h.manager.pull(queue), UnrecoverableError("broken"))
        h.crash_and_restart()
        h.worker(queue, fail, on_failure=failed.append)
        h.crash_and_restart()
        h.run_until_idle()
        assert [job.data for job in failed] == ["d" * size]


def test_a_call_that_raises_is_retried_and_then_becomes_a_dead_letter(h):
    calls = []
    h.worker("q", fail, on_failure=lambda job: calls.append(job.id) or 1 / 0)
    job = h.queue("q").add("x")
    h.drain()
    assert calls == 3 * [job.id]
    assert len(h.queue(CALLS).dlq) == 1


def test_a_lost_worker_makes_no_call(h):
    failed = []
    h.lose_worker(h.worker("q", fail, on_failure=failed.append))
    h.queue("q").add("x").cancel()
    h.run_until_idle()
    assert (failed, h.manager.counts(CALLS).total) == ([], 1)


@pytest.mark.parametrize("is_served", [False, True])
def test_obliterating_the_calls_ends_them_unless_a_worker_takes_them(h, is_served):
    worker = h.worker("q", fail, on_failure=print)
    if not is_served:
        worker.close()
    h.queue(CALLS).obliterate()
    h.queue("q").add("x").cancel()
    assert h.manager.counts(CALLS).total == is_served


@pytest.mark.parametrize(("queue", "fn"), [("q", 5), ("q", lambda: 0), ("q" * 250, print)])
def test_what_cannot_work_is_refused(h, queue, fn):
    with pytest.raises(ValidationError, match="on_failure"):
        h.worker(queue, fail, on_failure=fn)


@pytest.mark.threads
def test_a_close_waits_for_the_calls_of_the_last_jobs():
    with QueueManager() as manager:
        queue, failed = Queue("q", manager), []

        def report(job):
            until(lambda: worker.is_closed, "the close has begun")
            failed.append(job.data)

        queue.add_bulk([("x", n) for n in range(5)])
        with Worker(queue, fail, on_failure=report, close_timeout=TIMEOUT) as worker:
            queue.wait_until_empty(TIMEOUT)
        assert sorted(failed) == [0, 1, 2, 3, 4]
        until(lambda: not manager.workers.list(), "both workers have ended")


@pytest.mark.threads
def test_the_managers_close_runs_the_call_for_a_job_that_fails_meanwhile():
    def handle(job):
        started.set()
        until(lambda: worker.is_closed, "the close has begun")
        fail(job)

    started, failed = threading.Event(), []
    with QueueManager() as manager:
        worker = Worker("q", handle, manager=manager, on_failure=failed.append).start()
        job = manager.push("q")
        assert started.wait(TIMEOUT)
    assert [each.id for each in failed] == [job.id]


@pytest.mark.threads
def test_a_close_waits_until_the_failure_of_an_async_handler_is_stored(monkeypatch):
    store, must_wait = AsyncExecutor._end_with_error, Closing._must_wait
    has_raised, waits, failed = threading.Event(), [], []

    def store_late(*arguments, **options):
        has_raised.set()
        until(lambda: waits, "the close has looked for handlers")
        store(*arguments, **options)

    async def handle(job):
        fail(job)

    monkeypatch.setattr(AsyncExecutor, "_end_with_error", store_late)
    monkeypatch.setattr(Closing, "_must_wait", lambda c: waits.append(must_wait(c)) or waits[-1])
    with QueueManager() as manager, Worker("q", handle, manager=manager, on_failure=failed.append):
        manager.push("q")
        assert has_raised.wait(TIMEOUT)
    assert (waits[0], len(failed)) == (True, 1)


@pytest.mark.threads
@pytest.mark.parametrize("is_async", [False, True])
def test_a_close_runs_a_call_that_is_being_claimed_as_the_close_begins(monkeypatch, is_async):
    must_wait, is_claimed, waits, failed = Closing._must_wait, threading.Event(), [], []

    def late(jobs):
        if jobs and jobs[0].queue == CALLS:
            is_claimed.set()
            until(lambda: waits, "the close has looked for calls")
        return jobs

    async def claim_late(*arguments):
        return late(await claim_async(*arguments))

    async def report(job):
        failed.append(job)

    monkeypatch.setattr(Closing, "_must_wait", lambda c: waits.append(must_wait(c)) or waits[-1])
    with QueueManager() as manager:
        engine = type(manager._engine)
        claim, claim_async = engine.claim, engine.claim_async
        monkeypatch.setattr(engine, "claim", lambda *a, **options: late(claim(*a, **options)))
        monkeypatch.setattr(engine, "claim_async", claim_late)
        on_failure = report if is_async else failed.append
        with Worker("q", fail, manager=manager, on_failure=on_failure) as worker:
            job = manager.push("q")
            assert is_claimed.wait(TIMEOUT)
            until(lambda: not worker._executor.busy_runners(), "the handler has returned")
        assert [each.id for each in failed] == [job.id]


@pytest.fixture
def blocker():
    """An async function that blocks its event loop for the rest of the test. A `Gate` would give up
    before `ends_in_time` does."""
    may_return = threading.Event()

    async def block(job):
        block.started.set()
        may_return.wait(2 * TIMEOUT)

    block.started = threading.Event()
    yield block
    may_return.set()


def ends_in_time(fn):
    """Calls `fn` on another thread, so that a close without a deadline cannot hang the test."""
    thread = threading.Thread(target=fn, daemon=True)
    thread.start()
    thread.join(TIMEOUT)
    return not thread.is_alive()


@pytest.mark.threads
def test_a_close_waits_for_no_claim_of_a_worker_whose_task_never_ran():
    async def ignore(job):
        pass

    async def main(worker):
        return asyncio.create_task(worker.serve())  # `asyncio.run` then cancels all tasks.

    with QueueManager() as manager:
        worker = Worker("q", ignore, manager=manager, on_failure=ignore, close_timeout=2 * TIMEOUT)
        assert ends_in_time(lambda: asyncio.run(main(worker)))


@pytest.mark.threads
def test_a_blocked_loop_does_not_use_up_the_timeout_of_another_worker(blocker):
    with QueueManager() as manager:
        worker = Worker("q", fail, manager=manager, on_failure=blocker, close_timeout=0.05).start()
        Worker("idle", fail, manager=manager, on_failure=print, close_timeout=None).start()
        executor = worker._failures.worker._executor
        until(lambda: executor.may_hold_claim, "the worker waits for calls")
        asyncio.run_coroutine_threadsafe(blocker(None), executor.status.loop)
        assert blocker.started.wait(TIMEOUT)
        assert ends_in_time(manager.close)


@pytest.mark.threads
def test_the_exit_does_not_wait_for_a_cancelled_call_that_blocks_its_loop(blocker):
    with QueueManager() as manager:
        worker = Worker("q", fail, manager=manager, on_failure=blocker, close_timeout=None).start()
        manager.push("q")
        assert blocker.started.wait(TIMEOUT)
        (call,) = Queue(CALLS, manager).get_jobs("active")
        assert call.cancel()
        assert ends_in_time(Closing([worker], None, at_exit=True).run)


@pytest.mark.threads
def test_a_close_returns_false_if_it_gives_up_a_call():
    started, may_return = threading.Event(), threading.Event()

    def report(job):
        started.set()
        may_return.wait(TIMEOUT)

    with QueueManager() as manager:
        worker = Worker("q", fail, manager=manager, on_failure=report).start()
        manager.push("q")
        assert started.wait(TIMEOUT)
        has_ended = worker.close(0.05)
        may_return.set()
        assert not has_ended


@pytest.mark.threads
def test_a_second_cancellation_of_serve_cancels_the_call():
    async def main(queue):
        started, ended = asyncio.Event(), asyncio.Event()

        async def report(job):
            started.set()
            try:
                await asyncio.Event().wait()
            finally:
                ended.set()

        worker = Worker(queue, fail, on_failure=report, close_timeout=None)
        serving = asyncio.create_task(worker.serve())
        await queue.aio.add("x")
        await started.wait()
        serving.cancel()
        while not worker.is_closed:
            await asyncio.sleep(0.001)
        serving.cancel()
        await asyncio.wait_for(ended.wait(), TIMEOUT)
        await asyncio.wait([serving])

    with QueueManager() as manager:
        asyncio.run(main(Queue("q", manager)))


@pytest.mark.threads
def test_an_async_function_runs_on_the_own_loop_of_the_handlers():
    loops = []

    async def note_loop(job):
        loops.append(asyncio.get_running_loop())

    async def handle(job):
        await note_loop(job)
        fail(job)

    with QueueManager() as manager, Worker("q", handle, manager=manager, on_failure=note_loop):
        manager.push("q")
        until(lambda: len(loops) == 2, "the function has run")
    assert loops[0] is loops[1]


@pytest.mark.threads
def test_an_async_function_runs_on_the_loop_of_the_caller():
    async def handle(job):
        fail(job)

    async def main(queue):
        loops = []

        async def report(job):
            loops.append(asyncio.get_running_loop())

        async with Worker(queue, handle, on_failure=report):
            await queue.aio.add("x")
            await queue.aio.wait_until_empty(TIMEOUT)
        assert loops == [asyncio.get_running_loop()]

    with QueueManager() as manager:
        asyncio.run(main(Queue("q", manager)))


@pytest.mark.threads
def test_the_function_can_close_its_worker():
    with QueueManager() as manager:
        returned = threading.Event()
        worker = Worker(
            "q", fail, manager=manager, on_failure=lambda job: (worker.close(), returned.set())
        )
        worker.start()
        manager.push("q")
        assert returned.wait(TIMEOUT)
