"""What a parent waits for, and what a call may not make it wait for."""

import pytest

from bunqueue_py import (
    Deduplication,
    DelayJob,
    DuplicateJobError,
    FlowError,
    FlowNode,
    FlowProducer,
    WaitForChildren,
    steps,
)


def fail(manager, queue):
    manager.fail(manager.pull(queue), "down", unrecoverable=True)


def states(*jobs):
    return [str(job.refresh().state) for job in jobs]


def test_the_children_of_a_later_node_wait_for_the_node_before(manager):
    page = FlowNode("pages", "page", children=[FlowNode("images", "image")])
    fetch, _ = FlowProducer(manager).chain(
        [FlowNode("fetches", "fetch"), FlowNode("books", "bind", children=[page])]
    )
    assert manager.pull("images") is None
    manager.ack(manager.pull("fetches"), "text")
    assert manager.pull("images").children_values() == {fetch.id: "text"}


@pytest.mark.parametrize("method", ["add", "fan_in"])
@pytest.mark.parametrize(("own", "expected"), [(None, "waiting"), ("fail_parent", "failed")])
def test_the_policy_of_a_node_applies_to_children_without_one(manager, method, own, expected):
    flows, part = FlowProducer(manager), FlowNode("parts", "part", on_failure=own)
    if method == "add":
        tree = flows.add(FlowNode("q", "total", children=[part], on_dependency_failure="ignore"))
    else:
        tree = flows.fan_in([part], FlowNode("q", "total", on_dependency_failure="ignore"))
    fail(manager, "parts")
    assert states(tree.job) == [expected]


@pytest.fixture
def order(h):
    """A parent that has continued after its payment failed, with a child that has not started."""
    payment = FlowNode("payments", "pay", on_failure="continue_parent")
    children = [payment, FlowNode("parcels", "ship")]
    tree = FlowProducer(h.manager).add(FlowNode("orders", "end", children=children))
    fail(h.manager, "payments")
    return tree.job


def test_a_required_child_that_fails_takes_down_a_parent_that_has_not_started(h, order):
    fail(h.manager, "parcels")
    assert order.refresh().failed_reason == "dependency_failed"


def test_a_continued_parent_can_wait_for_its_other_children(h, order):
    runs = []

    def handle(job):
        runs.append(job.unprocessed_children())
        if runs[-1]:
            raise WaitForChildren

    h.worker("orders", handle)
    h.run_until_idle()
    assert states(order) == ["waiting-children"]
    h.manager.ack(h.manager.pull("parcels"))
    h.run_until_idle()
    assert (states(order), len(runs)) == (["completed"], 2)


def test_a_parent_that_always_waits_fails_instead_of_spinning(h):
    runs = []

    def handle(job):
        runs.append(job.id)
        raise WaitForChildren

    tree = FlowProducer(h.manager).add(FlowNode("q", "total", children=[FlowNode("parts", "part")]))
    h.manager.ack(h.manager.pull("parts"))
    h.worker("q", handle)
    h.run_until_idle()
    assert len(runs) == 2
    assert "nothing has changed" in tree.job.refresh().error


def test_a_parent_that_polls_its_children_runs_again_without_them(h):
    runs = []

    def handle(job):
        runs.append(job.children_ids or job.add_child(FlowNode("parts", "part")))
        if len(runs) < 3:
            raise DelayJob(10)

    job = h.manager.push("q")
    h.worker("q", handle)
    h.advance(seconds=30)
    assert states(job) == ["completed"]


def test_a_child_that_would_close_a_cycle_through_a_finished_job_is_refused(manager):
    first = manager.push("firsts")
    second = manager.push("seconds", depends_on=[first])
    manager.ack(manager.pull("firsts"))
    running = manager.pull("seconds")
    first.retry()
    with pytest.raises(FlowError):
        first.add_child(FlowNode("q", "late", depends_on=[running]))
    assert states(first, second) == ["waiting", "active"]


def test_a_job_cannot_replace_its_own_dependency(manager):
    key = Deduplication("price", mode="replace")
    first = manager.push("q", deduplication=key)
    with pytest.raises(DuplicateJobError):
        manager.push("q", deduplication=key, depends_on=[first])
    assert states(first) == ["waiting"]


def test_a_job_with_many_children_lists_them_all(manager):
    """`get_job` leaves out so many edges until they are read."""
    parts = [FlowNode("parts", "part") for _ in range(300)]
    tree = FlowProducer(manager).add(FlowNode("q", "total", children=parts))
    ids = tuple(child.job.id for child in tree.children)
    assert manager.get_job(tree.job.id).children_ids == ids
    manager.remove_dependency(tree.job, ids[0])
    assert manager.get_job(tree.job.id).children_ids == ids[1:]


def optional_parts(manager, count):
    parts = [FlowNode("parts", "part", on_failure="continue_parent") for _ in range(count)]
    return FlowProducer(manager).add(FlowNode("q", "total", children=parts))


def test_a_parent_that_failures_have_continued_at_once_can_wait_again(h):
    runs = []

    def handle(job):
        runs.append(len(job.failed_children()))
        if len(runs) == 1:
            for _ in range(3):
                fail(h.manager, "parts")
        if job.unprocessed_children():
            raise WaitForChildren

    tree = optional_parts(h.manager, 5)
    fail(h.manager, "parts")
    h.worker("q", handle)
    h.run_until_idle()
    assert (states(tree.job), runs) == (["waiting-children"], [1, 4])
    h.manager.ack(h.manager.pull("parts"))
    h.run_until_idle()
    assert states(tree.job) == ["completed"]


@pytest.mark.parametrize("order", [(0, 1, 2), (2, 1, 0), (1, 0, 2)])
def test_a_parent_stays_continued_until_its_last_failed_child_is_retried(manager, order):
    tree = optional_parts(manager, 3)
    for _ in range(3):
        fail(manager, "parts")
    for n in order:
        assert states(tree.job) == ["waiting"]
        tree.children[n].job.retry()
    for _ in range(3):
        assert states(tree.job) == ["waiting-children"]
        manager.ack(manager.pull("parts"))
    assert states(tree.job) == ["waiting"]


def test_a_late_result_completes_a_parent_whose_children_still_run(h):
    h.manager.push("q")
    parent = h.manager.pull("q", lock_duration=30)
    child = parent.add_child(FlowNode("parts", "part"))
    h.expire_lock(parent)
    h.manager.ack(parent, "sent")
    assert states(parent, child) == ["completed", "waiting"]
    h.manager.ack(h.manager.pull("parts"))
    assert parent.result() == "sent"


def test_a_signal_reaches_a_suspended_job_that_waits_for_a_retried_dependency(h):
    first = h.manager.push("firsts")
    job = h.manager.push("q", depends_on=[first])
    h.manager.ack(h.manager.pull("firsts"), 1)
    h.worker("q", lambda job: [steps.wait("go", timeout=3600), *job.children_values().values()])
    h.run_until_idle()
    first.retry()
    assert job.signal("go", "yes")
    h.run_until_idle()
    assert states(job) == ["waiting-children"]
    h.manager.ack(h.manager.pull("firsts"), 2)
    h.run_until_idle()
    assert job.result() == ["yes", 2]
