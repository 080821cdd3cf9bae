"""A `Queue` of another manager is refused, and so is a call that has left out its manager."""

import copy
import pickle
import subprocess
import sys

import pytest

from bunqueue_py import (
    FlowNode,
    FlowProducer,
    PostgresStorage,
    Queue,
    QueueManager,
    ValidationError,
)
from bunqueue_py.testing import Harness, handler_context


def add_child(manager, queue):
    manager.push("parents")
    manager.pull("parents").add_child(FlowNode(queue, "a"))


CALLS = {
    "push": lambda manager, queue: manager.push(queue),
    "push_batch": lambda manager, queue: manager.push_batch(queue, [("a", 1)]),
    "flow": lambda manager, queue: FlowProducer(manager).add(
        FlowNode("books", "a", children=[FlowNode(queue, "b")])
    ),
    "fan_in": lambda manager, queue: FlowProducer(manager).fan_in(
        [FlowNode("books", "a")], FlowNode(queue, "b")
    ),
    "add_child": add_child,
}
each_call = pytest.mark.parametrize("add", CALLS.values(), ids=CALLS)


@pytest.fixture
def pages():
    with QueueManager(background=False) as other:
        yield Queue("pages", other)


@each_call
def test_a_queue_of_another_manager_is_refused(manager, pages, add):
    add(manager, Queue("pages", manager))
    add(manager, "pages")
    with pytest.raises(ValidationError, match="'pages' belongs to another manager"):
        add(manager, pages)
    assert (manager.counts("pages").total, pages.counts().total) == (2, 0)


def test_a_node_of_a_queue_can_be_copied_and_pickled(manager, pages):
    node = pickle.loads(pickle.dumps(copy.deepcopy(FlowNode(pages, "a"))))
    with pytest.raises(ValidationError, match="another manager"):
        FlowProducer(manager).add(node)


def test_a_harness_may_get_the_queue_of_the_application(pages):
    with Harness() as h:
        assert h.manager.push(pages).queue == "pages"


def test_handler_context_may_get_the_queue_of_the_application(pages):
    handler_context(None, queue=pages).add_child(FlowNode(pages, "a"))
    assert pages.counts().total == 0


@pytest.mark.engine_independent
def test_a_manager_on_the_same_file_may_get_the_queue(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with QueueManager("a.db", background=False) as earlier:
        pages = Queue("pages", earlier)
    monkeypatch.chdir(tmp_path.parent)
    with QueueManager(tmp_path / "a.db", background=False) as manager:
        manager.push(pages)
    with QueueManager(tmp_path / "b.db") as manager, pytest.raises(ValidationError):
        manager.push(pages)


@pytest.mark.not_on("memory file shared", reason="it needs a database")
def test_a_manager_on_the_same_schema_may_get_the_queue(address, schema):
    other_address = address + ("&" if "?" in address else "?") + "application_name=shop"
    with (
        QueueManager(PostgresStorage(address, schema=schema), background=False) as first,
        QueueManager(PostgresStorage(other_address, schema=schema), background=False) as second,
    ):
        second.push(Queue("pages", first))
        assert first.counts("pages").total == 1


DEFAULT_MANAGER = """
from bunqueue_py import Queue, QueueManager, configure
from bunqueue_py.testing import Harness, handler_context
{}
Queue("mail").add("welcome")
"""


@pytest.mark.slow
@pytest.mark.engine_independent
@pytest.mark.parametrize(
    ("before", "is_refused"),
    [
        ("other = QueueManager('a.db')", True),
        ("other = QueueManager()", True),
        ("other = QueueManager('a.db'); other.close()", False),
        ("other = QueueManager('a.db'); configure()", False),
        ("other = QueueManager(); import os; os.environ['BUNQUEUE_DATA_PATH'] = 'b.db'", False),
        ("Queue('first'); other = QueueManager('a.db')", False),
        ("h = Harness(); job = handler_context(None)", False),
    ],
)
def test_the_default_manager_opens_beside_another_only_if_asked_for(tmp_path, before, is_refused):
    command = [sys.executable, "-c", DEFAULT_MANAGER.format(before)]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=60)
    assert (done.returncode, "names no manager" in done.stderr) == (is_refused, is_refused)
