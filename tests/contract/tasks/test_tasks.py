"""Tasks by decorator, on the Harness."""

import inspect
import threading
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from pathlib import Path, PurePosixPath, PureWindowsPath

import pytest

from bunqueue_py import (
    FlowProducer,
    ManagerClosedError,
    Queue,
    SerializationError,
    Tasks,
    ValidationError,
    current_job,
)


@pytest.fixture
def tasks(h):
    return Tasks(h.manager, queue="q", attempts=7)


def greet(to, subject="Hello", *, loud=False):
    """Greets."""
    return f"{subject}, {to}{'!' * loud}"


def tick():
    pass


def test_a_task_stays_callable_and_creates_the_same_job_as_add(h, tasks):
    task = tasks.task(greet)
    assert (task("ada"), task.__name__, task.__doc__) == ("Hello, ada", "greet", "Greets.")
    assert inspect.signature(task) == inspect.signature(greet)
    job, by_hand = (
        task.delay("ada", loud=True),
        h.queue("q").add("greet", {"to": "ada", "loud": True}),
    )
    assert (job.queue, job.name, job.data, job.max_attempts) == ("q", "greet", by_hand.data, 7)
    with tasks.workers():
        h.run_until_idle()
        assert job.result() == by_hand.result() == "Hello, ada!"


def test_options_of_a_call_override_the_options_of_the_task(h, tasks):
    task = tasks.task(queue="r", name="hi", attempts=2, delay=5)(greet)
    moment = h.now + timedelta(seconds=9)
    jobs = [
        task.after(7, "a"),
        task.at(moment, "a"),
        task.using(attempts=4).delay("a"),
        task.delay("a"),
    ]
    assert [((j.run_at - h.now).seconds, j.max_attempts) for j in jobs] == [
        (7, 2),
        (9, 2),
        (5, 4),
        (5, 2),
    ]
    assert h.added("r", "hi") == jobs
    for wrong in (
        lambda: task.using(prority=1),
        lambda: Tasks(prority=1),
        lambda: tasks.task(prority=1)(tick),
    ):
        with pytest.raises(TypeError, match="priority"):
            wrong()


@pytest.mark.parametrize(
    ("args", "kwargs"),
    [((), {}), (("a", "b", True), {}), (("a",), {"to": "b"}), (("a",), {"subjet": ""})],
)
def test_a_call_with_wrong_arguments_creates_no_job(h, tasks, args, kwargs):
    task = tasks.task(greet)
    for call in (task.delay, task.spec, task.node, partial(task.after, 1)):
        with pytest.raises(TypeError, match="greet"):
            call(*args, **kwargs)
    assert h.manager.counts().total == 0


def test_parameters_may_have_any_name_and_defaults_any_value(h, tasks):
    lock = threading.Lock()

    @tasks.task
    def odd(self, delay, moment, name, priority, guard=lock, **rest):
        return [self, delay, moment, name, priority, guard is lock, rest]

    given = {"self": 1, "delay": 2, "moment": 3, "name": 4, "priority": 5, "rest": 6}
    with tasks.workers():
        for job in (odd.delay(**given), odd.after(0, **given), odd.at(h.now, **given)):
            h.run_until_idle()
            assert job.result() == odd(**given) == [1, 2, 3, 4, 5, True, {"rest": 6}]
    with pytest.raises(SerializationError, match="guard"):
        odd.delay(**given, guard=lock)


@pytest.mark.parametrize("data", [{"recipient": "ada"}, None, ["ada"]])
def test_a_job_that_does_not_match_its_function_signature_fails_permanently(h, tasks, data, engine):
    tasks.task(greet)
    job = h.queue("q").add("greet", data)
    with tasks.workers():
        h.run_until_idle(raise_errors=False)
        if engine == "shared":  # The owner's process may be of another release.
            assert job.refresh().state == "delayed"
            h.advance(minutes=6, raise_errors=False)
    h.assert_failed(job, "unrecoverable")
    assert "function may have changed" in job.refresh().error


def test_a_type_error_inside_a_task_is_retried(h, tasks):
    job = tasks.task(greet).delay("ada", loud="yes")
    with tasks.workers():
        h.run_until_idle()
    assert job.refresh().state == "delayed"


def test_tasks_run_in_bulk_and_in_flows_and_know_their_job(h, tasks, monkeypatch):
    task = tasks.task(executor="process")(greet)
    monkeypatch.setitem(globals(), "greet", task)  # A process imports the task by its name.

    @tasks.task(queue="r")
    async def collect():
        return list(current_job().children_values().values())

    (job,) = Queue(task.queue, tasks.manager).add_bulk([task.spec("a")])
    flow = FlowProducer(tasks.manager).fan_in([task.node("b", "Hi")], collect.node())
    with tasks.workers("q", concurrency=3):
        h.run_until_idle()
        assert job.result() == "Hello, a"
        assert [(w.queues, w.concurrency) for w in h.manager.workers.list()] == [(("q",), 3)]
    with tasks.workers():
        h.run_until_idle()
        assert flow.job.result() == ["Hi, b"]
    assert (current_job(), h.manager.workers.list()) == (None, [])


class Mailer:
    def send(self):
        pass


def generator():
    yield


def star(*names):
    pass


def positional(a, /):
    pass


@pytest.mark.engine_independent
@pytest.mark.parametrize(
    ("fn", "why"),
    [
        (lambda: 1, "Use def"),
        (Mailer, "a class"),
        (Mailer.send, "a method"),
        (Mailer().send, "a method"),
        (generator, "Return a list"),
        (star, "arguments by name"),
        (positional, "arguments by name"),
        (partial(greet, "a"), "not a Python function"),
        ("emails", "not a Python function"),
    ],
)
def test_invalid_task_functions_are_refused(tasks, fn, why):
    with pytest.raises(TypeError, match=why):
        tasks.task(fn)


@pytest.mark.engine_independent
def test_invalid_task_definitions_are_refused_at_once(tasks):
    with pytest.raises(TypeError, match="'to'"):
        tasks.periodic(every=1)(greet)
    with pytest.raises(ValidationError, match="has no task"):
        tasks.workers()
    tasks.task(executor="process")(greet)
    tasks.task(queue="r")(greet)
    for fn in (greet, tick):
        with pytest.raises(ValidationError, match="already"):
            tasks.task(name="greet")(fn)
    with pytest.raises(ValidationError, match="share one worker"):
        tasks.task(executor="thread")(tick)


@pytest.mark.not_on("postgres", reason="it is about a file, or about memory")
def test_a_file_is_opened_at_the_first_use_and_not_in_tests(h, path):
    tasks = Tasks(path)
    task = tasks.task(greet)
    with tasks.on(h.manager), tasks.workers():
        job = task.delay("a")
        h.run_until_idle()
        assert job.result() == "Hello, a"
    assert list(path.parent.iterdir()) == []
    job, second = task.delay("b"), Tasks(path)
    assert second.manager.get_jobs("default") == [job]
    second.close()
    tasks.close()
    with pytest.raises(ManagerClosedError):
        task.delay("c")
    assert task("c") == "Hello, c"


@dataclass
class Upload:
    where: Path


def test_paths_work_as_arguments_and_results(h, tasks):
    @tasks.task
    def backup_of(upload: Upload, others):
        return [upload.where.with_suffix(".bak"), *others]

    others = [PurePosixPath("/a b/é"), PureWindowsPath(r"C:\a\b"), Path()]
    job = backup_of.delay(Upload(Path("in", "a.txt")), others)
    with tasks.workers():
        h.run_until_idle()
    expected = [Path("in", "a.bak"), *others]
    assert [(type(path), path) for path in job.result()] == [(type(p), p) for p in expected]
