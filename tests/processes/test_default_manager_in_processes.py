"""A handler in a worker process uses a manager that shares its file."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow

PROGRAM = """
import asyncio, os, threading
from unittest import mock
from bunqueue_py import *

{setup}
tasks = Tasks(attempts=1)
queue = Queue("other")
events_at_import = queue.manager.events
try:
    queue.add("at import")
except ForkedManagerError:
    pass

@tasks.task
def double(n):
    return 2 * n

def heard(subscribe):
    has_heard = threading.Event()
    listener = subscribe(lambda event: has_heard.set())
    job = queue.add("in handler")
    assert has_heard.wait(30)
    return job

def listen(callback):
    events = QueueEvents(queue)
    events.on("*", callback)
    return events

def add_with_a_stub_for_the_hub():
    with mock.patch.object(queue.manager, "events", object()):
        return queue.add("first")

@tasks.task(queue="heavy", executor="process")
def split():
    return {call}.id

if __name__ == "__main__":
    with tasks.workers():
        assert tasks.manager.get_job(split.delay().result(timeout=50))
    assert [job.name for job in queue.get_jobs()].count("at import") == 1
"""
CONFIGURE = 'configure("jobs.db", share=True)'
ENVIRONMENT = 'os.environ.update(BUNQUEUE_DATA_PATH="jobs.db", BUNQUEUE_SHARE="1")'

WITHOUT_OWNER = """
from bunqueue_py import *

configure("jobs.db", share=True)

def handle(job):
    assert repr(get_default_manager()) == "<QueueManager not connected, open>"
    Worker(Queue("other"), print).close()
    get_default_manager().events.close()
    get_default_manager().close()
    return "done"

if __name__ == "__main__":
    with QueueManager() as manager, Worker(Queue("a", manager), handle, executor="process"):
        assert manager.push("a", attempts=1).result(timeout=50) == "done"
"""

JOINING = """
import threading
from bunqueue_py import *

manager = QueueManager("jobs.db", share=True if __name__ == "__main__" else "join")
events_at_import = manager.events

def handle(job):
    has_heard = threading.Event()
    {hub}.subscribe(lambda event: has_heard.set(), "other")
    manager.push("other")
    return has_heard.wait(30) and manager.events is events_at_import

if __name__ == "__main__":
    with manager, Worker(Queue("a", manager), handle, executor="process"):
        assert manager.push("a", attempts=1).result(timeout=50)
"""


def run(folder, program):
    (folder / "app.py").write_text(program)
    subprocess.run([sys.executable, "app.py"], cwd=folder, check=True, timeout=100)


@pytest.mark.parametrize(
    ("setup", "call"),
    [
        (CONFIGURE, "double.delay(double.result_of(1))"),
        (CONFIGURE, "asyncio.run(double.aio.delay(1))"),
        (CONFIGURE, "queue.get_jobs()[0]"),
        (CONFIGURE, "heard(listen)"),
        (CONFIGURE, "heard(queue.manager.events.subscribe)"),
        (CONFIGURE, "heard(events_at_import.subscribe)"),
        (CONFIGURE, "queue.add('first') and heard(events_at_import.subscribe)"),
        (CONFIGURE, "add_with_a_stub_for_the_hub() and heard(queue.manager.events.subscribe)"),
        (CONFIGURE, "queue.manager.events is events_at_import and queue.add('in handler')"),
        (CONFIGURE, "queue.add('in handler', queue.manager.webhooks.list())"),
        (ENVIRONMENT, "queue.add('in handler')"),
    ],
)
def test_the_first_call_of_a_handler_connects_to_the_owner(tmp_path, setup, call):
    run(tmp_path, PROGRAM.format(setup=setup, call=call))


@pytest.mark.parametrize("hub", ["manager.events", "events_at_import"])
def test_a_subscription_opens_a_manager_that_joins_the_file(tmp_path, hub):
    run(tmp_path, JOINING.format(hub=hub))


def test_a_handler_that_does_not_use_the_file_needs_no_owner(tmp_path):
    run(tmp_path, WITHOUT_OWNER)
    assert not (tmp_path / "jobs.db").exists()
