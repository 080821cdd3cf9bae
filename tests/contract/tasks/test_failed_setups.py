"""What becomes of a script's waits, and of the worker, when a task's `setup` raises."""

import asyncio
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from bunqueue_py import (
    BunqueueError,
    Queue,
    Recycle,
    StorageError,
    WaitTimeoutError,
    Worker,
    as_completed,
)
from tests.support.setup_tasks import (
    crowded,
    in_process,
    on_loop,
    on_thread,
    reloading,
    review,
    tasks,
)
from tests.support.waiting import TIMEOUT, Gate, until

pytestmark = pytest.mark.threads


@pytest.fixture(autouse=True)
def quick_checks(manager, monkeypatch, tmp_path):
    for name in (
        "client.base_manager.WARN_AFTER_MS",
        "client.base_manager.FIRST_CHECK_MS",
        "client.completion.RECHECK_MS",
        "client.waiting.failed_setups.CHECK_EVERY_MS",
        "client.waiting.failed_setups.FIRST_CHECK_MS",
        "tasks.maps.resumable_calls.FIRST_CHECK_MS",
        "workers.processes.parent.SETUP_PAUSE_MS",
    ):
        monkeypatch.setattr(f"bunqueue_py.{name}", 10)
    monkeypatch.setattr("bunqueue_py.client.diagnostics.missing_worker.GATHER_S", 0)
    monkeypatch.chdir(tmp_path)
    with tasks.on(manager):
        yield


async def awaited(awaitable):
    return await awaitable


def waits_for(task, timeout=None):
    options = {"return_exceptions": True, "timeout": timeout}
    return [
        lambda: task.delay(1).result(timeout),
        lambda: asyncio.run(tasks.manager.aio.wait_for(task.delay(1), timeout)),
        lambda: next(task.map([1], **options)),
        lambda: next(task.map([1], checkpoint="answers.db", **options)),
        lambda: asyncio.run(awaited(anext(task.amap([1], **options)))),
        lambda: asyncio.run(awaited(anext(task.amap([1], checkpoint="answers.db", **options)))),
        lambda: next(as_completed([review.after(3600, 1), task.delay(1)], timeout)),
        lambda: review.delay(task.result_of(1)).result(timeout),
    ]


def until_stopped(workers):
    until(lambda: next(iter(workers)).is_closed, "the failure of the setup")


@pytest.mark.parametrize(
    "task",
    [on_thread, on_loop, pytest.param(in_process, marks=pytest.mark.slow)],
    ids=lambda task: task.queue,
)
def test_each_wait_in_the_block_raises(manager, task, caplog):
    with tasks.workers(task.queue, "orders", concurrency=1):
        for wait in waits_for(task):
            with pytest.raises(BunqueueError, match=r"has stopped.*model\.bin") as caught:
                wait()
            assert type(caught.value) is BunqueueError
            assert "model.bin" in str(caught.value.__cause__)
        assert "Start one" not in caplog.text
    assert manager.counts().failed == 0


def test_waits_that_began_before_an_async_block_raise_too():
    async def main():
        job = await on_loop.aio.delay(1)
        waits = [asyncio.ensure_future(each) for each in (job, asyncio.to_thread(job.result))]
        await asyncio.sleep(0.05)
        async with tasks.workers("coroutines"):
            return await asyncio.gather(*waits, return_exceptions=True)

    assert [type(error) for error in asyncio.run(main())] == [BunqueueError] * 2


def test_a_wait_still_raises_after_an_outage(manager, monkeypatch):
    wait_for_result = manager.backend.wait_for_result

    def wait_with_outages(job_id, timeout_ms):
        assert timeout_ms is not None
        if timeout_ms:
            raise StorageError("the server is down")
        other.close()
        return wait_for_result(job_id, 0)

    monkeypatch.setattr(manager.backend, "wait_for_result", wait_with_outages)
    other = Worker(Queue("threads", manager), print)
    with other, tasks.workers("threads"), pytest.raises(BunqueueError, match="has stopped"):
        on_thread.after(3600, 1).result()


def test_waits_that_share_a_pipeline_read_it_once(manager, monkeypatch):
    monkeypatch.setattr(manager._failed_setups, "_unaffected", {})  # Its entries never expire.
    shared = manager.push("q", depends_on=[manager.push("q") for _ in range(10)])
    jobs = [manager.push("q", depends_on=[shared]) for _ in range(10)]
    get_many = Mock(wraps=manager.backend.get_many)
    with tasks.workers("threads"), monkeypatch.context() as patch:
        patch.setattr(manager.backend, "get_many", get_many)
        until(lambda: manager._failed_setups.errors() and not manager.workers.list(), "the stop")
        for job in jobs:
            manager._failed_setups.check([job.id])
    assert sum(len(call.args[0]) for call in get_many.call_args_list) == 21


def test_a_gather_shares_its_checks_and_loses_only_the_stranded_waits(manager, monkeypatch):
    monkeypatch.setattr(manager._failed_setups, "_unaffected", {})  # Its entries never expire.
    stranded = on_thread.delay(1)
    behind = manager.push("q", depends_on=[manager.push("q", depends_on=[stranded])])
    healthy = [manager.push("q") for _ in range(20)]
    get_many = Mock(wraps=manager.backend.get_many)
    monkeypatch.setattr(manager.backend, "get_many", get_many)

    async def survivor(job):
        with pytest.raises(BunqueueError, match="on_thread' cannot run"):
            await job
        await asyncio.sleep(0.05)  # No cancellation may be left over.
        return getattr(asyncio.current_task(), "cancelling", int)()

    async def main():
        others = asyncio.gather(*healthy)
        ended = asyncio.gather(*map(survivor, [stranded, stranded, behind]))
        waits = manager._failed_setups._async_waits
        await asyncio.to_thread(until, lambda: len(waits) == 23, "all waits are long")
        async with tasks.workers("threads"):
            assert await ended == [0, 0, 0]
            assert get_many.call_count <= 3
            with Worker(Queue("q", manager), lambda job: "done"):
                assert await others == ["done"] * 20

    asyncio.run(main())


@pytest.mark.skipif(sys.version_info < (3, 11), reason="a task does not count its cancellations")
def test_a_cancellation_wins_over_the_error(manager):
    async def main():
        waiting = asyncio.ensure_future(manager.aio.wait_for(on_thread.delay(1)))
        await asyncio.to_thread(until, lambda: manager._failed_setups._async_waits, "a long wait")
        (wait,) = manager._failed_setups._async_waits.values()
        manager._failed_setups._cancel(wait, BunqueueError("stopped"))
        waiting.cancel()
        await asyncio.wait([waiting])
        assert waiting.cancelled()
        assert not manager._failed_setups._async_waits

    asyncio.run(main())


def test_a_wait_needs_no_task_of_its_own_while_no_setup_has_failed(manager):
    async def main():
        manager._failed_setups.are_possible = True
        waits = asyncio.gather(*(manager.aio.wait_for(job) for job in jobs))
        await asyncio.sleep(0.05)
        assert len(asyncio.all_tasks()) == 1 + len(jobs)
        with Worker(Queue("q", manager), lambda job: None):
            await waits

    jobs = [manager.push("q") for _ in range(5)]
    asyncio.run(main())


def test_a_coroutine_on_a_daemon_thread_gets_the_error_while_another_job_runs(manager):
    gate, errors = Gate(), []

    def wait():
        try:
            asyncio.run(awaited(on_thread.delay(1)))
        except BunqueueError as error:
            errors.append(str(error))

    manager.push("q")
    with Worker(Queue("q", manager), gate), tasks.workers("threads") as workers:
        gate.await_begun()
        until_stopped(workers)
        threading.Thread(target=wait, daemon=True).start()
        until(lambda: errors, "the error")
        assert manager.counts("q").active == 1
        gate.open.set()
    assert "cannot run" in errors[0]


def test_waits_with_a_timeout_time_out():
    with tasks.workers("threads") as workers:
        until_stopped(workers)
        for wait in waits_for(on_thread, 0.04):
            with pytest.raises(WaitTimeoutError):
                wait()


def assert_waits_for_a_later_worker(job):
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(job.result)
        time.sleep(0.1)  # This is the time of ten checks.
        with Worker(Queue("threads", tasks.manager), lambda job: "done"):
            assert waiting.result(TIMEOUT) == "done"


@pytest.mark.parametrize("row", ["directly", "in a pool"])
def test_a_handler_keeps_waiting(row):
    with tasks.workers("threads", "orders") as workers:
        until_stopped(workers)
        assert_waits_for_a_later_worker(review.delay(row))


def test_a_wait_goes_on_while_another_worker_serves_the_queue(manager):
    with Worker(Queue("threads", manager), print) as other, tasks.workers("threads") as workers:
        other.pause()
        until_stopped(workers)
        assert_waits_for_a_later_worker(on_thread.delay(1))


def test_a_wait_ignores_a_dependency_that_the_job_no_longer_needs(manager):
    dependency = on_thread.delay(1)
    job = manager.push("q", depends_on=[dependency])
    manager.ack(manager.pull("threads"))
    running = manager.pull("q")
    dependency.retry()
    with tasks.workers("threads") as workers, ThreadPoolExecutor() as pool:
        until_stopped(workers)
        waiting = pool.submit(job.result)
        time.sleep(0.1)  # This is the time of ten checks.
        manager.ack(running, result="done")
        assert waiting.result(TIMEOUT) == "done"


def test_a_wait_goes_on_outside_of_a_block():
    with tasks.workers("threads") as workers:
        until_stopped(workers)
    with closing(tasks.workers("threads").start()) as workers:
        until_stopped(workers)
        assert_waits_for_a_later_worker(on_thread.delay(1))


@pytest.mark.slow
def test_a_setup_that_has_worked_is_tried_again_for_a_while(monkeypatch):
    Path("plan").write_text("works fails fails works fails")
    with tasks.workers("reloading", concurrency=1, recycle=Recycle(jobs=1), prefetch=2):
        assert list(reloading.map([1, 2])) == [1, 2]
        monkeypatch.setattr("bunqueue_py.workers.processes.parent.SETUP_RETRY_MS", 1)
        with pytest.raises(BunqueueError, match="store is busy"):
            reloading.delay(3).result()


@pytest.mark.slow
def test_a_setup_that_fails_in_a_second_process_stops_the_worker_at_once():
    crowded.delay()
    with tasks.workers("crowded", concurrency=2) as workers:
        until_stopped(workers)
    assert Path("failures").read_text() == "x"
