"""Declarations of tasks add up, or are refused if they could have no effect."""

import asyncio
import copy
import pickle
import subprocess
import sys
from functools import partial

import pytest

from bunqueue_py import FlowNode, FlowProducer, JobSpec, Tasks, ValidationError, steps


@pytest.fixture
def tasks(h):
    return Tasks(h.manager)


def report(number=0): ...


def cleanup(): ...


def hook_for(ran, label):
    def hook(job):
        ran.append(label)
        yield

    return hook


def measure(ran, label, job):
    ran.append(label)
    yield


@pytest.mark.engine_independent
@pytest.mark.parametrize("queue", [None, "default"])
def test_hooks_add_up_and_replace_their_earlier_selves(h, tasks, queue):
    ran = []
    tasks.task(report).delay()
    for run in "12":  # An app factory runs twice.
        tasks.worker_options(queue, around=[hook_for(ran, "a" + run), hook_for(ran, "b" + run)])
        tasks.worker_options(queue, around=[partial(measure, ran, "c" + run)])
    tasks.worker_options(queue, concurrency=2)
    with tasks.workers():
        h.drain()
    assert ran == ["a2", "b2", "c2"]


def by_steps(h, task):
    h.worker("parents", lambda job: steps.start("child", task.node(1)).result())
    h.queue("parents").add("parent")
    h.run_until_idle()


ADDS = {
    "add_bulk": lambda h, task: h.queue("default").add_bulk([task.spec(1)]),
    "a copy": lambda h, task: h.manager.push_batch("default", [copy.deepcopy(task.spec(1))]),
    "aio": lambda h, task: asyncio.run(h.queue("default").aio.add_bulk([task.spec(1)])),
    "child": lambda h, task: FlowProducer(h.manager).add(
        FlowNode("q", "top", None, [task.node(1)])
    ),
    "fan_in": lambda h, task: FlowProducer(h.manager).fan_in([FlowNode("q", "x")], task.node(1)),
    "steps.start": by_steps,
}


@pytest.mark.parametrize("add", ADDS.values(), ids=ADDS)
def test_enqueuing_hooks_run_once_when_a_spec_or_node_is_added(h, tasks, add):
    task, ids = tasks.task(report), []

    @tasks.enqueuing
    def stamp(spec):
        ids.append(spec.id)
        return JobSpec(spec.name, {"number": spec.data["number"] + 1})

    task.spec(1), task.node(1)
    h.queue("other").schedulers.upsert("each", every=60, immediately=True, job=task.spec(1))
    add(h, task)
    [job] = h.queue("default").get_jobs()
    assert (ids, job.data) == ([job.id], {"number": 2})


def test_specs_with_hooks_keep_their_dependencies_and_can_be_added_again(h, tasks):
    task = tasks.task(report)
    first = task.spec(1)
    specs = [task.using(depends_on=[first]).spec(2), first]
    tasks.enqueuing(lambda spec: spec.options.update(tags=["stamped"]))
    for _ in range(2):
        second, one = h.queue("default").add_bulk(specs)
        assert (list(second.depends_on), second.tags) == ([one.id], ("stamped",))
    assert h.manager.counts().total == 4
    assert pickle.loads(pickle.dumps(first)).data == {"number": 1}


def test_a_hook_does_not_change_the_callers_spec_or_node(h, tasks):
    task = tasks.task(report)
    tasks.enqueuing(lambda spec: spec.data.update(number=spec.data["number"] + 1))
    spec, node = task.spec(1), task.node(1)
    jobs = h.queue("default").add_bulk([spec, spec])
    jobs += [FlowProducer(h.manager).add(node).job for _ in range(2)]
    assert [job.data for job in jobs] == [{"number": 2}] * 4


def test_a_hook_that_raises_refuses_the_whole_call(h, tasks):
    task = tasks.task(report)
    tasks.enqueuing(lambda spec: None if spec.data["number"] else 1 / 0)
    with pytest.raises(ZeroDivisionError):
        h.queue("default").add_bulk([task.spec(1), task.spec(0)])
    with pytest.raises(ZeroDivisionError):
        FlowProducer(h.manager).chain([task.node(1), task.node(0)])
    assert h.manager.counts().total == 0


@pytest.mark.engine_independent
class TestRefusals:
    def test_a_schedule_is_refused_while_the_workers_run(self, h, tasks):
        task = tasks.task(report)
        late = [
            lambda: tasks.periodic(every=60)(cleanup),
            lambda: tasks.schedule("daily", task, every=60),
        ]
        with tasks.workers():
            for declare in late:
                with pytest.raises(ValidationError, match="after the workers have started"):
                    declare()
            assert repr(tasks) == "<Tasks: 1 in 'default'>"
        for declare in late:
            declare()
        with tasks.workers():
            assert len(h.manager.schedulers) == 2

    def test_a_schedule_of_a_queue_without_workers_is_accepted(self, tasks):
        tasks.task(report)
        with tasks.workers("default"):
            tasks.periodic(every=60, queue="other")(cleanup)

    def test_a_cell_may_declare_its_schedule_again_but_not_change_it(self, tasks):
        cell = "@tasks.periodic(every={})\ndef tick(): ..."
        names = {"tasks": tasks, "__name__": "notebook"}
        exec(cell.format(60), names)
        with tasks.workers():
            exec(cell.format(60), names)
            with pytest.raises(ValidationError, match="after the workers have started"):
                exec(cell.format(5), names)

    def test_limits_need_a_task_unless_the_queues_are_named(self, tasks):
        tasks.task(report)
        tasks.limits("defualt", concurrency=1)
        with pytest.raises(ValidationError, match="limits names queue 'defualt'"):
            tasks.workers()
        tasks.workers("default")

    def test_at_needs_a_time(self, h, tasks):
        task = tasks.task(report)
        for call in (task.at, lambda moment: asyncio.run(task.aio.at(moment))):
            with pytest.raises(ValidationError, match="at needs a datetime"):
                call(None)
        assert h.manager.counts().total == 0

    def test_a_key_cannot_be_a_huge_integer(self, tasks):
        with pytest.raises(ValueError, match="integer") as caught:
            tasks.task(unique_by="number")(report).delay(10**5000)
        assert type(caught.value) is not ValueError


IN_PROCESS = """
from bunqueue_py import Tasks, steps

tasks = Tasks("jobs.db")

@tasks.enqueuing
def stamp(spec):
    if spec.name == "child":
        spec.data = {"number": spec.data["number"] + 1}

@tasks.task
def child(number):
    return number

@tasks.task
def parent():
    return steps.start("child", child.node(1)).result()

if __name__ == "__main__":
    with tasks.workers(executor="process"):
        print(parent.delay().result(50))
"""


@pytest.mark.slow
@pytest.mark.engine_independent
def test_enqueuing_hooks_run_for_a_node_that_a_worker_process_starts(tmp_path):
    (tmp_path / "shop.py").write_text(IN_PROCESS)
    output = subprocess.check_output([sys.executable, "shop.py"], cwd=tmp_path, timeout=60)
    assert output.split() == [b"2"]
