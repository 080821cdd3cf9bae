"""`manager.aio`, `await job` and async iteration never block an event loop."""

from __future__ import annotations

import asyncio
import inspect
import threading
from collections.abc import Awaitable, Callable, Coroutine
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    Ack,
    BunqueueError,
    FlowNode,
    Job,
    JobNotFoundError,
    ManagerClosedError,
    Queue,
    QueueEvents,
    QueueManager,
    ValidationError,
    WaitTimeoutError,
    Worker,
)
from bunqueue_py.core.writer import Writer
from bunqueue_py.testing import VirtualClock
from tests.support.checks import check
from tests.support.internals import memory_engine
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.threads


def run(main: Callable[[], Awaitable[Any]]) -> Any:
    async def bounded() -> Any:
        return await asyncio.wait_for(main(), TIMEOUT)

    return asyncio.run(bounded())


def test_push_pull_and_ack_work_in_coroutines(manager: QueueManager) -> None:
    async def main() -> Any:
        aio = manager.aio
        added = await aio.push("q", [1, 2], name="sum", durable=True, priority=3)
        held = await aio.pull("q", timeout=5)
        assert held is not None
        outcome = await aio.ack(held, sum(held.data))
        await aio.flush()
        return held == added, outcome.applied, await aio.wait_for(added), await added

    assert run(main) == (True, True, 3, 3)


def test_batches_and_failures_work_in_coroutines(manager: QueueManager) -> None:
    async def main() -> Any:
        aio = manager.aio
        await aio.push_batch("q", [("n", n) for n in range(3)])
        jobs = await aio.pull_batch("q", 5)
        outcomes = await aio.ack_batch([Ack(jobs[0], 1), Ack(jobs[1])])
        failed = await aio.fail(jobs[2], "no", unrecoverable=True)
        return [o.applied for o in (*outcomes, failed)], manager.counts("q").failed

    assert run(main) == ([True] * 3, 1)


@pytest.mark.differs_on("postgres", "Round trips", reason="each call needs a thread")
def test_a_hundred_waiting_coroutines_need_no_threads(manager: QueueManager) -> None:
    async def main() -> Any:
        pulls = [asyncio.create_task(manager.aio.pull("q", timeout=None)) for _ in range(100)]
        await asyncio.sleep(0)
        threads = sum("bunqueue-aio" in t.name for t in threading.enumerate())
        manager.push_batch("q", [("n", n) for n in range(100)])
        jobs = await asyncio.gather(*pulls)
        return threads, sorted(job.data for job in jobs if job)

    assert run(main) == (0, list(range(100)))


def test_a_pull_waits_for_delayed_jobs_up_to_its_timeout(
    manager: QueueManager,
) -> None:
    async def main() -> Any:
        nothing = await manager.aio.pull("q", timeout=0.01)
        manager.push("q", "late", delay=0.03)
        job = await manager.aio.pull("q", timeout=TIMEOUT)
        return nothing, job and job.data

    assert run(main) == (None, "late")


def test_a_cancelled_pull_leaves_its_job_to_the_next_pull(manager: QueueManager) -> None:
    async def main() -> Any:
        first = asyncio.create_task(manager.aio.pull("q", timeout=None))
        second = asyncio.create_task(manager.aio.pull("q", timeout=None))
        await asyncio.sleep(0.01)
        # The push wakes the first pull, which must pass the wake-up on when it is cancelled.
        manager.push("q", 1)
        first.cancel()
        job = await second
        with pytest.raises(asyncio.CancelledError):
            await first
        return job and job.data

    assert run(main) == 1


@pytest.mark.engine_independent
def test_a_pull_cancelled_while_its_job_is_written_releases_the_job(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A pull returns the child of a step only after the child is on disk. The test cancels the pull
    during that wait."""
    path = tmp_path / "jobs.db"

    async def main(manager: QueueManager) -> Any:
        reached, go_on = threading.Event(), threading.Event()
        waits = Writer.wait_committed

        def slow(self: Writer, *arguments: Any) -> None:
            reached.set()
            assert go_on.wait(TIMEOUT)
            waits(self, *arguments)

        monkeypatch.setattr(Writer, "wait_committed", slow)
        pull = asyncio.create_task(manager.aio.pull("q", timeout=None))
        while not reached.is_set():
            await asyncio.sleep(0.002)
        active = manager.counts("q").active
        pull.cancel()
        with pytest.raises(asyncio.CancelledError):
            await pull
        go_on.set()
        return active, manager.counts("q").active, manager.counts("q").waiting

    with QueueManager(path) as manager:
        manager.push("parents")
        parent = manager.pull("parents")
        job = parent.add_child(FlowNode("q", "child"))
        memory_engine(manager).state.index[job.id].queue.shard.step_child_commit = 1
        assert run(lambda: main(manager)) == (1, 0, 1)
        assert manager.get_job(job.id).attempts_made == 0  # type: ignore[union-attr]


@pytest.mark.engine_independent
def test_a_durable_push_does_not_block_the_loop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with QueueManager(tmp_path / "jobs.db") as manager:
        waits, go_on = Writer.wait_committed, threading.Event()

        def slow(self: Writer, *arguments: Any) -> None:
            assert go_on.wait(TIMEOUT)
            waits(self, *arguments)

        monkeypatch.setattr(Writer, "wait_committed", slow)

        async def main() -> bool:
            push = asyncio.create_task(manager.aio.push("q", durable=True))
            for _ in range(20):
                await asyncio.sleep(0.001)
            waited = not push.done()
            go_on.set()
            await push
            return waited

        assert run(main)


def test_errors_are_the_same_as_those_of_the_synchronous_calls(manager: QueueManager) -> None:
    async def main() -> None:
        with pytest.raises(ValidationError, match="priority"):
            await manager.aio.push("q", priority=1 << 40)
        with pytest.raises(ValidationError, match="max_jobs"):
            await manager.aio.pull_batch("q", 0, timeout=1)
        with pytest.raises(JobNotFoundError):
            await manager.aio.wait_for("nobody")
        job = await manager.aio.push("q")
        with pytest.raises(WaitTimeoutError):
            await manager.aio.wait_for(job, timeout=0.01)

    run(main)


def test_closing_the_manager_ends_every_waiting_coroutine() -> None:
    manager = QueueManager()

    async def main() -> list[str]:
        job = manager.push("other")
        waits = [
            asyncio.ensure_future(manager.aio.pull("q", timeout=None)),
            asyncio.ensure_future(manager.aio.wait_for(job)),
        ]
        await asyncio.sleep(0.01)
        await asyncio.to_thread(manager.close)
        ends = await asyncio.gather(*waits, return_exceptions=True)
        with pytest.raises(ManagerClosedError):
            await manager.aio.push("q")
        return [type(e).__name__ for e in ends]

    assert run(main) == ["ManagerClosedError"] * 2


def test_without_threads_a_pull_returns_at_once() -> None:
    async def main() -> Any:
        with QueueManager(clock=VirtualClock(), background=False) as manager:
            with pytest.raises(BunqueueError, match="never end"):
                await manager.aio.pull("q", timeout=5)
            manager.push("q", 1)
            job = await manager.aio.pull("q", timeout=5)
            return job and job.data

    assert run(main) == 1


def async_calls() -> dict[str, Any]:
    with QueueManager(background=False) as manager:
        return {
            name: call for name, call in vars(type(manager.aio)).items() if not name.startswith("_")
        }


ASYNC_CALLS = async_calls()


@pytest.mark.engine_independent
@pytest.mark.parametrize("name", ASYNC_CALLS)
def test_each_call_has_the_parameters_of_its_synchronous_version(name: str) -> None:
    mine = inspect.signature(ASYNC_CALLS[name])
    own = inspect.signature(getattr(QueueManager, name))
    assert [(p.name, p.kind) for p in mine.parameters.values()] == [
        (p.name, p.kind) for p in own.parameters.values()
    ]
    seconds = [
        {p.name: p.default for p in found.parameters.values() if p.name != "lock_duration"}
        for found in (mine, own)
    ]
    assert seconds[0] == seconds[1]
    assert name == "joining" or inspect.iscoroutinefunction(ASYNC_CALLS[name])


def test_reads_and_releases_can_be_awaited_too(manager: QueueManager) -> None:
    async def main() -> Any:
        aio = manager.aio
        added = await aio.push("q", 1, custom_id="one")
        job = await aio.pull("q", owner="me")
        assert job is not None
        assert await aio.get_state(job) == "active"
        assert await aio.release(job)
        job = await aio.pull("q", owner="me")
        assert await aio.release_owner("me") == 1
        job = await aio.pull("q")
        await aio.ack(job, [2])
        found = await aio.get_job(queue="q", custom_id="one")
        return found == added, await aio.get_result(added.id), await aio.get_job("gone")

    assert run(main) == (True, [2], None)


# -- events ------------------------------------------------------------------------------------


def test_async_for_yields_every_event_in_order_and_ends_with_close(manager: QueueManager) -> None:
    async def main() -> Any:
        seen = []
        events = QueueEvents("q", manager)
        reader = events.__aiter__()

        async def read() -> None:
            async for event in reader:
                seen.append((event.type, event.sequence))

        reading = asyncio.create_task(read())
        await asyncio.sleep(0.01)
        job = await manager.aio.push("q")
        manager.push("other")
        held = await manager.aio.pull("q")
        assert held is not None
        await manager.aio.ack(held)
        await job
        while len(seen) < 4:
            await asyncio.sleep(0.002)
        events.close()
        await reading
        return seen

    assert run(main)[-4:] == [("pushed", 2), ("active", 3), ("completed", 4), ("empty", 5)]


def test_closing_the_manager_ends_async_for(manager: QueueManager) -> None:
    async def main() -> int:
        count = 0
        reader = QueueEvents(manager=manager).__aiter__()
        manager.push("q")
        closing = asyncio.create_task(asyncio.to_thread(manager.close))
        async for _ in reader:
            count += 1
        await closing
        return count

    assert run(main) == 2


def test_a_job_can_be_awaited_in_many_tasks(manager: QueueManager) -> None:
    queue = Queue("q", manager)

    async def work(job: Job) -> int:
        await asyncio.sleep(0.01)
        return 7

    async def main() -> Any:
        async with Worker(queue, work):
            job = await manager.aio.push("q")
            return await asyncio.gather(*(manager.aio.wait_for(job) for _ in range(50)))

    assert run(main) == [7] * 50


Call = Callable[[QueueManager], Coroutine[Any, Any, Any]]


# -- coroutines collected with a loop that was closed under them -----------------------------------
#
# The garbage collector may close them in the middle of a call of ours, under the lock of the shard.
# So they take no lock, and the next call on the shard does what they leave undone.


def shard_of(manager: QueueManager) -> Any:
    return memory_engine(manager).state.queues["q"].shard


def collected(manager: QueueManager, call: Call) -> None:
    """Lets the coroutine wait and closes its loop. Then closes the coroutine under the shard's
    lock, as the garbage collector might."""
    loop = asyncio.new_event_loop()
    loop.set_exception_handler(lambda *_: None)

    async def begin() -> asyncio.Task[Any]:
        task = asyncio.ensure_future(call(manager))
        await asyncio.sleep(0)
        return task

    task = loop.run_until_complete(begin())
    assert not task.done()
    loop.close()
    with shard_of(manager).lock:
        task.get_coro().close()  # type: ignore[union-attr]


@pytest.mark.not_on("shared postgres", reason="it looks into the memory engine")
def test_a_garbage_collected_coroutine_stops_waiting_in_a_pull(
    manager: QueueManager,
) -> None:
    manager.pull("q")
    collected(manager, lambda manager: manager.aio.pull("q", timeout=60))
    manager.push("q", 1)
    assert not memory_engine(manager).state.queues["q"].waiters.line
    job = manager.pull("q")
    assert job is not None
    assert job.data == 1
    check(manager)


@pytest.mark.not_on("shared postgres", reason="it looks into the memory engine")
def test_a_garbage_collected_coroutine_that_awaited_a_job_is_not_notified(
    manager: QueueManager,
) -> None:
    job = manager.push("q", 1)

    async def result(manager: QueueManager) -> Any:
        return await manager.aio.wait_for(job)

    collected(manager, result)
    manager.push("q", 2)
    assert not shard_of(manager).watched
    manager.ack(manager.pull("q"), "done")  # type: ignore[arg-type]
    assert job.result() == "done"
    check(manager)
