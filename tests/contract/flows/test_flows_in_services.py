"""What a web service needs of flows: repeated requests, `aio`, diamonds, and results by name."""

import asyncio

import pytest

from bunqueue_py import (
    FlowError,
    FlowNode,
    FlowProducer,
    JobStateError,
    Queue,
    QueueManager,
    UnrecoverableError,
    Worker,
)
from bunqueue_py.testing import Harness
from tests.support.waiting import TIMEOUT


@pytest.fixture
def h():
    with Harness() as harness:
        yield harness


@pytest.fixture
def flows(h):
    return FlowProducer(h.manager)


def node(name, *children, **options):
    return FlowNode("q", name, children=children, **options)


def order(key="7", name="ship"):
    return node(name, node("charge", custom_id=f"charge {key}"), node("pack"), custom_id=key)


def ids(tree):
    return [each.job.id for each in tree.walk()]


# -- repeated requests -----------------------------------------------------------------------------


def test_a_repeated_request_gets_the_existing_flow(h, flows):
    first = flows.add(order())
    h.manager.ack(h.manager.pull("q"), "paid")
    other_shape = node("ship", custom_id="7")
    for again in flows.add(order()), flows.add(other_shape), flows.fan_in([], order()):
        assert ids(again) == ids(first)
        assert again.job.duplicate
        assert again.children[0].job.state == "completed"
    assert not first.job.duplicate
    assert h.manager.counts().total == 3


def test_a_finished_flow_is_added_anew(h, flows):
    first = flows.add(order())
    h.worker("q", lambda job: None)
    h.drain()
    assert set(ids(flows.add(order()))).isdisjoint(ids(first))


def test_a_repeated_chain_gets_its_jobs(flows):
    def chain():
        return flows.chain([node("a"), node("b", node("below")), node("c", custom_id="7")])

    assert chain() == chain()


def test_a_bulk_add_adds_only_the_new_flows(h, flows):
    old = flows.add(order("1"))
    new, same, plain = flows.add_bulk([order("2"), order("1"), node("plain")])
    assert ids(same) == ids(old)
    assert [each.job.duplicate for each in (new, same, plain)] == [False, True, False]
    assert h.manager.counts().total == 7


def test_a_repeated_request_is_not_refused_by_the_group_that_it_has_filled(flows):
    limited = node("ship", node("pack", group="g", group_limit=1), custom_id="7")
    assert flows.add(limited).job == flows.add(limited).job


def test_the_flow_is_recognized_after_a_restart(tmp_path):
    with Harness(tmp_path / "jobs.db") as h:
        first = FlowProducer(h.manager).add(order())
        h.crash_and_restart()
        assert ids(FlowProducer(h.manager).add(order())) == ids(first)


@pytest.mark.parametrize(
    "add_holder",
    [
        lambda flows: flows._manager.push("q", name="ship", custom_id="7"),
        lambda flows: flows.add(order(name="invoice")),
        lambda flows: flows.add(node("top", order())),
        lambda flows: flows.chain([node("a"), order(), node("c")]),
    ],
    ids=["a plain job", "another name", "a child", "the middle of a chain"],
)
def test_any_other_holder_is_refused(h, flows, add_holder):
    add_holder(flows)
    before = h.manager.counts().total
    with pytest.raises(FlowError, match="custom_id"):
        flows.add(order())
    assert h.manager.counts().total == before


@pytest.mark.threads
def test_requests_at_the_same_time_get_one_flow_and_keep_their_own_data():
    async def main(flows):
        same = await asyncio.gather(*(flows.aio.add(order()) for _ in range(8)))
        assert len({tuple(ids(each)) for each in same}) == 1
        data = {}

        async def add(n):
            data["n"] = n
            return (await flows.aio.chain([FlowNode("q", "own", data)]))[0]

        jobs = await asyncio.gather(*map(add, range(20)))
        assert [job.refresh().data["n"] for job in jobs] == list(range(20))

    with QueueManager() as manager:
        asyncio.run(main(FlowProducer(manager)))


def test_aio_has_each_call(h, flows):
    async def main():
        queue = Queue("q", h.manager, defaults={"attempts": 9})
        [tree] = await flows.aio.add_bulk([FlowNode(queue, "a")])
        final = await flows.aio.fan_in([node("b")], node("c"))
        assert tree.job.max_attempts == 9
        assert ids(await flows.aio.get(final.job)) == ids(final)
        assert final.job in (await flows.aio.recent()).jobs

    asyncio.run(main())


# -- diamonds --------------------------------------------------------------------------------------


def diamond(**options):
    extract = node("extract", **options)
    return node("index", node("ocr", extract), node("thumbnail", extract))


def describe(job):
    return f"{job.name}({', '.join(job.children_values().values())})"


def test_a_node_under_two_parents_is_one_job(h, flows):
    added = flows.add(diamond(remove_on_complete=True))
    for tree in added, flows.get(added.job):
        assert tree.children[0].children[0] is tree.children[1].children[0]
        assert len(ids(tree)) == 4
    h.worker("q", describe)
    assert h.drain().runs == 4
    assert added.job.result() == "index(ocr(extract()), thumbnail(extract()))"


def test_a_shared_jobs_failure_and_retry_reach_both_parents(h, flows):
    index = flows.add(diamond()).job
    h.manager.fail(h.manager.pull("q"), UnrecoverableError("broken"))
    assert index.flow().counts().failed == 4
    assert index.flow().retry() == 4
    h.worker("q", describe)
    assert h.drain().runs == 4


def test_each_parent_applies_its_own_policy(h, flows):
    shared = node("shared")
    tolerant = node("b", shared, on_dependency_failure="ignore")
    strict, tolerant = flows.add_bulk([node("a", shared), tolerant])
    h.manager.fail(h.manager.pull("q"), UnrecoverableError("broken"))
    assert [each.job.refresh().state for each in (strict, tolerant)] == ["failed", "waiting"]


def test_one_parent_cannot_remove_a_child_that_the_other_needs(flows):
    for parent in flows.add(diamond()).children:
        assert parent.job.remove_unprocessed_children() == []


def test_a_later_tree_of_a_chain_waits_although_it_shares_a_job(h, flows):
    shared, ran = node("shared"), []
    flows.chain([node("a", shared), node("b", node("middle", shared, priority=9))])
    h.worker("q", lambda job: ran.append(job.name))
    h.drain()
    assert ran == ["shared", "a", "middle", "b"]


def test_stacked_diamonds_take_linear_time_and_have_at_most_100_levels(flows):
    top = node("bottom")
    for _ in range(49):
        top = node("join", node("left", top), node("right", top))
    tree = flows.get(flows.add(top).job, depth=100)
    assert len(ids(tree)) == 148
    assert len(str(tree).splitlines()) < 200
    assert repr(tree).count("FlowResult") < 200
    assert tree == flows.get(tree.job, depth=100) != flows.get(tree.job, depth=2)
    with pytest.raises(FlowError, match="100 levels"):
        flows.add(node("root", top, node("deeper", top)))


def test_the_error_names_both_places_of_a_repeated_child(flows):
    leaf = node("leaf")
    with pytest.raises(
        FlowError, match=r"children\[2\] is the same FlowNode as node.children\[0\]"
    ):
        flows.add(node("a", leaf, node("b", leaf), leaf, node("c")))


def test_a_node_cannot_be_listed_twice_in_one_place(flows):
    leaf = node("leaf")
    for nodes in (
        [node("a", leaf, leaf)],
        [leaf, leaf],
        [leaf, node("a", leaf)],
        [node("a", leaf), leaf],
    ):
        with pytest.raises(FlowError, match="same FlowNode"):
            flows.add_bulk(nodes)


# -- results by name -------------------------------------------------------------------------------


def by_name(job):
    return job.child_result("b") if job.name == "top" else job.name.upper()


@pytest.mark.threads
@pytest.mark.parametrize("executor", ["thread", "process"])
def test_a_parent_reads_a_result_by_name(executor):
    with QueueManager() as manager, Worker("q", by_name, manager=manager, executor=executor):
        top = FlowProducer(manager).add(node("top", node("a"), node("b"), node("a")))
        assert top.job.result(TIMEOUT) == "B"


def test_a_name_must_identify_one_completed_job(h, flows):
    top = flows.add(node("top", node("a"), node("a"), node("b"))).job
    with pytest.raises(JobStateError, match="it is waiting"):
        top.child_result("b")
    h.worker("q", lambda job: None)
    h.drain()
    assert top.child_result("b") is None
    with pytest.raises(FlowError, match="2 children named 'a'"):
        top.child_result("a")
    with pytest.raises(FlowError, match="no child named 'c'"):
        top.child_result("c")


def test_a_deleted_child_still_has_its_name(h, flows):
    top = flows.add(node("top", node("a", remove_on_complete=True), node("a"))).job
    h.worker("q", lambda job: 1)
    h.drain()
    with pytest.raises(FlowError, match="2 children named"):
        top.child_result("a")
