"""What a program that embeds workers sees when a job fails or cannot start."""

import asyncio
import multiprocessing
from traceback import format_exception

import pytest

from bunqueue_py import JobFailedError, Tasks, Worker
from tests.support.waiting import until

pytestmark = pytest.mark.threads


def invert(number):
    return 1 / number


@pytest.mark.parametrize("kind", ["result", "await", "map", "amap", "saved map", "saved amap"])
def test_the_traceback_of_a_task_is_the_context_of_its_error(manager, kind, tmp_path):
    tasks = Tasks(manager)
    task = tasks.task(invert, attempts=1)
    checkpoint = tmp_path / "map" if "saved" in kind else None
    earlier = KeyError("earlier")

    async def wait():
        if kind == "result":
            task.delay(0).result()
        elif kind == "await":
            await (await task.aio.delay(0))
        elif "amap" in kind:
            await anext(task.amap([0], checkpoint=checkpoint))
        else:
            next(task.map([0], checkpoint=checkpoint))

    async def wait_while_handling():
        try:
            raise earlier
        except KeyError:
            await wait()

    # Only the blocking calls are made inside an `except` block. If asyncio threw the error into
    # such a block, Python would replace the error's context.
    is_blocking = kind in ("result", "map", "saved map")
    with tasks.workers(), pytest.raises(JobFailedError, match=r"division by zero$") as raised:
        asyncio.run(wait_while_handling() if is_blocking else wait())
    error = raised.value
    assert "".join(format_exception(error)).count("return 1 / number") == 1
    assert error.__context__.__context__ is (earlier if is_blocking else None)
    assert error.__cause__ is None


def test_daemonic_workers_are_unhealthy_only_while_jobs_depend_on_them(
    manager, queue, caplog, monkeypatch
):
    monkeypatch.setattr(multiprocessing.current_process(), "daemon", True)
    monkeypatch.setattr("bunqueue_py.processes.parent.DAEMONIC_CHECK_MS", 10)
    first, second = (Worker(queue, invert, executor="process", concurrency=2) for _ in range(2))
    with first, second:
        assert manager.health().ok
        job = queue.add("invert")
        until(lambda: "daemonic" in str(manager.health().problems), "health has the problem")
        assert "daemonic" in job.why_waiting()
        job.cancel()
        until(lambda: manager.health().ok, "no job is ready")

        # The limit keeps a job ready while the third worker runs.
        queue.limits.set_concurrency(1)
        queue.add_bulk([("invert", None)] * 2)
        manager.pull(queue)
        until(lambda: not manager.health().ok, "the problem is back")
        with Worker(queue, invert):
            until(lambda: manager.health().ok, "another worker can run the job")
    assert caplog.text.count("--workers 0") == 2
