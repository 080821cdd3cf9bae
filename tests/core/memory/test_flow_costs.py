"""The cost of dependencies between jobs, counted in steps of the interpreter."""

from collections.abc import Callable
from pathlib import Path

import pytest

from bunqueue_py import Ack, FlowNode, FlowProducer, ManagerConfig, QueueManager, StorageStats
from bunqueue_py.testing import VirtualClock
from tests.support.checks import peak_bytes, steps, watch_lock


@pytest.mark.parametrize("queue", ["q", "elsewhere"])
def test_the_cost_of_a_completion_does_not_depend_on_the_number_of_blocked_jobs(queue: str) -> None:
    def completion(others: int, measure: Callable[..., int] = steps) -> int:
        with two_shards() as manager:
            blocker = manager.push("blocked", delay=3600)
            nodes = [FlowNode("blocked", "x", depends_on=[blocker]) for _ in range(others)]
            FlowProducer(manager).add_bulk(nodes)
            for first in [manager.push("q") for _ in range(3)]:
                manager.push(queue, depends_on=[first])
            jobs = manager.pull_batch("q", 3)
            return measure(lambda: manager.ack(jobs.pop()))

    completion(1)  # Warm up, because the interpreter specializes code on its first runs.
    assert completion(500) <= 1.1 * completion(1)
    assert completion(500, peak_bytes) < completion(1, peak_bytes) + 500 * 4


@pytest.mark.parametrize("queues", [("q",), ("q", "elsewhere")])
def test_a_chain_runs_without_the_background_thread(queues: tuple[str, ...]) -> None:
    with two_shards() as manager:
        links = [FlowNode(queues[n % len(queues)], "x") for n in range(300)]
        for link, job in zip(links, FlowProducer(manager).chain(links), strict=True):
            pulled = manager.pull(link.queue)
            assert pulled == job
            manager.ack(pulled)


def test_children_completed_in_a_batch_take_the_lock_of_their_parent_only_a_few_times() -> None:
    with two_shards() as manager:
        nodes = [FlowNode("q", "x") for _ in range(200)]
        parent = FlowProducer(manager).fan_in(nodes, FlowNode("elsewhere", "p"))
        jobs = manager.pull_batch("q", 200)
        holds = watch_lock(manager, "elsewhere")
        manager.ack_batch([Ack(job) for job in jobs])
        # Taking the lock once for each child would make the batch as slow as single calls.
        assert len(holds) <= 8
        assert parent.job.refresh().state == "waiting"


@pytest.mark.parametrize("is_reversed", [False, True])
def test_retrying_the_failed_children_of_a_continued_parent_is_linear(is_reversed: bool) -> None:
    def retries(count: int) -> int:
        with two_shards() as manager:
            nodes = [FlowNode("q", "x", on_failure="continue_parent") for _ in range(count)]
            FlowProducer(manager).fan_in(nodes, FlowNode("elsewhere", "p"))
            jobs = manager.pull_batch("q", count)
            for job in jobs:
                manager.fail(job, "down", unrecoverable=True)
            return steps(lambda: [job.retry() for job in (jobs[::-1] if is_reversed else jobs)])

    assert retries(200) < 4.4 * retries(50)


def test_many_dependents_of_one_job_become_ready_in_several_lock_acquisitions() -> None:
    with two_shards() as manager:
        first = manager.push("q")
        FlowProducer(manager).add_bulk([FlowNode("q", "x", depends_on=[first]) for _ in range(200)])
        job = manager.pull("q")
        assert job is not None
        holds = watch_lock(manager, "q")
        manager.ack(job)
        # The lock is released between chunks, so other callers wait for one chunk at most.
        assert max(holds) < 0.4 * sum(holds)
        assert manager.counts("q").waiting == 200


def test_dependents_in_two_shards_are_each_released_under_their_own_lock() -> None:
    with two_shards() as manager:
        first = manager.push("q")
        dependents = [manager.push(queue, depends_on=[first]) for queue in ("q", "elsewhere")]
        job = manager.pull("q")
        assert job is not None
        holds = watch_lock(manager, "elsewhere")
        manager.ack(job)
        assert holds, "the dependent in the other shard was changed without that shard's lock"
        assert [each.refresh().state for each in dependents] == ["waiting", "waiting"]


def two_shards() -> QueueManager:
    """A manager whose queues "q" and "elsewhere" have different locks."""
    return QueueManager(clock=VirtualClock(), background=False, config=ManagerConfig(shards=2))


def written(manager: QueueManager) -> StorageStats:
    found = manager.stats().storage
    assert found is not None
    return found


@pytest.mark.slow
def test_completing_children_does_not_write_the_row_of_their_parent(tmp_path: Path) -> None:
    clock = VirtualClock()
    with QueueManager(tmp_path / "jobs.db", clock=clock, background=False) as manager:
        FlowProducer(manager).fan_in([FlowNode("q", "x") for _ in range(300)], FlowNode("p", "p"))
        manager.flush()
        before = written(manager).rows_written
        for _ in range(299):
            job = manager.pull("q")
            assert job is not None
            manager.ack(job)
            manager.flush()
        assert written(manager).rows_written - before <= 299 * 2


def test_a_flow_of_any_size_is_one_transaction(tmp_path: Path) -> None:
    clock = VirtualClock()
    with QueueManager(tmp_path / "jobs.db", clock=clock, background=False) as manager:
        before = written(manager).commits
        nodes = [FlowNode(f"q{n % 3}", "x") for n in range(2_000)]
        tree = FlowProducer(manager).fan_in(nodes, FlowNode("p", "p"))
        manager.flush()
        assert written(manager).commits == before + 1
    with QueueManager(tmp_path / "jobs.db", clock=clock, background=False) as manager:
        found = manager.get_job(tree.job.id)
        assert found is not None
        assert found.children_ids == tree.job.children_ids
        assert manager.counts().total == 2_001


def run_all(manager: QueueManager) -> None:
    while (job := manager.pull("q")) is not None:
        manager.ack(job)


def a_job_more(make: Callable[[int], int]) -> float:
    """The steps that each additional job costs."""
    return (make(35) - make(15)) / 20


def test_a_job_of_a_chain_costs_less_than_two_plain_jobs(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("BUNQUEUE_CHECK_LOCKS", "0")

    def chain(n: int) -> int:
        with two_shards() as manager:
            FlowProducer(manager).chain([FlowNode("q", "x") for _ in range(n)])
            return steps(lambda: run_all(manager))

    def apart(n: int) -> int:
        with two_shards() as manager:
            manager.push_batch("q", [("x", None)] * n)
            return steps(lambda: run_all(manager))

    a_job_more(apart)  # Warm up, because the interpreter specializes code on its first runs.
    assert a_job_more(chain) < 1.75 * a_job_more(apart)


def test_a_child_costs_less_than_two_jobs_of_a_batch(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("BUNQUEUE_CHECK_LOCKS", "0")

    def wide(n: int) -> int:
        def call() -> None:
            nodes = [FlowNode("q", "x") for _ in range(n)]
            FlowProducer(manager).fan_in(nodes, FlowNode("q", "p"))
            run_all(manager)

        with two_shards() as manager:
            return steps(call)

    def batch(n: int) -> int:
        def call() -> None:
            manager.push_batch("q", [("x", None)] * n)
            run_all(manager)

        with two_shards() as manager:
            return steps(call)

    assert a_job_more(wide) < 1.6 * a_job_more(batch)


def test_adding_a_child_writes_only_the_last_edges_of_its_parent(tmp_path: Path) -> None:
    clock = VirtualClock()
    with QueueManager(tmp_path / "jobs.db", clock=clock, background=False) as manager:
        nodes = [FlowNode("q", "x") for _ in range(1_022)]
        parent = FlowProducer(manager).fan_in(nodes, FlowNode("p", "p")).job
        manager.flush()
        for _ in range(4):
            before = written(manager).rows_written
            parent.add_child(FlowNode("q", "x"))
            manager.flush()
            assert written(manager).rows_written - before <= 4
        children = parent.refresh().children_ids
    with QueueManager(tmp_path / "jobs.db", clock=clock, background=False) as manager:
        found = manager.get_job(parent.id)
        assert found is not None
        assert found.children_ids == children


def test_an_ignored_failure_writes_only_its_own_row_of_edges(tmp_path: Path, monkeypatch) -> None:
    with QueueManager(tmp_path / "jobs.db") as manager:
        children = [FlowNode("q", "child", on_failure="ignore_dependency") for _ in range(600)]
        parent = FlowProducer(manager).add(FlowNode("q", "parent", children=children)).job
        failed = parent.children_ids[300]
        with monkeypatch.context() as patch:
            patch.delattr("bunqueue_py.core.model.links.Links.chunks")
            manager.cancel(failed)
            manager.flush()
        manager.remove(failed)  # Only the stored edge can now tell that the child was ignored.
    with QueueManager(tmp_path / "jobs.db") as manager:
        assert list(manager.ignored_failures(parent)) == [failed]
