"""`Harness(app_loop=True)` and `harness.aio`."""

import asyncio
import threading
from contextlib import contextmanager

import pytest

from bunqueue_py import BunqueueError, Tasks, ValidationError, Worker, current_job
from bunqueue_py.testing import Harness


class App:
    """Tasks that note on which loop they run."""

    def __init__(self, harness):
        self.tasks = tasks = Tasks(harness.manager, attempts=1)
        self.loops = loops = []

        @tasks.lifespan
        async def resources():
            loops.append(asyncio.get_running_loop())
            yield
            loops.append(asyncio.get_running_loop())

        @tasks.task
        async def double(n):
            await asyncio.sleep(0)
            loops.append(asyncio.get_running_loop())
            return n * 2

        @tasks.task(queue="sums")
        async def add_doubles(numbers):
            assert current_job(required=True).name == "add_doubles"
            return sum(await asyncio.gather(*[await double.aio.delay(n) for n in numbers]))

        @tasks.task
        async def fail():
            raise LookupError("a bug")

        self.double = double
        self.add_doubles = add_doubles
        self.fail = fail


@contextmanager
def served_on_a_thread(tasks):
    """Like the test client of a web framework. Yields the loop."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    workers = tasks.workers()
    try:
        asyncio.run_coroutine_threadsafe(workers.__aenter__(), loop).result()
        yield loop
        asyncio.run_coroutine_threadsafe(workers.__aexit__(), loop).result()
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


@pytest.mark.parametrize("app_loop", [True, False])
def test_only_with_app_loop_tasks_and_lifespans_run_on_the_loop_of_another_thread(app_loop):
    with Harness(app_loop=app_loop) as h:
        app = App(h)
        with served_on_a_thread(app.tasks) as loop:
            job = app.double.delay(4)
            h.run_until_idle()
        assert job.result() == 8
        assert [each is loop for each in app.loops] == [app_loop] * 3


@pytest.mark.parametrize("app_loop", [True, False])
def test_an_async_test_runs_jobs_and_advances_time(app_loop):
    async def test(h, app):
        async with app.tasks.workers():
            now, soon, later = [await app.double.aio.after(s, 1) for s in (0, 60, 3600)]
            assert (await h.aio.run_until_idle()).completed == [now]
            await h.aio.advance(minutes=1)
            assert await soon == 2
            assert (await h.aio.drain()).completed == [later]
            await app.fail.aio.delay()
            with pytest.raises(LookupError, match="a bug"):
                await h.aio.drain()
        assert [each is asyncio.get_running_loop() for each in app.loops] == [app_loop] * 5

    with Harness(app_loop=app_loop) as h:
        asyncio.run(test(h, App(h)))


@pytest.mark.parametrize("call", ["run_until_idle", "advance", "drain"])
def test_a_plain_call_on_the_loop_raises_and_names_the_coroutine(call):
    async def test(h, app):
        async with app.tasks.workers():
            job = await app.double.aio.delay(1)
            with pytest.raises(BunqueueError, match=rf"await h\.aio\.{call}"):
                getattr(h, call)()
            assert job.refresh().state == "waiting"

    with Harness(app_loop=True) as h:
        asyncio.run(test(h, App(h)))


def test_jobs_that_a_task_awaits_run_on_the_same_loop():
    async def test(h, app):
        async with app.tasks.workers():
            job = await app.add_doubles.aio.delay([1, 2, 3])
            await h.aio.drain()
            assert await job == 12
        assert set(app.loops) == {asyncio.get_running_loop()}

    with Harness(app_loop=True) as h:
        asyncio.run(test(h, App(h)))


def test_a_task_that_awaits_a_job_that_cannot_run_fails_instead_of_hanging():
    async def test(h, app):
        async with app.tasks.workers("sums"):
            job = await app.add_doubles.aio.delay([1])
            await h.aio.run_until_idle(raise_errors=False)
        with pytest.raises(BunqueueError, match="No worker runs for 'default'"):
            await job

    with Harness(app_loop=True) as h:
        asyncio.run(test(h, App(h)))


def test_an_async_task_can_take_virtual_time():
    async def test(h):
        tasks = Tasks(h.manager, attempts=1)

        @tasks.task(timeout=10)
        async def slow():
            await h.aio.advance(seconds=11)

        async with tasks.workers():
            job = await slow.aio.delay()
            await h.aio.run_until_idle()
        h.assert_failed(job, "timeout")

    with Harness(app_loop=True) as h:
        asyncio.run(test(h))


def test_a_plain_task_can_use_the_loop_while_a_request_awaits_its_job():
    async def test(h):
        tasks = Tasks(h.manager)
        loop = asyncio.get_running_loop()

        @tasks.task
        def ask():
            return asyncio.run_coroutine_threadsafe(asyncio.sleep(0, "answer"), loop).result()

        async def request(job):
            return await job

        async with tasks.workers():
            response = asyncio.create_task(request(await ask.aio.delay()))
            await h.aio.run_until_idle()
            assert await response == "answer"

    with Harness(app_loop=True) as h:
        asyncio.run(test(h))


def test_a_plain_test_runs_the_stopped_loop_of_an_async_fixture():
    loop = asyncio.new_event_loop()
    with Harness(app_loop=True) as h:
        app = App(h)
        workers = loop.run_until_complete(app.tasks.workers().__aenter__())
        app.double.delay(1)
        h.drain()
        loop.run_until_complete(workers.__aexit__())
    loop.close()
    assert app.loops == [loop] * 3


def test_a_worker_that_is_entered_with_async_with_uses_that_loop():
    async def handler(job):
        return id(asyncio.get_running_loop())

    async def test(h):
        async with Worker(h.queue("q"), handler):
            job = await h.queue("q").aio.add("x")
            await h.aio.drain()
        assert job.result() == id(asyncio.get_running_loop())

    with Harness(app_loop=True) as h:
        asyncio.run(test(h))


def test_an_error_at_the_end_of_a_lifespan_is_raised():
    async def test(h):
        app = App(h)

        @app.tasks.lifespan
        async def broken():
            yield
            raise OSError("cannot close")

        with pytest.raises(OSError, match="cannot close"):
            async with app.tasks.workers():
                pass

    with Harness(app_loop=True) as h:
        asyncio.run(test(h))


@pytest.mark.not_on("shared", reason="the adds of a connected manager run no jobs")
def test_each_of_many_immediate_adds_returns_when_its_job_has_run():
    async def add(app, n):
        return (await app.add_doubles.aio.delay([n])).refresh().return_value

    async def test(app):
        async with app.tasks.workers():
            assert await asyncio.gather(*[add(app, n) for n in range(5)]) == [0, 2, 4, 6, 8]
            with pytest.raises(LookupError):
                await app.fail.aio.delay()
            with pytest.raises(BunqueueError, match=r"aio\.delay"):
                app.double.delay(1)
        assert set(app.loops) == {asyncio.get_running_loop()}

    with Harness(app_loop=True, immediate=True, raise_errors=True) as h:
        asyncio.run(test(App(h)))


@pytest.mark.engine_independent
def test_app_loop_must_be_a_bool():
    with pytest.raises(ValidationError, match="app_loop"):
        Harness(app_loop="yes")


@pytest.mark.not_on("shared", reason="the adds of a connected manager run no jobs")
def test_a_coroutine_that_outlives_its_handler_adds_jobs_as_the_application_does():
    """It has inherited the handler's current job, but must not block the loop while a job runs."""

    async def test(app):
        handler_has_ended = asyncio.Event()
        started = []

        async def add_later():
            await handler_has_ended.wait()
            return await app.double.aio.delay(21)

        @app.tasks.task
        async def start_coroutine():
            started.append(asyncio.create_task(add_later()))

        async with app.tasks.workers():
            await start_coroutine.aio.delay()
            handler_has_ended.set()
            job = await started[0]
            assert await job == 42

    with Harness(app_loop=True, immediate=True, raise_errors=True) as h:
        asyncio.run(test(App(h)))
