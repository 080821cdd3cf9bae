"""Public objects at a prompt, in a condition, and on their way to another process."""

import copy
import pickle

import pytest

from bunqueue_py import (
    FlowNode,
    FlowProducer,
    JobFailedError,
    MemoryStorage,
    QueueEvents,
    StepFailedError,
    steps,
)
from bunqueue_py.testing import hang

COPIES = {"pickle": lambda value: pickle.loads(pickle.dumps(value)), "deepcopy": copy.deepcopy}


@pytest.mark.parametrize("how", COPIES)
@pytest.mark.parametrize(
    "error", [JobFailedError("id", "timeout", "too slow", ["line"]), StepFailedError("pay", "no")]
)
def test_a_copy_of_an_error_has_its_message_and_attributes(how, error):
    copied = COPIES[how](error)
    assert (type(copied), str(copied), vars(copied)) == (type(error), str(error), vars(error))


@pytest.mark.parametrize("how", COPIES)
def test_a_copy_of_an_event_is_equal_and_has_the_result(manager, events, how):
    manager.push("q")
    manager.ack(manager.pull("q"), {"sum": 3})
    manager.run_pending()
    (event,) = [each for each in events if each.type == "completed"]
    copied = COPIES[how](event)
    assert {copied} == {event}
    assert copied.result == {"sum": 3}
    assert "result={'sum': 3}" in repr(copied)
    assert "error=" not in repr(copied)


def test_a_repr_names_what_the_object_stands_for(manager, queue):
    assert repr(manager) in repr(FlowProducer(manager))
    with QueueEvents(queue) as listener:
        assert repr(listener) == "<QueueEvents of q>"
    job = queue.add("n")
    assert job.id in repr(job.flow())
    assert (repr(MemoryStorage()), repr(hang())) == ("MemoryStorage()", "hang()")


def test_the_repr_of_a_cancellation_has_its_reason(manager):
    job = manager.push("q")
    cancellation = manager.pull("q").cancelled
    assert "not set" in repr(cancellation)
    job.cancel()
    assert "cancelled" in repr(cancellation)


def test_the_repr_of_a_child_has_its_step_and_its_job(h):
    h.worker("q", lambda job: repr(steps.start("render", FlowNode("pages", "page"))))
    h.worker("pages", lambda job: None)
    job = h.queue("q").add("n")
    h.run_until_idle()
    (child,) = h.queue("pages").get_jobs("completed")
    assert job.result() == f"<Child 'render': job {child.id}>"


def test_the_schedulers_of_a_manager_are_true_even_if_there_are_none(manager):
    assert len(manager.schedulers) == 0
    assert manager.schedulers
