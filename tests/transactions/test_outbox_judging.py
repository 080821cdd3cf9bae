"""An outbox row is judged once, as a direct add would have been at the commit."""

import sqlite3
from contextlib import closing, contextmanager, nullcontext

import pytest

from bunqueue_py import (
    Deduplication,
    FlowError,
    FlowNode,
    FlowProducer,
    JobStateError,
    Queue,
    QueueManager,
)
from bunqueue_py.transactions import outbox_rows
from bunqueue_py.transactions.repeated_rows import without_repeated


@pytest.fixture
def manager(path, clock):
    with QueueManager(path, clock=clock, background=False) as manager:
        yield manager


@pytest.fixture
def transaction(manager, tmp_path):
    @contextmanager
    def transaction(name="shop.db"):
        database = sqlite3.connect(tmp_path / name)
        with closing(database), database, manager.joining(database):
            yield

    return transaction


def add_order(manager, named="receipt"):
    """Adds a flow in which the job `named` has a custom id, and returns its jobs by name."""

    def node(name, *children):
        options = {"custom_id": "order-1"} if name == named else {}
        return FlowNode("q", name, children=children, **options)

    root = node("receipt", node("charge", node("reserve")), node("pack"))
    jobs, trees = {}, [FlowProducer(manager).add(root)]
    for tree in trees:
        jobs[tree.job.name] = tree.job
        trees += tree.children
    return jobs


def test_a_duplicate_flow_resolves_to_the_existing_jobs(manager, transaction, clock):
    first = add_order(manager)
    with transaction():
        second = add_order(manager)
        with pytest.raises(JobStateError):
            _ = second["pack"].id
        follower = manager.push("after", depends_on=[second["pack"]])
    assert {name: job.id for name, job in second.items()} == {n: j.id for n, j in first.items()}
    assert all(job.duplicate for job in second.values())
    assert list(follower.refresh().depends_on) == [first["pack"].id]
    ran = []
    for _ in range(3):
        while job := manager.pull("q"):
            ran.append(job.name)
            manager.ack(job)
        clock.advance(seconds=6)
        manager.run_pending()
    assert sorted(ran) == sorted(first)
    assert manager.health().ok


@pytest.mark.parametrize("numbers", [(1, 2), (2, 1), (2, 1, 3)])
def test_a_bulk_adds_its_new_flows_beside_a_repeated_one(manager, transaction, numbers):
    def order(number):
        return FlowNode("q", "receipt", children=[FlowNode("q", "pack")], custom_id=f"o{number}")

    first = FlowProducer(manager).add(order(1))
    with transaction():
        trees = FlowProducer(manager).add_bulk([order(number) for number in numbers])
    repeated = trees[numbers.index(1)]
    assert (repeated.job.id, repeated.children[0].job.id) == (
        first.job.id,
        first.children[0].job.id,
    )
    assert [tree.job.duplicate for tree in trees] == [number == 1 for number in numbers]
    counts = manager.counts()
    assert (counts.waiting, counts.total) == (len(numbers), 2 * len(numbers))


@pytest.mark.parametrize("named", ["charge", "reserve"])
def test_a_repetition_that_a_direct_add_refuses_becomes_dead_letters(manager, transaction, named):
    add_order(manager, named)
    with pytest.raises(FlowError):
        add_order(manager, named)
    with transaction():
        jobs = add_order(manager, named)
    assert {job.refresh().state for job in jobs.values()} == {"failed"}


def test_a_repeated_flow_finds_its_finished_and_deleted_jobs(manager, transaction):
    def add():
        children = [FlowNode("q", "kept"), FlowNode("q", "deleted", remove_on_complete=True)]
        return FlowProducer(manager).add(FlowNode("end", "end", children=children, custom_id="x"))

    first = add()
    while job := manager.pull("q"):
        manager.ack(job)
    manager.flush()
    with transaction():
        second = add()
    assert (second.job.id, second.children[0].job.id) == (first.job.id, first.children[0].job.id)
    assert manager.counts().total == 2


def test_a_repeated_chain_adds_nothing(manager, transaction):
    def add():
        last = FlowNode("q", "last", children=[FlowNode("q", "input")], custom_id="x")
        return FlowProducer(manager).chain([FlowNode("q", "a"), FlowNode("q", "b"), last])

    first = add()
    with transaction():
        second = add()
    assert [job.id for job in second] == [job.id for job in first]
    assert manager.counts().total == 4


def test_a_flow_that_is_added_during_the_import_is_found(manager, transaction, monkeypatch):
    first = {}

    def judge_and_add(state, jobs):
        judged = without_repeated(state, jobs)
        if not first:
            first.update(add_order(manager))
        return judged

    monkeypatch.setattr(outbox_rows, "without_repeated", judge_and_add)
    with transaction():
        second = add_order(manager)
    assert second["receipt"].id == first["receipt"].id
    assert manager.counts().total == 4


@pytest.mark.parametrize("kind", ["other parent", "bulk"])
def test_another_flow_with_a_taken_custom_id_becomes_dead_letters(manager, transaction, kind):
    add_order(manager, "charge")
    taken = FlowNode("q", "charge", custom_id="order-1")
    with transaction():
        if kind == "bulk":
            tree = FlowProducer(manager).add_bulk([FlowNode("q", "refund"), taken])[0]
        else:
            tree = FlowProducer(manager).add(FlowNode("q", "refund", children=[taken]))
    assert tree.job.refresh().state == "failed"
    letters = Queue("q", manager).dlq.entries()
    assert len(letters) == 2
    assert all("order-1" in letter.error for letter in letters)
    assert manager.counts().total == 6


@pytest.mark.parametrize("holder", ["a plain job", "another name"])
def test_only_the_end_of_the_same_flow_makes_a_flow_a_duplicate(manager, transaction, holder):
    if holder == "a plain job":
        manager.push("q", name="receipt", custom_id="order-1")
    else:
        FlowProducer(manager).add(FlowNode("q", "invoice", custom_id="order-1"))
    with transaction():
        jobs = add_order(manager)
    assert {job.refresh().state for job in jobs.values()} == {"failed"}


def test_a_custom_id_twice_in_one_flow_is_refused_at_once(manager, transaction):
    twice = FlowNode("q", "a", custom_id="x", children=[FlowNode("q", "b", custom_id="x")])
    with transaction(), pytest.raises(FlowError, match="comes twice"):
        FlowProducer(manager).add(twice)


@pytest.mark.parametrize("in_flow", [False, True])
def test_an_unknown_dependency_makes_a_dead_letter(manager, transaction, in_flow):
    with transaction():
        if in_flow:
            child = FlowNode("q", "child", depends_on=["nothing"])
            job = FlowProducer(manager).add(FlowNode("q", "parent", children=[child])).job
        else:
            job = manager.push("q", depends_on=["nothing"])
    assert job.refresh().state == "failed"
    assert "nothing" in Queue("q", manager).dlq.entries()[0].error


def test_a_job_that_cannot_replace_another_becomes_a_dead_letter(manager, transaction):
    replace = Deduplication("key", mode="replace")
    old = manager.push("q", "old", deduplication=replace)
    manager.push("other", depends_on=[old])
    with transaction():
        new = manager.push("q", "new", deduplication=replace)
    assert (old.refresh().state, new.refresh().state) == ("waiting", "failed")
    assert "cannot be replaced" in new.refresh().error


def test_a_row_waits_for_a_dependency_whose_group_is_full(manager, transaction, clock):
    manager.push("q", group="g")
    with transaction():
        first = manager.push("q", group="g", group_limit=1)
        second = manager.push("after", depends_on=[first])
    manager.flush()
    assert manager.counts().total == 1
    manager.ack(manager.pull("q"))
    clock.advance(seconds=6)
    manager.run_pending()
    assert second.refresh().state == "waiting-children"


def test_a_dependency_in_another_outbox_is_taken_first(manager, transaction):
    with transaction("a.db"):
        manager.push("earlier")
    with transaction("b.db"):
        first = manager.push("q")
    with transaction("a.db"):
        second = manager.push("q", depends_on=[first])
    assert second.refresh().state == "waiting-children"


@pytest.mark.parametrize("in_transaction", [False, True])
@pytest.mark.parametrize("numbers", [(1, 2), (2, 1), (1, 2, 3)])
def test_new_flows_that_share_a_node_with_a_repeated_one_get_their_own(
    manager, transaction, numbers, in_transaction
):
    def add(*numbers):
        shared = FlowNode("q", "rates", children=[FlowNode("q", "fetch")])
        ends = [FlowNode("q", "bill", children=[shared], custom_id=f"o{n}") for n in numbers]
        return dict(zip(numbers, FlowProducer(manager).add_bulk(ends), strict=True))

    first = add(1)[1]
    with transaction() if in_transaction else nullcontext():
        trees = add(*numbers)
    assert trees.pop(1).job.id == first.job.id
    (rates,) = {tree.job.refresh().children_ids[0] for tree in trees.values()}
    assert rates != first.children[0].job.id
    assert manager.get_job(rates).parent_id == trees[2].job.id
    while job := manager.pull("q"):
        manager.ack(job)
    assert manager.counts().completed == manager.counts().total == 4 + len(numbers)
