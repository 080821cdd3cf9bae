"""Makes each call as the first use of a manager in a new worker process, and checks its outcome.

The environment variable KIND is `default`, `join`, or the address of a database.
"""

import asyncio
import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from importlib import import_module
from pathlib import Path

import bunqueue_py as bq

KIND = os.environ["KIND"]
TIMEOUT = 60

if KIND == "default":
    bq.configure("jobs.db", share=True)
    manager = bq.get_default_manager()
elif KIND == "join":
    manager = bq.QueueManager("jobs.db", share=__name__ == "__main__" or "join")
else:
    manager = bq.QueueManager(KIND)

# A module may keep any of these objects.
tasks = bq.Tasks() if KIND == "default" else bq.Tasks(manager)
queue = bq.Queue("other", manager)
kept = hub, aio, metrics, workers = manager.events, manager.aio, manager.metrics, manager.workers
worker_of_module = bq.Worker("early", print, manager=manager)
lifespans = []


@tasks.task
def double(n):
    return 2 * n


@tasks.task(queue="nested-tasks")
async def count_lifespans():
    return len(lifespans)


@tasks.lifespan
def note_lifespan():
    lifespans.append(None)
    yield


def hears(subscribe):
    heard = threading.Event()
    subscribe(lambda event: heard.set())
    queue.add("job")
    return heard.wait(TIMEOUT)


def runs_a_worker(before_start=lambda worker: None):
    worker = bq.Worker("nested", lambda job: "ran", manager=manager)
    before_start(worker)
    with worker:
        is_unique = [each.name for each in workers.list()].count(worker.name) == 1
        return is_unique and manager.push("nested").result(TIMEOUT) == "ran"


def runs_tasks():
    with tasks.workers("nested-tasks"):
        return count_lifespans.delay().result(TIMEOUT) == 1


async def pulls_while_the_loop_runs():
    pull = asyncio.ensure_future(aio.pull("empty", TIMEOUT))
    await asyncio.sleep(0.2)
    await aio.push("empty")
    manager.ack(await pull)
    return True


async def mapped():
    assert [result async for result in double.amap([1], timeout=TIMEOUT)] == [2]


def connects_off_the_loop(coroutine):
    choose_engine = manager._choose_engine

    def check_thread(*arguments):
        assert threading.current_thread() is not threading.main_thread()
        return choose_engine(*arguments)

    manager._choose_engine = check_thread
    asyncio.run(coroutine)
    return True


def imports_an_inert_worker():
    Path("late.py").write_text("import bunqueue_py\nw = bunqueue_py.Worker('late', print).start()")
    sys.path.append(os.getcwd())
    return not import_module("late").w.is_running


def works_in_a_fork(call):
    if not hasattr(os, "fork"):
        return True
    if not (pid := os.fork()):
        with suppress(BaseException):
            call()
            os._exit(0)
        os._exit(1)
    return os.waitpid(pid, 0)[1] == 0


def is_refused_after_close():
    manager.close()
    try:
        queue.add("job")
    except bq.ManagerClosedError as error:
        return type(error) is bq.ManagerClosedError


CALLS = {
    "kept objects": lambda: (
        queue.add("job") and kept == (manager.events, manager.aio, manager.metrics, manager.workers)
    ),
    "aio.push": lambda: asyncio.run(aio.push("other")),
    "aio.pull": lambda: asyncio.run(pulls_while_the_loop_runs()),
    "wait_for": lambda: manager.wait_for(bq.current_job().data) == 4,
    "aio.wait_for": lambda: asyncio.run(aio.wait_for(bq.current_job().data)) == 4,
    "map": lambda: list(double.map([1], timeout=TIMEOUT, checkpoint="answers.db")) == [2],
    "amap": lambda: connects_off_the_loop(mapped()),
    "aio.pull at once": lambda: connects_off_the_loop(aio.pull("empty")),
    "subscribe": lambda: hears(hub.subscribe),
    "QueueEvents": lambda: hears(lambda listener: bq.QueueEvents(queue).on("*", listener)),
    "workers": workers.list,
    "metrics": lambda: 'queue="later"' in metrics.render_prometheus(),
    "webhooks": lambda: manager.webhooks.list() == [],
    "health": lambda: manager.health().workers,
    "next_due": manager.next_due,
    "Worker": runs_a_worker,
    "Worker with a listener": lambda: runs_a_worker(lambda worker: worker.on("drained", int)),
    "Worker beside a thread": lambda: runs_a_worker(
        lambda worker: threading.Thread(target=manager.counts).start()
    ),
    "tasks.workers": runs_tasks,
    "a module's Worker": lambda: queue.add("job") and not worker_of_module.start().is_running,
    "eight threads": lambda: all(ThreadPoolExecutor(8).map(queue.add, "abcdefgh")),
    "fork": lambda: works_in_a_fork(manager.counts),
    "close in a fork": lambda: works_in_a_fork(manager.close),
    "import": imports_an_inert_worker,
    "close": is_refused_after_close,
    "close after a call": lambda: queue.add("job") and is_refused_after_close(),
}


def make_call(job):
    assert CALLS[job.name](), job.name


if __name__ == "__main__":
    manager.push("later", delay=3600)
    options = {"executor": "process", "recycle": bq.Recycle(jobs=1), "manager": manager}
    with tasks.workers("default"), bq.Worker("calls", make_call, **options):
        done = double.delay(2)
        for name in CALLS:
            manager.push("calls", done.id, name=name, attempts=1).result(2 * TIMEOUT)
