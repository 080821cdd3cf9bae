"""A `Queue` of another manager only names a queue, which is worth a warning if nothing runs it."""

import copy
import pickle

import pytest

from bunqueue_py import FlowNode, FlowProducer, PostgresStorage, Queue, QueueManager, Worker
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
def test_a_queue_of_another_manager_warns_once(manager, pages, add, caplog):
    add(manager, Queue("pages", manager))
    add(manager, "pages")
    assert caplog.messages == []
    add(manager, pages)
    add(manager, pages)
    (warning,) = caplog.messages
    assert "'pages' belongs to another manager" in warning
    assert (manager.counts("pages").total, pages.counts().total) == (4, 0)


def test_a_node_of_a_queue_can_be_copied_and_pickled(manager, pages, caplog):
    node = pickle.loads(pickle.dumps(copy.deepcopy(FlowNode(pages, "a"))))
    FlowProducer(manager).add(node)
    assert len(caplog.messages) == 1


def test_a_harness_may_get_the_queue_of_the_application(pages, caplog):
    with Harness() as h:
        h.manager.push(pages)
    assert caplog.messages == []


def test_handler_context_may_get_the_queue_of_the_application(pages, caplog):
    handler_context(None, queue=pages).add_child(FlowNode(pages, "a"))
    assert caplog.messages == []
    assert pages.counts().total == 0


def test_a_manager_with_its_own_worker_for_the_queue_does_not_warn(pages, caplog):
    with QueueManager() as manager, Worker("pages", lambda job: None, manager=manager):
        manager.push(pages)
        assert caplog.messages == []


@pytest.mark.engine_independent
@pytest.mark.parametrize(("name", "warnings"), [("a.db", 0), ("b.db", 1)])
def test_a_manager_on_the_same_file_does_not_warn(tmp_path, monkeypatch, caplog, name, warnings):
    monkeypatch.chdir(tmp_path)
    with QueueManager("a.db", background=False) as earlier:
        pages = Queue("pages", earlier)
    monkeypatch.chdir(tmp_path.parent)
    with QueueManager(tmp_path / name, background=False) as manager:
        manager.push(pages)
    assert len(caplog.messages) == warnings


@pytest.mark.not_on("memory file shared", reason="it needs a database")
def test_a_manager_on_the_same_schema_does_not_warn(address, schema, caplog):
    other_address = address + ("&" if "?" in address else "?") + "application_name=shop"
    with (
        QueueManager(PostgresStorage(address, schema=schema), background=False) as first,
        QueueManager(PostgresStorage(other_address, schema=schema), background=False) as second,
    ):
        second.push(Queue("pages", first))
    assert caplog.messages == []
