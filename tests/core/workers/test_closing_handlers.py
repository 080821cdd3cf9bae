"""The worker or the manager is closed by a handler, or on the event loop that runs the handlers."""

import asyncio
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext, suppress

import pytest

from bunqueue_py import (
    BatchOptions,
    ManagerClosedError,
    PostgresStorage,
    Queue,
    QueueManager,
    StorageError,
    Tasks,
    Worker,
)
from bunqueue_py.core.workers.coroutines import AsyncExecutor
from tests.support.clocks import StandingClock
from tests.support.waiting import TIMEOUT, await_stop, until


@pytest.fixture
def path(tmp_path):
    return tmp_path / "jobs.db"


def states(path, jobs):
    with QueueManager(path) as manager:
        return [manager.get_state(job.id) for job in jobs]


@pytest.mark.parametrize("is_async", [False, True])
def test_the_jobs_that_have_finished_before_are_saved(path, is_async):
    def handle(job):
        if job.name == "stop":
            manager.close()

    async def handle_async(job):
        handle(job)

    # The clock stands, so the heartbeat thread sends no ack.
    with QueueManager(path, clock=StandingClock()) as manager:
        queue = Queue("q", manager)
        jobs = queue.add_bulk([("short", 1), ("short", 2), ("stop", None)])
        if is_async:
            asyncio.run(Worker(queue, handle_async, concurrency=3).serve())
        else:
            Worker(queue, handle, prefetch=3).run()
    assert states(path, jobs) == ["completed"] * 3


@pytest.mark.parametrize("closes_manager", [False, True])
def test_handlers_that_all_close_need_no_timeout(path, closes_manager):
    together, closer = threading.Barrier(4), threading.Lock()

    def handle(job):
        together.wait(TIMEOUT)
        worker.close()
        if closes_manager and closer.acquire(blocking=False):
            manager.close()

    with QueueManager(path) as manager:
        queue = Queue("q", manager)
        jobs = queue.add_bulk([("send", None)] * 4)
        worker = Worker(queue, handle, concurrency=4, prefetch=1, close_timeout=None)
        running = threading.Thread(target=worker.run, daemon=True)
        running.start()
        running.join(TIMEOUT)
        assert not running.is_alive()
    assert (worker.unfinished, states(path, jobs)) == ([], ["completed"] * 4)


def test_a_handler_that_closes_its_worker_does_not_wait_for_a_working_one(path):
    together, results = threading.Barrier(3), []

    def handle(job):
        together.wait(TIMEOUT)
        if job.name == "stop":
            results.append(worker.close())
        together.wait(TIMEOUT)

    with QueueManager(path) as manager:
        queue = Queue("q", manager)
        jobs = queue.add_bulk([("slow", None), ("stop", None), ("stop", None)])
        worker = Worker(queue, handle, concurrency=3, prefetch=1)
        worker.run()
    assert (results, states(path, jobs)) == ([False, False], ["completed"] * 3)


@pytest.mark.slow
@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("closes", ["worker", "manager"])
@pytest.mark.parametrize("place", ["file", "connected", "postgres"])
def test_each_job_that_has_run_is_completed(request, path, place, closes, is_async):
    def open_manager():
        if place != "postgres":
            return QueueManager(path, share=place == "connected")
        address, schema = map(request.getfixturevalue, ("address", "schema"))
        return QueueManager(PostgresStorage(address, schema=schema))

    def handle(job):
        ran.append(job.id)
        if job.name == "stop":
            (worker if closes == "worker" else manager).close()

    async def handle_async(job):
        handle(job)

    with open_manager() if place == "connected" else nullcontext():
        for number in range(5):
            ran = []
            with open_manager() as manager:
                queue = Queue(f"q{number}", manager)
                stop = queue.add_bulk([("print", None)] * 200 + [("stop", None)])[-1]
                worker = Worker(queue, handle_async if is_async else handle, concurrency=8)
                asyncio.run(worker.serve()) if is_async else worker.run()
            with open_manager() as manager:
                completed = {job.id for job in manager.iter_jobs(queue.name, "completed")}
            assert stop.id in completed
            assert (set(ran), worker.unfinished) == (completed, [])


@pytest.mark.parametrize("kind", ["durable", "batch"])
def test_coroutines_that_send_their_own_acks_are_saved(path, kind):
    async def handle(job):
        is_stop = (job[0] if kind == "batch" else job).name == "stop"
        if is_stop:
            await asyncio.sleep(0)  # The other handlers return meanwhile.
            manager.close()

    with QueueManager(path) as manager:
        queue = Queue("q", manager, defaults={"durable": True})
        jobs = queue.add_bulk([("short", None)] * 20 + [("stop", None)])
        batch = BatchOptions(2, 0) if kind == "batch" else None
        worker = Worker(queue, handle, concurrency=21, batch=batch)
        asyncio.run(worker.serve())
    assert (worker.unfinished, states(path, jobs)) == ([], ["completed"] * 21)


@pytest.mark.slow
def test_a_claimed_batch_completes_after_the_manager_was_closed_on_the_loop(path, monkeypatch):
    async def handle(jobs):
        started.extend(jobs)

    def close_after_the_claim(executor, calls, launch=AsyncExecutor._launch_all):
        launch(executor, calls)  # The handler begins in a later iteration of the loop.
        manager.close()

    started = []
    monkeypatch.setattr(AsyncExecutor, "_launch_all", close_after_the_claim)
    with QueueManager(path, share=True), QueueManager(path, share="join") as manager:
        queue = Queue("q", manager)
        jobs = queue.add_bulk([("send", None)] * 2)
        asyncio.run(Worker(queue, handle, batch=BatchOptions(2, 0)).serve())
    assert (started, states(path, jobs)) == (jobs, ["completed"] * 2)


@pytest.mark.slow
@pytest.mark.parametrize("is_async", [False, True])
def test_an_acked_job_that_closes_a_connected_manager_is_not_reported(path, caplog, is_async):
    def stop(job):
        worker.close()
        manager.ack(job)
        manager.close()

    async def stop_on_the_loop(job):
        await manager.aio.ack(job)
        manager.close()

    with QueueManager(path, share=True) as owner, QueueManager(path, share="join") as manager:
        job = manager.push("q")
        worker = Worker(Queue("q", manager), stop_on_the_loop if is_async else stop)
        asyncio.run(worker.serve()) if is_async else worker.run()
        assert (owner.get_state(job.id), worker.unfinished, caplog.text) == ("completed", [], "")


def test_the_close_waits_for_a_handler_whose_own_close_has_returned(path):
    both = threading.Barrier(2)

    def handle(job):
        both.wait(TIMEOUT)
        if job.name == "export":
            worker.close()
            both.wait(TIMEOUT)
            threading.Event().wait(0.1)
        else:
            both.wait(TIMEOUT)
            manager.close()

    with QueueManager(path) as manager:
        queue = Queue("q", manager)
        jobs = queue.add_bulk([("export", None), ("stop", None)])
        worker = Worker(queue, handle, concurrency=2, prefetch=1)
        worker.run()
    assert states(path, jobs) == ["completed"] * 2


@pytest.mark.parametrize("acks_first", [False, True])
def test_the_closing_job_completes_without_a_warning(path, caplog, acks_first):
    def handle(job):
        worker.close()
        assert job.cancelled.reason == "closing"
        if acks_first:
            manager.ack(job)
        manager.close()

    with QueueManager(path) as manager:
        job = manager.push("q")
        worker = Worker(Queue("q", manager), handle)
        worker.run()
    assert (states(path, [job]), worker.unfinished, caplog.text) == (["completed"], [], "")


@pytest.mark.parametrize("closes_manager", [False, True])
def test_a_callback_of_the_loop_lets_the_job_complete(path, caplog, closes_manager):
    async def handle(job):
        asyncio.get_running_loop().call_soon(manager.close if closes_manager else worker.close)
        await asyncio.sleep(0.05)

    with QueueManager(path) as manager:
        job = manager.push("q")
        worker = Worker(Queue("q", manager), handle)
        asyncio.run(worker.serve())
    assert (states(path, [job]), worker.unfinished, caplog.text) == (["completed"], [], "")


def test_a_close_on_a_loop_that_runs_no_handler_blocks(path):
    async def handle(job):
        pass

    async def main():
        async with Worker(Queue("q", manager), handle):
            await job
            assert manager.close()
            assert states(path, [job]) == ["completed"]

    manager = QueueManager(path)
    job = manager.push("q")
    asyncio.run(main())


@pytest.mark.parametrize("through_thread", [False, True])
def test_a_lifespan_that_closes_the_manager_can_still_use_it(path, through_thread):
    tasks, seen = Tasks(path), []

    @tasks.task
    async def send():
        pass

    @tasks.lifespan
    async def resources():
        yield
        seen.append(await asyncio.to_thread(tasks.close) if through_thread else tasks.close())
        await asyncio.sleep(0.05)
        seen.append(await send.aio.delay())

    with tasks.workers(close_timeout=None):
        pass
    assert tasks.close()
    assert (seen[0], states(path, seen[1:])) == (False, ["waiting"])


def test_the_manager_waits_for_the_lifespan_of_workers_that_a_handler_has_closed(path):
    tasks, added, is_ending = Tasks(path), [], threading.Event()

    @tasks.task
    def stop():
        workers.close()

    @tasks.lifespan
    def resources():
        yield
        is_ending.set()
        until(lambda: tasks.manager._closer.has_begun, "the manager closes")
        threading.Event().wait(0.05)
        added.append(stop.delay())

    workers = tasks.workers().start()
    stop.delay()
    assert is_ending.wait(TIMEOUT)
    assert tasks.close()
    assert states(path, added) == ["waiting"]


def test_the_error_of_a_close_in_the_background_reaches_the_next_close(path, monkeypatch, caplog):
    def close_and_fail(deadline):
        return close(deadline)[0], StorageError("the disk is full")

    manager = QueueManager(path)
    close = manager.backend.close
    monkeypatch.setattr(manager.backend, "close", close_and_fail)
    manager.push("q")
    Worker(Queue("q", manager), lambda job: manager.close()).run()
    with pytest.raises(StorageError, match="the disk is full"):
        manager.close()
    assert "the disk is full" in caplog.text
    assert manager.close()


def test_the_with_block_waits_for_the_close_of_a_subclass(path):
    class Manager(QueueManager):
        def close(self, timeout=None):
            results.append(super().close(timeout))

    results = []
    with Manager(path):
        pass
    assert results == [True]


def test_a_cancelled_coroutine_waits_for_its_own_ack(path, monkeypatch):
    async def handle(job):
        tasks.append(asyncio.current_task())

    def slow_ack(items):
        is_acking.set()
        assert may_ack.wait(TIMEOUT)
        return ack_batch(items)

    async def main():
        async with Worker(Queue("q", manager), handle):
            await asyncio.to_thread(is_acking.wait, TIMEOUT)
            tasks[0].cancel()
            done, _ = await asyncio.wait(tasks, timeout=0.05)
            may_ack.set()
        return done

    tasks, is_acking, may_ack = [], threading.Event(), threading.Event()
    with QueueManager(path) as manager:
        ack_batch = manager.backend.ack_batch
        monkeypatch.setattr(manager.backend, "ack_batch", slow_ack)
        job = manager.push("q", durable=True)
        assert not asyncio.run(main())
    assert states(path, [job]) == ["completed"]


@pytest.mark.posix
@pytest.mark.parametrize("closes", ["worker", "manager"])
def test_a_signal_handler_that_interrupts_a_close_only_starts_its_own(path, closes):
    def handle(job):
        began.set()
        assert await_stop(job)
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
        until(lambda: results, "the signal handler has returned")

    results, began = [], threading.Event()
    manager = QueueManager(path)
    worker = Worker(Queue("q", manager), handle).start()
    close = (worker if closes == "worker" else manager).close
    before = signal.signal(signal.SIGUSR1, lambda *_: results.append(close()))
    try:
        job = manager.push("q")
        assert began.wait(TIMEOUT)
        assert manager.close()
    finally:
        signal.signal(signal.SIGUSR1, before)
    assert (results, states(path, [job])) == ([False], ["completed"])


@pytest.mark.slow
@pytest.mark.posix
def test_a_signal_handler_that_interrupts_an_add_to_a_shared_file_closes_it(path, monkeypatch):
    def interrupted(*arguments):
        monkeypatch.undo()
        signal.raise_signal(signal.SIGUSR1)
        return manager.backend.calls._attempt(*arguments)

    results = []
    with QueueManager(path, share=True) as owner, QueueManager(path, share="join") as manager:
        before = signal.signal(signal.SIGUSR1, lambda *_: results.append(manager.close()))
        monkeypatch.setattr(manager.backend.calls, "_attempt", interrupted)
        try:
            manager.push("q")
        finally:
            signal.signal(signal.SIGUSR1, before)
        assert (results, manager.close(), owner.counts("q").waiting) == ([False], True, 1)


@pytest.mark.slow
def test_a_connected_manager_closes_beside_threads_that_keep_adding(path):
    def add():
        with suppress(ManagerClosedError):
            while True:
                added.append(manager.push("q"))

    added = []
    with QueueManager(path, share=True) as owner, ThreadPoolExecutor(8) as pool:
        with QueueManager(path, share="join") as manager:
            adding = [pool.submit(add) for _ in range(8)]
            until(lambda: len(added) > 100, "the threads add jobs")
        for each in adding:
            each.result(TIMEOUT)
        # No call was cut off: each has either returned its job, or added none.
        assert owner.counts("q").waiting == len(added)


@pytest.mark.posix
@pytest.mark.parametrize("closes", ["manager", "worker"])
def test_a_signal_handler_in_a_connected_process_waits_for_running_jobs(path, monkeypatch, closes):
    def interrupted(*arguments):
        if threading.current_thread() is threading.main_thread():
            monkeypatch.undo()
            signal.raise_signal(signal.SIGUSR1)
        return attempt(*arguments)

    def on_signal(*_):
        results.append((manager if closes == "manager" else worker).close())
        results.append(owner.get_state(job))

    results = []
    with QueueManager(path, share=True) as owner, QueueManager(path, share="join") as manager:
        job = manager.push("mail")
        worker = Worker(
            "mail", lambda job: job.update_progress(1) or await_stop(job), manager=manager
        )
        worker.start()
        until(lambda: job.refresh().progress, "the handler has begun")
        attempt = manager.backend.calls._attempt
        monkeypatch.setattr(manager.backend.calls, "_attempt", interrupted)
        before = signal.signal(signal.SIGUSR1, on_signal)
        try:
            with suppress(ManagerClosedError):
                manager.push("q")
        finally:
            signal.signal(signal.SIGUSR1, before)
    assert results == [closes == "worker", "completed"]
