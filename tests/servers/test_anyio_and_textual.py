"""Workers inside a cancel scope of anyio, and inside a Textual app."""

import asyncio
import threading

import pytest

from bunqueue_py import QueueManager, Tasks
from tests.servers.programs import needs, python
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.slow


@pytest.fixture(params=["memory", "file"])
def tasks(request, tmp_path):
    with QueueManager(tmp_path / "jobs.db" if request.param == "file" else None) as manager:
        yield Tasks(manager)


async def cancel_workers(tasks, started):
    import anyio

    with anyio.CancelScope() as scope:
        async with tasks.workers(concurrency=2, close_timeout=None) as workers:
            assert await asyncio.to_thread(started.wait, TIMEOUT)
            scope.cancel()
            await anyio.sleep_forever()
    assert scope.cancelled_caught
    assert all(worker.is_closed for worker in workers)


@needs("anyio")
@pytest.mark.parametrize("hangs", [False, True])
def test_a_cancelled_scope_requeues_async_jobs_and_ends_the_lifespan(tasks, hangs, monkeypatch):
    monkeypatch.setattr("bunqueue_py.core.workers.lifespan.CLEAN_UP_S", 0.1 if hangs else TIMEOUT)
    started = threading.Event()
    may_end = asyncio.Event()
    ended = threading.Event()

    @tasks.lifespan
    async def client():
        yield
        await (may_end.wait() if hangs else asyncio.sleep(0.01))
        ended.set()

    @tasks.task
    async def endless():
        started.set()
        await asyncio.Event().wait()

    async def main():
        await cancel_workers(tasks, started)
        assert ended.is_set() is not hangs
        may_end.set()
        assert await asyncio.to_thread(ended.wait, TIMEOUT)
        assert (job.refresh().state, job.attempts_made) == ("waiting", 0)

    job = endless.delay()
    asyncio.run(main())


@needs("anyio")
def test_a_cancelled_scope_waits_for_no_thread_and_starts_no_job(tasks, monkeypatch):
    monkeypatch.setattr("bunqueue_py.core.workers.lifespan.CLEAN_UP_S", 2 * TIMEOUT)
    started, go, ended = (threading.Event() for _ in range(3))

    @tasks.lifespan
    def client():
        yield
        ended.set()

    @tasks.task
    def slow():
        started.set()
        return go.wait(TIMEOUT) and not ended.is_set()

    running = slow.delay()
    asyncio.run(cancel_workers(tasks, started))
    later = slow.delay()
    go.set()
    assert running.result(TIMEOUT) is True
    until(ended.is_set, "the lifespan has ended")
    assert later.refresh().state == "waiting"


TEXTUAL = """
import sys
from textual.app import App
from bunqueue_py import Tasks

tasks = Tasks("jobs.db")

@tasks.task(executor="process")
def square(number):
    return number**2

class Squares(App):
    async def on_mount(self):
        captured = sys.stderr
        async with tasks.workers(concurrency=2):
            result = await (await square.aio.delay(3))
        self.exit((result, captured.fileno(), sys.stderr is captured))

if __name__ == "__main__":
    print(Squares().run(headless=True))
"""


@needs("textual")
def test_process_tasks_run_in_textual(tmp_path):
    (tmp_path / "squares.py").write_text(TEXTUAL, encoding="utf-8")
    assert python(tmp_path, "squares.py").strip() == "(9, -1, True)"
