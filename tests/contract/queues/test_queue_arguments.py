"""Wherever a queue is named, a `Queue` means the same as its name."""

import re
from inspect import getmembers, isfunction, signature

import pytest

from bunqueue_py import (
    BunqueueError,
    FlowNode,
    JobNotFoundError,
    Queue,
    QueueManager,
    Tasks,
    ValidationError,
)
from bunqueue_py.testing import Harness, handler_context

TAKE_A_QUEUE = [
    name
    for name, method in getmembers(QueueManager, isfunction)
    if name[0] != "_" and "queue" in signature(method).parameters
]
JOB_ID = re.compile("[0-9a-f-]{36}")
VALUES = {
    "data": 2,
    "delay": 5,
    "group": "g",
    "max_jobs": 1,
    "name": "name",
    "older_than": 0,
    "priority": 3,
    "specs": [("name", 1)],
    "state": "delayed",
}
MORE = {
    "get_job": {"custom_id": "later"},
    "wait_until_empty": {"timeout": 0},
}


def outcome_of(method, as_object):
    """What the call returns or raises, and what it leaves of the queue."""
    with Harness() as h:
        manager, queue = h.manager, h.queue("q")
        job = queue.add("first", group="g", custom_id="later", delay=0 if method == "cancel" else 9)
        queue.schedulers.upsert("tick", every=60)
        if method == "cancel":
            manager.pull("q")
        if method == "retry":
            job.discard()
        given = {**VALUES, "job": job, "queue": queue if as_object else "q"}
        parameters = list(signature(getattr(QueueManager, method)).parameters.values())[1:]
        arguments = {
            each.name: given[each.name]
            for each in parameters
            if each.name == "queue" or (each.default is each.empty and each.name in given)
        }
        try:
            result = getattr(manager, method)(**arguments, **MORE.get(method, {}))
        except BunqueueError as error:
            assert method == "wait_until_empty"
            result = type(error)
        text = JOB_ID.sub("id", repr(list(result) if method == "iter_jobs" else result))
        return text, queue.counts(), queue.limits.status(), queue.groups["g"].is_paused


@pytest.mark.parametrize("method", TAKE_A_QUEUE)
def test_a_method_of_the_manager_does_the_same_for_a_queue_and_its_name(method):
    assert outcome_of(method, as_object=True) == outcome_of(method, as_object=False)


def test_a_job_is_found_in_its_own_queue_object_only(manager, queue):
    job = queue.add("later", delay=60)
    with pytest.raises(JobNotFoundError):
        manager.promote(job, Queue("other", manager))
    assert manager.promote(job, queue)


def test_another_object_with_a_name_is_not_taken_for_a_queue(manager, queue):
    job = queue.add("q")
    for call in (lambda: manager.promote(job, job), lambda: manager.events.subscribe(print, job)):
        with pytest.raises(ValidationError, match="queue"):
            call()


def test_tasks_take_queue_objects(h):
    mail, reports = h.queue("mail"), h.queue("reports")
    tasks = Tasks(h.manager, queue=mail)
    tasks.limits(mail, concurrency=2)

    @tasks.task
    def send():
        return "sent"

    @tasks.task(queue=reports)
    def build(): ...

    @tasks.periodic(every=60, queue=mail)
    def sweep(): ...

    with tasks.workers(mail):
        unserved = build.delay()
        job = send.delay()
        h.run_until_idle()
        assert job.result() == "sent"
        assert (unserved.queue, unserved.refresh().state) == ("reports", "waiting")
        assert (mail.limits.status().concurrency, len(mail.schedulers)) == (2, 1)


def test_constructors_and_the_testing_kit_take_queue_objects(h):
    mail = h.queue("mail")
    urgent = Queue(mail, defaults={"priority": 9})
    assert (urgent.add("send").priority, len(mail), urgent.manager) == (9, 1, mail.manager)
    job = handler_context(queue=mail)
    names = [job.queue, FlowNode(mail, "send").queue, h.queue(mail).name]
    assert names == ["mail"] * 3


def test_tasks_use_the_manager_of_their_queue_and_refuse_that_of_another(queue, tmp_path):
    def send(): ...

    Tasks(queue=queue).task(send).delay()
    assert len(queue) == 1
    with pytest.raises(ValidationError, match="another manager"):
        Tasks(tmp_path / "other.db", queue=queue)
    with QueueManager(background=False) as other:
        for tasks in (Tasks(), Tasks(other)):
            with pytest.raises(ValidationError, match="another manager"):
                tasks.task(queue=queue)(send)
