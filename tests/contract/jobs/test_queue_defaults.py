"""The `defaults` of a `Queue` apply however a job is added through that object."""

import pytest

from bunqueue_py import (
    Deduplication,
    FlowNode,
    FlowProducer,
    JobSpec,
    Queue,
    Repeat,
    Tasks,
    ValidationError,
    steps,
)


@pytest.fixture
def charges(manager):
    return Queue("charges", manager, defaults={"attempts": 1, "priority": 4})


def scheduled(upsert, queue, options):
    upsert("monthly", every=60, job=JobSpec("charge", **options))
    return queue.schedulers.run_now("monthly")


def as_child(queue, options):
    queue.manager.push("parents")
    return queue.manager.pull("parents").add_child(FlowNode(queue, "charge", **options))


def charge(): ...


WAYS = {
    "push": lambda q, options: q.manager.push(q, **options),
    "push_batch": lambda q, options: q.manager.push_batch(q, [JobSpec("charge", **options)])[0],
    "flow": lambda q, options: FlowProducer(q.manager).add(FlowNode(q, "charge", **options)).job,
    "chain": lambda q, options: FlowProducer(q.manager).chain([FlowNode(q, "c", **options)])[0],
    "fan_in": lambda q, options: (
        FlowProducer(q.manager).fan_in([FlowNode("x", "x")], FlowNode(q, "c", **options)).job
    ),
    "add_child": as_child,
    "scheduler": lambda q, options: scheduled(q.schedulers.upsert, q, options),
    "manager's scheduler": lambda q, options: scheduled(
        lambda id, **given: q.manager.schedulers.upsert(q, id, **given), q, options
    ),
    "Tasks": lambda q, options: Tasks(queue=q).task(**options)(charge).delay(),
    "task": lambda q, options: Tasks(q.manager).task(queue=q, **options)(charge).delay(),
}


@pytest.mark.parametrize("add", WAYS.values(), ids=WAYS)
def test_a_job_gets_the_defaults_that_its_call_does_not_override(charges, add):
    job = add(charges, {"priority": 9})
    assert (job.max_attempts, job.priority) == (1, 9)


def test_a_name_brings_no_defaults(manager, charges):
    assert manager.push("charges").max_attempts == 3
    assert Tasks(queue=charges).task(queue="other")(charge).delay().max_attempts == 3


def test_none_turns_a_default_key_off(manager):
    queue = Queue("q", manager, defaults={"deduplication": Deduplication("key")})
    jobs = [manager.push(queue), manager.push(queue), manager.push(queue, deduplication=None)]
    assert [job.duplicate for job in jobs] == [False, True, False]


def test_flows_and_schedulers_leave_out_what_they_cannot_have(manager):
    defaults = {"repeat": Repeat(every=5), "deduplication": Deduplication("key"), "attempts": 1}
    queue = Queue("q", manager, defaults=defaults)
    node = FlowProducer(manager).add(FlowNode(queue, "node")).job
    assert (node.max_attempts, node.deduplication_key, node.planned_at) == (1, None, None)
    options = queue.schedulers.upsert("each", every=60).job.options
    assert options.keys() == {"attempts", "deduplication"}


def test_a_node_with_children_takes_no_default_ttl(h):
    queue = Queue("q", h.manager, defaults={"ttl": 60})
    parent, leaf = FlowNode(queue, "parent"), FlowNode(queue, "leaf")
    parent.children.append(FlowNode("elsewhere", "child"))
    flows = FlowProducer(h.manager).add_bulk([parent, leaf])
    h.advance(minutes=2)
    assert [flow.job.refresh().state for flow in flows] == ["waiting-children", "failed"]
    assert parent.options == leaf.options == {}


def test_only_the_start_of_a_chain_takes_a_default_ttl(h):
    queue = Queue("q", h.manager, defaults={"ttl": 60})
    tree = FlowNode(queue, "parent", children=[FlowNode(queue, "leaf")])
    flows = FlowProducer(h.manager)
    jobs = flows.chain([FlowNode("slow", "first"), FlowNode(queue, "second"), tree])
    first, _ = flows.chain([FlowNode(queue, "first"), FlowNode("slow", "second")])
    h.advance(minutes=2)
    assert [job.refresh().state for job in jobs[1:]] == ["waiting-children"] * (len(jobs) - 1)
    assert queue.get_jobs("failed") == [first]


def total(part=None): ...


def test_a_task_leaves_out_the_defaults_that_flows_and_schedules_cannot_have(h):
    defaults = {"repeat": Repeat(every=5), "deduplication": Deduplication("key"), "attempts": 1}
    tasks = Tasks(queue=Queue("q", h.manager, defaults=defaults))
    task = tasks.task(total)
    tasks.periodic(every=60)(charge)
    tasks.schedule("hourly", task, every=3600)
    h.manager.push("parents")
    h.worker("parents", lambda job: steps.start("total", task.result_of()).result())
    h.run_until_idle()
    FlowProducer(h.manager).add(task.node())
    task.delay(task.result_of())
    jobs = h.queue("q").get_jobs()
    assert [(job.max_attempts, job.deduplication_key) for job in jobs] == [(1, None)] * 4
    assert task.delay().deduplication_key == "key"
    with pytest.raises(ValidationError, match="cannot have deduplication"):
        task.using(deduplication=Deduplication("own")).node()


def test_a_task_that_waits_in_a_flow_takes_no_ttl_from_its_queue(h):
    task = Tasks(queue=Queue("q", h.manager, defaults={"ttl": 60})).task(total)
    slow = Tasks(h.manager, queue="slow").task(charge)
    flows = FlowProducer(h.manager)
    waiting = [task.delay(slow.result_of()), flows.fan_in([slow.node()], task.node()).job]
    expiring = [flows.add(task.node()).job, task.using(ttl=60).delay(slow.result_of())]
    h.advance(minutes=2)
    assert [job.refresh().state for job in waiting] == ["waiting-children"] * 2
    assert [job.refresh().state for job in expiring] == ["failed"] * 2


def test_specs_with_defaults_can_depend_on_each_other(manager, charges):
    first = JobSpec("first")
    jobs = manager.push_batch(charges, [JobSpec("second", depends_on=[first]), first])
    assert list(jobs[0].depends_on) == [jobs[1].id]
