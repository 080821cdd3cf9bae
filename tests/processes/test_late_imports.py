"""A handler in a worker process imports a module that starts workers."""

import pytest

from tests.servers.programs import python

pytestmark = pytest.mark.slow

MAIN = """
from bunqueue_py import QueueManager, Worker

with QueueManager("jobs.db", share=True) as manager:
    with Worker("reports", "handlers:report", manager=manager, executor="process", close_timeout=5):
        print(*manager.push("reports", attempts=1).result(45))
"""
HANDLERS = """
def report(job):
    import web

    workers = [web.in_processes, *web.mixed, web.on_threads]
    after_import = [worker.is_running for worker in workers]
    web.download.delay().result(30)
    web.mixed.close()
    with web.manager, web.in_processes:
        return *after_import, web.in_processes.is_running, *web.steps
"""
WEB = """
import asyncio
from bunqueue_py import QueueManager, Tasks, Worker

manager = QueueManager("jobs.db", share="join")
tasks = Tasks(manager)
steps = []

@tasks.lifespan
def session():
    steps.append("opened")
    yield
    steps.append("closed")

@tasks.task(queue="downloads")
def download(): ...

@tasks.task(queue="images", executor="process")
def resize(): ...

on_threads = Worker("mail", id, manager=manager).start()
in_processes = Worker("other", "handlers:report", manager=manager, executor="process").start()
in_processes.run()
asyncio.run(Worker("other", "handlers:report", manager=manager, executor="process").serve())
mixed = tasks.workers().start()
mixed.run()
"""


def test_the_import_starts_no_process_worker_but_the_handler_may(tmp_path):
    (tmp_path / "handlers.py").write_text(HANDLERS)
    (tmp_path / "web.py").write_text(WEB)
    assert python(tmp_path, "-c", MAIN).strip() == "False True False True True opened closed"
