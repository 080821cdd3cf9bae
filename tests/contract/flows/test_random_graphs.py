"""Whatever is called on a graph of jobs, a job starts only when its dependencies have finished."""

import random
import threading
from contextlib import suppress

import pytest

from bunqueue_py import FlowError, FlowNode, JobStateError, QueueManager, ResultExpiredError, Worker

QUEUES = ("north", "south")
POLICIES = ("fail", "ignore", "wait")
CHILD_POLICIES = ("fail_parent", "ignore_dependency", "wait")
UNSUCCESSFUL = {"failed", "cancelled"}


class Graph:
    """Makes random calls, and checks each job that it pulls against its dependencies."""

    def __init__(self, h, seed):
        self.h = h
        self.random = random.Random(seed)
        self.inputs = {}
        self.running = []

    def states(self, ids):
        return {job_id: str(self.h.manager.get_state(job_id)) for job_id in ids}

    def any_job(self):
        return self.random.choice(list(self.inputs))

    def add(self):
        inputs = [job_id for job_id in self.inputs if self.random.random() < 0.4]
        options = {"on_dependency_failure": self.random.choice(POLICIES)} if inputs else {}
        queue = self.random.choice(QUEUES)
        job = self.h.manager.push(queue, depends_on=inputs, attempts=2, backoff=0, **options)
        self.inputs[job.id] = inputs

    def add_child(self):
        parent = self.any_job()
        node = FlowNode(
            QUEUES[0], "child", on_failure=self.random.choice(CHILD_POLICIES), backoff=0
        )
        child = self.h.manager.get_job(parent).add_child(node)
        self.inputs[parent].append(child.id)
        self.inputs[child.id] = []

    def pull(self, queue=None):
        job = self.h.manager.pull(queue or self.random.choice(QUEUES), lock_duration=86_400)
        if job is not None:
            self.running.append(job)
            states = self.states(self.inputs[job.id])
            assert set(states.values()) <= {"completed", *UNSUCCESSFUL}
            assert set(job.children_values()) == {i for i in states if states[i] == "completed"}
            assert set(job.ignored_failures()) == {i for i in states if states[i] in UNSUCCESSFUL}

    def end_run(self):
        if self.running:
            job = self.running.pop(self.random.randrange(len(self.running)))
            manager = self.h.manager
            ends = [manager.ack, manager.release, lambda job: manager.fail(job, "down")]
            self.random.choices(ends, [6, 1, 4])[0](job)

    def retry(self):
        self.h.manager.retry(self.any_job())

    def retry_all(self):
        state = self.random.choice(["failed", "completed"])
        self.h.queue(self.random.choice(QUEUES)).retry_all(state)

    def cancel(self):
        self.h.manager.cancel(self.any_job())

    def play(self, count):
        self.add()
        for _ in range(count):
            growth = 3 * (len(self.inputs) < 8)
            weights = {
                self.add: growth,
                self.add_child: growth / 3,
                self.pull: 7,
                self.end_run: 7,
                self.retry: 3,
                self.retry_all: 1,
                self.cancel: 1,
            }
            with suppress(JobStateError, FlowError):
                self.random.choices(list(weights), list(weights.values()))[0]()

    def finish(self):
        for _ in range(3 * len(self.inputs)):
            while self.running:
                self.h.manager.ack(self.running.pop())
            states = self.states(self.inputs)
            if set(states.values()) == {"completed"}:
                return
            for job_id in (i for i in states if states[i] in UNSUCCESSFUL):
                with suppress(JobStateError):
                    self.h.manager.retry(job_id)
            for queue in QUEUES:
                self.pull(queue)
        pytest.fail(f"jobs are stuck: {states}")


@pytest.mark.parametrize("seed", range(12))
def test_a_pulled_job_sees_the_present_state_of_finished_dependencies(h, seed):
    graph = Graph(h, seed)
    graph.play(80)
    graph.finish()


@pytest.fixture
def manager():
    with QueueManager() as manager:
        yield manager


@pytest.mark.parametrize("seed", range(3))
def test_threads_never_compute_a_total_without_one_of_its_parts(manager, seed):
    chance = random.Random(seed)
    parts = manager.push_batch("parts", [("part", 1)] * 5)
    total = manager.push("totals", depends_on=parts, attempts=1000, backoff=0)
    sums = []
    has_summed = threading.Event()

    def add_up(job):
        # A part that is retried after the job has started is missed loudly.
        with suppress(ResultExpiredError):
            sums.append(sum(job.children_values().values()))
            has_summed.set()

    with (
        Worker("parts", lambda job: job.data, manager=manager, concurrency=2),
        Worker("totals", add_up, manager=manager),
    ):
        for _ in range(60):
            with suppress(JobStateError):
                chance.choice([*parts, total, total]).retry()
        for job in (*parts, total):
            job.result(timeout=30)
        total.retry()
        assert has_summed.wait(30)
    assert set(sums) == {5}
