"""`job.flow()` where the file is the source: in a view, after a restart, and in a transaction."""

import sqlite3
from contextlib import closing

import pytest

from bunqueue_py import (
    FlowNode,
    FlowProducer,
    JobStateError,
    QueueManager,
    StorageError,
    UnrecoverableError,
)
from bunqueue_py.core.model.links import EDGES_A_ROW, IGNORE, INLINE_EDGES, Links

WIDTH = INLINE_EDGES + 1


@pytest.mark.parametrize("open_file", [QueueManager, QueueManager.open_readonly])
@pytest.mark.parametrize("completed", [1, WIDTH + 1])
@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_wide_flow_is_counted_from_the_file(path, open_file, completed, is_deleted):
    with QueueManager(path) as manager:
        children = [FlowNode("q", "a", remove_on_complete=is_deleted) for _ in range(WIDTH)]
        last = FlowProducer(manager).fan_in(children, FlowNode("q", "b", "data")).job
        for _ in range(completed):
            manager.ack(manager.pull("q"))
    with open_file(path) as manager:
        flow = manager.get_job(last.id).flow()
        counts = flow.counts()
        assert (counts.total, counts.completed, counts.failed) == (WIDTH + 1, completed, 0)
        assert flow.jobs()[0].data == "data"


def test_a_view_refuses_to_change_a_flow(path):
    with QueueManager(path) as manager:
        first = manager.push("q")
        last = manager.push("q", depends_on=[first], on_dependency_failure="wait")
        manager.fail(manager.pull("q"), UnrecoverableError("broken"))
    with QueueManager.open_readonly(path) as view:
        flow = view.get_job(last.id).flow()
        for call in (flow.cancel, flow.retry):
            with pytest.raises(StorageError, match=call.__name__):
                call()


def test_a_flow_looks_for_an_uncommitted_job_only_when_it_is_used(path):
    with QueueManager(path) as manager, closing(sqlite3.connect(path.with_name("app.db"))) as app:
        with manager.joining(app):
            flow = manager.push("q", custom_id="order").flow()
        with pytest.raises(JobStateError, match="after the commit"):
            flow.counts()
        app.commit()
        assert flow.counts().waiting == 1


def test_the_row_of_an_edge_is_found_without_searching_all_edges():
    comparisons = []

    class Id(str):
        __hash__ = str.__hash__

        def __eq__(self, other):
            comparisons.append(other)
            return super().__eq__(other)

    links = Links()
    for added in (range(300), range(300, 600), ()):
        for number in added:
            links.add(Id(number), IGNORE, child=False)
        if not added:
            links.drop("0")
        chunks = list(links.chunks())
        comparisons.clear()
        found = [(n := links.row_number(job_id), links.chunk(n)) for job_id in links.edges]
        assert not comparisons
        assert found == [(n // EDGES_A_ROW, chunks[n // EDGES_A_ROW]) for n in range(len(found))]


@pytest.mark.parametrize("is_detached", [False, True])
def test_a_wide_parent_keeps_its_edges_after_some_were_removed(path, is_detached):
    parts = [FlowNode("parts", "part") for _ in range(EDGES_A_ROW + 50)]
    with QueueManager(path) as manager:
        middle = FlowNode("q", "middle", children=parts)
        tree = FlowProducer(manager).add(FlowNode("q", "top", children=[middle]))
        parent = tree.children[0].job
        for part in tree.children[0].children[:10]:
            parent.remove_dependency(part.job)
        if is_detached:
            tree.job.remove_dependency(parent)
        parent.add_child(FlowNode("parts", "late"))
        children = parent.refresh().children_ids
    with QueueManager(path) as manager:
        assert manager.get_job(parent.id).children_ids == children
